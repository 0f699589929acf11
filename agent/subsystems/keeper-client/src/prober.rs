//! Probes other nodes' keepers by UDP, to learn whether a host is there and how its agent is.
//!
//! A burst is a series of sealed probes. Its first answer is reported, and ends it. The agent has one socket for each
//! address family. A burst needs a key, and a lost host can't hand one out. So neighbours hand out their keys over
//! their streams in advance.
//!
//! `cluster_core::membership` decides when to probe and what an answer means.

use crate::contacts::{Contact, Contacts};
use cluster_core::{ids::NodeId, membership::AgentState};
use holdfast_guard::keeper::{
    datagram::{self, DATAGRAM_MAX, Kind, Message},
    protocol::ADDRESSES_MAX,
    secret::Introduction,
};
use std::{
    collections::BTreeMap,
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::{net::UdpSocket, sync::mpsc};
use tokio_util::task::AbortOnDropHandle;

/// The most bursts at the same time. More are dropped.
const BURSTS_MAX: usize = 512;
/// The most probes in one burst.
const PROBES_MAX: u32 = 64;
/// How long answers are accepted after the last probe of a burst.
const LISTEN_FOR: Duration = Duration::from_millis(1_000);

/// The answer of a keeper: its host is there, and `agent` is the state of its agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Probed {
    pub peer: NodeId,
    /// The nonce that was given to `probe`.
    pub nonce: u64,
    pub agent: AgentState,
}

struct Burst {
    peer: NodeId,
    contact: Contact,
}

struct Core {
    me: NodeId,
    contacts: Arc<Contacts>,
    v4: Option<UdpSocket>,
    v6: Option<UdpSocket>,
    bursts: Mutex<BTreeMap<(NodeId, u64), Burst>>,
    answers: mpsc::Sender<Probed>,
}

pub struct Prober {
    core: Arc<Core>,
    _tasks: Vec<AbortOnDropHandle<()>>,
}

impl Prober {
    /// Sends answers to `answers`. Fails if no UDP socket can be created at all.
    pub async fn new(me: NodeId, contacts: Arc<Contacts>, answers: mpsc::Sender<Probed>) -> io::Result<Self> {
        let v4 = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).await;
        let v6 = UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)).await.ok();
        let v4 = if v6.is_some() { v4.ok() } else { Some(v4?) };
        let core = Arc::new(Core { me, contacts, v4, v6, bursts: Mutex::default(), answers });
        let receive = |v6: bool| AbortOnDropHandle::new(tokio::spawn(core.clone().receive(v6)));
        let tasks = vec![receive(false), receive(true)];
        Ok(Self { core, _tasks: tasks })
    }

    /// Whether there is a key for `peer`, whose agent is at `address` (`HOST:PORT`).
    #[must_use]
    pub fn knows(&self, peer: NodeId, address: &str) -> bool {
        self.core.contacts.cached(peer, address).is_some()
    }

    /// Makes sure that there is a key for `peer`, as long as its agent can hand one out. Uses the key that the agent
    /// has given, or else requests one. Returns at once.
    pub fn prepare(&self, peer: NodeId, address: String, given: Option<Introduction>) {
        if self.knows(peer, &address) {
            return;
        }
        let core = self.core.clone();
        tokio::spawn(async move {
            let result = match given {
                Some(introduction) => core.contacts.introduced(peer, &address, introduction).await,
                None => core.contacts.contact(peer, &address).await,
            };
            if let Err(error) = result {
                tracing::debug!(%peer, %error, "no key for probes of a peer yet");
            }
        });
    }

    /// As [`Contacts::doubt`].
    pub fn doubt(&self, peer: NodeId, address: &str) {
        self.core.contacts.doubt(peer, address);
    }

    /// Sends up to `count` probes to `peer`'s keeper at intervals of `every`, until one is answered. Returns at once.
    /// The first answer is reported as `Probed` with the same nonce. Without an answer, nothing is reported. Each call
    /// needs a new nonce.
    pub fn probe(&self, peer: NodeId, address: &str, nonce: u64, count: u32, every: Duration) {
        let core = self.core.clone();
        let address = address.to_owned();
        tokio::spawn(async move { core.burst(peer, &address, nonce, count.min(PROBES_MAX), every).await });
    }
}

