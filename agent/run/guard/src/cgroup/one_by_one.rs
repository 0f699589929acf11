//! Lists and kills the processes of a cgroup where the kernel has no file for the whole group: with version 1, and before
//! Linux 5.14. `docs/internals/adr/0003-leases.md` has the argument.

use super::{Cgroup, is_removed};
use rustix::{
    io::Errno,
    process::{Pid, Signal, kill_process},
};
use std::{
    collections::BTreeSet,
    fs, io,
    time::{Duration, Instant},
};

/// An older list is read again, because its process ids may be in use again.
const LIST_VALID_FOR: Duration = Duration::from_millis(50);
/// The most lists of one call. Callers repeat the call until the cgroup is empty.
const LISTS_MAX: usize = 64;

impl Cgroup {
    /// The processes of the cgroup and of all cgroups inside it. Version 1 omits those of other PID namespaces, and
    /// version 2 lists them as 0.
    pub(super) fn all_processes(&self) -> io::Result<BTreeSet<u32>> {
        let (mut processes, mut unread) = (BTreeSet::new(), vec![Self::at(self.path())]);
        while let Some(group) = unread.pop() {
            match group.own_processes().and_then(|own| Ok((own, group.subgroups()?))) {
                Ok((own, subgroups)) => {
                    processes.extend(own);
                    unread.extend(subgroups);
                }
                // A cgroup of threads has no list. Its parent lists their processes.
                Err(error) if is_removed(&error) || error.raw_os_error() == Some(libc::EOPNOTSUPP) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(processes)
    }

    pub(super) fn subgroups(&self) -> io::Result<Vec<Self>> {
        let mut subgroups = Vec::new();
        for entry in fs::read_dir(self.path())? {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                subgroups.push(Self::at(entry.path()));
            }
        }
        Ok(subgroups)
    }

    /// Sends SIGKILL to each process, until a list has no new one. Returns the ids of these processes.
    pub(super) fn kill_one_by_one(&self) -> io::Result<BTreeSet<u32>> {
        let (mut killed, mut refusal) = (BTreeSet::new(), None);
        for _ in 0..LISTS_MAX {
            let listed_at = Instant::now();
            let new = &self.all_processes()? - &killed;
            if new.is_empty() {
                break;
            }
            for pid in new {
                match Pid::from_raw(pid.cast_signed()).map(|pid| kill_process(pid, Signal::KILL)) {
                    None | Some(Ok(()) | Err(Errno::SRCH)) => {}
                    // The other processes must not survive because of this one.
                    Some(Err(error)) => refusal = Some(error),
                }
                killed.insert(pid);
                // Checked after the signal, so that a starved caller makes progress, too.
                if listed_at.elapsed() > LIST_VALID_FOR {
                    break;
                }
            }
        }
        refusal.map_or(Ok(killed), |error| Err(error.into()))
    }
}
