//! Pipeline: from firing alerts to queued messages. Alerts that must not be sent now are suppressed, with a reason. The
//! others are grouped, and queued as the rate limits of the channels allow. If more groups wait than messages are
//! allowed, one digest reports them all, except where the provider knows each incident by its key.
//!
//! Only waits are kept in memory. What was sent is in the ledger, which rejects a second message about the same. So a
//! message is queued once, even if leaders change or propose at the same time.
//!
//! Not here: sending (`outbox`), and which alerts there are (`rules`).

use super::{
    delivery_state::DeliveryState,
    groups::{self, GroupKey, GroupState, Member, NextMessage},
    rate_limit,
    suppression::Suppression,
};
use crate::{
    alerting::{Effect, PROPOSE_AGAIN, config::Compiled},
    ids::LogId,
    ledger::{Alert, Body, Ledger, Notification, NotificationState, Phase, Why},
    limits::{MESSAGE_ALERTS_MAX, MESSAGES_MAX},
    text::Text,
    time::{Instant, WallTime},
};
use core::time::Duration;
use std::collections::BTreeMap;

/// The most messages queued on one channel in one step. The others follow with the next step.
const QUEUED_AT_ONCE: usize = 64;
/// The time between two evaluations while the ledger doesn't change and something waits to be sent.
const INTERVAL_WAITING: Duration = Duration::from_millis(50);
/// The time between two evaluations while the ledger doesn't change and nothing waits.
const INTERVAL_IDLE: Duration = Duration::from_secs(1);
/// The least time between two evaluations while the ledger changes: their cost grows with the number of alerts.
const INTERVAL_MIN: Duration = Duration::from_millis(20);

#[derive(Debug, Default)]
pub struct Pipeline {
    compiled: Compiled,
    groups: BTreeMap<GroupKey, GroupState>,
    /// Proposed suppressions, and ends of suppressions, that the ledger doesn't show yet: by alert, channel and reason.
    muting: BTreeMap<(u64, String, String), Instant>,
    /// The ledger's position at the last evaluation.
    seen: LogId,
    evaluated_at: Instant,
    /// When to evaluate again even if the ledger doesn't change.
    next_evaluation: Instant,
    /// Something waits to be sent.
    waits: bool,
}

impl Pipeline {
    /// Whether something waits to be sent, or the ledger changed since the last evaluation.
    pub fn waits(&self, ledger: &Ledger) -> bool {
        self.waits || ledger.applied != self.seen
    }

    pub fn step(&mut self, now: Instant, wall: WallTime, ledger: &Ledger, effects: &mut Vec<Effect>) {
        let moved = ledger.applied != self.seen && now >= self.evaluated_at + INTERVAL_MIN;
        if !moved && now < self.next_evaluation {
            return;
        }
        (self.seen, self.evaluated_at) = (ledger.applied, now);
        let mut warnings = Vec::new();
        self.compiled.refresh(ledger, &mut warnings);
        effects.extend(warnings.into_iter().map(Effect::Warn));
        let suppression = Suppression::new(&self.compiled, ledger, wall);
        let groups = groups::groups(ledger, &self.compiled, &suppression, wall);
        self.mute(now, wall, &groups, effects);
        let mut due: BTreeMap<String, Vec<(GroupKey, NextMessage)>> = BTreeMap::new();
        self.waits = false;
        self.groups.retain(|key, _| groups.contains_key(key));
        for (key, members) in &groups {
            let memory = self.groups.entry(key.clone()).or_default();
            if let Some(next_message) = memory.step(now, wall, ledger, key, members) {
                due.entry(key.channel.clone()).or_default().push((key.clone(), next_message));
            }
            self.waits |= members.iter().any(|m| m.is_to_tell() || m.delivery_state == DeliveryState::EndDue);
        }
        self.next_evaluation = now + if self.waits { INTERVAL_WAITING } else { INTERVAL_IDLE };
        for (channel, next_messages) in due {
            self.queue(now, wall, ledger, &channel, next_messages, effects);
        }
    }

