//! Starts, pauses and stops.

use super::*;
use crate::{
    driver::{Driver, mock::MockSpec},
    ledger::READY_CHECK,
};

/// Returns the port that the ledger has assigned, and that another program has.
fn with_taken_port() -> (Rig, u16) {
    let mut rig = Rig::placed(WorkloadSpec { ports: [("http".to_owned(), 0)].into(), ..singleton("web") });
    let assigned = rig.script.placement("web", 0).ports["http"];
    rig.taken_ports.insert(assigned);
    rig.show_ledger();
    assert_eq!(rig.launched, []);
    (rig, assigned)
}

#[test]
fn a_start_waits_until_the_ledger_has_a_free_port() {
    let (mut rig, _) = with_taken_port();
    rig.commit();
    rig.wait(50);
    assert_eq!(rig.host.wanted_of(rig.launched[0]).unwrap().ports["http"], SPARE_PORT);
}

#[test]
fn a_start_with_a_port_that_has_become_free_corrects_the_proposal_of_another_port() {
    let (mut rig, assigned) = with_taken_port();
    rig.taken_ports.clear();
    rig.wait(50);
    assert_eq!(rig.launched.len(), 1);
    rig.commit();
    assert_eq!(rig.script.placement("web", 0).ports["http"], assigned);
}

#[test]
fn a_start_gives_up_waiting_for_a_port_but_not_for_its_lease() {
    let (mut rig, _) = with_taken_port();
    rig.step(Event::Leases(BTreeSet::new()));
    rig.wait(60_000);
    assert_eq!(rig.launched, []);
    rig.show_ledger();
    rig.wait(50);
    assert_eq!(rig.launched.len(), 1);
}

#[test]
fn a_start_that_waits_is_cancelled_without_a_guard() {
    let (mut rig, _) = with_taken_port();
    rig.stop_workload("web");
    rig.commit();
    rig.wait(60_000);
    assert!(rig.launched.is_empty() && rig.stopped.is_empty() && !rig.host.needs_lease());
    assert_eq!(rig.script.slot("web", 0).placement, None);
}

#[test]
fn a_placement_that_has_never_had_its_lease_ends_at_once() {
    let mut rig = Rig::placed(singleton("db"));
    rig.step(Event::Ledger(&rig.script.ledger.clone()));
    rig.stop_workload("db");
    assert_eq!(rig.take_reports(), [Report::Ended { exit: None }]);
}

#[test]
fn a_paused_instance_is_not_checked_and_its_pause_is_reported() {
    let mut rig = Rig::placed(singleton("db"));
    rig.start();
    rig.step(Event::Leases(BTreeSet::new()));
    assert!(rig.host.supervised().all(|one| !one.is_checked) && rig.host.without_lease().contains("db"));
    rig.wait(3_000);
    rig.show_ledger();
    assert_eq!(rig.take_reports(), [Report::Paused { ms: 3_000 }]);
    assert!(rig.host.supervised().any(|one| one.is_checked));
}

#[test]
fn an_instance_drains_before_its_stop() {
    let mut rig = Rig::placed(WorkloadSpec { drain_wait_ms: Some(2_000), ..replicas("web", 2) });
    let instance = rig.start();
    rig.stop_workload("web");
    rig.wait(1_999);
    assert!(rig.stopped.is_empty() && !rig.host.not_serving().is_empty());
    rig.wait(1);
    assert_eq!(rig.stopped, [instance]);
}

#[test]
fn the_instance_of_a_new_driver_serves_while_that_driver_says_it_is_ready() {
    let mut rig = Rig::placed(WorkloadSpec {
        driver: Driver::Mock(MockSpec { machine: "a".to_owned() }),
        ..singleton("vm")
    });
    let instance = rig.start();
    assert!(!rig.host.not_serving().is_empty());
    for passing in [true, false] {
        let result = CheckResult {
            check: READY_CHECK.to_owned(),
            passing,
            output: "".into(),
            starting: false,
            passed_ms_ago: None,
        };
        rig.step(Event::Client(instance, ClientNews::Readiness(result)));
        assert_eq!(rig.host.not_serving().is_empty(), passing);
    }
    assert_eq!(rig.stopped, [instance]);
}
