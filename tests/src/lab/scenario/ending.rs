//! How each scenario ends that stores something: all agents restart on their directories, and must return with their
//! workloads. This finds files that an agent writes, but that the next one can't start with.

use super::SETTLES;
use crate::lab::{Lab, LabError, process, state::Status, wait::wait_until};
use std::time::Duration;

/// Includes the start of a database or a volume whose host was off, on a busy machine.
const RETURN_WITHIN: Duration = Duration::from_secs(90);

/// Ends a scenario whose hosts have disks, unless it has called `restart_agents` itself.
pub fn restart_if_due(lab: &mut Lab) -> Result<(), LabError> {
    // A comparison with another product has no agents.
    let has_agents = lab.hosts.iter().any(|host| host.pid().is_some());
    if lab.is_restart_due && has_agents { restart_agents(lab) } else { Ok(()) }
}

/// Stops all agents at once, and starts them again, also on the hosts that are off.
///
/// A scenario calls this itself to check its data afterwards, or before it deletes its workloads.
pub fn restart_agents(lab: &mut Lab) -> Result<(), LabError> {
    lab.is_restart_due = false;
    let before = lab.until(lab.running_host(), "a leader", SETTLES, |status| status.consistent)?;
    lab.hosts.iter().for_each(|host| host.signal(libc::SIGTERM));
    lab.hosts.iter_mut().try_for_each(|host| host.wait_for_end())?;
    for host in 0..lab.hosts.len() {
        if lab.network.is_some() {
            lab.net().plug(host, true)?;
        }
        lab.start(host)?;
    }
    for (number, host) in lab.hosts.iter().enumerate() {
        wait_until(&format!("{} to return after all agents restarted", host.name), RETURN_WITHIN, || {
            let now = lab.status(number)?;
            has_returned(&before, &now).map_err(|missing| format!("{missing}: {}", now.brief()))
        })?;
    }
    Ok(())
}

fn has_returned(before: &Status, now: &Status) -> Result<(), String> {
    if !now.consistent {
        return Err("there is no leader".to_owned());
    }
    for name in before.nodes.iter().map(|node| &node.name) {
        if !now.node(name).is_some_and(|node| node.state == "alive" && node.agent == "up") {
            return Err(format!("{name} isn't back"));
        }
    }
    for earlier in &before.workloads {
        let workload = now.workloads.iter().find(|workload| workload.name == earlier.name);
        let wanted = earlier.healthy.min(earlier.desired);
        if workload.is_none_or(|workload| workload.healthy < wanted) {
            return Err(format!("{} had {wanted} healthy instances", earlier.name));
        }
    }
    // The ledger may not know yet that a process was lost.
    match now.processes().into_iter().find(|(pid, _)| !process::is_alive(*pid)) {
        Some((_, (workload, node))) => Err(format!("the process of {workload} on {node} is gone")),
        None => Ok(()),
    }
}
