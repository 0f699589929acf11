//! The built-in rules about channels that don't deliver.

use super::Evaluation;
use crate::{alerting::text, text::Text};
use std::collections::BTreeMap;

impl Evaluation<'_> {
    pub(super) fn channels(&mut self, failing: &BTreeMap<String, Text>) {
        for (channel, why) in failing {
            let key = format!("ChannelFailing/{channel}");
            self.holding.insert(key.clone());
            self.drafts.push((key, text::channel(self.view.ledger, channel, why)));
        }
        let ledger = self.view.ledger;
        for (channel, pace) in ledger.paces.iter().filter(|(_, pace)| !pace.refused.is_empty()) {
            let key = format!("RecipientRefused/{channel}");
            self.holding.insert(key.clone());
            // `ChannelFailing` covers a channel that delivers nothing at all.
            if !failing.contains_key(channel) {
                self.drafts.push((key, text::recipients(ledger, channel, &pace.refused)));
            }
        }
    }
}
