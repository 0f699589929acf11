//! Moves the guard into a PID namespace, in which the process tree of the workload is confined.

use super::fork::exit;
use crate::spec::Namespace;
use cluster_core::instance::Exit;
use std::{fs, io, ptr};

/// The namespaces with their flags for unshare(2), best first.
pub const ATTEMPTS: [(Namespace, libc::c_int); 2] =
    [(Namespace::Pid, libc::CLONE_NEWPID), (Namespace::UserAndPid, libc::CLONE_NEWUSER | libc::CLONE_NEWPID)];

/// The lines that let a process keep its user and group in a user namespace.
pub struct IdMaps {
    user: String,
    group: String,
}

impl IdMaps {
    pub fn of_caller() -> Self {
        // SAFETY: no pointers; numbers only.
        let (uid, gid) = unsafe { (libc::geteuid(), libc::getegid()) };
        Self { user: format!("{uid} {uid} 1"), group: format!("{gid} {gid} 1") }
    }
}

/// Moves this process into the best available namespace. Each one is tried in a child first, because a partial failure
/// would leave this process in a namespace that isn't set up.
pub fn unshare(missing: &mut Vec<String>) -> Namespace {
    let maps = IdMaps::of_caller();
    let mut reasons = Vec::new();
    for (namespace, flags) in ATTEMPTS {
        match probe(flags, &maps).and_then(|()| enter(flags, &maps)) {
            Ok(()) => return namespace,
            Err(e) => reasons.push(e.to_string()),
        }
    }
    missing.push(format!(
        "unconfined: can't create a PID namespace ({}), nor one inside a user namespace ({}); run the agent as \
         root, or allow user namespaces",
        reasons[0], reasons[1]
    ));
    Namespace::None
}

/// Allocates no memory, so the child of a process with several threads may call it.
pub fn enter(flags: libc::c_int, maps: &IdMaps) -> io::Result<()> {
    // SAFETY: no pointers; numbers only.
    if unsafe { libc::unshare(flags) } != 0 {
        return Err(io::Error::last_os_error());
    }
    if flags & libc::CLONE_NEWUSER != 0 {
        fs::write("/proc/self/setgroups", "deny")?;
        fs::write("/proc/self/uid_map", &maps.user)?;
        fs::write("/proc/self/gid_map", &maps.group)?;
    }
    Ok(())
}

/// Tries `enter`, and a fork after it, in a child.
fn probe(flags: libc::c_int, maps: &IdMaps) -> io::Result<()> {
    // SAFETY: this process has one thread; the children never return, and the statuses are valid pointers.
    unsafe {
        let pid = libc::fork();
        if pid == 0 {
            let code = match enter(flags, maps) {
                Err(e) => e.raw_os_error().unwrap_or(libc::EIO),
                Ok(()) => match libc::fork() {
                    0 => 0,
                    -1 => io::Error::last_os_error().raw_os_error().unwrap_or(libc::EIO),
                    init => {
                        libc::waitpid(init, ptr::null_mut(), 0);
                        0
                    }
                },
            };
            libc::_exit(code);
        }
        let mut status = 0;
        if pid < 0 || libc::waitpid(pid, &raw mut status, 0) != pid {
            return Err(io::Error::last_os_error());
        }
        match exit(status) {
            Exit::Code(0) => Ok(()),
            Exit::Code(errno) => Err(io::Error::from_raw_os_error(errno)),
            Exit::Signal(signal) => Err(io::Error::other(format!("the attempt died of signal {signal}"))),
        }
    }
}
