//! Stops the slices that containers have left in systemd.
//!
//! An engine with the cgroup driver `systemd` has a slice started for each instance, and nothing stops it. Stopping it
//! removes its control group, which must stay while a start may be queued in the engine. So a slice is stopped only once
//! the agent has removed the group.

use crate::manager::{Manager, SystemdError};
use holdfast_guard::cgroup::Cgroup;

/// Stops the slices of instances that have no control group any more.
pub async fn stop_unused_slices() -> Result<(), SystemdError> {
    let manager = Manager::connect(None).await?;
    let pattern = format!("holdfast-{}.slice", "[0-9a-f]".repeat(16));
    for slice in manager.active_units(&pattern).await? {
        let group = Cgroup::below_root(&format!("/holdfast.slice/{slice}"));
        if group.is_some_and(|group| matches!(group.path().try_exists(), Ok(false))) {
            manager.stop(&slice).await?;
        }
    }
    Ok(())
}
