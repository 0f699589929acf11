//! Requests the keys of neighbours' keepers while all is well, because a dead host can't send its key.

use cluster_core::{ids::NodeId, time::Instant};
use std::{collections::BTreeMap, time::Duration};

/// Interval at which missing keys are requested, and the pause before the same neighbour is asked again: the answer may
/// be on its way, or the host name in it may still be resolved.
const ASK_EVERY: Duration = Duration::from_millis(500);
const ASK_AGAIN: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug)]
struct Request {
    at: Instant,
    answered: bool,
}

#[derive(Debug)]
pub struct KeeperKeys {
    due: Instant,
    requests: BTreeMap<NodeId, Request>,
}

impl KeeperKeys {
    pub const fn new(now: Instant) -> Self {
        Self { due: now, requests: BTreeMap::new() }
    }

    /// Whether all neighbours are to be asked for missing keys now. There are none before there is a cluster, and
    /// keepers get new ones.
    pub fn are_due(&mut self, now: Instant, is_connected: impl Fn(&NodeId) -> bool) -> bool {
        let due = now >= self.due;
        if due {
            self.due = now + ASK_EVERY;
            self.requests.retain(|peer, _| is_connected(peer));
        }
        due
    }

    /// Whether the peer may be asked now. If so, it counts as asked.
    pub fn request(&mut self, now: Instant, peer: NodeId) -> bool {
        let lately = self.requests.get(&peer).is_some_and(|asked| now < asked.at + ASK_AGAIN);
        if !lately {
            self.requests.insert(peer, Request { at: now, answered: false });
        }
        !lately
    }

    /// Whether a key of this peer is the first answer to a request. Only that one counts.
    pub fn accept(&mut self, from: NodeId) -> bool {
        let open = self.requests.get_mut(&from).filter(|asked| !asked.answered);
        open.map(|asked| asked.answered = true).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_neighbour_is_asked_again_after_a_pause_and_only_its_first_answer_counts() {
        let (start, peer) = (Instant::ZERO, NodeId(2));
        let mut keys = KeeperKeys::new(start);
        assert!(keys.are_due(start, |_| true) && !keys.are_due(start, |_| true));
        assert!(!keys.accept(peer), "it wasn't asked");
        assert!(keys.request(start, peer) && !keys.request(start, peer));
        assert!(keys.accept(peer) && !keys.accept(peer));
        let later = start + ASK_AGAIN;
        assert!(keys.request(later, peer) && keys.accept(peer));
        assert!(keys.are_due(later, |_| false) && !keys.accept(peer), "it is gone");
    }
}
