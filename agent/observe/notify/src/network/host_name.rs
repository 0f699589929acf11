//! Finds the name of this host for greetings such as SMTP's EHLO, fully qualified if possible.

use rustix::system::uname;
use std::{
    ffi::{CStr, CString},
    ptr,
    time::Duration,
};

/// The time limit of the lookup, so that a silent name server doesn't delay mails for longer.
const LOOKUP_WITHIN: Duration = Duration::from_secs(1);

/// `None` if the host has only a loopback name.
pub async fn host_name() -> Option<String> {
    let short = uname().nodename().to_string_lossy().into_owned();
    if short.contains('.') {
        return usable(&short);
    }
    let name = short.clone();
    let lookup = tokio::task::spawn_blocking(move || canonical_name(&name));
    let full = tokio::time::timeout(LOOKUP_WITHIN, lookup).await;
    let full = full.ok().and_then(|joined| joined.ok().flatten()).filter(|name| name.contains('.'));
    full.and_then(|name| usable(&name)).or_else(|| usable(&short))
}

/// The name in lower case, if it is a domain by RFC 5321 and neither a loopback name nor an IPv4 address.
fn usable(name: &str) -> Option<String> {
    let name = name.trim_end_matches('.').to_lowercase();
    let label = |label: &str| {
        !label.is_empty()
            && label.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-')
            && !label.starts_with('-')
            && !label.ends_with('-')
    };
    let is_here =
        name.split('.').next() == Some("localhost") || name.split('.').all(|l| l.parse::<u8>().is_ok());
    (name.len() <= 255 && name.split('.').all(label) && !is_here).then_some(name)
}

/// The host's canonical name from /etc/hosts or DNS, as `hostname -f` finds it. Blocks.
fn canonical_name(name: &str) -> Option<String> {
    let name = CString::new(name).ok()?;
    let mut found: *mut libc::addrinfo = ptr::null_mut();
    // SAFETY: all zeros are a valid `addrinfo`, which asks for nothing in particular.
    let mut hints: libc::addrinfo = unsafe { std::mem::zeroed() };
    hints.ai_flags = libc::AI_CANONNAME;
    // SAFETY: the name ends with a zero, and both structures live until the call is over.
    if unsafe { libc::getaddrinfo(name.as_ptr(), ptr::null(), &hints, &mut found) } != 0 || found.is_null() {
        return None;
    }
    // SAFETY: the call succeeded, so that `found` is a list whose first entry has the name, or none.
    let canonical = unsafe { (*found).ai_canonname };
    let text = (!canonical.is_null())
        // SAFETY: it ends with a zero and is copied before the list is freed.
        .then(|| unsafe { CStr::from_ptr(canonical) }.to_string_lossy().into_owned());
    // SAFETY: `found` is from `getaddrinfo`, and nothing refers to it any more.
    unsafe { libc::freeaddrinfo(found) };
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_names_are_not_usable() {
        for name in ["localhost", "localhost.localdomain", "127.0.0.1", "(none)", "", "a b", "web_1"] {
            assert_eq!(usable(name), None, "{name}");
        }
        assert_eq!(usable("Web-1.example.org.").as_deref(), Some("web-1.example.org"));
        assert_eq!(usable("web1").as_deref(), Some("web1"));
    }

    #[tokio::test]
    async fn this_host_has_a_name_or_none() {
        assert!(host_name().await.is_none_or(|name| !name.contains("localhost")));
        canonical_name("localhost").unwrap();
        assert_eq!(canonical_name("no such host"), None);
    }
}
