//! The state file of an instance, from which the next agent adopts a running instance.
//!
//! The file is written under another name, synced and then renamed, so that a reader sees either the old or the new
//! version. A file that can't be read is an error, and never counts as the end of the instance. The guard holds a lock
//! file beside it as long as it lives.

use super::{
    migrate,
    spec::{Confinement, GuardSpec, Namespace},
    sys::ProcessId,
};
use cluster_core::{
    ids::InstanceId,
    instance::Outcome,
    text::{Text, WithIds},
    time::WallTime,
};
use holdfast_common::{files, reserve};
use rustix::fs::{FlockOperation, flock};
use serde::{Deserialize, Serialize};
use std::{
    fs,
    io::{self, Write},
    os::{
        fd::{AsRawFd, OwnedFd, RawFd},
        unix::fs::OpenOptionsExt as _,
    },
    path::{Path, PathBuf},
};

/// The version of the state file and of the guard's protocol. Newer versions are rejected.
pub const VERSION: u32 = 1;
/// The largest file that is read. Even a specification with a long environment is far smaller.
const MAX_BYTES: u64 = 4 << 20;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// Nothing of the workload runs yet.
    Starting,
    Running {
        workload: ProcessId,
        started_at: WallTime,
    },
    /// The process tree is proven empty.
    Ended {
        outcome: Outcome,
        ended_at: WallTime,
        /// The last lines of the workload's output that aren't empty, oldest first, without control characters.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        last_lines: Vec<Text>,
        /// The guard's own text in `outcome` or `last_lines` once more, with its ids.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        reason: Option<WithIds>,
    },
}

impl Phase {
    #[must_use]
    pub fn ended(mut outcome: Outcome, ended_at: WallTime, last_lines: Vec<Text>) -> Self {
        let own_line = last_lines.last().filter(|line| line.has_ids()).cloned();
        let reason = outcome.reason_mut().cloned().or(own_line).map(WithIds);
        Self::Ended { outcome, ended_at, last_lines, reason }
    }

    /// JSON has only the sentences of texts.
    fn restore_ids(&mut self) {
        let Self::Ended { outcome, last_lines, reason: Some(reason), .. } = self else { return };
        outcome.reason_mut().into_iter().chain(last_lines).for_each(|text| reason.restore(text));
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {
    pub version: u32,
    pub spec: GuardSpec,
    /// `None` until the guard has its lock.
    pub guard: Option<ProcessId>,
    /// The init process of the tree's PID namespace. It is on disk before the workload is started.
    pub init: Option<ProcessId>,
    pub confinement: Option<Confinement>,
    /// The process that ends the workload in `GuardSpec::outside` if the guard doesn't.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reaper: Option<ProcessId>,
    pub phase: Phase,
    /// Written by the recorder of a guard that was killed. The agent may see that much later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub killed: Option<Killed>,
    /// Each guard sets it. An agent of 0.4 orders no handover without it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hands_over: bool,
    /// Each guard sets it at its start, from 0.4 on. An agent of 0.4 may refuse a change of the profile without it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub follows_length: bool,
}

/// The end of a guard that recorded none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Killed {
    pub at: WallTime,
    /// The end of the lease explains it.
    pub lease_over: bool,
}

#[derive(Debug, thiserror::Error)]
pub enum StateError {
    #[error("cannot {what} {path}: {source}; check the disk and the directory's owner", path = .path.display())]
    Io { what: &'static str, path: PathBuf, source: io::Error },
    #[error(
        "the guard's state file {path} is damaged ({reason}): the instance may still run; remove the file \
         once none of its processes is left",
        path = .path.display()
    )]
    Damaged { path: PathBuf, reason: String },
    #[error(
        "the guard's state file {path} has format {found}, this agent knows up to {VERSION}: start the newer agent again",
        path = .path.display()
    )]
    TooNew { path: PathBuf, found: u32 },
}

impl State {
    #[must_use]
    pub fn starting(spec: GuardSpec) -> Self {
        Self {
            version: VERSION,
            spec,
            guard: None,
            init: None,
            confinement: None,
            reaper: None,
            phase: Phase::Starting,
            killed: None,
            hands_over: false,
            follows_length: false,
        }
    }

    /// Whether the guard can change to a new program while its workload runs.
    #[must_use]
    pub fn can_hand_over(&self) -> bool {
        self.confinement.as_ref().is_some_and(|tree| tree.namespace == Namespace::Pid)
    }

    pub fn read(dir: &Path, instance: InstanceId) -> Result<Self, StateError> {
        let path = path(dir, instance);
        let failed = |what, source| StateError::Io { what, path: path.clone(), source };
        let size = fs::metadata(&path).map_err(|e| failed("inspect", e))?.len();
        let damaged = |reason: String| StateError::Damaged { path: path.clone(), reason };
        if size > MAX_BYTES {
            return Err(damaged(format!("{size} bytes long")));
        }
        let bytes = fs::read(&path).map_err(|e| failed("read", e))?;
        #[derive(Deserialize)]
        struct Head {
            version: u32,
        }
        let head: Head = serde_json::from_slice(&bytes).map_err(|e| damaged(e.to_string()))?;
        if head.version > VERSION {
            return Err(StateError::TooNew { path, found: head.version });
        }
        let mut state: Self = serde_json::from_slice(&bytes).map_err(|e| damaged(e.to_string()))?;
        if state.spec.instance != instance {
            return Err(damaged(format!("it describes instance {}", state.spec.instance)));
        }
        migrate::complete_end(&mut state.phase, &bytes);
        state.phase.restore_ids();
        Ok(state)
    }

