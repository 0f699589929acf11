//! Messages to several recipients: records which of them need no further attempt, so that the next attempt, also by
//! another leader, leaves them out. The agent determines the recipients and interprets their answers.

use super::{
    config::AlertingConfig,
    state::{ChannelState, Message},
};
use crate::{
    ledger::Ledger,
    limits::{CHANNEL_TEXTS_MAX, RECIPIENT_REASON_BYTES, SENTENCE_BYTES, clip},
    text::Text,
};
use std::collections::BTreeMap;

impl Message {
    /// Whether some recipient has accepted the message. While the message is kept, others still have to be tried.
    #[must_use]
    pub fn is_partly_delivered(&self) -> bool {
        self.recipients.values().any(String::is_empty)
    }

    /// Records the recipients that an attempt settled. The attempt counts as a failure of the channel only if no
    /// recipient has accepted the message so far.
    pub(super) fn record_recipients(
        &mut self,
        settled: &BTreeMap<String, String>,
        reason: &Text,
        pace: &mut ChannelState,
    ) {
        let delivered_before = self.is_partly_delivered();
        for (recipient, refusal) in settled {
            if self.recipients.len() < CHANNEL_TEXTS_MAX || self.recipients.contains_key(recipient) {
                self.recipients.insert(recipient.clone(), clip(refusal, RECIPIENT_REASON_BYTES));
            }
        }
        self.reason = reason.clipped(SENTENCE_BYTES);
        match (delivered_before, self.is_partly_delivered()) {
            (true, _) => {}
            (false, true) => (pace.failed_in_a_row, self.uncertain) = (0, true),
            (false, false) => pace.failed_in_a_row = pace.failed_in_a_row.saturating_add(1),
        }
    }
}

impl Ledger {
    /// Clears the refusals of channels whose settings change, because they may have other recipients then.
    pub(super) fn clear_refusals(&mut self, config: &AlertingConfig) {
        for (name, pace) in &mut self.paces {
            if self.alerting.channels.get(name) != config.channels.get(name) {
                pace.refused = Text::default();
            }
        }
    }
}
