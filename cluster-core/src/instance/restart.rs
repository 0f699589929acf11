//! Decides whether an instance that ended is started again on this node, and when.
//!
//! A few failures within a window lead to restarts, each after twice the wait of the one before, so that a crash loop
//! costs little. Failures older than the window are forgotten. When the attempts are used up, the node gives up and
//! reports that once. What follows is decided in `recovery::slot_needs`.

use crate::time::Instant;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// The most attempts that a policy may allow. They bound a slot's memory of failures.
pub const MAX_ATTEMPTS: u32 = 1_000;

/// How often, and how fast, an instance may be restarted. Set by the key `recovery.restart` of a workload file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    /// Failures within `window` that lead to a restart; the next one doesn't. At most `MAX_ATTEMPTS`.
    pub attempts: u32,
    pub window: Duration,
    /// The wait after the first failure in a window; it doubles with each further one.
    pub backoff_min: Duration,
    pub backoff_max: Duration,
}

impl Default for Policy {
    fn default() -> Self {
        Self {
            attempts: 3,
            window: Duration::from_secs(300),
            backoff_min: Duration::from_millis(500),
            backoff_max: Duration::from_secs(30),
        }
    }
}

/// What the cause of a failure asks for, if it is clear.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Advice {
    #[default]
    Restart,
    /// It can't work on this node now.
    Elsewhere,
    /// Nothing is wrong with it: it needs something that is away.
    Wait,
    /// It has had a healthy run, so exit code 0 is no failure.
    Healthy,
    /// It is a job whose attempts the cluster counts: this node doesn't repeat it.
    Final,
}

/// The wait for something that is away, if nothing tells earlier that it is back.
const WAIT_FOR_OTHERS: Duration = Duration::from_secs(5);

/// What to do about a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    StartAt(Instant),
    /// The attempts are used up. Every later failure gets this answer too.
    GiveUp,
}

/// The failures of one placement on this node. A new placement, or a new version, gets a new record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restart {
    policy: Policy,
    /// When the failures happened, oldest first; at most `policy.attempts` of them.
    failures: VecDeque<Instant>,
    /// The first and the latest failure of a row that other causes explain.
    waits: Option<(Instant, Instant)>,
    given_up: bool,
}

impl Restart {
    #[must_use]
    pub fn new(policy: Policy) -> Self {
        let policy = Policy { attempts: policy.attempts.min(MAX_ATTEMPTS), ..policy };
        Self { policy, failures: VecDeque::new(), waits: None, given_up: false }
    }

    /// Takes a changed policy. The latest failures go on counting.
    pub fn set_policy(&mut self, policy: Policy) {
        self.policy = Policy { attempts: policy.attempts.min(MAX_ATTEMPTS), ..policy };
        self.failures.drain(..self.failures.len().saturating_sub(self.policy.attempts as usize));
    }

    /// The only entry point. `now` must not go backwards.
    pub fn failed(&mut self, now: Instant, advice: Advice) -> Answer {
        assert!(self.failures.back().is_none_or(|&last| last <= now), "time went backwards");
        while self.failures.front().is_some_and(|&t| now.since(t) >= self.policy.window) {
            self.failures.pop_front();
        }
        if advice == Advice::Wait && !self.given_up && self.may_wait(now) {
            let pause = WAIT_FOR_OTHERS.clamp(self.policy.backoff_min, self.policy.backoff_max);
            return Answer::StartAt(now + pause);
        }
        let recent = u32::try_from(self.failures.len()).expect("bounded by MAX_ATTEMPTS");
        if self.given_up || recent == self.policy.attempts || advice == Advice::Elsewhere {
            self.given_up = true;
            return Answer::GiveUp;
        }
        self.failures.push_back(now);
        Answer::StartAt(now + wait(&self.policy, recent))
    }

