//! The ledger after `raft recover`: what starts at once, and what waits for the confirmation that lost nodes are off.

use crate::{ids::ClusterId, ledger::tests::*};

const OLD: ClusterId = ClusterId(1);
const NEW: ClusterId = ClusterId(2);

/// A cluster of n1, n2 and n3, in which n1 runs `db`, n2 runs `mail`, and n2 and n3 run one replica of `web` each.
fn cluster() -> Script {
    let mut script = Script::new();
    let settings = Settings { voters: 3, ..Settings::default() };
    script.ok(Body::Founded { cluster: OLD, name: "shop".to_owned(), settings });
    for node in ["n1", "n2", "n3"] {
        script.ok(node_up(node, 1, None));
    }
    script.run_singleton("db", "n1");
    script.run_singleton("mail", "n2");
    let mut web = replicas("web", 2);
    web.recovery.keep_on_isolation = false;
    script.apply(web);
    script.place("web", 0, "n2");
    script.place("web", 1, "n3");
    script
}

/// `raft recover` on n1, without n2 and n3. Its agent then asks for a new lease.
fn recover(script: &mut Script, off: &[&str]) -> Vec<LeaseEpoch> {
    let lost = vec![script.death("n2"), script.death("n3")];
    let epochs = lost.iter().map(|death| death.epoch).collect();
    let off = off.iter().map(|node| id(node)).collect();
    script.ok(Body::Recovered { lost_minority: false, cluster: NEW, node: id("n1"), lost, off });
    script.ok(node_up("n1", 1, None));
    epochs
}

fn blocking(script: &Script) -> LeaseEpoch {
    script.slot("mail", 0).waits_for.expect("it is blocked")
}

#[test]
fn the_cluster_gets_a_new_id_and_the_lost_nodes_are_dead() {
    let mut script = cluster();
    recover(&mut script, &["n2", "n3"]);
    let ledger = &script.ledger;
    assert_eq!(ledger.cluster.as_ref().unwrap().id, NEW);
    assert_eq!(["n1", "n2", "n3"].map(|n| script.node(n).state == NodeState::Dead), [false, true, true]);
    let past = ledger.recovery_from(OLD).unwrap();
    assert_eq!((past.on.as_str(), &past.lost), ("n1", &[id("n2"), id("n3")].into()));
    assert_eq!(ledger.recovery_from(NEW), None);
    assert_eq!(["n1", "n2", "n9"].map(|node| ledger.is_left_behind(id(node), OLD)), [false, true, true]);
    let event = ledger.events.iter().find(|event| event.subject == "shop").unwrap();
    assert_eq!(event.summary, "the cluster was recovered on n1, without n2 n3");
    assert_eq!(event.fields["actor"], "local");
    let next = script.ledger.generation.next();
    assert!(Generation::floor(1) > next);
}

#[test]
fn if_all_lost_nodes_are_off_singletons_wait_only_until_the_last_lease_is_over() {
    let mut script = cluster();
    let ended = script.instance_report("db", 0, Report::Ended { exit: None });
    recover(&mut script, &["n2", "n3"]);
    // n1 ran `db` until its lease expired. A lost voter may have issued higher generations since.
    script.ok(ended);
    script.place("web", 0, "n1");
    assert_eq!(script.refused(script.placed("mail", 0, "n1")), "NOT_SAFE");
    let epoch = blocking(&script);
    script.mark_safe(epoch);
    for name in ["db", "mail"] {
        assert!(script.place(name, 0, "n1") >= Generation::floor(1));
    }
}

