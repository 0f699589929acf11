//! Checks names and addresses.

use std::net::Ipv6Addr;

/// Names are shown in tables, labels and file names; longer ones are refused.
pub const NAME_BYTES: usize = 63;

/// Why a text can't be a name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NameError {
    #[error("a name can't be empty")]
    Empty,
    #[error("\"{}\" can't be a name: it is longer than {NAME_BYTES} characters; shorten it", .0.escape_debug())]
    TooLong(String),
    #[error(
        "\"{}\" can't be a name; use letters, digits, \"-\", \"_\" and \".\", a letter or digit first",
        .0.escape_debug()
    )]
    Characters(String),
    #[error("\"{0}\" looks like a node's id; choose a name that isn't 16 hexadecimal digits")]
    LikeNodeId(String),
}

/// A text isn't an address to connect to.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("\"{}\" {fault}{}", .address.escape_debug(), .fault.advice())]
pub struct AddressError {
    pub address: String,
    pub fault: AddressFault,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AddressFault {
    #[error("has no port")]
    NoPort,
    #[error("has port 0, which can't be reached")]
    PortZero,
    #[error("has no port number after its last colon")]
    PortNotANumber,
    #[error("needs its IPv6 address in brackets, like [::1]:7400")]
    NoBrackets,
    #[error("has no usable host")]
    NoHost,
    #[error("is a URL, and agents are named without `http://` or the like")]
    Url,
    #[error("has several addresses in one text")]
    Several,
    #[error("has a prefix length or a path after the address")]
    Suffix,
    #[error("has a user's name before the host")]
    User,
    #[error("has a zone, which only the address of a seed can have")]
    Zone,
    #[error("is link-local, so other hosts would need a zone of their own to reach it")]
    LinkLocal,
}

impl AddressFault {
    const fn advice(self) -> &'static str {
        match self {
            Self::Zone | Self::LinkLocal => "; choose another address",
            Self::Several => "; write each in quotes of its own, like [\"10.0.0.1\", \"10.0.0.2\"]",
            Self::Url | Self::Suffix | Self::User => "; write only HOST, or HOST:PORT",
            _ => "; write it as HOST:PORT",
        }
    }
}

/// Checks the name of a node, cluster, workload or channel.
pub fn check_name(name: &str) -> Result<(), NameError> {
    let good = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    if name.is_empty() {
        return Err(NameError::Empty);
    }
    if name.len() > NAME_BYTES {
        return Err(NameError::TooLong(name.to_owned()));
    }
    if !name.starts_with(|c: char| c.is_ascii_alphanumeric()) || !name.chars().all(good) {
        return Err(NameError::Characters(name.to_owned()));
    }
    Ok(())
}

/// Checks the name of a node. It must not look like an id, because commands take both.
pub fn check_node_name(name: &str) -> Result<(), NameError> {
    check_name(name)?;
    if name.parse::<cluster_core::ids::NodeId>().is_ok() {
        return Err(NameError::LikeNodeId(name.to_owned()));
    }
    Ok(())
}

/// Checks an address to connect to: a host (name, IPv4, or IPv6 in brackets), a colon and a port.
pub fn check_address(address: &str) -> Result<(), AddressError> {
    let wrong = |fault| AddressError { address: address.to_owned(), fault };
    if let Some(fault) = surplus(address) {
        return Err(wrong(fault));
    }
    let Some((host, port)) = address.rsplit_once(':') else { return Err(wrong(AddressFault::NoPort)) };
    match port.parse::<u16>() {
        Ok(0) => return Err(wrong(AddressFault::PortZero)),
        Ok(_) if port.bytes().all(|b| b.is_ascii_digit()) => {}
        _ => return Err(wrong(AddressFault::PortNotANumber)),
    }
    let in_brackets = host.strip_prefix('[').and_then(|h| h.strip_suffix(']'));
    let good = match in_brackets {
        Some(inner) => inner.parse::<Ipv6Addr>().is_ok(),
        None => {
            !host.is_empty()
                && host.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.'))
        }
    };
    match good {
        true => Ok(()),
        false if in_brackets.and_then(ipv6).is_some() => Err(wrong(AddressFault::Zone)),
        false if in_brackets.is_none() && host.contains(':') => Err(wrong(AddressFault::NoBrackets)),
        false => Err(wrong(AddressFault::NoHost)),
    }
}

/// What was copied together with an address.
pub(crate) fn surplus(address: &str) -> Option<AddressFault> {
    let hosts = address.split([',', ';', '，', ' ']).filter(|word| !word.is_empty());
    if address.contains("://") {
        Some(AddressFault::Url)
    } else if hosts.filter(|word| address.contains(',') || word.contains('.')).nth(1).is_some() {
        Some(AddressFault::Several)
    } else if address.contains('/') {
        Some(AddressFault::Suffix)
    } else {
        address.contains('@').then_some(AddressFault::User)
    }
}

