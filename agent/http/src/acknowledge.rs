//! `/ack/TOKEN`: the page behind an acknowledgement link in a message. It shows the failure, and its button
//! acknowledges it.
//!
//! Mail scanners and chat programs open links by themselves, so GET changes nothing, and only POST acknowledges. There
//! is no login: the signed link is the authorization. `notify::link` creates and checks links.

use crate::{Agent, Client};
use axum::{
    extract::{Path, Request, State},
    http::{
        StatusCode,
        header::{
            CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
        },
    },
    response::{IntoResponse, Response},
};
use cluster_core::{
    ids::{FailureId, RequestId},
    ledger::{AccessRole, Body, Caller, Failure, FailureState, Ledger, Reply, Subject},
};
use holdfast_common::{
    clock,
    limits::{LINK_APPLY_TIMEOUT, LINK_WRITE_TIMEOUT},
};
use holdfast_node::raft::Actor;
use holdfast_notify::{
    link::{BadLink, LASTS_DAYS, Link, Links},
    sign,
    text::rfc3339,
};
use minijinja::{Environment, context};

const HTML: &str = "text/html; charset=utf-8";
const STYLE: &str = "body{font:1.1rem/1.5 sans-serif;max-width:40rem;margin:2rem auto;padding:0 1rem;\
                     overflow-wrap:anywhere}button{font:inherit;padding:.6rem 1.5rem}";

/// The content of the page, as plain text.
struct Page {
    status: StatusCode,
    title: String,
    lines: Vec<String>,
    button: bool,
}

pub async fn show(State(agent): State<Agent>, Path(token): Path<String>) -> Response {
    match read(&agent, &token) {
        Ok(link) => failure_page(&agent, &link, false).into_response(),
        Err(page) => page.into_response(),
    }
}

/// Acknowledges the failure through the leader, as `holdfast failure ack` does.
pub async fn acknowledge(
    State(agent): State<Agent>,
    Path(token): Path<String>,
    request: Request,
) -> Response {
    let link = match read(&agent, &token) {
        Ok(link) => link,
        Err(page) => return page.into_response(),
    };
    // The link can be used again and again, so write to the ledger only if that changes something.
    if agent.backend.read(|ledger| ledger.is_acknowledged(link.failure)) {
        return failure_page(&agent, &link, true).into_response();
    }
    let remote = request.extensions().get::<Client>().and_then(|client| client.0.remote_ip());
    let address = remote.map_or_else(|| agent.backend.identity.name.clone(), |ip| ip.to_string());
    let caller =
        Caller { role: AccessRole::Operator, address, method: "AcknowledgeFailure".to_owned(), token: None };
    let actor =
        Actor { name: format!("link to {}", link.channel), caller: Some(Box::new(caller)), content: 0 };
    let body = Body::FailureAcknowledged { failure: link.failure };
    // Without a request id, as a repetition changes nothing.
    let writing = agent.backend.raft.propose(actor, RequestId(0), body);
    let page = match tokio::time::timeout(LINK_WRITE_TIMEOUT, writing).await {
        Ok(Ok((_, Reply::Rejected(_)))) => gone(link.failure),
        Ok(Ok((at, _))) => {
            let mut applied = agent.backend.applied.clone();
            // If this times out, the page lacks the name of the acknowledging person.
            let here = applied.wait_for(|index| *index >= at.index);
            let _ = tokio::time::timeout(LINK_APPLY_TIMEOUT, here).await;
            failure_page(&agent, &link, true)
        }
        Ok(Err(why)) => unavailable(link.failure, &why.to_string()),
        Err(_) => Page::message(
            StatusCode::SERVICE_UNAVAILABLE,
            "Not confirmed yet",
            [
                "The leader hasn't answered in time.".to_owned(),
                "Open the link again to see whether the failure is acknowledged.".to_owned(),
            ],
        ),
    };
    page.into_response()
}

/// Checks the link. Returns a page with the reason if it isn't valid.
fn read(agent: &Agent, token: &str) -> Result<Link, Page> {
    agent.backend.read(|ledger| match Links::of(ledger) {
        Some(links) => links.read(token, clock::wall()).map_err(refused),
        None if ledger.cluster.is_some() => Err(links_turned_off()),
        None => Err(Page::message(
            StatusCode::SERVICE_UNAVAILABLE,
            "Not now",
            [
                "This agent waits for the ledger from the leader.".to_owned(),
                "Try again in a moment.".to_owned(),
            ],
        )),
    })
}

/// The page of the failure, as this agent knows it. `written`: the acknowledgement is in the ledger, but possibly not
/// yet in this agent's copy.
fn failure_page(agent: &Agent, link: &Link, written: bool) -> Page {
    let known = |ledger: &Ledger| {
        ledger.failures.get(&link.failure).map(|f| describe(ledger, link.failure, f, written))
    };
    match agent.backend.read(known) {
        Some(page) => page,
        None if written => {
            let title = format!("Failure {}", link.failure);
            Page::message(StatusCode::OK, &title, ["It is acknowledged.".to_owned()])
        }
        None if agent.backend.live.borrow().leader.is_none() => {
            unavailable(link.failure, "this agent doesn't know that failure, nor a leader to ask")
        }
        None => gone(link.failure),
    }
}

