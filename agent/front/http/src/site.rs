//! Checks `Host` and `Origin`: a web page of another site must not use the place of its reader's browser.
//!
//! Such a page can send forms here. It can also have its own name lead to this host, and then read the answers. In both
//! cases the browser names that site in the headers.

use crate::{Agent, Client, text};
use axum::http::{Version, header::CONNECTION, request::Parts};
use axum::{
    extract::{Request, State},
    http::{
        HeaderMap, StatusCode,
        header::{HOST, ORIGIN, USER_AGENT},
        uri::Authority,
    },
    middleware::Next,
    response::Response,
};
use holdfast_transport::origin::Proof;
use std::{collections::BTreeSet, net::IpAddr};

/// The names under which people and programs are known to reach this agent, in lower case.
#[derive(Debug, Default)]
pub struct HostNames(BTreeSet<String>);

impl<'n> FromIterator<&'n str> for HostNames {
    /// Takes names, `HOST:PORT` and URLs.
    fn from_iter<I: IntoIterator<Item = &'n str>>(names: I) -> Self {
        Self(names.into_iter().filter_map(host_of).collect())
    }
}

/// The host in `HOST:PORT` or in a URL.
fn host_of(text: &str) -> Option<String> {
    let authority = text.split_once("://").map_or(text, |(_, rest)| rest).split('/').next()?;
    let authority: Authority = authority.parse().ok()?;
    Some(authority.host().trim_matches(['[', ']']).trim_end_matches('.').to_ascii_lowercase())
}

fn host(headers: &HeaderMap) -> Option<String> {
    host_of(headers.get(HOST)?.to_str().ok()?)
}

/// The layer for all routes that ask for no login and have no secret in their address.
pub(super) async fn check(State(agent): State<Agent>, request: Request, next: Next) -> Response {
    let headers = request.headers();
    if !request.method().is_safe() && !is_same_site(headers, agent.backend.web.settings.url.as_deref()) {
        return text(StatusCode::FORBIDDEN, "a page of another site may not send this request\n");
    }
    // With TLS, the browser has compared the name with the certificate. Programs of other hosts may use any name.
    let may_be_a_page = request.extensions().get::<Client>().is_none_or(|client| match client.0.proof {
        Proof::Certificate(_) | Proof::Anonymous => false,
        Proof::User(_) | Proof::PlainText => client.0.remote_ip().is_none() || is_browser(headers),
    });
    match host(headers).filter(|host| may_be_a_page && !is_known(&agent, host)) {
        Some(host) => {
            let sentence = format!(
                "{host} isn't known as a name of this agent, so a page of another site may be asking; use its IP \
                 address, or add the name to names in [listen] of its file\n"
            );
            text(StatusCode::FORBIDDEN, sentence)
        }
        None => next.run(request).await,
    }
}

fn is_known(agent: &Agent, host: &str) -> bool {
    // No site on the internet has a name without a dot, or one below `localhost`.
    !host.contains('.')
        || host.ends_with(".localhost")
        || host.parse::<IpAddr>().is_ok()
        || agent.rules.names.0.contains(host)
}

fn is_browser(headers: &HeaderMap) -> bool {
    let program = headers.get(USER_AGENT).map(|program| program.as_bytes());
    headers.contains_key(ORIGIN) || program.is_some_and(|program| program.starts_with(b"Mozilla/"))
}

/// Whether the browser used an address or `localhost`, and no name that leads here.
pub(super) fn is_own_host(headers: &HeaderMap) -> bool {
    host(headers).is_some_and(|host| host == "localhost" || host.parse::<IpAddr>().is_ok())
}

/// Whether a proxy has forwarded the request.
pub(super) fn is_forwarded(request: &Parts) -> bool {
    let headers = &request.headers;
    // nginx adds none of these headers by itself, but this is how it asks.
    let is_like_nginx =
        request.version == Version::HTTP_10 && headers.get(CONNECTION).is_some_and(|value| value == "close");
    is_like_nginx
        || ["forwarded", "x-forwarded-for", "x-real-ip", "via"].iter().any(|name| headers.contains_key(*name))
}

/// Whether a form was sent by a page of this site. Old browsers don't tell; then the form's secret must do.
///
/// `url`: `web.url`. A proxy may have changed `Host`.
pub(super) fn is_same_site(headers: &HeaderMap, url: Option<&str>) -> bool {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    if let Some(site) = text("sec-fetch-site") {
        return matches!(site, "same-origin" | "none");
    }
    match (text(ORIGIN.as_str()), text(HOST.as_str())) {
        (Some(origin), _)
            if url.is_some_and(|url| url.trim_end_matches('/').eq_ignore_ascii_case(origin)) =>
        {
            true
        }
        (Some(origin), Some(host)) => origin.split_once("://").is_some_and(|(_, from)| from == host),
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(&'static str, &str)]) -> HeaderMap {
        pairs.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect()
    }

    #[test]
    fn names_of_other_sites_are_no_own_host() {
        for (host, is_own) in [
            ("127.0.0.1:7401", true),
            ("[::1]:7401", true),
            ("localhost:7401", true),
            ("evil.example:7401", false),
            ("localhost.evil.example", false),
        ] {
            assert_eq!(is_own_host(&headers(&[("host", host)])), is_own, "{host}");
        }
        assert!(!is_own_host(&HeaderMap::new()));
    }

    #[test]
    fn forms_of_other_sites_are_recognized() {
        let host = ("host", "a:1");
        let is_same_site = |headers: &HeaderMap| is_same_site(headers, Some("http://ops:8080/"));
        assert!(is_same_site(&headers(&[host, ("origin", "http://ops:8080")])));
        assert!(is_same_site(&headers(&[host, ("sec-fetch-site", "same-origin")])));
        assert!(!is_same_site(&headers(&[host, ("sec-fetch-site", "cross-site"), ("origin", "http://a:1")])));
        assert!(is_same_site(&headers(&[host, ("origin", "http://a:1")])));
        assert!(!is_same_site(&headers(&[host, ("origin", "http://b:1")])));
        assert!(!is_same_site(&headers(&[host, ("origin", "null")])));
    }
}
