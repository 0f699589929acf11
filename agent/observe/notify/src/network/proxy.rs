//! Chooses the proxy of a request: the channel's own `proxy` first, then the environment variables that curl reads.
//!
//! `http` connects to the proxy with reqwest, which uses CONNECT for encrypted requests.

use crate::{SendError, secret::SecretValue};
use reqwest::Url;
use std::net::IpAddr;

/// The value of `proxy` with which a channel uses no proxy, whatever the environment says.
const NONE: &str = "none";
const SCHEMES: [&str; 6] = ["http", "https", "socks4", "socks4a", "socks5", "socks5h"];

/// Words that people write for "no proxy". As a host name, each would be a mistake.
const NOT_HOSTS: [&str; 6] = ["off", "no", "false", "direct", "disabled", "null"];

/// Whether this is a valid value of a channel's `proxy`.
#[must_use]
pub fn is_proxy(text: &str) -> bool {
    is_none(text) || parse(text).is_some()
}

/// The proxy for a request to `url`. `own` is the channel's; `variable` reads the agent's environment.
///
/// # Errors
/// The value can't be a proxy. The message doesn't repeat it, as it may contain a password.
pub fn choose(
    own: Option<&SecretValue>,
    url: &Url,
    variable: impl Fn(&str) -> Option<String>,
) -> Result<Option<Url>, SendError> {
    let usable = |text: &str, whose: &str| {
        parse(text).ok_or_else(|| {
            SendError::permanent(format!(
                "{whose} isn't a proxy; write one like http://proxy.example.org:3128"
            ))
        })
    };
    if let Some(own) = own {
        return match own.expose() {
            text if is_none(text) => Ok(None),
            text => usable(text, "`proxy`").map(Some),
        };
    }
    // HTTP_PROXY isn't read on purpose: a web server sets it to the `Proxy` header of a client's request.
    let names: &[&str] = match url.scheme() {
        "https" => &["https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY"],
        _ => &["http_proxy", "all_proxy", "ALL_PROXY"],
    };
    let first = |names: &[&str]| {
        let set = |name: &&str| variable(name).filter(|value| !value.trim().is_empty());
        names.iter().find_map(|name| Some(((*name).to_owned(), set(name)?)))
    };
    let Some((name, text)) = first(names) else { return Ok(None) };
    let direct = first(&["no_proxy", "NO_PROXY"]).is_some_and(|(_, list)| is_listed(url, &list));
    if direct {
        return Ok(None);
    }
    let proxy = usable(&text, &format!("the variable {name}"))?;
    // A proxy on another host can't reach the loopback of this one.
    Ok(Some(proxy).filter(|proxy| !is_loopback(url) || is_loopback(proxy)))
}

/// Whether the text asks for no proxy.
fn is_none(text: &str) -> bool {
    text.trim().eq_ignore_ascii_case(NONE)
}

/// Parses a proxy's URL. Without a scheme it is an HTTP proxy, as in curl.
fn parse(text: &str) -> Option<Url> {
    let text = text.trim();
    if NOT_HOSTS.iter().any(|word| text.eq_ignore_ascii_case(word)) {
        return None;
    }
    let url = if text.contains("://") { Url::parse(text) } else { Url::parse(&format!("http://{text}")) };
    url.ok().filter(|url| SCHEMES.contains(&url.scheme()) && url.host_str().is_some_and(|h| !h.is_empty()))
}

fn host(url: &Url) -> String {
    let host = url.host_str().unwrap_or_default();
    host.trim_start_matches('[').trim_end_matches(']').trim_end_matches('.').to_lowercase()
}

fn is_loopback(url: &Url) -> bool {
    let host = host(url);
    host == "localhost"
        || host.ends_with(".localhost")
        || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

/// Whether a list like `example.org, .internal, 10.0.0.0/8, [fd00::]/8, hooks.test:8080` names the url's host.
fn is_listed(url: &Url, list: &str) -> bool {
    let (host, port) = (host(url), url.port_or_known_default());
    let address: Option<IpAddr> = host.parse().ok();
    list.split([',', ' ']).map(str::trim).filter(|entry| !entry.is_empty()).any(|entry| {
        let (name, of_port) = split_port(entry);
        if of_port.is_some() && of_port != port {
            return false;
        }
        let name = name.replace(['[', ']'], "").to_lowercase();
        match address {
            _ if name == "*" => true,
            Some(address) => is_within(address, &name),
            None => {
                let domain = name.trim_start_matches('*').trim_matches('.');
                !domain.is_empty()
                    && host.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
            }
        }
    })
}

/// Splits an entry into its host and port. An IPv6 address contains colons itself, so its port follows only after
/// brackets.
fn split_port(entry: &str) -> (&str, Option<u16>) {
    match entry.rsplit_once(':') {
        Some((name, port)) if !name.contains(':') || name.ends_with(']') => match port.parse() {
            Ok(port) => (name, Some(port)),
            Err(_) => (entry, None),
        },
        _ => (entry, None),
    }
}

/// `range` is an address, or a network with the length of its prefix.
fn is_within(address: IpAddr, range: &str) -> bool {
    let (network, prefix) = match range.split_once('/') {
        Some((network, prefix)) => (network, prefix.parse::<u32>().ok()),
        None => (range, Some(u32::MAX)),
    };
    // The first `prefix` of `bits` bits are equal.
    let alike = |a: u128, b: u128, bits: u32, prefix: u32| {
        let rest = bits.saturating_sub(prefix);
        (a ^ b).checked_shr(rest).unwrap_or(0) == 0
    };
    match (address, network.parse(), prefix) {
        (IpAddr::V4(a), Ok(IpAddr::V4(b)), Some(prefix)) => {
            alike(u32::from(a).into(), u32::from(b).into(), 32, prefix)
        }
        (IpAddr::V6(a), Ok(IpAddr::V6(b)), Some(prefix)) => alike(a.into(), b.into(), 128, prefix),
        _ => false,
    }
}

#[cfg(test)]
#[path = "proxy_tests.rs"]
mod tests;