    /// As `failed`, while no other node could take the instance: the attempts are never used up, unless there are none.
    pub fn failed_without_leader(&mut self, now: Instant) -> Answer {
        let was_given_up = self.given_up;
        match self.failed(now, Advice::Restart) {
            Answer::GiveUp if !was_given_up && self.policy.attempts > 0 => {
                self.given_up = false;
                Answer::StartAt(now + wait(&self.policy, self.policy.attempts))
            }
            answer => answer,
        }
    }

    /// Whether a failure that something else explains costs no attempt. That lasts for one window: what is away for
    /// longer may only be out of reach of this node.
    fn may_wait(&mut self, now: Instant) -> bool {
        let row = self.waits.filter(|(_, latest)| now.since(*latest) < self.policy.window);
        let (first, _) = row.unwrap_or((now, now));
        self.waits = Some((first, now));
        now.since(first) < self.policy.window
    }
}

/// The wait after a failure that had `earlier` others before it in its window.
fn wait(policy: &Policy, earlier: u32) -> Duration {
    let factor = 2u32.checked_pow(earlier).unwrap_or(u32::MAX);
    policy.backoff_min.saturating_mul(factor).min(policy.backoff_max)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const POLICY: Policy = Policy {
        attempts: 3,
        window: Duration::from_secs(10),
        backoff_min: Duration::from_millis(500),
        backoff_max: Duration::from_millis(1_800),
    };

    /// Plays failures at these milliseconds. Returns when each leads to a restart, or `None` if it doesn't.
    fn play(failures_ms: &[u64]) -> Vec<Option<u64>> {
        let mut restart = Restart::new(POLICY);
        failures_ms
            .iter()
            .map(|&ms| match restart.failed(Instant::from_millis(ms), Advice::Restart) {
                Answer::StartAt(t) => Some(t.as_millis()),
                Answer::GiveUp => None,
            })
            .collect()
    }

    #[test]
    fn waits_longer_each_time_then_gives_up_for_good() {
        let answers = play(&[0, 600, 1_700, 3_600, 60_000]);
        assert_eq!(answers, [Some(500), Some(1_600), Some(3_500), None, None]);
    }

    #[test]
    fn forgets_failures_as_old_as_the_window() {
        assert_eq!(play(&[0, 600, 10_000, 10_600]), [Some(500), Some(1_600), Some(11_000), Some(11_600)]);
    }

    #[test]
    fn no_attempts_means_no_restart() {
        let mut restart = Restart::new(Policy { attempts: 0, ..POLICY });
        assert_eq!(restart.failed(Instant::ZERO, Advice::Restart), Answer::GiveUp);
    }

    #[test]
    fn waiting_for_something_else_costs_no_attempt_for_one_window() {
        let mut restart = Restart::new(POLICY);
        let mut fails = |ms, advice| restart.failed(Instant::from_millis(ms), advice);
        let at = |ms| Answer::StartAt(Instant::from_millis(ms));
        for ms in [0, 2_000, 4_000, 6_000, 8_000] {
            assert_eq!(fails(ms, Advice::Wait), at(ms + 1_800), "the longest back-off");
        }
        assert_eq!(fails(10_000, Advice::Wait), at(10_500), "the first attempt");
        assert_eq!(fails(11_000, Advice::Elsewhere), Answer::GiveUp);
    }

    proptest! {
        /// The queue forgets early failures. The naive model remembers every one and counts.
        #[test]
        fn agrees_with_a_naive_model(gaps in prop::collection::vec(0u64..6_000, 1..60)) {
            let mut restart = Restart::new(POLICY);
            let mut all = Vec::new();
            let mut now = Instant::ZERO;
            for gap in gaps {
                now = now + Duration::from_millis(gap);
                let recent = all.iter().filter(|&&t| now.since(t) < POLICY.window).count();
                let gives_up = restart.failed(now, Advice::Restart) == Answer::GiveUp;
                prop_assert_eq!(gives_up, recent == 3);
                if gives_up {
                    break;
                }
                all.push(now);
            }
        }
    }
}
