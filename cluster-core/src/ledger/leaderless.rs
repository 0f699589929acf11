//! The times in which the cluster had no leader with a majority.
//!
//! Nothing is written in such a time. A failure that began in it is therefore recorded as if it began when the majority
//! returned, unless a host that kept running knows better. Alerts and availability figures correct that with these spans.

use super::{
    EventType, Failure, Ledger, Method, Reply,
    apply::{Entry, Outcome},
};
use crate::{limits::LEADERLESS_SPANS_MAX, text::catalogue::events, time::WallTime};
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// A shorter time without a leader isn't recorded: it may be an election, or a restart of all agents.
pub const LEADERLESS_FROM: Duration = Duration::from_secs(10);
/// Once the majority is back, each missing node rejoins or is declared dead within this time.
const ACCOUNTED_WITHIN_MS: u64 = 15_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderlessSpan {
    pub from: WallTime,
    pub until: WallTime,
}

impl LeaderlessSpan {
    /// Whether a failure with this recorded beginning belongs to the loss of the majority.
    #[must_use]
    pub fn covers(&self, began: WallTime) -> bool {
        self.from.since_ms(began).max(began.since_ms(self.until)) <= ACCOUNTED_WITHIN_MS
    }
}

impl Ledger {
    pub(super) fn majority_restored(&mut self, entry: &Entry<'_>, span: LeaderlessSpan) -> Outcome {
        if self.leaderless.contains(&span) {
            return Ok(Reply::Done);
        }
        if self.leaderless.len() >= LEADERLESS_SPANS_MAX {
            self.leaderless.pop_front();
        }
        self.leaderless.push_back(span);
        let lasted_ms = span.until.since_ms(span.from);
        let summary = events::MAJORITY_RESTORED.with(&[&self.span(lasted_ms)]);
        let name = self.cluster.as_ref().map(|cluster| cluster.name.clone()).unwrap_or_default();
        self.event(
            entry,
            EventType::MajorityRestored,
            &name,
            summary,
            &[("lasted_ms", lasted_ms.to_string())],
        );
        Ok(Reply::Done)
    }

    /// When an outage began that was recorded with the beginning `recorded`. One that was found when the majority
    /// returned began when the majority was lost.
    #[must_use]
    pub fn outage_began(&self, recorded: WallTime) -> WallTime {
        let found_at_end = |span: &&LeaderlessSpan| span.until.0.abs_diff(recorded.0) <= ACCOUNTED_WITHIN_MS;
        self.leaderless.iter().filter(found_at_end).map(|span| span.from).fold(recorded, WallTime::min)
    }

    /// The same for a failure. An instance that failed by itself has the exact time from its host.
    #[must_use]
    pub fn failure_began(&self, failure: &Failure) -> WallTime {
        match failure.method {
            Method::Exit | Method::HealthCheck | Method::Deadline | Method::Operator => failure.last_seen_at,
            Method::Heartbeat | Method::Connection | Method::Lease => self.outage_began(failure.last_seen_at),
        }
    }
}
