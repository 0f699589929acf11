//! An exclusive lock on the data directory, so that only one agent uses it. The lock is on its file `lock`. It is held
//! as long as the value lives, and the kernel releases it when the process ends. It doesn't work between hosts.

use super::{StorageError, files};
use rustix::fs::{FlockOperation, flock};
use std::{fs::File, os::unix::fs::OpenOptionsExt as _, path::Path};

const LOCK_FILE: &str = "lock";

/// Keep it for the life of the agent.
#[derive(Debug)]
pub struct DirLock {
    file: File,
}

impl DirLock {
    /// Takes the lock, and creates the directory if it is missing. Never waits.
    pub fn take(data_dir: &Path) -> Result<Self, StorageError> {
        files::create_dir(data_dir)?;
        let path = data_dir.join(LOCK_FILE);
        let file = File::options()
            .create(true)
            .write(true)
            .truncate(false)
            .mode(0o600)
            .open(&path)
            .map_err(|source| StorageError::io("open", &path, source))?;
        match flock(&file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => Ok(Self { file }),
            Err(rustix::io::Errno::WOULDBLOCK) => Err(StorageError::InUse { path: data_dir.to_owned() }),
            Err(errno) => Err(StorageError::io("lock", &path, errno.into())),
        }
    }
}

impl Drop for DirLock {
    fn drop(&mut self) {
        // Closing isn't enough: a child that hasn't executed its program yet has the descriptor, too.
        let _released_when_closed = flock(&self.file, FlockOperation::Unlock);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_agent_is_told_that_the_directory_is_in_use() {
        let dir = tempfile::tempdir().unwrap();
        let held = DirLock::take(dir.path()).unwrap();
        let refused = DirLock::take(dir.path()).unwrap_err();
        assert!(refused.to_string().contains("in use by another process"), "{refused}");
        drop(held);
        DirLock::take(dir.path()).unwrap();
    }

    #[test]
    fn a_child_with_the_descriptor_doesnt_keep_the_lock() {
        let dir = tempfile::tempdir().unwrap();
        let held = DirLock::take(dir.path()).unwrap();
        let _of_a_child = held.file.try_clone().unwrap();
        drop(held);
        DirLock::take(dir.path()).unwrap();
    }
}
