//! The IP addresses of hosts. Those of a host that announces a name are looked up, and remembered.

use cluster_core::ledger::NodeProfile;
use holdfast_common::interfaces;
use holdfast_node::directory::ips_of;
use holdfast_transport::resolve::resolve;
use std::{
    collections::HashMap,
    net::{IpAddr, SocketAddr},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};
use tokio::sync::watch;

/// A question after this time has the name looked up again, and is answered with the addresses from before.
const FRESH_FOR: Duration = Duration::from_secs(5);
/// With more names, all are forgotten.
const NAMES_MAX: usize = 2 * cluster_core::limits::NODES_MAX;

struct Entry {
    /// `None` during the first lookup.
    ips: Option<Vec<IpAddr>>,
    asked_at: Instant,
}

/// Clones share what is known.
#[derive(Clone, Default)]
pub struct Hosts {
    known: Arc<Mutex<HashMap<String, Entry>>>,
    /// The number of first lookups that are under way.
    pending: Arc<watch::Sender<usize>>,
}

impl Hosts {
    /// `None` while the host's name is looked up for the first time.
    pub fn ips(&self, host: &NodeProfile, is_me: bool) -> Option<Vec<IpAddr>> {
        if host.address.parse::<SocketAddr>().is_ok() {
            return Some(ips_of(host).collect());
        }
        let mut known = self.known();
        let entry = known.get(&host.address);
        let ips = entry.and_then(|entry| entry.ips.clone());
        if entry.is_some_and(|entry| entry.asked_at.elapsed() < FRESH_FOR) {
            return ips;
        }
        if known.len() >= NAMES_MAX {
            known.clear();
        }
        known.insert(host.address.clone(), Entry { ips: ips.clone(), asked_at: Instant::now() });
        let first = usize::from(ips.is_none());
        self.pending.send_modify(|pending| *pending += first);
        let (hosts, address) = (self.clone(), host.address.clone());
        tokio::spawn(async move {
            let found = look_up(&address, is_me).await;
            if let Some(entry) = hosts.known().get_mut(&address)
                && (!found.is_empty() || entry.ips.is_none())
            {
                entry.ips = Some(found);
            }
            hosts.pending.send_modify(|pending| *pending -= first);
        });
        ips
    }

    /// Returns once no first lookup is under way.
    pub async fn await_lookups(&self) {
        let mut pending = self.pending.subscribe();
        let _never_closed = pending.wait_for(|pending| *pending == 0).await;
    }

    fn known(&self) -> MutexGuard<'_, HashMap<String, Entry>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The addresses of `NAME:PORT`. Debian gives a host's own name the address 127.0.1.1, which is of no use to others.
pub async fn look_up(address: &str, is_me: bool) -> Vec<IpAddr> {
    let mut ips: Vec<IpAddr> = resolve(address).await.into_iter().flatten().map(|at| at.ip()).collect();
    let is_host_name = address.parse::<SocketAddr>().is_err() && !address.starts_with("localhost:");
    if is_me && is_host_name && ips.iter().all(IpAddr::is_loopback) {
        ips.extend(first_address());
    }
    if !ips.iter().all(IpAddr::is_loopback) {
        ips.retain(|ip| !ip.is_loopback());
    }
    ips
}

/// The first lasting address of this host that isn't meant for its containers.
pub fn first_address() -> Option<IpAddr> {
    let mut all = interfaces::addresses().ok()?.into_iter();
    all.find(|own| own.has_link && !own.is_transient && !own.is_for_guests()).map(|own| own.ip)
}
