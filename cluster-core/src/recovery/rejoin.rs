//! When a dead node that asks to return counts as alive again.
//!
//! Each death and each return changes the view, and every agent's streams with it. A node whose agent was restarted
//! returns at once. One that was disconnected as a whole returns almost at once. A half-connected node (it heard others
//! that didn't hear it, or they heard it while it heard none) will most likely fall silent again, as a bad cable or a
//! flapping packet filter does. So it waits until it was heard, and heard others, for a while without a break.
//!
//! Two ages tell the cases apart: since when no observer has heard the node, from the record of its death, and since
//! when the node hasn't heard some of them, from its own report. After a clean disconnection they are the same, whether
//! the node was disconnected alone or with others.
//!
//! Each leader creates its own `Rejoin`, and nodes wait anew under it. Deciding which nodes are dead is in `cut_detector`; the
//! work that a returned node gets, in `quarantine` and `placement`.

use crate::{
    ids::{NodeId, SessionId},
    text::{Text, ToText, catalogue::status},
    time::Instant,
    timing::Timing,
};
use core::time::Duration;
use std::collections::BTreeMap;

/// How long a node must be heard after a clean disconnection.
pub const HOLD_CLEAN: Duration = Duration::from_secs(1);
/// How long a half-connected node must be heard. A filter that flips every 20 s lets it be heard for less.
pub const HOLD_HALF: Duration = Duration::from_secs(30);
/// The two ages are measured by different clocks, which may drift apart by one part in this many: four seconds in an
/// hour.
const DRIFT: u32 = 900;
/// A node that doesn't ask this leader for this long, or doesn't receive the answers, was disconnected again and begins
/// anew. Agents ask every two seconds, and the leader may change.
const ASKS_WITHIN: Duration = Duration::from_secs(15);

/// A dead node's request to return, and what is known of its death.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RejoinRequest {
    pub node: NodeId,
    /// The agent process that asks, and the one that ran when the node died.
    pub session: SessionId,
    pub died: SessionId,
    /// How long ago the last observer stopped hearing the node.
    pub unheard: Duration,
    /// How long ago the node stopped hearing each of its peers, for the newest of such silences.
    pub silences: Vec<Duration>,
    /// Whether the node received the answer to its previous request.
    pub answered: bool,
}

/// Why a node doesn't count as alive yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RejoinDelay {
    pub half_connected: bool,
    pub left: Duration,
}

impl ToText for RejoinDelay {
    fn to_text(&self) -> Text {
        let left = self.left.as_secs_f64();
        if self.half_connected {
            let hold = HOLD_HALF.as_secs();
            status::HELD_HALF_CONNECTED.with(&[&hold, &format!("{left:.0}")])
        } else {
            status::HELD_DISCONNECTED.with(&[&format!("{left:.1}")])
        }
    }
}

#[derive(Debug)]
pub struct Rejoin {
    /// The two ages differ by less than this after a clean disconnection. The only neighbour may just have missed one
    /// heartbeat. A node that hears none still sends for the time of a suspicion and a second opinion, which is longer.
    clean_within: Duration,
    asking: BTreeMap<NodeId, Row>,
}

/// The requests of one process about one death, without a break.
#[derive(Clone, Copy, Debug)]
struct Row {
    session: SessionId,
    /// Since when no observer has heard the node.
    lost: Instant,
    since: Instant,
    /// When it last asked after having received the previous answer.
    answered: Instant,
}

impl Rejoin {
    #[must_use]
    pub fn new(timing: &Timing) -> Self {
        Self { clean_within: timing.heartbeat * 5 / 4, asking: BTreeMap::new() }
    }

