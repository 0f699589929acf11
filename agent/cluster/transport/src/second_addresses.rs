//! Where members are reached in the other version of IP than that of the address that they announce.
//!
//! A host uses such an address only if it has no route to the announced one. So a host with IPv6 alone can be a member
//! beside hosts that have both versions and announce IPv4, and the other way round.

use holdfast_common::interfaces::source_towards;
use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{Mutex, MutexGuard, PoisonError},
};

/// At this number all are dropped. Those of today's members are learned again.
const KNOWN_MAX: usize = 16_384;

static KNOWN: Mutex<BTreeMap<SocketAddr, SocketAddr>> = Mutex::new(BTreeMap::new());

fn known() -> MutexGuard<'static, BTreeMap<SocketAddr, SocketAddr>> {
    KNOWN.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Records the second address of the member at `announced`. Empty: it has none.
pub fn learn(announced: &str, second: &str) {
    let Ok(announced) = announced.parse() else { return };
    let mut known = known();
    if known.len() >= KNOWN_MAX {
        known.clear();
    }
    match second.parse() {
        Ok(second) => known.insert(announced, second),
        Err(_) => known.remove(&announced),
    };
}

/// The address at which this host reaches the member at `announced`.
#[must_use]
pub fn reachable(announced: SocketAddr) -> SocketAddr {
    let second = known().get(&announced).copied();
    let is_better =
        |second: &SocketAddr| source_towards(announced).is_none() && source_towards(*second).is_some();
    second.filter(is_better).unwrap_or(announced)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_address_is_used_only_without_a_route_to_the_first() {
        // No host has a route to a link-local address without its interface.
        let [unrouted, routed, second] = ["[fe80::7]:7400", "127.0.0.7:7400", "127.0.0.8:7400"];
        let reached = |announced: &str| reachable(announced.parse().unwrap()).to_string();
        learn(unrouted, second);
        learn(routed, second);
        assert_eq!([reached(unrouted), reached(routed)], [second, routed]);
        learn(unrouted, "");
        assert_eq!(reached(unrouted), unrouted);
    }
}
