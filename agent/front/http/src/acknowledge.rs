//! `/ack/TOKEN`: the page behind an acknowledgement link in a message. It shows the failure, and its button
//! acknowledges it.
//!
//! Mail scanners and chat programs open links by themselves, so GET changes nothing, and only POST acknowledges. There
//! is no login: the signed link is the authorization. `notify::link` creates and checks links.

use crate::{Agent, Client, dashboard::data};
use axum::{
    extract::{Path, Request, State},
    http::{
        HeaderMap, StatusCode,
        header::{
            ACCEPT_LANGUAGE, CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, REFERRER_POLICY,
            X_CONTENT_TYPE_OPTIONS,
        },
    },
    response::{IntoResponse, Response},
};
use cluster_core::{
    ids::RequestId,
    ledger::{AccessRole, Body, Caller, Reply},
    text::ToText,
};
use holdfast_common::{
    clock,
    limits::{LINK_APPLY_TIMEOUT, LINK_WRITE_TIMEOUT},
};
use holdfast_dashboard::{
    Frame, Language,
    pages::{self, LINK_STYLE, LinkPage},
};
use holdfast_node::raft::Actor;
use holdfast_notify::{
    link::{BadLink, LASTS_DAYS, Link, Links},
    sign,
};

const HTML: &str = "text/html; charset=utf-8";

/// The visitor of a link's page.
struct Reader<'a> {
    agent: &'a Agent,
    language: Language,
}

pub async fn show(State(agent): State<Agent>, Path(token): Path<String>, headers: HeaderMap) -> Response {
    match Reader::new(&agent, &token, &headers) {
        (reader, Ok(link)) => reader.failure_page(&link, false),
        (reader, Err(refusal)) => reader.page(refusal),
    }
}

/// Acknowledges the failure through the leader, as `holdfast failure ack` does.
pub async fn acknowledge(
    State(agent): State<Agent>,
    Path(token): Path<String>,
    request: Request,
) -> Response {
    let (reader, link) = match Reader::new(&agent, &token, request.headers()) {
        (reader, Ok(link)) => (reader, link),
        (reader, Err(refusal)) => return reader.page(refusal),
    };
    // The link can be used again and again, so write to the ledger only if that changes something.
    if agent.backend.read(|ledger| ledger.is_acknowledged(link.failure)) {
        return reader.failure_page(&link, true);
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
    let failure = link.failure.0;
    match tokio::time::timeout(LINK_WRITE_TIMEOUT, writing).await {
        Ok(Ok((_, Reply::Rejected(_)))) => reader.page(LinkPage::Deleted(failure)),
        Ok(Ok((at, _))) => {
            let mut applied = agent.backend.applied.clone();
            // If this times out, the page lacks the name of the acknowledging person.
            let here = applied.wait_for(|index| *index >= at.index);
            let _ = tokio::time::timeout(LINK_APPLY_TIMEOUT, here).await;
            reader.failure_page(&link, true)
        }
        Ok(Err(why)) => reader.page(LinkPage::Unavailable { failure, why: Some(&why.to_text()) }),
        Err(_) => reader.page(LinkPage::Unconfirmed),
    }
}

impl<'a> Reader<'a> {
    /// Checks the link, and returns the page with the reason if it isn't valid. The language is that of the channel
    /// that sent the link. If the channel names none, it is the browser's.
    fn new(agent: &'a Agent, token: &str, headers: &HeaderMap) -> (Self, Result<Link, LinkPage<'static>>) {
        agent.backend.read(|ledger| {
            let read = Links::of(ledger).map(|links| links.read(token, clock::wall()));
            let channel = match &read {
                Some(Ok(link) | Err(BadLink::Expired(link))) => ledger.alerting.channels.get(&link.channel),
                Some(Err(BadLink::Forged)) | None => None,
            };
            let language = channel.and_then(|channel| Language::of_tag(channel.language.as_deref()?));
            let language =
                language.or_else(|| Language::preferred(headers.get(ACCEPT_LANGUAGE)?.to_str().ok()?));
            let link = match read {
                Some(Ok(link)) => Ok(link),
                Some(Err(BadLink::Expired(link))) => {
                    Err(LinkPage::Expired { failure: link.failure.0, lasts_days: LASTS_DAYS })
                }
                Some(Err(BadLink::Forged)) => Err(LinkPage::Invalid),
                None if ledger.cluster.is_some() => Err(LinkPage::TurnedOff),
                None => Err(LinkPage::NotReady),
            };
            (Self { agent, language: language.unwrap_or_default() }, link)
        })
    }

    /// The page of the failure, as this agent knows it. `written`: the acknowledgement is in the ledger, but possibly
    /// not yet in this agent's copy.
    fn failure_page(&self, link: &Link, written: bool) -> Response {
        let (backend, id) = (&self.agent.backend, link.failure.0);
        let Some(found) = data::failure(backend, id) else {
            let has_leader = backend.live.borrow().leader.is_some();
            let page = match (written, has_leader) {
                (true, _) => LinkPage::Acknowledged(id),
                (false, true) => LinkPage::Deleted(id),
                (false, false) => LinkPage::Unavailable { failure: id, why: None },
            };
            return self.page(page);
        };

        self.page(LinkPage::Failure { failure: &found.failure, alerts: &found.alerts, written })
    }

    fn page(&self, page: LinkPage<'_>) -> Response {
        let status = match page {
            LinkPage::Failure { .. } | LinkPage::Acknowledged(_) => StatusCode::OK,
            LinkPage::Invalid | LinkPage::TurnedOff => StatusCode::FORBIDDEN,
            LinkPage::Expired { .. } | LinkPage::Deleted(_) => StatusCode::GONE,
            LinkPage::Unconfirmed | LinkPage::NotReady | LinkPage::Unavailable { .. } => {
                StatusCode::SERVICE_UNAVAILABLE
            }
        };
        let backend = &self.agent.backend;
        let cluster = backend.read(|ledger| ledger.cluster.as_ref().map(|cluster| cluster.name.clone()));
        let frame = Frame {
            language: self.language,
            path: "",
            cluster: cluster.as_deref().unwrap_or_default(),
            node: &backend.identity.name,
            now_ms: clock::wall().0,
            visitor: None,
            notice: None,
            has_leader: backend.live.borrow().leader.is_some(),
            is_live: false,
        };
        let headers = [
            (CONTENT_TYPE, HTML.to_owned()),
            (CACHE_CONTROL, "no-store".to_owned()),
            (REFERRER_POLICY, "no-referrer".to_owned()),
            (X_CONTENT_TYPE_OPTIONS, "nosniff".to_owned()),
            (CONTENT_SECURITY_POLICY, policy()),
        ];
        (status, headers, pages::link(&frame, page)).into_response()
    }
}

/// The content security policy. It forbids scripts, frames and loading anything, and allows the page's style by its
/// hash.
fn policy() -> String {
    let style = sign::base64(hmac_sha256::Hash::hash(LINK_STYLE.as_bytes()));
    format!(
        "default-src 'none'; style-src 'sha256-{style}'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"
    )
}

#[cfg(test)]
#[path = "acknowledge_tests.rs"]
mod tests;
