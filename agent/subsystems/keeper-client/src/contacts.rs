//! Caches the keys and addresses with which this node contacts other nodes' keepers.
//!
//! The agent of the other node hands out the key over the agents' mutually authenticated connection, so that only the
//! two nodes know it. A key is cached by node and address, until the other keeper says that it doesn't know it.
//! `datagram` encrypts with the keys.

use cluster_core::ids::{ClusterId, NodeId};
use holdfast_common::interfaces::source_towards;
use holdfast_guard::keeper::secret::{Introduction, Key, KeyId};
use holdfast_peer::calls::{self, PeerError};
use holdfast_transport::client::Peers;
use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

/// The most contacts that are kept. Beyond it, the least recently used one is dropped.
const CONTACTS_MAX: usize = 1_024;
const INTRODUCE_TIMEOUT: Duration = Duration::from_millis(1_000);
/// A host name is resolved again after this time, and after the shorter one if there is a reason to doubt its addresses.
const RESOLVED_FOR: Duration = Duration::from_secs(30);
const DOUBTED_AFTER: Duration = Duration::from_millis(500);
/// The shortest time between two requests for a key to the same node. It limits the cost of forged hints.
const INTRODUCE_AGAIN: Duration = Duration::from_secs(1);

/// The key and the addresses of a keeper.
#[derive(Clone, PartialEq, Eq)]
pub struct Contact {
    pub key: Key,
    pub key_id: KeyId,
    /// The addresses of its UDP socket, with the most promising one first. Never empty.
    pub addresses: Vec<SocketAddr>,
}

#[derive(Debug, thiserror::Error)]
pub enum ContactError {
    #[error("this agent belongs to no cluster yet")]
    NoCluster,
    #[error("\"{address}\" can't be resolved: {cause}; check the name")]
    Unresolved { address: String, cause: String },
    #[error("can't request a key from the agent at {address}: {cause}")]
    Unasked { address: String, cause: String },
    #[error(transparent)]
    Peer(#[from] PeerError),
}

struct Known {
    contact: Option<Contact>,
    resolved_at: Instant,
    introduced_at: Instant,
    used_at: Instant,
}

pub struct Contacts {
    me: NodeId,
    cluster: Box<dyn Fn() -> Option<ClusterId> + Send + Sync>,
    peers: Arc<Peers>,
    known: Mutex<BTreeMap<(NodeId, String), Known>>,
}

impl Contacts {
    #[must_use]
    pub fn new(
        me: NodeId,
        cluster: impl Fn() -> Option<ClusterId> + Send + Sync + 'static,
        peers: Arc<Peers>,
    ) -> Self {
        Self { me, cluster: Box::new(cluster), peers, known: Mutex::default() }
    }

    fn known(&self) -> MutexGuard<'_, BTreeMap<(NodeId, String), Known>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The cached contact, without a request. Its addresses may be stale.
    #[must_use]
    pub fn cached(&self, node: NodeId, address: &str) -> Option<Contact> {
        let mut known = self.known();
        let known = known.get_mut(&(node, address.to_owned()))?;
        known.used_at = Instant::now();
        known.contact.clone()
    }

    /// The contact of `node`'s keeper, whose agent is at `address` (`HOST:PORT`). Requests a key from that agent if
    /// none is cached, for at most `INTRODUCE_TIMEOUT`. Resolves the host name again after `RESOLVED_FOR`.
    pub async fn contact(&self, node: NodeId, address: &str) -> Result<Contact, ContactError> {
        let now = Instant::now();
        let (kept, fresh) = {
            let known = self.known();
            let known = known.get(&(node, address.to_owned()));
            let fresh = known.is_some_and(|k| now.duration_since(k.resolved_at) < RESOLVED_FOR);
            (known.and_then(|k| k.contact.clone()), fresh)
        };
        match kept {
            Some(contact) if fresh => Ok(contact),
            Some(contact) => Ok(self.resolve_again(node, address).await.unwrap_or(contact)),
            None => self.introduce(node, address).await,
        }
    }

