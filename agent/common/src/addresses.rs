//! The addresses of this host.

use std::{io, net::IpAddr, ptr};

/// All addresses by which other hosts could reach this one. Those of loopback and of a single link are left out.
pub fn global() -> io::Result<Vec<IpAddr>> {
    let mut first: *mut libc::ifaddrs = ptr::null_mut();
    // SAFETY: `first` is a valid place for the list's address.
    if unsafe { libc::getifaddrs(&raw mut first) } != 0 {
        return Err(io::Error::last_os_error());
    }
    let (mut found, mut next) = (Vec::new(), first);
    // SAFETY: the list is valid until `freeifaddrs`, and each entry's address has the type that its family says.
    unsafe {
        while let Some(entry) = next.as_ref() {
            found.extend(entry.ifa_addr.as_ref().and_then(|address| match i32::from(address.sa_family) {
                libc::AF_INET => {
                    let address = ptr::from_ref(address).cast::<libc::sockaddr_in>().read_unaligned();
                    Some(IpAddr::from(address.sin_addr.s_addr.to_ne_bytes()))
                }
                libc::AF_INET6 => {
                    let address = ptr::from_ref(address).cast::<libc::sockaddr_in6>().read_unaligned();
                    Some(IpAddr::from(address.sin6_addr.s6_addr))
                }
                _ => None,
            }));
            next = entry.ifa_next;
        }
        libc::freeifaddrs(first);
    }
    found.retain(|address| !address.is_loopback() && !is_link_local(*address));
    found.sort();
    found.dedup();
    Ok(found)
}

const fn is_link_local(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    }
}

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_is_no_address_for_others() {
        assert!(global().unwrap().iter().all(|address| !address.is_loopback()));
        assert!(is_link_local([169, 254, 0, 1].into()) && !is_link_local([10, 0, 0, 1].into()));
    }
}
