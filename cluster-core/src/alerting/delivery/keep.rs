//! Keep: posts firing alerts to Alertmanagers again and again, since an Alertmanager drops an alert that isn't posted
//! again. The ledger doesn't record these posts: they contain nothing new, and a lost or duplicate post does no harm.

use super::delivery_state::{DeliveryState, delivery_state};
use crate::{
    alerting::Effect,
    ledger::Ledger,
    time::{Instant, WallTime},
};
use core::time::Duration;

pub const KEEP_EVERY: Duration = Duration::from_secs(60);
/// A new leader posts after this long. It doesn't know when the previous leader posted last, but must first learn which
/// alerts have ended.
pub const KEEP_FIRST: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub struct Keep {
    due: Instant,
}

impl Keep {
    /// `now` is when this node became the leader.
    #[must_use]
    pub fn new(now: Instant) -> Self {
        Self { due: now + KEEP_FIRST }
    }

    pub fn step(&mut self, now: Instant, wall: WallTime, ledger: &Ledger, effects: &mut Vec<Effect>) {
        if now < self.due {
            return;
        }
        self.due = now + KEEP_EVERY;
        let kept = ledger.alerting.channels.iter().filter(|(_, channel)| channel.kind == "alertmanager");
        for (channel, _) in kept {
            let told = |(id, alert): (&u64, &crate::ledger::Alert)| {
                (delivery_state(alert, channel, wall) == DeliveryState::Delivered).then_some(*id)
            };
            let alerts: Vec<u64> = ledger.alerts.iter().filter_map(told).collect();
            if !alerts.is_empty() {
                effects.push(Effect::Keep { channel: channel.clone(), alerts });
            }
        }
    }
}
