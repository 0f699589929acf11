//! Finds the outdated processes of this node, and groups them by the restart that replaces them.

use cluster_core::{
    ids::InstanceId,
    ledger::{Outdated, OutdatedPart},
    limits::{OUTDATED_FILES_MAX, OUTDATED_MAX, OUTDATED_NAME_BYTES},
};
use holdfast_common::{outdated, proc_stat, proc_strings};
use holdfast_guard::{
    cgroup::{Cgroup, EngineGroup},
    keeper::state::State as KeeperState,
    program,
    state::{State, StateError},
    sys::ProcessId,
};
use rustix::io::Errno;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::{Path, PathBuf},
};

/// The processes of the host, by their parent.
type Children = BTreeMap<u32, Vec<u32>>;

#[derive(Debug, Default)]
pub struct Scan {
    agent_program: PathBuf,
    replaced: BTreeMap<OutdatedPart, BTreeSet<PathBuf>>,
    /// The paths from which Holdfast's own processes were started.
    own_programs: BTreeSet<PathBuf>,
    agent_is_outdated: bool,
    /// How many processes the agent has no permission to examine.
    pub unreadable: usize,
}

impl Scan {
    /// Blocks on the disk and on the examined processes.
    pub fn run(guards: &Path, instances: &[InstanceId]) -> io::Result<Self> {
        let mut scan = Self { agent_program: outdated::program(std::process::id())?, ..Self::default() };
        scan.add_own(OutdatedPart::Agent, std::process::id())?;
        scan.agent_is_outdated = !scan.replaced.is_empty();
        let keeper = KeeperState::read(guards).map_err(io::Error::other)?;
        if let Some(keeper) = living(keeper.map(|state| state.process))? {
            scan.add_own(OutdatedPart::Agent, keeper)?;
        }
        let children = if instances.is_empty() { Children::new() } else { children()? };
        for instance in instances {
            match State::read(guards, *instance) {
                Err(StateError::Io { source, .. }) if is_gone(&source) => {}
                state => scan.add_instance(&state.map_err(io::Error::other)?, &children)?,
            }
        }
        Ok(scan)
    }

    fn add_instance(&mut self, state: &State, children: &Children) -> io::Result<()> {
        let Some(guard) = living(state.guard)? else { return Ok(()) };
        let (workload, wrapper) =
            (OutdatedPart::Workload(state.spec.instance), OutdatedPart::Wrapper(state.spec.instance));
        // A guard that can't be replaced in place lasts as long as its instance.
        let of_guard = if state.can_hand_over() { OutdatedPart::Agent } else { wrapper };
        self.add_own(of_guard, guard)?;
        for pid in descendants(children, guard) {
            if !outdated::program(pid).is_ok_and(|program| self.is_holdfast(&program)) {
                self.add(workload, pid)?;
            } else if is_part_of_guard(pid) {
                self.add_own(of_guard, pid)?;
            } else {
                self.add_own(wrapper, pid)?;
            }
        }
        for pid in processes_of_engine(state)? {
            self.add(workload, pid)?;
        }
        Ok(())
    }

    /// A wrapper may still run from an installation that the agent and its guard have left.
    fn is_holdfast(&self, program: &Path) -> bool {
        self.own_programs.iter().any(|own| own.file_name() == program.file_name())
    }

    fn add_own(&mut self, part: OutdatedPart, pid: u32) -> io::Result<()> {
        self.own_programs.extend(outdated::program(pid));
        self.record(part, program::outdated_files(pid, &self.agent_program))
    }

    fn add(&mut self, part: OutdatedPart, pid: u32) -> io::Result<()> {
        self.record(part, outdated::replaced_files(pid))
    }

