//! Rate limits: how many more attempts a channel may make now. The attempts of all leaders count, by the ledger's
//! times. Not here: which messages are sent first.

use crate::{
    ledger::{Ledger, Rate},
    time::WallTime,
};

/// The number of attempts that the channel's limits still allow now. `usize::MAX` if it has no limit.
#[must_use]
pub fn remaining(ledger: &Ledger, channel: &str, wall: WallTime) -> usize {
    let Some(found) = ledger.alerting.channels.get(channel) else { return 0 };
    let attempts = ledger.paces.get(channel).map(|pace| &pace.attempts);
    let left = |rate: Rate| {
        let recent = |at: &&WallTime| wall.since_ms(**at) < rate.per_ms;
        let made = attempts.map_or(0, |attempts| attempts.iter().rev().take_while(recent).count());
        (rate.messages as usize).saturating_sub(made)
    };
    found.rates().into_iter().map(left).min().unwrap_or(usize::MAX)
}

/// The number of queued messages that weren't tried yet. Each needs an attempt. Messages that were tried don't count,
/// since new ones go first.
#[must_use]
pub fn waiting(ledger: &Ledger, channel: &str) -> usize {
    ledger.messages.values().filter(|m| m.channel == channel && m.attempts == 0).count()
}
