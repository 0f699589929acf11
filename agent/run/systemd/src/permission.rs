//! The permission to start a unit: a file that names a lease. systemd starts the unit only while the lease holds.
//!
//! The client process writes the file before it starts the unit, marks it when the stop begins, and removes it once the
//! unit has stopped. The file is in /run, so there is none after a boot.

use crate::{refusal, sandbox, unit_name};
use cluster_core::{
    ids::{BootId, InstanceId, LeaseEpoch},
    lease::{self, Page},
    time::Clocks,
};
use holdfast_common::{StorageError, clock, files};
use holdfast_guard::{
    page::{Content, PageReader},
    state::Lock,
};
use serde::{Deserialize, Serialize};
use std::{
    fs,
    io::Write as _,
    path::{Path, PathBuf},
    process::ExitCode,
    time::Duration,
};

const DIRECTORY: &str = "/run/holdfast/units";

/// The lease under which a unit may run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Permission {
    /// The directory with the guards' files. It has the deadline page.
    pub guards: PathBuf,
    pub epoch: LeaseEpoch,
    pub boot: BootId,
    /// The length of a lease. Deadlines that are further ahead are capped.
    pub lease_ms: u64,
    /// The instance of a unit that needs no lease. The permission lasts as long as its guard.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unleased: Option<InstanceId>,
    /// The instance of a unit that is paused without its lease. As long as its guard lives, nobody else stops the unit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pauses: Option<InstanceId>,
}

/// The content of a permission file.
#[derive(Serialize)]
struct PermissionFile<'a> {
    #[serde(flatten)]
    permission: &'a Permission,
    #[serde(flatten)]
    progress: Progress,
}

#[derive(Serialize, Deserialize)]
struct Progress {
    /// The unit may finish its stop under the lease, but may not start again.
    stopping: bool,
}

/// Why a unit may not start now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
enum Denial {
    #[error("it isn't placed on this one")]
    NoPermission,
    #[error("this node's lease has ended")]
    LeaseOver,
    #[error("it is being stopped")]
    Stopping,
    #[error("it is paused until this node has its lease again")]
    Paused,
    #[error("its file in {DIRECTORY} can't be read")]
    Unreadable,
}

impl Permission {
    /// Judges the lease as guards do.
    fn check(&self, page: &Content, now: Clocks) -> Result<(), Denial> {
        let Content { boot, epoch, deadline, revoked } = *page;
        let length = Duration::from_millis(self.lease_ms);
        let deadline = lease::accept(&Page { epoch, boot, deadline }, (self.epoch, self.boot), now, length);
        match deadline {
            Some(deadline) if !revoked && lease::has_room(deadline, now) => Ok(()),
            _ => Err(Denial::LeaseOver),
        }
    }
}

/// The permission file of a unit. Dropping it withdraws the permission.
pub(crate) struct Granted {
    path: PathBuf,
    permission: Permission,
}

impl Granted {
    pub(crate) fn write(unit: &str, permission: &Permission) -> Result<Self, StorageError> {
        fs::create_dir_all(DIRECTORY).map_err(|e| StorageError::io("create the directory", DIRECTORY, e))?;
        let granted = Self { path: path(Path::new(DIRECTORY), unit), permission: permission.clone() };
        granted.save(Progress { stopping: false })?;
        Ok(granted)
    }

    /// Refuses all further starts. The file stays, so that the agent leaves the stop to this process.
    pub(crate) fn forbid_starts(&self) {
        if self.save(Progress { stopping: true }).is_err() {
            // This also works on a full file system.
            let _left_behind = fs::remove_file(&self.path);
        }
    }

    fn save(&self, progress: Progress) -> Result<(), StorageError> {
        let file = PermissionFile { permission: &self.permission, progress };
        let text = serde_json::to_vec(&file).expect("a permission has only text and numbers");
        files::replace(&self.path, &[&text])
    }
}

impl Drop for Granted {
    fn drop(&mut self) {
        // If it can't be removed, the end of the lease withdraws the permission.
        let _left_behind = fs::remove_file(&self.path);
    }
}

/// Removes the permission file of an earlier client.
pub(crate) fn withdraw(unit: &str) -> Result<(), StorageError> {
    let path = path(Path::new(DIRECTORY), unit);
    match fs::remove_file(&path) {
        Err(e) if e.kind() != std::io::ErrorKind::NotFound => Err(StorageError::io("remove", path, e)),
        _ => Ok(()),
    }
}

fn path(dir: &Path, unit: &str) -> PathBuf {
    dir.join(format!("{unit}.json"))
}

/// `holdfast unit-may-start UNIT [CODE]`, which systemd runs before it starts the unit. `code` is the exit code of a
/// refusal. systemd then skips the start, and doesn't count the unit as failed.
pub fn may_start(unit: &str, code: Option<&str>) -> ExitCode {
    let judged = unit_name::check(unit).map_err(|error| error.to_string()).and_then(|()| {
        sandbox::leave()
            .map_err(|error| format!("{unit} isn't started: can't reach the host's files: {error}"))?;
        let judged = check_file(Path::new(DIRECTORY), unit);
        judged.map_err(|denial| {
            format!("{unit} isn't started, because Holdfast decides on which node it runs: {denial}")
        })
    });
    match judged {
        Ok(()) => ExitCode::SUCCESS,
        Err(reason) => {
            // `eprintln` would panic, and so end with another exit code.
            let _unread = writeln!(std::io::stderr(), "{reason}");
            ExitCode::from(refusal::code_in(code))
        }
    }
}