fn describe(ledger: &Ledger, id: FailureId, failure: &Failure, written: bool) -> Page {
    let alerts = failure.alerts.iter().filter_map(|alert| ledger.alerts.get(alert));
    let mut lines: Vec<String> = alerts.map(|alert| format!("{}: {}", alert.name, alert.summary)).collect();
    lines.push(describe_state(ledger, failure));
    let by = failure.acknowledged_by.as_deref().unwrap_or("an unknown user");
    let button = failure.acknowledged_at.is_none() && !written;
    lines.push(match failure.acknowledged_at {
        Some(at) => format!("Acknowledged by {by} at {}.", rfc3339(at)),
        None if written => "It is acknowledged.".to_owned(),
        None => "Nobody has acknowledged it. Acknowledging it stops repeated messages and escalations until it is \
                 over, and changes nothing else."
            .to_owned(),
    });
    Page { status: StatusCode::OK, title: format!("Failure {id}: {}", failure.name), lines, button }
}

/// Says what has failed, since when, and the state of the failure.
fn describe_state(ledger: &Ledger, failure: &Failure) -> String {
    let kind = match failure.subject {
        Subject::Node(_) => "node",
        Subject::Workload(..) => "workload",
    };
    let cluster = ledger.cluster.as_ref().map_or("", |cluster| &cluster.name);
    let state = match (failure.state, failure.recovered_at) {
        (_, Some(at)) => format!("recovered at {}", rfc3339(at)),
        (FailureState::Open, _) => "open".to_owned(),
        (FailureState::Recovering, _) => "recovering".to_owned(),
        (FailureState::Recovered, _) => "recovered".to_owned(),
        (FailureState::Unrecoverable, _) => {
            "could not be recovered, and will be retried after a pause".to_owned()
        }
        (FailureState::Closed, _) => "closed without a recovery".to_owned(),
    };
    format!(
        "The {kind} {} of cluster {cluster}, since {}: {state}.",
        failure.name,
        rfc3339(failure.detected_at)
    )
}

fn refused(why: BadLink) -> Page {
    match why {
        BadLink::Expired(link) => Page::message(
            StatusCode::GONE,
            "This link has expired",
            [format!("A link is valid for {LASTS_DAYS} days."), by_command(link.failure)],
        ),
        BadLink::Forged => Page::message(
            StatusCode::FORBIDDEN,
            "This link isn't valid",
            ["It belongs to another cluster, is no longer valid, or is incomplete.".to_owned(), instead()],
        ),
    }
}

fn links_turned_off() -> Page {
    let line = "The alerting file of this cluster has no ack_url.".to_owned();
    Page::message(StatusCode::FORBIDDEN, "Acknowledgement links are turned off", [line, instead()])
}

fn gone(failure: FailureId) -> Page {
    let line = "It ended so long ago that its record was deleted.".to_owned();
    Page::message(StatusCode::GONE, &format!("Failure {failure} no longer exists"), [line])
}

fn unavailable(failure: FailureId, why: &str) -> Page {
    Page::message(
        StatusCode::SERVICE_UNAVAILABLE,
        "Not acknowledged",
        [format!("Reason: {why}."), "Try again in a moment.".to_owned(), by_command(failure)],
    )
}

fn by_command(failure: FailureId) -> String {
    format!("On a host of the cluster, this acknowledges it: holdfast failure ack {failure}")
}

fn instead() -> String {
    "On a host of the cluster, \"holdfast failure list --open\" shows what is wrong, and \"holdfast failure ack ID\" \
     acknowledges it."
        .to_owned()
}

impl Page {
    fn message(status: StatusCode, title: &str, lines: impl Into<Vec<String>>) -> Self {
        Self { status, title: title.to_owned(), lines: lines.into(), button: false }
    }
}

impl IntoResponse for Page {
    fn into_response(self) -> Response {
        let Self { status, title, lines, button } = self;
        // As the template's name ends in `.html`, everything except the style is escaped.
        let html = Environment::new().render_named_str(
            "acknowledge.html",
            include_str!("acknowledge.html"),
            context! { title, lines, button, style => STYLE },
        );
        let html = html.expect("the built-in template renders every page");
        let headers = [
            (CONTENT_TYPE, HTML.to_owned()),
            (CACHE_CONTROL, "no-store".to_owned()),
            (REFERRER_POLICY, "no-referrer".to_owned()),
            (X_CONTENT_TYPE_OPTIONS, "nosniff".to_owned()),
            (CONTENT_SECURITY_POLICY, policy()),
        ];
        (status, headers, html).into_response()
    }
}

/// The content security policy. It forbids scripts, frames and loading anything, and allows the page's style by its
/// hash.
fn policy() -> String {
    let style = sign::base64(hmac_sha256::Hash::hash(STYLE.as_bytes()));
    format!(
        "default-src 'none'; style-src 'sha256-{style}'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"
    )
}

#[cfg(test)]
#[path = "acknowledge_tests.rs"]
mod tests;