    /// Resolves the host name again soon, because the keeper doesn't answer, or its host may have another address.
    pub fn doubt(self: &Arc<Self>, node: NodeId, address: &str) {
        let mut known = self.known();
        let Some(known) = known.get_mut(&(node, address.to_owned())) else { return };
        if known.resolved_at.elapsed() >= DOUBTED_AFTER {
            known.resolved_at = Instant::now();
            let (contacts, address) = (self.clone(), address.to_owned());
            tokio::spawn(async move { contacts.resolve_again(node, &address).await });
        }
    }

    /// Keeps the known addresses if the name has none now. Connections to an address that it has lost are dropped.
    async fn resolve_again(&self, node: NodeId, address: &str) -> Option<Contact> {
        let mut addresses = resolve(address).await.ok()?;
        let mut known = self.known();
        let known = known.get_mut(&(node, address.to_owned()))?;
        known.resolved_at = Instant::now();
        let contact = known.contact.as_mut()?;
        let used = contact.addresses.first().copied();
        match addresses.iter().position(|found| Some(*found) == used) {
            Some(at) if source_towards(addresses[at]).is_some() => addresses[..=at].rotate_right(1),
            Some(_) => {}
            None => self.peers.forget(address),
        }
        contact.addresses = addresses;
        Some(contact.clone())
    }

    /// Puts the address first from which the node's keeper has answered.
    pub fn answered_from(&self, node: NodeId, from: SocketAddr) {
        let mut known = self.known();
        let of_node = known.range_mut((node, String::new())..).take_while(|((of, _), _)| *of == node);
        for contact in of_node.filter_map(|(_, known)| known.contact.as_mut()) {
            if let Some(at) = contact.addresses.iter().position(|address| *address == from) {
                contact.addresses[..=at].rotate_right(1);
            }
        }
    }

    /// Requests a key from the agent at `address`, even if one is cached.
    async fn introduce(&self, node: NodeId, address: &str) -> Result<Contact, ContactError> {
        let cluster = (self.cluster)().ok_or(ContactError::NoCluster)?;
        let channel = self.peers.channel(address);
        let channel = channel
            .map_err(|e| ContactError::Unasked { address: address.to_owned(), cause: e.to_string() })?;
        let introduction = calls::introduce(channel, cluster, self.me, node, INTRODUCE_TIMEOUT).await?;
        self.introduced(node, address, introduction).await
    }

    /// Caches what the agent of `node` at `address` handed out.
    pub async fn introduced(
        &self,
        node: NodeId,
        address: &str,
        introduction: Introduction,
    ) -> Result<Contact, ContactError> {
        let udp = introduction.udp_address.as_deref().unwrap_or(address);
        let contact =
            Contact { key: introduction.key, key_id: introduction.key_id, addresses: resolve(udp).await? };
        self.store(node, address, contact.clone(), true);
        Ok(contact)
    }

    fn store(&self, node: NodeId, address: &str, contact: Contact, introduced: bool) {
        let now = Instant::now();
        let mut known = self.known();
        let key = (node, address.to_owned());
        if !known.contains_key(&key) && known.len() >= CONTACTS_MAX {
            let oldest = known.iter().min_by_key(|(_, k)| k.used_at).map(|(key, _)| key.clone());
            oldest.map(|oldest| known.remove(&oldest));
        }
        let before = known.get(&key).map_or(now, |k| k.introduced_at);
        let introduced_at = if introduced { now } else { before };
        let kept = Known { contact: Some(contact), resolved_at: now, introduced_at, used_at: now };
        known.insert(key, kept);
    }

    /// Caches a contact as if its agent had handed out the key.
    #[cfg(test)]
    pub fn know(&self, node: NodeId, address: &str, contact: Contact) {
        self.store(node, address, contact, true);
    }

