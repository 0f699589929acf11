//! The data directory during `holdfast join`: the new node is prepared in it, and the former one is kept in it.
//!
//! Entries are moved one by one, as the directory may be a mount point, and may have files of other programs.

use super::{failed, refused};
use holdfast_certificates::credentials::Credentials;
use holdfast_cli::{CliError, Reason};
use holdfast_common::{
    StorageError, clock, files,
    lock::DirLock,
    private::{FORMER, JOINING, OF_THE_NODE},
};
use holdfast_notify::text::rfc3339;
use std::{
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

/// An agent that waits holds the lock for a moment.
const LOCK_TRIES: u32 = 20;
const LOCK_AGAIN: Duration = Duration::from_millis(50);

/// Removes what it has prepared when it is dropped.
pub struct Staging {
    data_dir: PathBuf,
    _command: DirLock,
}

impl Staging {
    pub fn open(data_dir: &Path) -> Result<Self, CliError> {
        let me = rustix::process::geteuid().as_raw();
        if let Some(owner) = fs::metadata(data_dir).ok().map(|dir| dir.uid()).filter(|owner| *owner != me) {
            let who = if owner == 0 { "root".to_owned() } else { format!("the user with the id {owner}") };
            return Err(refused(
                Reason::WrongHost,
                format!("{} belongs to {who}; run this as that user", data_dir.display()),
            ));
        }
        files::create_dir(data_dir).map_err(|error| match me {
            0 => failed(error),
            _ => refused(Reason::WrongHost, format!("{error}; run this as root")),
        })?;
        files::create_dir(&data_dir.join(JOINING)).map_err(failed)?;
        match DirLock::take(&data_dir.join(JOINING).join("command")) {
            Ok(command) => Ok(Self { data_dir: data_dir.to_owned(), _command: command }),
            Err(StorageError::InUse { .. }) => {
                Err(refused(Reason::WrongState, "another `holdfast join` runs on this host"))
            }
            Err(error) => Err(failed(error)),
        }
    }

    pub fn data_dir(&self) -> &Path {
        &self.data_dir
    }

    fn node(&self) -> PathBuf {
        self.data_dir.join(JOINING).join("node")
    }

    /// The data directory of the new node, which doesn't exist yet.
    pub fn empty_node(&self) -> Result<PathBuf, CliError> {
        let node = self.node();
        if node.exists() {
            fs::remove_dir_all(&node).map_err(|source| failed(StorageError::io("remove", &node, source)))?;
        }
        Ok(node)
    }

    /// No agent starts while the result lives.
    pub fn hold(&self) -> Result<DirLock, CliError> {
        let dir = self.data_dir.join(JOINING);
        for _ in 0..LOCK_TRIES {
            if let Ok(lock) = DirLock::take(&dir) {
                return Ok(lock);
            }
            std::thread::sleep(LOCK_AGAIN);
        }
        DirLock::take(&dir).map_err(failed)
    }

    /// Gives the node its new certificate.
    pub fn replace_certificate(&self) -> Result<(), CliError> {
        let new = Credentials::load(&self.node()).map_err(failed)?;
        new.map_or(Ok(()), |new| new.save(&self.data_dir)).map_err(failed)
    }

    /// Puts the new node in the place of the former one. Returns where that is kept, if it had a ledger or a certificate. `settings`: the text
    /// of its file.
    pub fn replace_node(&self, settings: &str) -> Result<Option<PathBuf>, CliError> {
        let has_files =
            |name: &&str| self.data_dir.join(name).read_dir().is_ok_and(|mut files| files.next().is_some());
        let was_node = ["raft", "certificate"].iter().any(has_files);
        let kept = self.data_dir.join(FORMER).join(rfc3339(clock::wall()).replace(':', "-"));
        let moved = || {
            if OF_THE_NODE.iter().any(|name| self.data_dir.join(name).exists()) {
                files::create_dir(&self.data_dir.join(FORMER))?;
                files::create_dir(&kept)?;
                files::replace(&kept.join("agent.toml"), &[settings.as_bytes()])?;
                move_all(OF_THE_NODE.iter(), &self.data_dir, &kept)?;
            }
            move_all(OF_THE_NODE.iter().rev(), &self.node(), &self.data_dir)
        };
        moved().map_err(failed)?;
        Ok(was_node.then_some(kept))
    }
}

/// Each move is on the disk before the next one begins.
fn move_all<'a>(
    names: impl Iterator<Item = &'a &'a str>,
    from: &Path,
    to: &Path,
) -> Result<(), StorageError> {
    for (from, to) in names.map(|name| (from.join(name), to.join(name))) {
        if fs::symlink_metadata(&from).is_ok() {
            fs::rename(&from, &to).map_err(|source| StorageError::io("move", &from, source))?;
            files::sync_parent(&to).and_then(|()| files::sync_parent(&from))?;
        }
    }
    Ok(())
}

impl Drop for Staging {
    fn drop(&mut self) {
        // The next command removes what is left.
        let _stays = fs::remove_dir_all(self.data_dir.join(JOINING));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_former_node_is_kept_and_files_of_others_stay() {
        let dir = tempfile::tempdir().unwrap();
        let read = |path: PathBuf| fs::read_to_string(path).unwrap();
        fs::create_dir(dir.path().join("raft")).unwrap();
        for name in ["node.json", "raft/log.redb", "orders.db"] {
            fs::write(dir.path().join(name), "old").unwrap();
        }
        let staging = Staging::open(dir.path()).unwrap();
        assert!(Staging::open(dir.path()).err().unwrap().to_string().contains("another `holdfast join`"));
        let node = staging.empty_node().unwrap();
        fs::create_dir(&node).unwrap();
        fs::write(node.join("node.json"), "new").unwrap();
        let kept = staging.replace_node("zone = 'a'").unwrap().unwrap();
        drop(staging);
        assert_eq!(["node.json", "orders.db"].map(|name| read(dir.path().join(name))), ["new", "old"]);
        assert_eq!(
            ["node.json", "raft/log.redb", "agent.toml"].map(|name| read(kept.join(name))),
            ["old", "old", "zone = 'a'"]
        );
        assert!(!dir.path().join("raft").exists() && !dir.path().join(JOINING).exists());
    }
}
