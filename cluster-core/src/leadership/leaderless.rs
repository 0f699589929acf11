//! Measures for how long the cluster had no leader, so that the next leader can record it.
//!
//! A leader has every committed entry. Another leader would have recorded this voter's absence within seconds, and this
//! voter couldn't have been elected without that entry. So the time since this voter last knew a leader is the cluster's
//! time without one. It needs no election: a leader may outlast the loss of its followers in the same term.

use super::{Inputs, before, leader::PROPOSE_AGAIN};
use crate::{
    ledger::{Body, LEADERLESS_FROM, LeaderlessSpan},
    time::Instant,
};
use core::{mem, time::Duration};

#[derive(Clone, Copy, Debug)]
enum Unrecorded {
    Measured { lasted: Duration, until: Instant },
    Proposed { span: LeaderlessSpan, at: Instant },
}

#[derive(Debug)]
pub(super) struct LeaderlessTimer {
    /// When this agent last knew a leader with a majority, or when it started.
    led_at: Instant,
    /// For how long no agent ran on this host before `led_at`. Zero once this agent has known a leader.
    absent_before: Duration,
    unrecorded: Option<Unrecorded>,
}

impl LeaderlessTimer {
    pub(super) const fn new(now: Instant) -> Self {
        Self { led_at: now, absent_before: Duration::ZERO, unrecorded: None }
    }

    pub(super) const fn was_absent(&mut self, time: Duration) {
        self.absent_before = time;
    }

    /// This agent leads, and a majority answers it.
    pub(super) fn leads(&mut self, now: Instant) {
        let lasted = self.restart(now);
        if lasted >= LEADERLESS_FROM {
            self.unrecorded = Some(Unrecorded::Measured { lasted, until: now });
        }
    }

    /// Another voter leads, and may have led all the time.
    pub(super) fn follows(&mut self, now: Instant) {
        self.restart(now);
        self.unrecorded = None;
    }

    /// Returns the time since a leader was last known.
    fn restart(&mut self, now: Instant) -> Duration {
        let led_at = mem::replace(&mut self.led_at, now);
        now.since(led_at).saturating_add(mem::take(&mut self.absent_before))
    }

    /// The entry that the leader must propose now, if any.
    pub(super) fn due_entry(&mut self, now: Instant, inputs: &Inputs<'_>) -> Option<Body> {
        let ledger = inputs.view.ledger;
        let span = match self.unrecorded? {
            Unrecorded::Proposed { at, .. } if now.since(at) < PROPOSE_AGAIN => return None,
            Unrecorded::Proposed { span, .. } => span,
            Unrecorded::Measured { lasted, until } => {
                let until = before(inputs.wall, now.since(until));
                LeaderlessSpan { from: before(until, lasted), until }
            }
        };
        // The wait for the other founders is no outage.
        let was_founded = ledger.cluster.as_ref().is_some_and(|cluster| cluster.founded_at < span.from);
        let is_due = was_founded && !ledger.leaderless.contains(&span);
        self.unrecorded = is_due.then_some(Unrecorded::Proposed { span, at: now });
        is_due.then_some(Body::MajorityRestored { span })
    }
}
