//! The hosts and ports in addresses and URLs.

/// `HOST:PORT` of a URL or an address.
#[must_use]
pub fn authority(text: &str) -> &str {
    let rest = text.split_once("://").map_or(text, |(_, rest)| rest);
    let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
    authority.rsplit_once('@').map_or(authority, |(_, host)| host)
}

/// The host of a URL or of `HOST:PORT`, without the brackets of an IPv6 address.
#[must_use]
pub fn host_of(text: &str) -> Option<&str> {
    let authority = authority(text);
    let host = match authority.strip_prefix('[') {
        Some(rest) => rest.split_once(']')?.0,
        None => authority.rsplit_once(':').map_or(authority, |(host, _)| host),
    };
    (!host.is_empty()).then_some(host)
}
