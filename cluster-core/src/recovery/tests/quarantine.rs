//! Scripts of nodes that are held back from work: nodes that die repeatedly, and nodes that report themselves sick.

use super::super::{
    harness::{Play, replicas, singleton},
    quarantine::{SICK_AFTER, STEADY_AFTER},
    *,
};
use crate::{ledger::Scheduling, text::ToText};

const MINUTE: u64 = 60_000;

fn scheduling(play: &Play, name: &str) -> Scheduling {
    play.ledger.nodes[&play.id(name)].scheduling
}

/// `name` is lost and returns a minute later, `times` times.
fn flap(play: &mut Play, name: &str, times: usize) {
    for _ in 0..times {
        play.lose(&[name]);
        play.run(MINUTE);
        play.return_of(name);
        play.run(MINUTE);
    }
}

fn shop() -> Play {
    let mut play = Play::new(&[""; 4]);
    play.tick = 100;
    play
}

#[test]
fn a_node_that_dies_repeatedly_gets_no_work_until_it_was_healthy_for_a_while() {
    let mut play = shop();
    flap(&mut play, "n4", 2);
    assert_eq!(scheduling(&play, "n4"), Scheduling::Eligible, "two losses are tolerated");
    flap(&mut play, "n4", 1);
    assert_eq!(scheduling(&play, "n4"), Scheduling::Quarantined);
    let why = play.ledger.nodes[&play.id("n4")].held_back.clone().expect("held back").evidence;
    assert_eq!(why[0], "it was lost 3 times within 10 min");
    play.apply(vec![replicas("web", 4)]);
    play.run(MINUTE);
    assert!((0..4).all(|index| play.where_is("web", index) != "n4"));

    let quarantine = u64::try_from(STEADY_AFTER.as_millis()).expect("short");
    play.run(quarantine - 3 * MINUTE);
    assert_eq!(scheduling(&play, "n4"), Scheduling::Quarantined);
    play.run(2 * MINUTE);
    assert_eq!(scheduling(&play, "n4"), Scheduling::Eligible);
    flap(&mut play, "n4", 2);
    assert_eq!(scheduling(&play, "n4"), Scheduling::Eligible, "losses before the quarantine are forgotten");
}

#[test]
fn a_dead_node_is_quarantined_before_it_returns() {
    let mut play = shop();
    flap(&mut play, "n4", 2);
    play.lose(&["n4"]);
    play.run(1_000);
    assert_eq!(scheduling(&play, "n4"), Scheduling::Quarantined, "while it is dead");
}

#[test]
fn deaths_far_apart_quarantine_nobody() {
    let mut play = shop();
    for _ in 0..4 {
        flap(&mut play, "n4", 1);
        play.run(4 * MINUTE);
    }
    assert_eq!(scheduling(&play, "n4"), Scheduling::Eligible);
}

#[test]
fn an_undrain_ends_the_quarantine() {
    let mut play = shop();
    flap(&mut play, "n4", 3);
    let node = play.id("n4");
    play.commit(Body::NodeUndrained { node });
    play.run(MINUTE);
    assert_eq!(scheduling(&play, "n4"), Scheduling::Eligible);
}

#[test]
fn a_break_restarts_the_healthy_time() {
    let mut play = shop();
    flap(&mut play, "n4", 3);
    play.run(7 * MINUTE);
    play.agent_is("n4", crate::ledger::AgentState::Gone);
    play.run(1_000);
    play.agent_is("n4", crate::ledger::AgentState::Up);
    play.run(8 * MINUTE);
    assert_eq!(scheduling(&play, "n4"), Scheduling::Quarantined);
    play.run(3 * MINUTE);
    assert_eq!(scheduling(&play, "n4"), Scheduling::Eligible);
}

#[test]
fn a_sick_node_keeps_its_work_and_gets_no_more() {
    let mut play = Play::new(&["", ""]);
    play.apply(vec![singleton("counter")]);
    play.run(300);
    let host = play.node_of("counter", 0).expect("placed");
    play.live.heard.insert(host, Heard::Sick);
    play.apply(vec![replicas("web", 4)]);
    play.run(MINUTE);
    assert_eq!(play.node_of("counter", 0), Some(host));
    assert!((0..4).all(|index| play.node_of("web", index) != Some(host)));
    let other = play.ledger.nodes.keys().find(|n| **n != host).copied().expect("another");
    play.live.heard.insert(other, Heard::Sick);
    play.apply(vec![singleton("late")]);
    play.run(300);
    let found = unplaceable(&RecoveryView { ledger: &play.ledger, live: &play.live });
    assert_eq!(found[0].why.to_text(), "no node can run it: 2 sick");
}

