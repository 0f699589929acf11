//! Failing channels: a channel fails after several failed attempts in a row, or after a message that failed for good,
//! until it delivers a message.
//!
//! The state is read from the ledger whenever the ledger changed. Not here: retries (`outbox`), and which channels
//! report the failure (`groups`: never the failing channel itself).

use crate::{
    ids::LogId,
    ledger::{Ledger, Message, NotificationState},
    limits::CHANNEL_FAILURES_MAX,
    text::{Text, catalogue::alerts},
};
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub struct Channels {
    /// The ledger's position at the last update.
    seen: LogId,
    /// The latest message that each channel is known to have delivered. It is kept here, since a notification loses
    /// that state when a repetition reuses it.
    delivered: BTreeMap<String, u64>,
    failing: BTreeMap<String, Text>,
}

impl Channels {
    /// The failing channels, each with the reason of its last failed attempt.
    pub fn failing(&mut self, ledger: &Ledger) -> &BTreeMap<String, Text> {
        if self.seen != ledger.applied {
            self.seen = ledger.applied;
            self.update(ledger);
        }
        &self.failing
    }

    fn update(&mut self, ledger: &Ledger) {
        let mut failed: BTreeMap<&str, (u64, &Text)> = BTreeMap::new();
        for n in ledger.alerts.values().flat_map(|alert| &alert.notifications) {
            match n.state {
                // `Sent` without a time means that the message may have arrived. That proves nothing about the channel.
                NotificationState::Sent if n.sent_at.is_none() => {}
                NotificationState::Sent => {
                    let last = self.delivered.entry(n.channel.clone()).or_default();
                    *last = n.message.max(*last);
                }
                NotificationState::Failed => {
                    let last = failed.entry(n.channel.as_str()).or_insert((n.message, &n.reason));
                    *last = (n.message, &n.reason).max(*last);
                }
                NotificationState::Pending | NotificationState::Suppressed => {}
            }
        }
        self.delivered.retain(|channel, _| ledger.alerting.channels.contains_key(channel));
        self.failing.clear();
        for channel in ledger.alerting.channels.keys() {
            let delivered = self.delivered.get(channel).copied().unwrap_or_default();
            let for_good = failed.get(channel.as_str()).filter(|(message, _)| *message > delivered);
            let in_a_row = ledger.paces.get(channel).is_some_and(|state| {
                state.is_failing()
                    && (state.failed_in_a_row >= 2 * CHANNEL_FAILURES_MAX
                        || is_retried(ledger, channel)
                        || is_alerted(ledger, channel))
            });
            if in_a_row || for_good.is_some() {
                let tried = ledger.messages.values().filter(|message| message.channel == *channel);
                let last_reason = tried.map(|message| &message.reason).rfind(|reason| !reason.is_empty());
                let last_reason = last_reason.or(for_good.map(|(_, reason)| *reason)).cloned();
                self.failing.insert(channel.clone(), last_reason.unwrap_or_else(|| alerts::NO_REASON.text()));
            }
        }
    }
}

/// Whether some message failed at least twice. Several first attempts that fail together may have one short cause.
fn is_retried(ledger: &Ledger, channel: &str) -> bool {
    let failed = |message: &Message| message.attempts - u32::from(message.intent.is_some());
    ledger.messages.values().any(|message| message.channel == channel && failed(message) >= 2)
}

/// Whether `ChannelFailing` fires for the channel. Then the channel fails until it delivers a message.
fn is_alerted(ledger: &Ledger, channel: &str) -> bool {
    ledger.alerts.values().any(|alert| alert.ends_at.is_none() && alert.is_about(channel))
}
