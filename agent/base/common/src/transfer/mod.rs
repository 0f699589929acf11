//! Tells the agent of this host how far a long copy of a workload's data has come, and how long the rest will take.
//!
//! The process that copies answers on an abstract Unix socket, which disappears with the copy or with the process. So progress
//! is never outdated, and is written neither to a disk nor to the ledger.

use crate::local_socket::answers::{self, Server};
use serde::{Deserialize, Serialize};
use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

/// A rate that was measured for a shorter time mostly shows the speed of caches.
const RATE_KNOWN_AFTER: Duration = Duration::from_secs(2);
const ANSWERS_WITHIN: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A pass of an adoption while the service still runs.
    Adoption,
    LastPass,
    CatchUp,
    Restore,
}

impl Kind {
    pub const ALL: [Self; 4] = [Self::Adoption, Self::LastPass, Self::CatchUp, Self::Restore];

    /// The process that copies may be of another release than the agent, so these names never change.
    fn socket_name(self, workload: &str) -> String {
        let kind = match self {
            Self::Adoption => "adoption",
            Self::LastPass => "last-pass",
            Self::CatchUp => "catch-up",
            Self::Restore => "restore",
        };
        format!("holdfast/{kind}/{workload}")
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    pub done_bytes: u64,
    /// Zero if it is unknown.
    pub total_bytes: u64,
    pub remaining_ms: Option<u64>,
}

/// The bytes of a transfer that are done. Its clones count together.
#[derive(Clone, Debug, Default)]
pub struct Counter(Arc<AtomicU64>);

impl Counter {
    pub fn add(&self, bytes: u64) {
        self.0.fetch_add(bytes, Ordering::Relaxed);
    }

    pub fn set(&self, bytes: u64) {
        self.0.store(bytes, Ordering::Relaxed);
    }

    #[must_use]
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// A copy that is under way. The agent can ask for its progress until it is dropped.
pub struct Transfer {
    pub done: Counter,
    /// A copy doesn't fail because its progress can't be shown.
    _server: Option<Server>,
}

impl Transfer {
    /// `skipped_bytes` are done from the start, and don't count for the rate.
    #[must_use]
    pub fn begin(workload: &str, kind: Kind, skipped_bytes: u64, total_bytes: u64) -> Self {
        let done = Counter::default();
        done.set(skipped_bytes);
        let (counter, began) = (done.clone(), Instant::now());
        let answer = move || {
            let progress = estimate(skipped_bytes, counter.get(), total_bytes, began.elapsed());
            serde_json::to_vec(&progress).expect("it has only numbers")
        };
        Self { done, _server: Server::start(&kind.socket_name(workload), answer).ok() }
    }
}

/// Assumes that the average rate so far continues. Once all bytes are done, other work of unknown length may be left.
fn estimate(skipped_bytes: u64, done_bytes: u64, total_bytes: u64, elapsed: Duration) -> Progress {
    let left_bytes = total_bytes.saturating_sub(done_bytes);
    let copied_bytes = done_bytes.saturating_sub(skipped_bytes);
    let remaining_ms = (elapsed.as_millis() * u128::from(left_bytes))
        .checked_div(copied_bytes.into())
        .filter(|_| left_bytes > 0 && elapsed >= RATE_KNOWN_AFTER)
        .and_then(|ms| ms.try_into().ok());
    Progress { done_bytes, total_bytes, remaining_ms }
}

/// `None` if this host has no such transfer, or its process doesn't answer.
#[must_use]
pub fn ask(workload: &str, kind: Kind) -> Option<Progress> {
    let answer = answers::ask(&kind.socket_name(workload), ANSWERS_WITHIN)?;
    answer.own_process.and_then(|_| serde_json::from_slice(&answer.bytes).ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_remaining_time_follows_from_the_rate() {
        let remaining_ms =
            |skipped, done, total, s| estimate(skipped, done, total, Duration::from_secs(s)).remaining_ms;
        assert_eq!(remaining_ms(0, 100, 400, 10), Some(30_000));
        assert_eq!(remaining_ms(200, 300, 400, 10), Some(10_000), "skipped bytes took no time");
        assert_eq!(remaining_ms(0, 100, 400, 1), None, "it is too early");
        assert_eq!(remaining_ms(200, 200, 400, 10), None, "nothing was copied");
        assert_eq!(remaining_ms(0, 100, 0, 10), None, "the total is unknown");
        assert_eq!(remaining_ms(0, 500, 400, 10), None, "the files have grown");
    }

    #[test]
    fn a_transfer_answers_until_it_is_dropped() {
        let workload = format!("test-{}", std::process::id());
        let transfer = Transfer::begin(&workload, Kind::Restore, 10, 400);
        transfer.done.add(90);
        holdfast_wait::until("the counted bytes", || {
            ask(&workload, Kind::Restore)
                .is_some_and(|found| found.done_bytes == 100 && found.total_bytes == 400)
        });
        assert_eq!(ask(&workload, Kind::CatchUp), None);
        drop(transfer);
        assert_eq!(ask(&workload, Kind::Restore), None);
    }
}