    /// Drops the key with this id, because the node's keeper says that it doesn't know it. The next `contact` requests
    /// a new one. The hint may be forged, so it is ignored for `INTRODUCE_AGAIN` after a key was received. Returns
    /// whether a key was dropped.
    pub fn forget(&self, node: NodeId, key_id: KeyId) -> bool {
        let now = Instant::now();
        let mut known = self.known();
        let mut forgot = false;
        for ((of, _), known) in known.iter_mut() {
            let named = *of == node && known.contact.as_ref().is_some_and(|c| c.key_id == key_id);
            if named && now.duration_since(known.introduced_at) >= INTRODUCE_AGAIN {
                known.contact = None;
                forgot = true;
            }
        }
        forgot
    }
}

/// Addresses with a route come first, and of these IPv4, to which agents of all releases listen.
async fn resolve(address: &str) -> Result<Vec<SocketAddr>, ContactError> {
    let found = holdfast_transport::resolve::resolve(address).await;
    let mut found = found.map_err(|cause| ContactError::Unresolved {
        address: address.to_owned(),
        cause: cause.to_string(),
    })?;
    found.sort_by_cached_key(|address| (source_towards(*address).is_none(), *address));
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn contacts() -> Contacts {
        Contacts::new(NodeId(1), || Some(ClusterId(1)), Arc::new(Peers::new(None)))
    }

    fn contact(id: u8) -> Contact {
        let addresses = vec!["127.0.0.1:1".parse().unwrap()];
        Contact { key: Key([id; 32]), key_id: KeyId([id; 8]), addresses }
    }

    #[tokio::test]
    async fn a_contact_is_cached_until_its_key_is_reported_unknown() {
        let contacts = contacts();
        contacts.store(NodeId(2), "127.0.0.1:1", contact(7), true);
        assert!(contacts.contact(NodeId(2), "127.0.0.1:1").await.is_ok_and(|c| c == contact(7)));
        assert!(contacts.cached(NodeId(2), "127.0.0.1:1").is_some());
        assert!(contacts.cached(NodeId(2), "127.0.0.1:2").is_none(), "another address");
        assert!(!contacts.forget(NodeId(2), KeyId([7; 8])), "the key is new: the hint is late or forged");
        contacts.known().values_mut().for_each(|k| k.introduced_at -= INTRODUCE_AGAIN);
        assert!(!contacts.forget(NodeId(2), KeyId([8; 8])), "another key");
        assert!(!contacts.forget(NodeId(3), KeyId([7; 8])), "another node");
        assert!(contacts.forget(NodeId(2), KeyId([7; 8])));
        assert!(contacts.cached(NodeId(2), "127.0.0.1:1").is_none());
    }

    #[tokio::test]
    async fn a_name_that_is_doubted_is_resolved_again() {
        let (contacts, node, name) = (Arc::new(contacts()), NodeId(2), "localhost:1");
        let old = vec!["127.0.0.9:1".parse().unwrap()];
        contacts.store(node, name, Contact { addresses: old.clone(), ..contact(7) }, true);
        let (_, stuck) = contacts.peers.channel_with_id(name).unwrap();
        contacts.known().values_mut().for_each(|k| k.resolved_at -= DOUBTED_AFTER);
        contacts.doubt(node, name);
        let renewed = async {
            while contacts.cached(node, name).unwrap().addresses == old {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(5), renewed).await.unwrap();
        assert_eq!(contacts.cached(node, name).unwrap().addresses[0], contact(7).addresses[0]);
        assert_ne!(contacts.peers.current_id(name), Some(stuck));
    }

    #[test]
    fn the_address_that_answers_comes_first() {
        let addresses: Vec<SocketAddr> = ["127.0.0.1:1", "[::1]:1"].map(|a| a.parse().unwrap()).into();
        let contacts = contacts();
        contacts.store(NodeId(2), "h2:1", Contact { addresses: addresses.clone(), ..contact(7) }, true);
        contacts.answered_from(NodeId(2), addresses[1]);
        assert_eq!(contacts.cached(NodeId(2), "h2:1").unwrap().addresses, [addresses[1], addresses[0]]);
    }

    #[test]
    fn the_least_recently_used_contact_is_dropped() {
        let contacts = contacts();
        for node in 0..CONTACTS_MAX as u64 {
            contacts.store(NodeId(node), "a:1", contact(1), true);
        }
        assert!(contacts.cached(NodeId(0), "a:1").is_some(), "and used just now");
        contacts.store(NodeId(u64::MAX), "a:1", contact(1), true);
        assert_eq!(contacts.known().len(), CONTACTS_MAX);
        assert!(contacts.cached(NodeId(0), "a:1").is_some());
        assert!(contacts.cached(NodeId(1), "a:1").is_none());
    }
}
