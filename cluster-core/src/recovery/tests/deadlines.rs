//! Scripts of nodes that don't receive their orders.

use super::super::{
    deadlines::{NEXT_NODE_AFTER, START_WITHIN, STOP_WITHIN},
    harness::{Play, replicas, singleton},
    *,
};
use crate::ledger::{AgentState, InstanceState, Scheduling};

fn ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).expect("short")
}

/// Seven nodes that each run `base`. Then the last one receives no news any more.
fn with_a_deaf_node() -> (Play, NodeId) {
    let mut play = Play::new(&[""; 7]);
    play.apply(vec![replicas("base", 7)]);
    play.run(1_000);
    let deaf = play.id("n7");
    play.deaf.insert(deaf);
    (play, deaf)
}

/// Places the workload on the deaf node: all others are suspect meanwhile.
fn place_on(play: &mut Play, deaf: NodeId, workload: &str) {
    let others: Vec<NodeId> = play.ledger.nodes.keys().copied().filter(|id| *id != deaf).collect();
    for other in &others {
        play.live.heard.insert(*other, Heard::Suspect);
    }
    play.apply(vec![singleton(workload)]);
    play.run(200);
    assert_eq!(play.node_of(workload, 0), Some(deaf));
    for other in others {
        play.live.heard.insert(other, Heard::Alive);
    }
}

#[test]
fn an_unconfirmed_start_moves_all_work_of_the_node() {
    let (mut play, deaf) = with_a_deaf_node();
    let epoch = play.ledger.nodes[&deaf].epoch;
    place_on(&mut play, deaf, "shop");
    play.run(ms(START_WITHIN) - 1_000);
    assert_eq!(play.ledger.nodes[&deaf].epoch, epoch, "it has time left");
    play.run(4_000);
    assert_eq!(play.ledger.nodes[&deaf].epoch, LeaseEpoch(0));
    let shop = play.ledger.slot("shop", 0).and_then(|slot| slot.placement.as_ref()).expect("placed");
    assert!(shop.node != deaf && shop.state == InstanceState::Running);
    assert!((0..7).all(|index| play.node_of("base", index).is_some_and(|node| node != deaf)));
    assert!(play.count("safe") == 1, "nothing moved before the old lease was over: {:?}", play.trace);
    let why = &play.ledger.nodes[&deaf].death.as_ref().expect("lost").evidence.sentences()[0];
    assert!(why.starts_with("n7 hasn't begun to start shop within 15 s"), "{why}");
}

#[test]
fn a_node_with_a_stalled_agent_keeps_its_work_despite_an_unconfirmed_start() {
    let (mut play, deaf) = with_a_deaf_node();
    let epoch = play.ledger.nodes[&deaf].epoch;
    place_on(&mut play, deaf, "shop");
    play.agent_is("n7", AgentState::Stalled);
    play.run(50_000);
    assert_eq!(play.ledger.nodes[&deaf].epoch, epoch, "agent_timeout decides");
}

#[test]
fn a_serving_node_keeps_its_lease_if_no_other_could_take_its_work() {
    let (mut play, deaf) = with_a_deaf_node();
    let epoch = play.ledger.nodes[&deaf].epoch;
    place_on(&mut play, deaf, "shop");
    let others: Vec<NodeId> = play.ledger.nodes.keys().copied().filter(|id| *id != deaf).collect();
    play.live.heard.extend(others.into_iter().map(|id| (id, Heard::Sick)));
    play.run(60_000);
    assert_eq!(play.ledger.nodes[&deaf].epoch, epoch);
}

#[test]
fn leases_are_revoked_one_by_one_when_many_nodes_receive_nothing() {
    let mut play = Play::new(&[""; 7]);
    let deaf = ["n6", "n7"].map(|name| play.id(name));
    play.deaf.extend(deaf);
    for other in 1..6 {
        play.live.heard.insert(NodeId(other), Heard::Suspect);
    }
    play.apply(vec![replicas("web", 2)]);
    play.run(200);
    for other in 1..6 {
        play.live.heard.insert(NodeId(other), Heard::Alive);
    }
    let lost = |play: &Play| deaf.iter().filter(|id| play.ledger.nodes[id].epoch == LeaseEpoch(0)).count();
    play.run(ms(START_WITHIN) + 100);
    assert_eq!(lost(&play), 1);
    play.run(ms(NEXT_NODE_AFTER) - 1_000);
    assert_eq!(lost(&play), 1);
    play.run(2_000);
    assert_eq!(lost(&play), 2);
}

#[test]
fn an_unconfirmed_stop_on_a_stuck_node_ends_its_lease() {
    let (mut play, deaf) = with_a_deaf_node();
    let sick = Sickness { why: "it hears no news of the ledger".into(), stuck: true };
    play.live.heard.insert(deaf, Heard::Sick);
    play.live.sick.insert(deaf, sick);
    play.run(60_000);
    assert!(play.ledger.placements_on(deaf).next().is_some(), "it has no order to confirm");
    play.commit(Body::NodeDraining { node: deaf });
    play.run(ms(STOP_WITHIN) + play.ledger.workloads["base"].spec.planned_stop_ms() + 5_000);
    assert_eq!(play.ledger.nodes[&deaf].scheduling, Scheduling::Drained);
    assert!((0..7).all(|index| play.node_of("base", index).is_some_and(|node| node != deaf)));
}

#[test]
fn a_node_that_receives_its_orders_may_take_long_to_stop() {
    let (mut play, deaf) = with_a_deaf_node();
    let epoch = play.ledger.nodes[&deaf].epoch;
    play.commit(Body::NodeDraining { node: deaf });
    play.run(120_000);
    assert_eq!(play.ledger.nodes[&deaf].epoch, epoch);
}

#[test]
fn a_node_that_the_leader_does_not_hear_is_the_last_choice() {
    let mut play = Play::new(&["", "", ""]);
    play.live.silent.extend([NodeId(1), NodeId(2)]);
    play.apply(vec![replicas("web", 3)]);
    play.run(500);
    assert!((0..3).all(|index| play.node_of("web", index) == Some(NodeId(3))));
}
