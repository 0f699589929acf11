//! Operators' orders, in any order and as quick as people and scripts give them, are neither failures nor alerts.

use super::super::{
    harness::{Play, replicas, singleton},
    *,
};
use crate::ledger::{InstanceState, WorkloadSpec};
use proptest::{collection::vec, prelude::*};

const NODES: u64 = 4;

#[derive(Clone, Copy, Debug)]
enum Order {
    Apply { version: u8 },
    Stop,
    Start,
    Restart,
    Migrate { to: Option<u64> },
    Rollback,
    Drain(u64),
    Undrain(u64),
}

fn order() -> impl Strategy<Value = Order> {
    let node = || 1..=NODES;
    prop_oneof![
        (0..4_u8).prop_map(|version| Order::Apply { version }),
        Just(Order::Stop),
        Just(Order::Start),
        Just(Order::Restart),
        proptest::option::of(node()).prop_map(|to| Order::Migrate { to }),
        Just(Order::Rollback),
        node().prop_map(Order::Drain),
        node().prop_map(Order::Undrain),
    ]
}

/// `version` changes the command, and from 2 on the port as well, so that other nodes may be needed.
fn specs(version: u8) -> Vec<WorkloadSpec> {
    let changed = |mut spec: WorkloadSpec, port: u16| {
        spec.exec.command.push(version.to_string());
        spec.ports.insert("http".to_owned(), port + u16::from(version / 2));
        spec
    };
    vec![changed(singleton("db"), 5_432), changed(replicas("web", 3), 8_080)]
}

fn carry_out(play: &mut Play, order: Order) {
    let name = || "db".to_owned();
    let of_both = |play: &mut Play, body: fn(String) -> Body| {
        for name in ["db", "web"] {
            play.commit(body(name.to_owned()));
        }
    };
    match order {
        Order::Apply { version } => play.apply(specs(version)),
        Order::Stop => of_both(play, |name| Body::WorkloadStopped { name }),
        Order::Start => of_both(play, |name| Body::WorkloadStarted { name }),
        Order::Restart => of_both(play, |name| Body::WorkloadRestarted { name }),
        Order::Migrate { to } => {
            play.commit(Body::WorkloadMoved { name: name(), index: None, to: to.map(NodeId) });
        }
        Order::Rollback => {
            of_both(play, |name| Body::WorkloadRolledBack { name, to: None, failed: None });
        }
        Order::Drain(node) => drop(play.commit(Body::NodeDraining { node: NodeId(node) })),
        Order::Undrain(node) => drop(play.commit(Body::NodeUndrained { node: NodeId(node) })),
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    #[test]
    #[ignore = "takes long: run `.ci/run`, or add `-- --ignored`"]
    fn quick_orders_open_no_failure(orders in vec((order(), 0..700_u64), 1..14)) {
        let mut play = Play::new(&[""; NODES as usize]);
        play.channels(&["pager"]);
        play.apply(specs(0));
        for (order, pause) in orders {
            carry_out(&mut play, order);
            play.run(pause);
        }
        // No order is left that keeps anything from running.
        (1..=NODES).for_each(|node| carry_out(&mut play, Order::Undrain(node)));
        carry_out(&mut play, Order::Start);
        play.run(60_000);
        prop_assert!(play.ledger.failures.is_empty(), "{:#?}", play.trace);
        prop_assert_eq!(play.count("alert "), 0, "{:#?}", play.trace);
        for (name, workload) in &play.ledger.workloads {
            for index in workload.indexes() {
                let placement = workload.slots[&index].placement.as_ref();
                let runs = placement.is_some_and(|p| p.state == InstanceState::Running && !workload.is_outdated(p));
                prop_assert!(runs, "{} {}: {:#?}", name, index, play.trace);
            }
        }
    }
}
