//! Chooses the address at which other hosts reach this one, if the settings name none: at the start, and whenever the
//! host's addresses change.
//!
//! An agent keeps its address while the host has it. A replacement is on trial at first. It gives way to the earlier
//! address and to any better one, because the cards of a host that boots get their addresses in any order.

use holdfast_common::interfaces::{self, HostAddress};
use std::{
    net::{IpAddr, SocketAddr},
    time::Duration,
};

/// How long the address must be gone before one in another network replaces it: one with a route, and any other.
const ROUTED_AFTER: Duration = Duration::from_secs(3);
const ANY_AFTER: Duration = Duration::from_secs(15);
/// How long an address is on trial: in a network that the cluster uses, and in any other.
const TRIAL: Duration = Duration::from_mins(10);
const TRIAL_ELSEWHERE: Duration = Duration::from_hours(24);
/// An address that came so shortly before the announced one went is its successor, and no further address.
const SUCCEEDS_WITHIN: Duration = Duration::from_secs(30);
/// The other hosts to which routes are looked up.
const ROUTES_MAX: usize = 8;

/// What an address is chosen from.
#[derive(Clone, Debug, Default)]
pub struct Network {
    addresses: Vec<HostAddress>,
    /// The addresses of other members and of seeds.
    others: Vec<IpAddr>,
    /// The addresses from which this host sends to them, and by its default routes.
    sources: Vec<IpAddr>,
    default_sources: Vec<IpAddr>,
}

impl Network {
    /// `listens` is `listen.grpc`: with `0.0.0.0`, only IPv4 counts.
    #[must_use]
    pub fn read(listens: SocketAddr, others: &[SocketAddr]) -> Self {
        let mut addresses = interfaces::addresses().unwrap_or_default();
        let is_own = |ip: IpAddr| ip.is_loopback() || addresses.iter().any(|own| own.ip == ip);
        let others: Vec<SocketAddr> = others.iter().copied().filter(|other| !is_own(other.ip())).collect();
        addresses.retain(|address| address.ip.is_ipv4() || listens.is_ipv6());
        Self {
            addresses,
            sources: others.iter().take(ROUTES_MAX).copied().filter_map(interfaces::source_towards).collect(),
            others: others.iter().map(SocketAddr::ip).collect(),
            default_sources: interfaces::default_sources(),
        }
    }

    #[must_use]
    pub fn has(&self, ip: IpAddr) -> bool {
        self.find(ip).is_some()
    }

    /// Whether this host has a route to another host of the cluster, or a default route if it knows the address of none.
    #[must_use]
    pub fn leads_to_others(&self) -> bool {
        !self.sources.is_empty() || (self.others.is_empty() && !self.default_sources.is_empty())
    }

    /// The addresses that could be chosen, without those for containers.
    #[must_use]
    pub fn candidates(&self) -> Vec<IpAddr> {
        let lasting =
            self.addresses.iter().filter(|address| !address.is_transient && !self.is_private(address));
        lasting.map(|address| address.ip).collect()
    }

    fn find(&self, ip: IpAddr) -> Option<&HostAddress> {
        self.addresses.iter().find(|address| address.ip == ip)
    }

    /// Whether another host of the cluster is in the network of this address.
    fn is_shared(&self, address: &HostAddress) -> bool {
        address.has_link && self.others.iter().any(|other| address.has_in_network(*other))
    }

    /// Whether only this host's containers reach the address.
    fn is_private(&self, address: &HostAddress) -> bool {
        address.is_for_guests() && !self.is_shared(address)
    }

    /// Whether one of the sources is of the same interface and version. The source itself may be a temporary address.
    fn is_beside(&self, address: &HostAddress, sources: &[IpAddr]) -> bool {
        let mut sources = sources.iter().filter_map(|source| self.find(*source));
        sources.any(|source| {
            source.interface == address.interface && source.ip.is_ipv4() == address.ip.is_ipv4()
        })
    }
}

/// The address that an agent has chosen, and what it needs to choose again. Times count from the agent's start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddressChoice {
    current: IpAddr,
    /// The last address whose trial has ended.
    settled: Option<IpAddr>,
    /// The addresses in `listen.names`. They may move between hosts.
    floating: Vec<IpAddr>,
    /// The other addresses that the host had beside the settled one, and since when. They may float, too.
    further: Vec<(IpAddr, Duration)>,
    chosen_at: Duration,
    missing_since: Option<Duration>,
}

impl AddressChoice {
    /// The first choice of an agent. `last` is the address that it announced last, and `earlier` the one before, if `last`
    /// was on trial. `None` if a new agent's host has no address.
    #[must_use]
    pub fn new(
        network: &Network,
        last: Option<IpAddr>,
        earlier: Option<IpAddr>,
        floating: Vec<IpAddr>,
    ) -> Option<Self> {
        let current = last.or(earlier).or_else(|| Some(best(network, None, None, &floating, &[])?.ip))?;
        let mut choice = Self {
            current,
            settled: earlier.or(last),
            floating,
            further: Vec::new(),
            chosen_at: Duration::ZERO,
            missing_since: None,
        };
        choice.choose(Duration::ZERO, network, Duration::ZERO, ANY_AFTER);
        Some(choice)
    }

