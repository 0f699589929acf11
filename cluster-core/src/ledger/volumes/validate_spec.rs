//! Checks the specification of a service with a volume.

use super::{
    encoding::volume_name,
    state::{SyncMode, VolumeSpec},
};
use crate::{
    database::volume::{Volume, last_node_of},
    ledger::{
        Kind, Ledger, MoveAfter, RejectionReason, Storage, WorkloadSpec,
        apply::reject,
        validate::{Checked, ensure},
    },
    limits::VALUE_BYTES,
    text::catalogue::volumes,
};

/// An adoption renames the directory, which would break the host.
const SYSTEM_DIRECTORIES: [&str; 17] = [
    "/bin", "/boot", "/dev", "/etc", "/lib", "/lib64", "/proc", "/run", "/sbin", "/sys", "/tmp", "/usr",
    "/usr/bin", "/usr/lib", "/var", "/var/lib", "/var/log",
];
/// Many programs share these, so a mount must not cover them. Their subdirectories may be in `also`.
const SHARED_DIRECTORIES: [&str; 10] = [
    "/etc/default",
    "/etc/ssl",
    "/root",
    "/usr/local",
    "/usr/sbin",
    "/usr/share",
    "/var/cache",
    "/var/lib/private",
    "/var/spool",
    "/var/tmp",
];
/// All that is in these describes one host, or is needed before a volume is mounted.
const HOST_DIRECTORIES: [&str; 23] = [
    "/boot",
    "/dev",
    "/proc",
    "/run",
    "/sys",
    "/var/run",
    "/etc/NetworkManager",
    "/etc/alternatives",
    "/etc/apt",
    "/etc/holdfast",
    "/etc/netplan",
    "/etc/network",
    "/etc/pam.d",
    "/etc/security",
    "/etc/ssh",
    "/etc/systemd",
    "/lib/systemd",
    "/usr/lib/systemd",
    "/var/lib/apt",
    "/var/lib/dpkg",
    "/var/lib/holdfast",
    "/var/lib/rpm",
    "/var/lib/systemd",
];
/// A further directory's path becomes the name of a file, in which each `/` and `%` takes three bytes.
const FURTHER_NAME_BYTES: usize = 240;

impl VolumeSpec {
    #[must_use]
    pub fn is_path(path: &str) -> bool {
        let Some(relative) = path.strip_prefix('/') else { return false };
        path.len() <= VALUE_BYTES
            && !path.contains(char::is_control)
            && relative.split('/').all(|name| !["", ".", ".."].contains(&name))
            && !SYSTEM_DIRECTORIES.contains(&path)
    }

    /// Whether `also` may have this path.
    #[must_use]
    pub fn is_further_path(path: &str) -> bool {
        Self::is_path(path)
            && path.len() + 2 * path.matches(['/', '%']).count() <= FURTHER_NAME_BYTES
            && !SHARED_DIRECTORIES.contains(&path)
            && !HOST_DIRECTORIES.iter().any(|of_host| is_within(path, of_host))
    }

    /// A directory of `also`, and an earlier one that is equal to it, above it or below it.
    #[must_use]
    pub fn overlap(&self) -> Option<(&str, &str)> {
        self.also.iter().enumerate().find_map(|(position, path)| {
            let mut earlier = self.also[..position].iter().chain([&self.path]);
            let other = earlier.find(|other| is_within(path, other) || is_within(other, path))?;
            Some((path.as_str(), other.as_str()))
        })
    }
}

fn is_within(path: &str, directory: &str) -> bool {
    path.strip_prefix(directory).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

pub(in crate::ledger) fn check(spec: &WorkloadSpec) -> Checked {
    let Storage::Volume { volume, snapshots } = &spec.storage else { return Ok(()) };
    let name = &spec.name;
    ensure(spec.kind == Kind::Singleton, || volumes::ONLY_SINGLETONS.with(&[name]))?;
    let is_valid_sync = match volume.sync {
        SyncMode::EveryMs(ms) => VolumeSpec::SYNC_MS.contains(&ms),
        SyncMode::Always => true,
    };
    let settings = [
        (
            "data.path",
            VolumeSpec::is_path(&volume.path) && snapshots.iter().all(|data| data.path == volume.path),
        ),
        (
            "data.also",
            volume.also.len() <= VolumeSpec::ALSO_MAX
                && volume.also.iter().all(|path| VolumeSpec::is_further_path(path))
                && volume.overlap().is_none(),
        ),
        ("data.copies", VolumeSpec::COPIES.contains(&volume.copies)),
        ("data.size", volume.size_bytes.is_none_or(|bytes| VolumeSpec::SIZE_BYTES.contains(&bytes))),
        ("data.sync", is_valid_sync),
        ("data.from", volume.from.iter().all(|from| from.len() <= VALUE_BYTES)),
        ("data.port", volume.port == 0 || spec.ports.values().all(|port| *port != volume.port)),
        ("recovery.move_after", matches!(spec.recovery.move_after, MoveAfter::Usual | MoveAfter::Lost(0))),
    ];
    settings
        .into_iter()
        .try_for_each(|(key, is_valid)| ensure(is_valid, || volumes::INVALID_SETTING.with(&[name, &key])))
}

impl Ledger {
    /// Checks what can't change while a volume exists, or together with its creation.
    pub(in crate::ledger) fn check_volume(&self, spec: &WorkloadSpec) -> Checked {
        let name = &spec.name;
        let servers = self.workloads.get(&volume_name(name));
        if let Some(existing) =
            servers.filter(|servers| !servers.deleted).and_then(|servers| servers.spec.storage.roles())
        {
            let keeps_path = spec.data_directory().is_none_or(|path| path == existing.path);
            ensure(keeps_path, || volumes::PATH_IS_FIXED.with(&[name, &existing.path]))?;
        }
        let Some(volume) = spec.storage.volume() else { return Ok(()) };
        ensure(servers.is_none_or(|servers| !servers.deleted), || volumes::STILL_STOPPING.with(&[name]))?;
        let known = self.workloads.get(name).map(|known| &known.spec);
        if let Some(path) = known.and_then(WorkloadSpec::data_directory) {
            ensure(path == volume.path, || volumes::PATH_IS_FIXED.with(&[name, &path]))?;
        }
        let present = known.map(WorkloadSpec::further_directories).unwrap_or_default();
        if volume.also.iter().any(|path| !present.contains(path))
            && let Some(volume) = Volume::of_service(self, name)
            && let Some(why) =
                volume.copies.nodes().find_map(|node| volume.why_server_lacks_directories(node))
        {
            return Err(reject(RejectionReason::Invalid, why));
        }
        let known_from = known.and_then(|known| known.storage.volume()?.from.as_ref());
        let Some(from) = volume.from.as_ref().filter(|from| Some(*from) != known_from) else { return Ok(()) };
        ensure(self.node_by_name(from).is_some(), || volumes::UNKNOWN_SOURCE.with(&[name, from]))?;
        let last = self
            .workloads
            .get(name)
            .filter(|_| servers.is_none())
            .and_then(last_node_of)
            .map(|node| self.node_name(node));
        last.map_or(Ok(()), |last| ensure(last == *from, || volumes::OTHER_SOURCE.with(&[name, from, &last])))
    }
}