    fn record(&mut self, part: OutdatedPart, files: io::Result<Vec<PathBuf>>) -> io::Result<()> {
        match files {
            Ok(files) if files.is_empty() => {}
            Ok(files) => self.replaced.entry(part).or_default().extend(files),
            Err(error) if is_gone(&error) => {}
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => self.unreadable += 1,
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// The findings within the ledger's limits. Those that need a restart come first.
    pub fn outdated(&self) -> Vec<Outdated> {
        let summarize = |(part, files): (&OutdatedPart, &BTreeSet<PathBuf>)| {
            let is_agent_itself = *part == OutdatedPart::Agent && self.agent_is_outdated;
            Outdated {
                part: *part,
                files: files.iter().take(OUTDATED_FILES_MAX).map(|file| short_name(file)).collect(),
                can_wait: !is_agent_itself && files.is_subset(&self.own_programs),
            }
        };
        let mut found: Vec<Outdated> = self.replaced.iter().map(summarize).collect();
        found.sort_by_key(|outdated| outdated.can_wait);
        found.truncate(OUTDATED_MAX);
        found
    }
}

/// The processes of an instance, without its guard and the client of its engine.
pub fn processes_of_service(state: &State) -> io::Result<Vec<u32>> {
    if !state.spec.outside.is_empty() {
        return processes_of_engine(state);
    }
    let Some(guard) = living(state.guard)? else { return Ok(Vec::new()) };
    let mut processes = match state.confinement.as_ref().and_then(|confinement| confinement.cgroup.as_ref()) {
        Some(directory) => Cgroup::at(directory).processes(),
        None => Vec::from_iter(descendants(&children()?, guard)),
    };
    processes.retain(|pid| !is_part_of_guard(*pid));
    Ok(processes)
}

/// The processes that systemd or a container engine runs for an instance.
fn processes_of_engine(state: &State) -> io::Result<Vec<u32>> {
    let mut processes = Vec::new();
    for path in &state.spec.outside {
        let group = EngineGroup::find(path).ok_or_else(|| io::Error::other("no cgroups are mounted"))?;
        processes.extend(group.processes());
    }
    Ok(processes)
}

fn short_name(file: &Path) -> String {
    let mut name = file.file_name().unwrap_or_default().to_string_lossy().replace(char::is_control, "?");
    name.truncate(name.floor_char_boundary(OUTDATED_NAME_BYTES));
    name
}

fn living(process: Option<ProcessId>) -> io::Result<Option<u32>> {
    process.map_or(Ok(None), |process| Ok(process.is_alive()?.then_some(process.pid)))
}

pub fn is_gone(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::NOENT | Errno::SRCH))
}

/// A guard's init, reaper and disk process have its subcommand.
fn is_part_of_guard(pid: u32) -> bool {
    proc_strings::arguments(pid).is_ok_and(|all| all.split(|byte| *byte == 0).nth(1) == Some(b"guard"))
}

fn children() -> io::Result<Children> {
    let mut children = Children::new();
    for entry in fs::read_dir("/proc")? {
        let Some(pid) = entry?.file_name().to_str().and_then(|name| name.parse().ok()) else { continue };
        let Ok(stat) = fs::read(format!("/proc/{pid}/stat")) else { continue };
        if let Some(parent) = proc_stat::field(&String::from_utf8_lossy(&stat), 4) {
            children.entry(parent).or_default().push(pid);
        }
    }
    Ok(children)
}

fn descendants(children: &Children, root: u32) -> BTreeSet<u32> {
    let mut found = BTreeSet::new();
    let mut parents = vec![root];
    while let Some(parent) = parents.pop() {
        parents.extend(children.get(&parent).into_iter().flatten().filter(|child| found.insert(**child)));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_upgrade_of_holdfast_alone_asks_only_for_a_restart_of_the_agent() {
        let (own, libc) = (PathBuf::from("/usr/bin/holdfast"), PathBuf::from("/lib/libc.so.6"));
        let [first, second] = [1, 2].map(|id| OutdatedPart::Wrapper(InstanceId(id)));
        let only_own = BTreeSet::from([own.clone()]);
        let replaced = [
            (OutdatedPart::Agent, only_own.clone()),
            (first, only_own.clone()),
            (second, [own, libc].into()),
        ];
        let scan = Scan {
            replaced: replaced.into(),
            own_programs: only_own,
            agent_is_outdated: true,
            ..Scan::default()
        };
        let found: Vec<_> = scan.outdated().iter().map(|one| (one.part, one.can_wait)).collect();
        assert_eq!(found, [(OutdatedPart::Agent, false), (second, false), (first, true)]);
    }

    #[test]
    fn grandchildren_belong_to_the_instance() {
        let children = Children::from([(1, vec![2, 9]), (2, vec![3]), (3, vec![4, 5])]);
        assert_eq!(descendants(&children, 2), [3, 4, 5].into());
    }
}
