//! Tries in a child of the agent what a guard would do to itself.

use crate::guard::namespace::{ATTEMPTS, IdMaps, enter};
use holdfast_common::children;
use std::{io, os::unix::process::CommandExt as _, process::Command};

/// Added to the child's error number, to tell its answer from a failure to create the child.
const ANSWERED: i32 = 1 << 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trial {
    Works,
    Refused {
        errno: i32,
    },
    /// The host is short of memory or processes at the moment.
    Unknown,
}

pub fn pid_namespace() -> Trial {
    let mut result = Trial::Unknown;
    for (_, flags) in ATTEMPTS {
        let maps = IdMaps::of_caller();
        // SAFETY: `enter` only makes system calls.
        result = match unsafe { in_child(move || enter(flags, &maps)) } {
            Trial::Works => return Trial::Works,
            Trial::Unknown | Trial::Refused { errno: libc::ENOMEM | libc::EAGAIN } => return Trial::Unknown,
            refused @ Trial::Refused { .. } => refused,
        };
    }
    result
}

/// Whether the agent's whole address space may be locked, which is more than a guard needs. No page is read for this.
pub fn memory_lock() -> Trial {
    // SAFETY: one system call, with numbers only.
    unsafe {
        in_child(|| match libc::mlockall(libc::MCL_CURRENT | libc::MCL_ONFAULT) {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        })
    }
}

/// The child executes no program: it passes its answer back as the error of its start.
///
/// # Safety
/// `attempt` runs after a fork, so it must not allocate memory or take a lock.
unsafe fn in_child(attempt: impl Fn() -> io::Result<()> + Send + Sync + 'static) -> Trial {
    let answer = move || {
        let errno = attempt().err().map_or(0, |error| error.raw_os_error().unwrap_or(libc::EIO));
        Err(io::Error::from_raw_os_error(ANSWERED + errno))
    };
    let mut command = Command::new("/");
    // SAFETY: the caller's promise.
    unsafe { command.pre_exec(answer) };
    match children::spawn(&mut command).err().and_then(|error| error.raw_os_error()) {
        Some(ANSWERED) => Trial::Works,
        Some(code) if code > ANSWERED => Trial::Refused { errno: code - ANSWERED },
        _ => Trial::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_answer_of_the_child_arrives() {
        // SAFETY: the closures only return a number.
        let found =
            unsafe { [in_child(|| Ok(())), in_child(|| Err(io::Error::from_raw_os_error(libc::EPERM)))] };
        assert_eq!(found, [Trial::Works, Trial::Refused { errno: libc::EPERM }]);
    }
}
