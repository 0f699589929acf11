//! Scripts of workloads that run once on each node that may run them.

use super::super::{harness::Play, *};
use crate::{
    ledger::{Kind, WorkloadSpec},
    recovery::harness::replicas,
};

const MINUTES: u64 = 60_000;

fn logs(command: &str, require: &str) -> WorkloadSpec {
    let mut spec = WorkloadSpec { kind: Kind::Daemon, ..replicas("logs", 1) };
    spec.exec.command = vec![command.to_owned()];
    require.clone_into(&mut spec.placement.require);
    spec
}

/// The zones of the nodes where the daemon runs, and the version of each instance's command.
fn commands(play: &Play) -> BTreeMap<String, String> {
    let workload = &play.ledger.workloads["logs"];
    let placed = workload.slots.values().filter_map(|slot| slot.placement.as_ref());
    let command = |placement| workload.spec_of(placement).exec.command[0].clone();
    placed.map(|p| (play.ledger.nodes[&p.node].profile.zone.clone(), command(p))).collect()
}

fn run_by(zones: &[&str], command: &str) -> BTreeMap<String, String> {
    zones.iter().map(|zone| ((*zone).to_owned(), command.to_owned())).collect()
}

#[test]
fn nodes_that_are_excluded_lack_nothing() {
    let mut play = Play::new(&["a", "b", "c"]);
    play.channels(&["hook"]);
    play.apply(vec![logs("old", "zone != 'c'")]);
    play.run(MINUTES);
    assert_eq!(commands(&play), run_by(&["a", "b"], "old"));
    assert_eq!(play.count("alert"), 0, "{:?}", play.trace);
    assert_eq!(play.ledger.workloads["logs"].update, None, "the change is finished");
    assert_eq!(unplaceable(&RecoveryView { ledger: &play.ledger, live: &play.live }), []);
}

#[test]
fn a_daemon_leaves_the_nodes_that_a_change_excludes_unless_it_excludes_all() {
    let mut play = Play::new(&["a", "b", "c"]);
    play.channels(&["hook"]);
    play.apply(vec![logs("old", "")]);
    play.run(MINUTES);
    play.apply(vec![logs("new", "zone != 'c'")]);
    play.run(5 * MINUTES);
    assert_eq!(commands(&play), run_by(&["a", "b"], "new"));
    assert_eq!(play.count("alert"), 0, "{:?}", play.trace);
    play.apply(vec![logs("newer", "zone == 'elsewhere'")]);
    play.run(5 * MINUTES);
    assert_eq!(commands(&play), run_by(&["a", "b"], "new"));
    assert_eq!(play.count("alert UpdateRolledBack"), 1);
}

/// Its failures later on aren't due to the change.
#[test]
fn a_change_is_finished_although_a_sick_node_gets_it_later() {
    let mut play = Play::new(&["a", "b", "c"]);
    play.apply(vec![logs("old", "")]);
    play.run(MINUTES);
    play.live.heard.insert(NodeId(3), Heard::Sick);
    play.apply(vec![logs("new", "")]);
    play.run(5 * MINUTES);
    let mut expected = run_by(&["a", "b"], "new");
    expected.extend(run_by(&["c"], "old"));
    assert_eq!(commands(&play), expected);
    assert_eq!(play.ledger.workloads["logs"].update, None);
    play.live.heard.insert(NodeId(3), Heard::Alive);
    play.run(MINUTES);
    assert_eq!(commands(&play), run_by(&["a", "b", "c"], "new"));
}
