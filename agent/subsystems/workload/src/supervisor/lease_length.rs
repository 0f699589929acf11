//! Finds an instance that couldn't follow a change of the timing profile.

use super::Supervisor;
use cluster_core::{
    ids::InstanceId,
    lease::longest_grace_ms,
    text::{Text, catalogue::profiles},
    timing::Timing,
};
use std::io;

impl Supervisor {
    /// Why the guards of this host can't change to the profile `target`. `None` if they can.
    pub async fn obstacle_to(&self, target: &Timing) -> io::Result<Option<Text>> {
        let instances: Vec<InstanceId> = self.lock().keys().copied().collect();
        let longest_ms = longest_grace_ms(target.lease_ms());
        for instance in instances {
            let Some(state) = self.unfinished(instance).await? else { continue };
            let spec = &state.spec;
            if !spec.epoch.is_short() && !spec.asks_for_lease {
                continue;
            }
            // The instance may run an earlier version than the one that the ledger has checked.
            if spec.isolation_grace_ms > longest_ms {
                let name = format!("{}/{}", spec.workload, spec.index);
                return Ok(Some(profiles::GRACE_TOO_LONG.with(&[
                    &name,
                    &target.name,
                    &Text::duration(longest_ms),
                ])));
            }
        }
        Ok(None)
    }
}
