//! The IP addresses from which other agents have opened their gossip streams to this process.
//!
//! Behind NAT, that address differs from the one that an agent announces.

use cluster_core::ids::NodeId;
use std::{
    collections::BTreeMap,
    net::IpAddr,
    sync::{Mutex, MutexGuard, PoisonError},
};

/// The address of each node's newest stream, and the number of its open streams.
static SOURCES: Mutex<BTreeMap<NodeId, (IpAddr, usize)>> = Mutex::new(BTreeMap::new());

fn sources() -> MutexGuard<'static, BTreeMap<NodeId, (IpAddr, usize)>> {
    SOURCES.lock().unwrap_or_else(PoisonError::into_inner)
}

/// `None` if the node has no stream open that it opened itself from another host.
#[must_use]
pub fn of(node: NodeId) -> Option<IpAddr> {
    sources().get(&node).map(|(ip, _)| *ip)
}

/// Records the address of a stream until it is dropped.
pub(crate) struct Source(NodeId);

impl Source {
    pub(crate) fn new(node: NodeId, ip: IpAddr) -> Self {
        let mut sources = sources();
        let streams = sources.get(&node).map_or(0, |(_, streams)| *streams);
        sources.insert(node, (ip, streams + 1));
        Self(node)
    }
}

impl Drop for Source {
    fn drop(&mut self) {
        let mut sources = sources();
        if let Some((ip, streams @ 2..)) = sources.remove(&self.0) {
            sources.insert(self.0, (ip, streams - 1));
        }
    }
}
