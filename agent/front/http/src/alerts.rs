//! Serves `POST /api/v2/alerts`, to which other systems post alerts as to an Alertmanager. Any agent accepts them. An
//! alert that is posted to several agents becomes one alert in the ledger.
//!
//! A post needs a role: that of a token, or of a user of this host. The agent's file can allow posts without one.
//! `posted` parses the alerts, and finds the changes in them.

use crate::{Agent, Client, posted, site::is_forwarded, text};
use axum::{
    body::Bytes,
    extract::{State, rejection::BytesRejection},
    http::{
        StatusCode,
        header::{AUTHORIZATION, CONTENT_TYPE},
        request::Parts,
    },
    response::{IntoResponse, Response},
};
use cluster_core::{
    any_error::{AnyError, bail, format_err},
    ids::RequestId,
    ledger::{Body, RejectionReason, Reply},
    time::WallTime,
};
use futures::{StreamExt as _, stream};
use holdfast_access::gate::holder_of_token;
use holdfast_api::backend::Backend;
use holdfast_common::{
    clock,
    limits::{ALERT_BODY_BYTES, ALERT_ENTRIES_IN_FLIGHT},
};
use holdfast_node::raft::ProposeError;
use holdfast_notify::text::rfc3339;
use holdfast_transport::origin::Proof;
use serde_json::json;

const JSON: &str = "application/json";
/// The maximum number of invalid alerts that an answer lists.
const REFUSALS_SHOWN: usize = 10;
const HOW_TO_POST: &str = "Create a token with `holdfast token create --role viewer`, and have the sender use it in the \
                           header `Authorization: Bearer TOKEN`.";

/// The HTTP status and the message of a refused post.
type Refused = (StatusCode, String);

pub async fn post(
    State(agent): State<Agent>,
    request: Parts,
    body: Result<Bytes, BytesRejection>,
) -> Response {
    match accept_post(&agent, &request, body).await {
        Ok(()) => StatusCode::OK.into_response(),
        Err((status, sentence)) => text(status, sentence + "\n"),
    }
}

async fn accept_post(
    agent: &Agent,
    request: &Parts,
    body: Result<Bytes, BytesRejection>,
) -> Result<(), Refused> {
    // A web page in a browser on this host can post, but not with this content type.
    let kind = request.headers.get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).unwrap_or_default();
    if kind.split(';').next().map(str::trim) != Some(JSON) {
        let sentence = format!("post with the header Content-Type: {JSON}");
        return Err((StatusCode::UNSUPPORTED_MEDIA_TYPE, sentence));
    }
    if let Err(why) = check_role(agent, request) {
        report_refusal(agent, &why.to_string()).await;
        return Err((StatusCode::FORBIDDEN, format!("{why}. {HOW_TO_POST}")));
    }
    let body = body.map_err(|why| match why.status() {
        StatusCode::PAYLOAD_TOO_LARGE => {
            (StatusCode::PAYLOAD_TOO_LARGE, format!("post at most {ALERT_BODY_BYTES} bytes at once"))
        }
        status => (status, "the body couldn't be read to its end; post it again".to_owned()),
    })?;
    let now = clock::wall();
    let posted = posted::parse(&body, now).map_err(|why| (StatusCode::BAD_REQUEST, why.to_string()))?;
    let entries = agent.backend.read(|ledger| posted::news(ledger, now, posted.alerts));
    write_entries(&agent.backend, entries).await?;
    if posted.refused.is_empty() {
        return Ok(());
    }
    let more = posted.refused.len().saturating_sub(REFUSALS_SHOWN);
    let mut sentence = posted.refused[..posted.refused.len() - more].join("; ");
    if more > 0 {
        sentence += &format!("; and {more} more");
    }
    Err((StatusCode::BAD_REQUEST, sentence + ". The other alerts are taken."))
}

