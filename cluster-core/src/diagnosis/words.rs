//! The texts of a diagnosis: what happened, and what a person can do.

use crate::{
    ledger::{Cause, Workload},
    text::{
        Text,
        catalogue::{advice, causes},
    },
};

/// What happened to a node, as the rest of a sentence that begins with its name. `detail` is the text of the sign.
pub fn of_node(cause: Cause, detail: &Text) -> Text {
    let what = match cause {
        Cause::OutOfMemory => &causes::OUT_OF_MEMORY,
        Cause::DiskFull => &causes::DISK_FULL,
        Cause::DiskFailing => &causes::DISK_FAILING,
        Cause::DiskSlow => &causes::DISK_SLOW,
        Cause::HardwareFailing => &causes::HARDWARE_FAILING,
        Cause::CpuStarved => &causes::CPU_STARVED,
        Cause::Overloaded => &causes::OVERLOADED,
        Cause::NetworkLossy => &causes::NETWORK_LOSSY,
        Cause::Partitioned => &causes::PARTITIONED,
        Cause::ClockJump => &causes::CLOCK_JUMP,
        Cause::AgentCrashed => &causes::LOST_AGENT,
        Cause::Planned => &causes::SHUT_DOWN,
        _ => &causes::FAILED,
    };
    what.with(&[&detail])
}

/// What to do about a node.
pub fn for_node(cause: Cause, name: &str) -> Text {
    match cause {
        Cause::HostLost => advice::CHECK_HOST.with(&[&name]),
        Cause::Partitioned => advice::CHECK_NETWORK.with(&[&name]),
        Cause::AgentCrashed => advice::RESTART_AGENT.with(&[&name]),
        Cause::OutOfMemory => advice::LIMIT_MEMORY.with(&[&name]),
        Cause::DiskFull => advice::MAKE_ROOM.with(&[&name]),
        Cause::DiskFailing => advice::REPLACE_DISK.with(&[&name]),
        Cause::DiskSlow => advice::CHECK_DISK.with(&[&name]),
        Cause::HardwareFailing => advice::CHECK_HARDWARE.with(&[&name]),
        Cause::CpuStarved => advice::CHECK_PROCESSORS.with(&[&name]),
        Cause::Overloaded => advice::RAISE_HOST_LIMIT.with(&[&name]),
        Cause::NetworkLossy => advice::CHECK_CABLE.with(&[&name]),
        Cause::ClockJump => advice::CHECK_CLOCK.with(&[&name]),
        Cause::Planned => advice::NOTHING.text(),
        _ => advice::SEE_RECORDING.with(&[&name]),
    }
}

/// What to do if leases ended because the agent of this voter didn't run.
pub fn for_restarted_voter(name: &str) -> Text {
    advice::CHECK_VOTER.with(&[&name])
}

/// What to do about an instance of a workload. `at_own_limit`: it ran out of the memory that it allows itself.
pub fn for_instance(
    cause: Cause,
    workload: &str,
    node: &str,
    known: Option<&Workload>,
    at_own_limit: bool,
) -> Text {
    let is_limited = known.is_some_and(|known| known.spec.resources.memory_bytes > 0);
    let has_earlier = known.is_some_and(|known| known.good_version != 0);
    match cause {
        Cause::OutOfMemory if is_limited => advice::RAISE_MEMORY_LIMIT.with(&[&workload]),
        Cause::OutOfMemory if at_own_limit => advice::RAISE_OWN_MEMORY_LIMIT.with(&[&workload]),
        Cause::Overloaded => advice::RAISE_NAMED_LIMIT.with(&[&workload]),
        Cause::WorkloadCrashed => advice::READ_OUTPUT.with(&[&workload]),
        Cause::WorkloadHung => advice::FIND_WAIT.with(&[&workload]),
        Cause::BadConfiguration if has_earlier => advice::ROLL_BACK.with(&[&workload]),
        Cause::BadConfiguration => advice::CORRECT_SETTINGS.text(),
        Cause::DependencyDown => advice::REPAIR_DEPENDENCY.with(&[&workload]),
        Cause::Partitioned => advice::KEEP_MAJORITY.with(&[&node]),
        cause => for_node(cause, node),
    }
}

/// An instance was killed by this signal. `line`: what it wrote last.
pub fn killed(signal: i32, line: Option<&Text>) -> Text {
    match (signal_name(signal), line) {
        (Some(name), Some(line)) => causes::KILLED_BY_NAMED_WITH_OUTPUT.with(&[&signal, &name, line]),
        (Some(name), None) => causes::KILLED_BY_NAMED.with(&[&signal, &name]),
        (None, Some(line)) => causes::KILLED_WITH_OUTPUT.with(&[&signal, line]),
        (None, None) => causes::KILLED.with(&[&signal]),
    }
}

/// The usual name of a signal.
fn signal_name(number: i32) -> Option<&'static str> {
    let name = match number {
        1 => "SIGHUP",
        2 => "SIGINT",
        3 => "SIGQUIT",
        4 => "SIGILL",
        5 => "SIGTRAP",
        6 => "SIGABRT",
        7 => "SIGBUS",
        8 => "SIGFPE",
        9 => "SIGKILL",
        11 => "SIGSEGV",
        13 => "SIGPIPE",
        14 => "SIGALRM",
        15 => "SIGTERM",
        24 => "SIGXCPU",
        25 => "SIGXFSZ",
        31 => "SIGSYS",
        _ => return None,
    };
    Some(name)
}

/// Names the first of them, and counts the others.
pub fn list(names: &[&str]) -> Text {
    const NAMED: usize = 4;
    let names: Vec<Text> = names.iter().map(|name| Text::literal(name)).collect();
    Text::first_names(&names, NAMED)
}