#[test]
fn with_drain_when_sick_a_sick_node_is_drained_and_released() {
    let mut play = Play::new(&["", ""]);
    play.ledger.cluster.as_mut().expect("founded").settings.drain_when_sick = true;
    play.apply(vec![singleton("counter")]);
    play.run(300);
    let host = play.node_of("counter", 0).expect("placed");
    let name = play.name(host);
    play.live.heard.insert(host, Heard::Sick);
    play.run(u64::try_from(SICK_AFTER.as_millis()).expect("short") - 100);
    play.live.heard.insert(host, Heard::Alive);
    play.run(2_000);
    assert_eq!(scheduling(&play, &name), Scheduling::Eligible, "it was sick only briefly");
    play.live.heard.insert(host, Heard::Sick);
    play.run(10_000);
    assert_eq!(scheduling(&play, &name), Scheduling::Drained);
    assert_ne!(play.node_of("counter", 0), Some(host));
    play.tick = 100;
    play.live.heard.insert(host, Heard::Alive);
    play.run(11 * MINUTE);
    assert_eq!(scheduling(&play, &name), Scheduling::Eligible);
}

#[test]
fn a_node_that_cannot_prove_an_end_is_not_drained() {
    let mut play = Play::new(&["", ""]);
    play.ledger.cluster.as_mut().expect("founded").settings.drain_when_sick = true;
    play.apply(vec![singleton("counter")]);
    play.run(300);
    let host = play.node_of("counter", 0).expect("placed");
    play.live.heard.insert(host, Heard::Sick);
    play.live.sick.insert(host, Sickness { why: "its disk hangs".into(), stuck: true });
    play.run(MINUTE);
    assert_eq!(play.node_of("counter", 0), Some(host));
    assert_eq!(scheduling(&play, &play.name(host)), Scheduling::Eligible);
}

#[test]
fn no_more_than_half_of_the_nodes_are_held_back() {
    let mut play = shop();
    play.ledger.cluster.as_mut().expect("founded").settings.drain_when_sick = true;
    play.apply(vec![replicas("web", 4)]);
    play.run(300);
    let all: Vec<_> = play.ledger.nodes.keys().copied().collect();
    play.live.heard.extend(all.iter().map(|node| (*node, Heard::Sick)));
    play.run(MINUTE);
    let held_back = |play: &Play| play.ledger.nodes.values().filter(|n| n.held_back.is_some()).count();
    assert_eq!(held_back(&play), 0, "no other node could take the work");
    play.live.heard.insert(all[0], Heard::Alive);
    play.run(MINUTE);
    assert_eq!(held_back(&play), 2);
}

#[test]
fn the_only_node_that_may_take_work_is_not_quarantined() {
    let mut play = Play::new(&["", "", ""]);
    play.apply(vec![singleton("counter")]);
    play.run(300);
    for node in [NodeId(2), NodeId(3)] {
        play.commit(Body::NodeDraining { node });
    }
    for _ in 0..4 {
        play.lose(&["n1"]);
        play.run(5_000);
        play.return_of("n1");
        play.run(5_000);
    }
    assert_eq!(play.where_is("counter", 0), "n1");
    play.commit(Body::NodeUndrained { node: NodeId(2) });
    play.run(5_000);
    assert!(play.ledger.nodes[&NodeId(1)].held_back.is_none(), "its losses are from before");
    play.lose(&["n1"]);
    play.run(5_000);
    play.return_of("n1");
    play.run(5_000);
    assert!(play.ledger.nodes[&NodeId(1)].held_back.is_some(), "another node may take work now");
    play.commit(Body::NodeDraining { node: NodeId(2) });
    play.run(15_000);
    assert!(play.ledger.nodes[&NodeId(1)].held_back.is_none(), "it is the only one again");
}

#[test]
fn a_node_whose_agent_is_down_keeps_its_work_and_gets_no_more() {
    let mut play = Play::new(&["", ""]);
    play.apply(vec![singleton("counter")]);
    play.run(300);
    let host = play.node_of("counter", 0).expect("placed");
    play.agent_is(&play.name(host), crate::ledger::AgentState::Gone);
    play.apply(vec![replicas("web", 4)]);
    play.run(30_000);
    assert_eq!((play.count("placed counter"), play.node_of("counter", 0)), (1, Some(host)));
    assert!((0..4).all(|index| play.node_of("web", index) != Some(host)));
}

#[test]
fn a_manual_drain_is_not_undone_by_the_leader() {
    let mut play = shop();
    let node = play.id("n4");
    play.commit(Body::NodeDraining { node });
    play.run(20 * MINUTE);
    assert_eq!(scheduling(&play, "n4"), Scheduling::Drained);
}

/// Four nodes, of which only n3 and n4 may run `db`.
fn with_two_database_hosts() -> Play {
    let mut play = Play::new(&["a", "a", "db", "db"]);
    play.tick = 100;
    let mut spec = singleton("db");
    spec.placement.require = "zone == 'db'".to_owned();
    play.apply(vec![spec]);
    play.run(1_000);
    play
}

