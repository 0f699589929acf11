//! Fails a dry run or a restart if the ledger shows that no host can run a workload.
//!
//! Only lasting causes count. A host that is down, drained, full or not yet examined may run the workload later.

use crate::errors;
use cluster_core::{
    ledger::{Kind, Ledger, Node, NodeState, Role, WorkloadSpec},
    recovery::{placement::needs, places::fulfils},
    text::{Text, catalogue::abilities},
};
use holdfast_proto::v1;
use std::collections::BTreeMap;
use tonic::{Code, Status};

/// The most causes that are named, and the most nodes for each.
const NAMED: usize = 10;

/// Sets `cannot_start`, and adds a note for each cause.
pub fn check(ledger: &Ledger, change: &mut v1::PlannedChange) {
    let Some(workload) = ledger.workloads.get(&change.workload).filter(|workload| !workload.stopped) else {
        return;
    };
    let spec = &workload.spec;
    let Some(by_cause) = unable_hosts(ledger, spec) else { return };
    // A daemon that selects no node misses no instance.
    change.cannot_start = !by_cause.is_empty() || spec.kind != Kind::Daemon;
    for (cause, mut nodes) in by_cause.into_iter().take(NAMED) {
        nodes.sort_unstable();
        if nodes.len() > NAMED {
            nodes.truncate(NAMED);
            nodes.push("…");
        }
        change.notes.push(format!("error: on {}: {cause}", nodes.join(", ")));
    }
}

/// Refuses to stop instances that no host could start again.
pub fn check_restart(ledger: &Ledger, name: &str) -> Result<(), Status> {
    let placed = ledger.workloads.get(name).filter(|workload| workload.placed().next().is_some());
    let unable = placed.and_then(|workload| unable_hosts(ledger, &workload.spec));
    let Some(cause) = unable.and_then(|by_cause| by_cause.into_keys().next()) else { return Ok(()) };
    let text = format!("workload {name} wasn't restarted, because no host could start it again: {cause}");
    Err(errors::status(Code::FailedPrecondition, "NO_ABLE_HOST", text))
}

/// The names of the hosts that the workload selects, by why they can't run it. `None` if one of them may be able to.
fn unable_hosts<'l>(ledger: &'l Ledger, spec: &WorkloadSpec) -> Option<BTreeMap<Text, Vec<&'l str>>> {
    let members = ledger
        .nodes
        .values()
        .filter(|node| node.state != NodeState::Left && node.profile.role == Role::Member);
    let mut by_cause: BTreeMap<Text, Vec<&str>> = BTreeMap::new();
    for node in members.filter(|node| fulfils(&spec.placement.require, node)) {
        by_cause.entry(why_unable(spec, node)?).or_default().push(&node.profile.name);
    }
    Some(by_cause)
}

/// Why the node couldn't run the workload even if it ran nothing else.
pub fn why_unable(spec: &WorkloadSpec, node: &Node) -> Option<Text> {
    let (profile, asked) = (&node.profile, &spec.resources);
    // PostgreSQL is often installed just before a dry run, so the hosts are asked for it directly.
    let mut needs = needs(spec).into_iter().filter(|need| !need.starts_with("postgresql"));
    if let Some(cause) = needs.find_map(|need| profile.lacks.get(&need)) {
        Some(cause.clone())
    } else if profile.cpu_millis != 0 && profile.cpu_millis < asked.cpu_millis {
        Some(abilities::TOO_FEW_CPUS.text())
    } else if profile.memory_bytes != 0 && profile.memory_bytes < asked.memory_bytes {
        Some(abilities::TOO_LITTLE_MEMORY.text())
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workload::plan::dry_run;
    use cluster_core::{ledger::Driver, recovery::placement::LEASE_ABILITY, weakness::Weakness};
    use holdfast_node::testing::{TestCluster, singleton};

    fn planned(stage: &TestCluster, spec: &WorkloadSpec) -> v1::PlannedChange {
        dry_run(&stage.ledger, &stage.live, "test", vec![spec.clone()], None).unwrap().remove(0)
    }

    fn lack(stage: &mut TestCluster, hosts: usize, key: &str) {
        for node in stage.ledger.nodes.values_mut().take(hosts) {
            node.profile.lacks.insert(key.to_owned(), "it is missing".into());
        }
    }

    #[test]
    fn an_instance_that_could_not_start_again_is_not_restarted() {
        let mut stage = TestCluster::healthy();
        let name = stage.ledger.workloads.keys().next().unwrap().clone();
        for (unable, is_refused) in [(2, false), (3, true)] {
            lack(&mut stage, unable, LEASE_ABILITY);
            assert_eq!(check_restart(&stage.ledger, &name).is_err(), is_refused);
        }
    }

    #[test]
    fn a_dry_run_fails_only_if_every_host_is_known_to_be_unable() {
        for kind in [Kind::Singleton, Kind::Daemon] {
            let driver = Driver::of_unit("web.service".into());
            let unit = WorkloadSpec { driver, ..WorkloadSpec::new("web", kind, &[]) };
            let mut stage = TestCluster::founded();
            lack(&mut stage, 3, &Weakness::Pause.key());
            assert!(!planned(&stage, &unit).cannot_start, "a weakness doesn't prevent a start");
            lack(&mut stage, 2, "systemd");
            stage.die(3);
            assert!(!planned(&stage, &unit).cannot_start, "n3 may return");
            lack(&mut stage, 3, "systemd");
            let change = planned(&stage, &unit);
            assert!(change.cannot_start);
            assert_eq!(change.notes, ["error: on n1, n2, n3: it is missing"]);
        }
    }

    #[test]
    fn a_dry_run_fails_if_no_host_is_large_enough_or_selected() {
        let (mut stage, mut large, mut picky) = (TestCluster::founded(), singleton("db"), singleton("db"));
        large.resources.memory_bytes = 2 << 30;
        for (memory_bytes, fails) in [(0, false), (1 << 30, true), (2 << 30, false)] {
            stage.ledger.nodes.values_mut().for_each(|node| node.profile.memory_bytes = memory_bytes);
            assert_eq!(planned(&stage, &large).cannot_start, fails, "{memory_bytes}");
        }
        picky.placement.require = "name == 'n9'".into();
        assert!(planned(&stage, &picky).cannot_start);
        picky.kind = Kind::Daemon;
        assert!(!planned(&stage, &picky).cannot_start);
    }
}
