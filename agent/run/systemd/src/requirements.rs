//! The units that systemd would start before a service: whether they exist, and which files they may bring.

use crate::manager::{Manager, SystemdError, refusal};
use cluster_core::text::{Text, catalogue::standbys};
use std::path::{Path, PathBuf};
use zbus::OwnedObjectPath;

#[derive(Default)]
pub(crate) struct Requirements {
    pub runs_oneshot: bool,
    /// The mount points of the file systems that only the start would mount.
    pub pending_mounts: Vec<PathBuf>,
}

impl Requirements {
    /// Fails with `SystemdError::Unit` if a required service or device is missing or masked.
    pub(crate) async fn of(manager: &Manager, unit: &OwnedObjectPath) -> Result<Self, SystemdError> {
        let required = required_by(manager, unit).await?;
        if let Some(why) = first_unavailable(manager, &required).await? {
            return Err(SystemdError::Unit(why));
        }
        let mut found = Self::default();
        for name in required.iter().filter(|name| name.ends_with(".service") || name.ends_with(".mount")) {
            let other = manager.load(name).await?;
            if manager.unit_property::<String>(&other, "ActiveState").await? != "inactive" {
                continue;
            }
            if let Some(point) = mount_point(name) {
                if first_unavailable(manager, &required_by(manager, &other).await?).await?.is_none() {
                    found.pending_mounts.push(point);
                }
            } else {
                found.runs_oneshot |= manager.service_property::<String>(&other, "Type").await? == "oneshot";
            }
        }
        Ok(found)
    }

    pub(crate) fn may_provide(&self, path: &Path) -> bool {
        self.runs_oneshot || self.pending_mounts.iter().any(|point| path.starts_with(point))
    }
}

async fn required_by(manager: &Manager, unit: &OwnedObjectPath) -> Result<Vec<String>, SystemdError> {
    let mut required: Vec<String> = manager.unit_property(unit, "Requires").await?;
    required.extend(manager.unit_property::<Vec<String>>(unit, "BindsTo").await?);
    Ok(required)
}

async fn first_unavailable(manager: &Manager, units: &[String]) -> Result<Option<Text>, SystemdError> {
    for unit in units {
        if let Some(why) = why_unavailable(manager, unit).await? {
            return Ok(Some(why));
        }
    }
    Ok(None)
}

async fn why_unavailable(manager: &Manager, unit: &str) -> Result<Option<Text>, SystemdError> {
    let is_device = unit.ends_with(".device");
    if !is_device && !unit.ends_with(".service") {
        return Ok(None);
    }
    let object = manager.load(unit).await?;
    if is_device {
        let state: String = manager.unit_property(&object, "ActiveState").await?;
        return Ok((state == "inactive").then(|| standbys::DEVICE_MISSING.with(&[&unit])));
    }
    let state: String = manager.unit_property(&object, "LoadState").await?;
    Ok(refusal(unit, &state))
}

/// `None` for a unit of another type.
fn mount_point(unit: &str) -> Option<PathBuf> {
    Some(Path::new("/").join(unit.strip_suffix(".mount")?.replace('-', "/").replace(r"\x2d", "-")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pending_mount_may_provide_only_the_paths_below_it() {
        let pending_mounts = Vec::from_iter(mount_point(r"srv-shop\x2dfiles.mount"));
        let requirements = Requirements { runs_oneshot: false, pending_mounts };
        assert!(requirements.may_provide(Path::new("/srv/shop-files/app")));
        assert!(!requirements.may_provide(Path::new("/srv/shop")));
    }
}
