//! Chooses the address at which other hosts reach this one, if the settings name none.

use super::PORT;
use holdfast_certificates::credentials::Credentials;
use holdfast_common::addresses;
use std::{
    net::{IpAddr, SocketAddr, ToSocketAddrs as _, UdpSocket},
    path::Path,
};

/// What an address is chosen from.
#[derive(Clone, Debug, Default)]
pub struct Candidates {
    /// The addresses that this host has now, without those of loopback.
    present: Vec<IpAddr>,
    /// The addresses in the node's certificate, without those of loopback: the one that the agent advertised last, and
    /// those of `listen.names`.
    certified: Vec<IpAddr>,
    /// The addresses in `listen.names`. They may move between hosts.
    named: Vec<IpAddr>,
}

impl Candidates {
    pub fn find(data_dir: &Path, names: &[String]) -> Self {
        // The start of the agent reports a certificate that can't be read.
        let credentials = Credentials::load(data_dir).ok().flatten();
        let certified = credentials.iter().flat_map(Credentials::addresses);
        Self {
            present: addresses::global().unwrap_or_default(),
            certified: certified.filter(|address| !address.is_loopback()).collect(),
            named: names.iter().filter_map(|name| name.trim_matches(['[', ']']).parse().ok()).collect(),
        }
    }

    /// The address that the agent had, if the host still has it. Otherwise `routed`, or the host's only address.
    pub fn choose(&self, routed: impl FnOnce() -> Option<IpAddr>) -> Option<IpAddr> {
        let previous: Vec<IpAddr> =
            self.certified.iter().copied().filter(|address| !self.named.contains(address)).collect();
        self.only_present(&previous)
            .or_else(routed)
            // `listen.names` may list the previous address, too.
            .or_else(|| self.only_present(&self.certified).filter(|_| previous.is_empty()))
            .or_else(|| self.only_present(&self.present))
    }

    fn only_present(&self, addresses: &[IpAddr]) -> Option<IpAddr> {
        let mut present = addresses.iter().copied().filter(|address| self.present.contains(address));
        present.next().filter(|_| present.next().is_none())
    }

    /// Why no address was chosen, and what to do.
    pub fn explain(&self) -> String {
        if self.present.is_empty() {
            return "this host has no address; connect it to its network, or set listen.advertise".to_owned();
        }
        let present: Vec<String> = self.present.iter().map(IpAddr::to_string).collect();
        format!(
            "this host has several addresses ({}), and no route shows which one other hosts reach; choose one with \
             listen.advertise = \"IP:{PORT}\", or with --listen IP:PORT",
            present.join(", ")
        )
    }
}

/// The address from which this host reaches the first seed, or others in general. Nothing is sent.
pub fn routed(seeds: &[String]) -> Option<IpAddr> {
    let seeds = seeds.iter().filter_map(|seed| seed.to_socket_addrs().ok()?.next());
    let towards = |to: SocketAddr| {
        let socket = UdpSocket::bind(if to.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).ok()?;
        socket.connect(to).ok()?;
        socket.local_addr().ok().map(|own| own.ip()).filter(|ip| !ip.is_unspecified())
    };
    // An address that no host has: only the routes of this host count.
    let anywhere = SocketAddr::from(([192, 0, 2, 1], PORT));
    seeds.chain([anywhere]).find_map(towards)
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: u8 = 5;
    const FLOATING: u8 = 100;
    const OTHER: u8 = 2;

    fn ip(last: u8) -> IpAddr {
        [10, 0, 0, last].into()
    }

    fn candidates(present: &[u8], certified: &[u8], named: &[u8]) -> Candidates {
        let ips = |lasts: &[u8]| lasts.iter().copied().map(ip).collect();
        Candidates { present: ips(present), certified: ips(certified), named: ips(named) }
    }

    #[test]
    fn an_agent_keeps_its_address_while_the_host_has_it() {
        for host in [
            candidates(&[OTHER, OWN], &[OWN], &[]),
            candidates(&[OTHER, OWN, FLOATING], &[OWN, FLOATING], &[FLOATING]),
        ] {
            assert_eq!(host.choose(|| None), Some(ip(OWN)), "{host:?}");
            assert_eq!(host.choose(|| Some(ip(OTHER))), Some(ip(OWN)), "{host:?}");
        }
        assert_eq!(candidates(&[OTHER, OWN], &[OWN], &[OWN]).choose(|| None), Some(ip(OWN)));
    }

    #[test]
    fn a_lost_address_is_replaced_but_not_by_a_floating_one() {
        assert_eq!(candidates(&[OTHER], &[OWN], &[]).choose(|| None), Some(ip(OTHER)));
        let host = candidates(&[OTHER, FLOATING], &[OWN, FLOATING], &[FLOATING]);
        assert_eq!(host.choose(|| Some(ip(OTHER))), Some(ip(OTHER)));
        assert_eq!(host.choose(|| None), None);
    }

    #[test]
    fn a_new_agent_does_not_guess() {
        let host = candidates(&[OTHER, OWN], &[], &[]);
        assert_eq!(host.choose(|| None), None);
        assert!(host.explain().starts_with("this host has several addresses (10.0.0.2, 10.0.0.5), and"));
        assert!(Candidates::default().explain().starts_with("this host has no address;"));
    }
}
