//! Serves `POST /api/v2/alerts`, to which other systems post alerts as to an Alertmanager. Any agent accepts them. An
//! alert that is posted to several agents becomes one alert in the ledger.
//!
//! HTTP has no authentication. So only processes on this host may post, unless the agent's file allows other hosts.
//! `posted` parses the alerts, and finds the changes in them.

use crate::{Agent, posted, site::is_forwarded, text};
use axum::{
    body::Bytes,
    extract::{ConnectInfo, State, rejection::BytesRejection},
    http::{HeaderMap, StatusCode, header::CONTENT_TYPE},
    response::{IntoResponse, Response},
};
use cluster_core::{
    ids::RequestId,
    ledger::{Body, RejectionReason, Reply},
    time::WallTime,
};
use futures::{StreamExt as _, stream};
use holdfast_api::backend::Backend;
use holdfast_common::{
    clock,
    limits::{ALERT_BODY_BYTES, ALERT_ENTRIES_IN_FLIGHT},
};
use holdfast_node::raft::ProposeError;
use holdfast_notify::text::rfc3339;
use serde_json::json;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

const JSON: &str = "application/json";
/// The maximum number of invalid alerts that an answer lists.
const REFUSALS_SHOWN: usize = 10;

/// The HTTP status and the message of a refused post.
type Refused = (StatusCode, String);

pub async fn post(
    State(agent): State<Agent>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    headers: HeaderMap,
    body: Result<Bytes, BytesRejection>,
) -> Response {
    match accept_post(&agent, peer, &headers, body).await {
        Ok(()) => StatusCode::OK.into_response(),
        Err((status, sentence)) => text(status, sentence + "\n"),
    }
}

async fn accept_post(
    agent: &Agent,
    peer: SocketAddr,
    headers: &HeaderMap,
    body: Result<Bytes, BytesRejection>,
) -> Result<(), Refused> {
    if !agent.rules.alerts_from_anywhere && !is_from_this_host(peer, headers) {
        let sentence = "alerts are accepted only from this host, as posts have no login; to accept them from other \
                        hosts, set alerts = true in [listen] of this agent's file";
        return Err((StatusCode::FORBIDDEN, sentence.to_owned()));
    }
    // A web page in a browser on this host can post, but not with this content type.
    let kind = headers.get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).unwrap_or_default();
    if kind.split(';').next().map(str::trim) != Some(JSON) {
        let sentence = format!("post with the header Content-Type: {JSON}");
        return Err((StatusCode::UNSUPPORTED_MEDIA_TYPE, sentence));
    }
    let body = body.map_err(|why| match why.status() {
        StatusCode::PAYLOAD_TOO_LARGE => {
            (StatusCode::PAYLOAD_TOO_LARGE, format!("post at most {ALERT_BODY_BYTES} bytes at once"))
        }
        status => (status, "the body couldn't be read to its end; post it again".to_owned()),
    })?;
    let now = clock::wall();
    let posted = posted::parse(&body, now).map_err(|why| (StatusCode::BAD_REQUEST, why))?;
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

/// A host also reaches itself at its other addresses. A proxy that does so forwards the posts of other hosts.
fn is_from_this_host(mut peer: SocketAddr, headers: &HeaderMap) -> bool {
    peer.set_ip(peer.ip().to_canonical());
    peer.ip().is_loopback() || (!is_forwarded(headers) && is_own_address(peer))
}

/// Whether the kernel would send to this address from the same one. Nothing is sent. Binding to the address would prove
/// nothing, as hosts with `ip_nonlocal_bind` permit every address.
fn is_own_address(peer: SocketAddr) -> bool {
    let any: IpAddr =
        if peer.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let source = UdpSocket::bind((any, 0)).and_then(|socket| {
        socket.connect(peer)?;
        socket.local_addr()
    });
    source.is_ok_and(|source| source.ip() == peer.ip())
}

/// Posts alerts of this agent.
///
/// # Errors
/// Why they aren't written: a sentence.
pub async fn post_own(backend: &Backend, alerts: &serde_json::Value) -> Result<(), String> {
    let now = clock::wall();
    let posted = posted::parse(alerts.to_string().as_bytes(), now)?;
    let entries = backend.read(|ledger| posted::news(ledger, now, posted.alerts));
    write_entries(backend, entries).await.map_err(|(_, why)| why)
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