/// As [`check_address`], but an IPv6 address may have a zone. Its interface needn't exist yet.
pub fn check_seed(address: &str) -> Result<(), AddressError> {
    check_address(address)
        .or_else(|error| if error.fault == AddressFault::Zone { Ok(()) } else { Err(error) })
}

/// As [`check_address`], for the address that all other hosts use.
pub fn check_announced(address: &str) -> Result<(), AddressError> {
    if is_link_local(address) {
        return Err(AddressError { address: address.to_owned(), fault: AddressFault::LinkLocal });
    }
    check_address(address)
}

/// Whether the host of `HOST:PORT` is a link-local IPv6 address.
#[must_use]
pub fn is_link_local(address: &str) -> bool {
    let host = address.strip_prefix('[').and_then(|rest| rest.split_once(']'));
    host.and_then(|(host, _)| ipv6(host)).is_some_and(|ip| ip.is_unicast_link_local())
}

/// Reads an IPv6 address without brackets, with or without a zone.
fn ipv6(text: &str) -> Option<Ipv6Addr> {
    let is_zone = |zone: &str| !zone.is_empty() && !zone.contains([':', '/', '%', ' ', '[', ']']);
    match text.split_once('%') {
        Some((ip, zone)) => ip.parse().ok().filter(|_| is_zone(zone)),
        None => text.parse().ok(),
    }
}

/// Adds `port` to a host without one. An IPv6 address gets its brackets; `fd00::1:7400` is one, and has no port.
#[must_use]
pub fn or_port(address: &str, port: u16) -> String {
    if ipv6(address).is_some() {
        return format!("[{address}]:{port}");
    }
    // A wrong address stays as it was written, for the error.
    let has_port =
        address.is_empty() || surplus(address).is_some() || address.contains(':') && !address.ends_with(']');
    if has_port { address.to_owned() } else { format!("{address}:{port}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_safe_characters_are_allowed_in_names() {
        for good in ["web-1", "db.example", "a_b", "7"] {
            assert_eq!(check_name(good), Ok(()));
        }
        for wrong in ["", "-a", "a b", "ä", "a/b", "a\n", &"x".repeat(64)] {
            assert!(check_name(wrong).is_err(), "{wrong}");
        }
        assert!(check_node_name("00abcdef01234567").unwrap_err().to_string().contains("id"));
    }

    #[test]
    fn ipv6_addresses_are_accepted_as_people_write_them() {
        for (written, meant) in [
            ("fd00::1", "[fd00::1]:7400"),
            ("[fd00::1]", "[fd00::1]:7400"),
            ("[fd00::1]:9", "[fd00::1]:9"),
            ("fd00::1:7400", "[fd00::1:7400]:7400"),
            ("fe80::1%eth0", "[fe80::1%eth0]:7400"),
            ("[fe80::1%2]:9", "[fe80::1%2]:9"),
            ("web-1", "web-1:7400"),
        ] {
            assert_eq!((or_port(written, 7_400).as_str(), check_seed(meant)), (meant, Ok(())));
        }
        let fault = |check: fn(&str) -> Result<(), AddressError>, written| {
            check(&or_port(written, 7_400)).unwrap_err().fault
        };
        assert_eq!(fault(check_seed, "fd00::1:22001"), AddressFault::NoBrackets);
        assert_eq!(fault(check_seed, "fe80::1%eth0:7400"), AddressFault::NoBrackets);
        assert_eq!(fault(check_seed, "[fe80::1%]"), AddressFault::NoHost);
        assert_eq!(fault(check_address, "fe80::1%eth0"), AddressFault::Zone);
        assert_eq!(fault(check_announced, "fe80::1%eth0"), AddressFault::LinkLocal);
        assert_eq!(fault(check_announced, "fe80::1"), AddressFault::LinkLocal);
    }

    #[test]
    fn addresses_have_a_host_and_a_port() {
        for good in ["10.0.0.1:7400", "web-2.example:7400", "[::1]:7400"] {
            assert_eq!(check_address(good), Ok(()));
        }
        for (wrong, why) in [
            ("web-1", "has no port"),
            ("web-1:", "no port number"),
            ("web-1:0", "port 0"),
            ("web-1:+80", "no port number"),
            (":7400", "no usable host"),
            ("::1:7400", "brackets"),
            ("a b:1", "no usable host"),
            ("http://a:1", "is a URL"),
            ("grpc://10.0.0.1", "is a URL"),
            ("10.0.0.1, 10.0.0.2", "several addresses"),
            ("10.0.0.1:1 10.0.0.2:1", "several addresses"),
            ("10.0.0.1/24", "prefix length"),
            ("root@web-1", "user's name"),
        ] {
            assert!(check_address(wrong).unwrap_err().to_string().contains(why), "{wrong}");
        }
    }
}
