//! Keeps units from starting at a boot after their host has left its cluster: their data may be old by then.

use crate::{
    drop_in,
    manager::{Manager, SystemdError},
    mounts::Mounts,
    refusal, triggers, unit_name,
};
use holdfast_common::{StorageError, files};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

/// Beside the drop-in. Says what was done to the unit, so that it can be undone if the host joins again.
const MARK: &str = "50-holdfast-left.conf";
const MARK_TEXT: &str =
    "# Written by Holdfast when this host left its cluster. If it joins again, the unit is as before:\n# ";

/// What keeps a unit from starting at a boot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disabled {
    Disabled,
    /// Another unit or a generator starts it, too.
    Masked,
}

impl Disabled {
    const ALL: [Self; 2] = [Self::Disabled, Self::Masked];

    /// The command that undoes it.
    #[must_use]
    pub const fn undone_by(self) -> &'static str {
        match self {
            Self::Disabled => "systemctl enable",
            Self::Masked => "systemctl unmask",
        }
    }
}

/// Keeps `unit` from starting at a boot. Returns `None` if nothing would start it. Doesn't stop a unit that runs.
pub async fn disable(unit: &str) -> Result<Option<Disabled>, SystemdError> {
    unit_name::check(unit)?;
    let manager = Manager::connect(None).await?;
    let disabled = disable_at_boot(&manager, unit).await?;
    // Otherwise a client could start the unit through its socket, once the unit is given back.
    triggers::suspend(&manager, unit).await?;
    triggers::keep_stopped(unit).await?;
    Ok(disabled)
}

async fn disable_at_boot(manager: &Manager, unit: &str) -> Result<Option<Disabled>, SystemdError> {
    if !starts_at_boot(manager, unit).await? {
        return Ok(None);
    }
    let changed = manager.disable(unit).await?;
    manager.reload().await?;
    if !starts_at_boot(manager, unit).await? {
        mark(unit, Disabled::Disabled)?;
        return Ok(Some(Disabled::Disabled));
    }
    if changed {
        // One command then undoes everything.
        manager.enable(unit).await?;
    }
    manager.mask(unit).await?;
    mark(unit, Disabled::Masked)?;
    manager.reload().await?;
    Ok(Some(Disabled::Masked))
}

/// The units that `disable` keeps from starting.
#[must_use]
pub fn disabled() -> Vec<String> {
    drop_in::units_with(MARK)
}

/// Undoes `disable`, if that was called for this unit. The unit still starts only under a lease.
pub async fn enable_again(unit: &str) -> Result<(), SystemdError> {
    unit_name::check(unit)?;
    let path = mark_of(unit);
    let Some(text) = files::read_if_there(&path)? else { return Ok(()) };
    let text = String::from_utf8_lossy(&text);
    let manager = Manager::connect(None).await?;
    // systemd doesn't know the settings of a masked unit. `take_over` corrects the code and the view.
    drop_in::write_for(unit, refusal::USUAL_CODE, &Mounts::default())?;
    match Disabled::ALL.into_iter().find(|how| text.contains(how.undone_by())) {
        Some(Disabled::Disabled) => manager.enable(unit).await?,
        Some(Disabled::Masked) => manager.unmask(unit).await?,
        None => {}
    }
    manager.reload().await?;
    files::remove(&path)?;
    Ok(())
}

/// Whether the default target needs or wants the unit, also through others.
async fn starts_at_boot(manager: &Manager, unit: &str) -> Result<bool, SystemdError> {
    let target = manager.default_target().await?;
    let (mut known, mut next) = (BTreeSet::from([unit.to_owned()]), vec![unit.to_owned()]);
    while let Some(name) = next.pop() {
        let loaded = manager.load(&name).await?;
        let state: String = manager.unit_property(&loaded, "LoadState").await?;
        if state == "masked" {
            continue;
        }
        for needed_by in ["WantedBy", "RequiredBy", "BoundBy", "TriggeredBy"] {
            let others: Vec<String> = manager.unit_property(&loaded, needed_by).await?;
            if others.contains(&target) {
                return Ok(true);
            }
            next.extend(others.into_iter().filter(|other| known.insert(other.clone())));
        }
    }
    Ok(false)
}

fn mark(unit: &str, how: Disabled) -> Result<(), StorageError> {
    let text = format!("{MARK_TEXT}{} {unit}\n", how.undone_by());
    drop_in::write(&mark_of(unit), &text).map(drop)
}

fn mark_of(unit: &str) -> PathBuf {
    Path::new(drop_in::UNITS).join(format!("{unit}.d")).join(MARK)
}
