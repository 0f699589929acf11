//! Checks whether datagrams reach the neighbours that are heard over TCP.
//!
//! Where a firewall drops UDP everything works, but more slowly and at a higher cost, until an agent ends: its keeper
//! then can't renew the lease by itself. So the failure is reported through `holdfast_transport::reachability`.
//! The open connection may be one that the neighbour opened, so a new one must show whether TCP reaches its address.
//!
//! Heartbeats are small, so each new neighbour is also tried with large packets.

use crate::context::LoopContext;
use cluster_core::{ids::NodeId, time::Instant};
use holdfast_common::limits::CONNECT_TIMEOUT;
use holdfast_peer::dial::{explain_lost_datagrams, try_agent};
use std::{collections::BTreeMap, time::Duration};

/// Interval of rounds while all neighbours answer.
const ROUND_EVERY: Duration = Duration::from_secs(5);
/// How long a round waits for answers.
const ANSWERED_WITHIN: Duration = Duration::from_millis(1_500);
/// The datagrams to each neighbour in a round. Packet loss alone hardly ever leaves all of them unanswered.
const PROBES: u32 = 5;
const PROBE_EVERY: Duration = Duration::from_millis(200);
/// Rounds in a row without an answer before a neighbour is reported.
const MISSED_ROUNDS: u32 = 3;
/// From then on it gets a new TCP connection once in so many rounds, which renews the report before that is over.
const CONNECT_EVERY_ROUNDS: u32 = 5;

#[derive(Debug)]
struct Asked {
    nonce: u64,
    address: String,
}

#[derive(Debug)]
pub struct DatagramCheck {
    due: Instant,
    /// The neighbours that haven't answered in this round.
    asked: BTreeMap<NodeId, Asked>,
    missed: BTreeMap<NodeId, u32>,
}

impl DatagramCheck {
    pub const fn new(now: Instant) -> Self {
        Self { due: now, asked: BTreeMap::new(), missed: BTreeMap::new() }
    }

    pub fn is_due(&self, now: Instant) -> bool {
        now >= self.due
    }

    /// Ends the current round, and starts the next one when that is due. `hears` says whether a neighbour is heard over
    /// TCP.
    pub fn run_round(
        &mut self,
        now: Instant,
        context: &LoopContext,
        neighbours: Vec<(NodeId, String)>,
        hears: impl Fn(NodeId) -> bool,
    ) {
        if !self.asked.is_empty() {
            for (peer, address) in self.end_round(hears) {
                report(context, peer, address);
            }
            if self.missed.is_empty() {
                self.due = now + ROUND_EVERY;
                return;
            }
        }
        // Handshakes must not delay heartbeats.
        let runs_there = context.requests.enter();
        for (_, address) in &neighbours {
            context.peers.measure_path_once(address);
        }
        drop(runs_there);
        for (peer, address) in neighbours {
            // A probe needs the key of the neighbour's keeper.
            if context.prober.knows(peer, &address) {
                let nonce = rand::random();
                context.prober.probe(peer, &address, nonce, PROBES, PROBE_EVERY);
                self.asked.insert(peer, Asked { nonce, address });
            }
        }
        self.due = now + ANSWERED_WITHIN;
    }

    /// Records an answer. Returns the address of the neighbour if the answer belongs to this round.
    pub fn answered(&mut self, peer: NodeId, nonce: u64) -> Option<String> {
        self.asked.get(&peer).filter(|asked| asked.nonce == nonce)?;
        self.missed.remove(&peer);
        self.asked.remove(&peer).map(|asked| asked.address)
    }

    /// Ends a round. Returns the neighbours that are due for a report. `hears` says whether a neighbour
    /// is heard over TCP; the others are ignored.
    fn end_round(&mut self, hears: impl Fn(NodeId) -> bool) -> Vec<(NodeId, String)> {
        let mut blocked = Vec::new();
        let asked = core::mem::take(&mut self.asked);
        self.missed.retain(|peer, _| asked.contains_key(peer) && hears(*peer));
        for (peer, asked) in asked.into_iter().filter(|(peer, _)| hears(*peer)) {
            let missed = self.missed.entry(peer).or_default();
            *missed += 1;
            if *missed >= MISSED_ROUNDS && (*missed - MISSED_ROUNDS).is_multiple_of(CONNECT_EVERY_ROUNDS) {
                blocked.push((peer, asked.address));
            }
        }
        blocked
    }
}

/// Tries a new TCP connection to a neighbour that answers no datagrams, and reports what both have shown.
fn report(context: &LoopContext, peer: NodeId, address: String) {
    let Some(cluster) = context.membership.cluster() else { return };
    let peers = context.peers.clone();
    context.requests.spawn(async move {
        let Ok(tcp) = try_agent(&address, &peers, cluster, peer, CONNECT_TIMEOUT).await else { return };
        if let Some(cause) = explain_lost_datagrams(&address, peer, tcp).await {
            peers.reachability().datagrams_failed(&address, cause);
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: NodeId = NodeId(2);

    fn round(check: &mut DatagramCheck, hears: bool) -> usize {
        check.asked.insert(PEER, Asked { nonce: 7, address: "h2:7400".into() });
        check.end_round(|_| hears).len()
    }

    #[test]
    fn a_neighbour_that_is_heard_but_answers_no_datagram_is_reported_after_three_rounds() {
        let mut check = DatagramCheck::new(Instant::ZERO);
        assert_eq!([(); 8].map(|()| round(&mut check, true)), [0, 0, 1, 0, 0, 0, 0, 1]);
        check.asked.insert(PEER, Asked { nonce: 8, address: "h2:7400".into() });
        assert_eq!((check.answered(PEER, 7), check.answered(PEER, 8)), (None, Some("h2:7400".to_owned())));
        assert_eq!([(); 2].map(|()| round(&mut check, true)), [0, 0], "the count starts again");
        assert_eq!((round(&mut check, false), round(&mut check, true)), (0, 0), "its host may be gone");
    }
}
