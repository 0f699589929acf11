//! The texts of a diagnosis: what happened, and what a person can do.

use crate::ledger::{Cause, Workload};

/// What happened to a node, as the rest of a sentence that begins with its name. `detail` is the text of the sign.
pub fn of_node(cause: Cause, detail: &str) -> String {
    let what = match cause {
        Cause::OutOfMemory => "ran out of memory",
        Cause::DiskFull => "ran out of disk space",
        Cause::DiskFailing => "has a failing disk",
        Cause::DiskSlow => "has a disk that hardly answers",
        Cause::HardwareFailing => "has failing hardware",
        Cause::CpuStarved => "got hardly any processor time",
        Cause::Overloaded => "has reached a limit",
        Cause::NetworkLossy => "lost many packets",
        Cause::Partitioned => "was cut off from the others",
        Cause::ClockJump => "had a clock that jumped",
        Cause::AgentCrashed => "lost its agent",
        Cause::Planned => "was shut down",
        _ => "failed",
    };
    format!("{what}: {detail}")
}

/// What to do about a node.
pub fn for_node(cause: Cause, name: &str) -> String {
    match cause {
        Cause::HostLost => format!(
            "Look at the power, the console and the network cable of {name}. `holdfast node recording {name}` shows its \
             last minutes."
        ),
        Cause::Partitioned => {
            format!("Check the network between {name} and the others: cables, switch, firewall.")
        }
        Cause::AgentCrashed => format!(
            "Start the agent on {name} (`systemctl restart holdfast`), and read its log (`journalctl -u holdfast`)."
        ),
        Cause::OutOfMemory => format!(
            "Limit the memory of what grew (`resources.memory`), or give {name} more of it or less work."
        ),
        Cause::DiskFull => format!("Make room on {name}: `df -h` shows which disk, `du -x` what fills it."),
        Cause::DiskFailing => format!("Save what is on the disk of {name}, and replace it."),
        Cause::DiskSlow => {
            format!("Find what keeps the disk of {name} busy (`iostat -x 1`), or check the disk.")
        }
        Cause::HardwareFailing => {
            format!("Check the memory and the cooling of {name}, and move its work away.")
        }
        Cause::CpuStarved => {
            format!("Find what uses the processors of {name} (`top`), or give it less work.")
        }
        Cause::Overloaded => {
            format!("Raise the limit that was reached, or find out what on {name} uses so much.")
        }
        Cause::NetworkLossy => {
            format!("Check the cable, the switch port and the network card of {name} (`ip -s link`).")
        }
        Cause::ClockJump => format!("Check the time service of {name} (`timedatectl`, `chronyc tracking`)."),
        Cause::Planned => "Nothing: it was asked to end.".to_owned(),
        _ => format!("`holdfast node recording {name}` shows its last minutes."),
    }
}

/// What to do if leases ended because the agent of this voter didn't run.
pub fn for_restarted_voter(name: &str) -> String {
    format!(
        "Find out why the agent of {name} ended (`journalctl -u holdfast`). Leases last only while the agents of a \
         majority of the voters run: `holdfast raft status` lists them."
    )
}

/// What to do about an instance of a workload. `at_own_limit`: it ran out of the memory that it allows itself.
pub fn for_instance(
    cause: Cause,
    workload: &str,
    node: &str,
    known: Option<&Workload>,
    at_own_limit: bool,
) -> String {
    let is_limited = known.is_some_and(|known| known.spec.resources.memory_bytes > 0);
    let has_earlier = known.is_some_and(|known| known.good_version != 0);
    match cause {
        Cause::OutOfMemory if is_limited => format!(
            "Find out why {workload} needs more memory than its limit, or raise the limit (`resources.memory`)."
        ),
        Cause::OutOfMemory if at_own_limit => format!(
            "Raise the limit that {workload} has for itself (such as `-Xmx` or `ulimit -v`), or find out why it needs more \
             memory."
        ),
        Cause::Overloaded => format!(
            "Raise the limit that its output names, or find out why {workload} needs so many: open files, threads or \
             connections."
        ),
        Cause::WorkloadCrashed => {
            format!("Read its output: `holdfast workload logs {workload}`.")
        }
        Cause::WorkloadHung => format!(
            "Find out what it waits for before it is restarted (a stack trace, `holdfast workload logs {workload}`)."
        ),
        Cause::BadConfiguration if has_earlier => format!(
            "Correct the settings and apply them again. If the change wasn't taken back by itself, \
             `holdfast workload rollback {workload}` does it."
        ),
        Cause::BadConfiguration => "Correct the settings, and apply them again.".to_owned(),
        Cause::DependencyDown => {
            format!("Repair what {workload} needs. It is started again once that answers.")
        }
        Cause::Partitioned => format!(
            "Keep a majority of the voters running: `holdfast raft status` lists them. If they all ran, check the network \
             between {node} and them."
        ),
        cause => for_node(cause, node),
    }
}

/// The usual name of a signal.
pub fn signal(number: i32) -> String {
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
        _ => return format!("signal {number}"),
    };
    format!("signal {number} ({name})")
}

/// Names the first of them, and counts the others.
pub fn list(names: &[&str]) -> String {
    const NAMED: usize = 4;
    let named = names.iter().take(NAMED).copied().collect::<Vec<_>>().join(", ");
    if names.len() > NAMED { format!("{named} and {} more", names.len() - NAMED) } else { named }
}
