//! What a process passes to its next program. This is a stable format, including the types that it contains.

use super::{HandoverError, Program, RECORD_VARIABLE, stand_in};
use crate::{
    guard::{memory_kills::MemoryKills, output, plan::Plan, reaper, recorder, tree},
    spec::StopMethod,
    state::State,
};
use cluster_core::ids::LeaseEpoch;
use rustix::fs::{MemfdFlags, memfd_create};
use serde::{Deserialize, Serialize};
use std::{
    env,
    fs::File,
    io::Read as _,
    os::{
        fd::{AsRawFd, FromRawFd as _, OwnedFd, RawFd},
        unix::fs::FileExt as _,
    },
    time::Duration,
};

pub const VERSION: u32 = 1;

#[derive(Serialize, Deserialize)]
struct Versioned<T> {
    version: u32,
    record: T,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Record {
    Guard(Box<SavedGuard>),
    Recorder(Box<recorder::Saved>),
    Reaper(Box<reaper::Saved>),
    Init,
}

#[derive(Serialize, Deserialize)]
pub struct SavedGuard {
    pub program: Program,
    pub state: State,
    pub plan: Plan,
    /// The lease that is watched now. It differs from that of the specification if the workload has asked for one.
    pub epoch: LeaseEpoch,
    pub stop_method: Option<StopMethod>,
    pub stop_timeout: Duration,
    pub memory_kills: MemoryKills,
    pub tree: tree::Saved,
    pub output: output::Saved,
    pub stand_in: stand_in::Saved,
    pub recorder: Fd,
    pub reaper: Option<Fd>,
    /// The connection to the first volume's server.
    pub volume: Option<Fd>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume_io: Option<Fd>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub further_volumes: Vec<SavedVolume>,
    pub requests: Option<SavedRequests>,
}

#[derive(Serialize, Deserialize)]
pub struct SavedVolume {
    pub server: Fd,
    pub io_process: Option<Fd>,
}

#[derive(Serialize, Deserialize)]
pub struct SavedRequests {
    pub own: Fd,
    pub workload: Fd,
}

impl Record {
    /// Writes the record to a new file in memory.
    pub(super) fn store(&self) -> Result<File, HandoverError> {
        let file = memfd_create(c"holdfast-handover", MemfdFlags::CLOEXEC).map_err(std::io::Error::from)?;
        let file = File::from(file);
        file.write_all_at(&serde_json::to_vec(&Versioned { version: VERSION, record: self })?, 0)?;
        Ok(file)
    }

    /// Reads the record that the previous program has left, if there is one. Must be called only once.
    pub(super) fn inherited() -> Result<Option<Self>, HandoverError> {
        let Ok(number) = env::var(RECORD_VARIABLE) else { return Ok(None) };
        let mut bytes = Vec::new();
        File::from(serde_json::from_str::<Fd>(&number)?.take()).read_to_end(&mut bytes)?;
        Self::decode(&bytes).map(Some)
    }

    fn decode(bytes: &[u8]) -> Result<Self, HandoverError> {
        let head: Versioned<serde::de::IgnoredAny> = serde_json::from_slice(bytes)?;
        if head.version > VERSION {
            return Err(HandoverError::TooNew(head.version));
        }
        Ok(serde_json::from_slice::<Versioned<Self>>(bytes)?.record)
    }
}

/// A descriptor that stays open for the next program.
#[derive(Serialize, Deserialize)]
pub struct Fd(RawFd);

impl Fd {
    /// Only for the next program, and not in its trial.
    pub fn take(self) -> OwnedFd {
        set_flags(self.0, libc::FD_CLOEXEC);
        // SAFETY: the previous program has left it open, and a record names each descriptor once.
        unsafe { OwnedFd::from_raw_fd(self.0) }
    }
}

/// The descriptors that a record names.
#[derive(Default)]
pub struct Descriptors(Vec<RawFd>);

impl Descriptors {
    pub fn pass(&mut self, fd: &impl AsRawFd) -> Fd {
        self.0.push(fd.as_raw_fd());
        Fd(fd.as_raw_fd())
    }

    /// Keeps the descriptors open across `exec`. If it returns, no later program inherits them.
    pub(super) fn inherited_by<T>(&self, exec: impl FnOnce() -> T) -> T {
        self.0.iter().for_each(|fd| set_flags(*fd, 0));
        let failure = exec();
        self.0.iter().for_each(|fd| set_flags(*fd, libc::FD_CLOEXEC));
        failure
    }
}

fn set_flags(fd: RawFd, flags: libc::c_int) {
    // SAFETY: numbers only. It can't fail for an open descriptor.
    unsafe { libc::fcntl(fd, libc::F_SETFD, flags) };
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::Value;

    /// Whether `new` has all fields of `old`, with the same values.
    fn includes(new: &Value, old: &Value) -> bool {
        match old {
            Value::Object(fields) => fields.iter().all(|(name, value)| includes(&new[name], value)),
            _ => new == old,
        }
    }

    #[test]
    fn reads_every_field_of_version_1() {
        for line in include_str!("version-1.jsonl").lines() {
            let read = serde_json::to_value(Record::decode(line.as_bytes()).unwrap()).unwrap();
            let written: Value = serde_json::from_str(line).unwrap();
            assert!(includes(&read, &written["record"]), "{line} was read as {read}");
        }
    }

    #[test]
    fn refuses_a_later_version() {
        let refused = Record::decode(br#"{"version":2,"record":"init"}"#);
        assert!(matches!(refused, Err(HandoverError::TooNew(2))));
    }
}