    /// Replaces the file. Returns once the file and its directory entry are on disk.
    pub fn write(&self, dir: &Path) -> Result<(), StateError> {
        let path = path(dir, self.spec.instance);
        let fresh = path.with_extension("json.new");
        let attempt = || -> io::Result<()> {
            let mut file = files::create(&fresh)?;
            file.write_all(&serde_json::to_vec(self)?)?;
            file.sync_all()?;
            fs::rename(&fresh, &path)?;
            fs::File::open(dir)?.sync_all()
        };
        let written = reserve::or_from_reserve(attempt, reserve::is_full);
        written.map_err(|source| StateError::Io { what: "write", path: path.clone(), source })
    }
}

#[must_use]
pub fn path(dir: &Path, instance: InstanceId) -> PathBuf {
    dir.join(format!("{instance}.json"))
}

fn lock_path(dir: &Path, instance: InstanceId) -> PathBuf {
    dir.join(format!("{instance}.lock"))
}

/// The file that receives a guard's standard error.
#[must_use]
pub fn stderr_path(dir: &Path, instance: InstanceId) -> PathBuf {
    dir.join(format!("{instance}.stderr"))
}

/// The instances that have a state file or a lock file, in order. An instance with only a lock file counts, because a
/// guard may hold the lock. Other files are ignored.
pub fn list(dir: &Path) -> Result<Vec<InstanceId>, StateError> {
    let failed = |source| StateError::Io { what: "list", path: dir.to_owned(), source };
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).map_err(failed)? {
        let name = entry.map_err(failed)?.file_name();
        let stem = |n: &str| n.strip_suffix(".json").or(n.strip_suffix(".lock")).map(str::to_owned);
        found.extend(name.to_str().and_then(|n| stem(n)?.parse::<InstanceId>().ok()));
    }
    found.sort_unstable();
    found.dedup();
    Ok(found)
}

/// Removes the files of an instance.
pub fn remove(dir: &Path, instance: InstanceId) -> Result<(), StateError> {
    // The state file is removed last: as long as it exists, `list` finds the instance and the other files can be
    // removed.
    let paths = [lock_path(dir, instance), stderr_path(dir, instance), path(dir, instance)];
    for path in paths {
        match fs::remove_file(&path) {
            Err(e) if e.kind() != io::ErrorKind::NotFound => {
                return Err(StateError::Io { what: "remove", path, source: e });
            }
            _ => {}
        }
    }
    Ok(())
}

/// The lock of an instance. The guard takes it, and its recorder holds it until both have ended. A process that gets
/// the lock knows that neither of them runs, that no guard will start, and that nothing else writes the state file.
pub struct Lock(fs::File);

impl AsRawFd for Lock {
    fn as_raw_fd(&self) -> RawFd {
        self.0.as_raw_fd()
    }
}

impl From<Lock> for OwnedFd {
    fn from(lock: Lock) -> Self {
        lock.0.into()
    }
}

impl Lock {
    /// Whether a guard or its recorder holds the lock. Creates no file.
    #[must_use]
    pub fn is_held(dir: &Path, instance: InstanceId) -> bool {
        let file = fs::File::open(lock_path(dir, instance));
        file.is_ok_and(|file| {
            flock(&file, FlockOperation::NonBlockingLockShared) == Err(rustix::io::Errno::WOULDBLOCK)
        })
    }

    /// Takes the lock. Returns `None` if another process holds it.
    pub fn take(dir: &Path, instance: InstanceId) -> Result<Option<Self>, StateError> {
        let path = lock_path(dir, instance);
        let file = fs::OpenOptions::new().create(true).append(true).mode(0o600).open(&path);
        let file = file.map_err(|source| StateError::Io { what: "create", path: path.clone(), source })?;
        match flock(&file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => Ok(Some(Self(file))),
            Err(rustix::io::Errno::WOULDBLOCK) => Ok(None),
            Err(e) => Err(StateError::Io { what: "lock", path, source: e.into() }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::tests::example;
    use std::{thread, time::Duration};

    #[test]
    fn reads_back_what_was_written_and_names_what_is_damaged() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        let state = State::starting(example());
        let id = state.spec.instance;
        state.write(dir).unwrap();
        assert_eq!(State::read(dir, id).unwrap(), state);
        assert_eq!(list(dir).unwrap(), [id]);

        let whole = fs::read(path(dir, id)).unwrap();
        for length in 0..whole.len() {
            fs::write(path(dir, id), &whole[..length]).unwrap();
            let error = State::read(dir, id).unwrap_err();
            assert!(matches!(error, StateError::Damaged { .. }), "{length} bytes: {error}");
        }
        fs::write(path(dir, id), br#"{"version":2,"whatever":1}"#).unwrap();
        assert!(matches!(State::read(dir, id), Err(StateError::TooNew { found: 2, .. })));
        fs::write(path(dir, InstanceId(77)), &whole).unwrap();
        assert!(matches!(State::read(dir, InstanceId(77)), Err(StateError::Damaged { .. })));
        remove(dir, id).unwrap();
        assert!(matches!(State::read(dir, id), Err(StateError::Io { .. })));
    }

    #[test]
    fn one_holder_has_the_lock() {
        let dir = tempfile::tempdir().unwrap();
        let take = || Lock::take(dir.path(), InstanceId(1)).unwrap();
        let held = take();
        assert!(held.is_some());
        assert!(take().is_none());
        drop(held);
        // A process that another test starts holds a copy of the lock until its program runs.
        let is_free = || {
            thread::sleep(Duration::from_millis(10));
            take().is_some()
        };
        assert!((0..1_000).any(|_| is_free()));
    }
}
