//! Names, tries and executes the new program.

use super::{Descriptors, HandoverError, RECORD_VARIABLE, Record, TRIAL_PASSED, TRIAL_VARIABLE};
use crate::{disk_process, guard::child::pointers};
use rustix::net::{SendFlags, send};
use serde::{Deserialize, Serialize};
use std::{
    convert::Infallible,
    env,
    ffi::{CString, OsString},
    fs, io,
    os::{
        fd::{AsRawFd as _, OwnedFd},
        unix::{
            ffi::OsStringExt as _,
            fs::{MetadataExt as _, symlink},
        },
    },
    path::{Path, PathBuf},
    process::Command,
};

/// The symbolic link to the new program, in the guards' directory.
const LINK: &str = "program";

/// Names the program for the next handovers of the guards in `dir`. Blocks on the disk.
pub fn offer(dir: &Path, program: &Path) -> io::Result<()> {
    let link = dir.join(LINK);
    let _absent = fs::remove_file(&link);
    symlink(program, link)
}

/// Whether this file is a program for guards and the keeper, and can be loaded with its libraries. Blocks on the disk.
#[must_use]
pub fn starts(program: &Path) -> bool {
    let mut trial = Command::new(program);
    trial.args(["guard", "trial"]).env_clear().env(TRIAL_VARIABLE, "1");
    holdfast_common::children::output(&mut trial)
        .is_ok_and(|ran| ran.status.code() == Some(TRIAL_PASSED.into()))
}

/// One version of a program's file.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Program {
    path: PathBuf,
    inode: u64,
    changed_at_s: i64,
    changed_at_ns: i64,
}

impl Program {
    /// The longest packet of `send_order`.
    pub const ORDER_BYTES: usize = 8 << 10;

    /// The program that the agent has named. Blocks on the disk.
    pub(super) fn offered(dir: &Path) -> io::Result<Self> {
        Self::at(fs::read_link(dir.join(LINK))?)
    }

    fn at(path: PathBuf) -> io::Result<Self> {
        let file = fs::metadata(&path)?;
        Ok(Self { path, inode: file.ino(), changed_at_s: file.ctime(), changed_at_ns: file.ctime_nsec() })
    }

    /// Orders the companion behind this socket to change to the program. Returns whether the order was sent.
    pub fn send_order(&self, companion: &OwnedFd) -> bool {
        serde_json::to_vec(self).is_ok_and(|order| {
            order.len() <= Self::ORDER_BYTES
                && send(companion, &order, SendFlags::NOSIGNAL | SendFlags::DONTWAIT).is_ok()
        })
    }

    /// `None` if the packet is another message.
    pub fn from_order(packet: &[u8]) -> Option<Self> {
        serde_json::from_slice(packet).ok()
    }

    /// Replaces the program of this process. After an error, nothing has changed. Blocks on the disk.
    pub(in crate::guard) fn execute(
        &self,
        record: &Record,
        fds: Descriptors,
    ) -> Result<Infallible, HandoverError> {
        self.execute_with(record, fds, None)
    }

    /// Forks a child that exits with `TRIAL_PASSED` if the program could take over with this record.
    pub(super) fn start_trial(&self, record: &Record) -> io::Result<libc::pid_t> {
        // SAFETY: this process has one thread; the child never returns.
        match unsafe { libc::fork() } {
            -1 => Err(io::Error::last_os_error()),
            0 => super::children::exit_after(|| {
                disk_process::close_others(&[]);
                let Err(error) = self.execute_with(record, Descriptors::default(), Some(TRIAL_VARIABLE));
                super::report("guard", &error);
            }),
            pid => Ok(pid),
        }
    }

    fn execute_with(
        &self,
        record: &Record,
        mut fds: Descriptors,
        flag: Option<&str>,
    ) -> Result<Infallible, HandoverError> {
        let file = record.store()?;
        fds.pass(&file);
        let kept = env::vars_os().filter(|(name, _)| name != RECORD_VARIABLE);
        let mut variables: Vec<OsString> =
            kept.map(|(name, value)| [name, value].join("=".as_ref())).collect();
        variables.push(format!("{RECORD_VARIABLE}={}", file.as_raw_fd()).into());
        variables.extend(flag.map(|name| format!("{name}=1").into()));
        let variables = c_strings(variables)?;
        let arguments = c_strings(env::args_os())?;
        let path = CString::new(self.path.clone().into_os_string().into_vec()).map_err(io::Error::from)?;
        if Self::at(self.path.clone())? != *self {
            return Err(HandoverError::ProgramChanged);
        }
        // Not by `Command`, which changes the handling of signals.
        let (argv, envp) = (pointers(&arguments), pointers(&variables));
        fds.inherited_by(|| {
            // SAFETY: null-terminated arrays of strings that live through the call.
            unsafe { libc::execve(path.as_ptr(), argv.as_ptr(), envp.as_ptr()) };
            Err(io::Error::last_os_error().into())
        })
    }
}

fn c_strings(texts: impl IntoIterator<Item = OsString>) -> io::Result<Vec<CString>> {
    texts.into_iter().map(|text| Ok(CString::new(text.into_vec())?)).collect()
}
