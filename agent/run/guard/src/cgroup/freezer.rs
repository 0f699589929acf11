//! Pauses a unit or a container, although its engine may thaw its control group.
//!
//! systemd thaws the groups that it knows, for example before a job. So their processes are also moved into a frozen inner
//! group that it doesn't know: a *shelter*. They still count as processes of the unit, and a thaw of the unit doesn't reach
//! them. `docs/internals/adr/0003-leases.md` has the argument.

use super::{Cgroup, contents::CGROUPS_MAX};
use std::{
    fs,
    io::{self, Write as _},
};

const SHELTER: &str = "holdfast-paused";

pub struct Freezer {
    top: Cgroup,
    needs_shelters: bool,
    is_ordered: bool,
}

impl Freezer {
    pub const fn new(top: Cgroup, needs_shelters: bool) -> Self {
        Self { top, needs_shelters, is_ordered: false }
    }

    /// Succeeds once the workload is held. May be repeated.
    pub fn hold(&mut self) -> io::Result<()> {
        if self.top.is_empty()? {
            return Err(io::Error::other("a start may still be queued in the engine"));
        }
        self.top.set_frozen(true)?;
        self.is_ordered = true;
        if !self.needs_shelters {
            return Ok(());
        }
        // An earlier pause may have left some.
        shelters(&self.top).try_for_each(|shelter| shelter.set_frozen(true))?;
        self.fill_shelters()?;
        // A fork that was in progress may have added a process.
        self.check_all_sheltered()
    }

    /// Freezes the group again if its engine has thawed it. Fails if a process could run meanwhile.
    pub fn keep(&self) -> io::Result<()> {
        if self.is_thawed() {
            self.top.set_frozen(true)?;
            self.check_all_sheltered()
        } else if self.needs_shelters {
            // The engine may add processes, such as those of health checks.
            self.fill_shelters()
        } else {
            Ok(())
        }
    }

    /// Whether a process can run. Changes nothing.
    pub fn has_escaped(&self) -> bool {
        self.is_thawed() && self.check_all_sheltered().is_err()
    }

    fn is_thawed(&self) -> bool {
        !fs::read_to_string(self.top.path().join("cgroup.freeze")).is_ok_and(|state| state.trim_end() == "1")
    }

    fn fill_shelters(&self) -> io::Result<()> {
        for group in self.unsheltered()? {
            let shelter = Cgroup::at(group.path().join(SHELTER));
            fs::create_dir_all(shelter.path())?;
            shelter.set_frozen(true)?;
            move_processes(&group, &shelter)?;
        }
        Ok(())
    }

    pub fn release(&mut self) -> io::Result<()> {
        if !std::mem::take(&mut self.is_ordered) {
            return Ok(());
        }
        for shelter in shelters(&self.top) {
            // A process that is just exiting can't be moved. It keeps the shelter, which is harmless once it is thawed.
            shelter.set_frozen(false)?;
            move_processes(&shelter, &Cgroup::at(shelter.path().with_file_name("")))?;
            let _in_use = shelter.remove();
        }
        self.top.set_frozen(false)
    }

    /// The groups with processes that a thaw of the top group would let run.
    fn unsheltered(&self) -> io::Result<Vec<Cgroup>> {
        let directories = self.top.directories();
        if directories.len() >= CGROUPS_MAX {
            return Err(io::Error::other("the workload has too many control groups"));
        }
        let mut found = Vec::new();
        for group in directories.into_iter().map(Cgroup::at) {
            if !group.path().ends_with(SHELTER) && !group.own_processes()?.is_empty() {
                found.push(group);
            }
        }
        Ok(found)
    }

    fn check_all_sheltered(&self) -> io::Result<()> {
        if self.unsheltered()?.is_empty() {
            Ok(())
        } else {
            Err(io::Error::other("a process is outside of the shelters"))
        }
    }
}

/// Undoes a pause after the workload has got SIGKILL. Otherwise the next start of the unit would be frozen.
pub fn clear_after_kill(top: &Cgroup) {
    if top.is_empty().unwrap_or(false) {
        let _removed = top.set_frozen(false);
        for shelter in shelters(top) {
            let _removed = shelter.remove();
        }
    }
}

fn shelters(top: &Cgroup) -> impl Iterator<Item = Cgroup> {
    top.directories().into_iter().filter(|directory| directory.ends_with(SHELTER)).map(Cgroup::at)
}

fn move_processes(from: &Cgroup, to: &Cgroup) -> io::Result<()> {
    move_into(to, from.own_processes()?)
}

pub(super) fn move_into(to: &Cgroup, processes: impl IntoIterator<Item = u32>) -> io::Result<()> {
    let mut target = to.open_procs()?;
    // A process of another PID namespace is listed as 0, which would move the caller.
    for pid in processes.into_iter().filter(|pid| *pid != 0) {
        match target.write_all(pid.to_string().as_bytes()) {
            Err(error) if crate::sys::is_gone(&error) => {}
            other => other?,
        }
    }
    Ok(())
}
