//! Alerting: from failures to messages. `rules` raise and end alerts in the ledger. The `pipeline` decides which
//! channel gets which message, and when. The `outbox` sends each message once, even if a leader fails in the middle.
//!
//! Every leader creates a new instance for its term. Its waits start anew. Times of day are the ledger's.
//!
//! Not here: the records of attempts and deliveries (the ledger), and providers, secrets and the wording of messages
//! (the agent).

mod common_alerts;
pub(crate) mod condition;
mod config;
mod dead_nodes;
pub mod delivery;
mod expiry;
mod expression;
pub(crate) mod facts;
mod hours;
mod majority_lost;
mod matching;
pub mod measured;
mod notice;
pub mod possible;
mod re2;
mod recurrence;
pub mod rule_check;
pub mod rules;
pub mod selector;
mod serving;
#[cfg(test)]
mod tests;
mod text;
mod upkeep;
pub mod user_rules;

pub use condition::{Condition, Facts, VARIABLES};
pub use expiry::EXTENSION_WORTH_MS;
pub use expression::{Comparison, Comparisons, Constant};
pub use facts::{NODE_VARIABLES, WORKLOAD_VARIABLES};
pub use hours::{Hours, is_time_zone};
pub use majority_lost::MajorityLost;
pub use matching::{BadExpression, Matching};
pub use notice::{NOTICE_VERSION, Notice, NoticeTexts, message_id};
pub use upkeep::{DISK_FILLING, DISK_HAS_ROOM};
pub use user_rules::{RULE_LABELS_MAX, check_rule, check_rule_name};

use crate::{
    calendar::Calendar,
    ids::NodeId,
    ledger::{self, Alert, Body, Ledger, SendOutcome},
    recovery::RecoveryView,
    time::{Instant, WallTime},
};
use core::time::Duration;
use delivery::{keep::Keep, outbox::Outbox, pipeline::Pipeline, watchdog::Watchdog};
use expiry::Expiry;
use rules::Rules;
use std::collections::{BTreeMap, BTreeSet};
use user_rules::UserRules;

/// A proposal that the ledger doesn't show after this long is made again. The ledger rejects a duplicate.
pub const PROPOSE_AGAIN: Duration = Duration::from_secs(1);

/// The leader's state machine for alerting.
#[derive(Debug)]
pub struct Alerting {
    calendar: Calendar,
    rules: Rules,
    user_rules: UserRules,
    expiry: Expiry,
    pipeline: Pipeline,
    outbox: Outbox,
    keep: Keep,
    watchdog: Watchdog,
    /// Proposals to raise or end an alert that the ledger doesn't show yet, by deduplication key.
    proposed: BTreeMap<(String, Change), Instant>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Change {
    Raise,
    End,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// The ledger or the set of nodes that are heard changed, or time passed. Needed every 20 to 50 ms while `is_busy`,
    /// otherwise every half second.
    Tick,
    /// The voter configuration in force: one set, or both while it is being changed.
    Voters(Vec<BTreeSet<NodeId>>),
    /// The answer to one `Effect::Send`; each must get exactly one. `dice` is a random number that spreads retries.
    SendFinished { message: u64, attempt: u32, outcome: SendOutcome, dice: u64 },
}

#[allow(clippy::large_enum_variant, reason = "most effects are proposals, and each is moved once")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Propose this entry with this time, or with the proposer's own time if that is later. So the times in the ledger
    /// agree with the calendar of this state machine.
    Propose(Body, WallTime),
    /// Confirm the leadership, then send the message to its provider. Give up at `deadline`. Answer with `SendFinished`
    /// in any case.
    Send { message: u64, attempt: u32, deadline: Instant },
    /// Post these firing alerts to the Alertmanager again. This needs no answer and no retry.
    Keep { channel: String, alerts: Vec<u64> },
    /// Confirm the leadership, then request this URL, so that an external monitor knows that alerting works. This needs
    /// no answer and no retry.
    PingWatchdog(ledger::Watchdog),
    /// Log this warning about the configuration.
    Warn(String),
}

