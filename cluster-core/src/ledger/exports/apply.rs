//! Exports: how far each has come in the events. The leader sends the events, and the next leader continues from here.

use crate::{
    ledger::{
        Event, Ledger, RejectionReason, Reply,
        apply::{Outcome, reject},
    },
    limits::{EXPORTS_MAX, NAME_BYTES},
};
use std::collections::BTreeMap;

impl Ledger {
    /// The number that the next event gets.
    #[must_use]
    pub fn next_event(&self) -> u64 {
        self.forgotten_events + self.events.len() as u64
    }

    /// The events from this number on, or from the oldest that is kept, with their numbers.
    pub fn events_from(&self, number: u64) -> impl Iterator<Item = (u64, &Event)> {
        let skipped = number.saturating_sub(self.forgotten_events);
        let skipped = usize::try_from(skipped).unwrap_or(usize::MAX).min(self.events.len());
        let events = self.events.range(skipped..).map(|event| &**event);
        (self.forgotten_events + skipped as u64..).zip(events)
    }

    /// Positions only grow: an entry of an earlier leader may come late.
    pub(in crate::ledger) fn exports_advanced(&mut self, next: &BTreeMap<String, u64>) -> Outcome {
        if next.keys().any(|name| name.is_empty() || name.len() > NAME_BYTES) {
            return Err(reject(
                RejectionReason::Invalid,
                format!("the name of an export has 1 to {NAME_BYTES} bytes"),
            ));
        }
        let end = self.next_event();
        for (name, next) in next {
            let known = self.exports.entry(name.clone()).or_default();
            *known = (*known).max(*next).min(end);
        }
        while self.exports.len() > EXPORTS_MAX {
            let behind = self.exports.iter().min_by_key(|(name, next)| (**next, *name));
            let Some(behind) = behind.map(|(name, _)| name.clone()) else { break };
            self.exports.remove(&behind);
        }
        Ok(Reply::Done)
    }
}
