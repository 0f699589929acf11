//! Runs of jobs in the replicated state. From feature level 3 on the ledger counts their attempts, and a node never
//! repeats one by itself.

use crate::{
    ledger::{Exit, RecoverySpec, is_default},
    text::Text,
    time::WallTime,
};
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// How many other nodes try a job that couldn't be started, even if it has fewer attempts.
const OTHER_NODES_TRIED: u32 = 3;

/// One run of a job, with all of its attempts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Run {
    /// When its first attempt was placed.
    pub began_at: Option<WallTime>,
    /// The attempts that have or may have run. Each counts from its placement on, as its node may never report again.
    pub attempts: u32,
    /// The attempts whose program certainly never ran.
    #[serde(skip_serializing_if = "is_default")]
    pub failed_starts: u32,
    /// How the last attempt ended, if its node has reported that.
    #[serde(skip_serializing_if = "is_default")]
    pub last_end: Option<AttemptEnd>,
    /// The run isn't repeated any more.
    #[serde(skip_serializing_if = "is_default")]
    pub has_failed: bool,
    /// It has failed because its deadline has passed.
    #[serde(skip_serializing_if = "is_default")]
    pub is_late: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttemptEnd {
    pub at: WallTime,
    /// `None` if it isn't known.
    pub exit: Option<Exit>,
    /// It was asked to end.
    #[serde(default, skip_serializing_if = "is_default")]
    pub was_stopped: bool,
    /// For people.
    pub how: Text,
}

impl Run {
    /// Whether another attempt may begin.
    #[must_use]
    pub fn may_repeat(&self, recovery: &RecoverySpec) -> bool {
        let repeats = recovery.restart_attempts;
        let starts = if recovery.migrate { repeats.max(OTHER_NODES_TRIED) } else { repeats };
        !self.has_failed && self.attempts <= repeats && self.failed_starts <= starts
    }

    /// The pause after an attempt that failed. It doubles with each.
    #[must_use]
    pub fn pause(&self, recovery: &RecoverySpec) -> Duration {
        let earlier = self.attempts.saturating_add(self.failed_starts).saturating_sub(1);
        let ms = recovery.backoff_min_ms.saturating_mul(1 << earlier.min(32));
        Duration::from_millis(ms.min(recovery.backoff_max_ms))
    }
}

/// Runs of a cron workload that didn't begin at their time. Kept until a run completes that began after them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OverdueRun {
    /// When the first of them was due.
    pub since: WallTime,
    /// When the last one was found to be late.
    pub last_at: WallTime,
    pub reason: OverdueReason,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OverdueReason {
    /// It was skipped: there was no leader or no node.
    NotStarted,
    /// It was skipped: the run before it wasn't over.
    Skipped,
    /// It waits for the end of the run before it.
    Delayed,
}

/// An operator's order to end the jobs of a draining node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobLimit {
    pub since: WallTime,
    pub after_ms: u64,
}
