//! Refuses a start while processes from before 0.4 run for the data directory, because this agent can't work with them.
//! It changes nothing, so they keep running. The packages have their own check in `deploy/package/refusal.sh`.
//!
//! The state files name the processes. An instance that 0.4 or a later release has started needs no further look, so a
//! usual start runs no program here, and needs no permission to examine other processes. A damaged state file is left to
//! the adoption, which reports it.

use super::check::lock_holders;
use holdfast_common::clock;
use holdfast_guard::{
    keeper::state::State as KeeperState,
    program,
    state::{self, Phase, State},
    sys::ProcessId,
};
use std::{
    fmt, fs, io,
    path::{Path, PathBuf},
};

/// The major and minor number of the oldest release whose processes may run beside this agent.
const OLDEST: (u32, u32) = (0, 4);
/// The subcommands with which Holdfast runs as the workload of a guard.
const WRAPPERS: [&str; 5] = [
    holdfast_database::protocol::COMMAND,
    holdfast_volume::SERVER_COMMAND,
    "docker-client",
    holdfast_docker::project::CLIENT_COMMAND,
    holdfast_systemd::CLIENT_COMMAND,
];

#[derive(Debug, thiserror::Error)]
pub struct OlderProcesses {
    data_dir: PathBuf,
    found: Vec<Process>,
}

#[derive(Debug)]
struct Process {
    /// Its subcommand.
    kind: &'static str,
    workload: Option<String>,
    pid: u32,
    version: Option<String>,
}

/// Blocks on the disk, and on the programs that it asks for their version.
pub fn refuse_older_processes(data_dir: &Path) -> Result<(), OlderProcesses> {
    // The start fails without it, and says why.
    let Ok(boot) = clock::boot_id() else { return Ok(()) };
    let guards = data_dir.join("guards");
    let keeper = KeeperState::read(&guards).ok().flatten();
    let keeper = keeper.filter(|keeper| keeper.boot == boot && may_run(&keeper.process)).map(|keeper| {
        Process { kind: "keeper", workload: None, pid: keeper.process.pid, version: Some(keeper.program) }
    });
    let mut found = Vec::new();
    // An agent starts a keeper of its own version.
    if keeper.as_ref().is_none_or(Process::is_older) {
        let agents = lock_holders(data_dir).into_iter().map(|pid| Process::ask("agent", None, pid));
        // An agent that was just killed still has the lock, but no program to ask. The start waits for its exit.
        found.extend(agents.filter(|agent| agent.version.is_some() || keeper.is_some()));
    }
    found.extend(keeper);
    let instances = state::list(&guards).unwrap_or_default();
    let states = instances.into_iter().filter_map(|instance| State::read(&guards, instance).ok());
    // Only a guard that was started by 0.4 or later sets `follows_length`.
    for state in states.filter(|state| state.spec.boot == boot && !state.follows_length) {
        found.extend(older_of_instance(&state));
    }
    found.retain(Process::is_older);
    if found.is_empty() { Ok(()) } else { Err(OlderProcesses { data_dir: data_dir.to_owned(), found }) }
}

/// A handover may have replaced the program of the guard or its companions, but never that of a wrapper.
fn older_of_instance(state: &State) -> impl Iterator<Item = Process> {
    let older = |kind, process: Option<ProcessId>| {
        let asked = Process::ask(kind, Some(state.spec.workload.clone()), process.filter(may_run)?.pid);
        // It may have exited before it was asked.
        (asked.is_older() && may_run(&process?)).then_some(asked)
    };
    let guard = [state.guard, state.init, state.reaper].into_iter().find_map(|one| older("guard", one));
    let wrapper = match state.phase {
        Phase::Running { workload, .. } => {
            wrapper_in(&state.spec.command).and_then(|kind| older(kind, Some(workload)))
        }
        Phase::Starting | Phase::Ended { .. } => None,
    };
    guard.into_iter().chain(wrapper)
}

fn wrapper_in(command: &[String]) -> Option<&'static str> {
    let [file, subcommand] = command else { return None };
    WRAPPERS.into_iter().find(|kind| kind == subcommand && program::is_holdfast(Path::new(file)))
}

/// A killed process has no program any more, but may need a while to exit, as the first one of a PID namespace does.
fn may_run(process: &ProcessId) -> bool {
    let program = fs::read_link(format!("/proc/{}/exe", process.pid));
    process.is_alive().unwrap_or(true) && !program.is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
}

fn major_and_minor(version: &str) -> Option<(u32, u32)> {
    let mut numbers = version.split('.');
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}

impl Process {
    fn ask(kind: &'static str, workload: Option<String>, pid: u32) -> Self {
        Self { kind, workload, pid, version: program::version_of_process(pid) }
    }

    /// An unknown version counts as older.
    fn is_older(&self) -> bool {
        self.version.as_deref().and_then(major_and_minor).is_none_or(|release| release < OLDEST)
    }
}

impl fmt::Display for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, workload, pid, version } = self;
        let details = format!("pid {pid}, version {}", version.as_deref().unwrap_or("unknown"));
        match workload {
            Some(name) => {
                write!(f, "{kind} of {name} ({details}): run `holdfast workload restart {name} --wait`")
            }
            None => write!(f, "{kind} ({details}): start the agent of 0.4, which replaces it"),
        }
    }
}

impl fmt::Display for OlderProcesses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "this version can't run beside Holdfast from before 0.4. Nothing was stopped. These still run for {}:",
            self.data_dir.display()
        )?;
        self.found.iter().try_for_each(|process| writeln!(f, "  {process}"))?;
        // `holdfast doctor` shows only this line.
        f.write_str(
            "Processes from before 0.4 must be replaced first: go back to 0.4, and restart their workloads with it. Or \
             disable the agent on all hosts, reboot them, and then start this version",
        )
    }
}