    /// Queues as many messages as the limits allow.
    fn queue(
        &mut self,
        now: Instant,
        wall: WallTime,
        ledger: &Ledger,
        channel: &str,
        mut next_messages: Vec<(GroupKey, NextMessage)>,
        effects: &mut Vec<Effect>,
    ) {
        let room =
            rate_limit::remaining(ledger, channel, wall).saturating_sub(rate_limit::waiting(ledger, channel));
        let room = room.min(MESSAGES_MAX.saturating_sub(ledger.messages.len()));
        if room == 0 {
            return;
        }
        let keyed = ledger.alerting.channels.get(channel).is_some_and(|channel| channel.is_keyed());
        let is_news = |next_message: &NextMessage| !matches!(next_message.why, Why::Repeat { .. });
        next_messages.sort_by_key(|(_, next_message)| {
            (!is_news(next_message), next_message.told.first().map(|(id, _)| *id))
        });
        if !keyed
            && next_messages.iter().filter(|(_, next_message)| is_news(next_message)).count() > room.max(1)
        {
            next_messages.retain(|(_, next_message)| is_news(next_message));
            for (key, _) in &next_messages {
                self.groups.entry(key.clone()).or_default().proposed = Some(now);
            }
            effects.push(Effect::Propose(queued(channel, digest(next_messages)), wall));
            return;
        }
        for (key, next_message) in next_messages.into_iter().take(room.min(QUEUED_AT_ONCE)) {
            self.groups.entry(key).or_default().proposed = Some(now);
            effects.push(Effect::Propose(queued(channel, next_message), wall));
        }
    }

    /// Records in the ledger why alerts are suppressed, once for each reason, and when that is over. The latter matters
    /// because an alert that ends while it is suppressed is never sent. An alert that fires on must not look
    /// suppressed.
    fn mute(
        &mut self,
        now: Instant,
        wall: WallTime,
        groups: &BTreeMap<GroupKey, Vec<Member<'_>>>,
        effects: &mut Vec<Effect>,
    ) {
        self.muting.retain(|_, at| now.since(*at) < PROPOSE_AGAIN);
        let mut news: BTreeMap<(&str, Text), Vec<u64>> = BTreeMap::new();
        for (key, members) in groups {
            for member in members.iter().filter(|m| m.delivery_state == DeliveryState::Unsent) {
                let reason = member.muted.clone().unwrap_or_default();
                let about = (member.id, key.channel.clone(), reason.to_string());
                if noted(member.alert, &key.channel) != reason.as_str() && !self.muting.contains_key(&about) {
                    self.muting.insert(about, now);
                    news.entry((key.channel.as_str(), reason)).or_default().push(member.id);
                }
            }
        }
        for ((channel, reason), alerts) in news {
            for alerts in alerts.chunks(MESSAGE_ALERTS_MAX) {
                let (alerts, channels) = (alerts.to_vec(), vec![channel.to_owned()]);
                let reason = reason.clone();
                effects.push(Effect::Propose(Body::AlertsMuted { alerts, channels, reason }, wall));
            }
        }
    }
}

/// The reason in the ledger why the alert is suppressed on the channel. Empty if there is none.
fn noted<'a>(alert: &'a Alert, channel: &str) -> &'a str {
    let mute = |n: &&Notification| {
        n.channel == channel && n.phase == Phase::Firing && n.state == NotificationState::Suppressed
    };
    alert.notifications.iter().find(mute).map_or("", |n| n.reason.as_str())
}

/// Combines the messages into one. Alerts that don't fit follow with the next one.
fn digest(next_messages: Vec<(GroupKey, NextMessage)>) -> NextMessage {
    let incident = next_messages.first().map(|(_, next_message)| next_message.incident).unwrap_or_default();
    let mut told: Vec<(u64, Phase)> =
        next_messages.into_iter().flat_map(|(_, next_message)| next_message.told).collect();
    told.truncate(MESSAGE_ALERTS_MAX);
    NextMessage { told, incident, why: Why::Digest }
}

fn queued(channel: &str, next_message: NextMessage) -> Body {
    let NextMessage { told, incident, why } = next_message;
    Body::MessageQueued { channel: channel.to_owned(), told, incident, why }
}