#[test]
fn the_last_node_that_may_run_a_workload_is_not_quarantined() {
    let mut play = with_two_database_hosts();
    flap(&mut play, "n4", 3);
    flap(&mut play, "n3", 3);
    assert_eq!(scheduling(&play, "n4"), Scheduling::Eligible, "it was released when n3 was lost");
    assert_eq!(scheduling(&play, "n3"), Scheduling::Quarantined);
    flap(&mut play, "n1", 1);
    assert_eq!(play.where_is("db", 0), "n4");

    let mut play = with_two_database_hosts();
    play.commit(Body::NodeDraining { node: NodeId(3) });
    flap(&mut play, "n4", 4);
    assert_eq!((scheduling(&play, "n4"), play.where_is("db", 0)), (Scheduling::Eligible, "n4".to_owned()));
    play.commit(Body::WorkloadStopped { name: "db".to_owned() });
    flap(&mut play, "n4", 1);
    assert_eq!(scheduling(&play, "n4"), Scheduling::Quarantined, "a stopped workload needs no node");
    play.commit(Body::WorkloadStarted { name: "db".to_owned() });
    play.run(1_000);
    assert_eq!(play.where_is("db", 0), "n4");
    assert!(play.ledger.nodes[&NodeId(4)].repeated_losses(play.ledger.clock).is_some(), "for the status");
}

#[test]
fn a_node_that_cannot_enforce_leases_keeps_its_singleton_and_gets_no_other() {
    let mut play = shop();
    play.apply(vec![singleton("old")]);
    play.run(1_000);
    let host = play.where_is("old", 0);
    for node in [1, 2, 3, 4].map(NodeId) {
        let lacks = &mut play.ledger.nodes.get_mut(&node).expect("listed").profile.lacks;
        lacks.insert(crate::recovery::placement::LEASE_ABILITY.to_owned(), "no namespaces".into());
    }
    let (mut changed, mut pool) = (singleton("old"), singleton("pool"));
    changed.exec.command.push("--new".to_owned());
    pool.kind = crate::ledger::Kind::Replicas;
    pool.recovery.keep_on_isolation = true;
    play.apply(vec![changed, singleton("new"), pool]);
    play.run(5_000);
    let placed = |name: &str| play.ledger.workloads[name].placed().count();
    assert_eq!((play.where_is("old", 0), placed("new"), placed("pool")), (host, 0, 1));
}

#[test]
fn what_other_nodes_lack_makes_a_node_the_last_one() {
    let mut play = shop();
    for node in [1, 2, 3].map(NodeId) {
        let lacks = &mut play.ledger.nodes.get_mut(&node).expect("listed").profile.lacks;
        lacks.insert("limits:tasks".to_owned(), "it has no such controller".into());
    }
    let mut spec = singleton("db");
    spec.resources.tasks = 100;
    play.apply(vec![spec]);
    flap(&mut play, "n4", 3);
    assert_eq!((scheduling(&play, "n4"), play.where_is("db", 0)), (Scheduling::Eligible, "n4".to_owned()));
}

#[test]
fn the_node_with_the_newest_data_is_not_quarantined() {
    let (mut play, host) = super::newest_data::database(super::data::with_data());
    play.tick = 100;
    flap(&mut play, &host, 4);
    assert_eq!((scheduling(&play, &host), play.where_is("db", 0)), (Scheduling::Eligible, host));
}

#[test]
fn an_undrain_quarantines_no_other_node_for_old_losses() {
    let mut play = Play::new(&[""; 3]);
    play.tick = 100;
    flap(&mut play, "n3", 3);
    flap(&mut play, "n2", 2);
    play.lose(&["n2"]);
    play.run(1_000);
    assert_eq!(scheduling(&play, "n2"), Scheduling::Eligible, "only one of three is held back");
    play.commit(Body::NodeUndrained { node: NodeId(3) });
    play.run(1_000);
    play.return_of("n2");
    play.run(MINUTE);
    play.new_leader();
    play.run(MINUTE);
    assert_eq!([scheduling(&play, "n2"), scheduling(&play, "n3")], [Scheduling::Eligible; 2]);
    flap(&mut play, "n2", 1);
    assert_eq!(scheduling(&play, "n2"), Scheduling::Quarantined, "a further loss counts");
}

#[test]
fn the_last_node_that_may_run_a_workload_is_not_drained_when_sick() {
    let mut play = with_two_database_hosts();
    play.ledger.cluster.as_mut().expect("founded").settings.drain_when_sick = true;
    play.commit(Body::NodeDraining { node: NodeId(3) });
    play.run(10_000);
    play.live.heard.insert(NodeId(4), Heard::Sick);
    play.run(MINUTE);
    assert_eq!((scheduling(&play, "n4"), play.where_is("db", 0)), (Scheduling::Eligible, "n4".to_owned()));
}
