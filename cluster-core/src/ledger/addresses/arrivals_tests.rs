//! Which replica owns an address that a call moves.

use crate::{
    ledger::tests::{arrivals::*, *},
    recovery::reservations,
};

/// Three replicas on n1 to n3, which follow each other in this order.
fn web() -> Script {
    let mut script = Script::with(&["n1", "n2", "n3"]);
    script.apply(routed(replicas("web", 3)));
    for (index, node) in [(0, "n1"), (1, "n2"), (2, "n3")] {
        script.place("web", index, node);
        script.report_running("web", index);
    }
    script
}

fn owner(script: &Script) -> String {
    script.ledger.node_name(script.ledger.address_owner(&script.ledger.workloads["web"], IP).unwrap())
}

#[test]
fn hosts_whose_calls_fail_take_turns_and_the_one_that_succeeds_stays() {
    let mut script = web();
    for (index, next) in [(0, "n2"), (1, "n3"), (2, "n1"), (0, "n2")] {
        script.ok(report(&script.ledger, index, giving_way()));
        script.ok(report(&script.ledger, index, pending()));
        assert_eq!(owner(&script), next);
    }
    for arrival in [arrived(), pending()] {
        script.ok(report(&script.ledger, 1, arrival));
        assert_eq!(owner(&script), "n2");
    }
}

#[test]
fn a_host_without_the_permission_is_passed_over_but_loses_no_address() {
    let mut script = web();
    script.ok(report(&script.ledger, 0, arrived()));
    for node in ["n1", "n2"] {
        script.ok(reservations::report(id(node), "web", Concern::AddressDenied));
    }
    assert_eq!(owner(&script), "n1");
    script.ok(Body::NodeDraining { node: id("n1") });
    assert_eq!(owner(&script), "n3");
}

#[test]
fn a_move_is_an_outage_only_once_the_old_owner_is_gone() {
    let mut script = web();
    script.ok(report(&script.ledger, 0, arrived()));
    script.ok(Body::NodeDraining { node: id("n1") });
    script.ok(report(&script.ledger, 1, pending()));
    assert_eq!(script.ledger.workloads["web"].address_waits.since, None);
    script.declare_dead("n1");
    assert!(script.ledger.workloads["web"].address_waits.since.is_some());
    script.ok(Body::WorkloadStopped { name: "web".to_owned() });
    assert_eq!(script.ledger.workloads["web"].address_waits.since, None);
}

#[test]
fn the_wait_begins_when_the_lost_owner_was_last_seen() {
    let mut script = web();
    script.ok(report(&script.ledger, 0, arrived()));
    script.declare_dead("n1");
    script.now_ms += 5_000;
    script.ok(report(&script.ledger, 1, pending()));
    let last_seen_at = script.node("n1").death.as_ref().unwrap().last_seen_at;
    assert_eq!(script.ledger.workloads["web"].address_waits.since, Some(last_seen_at));
}

#[test]
fn after_a_failed_call_the_address_returns_to_where_it_still_leads() {
    let mut script = web();
    script.ok(report(&script.ledger, 0, arrived()));
    script.ok(Body::NodeDraining { node: id("n1") });
    script.ok(report(&script.ledger, 1, pending()));
    script.ok(Body::NodeUndrained { node: id("n1") });
    script.ok(reservations::report(id("n1"), "web", Concern::AddressDenied));
    assert_eq!(owner(&script), "n2");
    script.ok(report(&script.ledger, 1, giving_way()));
    assert_eq!(owner(&script), "n1");
}

#[test]
fn a_holder_hands_over_unless_it_has_given_way() {
    let mut script = web();
    script.ok(report(&script.ledger, 0, arrived()));
    script.ok(Body::NodeDraining { node: id("n1") });
    script.ok(report(&script.ledger, 1, giving_way()));
    // A new agent reports no arrival at an address that it doesn't own.
    let statuses = vec![AddressStatus { arrival: None, ..held(arrived()) }];
    script.ok(script.instance_report("web", 0, Report::Addresses { statuses }));
    let workload = &script.ledger.workloads["web"];
    let handover = |node| script.ledger.address_handover(workload, &workload.spec.addresses[0], id(node));
    assert_eq!(["n1", "n2"].map(handover), [Handover::Begun, Handover::Done]);
}

#[test]
fn the_old_owner_has_no_clients_after_the_call_of_the_new_one() {
    let mut script = web();
    script.ok(report(&script.ledger, 0, arrived()));
    script.ok(Body::NodeDraining { node: id("n1") });
    script.ok(report(&script.ledger, 1, Arrival { has_called: true, ..pending() }));
    assert!(script.ledger.workloads["web"].address_waits.since.is_some());
}