    /// Whether the node may be alive now. `now` is the leader's own monotonic clock.
    ///
    /// It must wait, and keep asking.
    pub fn ask(&mut self, now: Instant, ask: &RejoinRequest) -> Result<(), RejoinDelay> {
        if ask.session != ask.died {
            return Ok(());
        }
        // Nodes that don't ask any more are forgotten, so there are no more rows than nodes that asked recently.
        self.asking.retain(|_, row| now.since(row.answered) < ASKS_WITHIN);
        let fresh = Row { session: ask.session, lost: now - ask.unheard, since: now, answered: now };
        let row = self.asking.entry(ask.node).or_insert(fresh);
        let same_death = fresh.lost.apart(row.lost) < self.clean_within;
        if row.session != ask.session || !same_death {
            *row = fresh;
        }
        if ask.answered {
            row.answered = now;
        }
        let within = self.clean_within + ask.unheard / DRIFT;
        let clean = |silent: &Duration| silent.abs_diff(ask.unheard) < within;
        let half_connected = !ask.silences.iter().any(clean);
        let hold = if half_connected { HOLD_HALF } else { HOLD_CLEAN };
        let left = hold.saturating_sub(now.since(row.since));
        // Retrying a failed write doesn't restart the wait.
        if left.is_zero() { Ok(()) } else { Err(RejoinDelay { half_connected, left }) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::timing::LAN;

    const NODE: NodeId = NodeId(4);

    /// The process that died asks at `ms`, with these ages.
    fn ask(returns: &mut Rejoin, ms: u64, unheard_ms: u64, silent_ms: &[u64]) -> Result<(), RejoinDelay> {
        returns.ask(Instant::from_millis(ms), &asks(7, unheard_ms, silent_ms, true))
    }

    fn asks(session: u64, unheard_ms: u64, silent_ms: &[u64], answered: bool) -> RejoinRequest {
        RejoinRequest {
            node: NODE,
            session: SessionId(session),
            died: SessionId(7),
            unheard: Duration::from_millis(unheard_ms),
            silences: silent_ms.iter().copied().map(Duration::from_millis).collect(),
            answered,
        }
    }

    const fn s(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn a_restarted_agent_returns_at_once() {
        let new = asks(8, 20_000, &[], false);
        assert_eq!(Rejoin::new(&LAN).ask(Instant::from_millis(1), &new), Ok(()));
    }

    #[test]
    fn after_a_clean_disconnection_it_waits_for_a_second() {
        let mut returns = Rejoin::new(&LAN);
        let held = ask(&mut returns, 20_000, 20_000, &[60_000, 20_300]).expect_err("not yet");
        assert_eq!(held, RejoinDelay { half_connected: false, left: HOLD_CLEAN });
        // Silences that began later change nothing.
        assert_eq!(ask(&mut returns, 21_000, 21_000, &[61_000, 21_300, 900]), Ok(()));
    }

    #[test]
    fn clock_drift_over_hours_makes_no_node_half_connected() {
        let held = |unheard_ms, silent_ms| {
            let mut returns = Rejoin::new(&LAN);
            ask(&mut returns, 40_000_000, unheard_ms, &[silent_ms]).expect_err("not yet").half_connected
        };
        assert!(!held(3 * 3_600_000, 3 * 3_600_000 - 9_000));
        assert!(held(20_000, 20_600));
    }

    #[test]
    fn a_half_connected_node_waits_long_without_a_break() {
        // Others heard it until 700 ms after it had stopped hearing them.
        let mut returns = Rejoin::new(&LAN);
        for second in 0..15 {
            let ms = 20_000 + 2_000 * second;
            let held = ask(&mut returns, ms, ms - 700, &[ms]).expect_err("not yet");
            assert!(held.half_connected);
            assert_eq!(held.left, HOLD_HALF - s(2 * second));
        }
        assert_eq!(ask(&mut returns, 50_000, 49_300, &[50_000]), Ok(()));
    }

    #[test]
    fn missing_requests_or_answers_restart_the_wait() {
        let mut returns = Rejoin::new(&LAN);
        let left = |held: Result<(), RejoinDelay>| held.expect_err("not yet").left;
        assert_eq!(left(ask(&mut returns, 20_000, 20_000, &[18_000])), HOLD_HALF);
        // One answer may be lost.
        let unanswered = asks(7, 22_000, &[20_000], false);
        assert_eq!(left(returns.ask(Instant::from_millis(22_000), &unanswered)), HOLD_HALF - s(2));
        assert_eq!(left(ask(&mut returns, 24_000, 24_000, &[22_000])), HOLD_HALF - s(4));
        for (ms, waited) in [(26_000, s(6)), (38_000, s(18)), (39_000, s(0)), (41_000, s(2))] {
            let deaf = asks(7, ms, &[ms - 2_000], false);
            assert_eq!(left(returns.ask(Instant::from_millis(ms), &deaf)), HOLD_HALF - waited, "{ms}");
        }
        assert_eq!(left(ask(&mut returns, 57_000, 57_000, &[55_000])), HOLD_HALF, "silent for too long");
    }

    #[test]
    fn a_request_can_be_repeated_until_the_next_death() {
        let mut returns = Rejoin::new(&LAN);
        assert!(ask(&mut returns, 20_000, 5_000, &[5_000]).is_err());
        assert_eq!(ask(&mut returns, 22_000, 7_000, &[7_000]), Ok(()));
        assert_eq!(ask(&mut returns, 24_000, 9_000, &[9_000]), Ok(()), "the return couldn't be written");
        assert!(ask(&mut returns, 28_000, 2_000, &[2_000]).is_err(), "another death");
    }

    #[test]
    fn a_node_that_always_heard_others_was_half_connected() {
        let held = ask(&mut Rejoin::new(&LAN), 9_000, 3_000, &[]).expect_err("not yet");
        assert!(held.half_connected);
        assert!(held.to_text().contains("in 30 s at the earliest"), "{held:?}");
    }
}
