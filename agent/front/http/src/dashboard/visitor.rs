//! Who asks for a page: what they may see, and their language. Requests that may see nothing are answered here.
//!
//! Reading needs a login, except with `web.public`, and for users of this host who have a role. Beyond this host,
//! nothing is served without TLS.

use super::page;
use crate::{
    Agent, Client,
    site::{is_forwarded, is_own_host},
};
use axum::{
    extract::FromRequestParts,
    http::{
        HeaderMap, StatusCode,
        header::{ACCEPT_LANGUAGE, COOKIE},
        request::Parts,
    },
    response::Response,
};
use cluster_core::{
    ledger::{AccessRole, Ledger},
    text::{Text, catalogue::requests},
};
use holdfast_api::web::sessions::WebSession;
use holdfast_common::clock;
use holdfast_dashboard::{
    Frame, Language, Visitor as Shown,
    pages::{Message, Notice, message},
};
use holdfast_transport::origin::Proof;

pub const LANGUAGE_COOKIE: &str = "holdfast_language";

#[derive(Clone, Debug)]
pub struct Visitor {
    pub session: Option<WebSession>,
    /// The value of the session's cookie.
    pub cookie: String,
    pub language: Language,
    pub path: String,
    /// The address of a client on another host.
    pub address: Option<String>,
    cluster: String,
    node: String,
    has_leader: bool,
    notice: Option<Notice>,
}

impl Visitor {
    /// What every page needs.
    #[must_use]
    pub fn frame(&self) -> Frame<'_> {
        let visitor = self.session.as_ref().map(|session| Shown {
            name: &session.person.name,
            role: session.person.role.name(),
            may_act: session.person.role >= AccessRole::Operator,
            secret: &session.secret,
        });
        Frame {
            language: self.language,
            path: &self.path,
            cluster: &self.cluster,
            node: &self.node,
            now_ms: clock::wall().0,
            visitor,
            notice: self.notice.as_ref(),
            has_leader: self.has_leader,
            is_live: true,
        }
    }

    /// For a page that answers a form or a wrong request. Reading its address again would give another page.
    #[must_use]
    pub fn answer_frame(&self) -> Frame<'_> {
        Frame { is_live: false, ..self.frame() }
    }

    #[must_use]
    pub fn message(&self, status: StatusCode, title: Message, lines: &[Text]) -> Response {
        page(status, message(&self.answer_frame(), title, lines, None))
    }

    /// Refuses a form. `back`: the page that has it.
    #[must_use]
    pub fn refuse(&self, status: StatusCode, title: Message, lines: &[Text], back: &str) -> Response {
        page(status, message(&self.answer_frame(), title, lines, Some(back)))
    }

    /// Finds out who asks, without checking what they may see.
    pub fn identify(agent: &Agent, parts: &Parts) -> Self {
        let web = &agent.backend.web;
        let cookie = cookie(&parts.headers, &web.settings.cookie()).unwrap_or_default();
        let session = session(agent, cookie);
        let chosen = cookie_language(&parts.headers).or_else(|| {
            let header = parts.headers.get(ACCEPT_LANGUAGE)?.to_str().ok()?;
            Language::preferred(header)
        });
        let shows_notice = session.is_some() && !is_refresh(&parts.headers);
        let remote = parts.extensions.get::<Client>().and_then(|client| client.0.remote_ip());
        let identity = &agent.backend.identity;
        let cluster =
            agent.backend.read(|ledger| ledger.cluster.as_ref().map(|cluster| cluster.name.clone()));
        Self {
            notice: shows_notice.then(|| web.sessions.take_notice(cookie)).flatten(),
            session,
            cookie: cookie.to_owned(),
            language: chosen.unwrap_or_default(),
            path: parts.uri.path_and_query().map_or("/", |path| path.as_str()).to_owned(),
            address: remote.map(|ip| ip.to_string()),
            cluster: cluster.unwrap_or_else(|| identity.cluster_name.clone()),
            node: identity.name.clone(),
            has_leader: agent.backend.live.borrow().leader.is_some(),
        }
    }

    /// Whether the session with which this request began has ended since.
    pub fn has_lost_session(&self, agent: &Agent) -> bool {
        self.session.is_some() && session(agent, &self.cookie).is_none()
    }

    /// The refusal of plain text to another host.
    pub fn refuse_connection(&self, agent: &Agent, parts: &Parts) -> Option<Response> {
        let proof = parts.extensions.get::<Client>().map(|client| &client.0.proof);
        if !matches!(proof, None | Some(Proof::PlainText)) {
            return None;
        }
        let port = agent.backend.web.settings.address.port();
        let lines = [
            requests::DASHBOARD_NEEDS_TLS.text(),
            requests::DASHBOARD_TLS_ADVICE.with(&[&port, &agent.backend.identity.name]),
        ];
        Some(self.message(StatusCode::FORBIDDEN, Message::NotServed, &lines))
    }

    fn may_read(&self, agent: &Agent, parts: &Parts) -> bool {
        let web = &agent.backend.web;
        let client = parts.extensions.get::<Client>();
        match client.map(|client| &client.0.proof) {
            _ if self.session.is_some() || web.settings.public => true,
            // A website could have its own name lead to this host, and read the answers to its visitors' browsers.
            // Visitors that a proxy lets in are users of other hosts.
            Some(Proof::User(user)) => {
                web.local.role(user).is_some() && is_own_host(&parts.headers) && !is_forwarded(parts)
            }
            _ => false,
        }
    }
}

impl FromRequestParts<Agent> for Visitor {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, agent: &Agent) -> Result<Self, Response> {
        let visitor = Self::identify(agent, parts);
        if let Some(refused) = visitor.refuse_connection(agent, parts) {
            return Err(refused);
        }
        if visitor.may_read(agent, parts) {
            return Ok(visitor);
        }
        Err(visitor.message(StatusCode::UNAUTHORIZED, Message::LoginNeeded, &[]))
    }
}

/// The session with this cookie, with the role that its credential gives now.
fn session(agent: &Agent, cookie: &str) -> Option<WebSession> {
    let mut session = agent.backend.web.sessions.find(cookie)?;
    let person = &mut session.person;
    let role = |ledger: &Ledger| person.credential.role(person.role, ledger, clock::wall());
    person.role = agent.backend.read(role)?;
    Some(session)
}

/// Whether the script of an open page asks. Old browsers don't tell.
fn is_refresh(headers: &HeaderMap) -> bool {
    headers.get("sec-fetch-dest").is_some_and(|kind| kind == "empty")
}

fn cookie_language(headers: &HeaderMap) -> Option<Language> {
    cookie(headers, LANGUAGE_COOKIE).and_then(Language::of_tag)
}

fn cookie<'h>(headers: &'h HeaderMap, name: &str) -> Option<&'h str> {
    let headers = headers.get_all(COOKIE).into_iter().filter_map(|value| value.to_str().ok());
    headers
        .flat_map(|value| value.split(';'))
        .find_map(|pair| pair.trim().strip_prefix(name)?.strip_prefix('='))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(&'static str, &str)]) -> HeaderMap {
        pairs.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect()
    }

    #[test]
    fn cookies_are_found_by_their_whole_name() {
        let headers = headers(&[("cookie", "holdfast_74010=x; holdfast_7401=y"), ("cookie", "b=z")]);
        assert_eq!(cookie(&headers, "holdfast_7401"), Some("y"));
        assert_eq!((cookie(&headers, "b"), cookie(&headers, "c")), (Some("z"), None));
    }
}