    #[must_use]
    pub const fn current(&self) -> IpAddr {
        self.current
    }

    /// The address that comes first if it returns, while the current one is on trial.
    #[must_use]
    pub fn earlier(&self) -> Option<IpAddr> {
        self.settled.filter(|settled| *settled != self.current)
    }

    /// Whether only a change of the host's addresses can change this choice.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        self.settled == Some(self.current) && self.missing_since.is_none()
    }

    /// The address of the same interface in the other version of IP.
    #[must_use]
    pub fn second(&self, network: &Network) -> Option<IpAddr> {
        let first = network.find(self.current)?;
        let beside = network.addresses.iter().filter(|address| {
            address.interface == first.interface
                && address.ip.is_ipv4() != first.ip.is_ipv4()
                && !self.floating.contains(&address.ip)
        });
        let rank = |address: &&HostAddress| (address.is_transient, !network.is_shared(address));
        beside.min_by_key(rank).map(|address| address.ip)
    }

    /// Chooses again.
    pub fn update(&mut self, now: Duration, network: &Network) {
        let any_after = if network.others.is_empty() { ROUTED_AFTER } else { ANY_AFTER };
        self.choose(now, network, ROUTED_AFTER, any_after);
    }

    fn note_further(&mut self, now: Duration, network: &Network, is_present: bool) {
        if !self.is_settled() {
            return;
        }
        if !is_present {
            return self.further.retain(|(_, since)| since.is_zero() || now >= *since + SUCCEEDS_WITHIN);
        }
        let since = |ip| self.further.iter().find(|(known, _)| *known == ip).map_or(now, |(_, since)| *since);
        let others = network.addresses.iter().map(|address| address.ip).filter(|ip| *ip != self.current);
        self.further = others.map(|ip| (ip, since(ip))).collect();
    }

    fn choose(&mut self, now: Duration, network: &Network, routed_after: Duration, any_after: Duration) {
        let is_present = network.has(self.current);
        self.note_further(now, network, is_present);
        self.missing_since = if is_present { None } else { self.missing_since.or(Some(now)) };
        let further: Vec<IpAddr> = self.further.iter().map(|(ip, _)| *ip).collect();
        let Some(best) = best(network, Some(self.current), self.settled, &self.floating, &further) else {
            return;
        };
        if network.is_private(best) {
            return;
        }
        let is_near =
            network.is_shared(best) || self.settled.is_some_and(|settled| best.has_in_network(settled));
        if best.ip == self.current {
            let trial = match (self.settled, is_near) {
                (None, true) => Duration::ZERO,
                (None, false) | (Some(_), true) => TRIAL,
                (Some(_), false) => TRIAL_ELSEWHERE,
            };
            if now >= self.chosen_at + trial {
                self.settled = Some(self.current);
            }
            return;
        }
        let is_routed =
            network.is_beside(best, &network.sources) || network.is_beside(best, &network.default_sources);
        let wait = match (is_near || Some(best.ip) == self.settled, is_routed) {
            (true, _) => Duration::ZERO,
            (false, true) => routed_after,
            (false, false) => any_after,
        };
        if self.missing_since.is_none_or(|since| now >= since + wait) {
            (self.current, self.chosen_at, self.missing_since) = (best.ip, now, None);
        }
    }
}

fn best<'n>(
    network: &'n Network,
    current: Option<IpAddr>,
    settled: Option<IpAddr>,
    floating: &[IpAddr],
    further: &[IpAddr],
) -> Option<&'n HostAddress> {
    // `listen.names` may list the host's own address, too.
    let may_float = current.is_none_or(|current| floating.contains(&current));
    let allowed = network.addresses.iter().filter(|address| may_float || !floating.contains(&address.ip));
    let rank = |address: &&HostAddress| {
        let ip = address.ip;
        [
            !network.is_private(address),
            Some(ip) == settled,
            network.is_shared(address),
            settled.is_some_and(|settled| address.has_in_network(settled)),
            network.is_beside(address, &network.sources),
            network.is_beside(address, &network.default_sources),
            settled.is_some_and(|settled| settled.is_ipv4() == ip.is_ipv4()),
            !further.contains(&ip),
            Some(ip) == current,
            address.has_link,
            !floating.contains(&ip),
            !address.is_transient,
            ip.is_ipv4(),
            network.sources.contains(&ip) || network.default_sources.contains(&ip),
        ]
    };
    // The last of equal ones wins, and the kernel lists an interface's primary address first.
    allowed.rev().max_by_key(rank)
}

#[cfg(test)]
#[path = "own_address_tests.rs"]
mod tests;
