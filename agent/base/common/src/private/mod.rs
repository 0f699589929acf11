//! Makes the data directory accessible to the agent's user alone, because the ledger in it holds environments and
//! channels with secrets.
//!
//! Only what Holdfast itself puts there is changed. A data directory that also holds other directories may have other
//! users. Its own mode stays as it is then, and only Holdfast's files in it are restricted.

pub mod secret_directory;

use super::{StorageError, disaster_recovery_files, files};
use std::{
    fs,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _},
    path::Path,
};

/// What belongs to one node in its data directory. Its identity comes last: without the others it doesn't start.
pub const OF_THE_NODE: [&str; 16] = [
    "raft",
    "raft.new",
    "guards",
    "certificate",
    "secrets",
    disaster_recovery_files::DIR,
    "ledger-backup",
    "drained_for_stop",
    "contacts.json",
    "exports.json",
    "host.json",
    "earlier-address",
    "profile",
    "trial",
    "node.json.new",
    "node.json",
];
/// The directory in which `holdfast join` prepares a new node. No agent starts while it is locked.
pub const JOINING: &str = "joining";
/// The directory that keeps the nodes that this host was before a `holdfast join`.
pub const FORMER: &str = "former";
/// What else Holdfast keeps in a data directory.
const OF_THE_HOST: [&str; 4] = ["lock", "reserve", JOINING, FORMER];
/// Created by the file system itself.
const OF_THE_FILE_SYSTEM: &str = "lost+found";
/// The permission bits of the group and of all others.
const OTHERS: u32 = 0o077;
/// How deep directories are nested: `guards/logs/WORKLOAD/INDEX`, and some to spare.
const DEPTH_MAX: u32 = 8;

/// Users' directories may have these names, too. Those of Holdfast are private from the start.
fn is_own_store(entry: &fs::DirEntry) -> bool {
    ["data", "files", "volumes"].iter().any(|name| entry.file_name() == *name)
        && entry.metadata().is_ok_and(|about| {
            about.permissions().mode() & OTHERS == 0 && about.uid() == rustix::process::geteuid().as_raw()
        })
}

/// Removes the permissions of the group and of others from everything that Holdfast keeps in `data_dir`, and from the
/// directory. Logs what can't be changed, as on a file system without permissions.
pub fn restrict_to_owner(data_dir: &Path) {
    let mut shared = false;
    for entry in entries(data_dir) {
        let name = entry.file_name();
        if OF_THE_NODE.iter().chain(&OF_THE_HOST).any(|ours| name == *ours) {
            restrict_tree(&entry.path(), DEPTH_MAX);
        } else if !is_own_store(&entry) {
            shared |= entry.file_type().is_ok_and(|kind| kind.is_dir()) && name != OF_THE_FILE_SYSTEM;
        }
    }
    if !shared {
        return restrict(data_dir);
    }
    tracing::warn!(
        data_dir = %data_dir.display(),
        "data_dir holds other directories than Holdfast's, so its permissions stay as they are; give the agent its own"
    );
}

fn restrict_tree(path: &Path, depth: u32) {
    // Links aren't followed.
    let Ok(about) = fs::symlink_metadata(path) else { return };
    if about.is_dir() && depth > 0 {
        // Restricted first: from here on, others can't open anything inside.
        restrict(path);
        entries(path).iter().for_each(|entry| restrict_tree(&entry.path(), depth - 1));
    } else if about.is_file() {
        restrict(path);
    }
}

fn entries(dir: &Path) -> Vec<fs::DirEntry> {
    match fs::read_dir(dir).and_then(Iterator::collect) {
        Ok(entries) => entries,
        Err(error) => {
            tracing::warn!(dir = %dir.display(), %error, "a directory of the agent can't be listed");
            Vec::new()
        }
    }
}

fn restrict(path: &Path) {
    let change = || {
        let mode = fs::metadata(path)?.permissions().mode() & 0o7777;
        if mode & OTHERS == 0 {
            return Ok(());
        }
        fs::set_permissions(path, fs::Permissions::from_mode(mode & !OTHERS))
    };
    match change() {
        Ok(()) => {}
        // A guard that ends removes its files.
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
        Err(error) => {
            tracing::warn!(path = %path.display(), %error, "others can read this, and its permissions can't be changed");
        }
    }
}

/// Creates the directories that will hold secrets, for this user alone.
pub fn make_dirs(data_dir: &Path) -> Result<(), StorageError> {
    ["raft", "guards"].iter().try_for_each(|name| files::create_dir(&data_dir.join(name)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().permissions().mode() & 0o777
    }

    /// A data directory with the permissions that the first release gave it.
    fn open_to_all() -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir_all(dir.path().join("guards/logs/web/0")).unwrap();
        for file in ["node.json", "guards/1.json", "guards/logs/web/0/1.log"] {
            fs::write(dir.path().join(file), "secret").unwrap();
            fs::set_permissions(dir.path().join(file), fs::Permissions::from_mode(0o644)).unwrap();
        }
        for open in ["", "guards", "guards/logs"] {
            fs::set_permissions(dir.path().join(open), fs::Permissions::from_mode(0o755)).unwrap();
        }
        dir
    }

    #[test]
    fn holdfasts_files_are_closed_to_others() {
        let dir = open_to_all();
        restrict_to_owner(dir.path());
        for closed in ["", "guards", "guards/logs", "guards/logs/web/0"] {
            assert_eq!(mode(&dir.path().join(closed)), 0o700, "{closed}");
        }
        for closed in ["node.json", "guards/1.json", "guards/logs/web/0/1.log"] {
            assert_eq!(mode(&dir.path().join(closed)), 0o600, "{closed}");
        }
    }

    #[test]
    fn a_shared_directory_stays_open_and_other_files_keep_their_mode() {
        let dir = open_to_all();
        let theirs = dir.path().join("www");
        fs::create_dir(&theirs).unwrap();
        fs::set_permissions(&theirs, fs::Permissions::from_mode(0o755)).unwrap();
        std::os::unix::fs::symlink(&theirs, dir.path().join("guards/link")).unwrap();
        restrict_to_owner(dir.path());
        assert_eq!((mode(dir.path()), mode(&theirs)), (0o755, 0o755));
        assert_eq!(mode(&dir.path().join("guards")), 0o700);
    }
}