/// Whether a client process runs or stops `unit` under a valid lease, or is paused with it.
pub(crate) fn is_granted(unit: &str) -> bool {
    matches!(check_file(Path::new(DIRECTORY), unit), Ok(()) | Err(Denial::Stopping | Denial::Paused))
}

/// Whether systemd may start `unit` on this host, now or after a pause.
#[must_use]
pub fn is_start_permitted(unit: &str) -> bool {
    matches!(check_file(Path::new(DIRECTORY), unit), Ok(()) | Err(Denial::Paused))
}

fn check_file(dir: &Path, unit: &str) -> Result<(), Denial> {
    let text = files::read_if_there(&path(dir, unit)).map_err(|_| Denial::Unreadable)?;
    let text = text.ok_or(Denial::NoPermission)?;
    let permission: Permission = serde_json::from_slice(&text).map_err(|_| Denial::Unreadable)?;
    check_lease(&permission)?;
    let progress: Progress = serde_json::from_slice(&text).map_err(|_| Denial::Unreadable)?;
    if progress.stopping { Err(Denial::Stopping) } else { Ok(()) }
}

fn check_lease(permission: &Permission) -> Result<(), Denial> {
    if clock::boot_id().ok() != Some(permission.boot) {
        return Err(Denial::LeaseOver);
    }
    if let Some(instance) = permission.unleased {
        return if Lock::is_held(&permission.guards, instance) { Ok(()) } else { Err(Denial::NoPermission) };
    }
    let page = PageReader::open(&permission.guards, permission.epoch).ok();
    let page = page.and_then(|page| page.read().ok()).ok_or(Denial::LeaseOver)?;
    let is_paused = || permission.pauses.is_some_and(|instance| Lock::is_held(&permission.guards, instance));
    permission.check(&page, clock::now()).map_err(|denial| if is_paused() { Denial::Paused } else { denial })
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::time::Instant;
    use holdfast_guard::page::{DeadlinePage, deadline_in};

    const UNIT: &str = "postgresql@15-main.service";

    fn at(boot_ms: u64, raw_ms: u64) -> Clocks {
        Clocks { boot: Instant::from_millis(boot_ms), raw: Instant::from_millis(raw_ms) }
    }

    #[test]
    fn the_lease_must_hold_on_both_clocks_for_its_epoch_and_boot() {
        let permission = Permission {
            guards: "/".into(),
            epoch: LeaseEpoch(3),
            boot: BootId(9),
            lease_ms: 2_000,
            unleased: None,
            pauses: None,
        };
        let page =
            Content { epoch: LeaseEpoch(3), boot: BootId(9), deadline: at(3_000, 3_000), revoked: false };
        let over = Err(Denial::LeaseOver);
        assert_eq!(permission.check(&page, at(2_000, 2_000)), Ok(()));
        assert_eq!(permission.check(&page, at(2_800, 2_800)), Ok(()));
        assert_eq!(permission.check(&page, at(2_801, 2_000)), over);
        assert_eq!(permission.check(&page, at(2_000, 2_801)), over);
        assert_eq!(permission.check(&Content { revoked: true, ..page }, at(2_000, 2_000)), over);
        assert_eq!(permission.check(&Content { epoch: LeaseEpoch(4), ..page }, at(2_000, 2_000)), over);
        assert_eq!(permission.check(&Content { boot: BootId(8), ..page }, at(2_000, 2_000)), over);
    }

    #[test]
    fn a_file_permits_the_start_while_its_page_does() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(check_file(dir.path(), UNIT), Err(Denial::NoPermission));
        fs::write(path(dir.path(), UNIT), "{").unwrap();
        assert_eq!(check_file(dir.path(), UNIT), Err(Denial::Unreadable));

        let boot = clock::boot_id().unwrap();
        let permission = Permission {
            guards: dir.path().join("guards"),
            epoch: LeaseEpoch(3),
            boot,
            lease_ms: 60_000,
            unleased: None,
            pauses: None,
        };
        let write = |permission: &Permission| {
            let file = PermissionFile { permission, progress: Progress { stopping: false } };
            fs::write(path(dir.path(), UNIT), serde_json::to_vec(&file).unwrap()).unwrap();
        };
        write(&permission);
        assert_eq!(check_file(dir.path(), UNIT), Err(Denial::LeaseOver), "there is no page");
        let page = DeadlinePage::create_or_open(&permission.guards, permission.epoch, boot).unwrap();
        assert_eq!(check_file(dir.path(), UNIT), Err(Denial::LeaseOver), "the page has no deadline");
        page.extend(deadline_in(Duration::from_secs(60)));
        assert_eq!(check_file(dir.path(), UNIT), Ok(()));
        write(&Permission { boot: BootId(boot.0 ^ 1), ..permission.clone() });
        assert_eq!(check_file(dir.path(), UNIT), Err(Denial::LeaseOver), "it is of another boot");
        let granted = Granted { path: path(dir.path(), UNIT), permission };
        granted.forbid_starts();
        assert_eq!(check_file(dir.path(), UNIT), Err(Denial::Stopping));
        page.revoke();
        assert_eq!(check_file(dir.path(), UNIT), Err(Denial::LeaseOver));
    }
}