#[test]
fn no_singleton_starts_until_all_lost_nodes_are_accounted_for() {
    let mut script = cluster();
    let ended = script.instance_report("db", 0, Report::Ended { exit: None });
    let epochs = recover(&mut script, &["n2"]);
    script.mark_safe(epochs[1]);
    script.place("web", 0, "n1");
    script.place("web", 1, "n1");
    // n3 may have taken over `db`, although n1 ran it.
    assert!(script.slot("db", 0).placement.is_none());
    script.ok(ended);
    let epoch = blocking(&script);
    for name in ["db", "mail"] {
        assert_eq!(script.refused(script.placed(name, 0, "n1")), "NOT_SAFE");
    }
    assert_eq!(script.refused(Body::EpochSafe { epoch, promises: vec![] }), "NOT_CONFIRMED");
    let removal = Body::NodeRemoved { node: id("n3"), epoch: LeaseEpoch(0) };
    assert_eq!(script.refused(removal), "NOT_CONFIRMED");
    for node in ["n2", "n3"] {
        script.open_failure(Subject::Node(id(node)));
    }
    let in_two_days = WallTime(script.now_ms + 2 * 86_400_000);
    assert_eq!(script.ledger.forgettable(in_two_days).collect::<Vec<_>>(), [id("n2")]);

    // n3 has joined the recovered cluster.
    script.ok(node_up("n3", 1, None));
    assert!(script.ledger.unconfirmed_nodes().is_empty());
    assert_eq!(script.refused(script.placed("db", 0, "n1")), "NOT_SAFE");
    script.mark_safe(epoch);
    script.place("db", 0, "n1");
    script.place("mail", 0, "n3");
}

#[test]
fn a_singleton_that_is_deleted_and_applied_again_still_waits_and_a_new_one_doesnt() {
    let mut script = cluster();
    recover(&mut script, &[]).iter().for_each(|epoch| script.mark_safe(*epoch));
    script.ok(Body::WorkloadDeleted { name: "mail".to_owned() });
    script.apply(singleton("mail"));
    assert_eq!(script.refused(script.placed("mail", 0, "n1")), "NOT_SAFE");
    script.apply(singleton("new"));
    script.place("new", 0, "n1");
}

#[test]
fn a_later_confirmation_counts_as_well() {
    let mut script = cluster();
    let epochs = recover(&mut script, &[]);
    for (node, epoch) in ["n2", "n3"].into_iter().zip(epochs) {
        assert_eq!(
            script.refused(Body::EpochSafe { epoch: blocking(&script), promises: vec![] }),
            "NOT_CONFIRMED"
        );
        script.ok(Body::NodeConfirmedOff { node: id(node), epoch, by: "ann".to_owned(), evidence: vec![] });
    }
    let epoch = blocking(&script);
    script.mark_safe(epoch);
    script.place("mail", 0, "n1");
}

#[test]
fn a_node_that_was_dead_before_must_be_accounted_for_as_well() {
    let mut script = cluster();
    let epoch = script.declare_dead("n3");
    script.mark_safe(epoch);
    recover(&mut script, &["n2"]);
    assert_eq!(script.ledger.unconfirmed_nodes(), [id("n3")].into());
}

#[test]
fn the_lost_nodes_dont_engage_the_circuit_breaker() {
    let mut script = Script::with(&["n1", "n2", "n3", "n4", "n5"]);
    let settings = Settings { voters: 5, ..Settings::default() };
    script.ok(Body::Founded { cluster: OLD, name: "shop".to_owned(), settings });
    let lost: Vec<Death> = ["n2", "n3", "n4", "n5"].iter().map(|node| script.death(node)).collect();
    let mut by_itself = Script { ledger: script.ledger.clone(), ..Script::new() };
    by_itself.index = script.index;
    by_itself.ok(Body::NodesDead { deaths: lost.clone() });
    assert!(crate::recovery::circuit_breaker::state(&by_itself.ledger).engaged);
    script.ok(Body::Recovered { lost_minority: false, cluster: NEW, node: id("n1"), lost, off: vec![] });
    assert!(!crate::recovery::circuit_breaker::state(&script.ledger).engaged);
}

#[test]
fn the_loss_of_a_minority_ends_nothing_on_the_other_nodes() {
    let mut script = cluster();
    let (before, lost) = (script.placement("db", 0).clone(), vec![script.death("n2")]);
    script.ok(Body::Recovered {
        lost_minority: true,
        cluster: NEW,
        node: id("n1"),
        lost,
        off: vec![id("n2")],
    });
    assert_eq!((script.placement("db", 0), script.epoch("n1")), (&before, before.epoch));
    let epoch = blocking(&script);
    script.mark_safe(epoch);
    script.place("mail", 0, "n1");
}