impl Core {
    fn bursts(&self) -> MutexGuard<'_, BTreeMap<(NodeId, u64), Burst>> {
        self.bursts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn burst(&self, peer: NodeId, address: &str, nonce: u64, count: u32, every: Duration) {
        let mut begun = false;
        for sent in 0..count {
            // Looked up for each probe, because the keeper may have said that it doesn't know the key.
            let contact = match self.contacts.cached(peer, address) {
                Some(contact) => Some(contact),
                None => self.contacts.contact(peer, address).await.ok(),
            };
            let Some(contact) = contact else {
                tracing::debug!(%peer, "a peer can't be probed: its agent hands out no key");
                break;
            };
            if !self.store_burst(peer, nonce, &contact, begun) {
                return;
            }
            if begun {
                self.contacts.doubt(peer, address);
            }
            self.send(peer, nonce, &contact, begun).await;
            begun = true;
            if sent + 1 < count {
                tokio::time::sleep(every).await;
            }
        }
        tokio::time::sleep(LISTEN_FOR).await;
        self.bursts().remove(&(peer, nonce));
    }

    /// Stores the state of a burst. Returns false if the burst was answered, or if there are too many bursts.
    fn store_burst(&self, peer: NodeId, nonce: u64, contact: &Contact, begun: bool) -> bool {
        let mut bursts = self.bursts();
        if begun != bursts.contains_key(&(peer, nonce)) || (!begun && bursts.len() >= BURSTS_MAX) {
            return false;
        }
        bursts.insert((peer, nonce), Burst { peer, contact: contact.clone() });
        true
    }

    /// Sends to the first address that has a route, or to all of them.
    async fn send(&self, peer: NodeId, nonce: u64, contact: &Contact, to_all: bool) {
        let probe = datagram::seal(&contact.key, contact.key_id, self.me, peer, &Message::Probe { nonce });
        for to in contact.addresses.iter().take(ADDRESSES_MAX) {
            let socket = if to.is_ipv4() { &self.v4 } else { &self.v6 };
            if let Some(socket) = socket
                && socket.send_to(&probe, to).await.is_ok()
                && !to_all
            {
                return;
            }
        }
    }

    async fn receive(self: Arc<Self>, v6: bool) {
        let Some(socket) = (if v6 { &self.v6 } else { &self.v4 }) else { return };
        let mut buffer = [0; DATAGRAM_MAX + 1];
        loop {
            // An error was caused by an earlier datagram. The next read continues.
            if let Ok((length, from)) = socket.recv_from(&mut buffer).await
                && let Some(probed) = self.handle_answer(&buffer[..length], from)
            {
                let _full = self.answers.try_send(probed);
            }
        }
    }

    fn handle_answer(&self, datagram: &[u8], from: SocketAddr) -> Option<Probed> {
        let header = datagram::peek(datagram).ok().filter(|header| header.to == self.me)?;
        if header.kind == Kind::UnknownKey {
            self.contacts.forget(header.from, header.key_id);
            return None;
        }
        let mut bursts = self.bursts();
        let of_peer = bursts.range((header.from, 0)..=(header.from, u64::MAX));
        let mut keys = of_peer.map(|(_, burst)| burst).filter(|burst| burst.contact.key_id == header.key_id);
        let Message::ProbeAnswer { nonce, agent } =
            datagram::open(&keys.next()?.contact.key, datagram).ok()?.1
        else {
            return None;
        };
        // Only the first answer to a probe that was sent counts.
        let burst = bursts.remove(&(header.from, nonce))?;
        drop(bursts);
        self.contacts.answered_from(burst.peer, from);
        Some(Probed { peer: burst.peer, nonce, agent })
    }
}

#[cfg(test)]
#[path = "prober_tests.rs"]
mod tests;
