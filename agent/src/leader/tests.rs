//! Tests that the leader decides quickly in a large cluster. Otherwise it would stop leading.

use cluster_core::{
    ids::NodeId,
    ledger::{Body, Kind, WorkloadSpec},
    recovery::{Heard, Input, LiveView, Recovery, RecoveryView},
    time::Instant,
};
use holdfast_node::testing::{TestCluster, node_up, singleton};
use rustix::time::{ClockId, clock_gettime};

#[test]
fn a_change_of_a_daemon_on_many_nodes_takes_little_time() {
    const NODES: u64 = 1_000;
    let mut stage = TestCluster::founded();
    (4..=NODES).for_each(|id| drop(stage.play(node_up(id, 1))));
    let apply = |stage: &mut TestCluster, command: &str| {
        let mut spec = WorkloadSpec { kind: Kind::Daemon, ..singleton("logs") };
        spec.exec.command = vec![command.to_owned()];
        stage.play(Body::WorkloadsApplied { specs: vec![spec], if_version: None });
    };
    apply(&mut stage, "old");
    let slots = stage.ledger.workloads["logs"].slots.iter();
    let places: Vec<(u32, NodeId)> = slots.filter_map(|(index, slot)| Some((*index, slot.pinned?))).collect();
    places.iter().for_each(|(index, node)| stage.place_at("logs", *index, node.0));
    apply(&mut stage, "new");

    let heard = places.iter().map(|(_, node)| (*node, Heard::Alive)).collect();
    let live = LiveView { heard, ..LiveView::default() };
    let view = RecoveryView { ledger: &stage.ledger, live: &live };
    let (mut recovery, mut effects) = (Recovery::new(), Vec::new());
    let used = || {
        let time = clock_gettime(ClockId::ThreadCPUTime);
        time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
    };
    let before = used();
    recovery.step(Instant::from_millis(1_000), &view, Input::Tick, &mut effects);
    let took = used() - before;
    assert!(!effects.is_empty(), "the first instance is replaced");
    // An optimised build takes a tenth of this time.
    assert!(took < 3.0, "{took} s");
}

#[test]
fn an_entry_is_named_in_the_log_without_its_content() {
    assert_eq!(super::name_of(&node_up(4, 1)), "NodeUp");
    assert_eq!(super::name_of(&Body::LeaderElected { node: NodeId(1) }), "LeaderElected");
}
