//! Entries that wait until a quorum has confirmed the leader that decided them.

use crate::{ledger::Body, time::Instant};
use core::time::Duration;
use std::collections::BTreeMap;

/// Questions to a quorum that are under way. At the limit no further one is asked; what waits for it is decided again.
const CONFIRMATIONS_MAX: usize = 64;

/// Whether this entry rests on the silence of other nodes. A leader that is cut off would write it about all of them.
#[must_use]
pub const fn rests_on_silence(body: &Body) -> bool {
    matches!(
        body,
        Body::NodesDead { .. }
            | Body::AgentState { .. }
            | Body::LeaseLost { .. }
            | Body::HostLost { .. }
            | Body::LongLeaseRevoked { .. }
    )
}

#[derive(Debug)]
pub struct Confirmations {
    /// A later answer doesn't count: the silence that the decision rests on may be over.
    within: Duration,
    /// Decided in this step. The question that confirms them must follow the decision.
    new: Vec<Body>,
    /// By request: when it was asked, and what waits for the answer.
    asked: BTreeMap<u64, (Instant, Vec<Body>)>,
    requests: u64,
}

impl Confirmations {
    pub const fn new(within: Duration) -> Self {
        Self { within, new: Vec::new(), asked: BTreeMap::new(), requests: 0 }
    }

    pub fn add(&mut self, body: Body) {
        self.new.push(body);
    }

    /// Returns the request to ask a quorum, if there is anything new to confirm.
    pub fn ask(&mut self, now: Instant) -> Option<u64> {
        self.forget_late(now);
        let new = core::mem::take(&mut self.new);
        if new.is_empty() || self.asked.len() >= CONFIRMATIONS_MAX {
            return None;
        }
        self.requests += 1;
        self.asked.insert(self.requests, (now, new));
        Some(self.requests)
    }

    /// The entries that a quorum has confirmed by its answer to this request.
    pub fn take(&mut self, now: Instant, request: u64) -> Vec<Body> {
        self.forget_late(now);
        self.asked.remove(&request).map(|(_, bodies)| bodies).unwrap_or_default()
    }

    fn forget_late(&mut self, now: Instant) {
        self.asked.retain(|_, (at, _)| now.since(*at) <= self.within);
    }

    pub fn are_pending(&self) -> bool {
        !self.asked.is_empty()
    }
}
