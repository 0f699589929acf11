//! Turns the seeds of the settings into the agents to ask. One name may stand for all hosts, this one among them.

use holdfast_common::interfaces;
use holdfast_transport::resolve::{pin, resolve};
use std::net::{IpAddr, SocketAddr};

/// The addresses of one name that are asked.
const ADDRESSES_MAX: usize = 64;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Seeds {
    /// Without this agent. A name that can't be resolved stays, so that the attempt to connect says why.
    pub to_ask: Vec<String>,
    /// What they stand for now.
    pub addresses: Vec<SocketAddr>,
}

/// Resolves the seeds side by side. `listens` is `listen.grpc`.
pub async fn expand(seeds: &[String], listens: SocketAddr) -> Seeds {
    let resolved = futures::future::join_all(seeds.iter().map(|seed| resolve(seed))).await;
    let own: Vec<IpAddr> = interfaces::all_addresses().unwrap_or_default().iter().map(|own| own.ip).collect();
    let is_own = |address: &SocketAddr| match listens.ip().is_unspecified() {
        true => {
            address.port() == listens.port() && (address.ip().is_loopback() || own.contains(&address.ip()))
        }
        false => *address == listens,
    };
    let mut expanded = Seeds::default();
    for (seed, found) in seeds.iter().zip(resolved) {
        expanded.add(seed, found.unwrap_or_default(), is_own);
    }
    expanded
}

impl Seeds {
    fn add(&mut self, seed: &str, mut found: Vec<SocketAddr>, is_own: impl Fn(&SocketAddr) -> bool) {
        // DNS changes the order from answer to answer.
        found.sort_unstable();
        found.dedup();
        let is_one_host = found.windows(2).all(|two| two[0].is_ipv4() != two[1].is_ipv4());
        let has_own = found.iter().any(&is_own);
        found.retain(|address| !is_own(address));
        found.truncate(ADDRESSES_MAX);
        if is_one_host && !has_own {
            self.to_ask.push(seed.to_owned());
        } else {
            self.to_ask.extend(found.iter().map(|address| pin(seed, address.ip())));
        }
        self.addresses.extend(found);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn to_ask(found: &[&str]) -> Vec<String> {
        let (mut seeds, own) = (Seeds::default(), IpAddr::from([10, 0, 0, 2]));
        let found = found.iter().map(|ip| SocketAddr::new(ip.parse().unwrap(), 7400)).collect();
        seeds.add("all:7400", found, |address| address.ip() == own);
        seeds.to_ask
    }

    #[test]
    fn each_other_host_of_a_name_is_asked() {
        assert_eq!(
            to_ask(&["10.0.0.3", "10.0.0.2", "10.0.0.1"]),
            ["all:7400 (10.0.0.1)", "all:7400 (10.0.0.3)"]
        );
        assert_eq!(to_ask(&["10.0.0.2"]), [""; 0]);
        assert_eq!(to_ask(&["10.0.0.2", "fd00::1"]), ["all:7400 (fd00::1)"]);
        for one_host in [&[][..], &["10.0.0.1"], &["fd00::1", "10.0.0.1"]] {
            assert_eq!(to_ask(one_host), ["all:7400"]);
        }
    }

    #[tokio::test]
    async fn an_agent_on_another_port_of_this_host_is_a_seed() {
        let seeds = ["127.0.0.1:7400".to_owned(), "127.0.0.1:7500".to_owned()];
        for listens in ["[::]:7400", "127.0.0.1:7400"] {
            assert_eq!(expand(&seeds, listens.parse().unwrap()).await.to_ask, ["127.0.0.1:7500"]);
        }
        assert_eq!(resolve("all:7400 (127.0.0.9)").await.unwrap(), ["127.0.0.9:7400".parse().unwrap()]);
    }
}