impl Alerting {
    /// `now` is when `me` became the leader of `term`.
    #[must_use]
    pub fn new(me: NodeId, term: u64, now: Instant) -> Self {
        Self {
            calendar: Calendar::default(),
            rules: Rules::default(),
            user_rules: UserRules::default(),
            expiry: Expiry::new(now),
            pipeline: Pipeline::default(),
            outbox: Outbox::new(me, term, now),
            keep: Keep::new(now),
            watchdog: Watchdog::default(),
            proposed: BTreeMap::new(),
        }
    }

    /// Handles one input. `now` is the leader's monotonic clock and must not run backwards.
    pub fn step(&mut self, now: Instant, view: &RecoveryView<'_>, input: Input, effects: &mut Vec<Effect>) {
        match input {
            Input::Tick => {}
            Input::Voters(configurations) => self.rules.set_voters(configurations),
            Input::SendFinished { message, attempt, outcome, dice } => {
                self.outbox.finished(now, view.ledger, message, attempt, outcome, dice);
            }
        }
        let wall = self.calendar.at(now, view.ledger.clock);
        self.update_alerts(now, wall, view, effects);
        self.pipeline.step(now, wall, view.ledger, effects);
        self.outbox.step(now, wall, view.ledger, effects);
        self.keep.step(now, wall, view.ledger, effects);
        self.watchdog.step(now, view.ledger, effects);
    }

    /// Whether something is in progress, so that ticks are needed often. The start of the next round of users' rules
    /// doesn't count: it may wait for the next tick.
    #[must_use]
    pub fn is_busy(&self, ledger: &Ledger) -> bool {
        !self.proposed.is_empty()
            || !ledger.messages.is_empty()
            || self.rules.waits()
            || self.user_rules.has_unfinished_round()
            || self.pipeline.waits(ledger)
    }

    fn update_alerts(
        &mut self,
        now: Instant,
        wall: WallTime,
        view: &RecoveryView<'_>,
        effects: &mut Vec<Effect>,
    ) {
        self.proposed.retain(|_, at| now.since(*at) < PROPOSE_AGAIN);
        let mut wanted = BTreeSet::new();
        let firing: BTreeMap<&str, &Alert> = view
            .ledger
            .alerts
            .values()
            .filter(|alert| alert.ends_at.is_none())
            .map(|alert| (alert.dedup_key.as_str(), alert))
            .collect();
        let mut warnings = Vec::new();
        let mut changes = self.rules.step(now, view, &firing);
        changes.extend(self.user_rules.step(now, view, &firing, &mut warnings));
        effects.extend(warnings.into_iter().map(Effect::Warn));
        changes.extend(self.expiry.step(now, wall, view.ledger));
        if view.ledger.cluster_stop.is_some() {
            // Workloads and hosts are expected to be down. What is still wrong after the start is raised then.
            changes.retain(
                |(_, body)| !matches!(body, Body::AlertRaised { name, .. } if !rules::RAISED_WHILE_STOPPED.contains(&name.as_str())),
            );
        }
        let raising = changes.iter().any(|(_, body)| !matches!(body, Body::AlertEnded { .. }));
        let mut room = if raising { view.ledger.room_for_alerts() } else { 0 };
        for (key, mut body) in changes {
            let change = if matches!(body, Body::AlertEnded { .. }) { Change::End } else { Change::Raise };
            if change == Change::Raise {
                // The ledger would reject it. It is proposed once there is room.
                if room == 0 {
                    continue;
                }
                room -= 1;
            }
            let key = (key, change);
            if !self.proposed.contains_key(&key) {
                self.proposed.insert(key.clone(), now);
                text::services::add_to_summary(view.ledger, &mut body);
                effects.push(Effect::Propose(body, wall));
            }
            wanted.insert(key);
        }
        self.proposed.retain(|key, _| wanted.contains(key));
    }
}
