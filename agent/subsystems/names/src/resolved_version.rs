//! Where each version of systemd-resolved can reach the agent.

use crate::link;
use std::net::SocketAddr;

const DNS_PORT: u16 = 53;

#[derive(Clone, Copy)]
pub struct Version(u32);

impl Version {
    /// Reads the output of `resolvectl --version`.
    pub fn parse(output: &str) -> Option<Self> {
        output.split_whitespace().nth(1)?.parse().ok().map(Self)
    }

    /// Older versions never send other names to an interface that has a routing domain.
    pub fn has_default_route(self) -> bool {
        self.0 >= 240
    }

    /// `local` is the agent's port on loopback. `None` if resolved should be left alone.
    pub fn server(self, local: SocketAddr, resolv_conf: &str) -> Option<SocketAddr> {
        let is_stub = |line: &str| line.split_whitespace().take(2).eq(["nameserver", "127.0.0.53"]);
        match self.0 {
            // Loopback is best, because resolved doesn't cache its answers.
            252.. => Some(local),
            // These may send questions for loopback out of the interface, where they are lost.
            246.. => Some((link::ADDRESS, local.port()).into()),
            // These know only one port. Without resolved's stub, another server may need that port on all addresses.
            _ => resolv_conf.lines().any(is_stub).then_some((link::ADDRESS, DNS_PORT).into()),
        }
    }
}

/// The argument of `resolvectl dns`.
pub fn argument(server: SocketAddr) -> String {
    if server.port() == DNS_PORT { server.ip().to_string() } else { server.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_version_gets_an_address_that_it_can_use() {
        let local = "127.0.0.1:7453".parse().unwrap();
        for (output, expected) in [
            ("systemd 239\n+PAM", "169.254.74.53"),
            ("systemd 245 (245.4-4ubuntu3)", "169.254.74.53"),
            ("systemd 249 (249.11-0ubuntu3)", "169.254.74.53:7453"),
            ("systemd 252 (252.22-1~deb12u1)", "127.0.0.1:7453"),
        ] {
            let server = Version::parse(output).unwrap().server(local, "nameserver 127.0.0.53\n");
            assert_eq!(argument(server.unwrap()), expected);
        }
        assert_eq!(Version(239).server(local, "# nameserver 127.0.0.53\nnameserver 127.0.0.1\n"), None);
    }
}
