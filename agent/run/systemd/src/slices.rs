//! Decides when the slices of containers stop: after their instances, and not at the beginning of a shutdown.
//!
//! An engine with the cgroup driver `systemd` has a slice started for each instance, and nothing stops it. Stopping it
//! removes its control group, which must stay while a start may be queued in the engine. So a slice is stopped only once
//! the agent has removed the group.

use crate::{
    drop_in,
    manager::{Manager, SystemdError},
};
use holdfast_common::StorageError;
use holdfast_guard::cgroup::EngineGroup;
use std::path::Path;

/// The second drop-in applies to all slices whose names begin with `holdfast-`.
const DROP_INS: [&str; 2] = ["holdfast.slice.d/50-holdfast.conf", "holdfast-.slice.d/50-holdfast.conf"];
const SETTINGS: &str = "# Written by Holdfast, which stops its containers itself at a shutdown.\n\
                        [Unit]\n\
                        DefaultDependencies=no\n";

/// By default a slice conflicts with `shutdown.target`, so systemd would send SIGTERM to the containers before the agent
/// has drained them. Returns whether a file in the directory `units` has changed.
pub(crate) fn exempt_from_shutdown(units: &Path) -> Result<bool, StorageError> {
    let mut has_changed = false;
    for file in DROP_INS {
        has_changed |= drop_in::write(&units.join(file), SETTINGS)?;
    }
    Ok(has_changed)
}

/// Stops the slices of instances that have no control group any more.
pub async fn stop_unused_slices() -> Result<(), SystemdError> {
    let manager = Manager::connect(None).await?;
    let pattern = format!("holdfast-{}.slice", "[0-9a-f]".repeat(16));
    for slice in manager.active_units(&pattern).await? {
        let group = EngineGroup::find(&format!("/holdfast.slice/{slice}"));
        if group.is_some_and(|group| group.is_removed()) {
            manager.stop(&slice).await?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_slices_of_instances_and_their_parent_outlast_the_drain() {
        let units = tempfile::tempdir().unwrap();
        assert!(exempt_from_shutdown(units.path()).unwrap());
        for directory in ["holdfast.slice.d", "holdfast-.slice.d"] {
            let text =
                std::fs::read_to_string(units.path().join(directory).join("50-holdfast.conf")).unwrap();
            assert!(text.ends_with("\n[Unit]\nDefaultDependencies=no\n"), "{text}");
        }
        assert!(!exempt_from_shutdown(units.path()).unwrap());
    }
}