/// The error says who was refused, and why.
fn check_role(agent: &Agent, request: &Parts) -> Result<(), AnyError> {
    if agent.rules.alerts_from_anywhere {
        return Ok(());
    }
    let origin = request.extensions.get::<Client>().map(|client| &client.0);
    let users = &agent.backend.web.local;
    let sender = match origin.map(|origin| (&origin.proof, origin.remote_ip())) {
        Some((Proof::User(_), _)) if is_forwarded(request) => "a client of a proxy".to_owned(),
        Some((Proof::User(user), _)) if users.role(user).is_some() => return Ok(()),
        Some((Proof::User(user), _)) => format!("the user {}", users.name(user)),
        Some((_, Some(ip))) => ip.to_string(),
        _ => "a client".to_owned(),
    };
    let Some(token) = request.headers.get(AUTHORIZATION) else {
        bail!("{sender} has no role, and has sent no token");
    };
    let holder = agent.backend.read(|ledger| holder_of_token(ledger, token.to_str().unwrap_or_default()));
    holder.map(drop).map_err(|_| format_err!("the token of {sender} is invalid or has expired"))
}

/// The sender may be a Prometheus whose alerts now reach nobody. All refusals of this agent are one alert.
async fn report_refusal(agent: &Agent, why: &str) {
    let node = &agent.backend.identity.name;
    let alert = json!([{
        "labels": {"alertname": "AlertPostRefused", "severity": "warning", "node": node},
        "annotations": {
            "summary": format!("{node} refuses posted alerts, so they reach nobody"),
            "description": format!("Alerts were refused, because {why}. {HOW_TO_POST}"),
        },
    }]);
    if let Err(why) = post_own(&agent.backend, &alert).await {
        tracing::warn!(%why, "alerts were refused, and the alert about that can't be written");
    }
}

/// Posts alerts of this agent.
///
/// # Errors
/// Why they aren't written: a sentence.
pub async fn post_own(backend: &Backend, alerts: &serde_json::Value) -> Result<(), AnyError> {
    let now = clock::wall();
    let posted = posted::parse(alerts.to_string().as_bytes(), now)?;
    let entries = backend.read(|ledger| posted::news(ledger, now, posted.alerts));
    write_entries(backend, entries).await.map_err(|(_, why)| AnyError::msg(why))
}

/// Writes all entries, even if one of them fails. Returns the first error.
async fn write_entries(backend: &Backend, entries: Vec<Body>) -> Result<(), Refused> {
    let actor = format!("node:{}", backend.identity.name);
    // No request id is needed: a repeated entry finds its alert firing or resolved.
    let writing = stream::iter(entries)
        .map(|entry| backend.raft.propose(actor.clone().into(), RequestId(0), entry))
        .buffer_unordered(ALERT_ENTRIES_IN_FLIGHT)
        .map(|outcome| check_outcome(outcome.map(|(_, reply)| reply)));
    let outcomes: Vec<Result<(), Refused>> = writing.collect().await;
    outcomes.into_iter().collect()
}

fn check_outcome(outcome: Result<Reply, ProposeError>) -> Result<(), Refused> {
    match outcome {
        Ok(Reply::Rejected(why)) => match why.reason {
            // Another agent got the same post, and was faster.
            RejectionReason::Duplicate
            | RejectionReason::NotFound
            | RejectionReason::Over
            | RejectionReason::OutdatedEnd => Ok(()),
            RejectionReason::TooManyAlerts => Err((StatusCode::TOO_MANY_REQUESTS, why.message.into())),
            _ => Err((StatusCode::BAD_REQUEST, why.message.into())),
        },
        Ok(_) => Ok(()),
        Err(why) => Err((StatusCode::SERVICE_UNAVAILABLE, why.to_string())),
    }
}

/// Serves `GET /api/v2/status`, with the fields that Alertmanager's clients require.
pub async fn status(State(agent): State<Agent>) -> Response {
    let live = agent.backend.live.borrow().clone();
    let peers: Vec<_> =
        live.members.values().map(|m| json!({"name": m.name, "address": m.address})).collect();
    let up_ms = u64::try_from(agent.pulse.uptime().as_millis()).unwrap_or(u64::MAX);
    let since = WallTime(clock::wall().0.saturating_sub(up_ms));
    let status = json!({
        "cluster": {
            "name": agent.backend.identity.name,
            "status": if live.leader.is_some() { "ready" } else { "settling" },
            "peers": peers,
        },
        "config": {"original": ""},
        "uptime": rfc3339(since),
        "versionInfo": {
            "version": env!("CARGO_PKG_VERSION"),
            "branch": "", "buildDate": "", "buildUser": "", "goVersion": "", "revision": "",
        },
    });
    ([(CONTENT_TYPE, JSON)], status.to_string()).into_response()
}

#[cfg(test)]
#[path = "alerts_tests.rs"]
mod tests;
