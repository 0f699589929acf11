//! Local health: how late this agent itself was (Lifeguard, Dadgar et al. 2017, section 3.1).
//!
//! An agent that is paused, starved or swapped out gets no messages, and the fault is its own. So a state machine that
//! judges the silence of others first asks here how long this agent itself stalled. A step that comes much later than
//! announced is a stall, and so is one that the caller reports. No time is counted twice.

use crate::{time::Instant, timing::Timing};
use core::time::Duration;

/// The worst health; zero is the best.
pub const SCORE_MAX: u8 = 8;
/// From this score on, an agent's findings count as its own trouble.
const SCORE_BAD: u8 = 5;
/// Share of the time that processes wait for a processor, in per mille, from which on it raises the score.
const PRESSURE_HIGH: u16 = 600;
/// The score falls by one after this time without a stall. So hiccups that are further apart, which every busy host
/// has, don't add up. This is longer than the interval between two readings of the pressure, so that high pressure does
/// add up.
const EASE_EVERY: Duration = Duration::from_millis(2_500);
/// No peer is blamed for so long after this host has got another address.
const GRACE_AFTER_MOVE: Duration = Duration::from_secs(5);

/// Interval between ticks of the state machines that evaluate silence.
#[must_use]
pub fn tick_every(timing: &Timing) -> Duration {
    timing.heartbeat / 8
}

#[derive(Clone, Debug)]
pub struct LocalHealth {
    tick: Duration,
    /// Lateness below this is the scheduler's usual noise.
    tolerance: Duration,
    /// From this length on a stall is followed by a long grace period.
    long: Duration,
    last: Instant,
    /// When the next step must come at the latest, if the caller announced a longer pause than a tick.
    promised: Option<Instant>,
    /// Stalls are counted up to this instant.
    credited_until: Instant,
    grace_until: Instant,
    score: u8,
    eased_at: Instant,
}

impl LocalHealth {
    #[must_use]
    pub fn new(timing: &Timing, now: Instant) -> Self {
        Self {
            tick: tick_every(timing),
            tolerance: timing.heartbeat / 4,
            long: timing.suspect_floor,
            last: now,
            promised: None,
            credited_until: now,
            grace_until: now,
            score: 0,
            eased_at: now,
        }
    }

    /// Must be called at each step, before any silence is judged. Returns how long this agent stalled since the last
    /// step.
    #[must_use]
    pub fn observe(&mut self, now: Instant) -> Duration {
        assert!(self.last <= now, "time ran backwards");
        let tick = self.last + self.tick;
        let due = self.promised.take().map_or(tick, |at| at.max(tick));
        self.last = now;
        if now.since(self.eased_at) >= EASE_EVERY {
            self.eased_at = now;
            self.score = self.score.saturating_sub(1);
        }
        if now.since(due) < self.tolerance { Duration::ZERO } else { self.record_stall(due, now) }
    }

    /// Records that the caller couldn't read incoming messages for the time `by`. Returns how much of it wasn't counted
    /// before.
    #[must_use]
    pub fn late(&mut self, now: Instant, by: Duration) -> Duration {
        self.record_stall(now - by, now)
    }

    fn record_stall(&mut self, from: Instant, to: Instant) -> Duration {
        let slept = to.since(from.max(self.credited_until));
        if slept.is_zero() {
            return slept;
        }
        self.credited_until = to;
        self.eased_at = to;
        self.score = (self.score + 1).min(SCORE_MAX);
        // After a short stall the waiting messages are read within a moment. After a long one streams have to be opened
        // anew.
        let grace = if slept >= self.long { self.long } else { self.tolerance };
        self.grace_until = self.grace_until.max(to + grace);
        slept
    }

    /// Records that this host has got another address. If its peers get new ones too, they are silent until they are
    /// found again.
    pub fn moved(&mut self, now: Instant) {
        self.grace_until = self.grace_until.max(now + GRACE_AFTER_MOVE);
    }

    /// Announces that the next step comes by then at the latest. The next step ends the announcement, however soon it
    /// comes.
    pub fn promise(&mut self, by: Instant) {
        self.promised = Some(by);
    }

    /// Records how much of the time processes of this host waited for a processor (PSI). Under high pressure the agent
    /// may be late without noticing it.
    pub fn record_pressure(&mut self, now: Instant, per_mille: u16) {
        if per_mille >= PRESSURE_HIGH {
            self.score = (self.score + 1).min(SCORE_MAX);
            self.eased_at = now;
        }
    }

    /// Whether this agent stalled so often lately that its findings about others aren't reliable.
    #[must_use]
    pub fn is_bad(&self) -> bool {
        self.score >= SCORE_BAD
    }

    /// Whether a stall ended, or the address changed, so recently that messages may still be unread and streams not open again. No peer is
    /// blamed until then.
    #[must_use]
    pub fn in_grace(&self, now: Instant) -> bool {
        now < self.grace_until
    }

    /// When the grace period ends.
    #[must_use]
    pub fn grace_until(&self) -> Instant {
        self.grace_until
    }

    #[must_use]
    pub fn score(&self) -> u8 {
        self.score
    }
}
