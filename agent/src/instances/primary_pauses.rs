//! Measures how long the primary of a database was paused. Its lease belongs to its role, not to its instance.

use cluster_core::{
    ids::{InstanceId, LeaseEpoch},
    time::Instant,
};
use std::{collections::BTreeMap, time::Duration};

enum Lease {
    Awaited,
    Held,
    Expired { at: Instant },
}

#[derive(Default)]
pub(super) struct PrimaryPauses(BTreeMap<(InstanceId, LeaseEpoch), Lease>);

impl PrimaryPauses {
    pub fn set_primaries(&mut self, primaries: &[(InstanceId, LeaseEpoch)]) {
        self.0.retain(|primary, _| primaries.contains(primary));
        for primary in primaries {
            self.0.entry(*primary).or_insert(Lease::Awaited);
        }
    }

    /// Returns the pauses that have just ended.
    pub fn update(
        &mut self,
        now: Instant,
        mut holds: impl FnMut(LeaseEpoch) -> bool,
    ) -> Vec<(InstanceId, Duration)> {
        let mut ended = Vec::new();
        for ((instance, epoch), lease) in &mut self.0 {
            if holds(*epoch) {
                if let Lease::Expired { at } = core::mem::replace(lease, Lease::Held) {
                    ended.push((*instance, now.since(at)));
                }
            } else if matches!(lease, Lease::Held) {
                *lease = Lease::Expired { at: now };
            }
        }
        ended
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_for_the_first_lease_is_no_pause() {
        let mut pauses = PrimaryPauses::default();
        pauses.set_primaries(&[(InstanceId(1), LeaseEpoch::NONE)]);
        let leases = [(0, false), (1, true), (2, false), (9, false), (32, true), (33, true)];
        let ended =
            leases.map(|(second, holds)| pauses.update(Instant::from_millis(second * 1_000), |_| holds));
        assert_eq!(ended.concat(), [(InstanceId(1), Duration::from_secs(30))]);
    }
}
