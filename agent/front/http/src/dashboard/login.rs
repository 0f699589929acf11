//! Logging in and out, and the choice of the language.

use super::{
    page,
    visitor::{LANGUAGE_COOKIE, Visitor},
};
use crate::{Agent, Client, site::is_same_site};
use axum::{
    extract::{Path, Query, Request, State},
    http::{
        HeaderValue, StatusCode,
        header::{LOCATION, SET_COOKIE},
        request::Parts,
    },
    response::{IntoResponse, Response},
};
use cluster_core::text::catalogue::requests;
use holdfast_api::web::sessions::{Person, SESSION_LASTS};
use holdfast_common::clock;
use holdfast_dashboard::{
    Language,
    pages::{self, Message},
};
use holdfast_transport::origin::Proof;
use std::collections::BTreeMap;

const YEAR_SECONDS: u64 = 365 * 24 * 3_600;

/// Programs that open links in advance would use the link up, so only the page's button does.
pub async fn show(State(agent): State<Agent>, Path(code): Path<String>, request: Request) -> Response {
    let (parts, _) = request.into_parts();
    let visitor = Visitor::identify(&agent, &parts);
    if let Some(refused) = visitor.refuse_connection(&agent, &parts) {
        return refused;
    }
    match invited(&agent, &code) {
        Some(person) => {
            page(StatusCode::OK, pages::login(&visitor.answer_frame(), &person.name, person.role.name()))
        }
        None => visitor.message(StatusCode::GONE, Message::LinkInvalid, &[]),
    }
}

pub async fn begin(State(agent): State<Agent>, Path(code): Path<String>, request: Request) -> Response {
    let (parts, _) = request.into_parts();
    let visitor = Visitor::identify(&agent, &parts);
    if let Some(refused) = visitor.refuse_connection(&agent, &parts) {
        return refused;
    }
    let web = &agent.backend.web;
    if !is_same_site(&parts.headers, web.settings.url.as_deref()) {
        let lines = [requests::FOREIGN_FORM.text()];
        return visitor.message(StatusCode::FORBIDDEN, Message::Failed, &lines);
    }
    match invited(&agent, &code).and_then(|_| web.sessions.begin(&code)) {
        Some(cookie) => {
            let (name, lasts) = (web.settings.cookie(), SESSION_LASTS.as_secs());
            let secure = if has_tls(&parts) { "; Secure" } else { "" };
            see_other(
                "/",
                Some(&format!("{name}={cookie}; Max-Age={lasts}; Path=/; HttpOnly; SameSite=Lax{secure}")),
            )
        }
        None => visitor.message(StatusCode::GONE, Message::LinkInvalid, &[]),
    }
}

/// The person that a link logs in. `None` once the certificate or token that made the link has ended.
fn invited(agent: &Agent, code: &str) -> Option<Person> {
    let person = agent.backend.web.sessions.invited(code)?;
    let role = agent.backend.read(|ledger| person.credential.role(person.role, ledger, clock::wall()))?;
    Some(Person { role, ..person })
}

fn has_tls(parts: &Parts) -> bool {
    let client = parts.extensions.get::<Client>();
    client.is_some_and(|client| matches!(client.0.proof, Proof::Certificate(_) | Proof::Anonymous))
}

/// Ending a session that another site's form names does no harm, but isn't what the person wants.
pub async fn end(State(agent): State<Agent>, visitor: Visitor, request: Request) -> Response {
    let web = &agent.backend.web;
    if is_same_site(request.headers(), web.settings.url.as_deref()) {
        web.sessions.end(&visitor.cookie);
    }
    see_other("/", Some(&format!("{}=; Max-Age=0; Path=/; HttpOnly; SameSite=Lax", web.settings.cookie())))
}

pub async fn language(Path(tag): Path<String>, Query(query): Query<BTreeMap<String, String>>) -> Response {
    let tag = Language::of_tag(&tag).unwrap_or_default().tag();
    let to = query.get("to").map_or("/", String::as_str);
    see_other(
        to,
        Some(&format!("{LANGUAGE_COOKIE}={tag}; Max-Age={YEAR_SECONDS}; Path=/; HttpOnly; SameSite=Lax")),
    )
}

/// Sends the browser to another page of this site.
pub fn see_other(to: &str, cookie: Option<&str>) -> Response {
    // Browsers leave out control characters before they read an address.
    let is_here = to.starts_with('/')
        && !to.starts_with("//")
        && !to.contains(|letter: char| letter == '\\' || letter.is_control());
    let to = HeaderValue::from_bytes(to.as_bytes())
        .ok()
        .filter(|_| is_here)
        .unwrap_or(HeaderValue::from_static("/"));
    let mut response = (StatusCode::SEE_OTHER, [(LOCATION, to)]).into_response();
    if let Some(cookie) = cookie.and_then(|cookie| HeaderValue::from_str(cookie).ok()) {
        response.headers_mut().insert(SET_COOKIE, cookie);
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redirects_stay_on_this_site() {
        for (to, location) in [
            ("/nodes?q=a", "/nodes?q=a"),
            ("/nodes?q=北京", "/nodes?q=北京"),
            ("//evil.example", "/"),
            ("/\\evil.example", "/"),
            ("/\t/evil.example", "/"),
            ("https://evil.example", "/"),
            ("/a\r\nset-cookie: x", "/"),
        ] {
            assert_eq!(see_other(to, None).headers()[LOCATION].as_bytes(), location.as_bytes(), "{to}");
        }
    }
}
