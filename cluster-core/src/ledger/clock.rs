//! The clock of the ledger, and what follows when it turns out to have been ahead.

use super::{Feature, Ledger};
use crate::{time::WallTime, time_source::SET_BACK_MS};

impl Ledger {
    /// Advances the clock. It goes back only if it was far ahead: the leader has then found that it was ahead of most
    /// voters' clocks. Feature level 1 never sets it back.
    pub(super) fn advance_clock(&mut self, proposed_at: WallTime) {
        let ahead_ms = self.clock.since_ms(proposed_at);
        if self.has(Feature::ClusterTime) && ahead_ms > SET_BACK_MS {
            self.clock = proposed_at;
            self.correct_times(ahead_ms);
        } else {
            self.clock = self.clock.max(proposed_at);
        }
    }

    /// Corrects the times that schedules, waits and rate limits count from. Otherwise they would stand still until the
    /// clock reaches these times again. Events and failure records keep the times that people have seen.
    ///
    /// The clock stood still since the last entry, so this time is missing from the ages.
    fn correct_times(&mut self, ahead_ms: u64) {
        let now = self.clock;
        // Only the wrong clock can have given a time after `now`.
        let correct = |at: &mut WallTime| {
            if *at > now {
                *at = WallTime(at.0.saturating_sub(ahead_ms));
            }
        };
        for workload in self.workloads.values_mut() {
            correct(&mut workload.scheduled_through);
            if let Some(update) = &mut workload.update {
                correct(&mut update.since);
            }
            for slot in workload.slots.values_mut() {
                correct(&mut slot.ordered_at);
                if let Some(placement) = &mut slot.placement {
                    correct(&mut placement.placed_at);
                }
                if let Some(preparation) = &mut slot.preparation {
                    correct(&mut preparation.since);
                }
            }
        }
        for interruption in self.interruptions.values_mut().flat_map(|all| all.values_mut()) {
            correct(&mut interruption.since);
            correct(&mut interruption.reached_at);
        }
        for alert in self.alerts.values_mut() {
            correct(&mut alert.starts_at);
            if let Some(ends_at) = &mut alert.ends_at {
                correct(ends_at);
            }
            for known in &mut alert.notifications {
                for at in
                    [&mut known.told_at, &mut known.sent_at, &mut known.settled_at].into_iter().flatten()
                {
                    correct(at);
                }
            }
        }
        // Otherwise an ended silence would hold back alerts again.
        for silence in self.silences.values_mut().filter(|silence| silence.is_ended) {
            silence.ends_at = silence.ends_at.min(now);
            silence.starts_at = silence.starts_at.min(now);
        }
        for message in self.messages.values_mut() {
            correct(&mut message.queued_at);
        }
        for channel in self.paces.values_mut() {
            for at in channel.attempts.iter_mut().chain(&mut channel.quiet_until) {
                correct(at);
            }
        }
        for (at, _) in self.requests.values_mut() {
            correct(at);
        }
        if let Some(newest) = self.backup.as_mut().and_then(|backup| backup.status.newest.as_mut()) {
            correct(&mut newest.taken_at);
        }
    }
}
