//! What a new agent does with what an earlier one has left.

use super::*;
use crate::ledger::MoveAfter;

const ENDED: [Report; 1] = [Report::Ended { exit: None }];
/// The report about it was lost with its agent.
const UNNAMED: InstanceId = InstanceId(u64::MAX);

fn unreadable(may_run_elsewhere: bool) -> Found {
    Found::Unreadable { note: "it is damaged".into(), may_run_elsewhere }
}

fn with_unreadable(instance: Option<InstanceId>) -> (Rig, InstanceId) {
    let mut rig = Rig::placed(singleton("db"));
    rig.script.report_running("db", 0);
    let instance = instance.unwrap_or(rig.script.placement("db", 0).instance);
    rig.step(Event::Found(instance, unreadable(false)));
    (rig, instance)
}

#[test]
fn an_unreadable_instance_keeps_the_slot_that_the_ledger_names() {
    let (mut rig, instance) = with_unreadable(None);
    assert!(rig.host.needs_lease(), "its guard needs the lease until the ledger is known");
    assert_eq!(rig.host.notes(), ["it is damaged"]);
    rig.show_ledger();
    assert!(rig.launched.is_empty() && rig.stopped.is_empty());

    rig.stop_workload("db");
    assert_eq!(rig.take_reports(), []);
    rig.exit(instance, Cause::Stopped);
    assert_eq!(rig.take_reports(), ENDED);
    assert!(rig.host.notes().is_empty());
}

#[test]
fn an_adopted_instance_stays_in_the_names_until_its_guard_says_otherwise() {
    let mut earlier = Rig::placed(replicas("web", 1));
    let instance = earlier.start();
    let key = ("web".to_owned(), 0);
    let placement = earlier.host.wanted()[&key].placement.unwrap();
    let mut rig = Rig::after(earlier.script, BTreeMap::new(), Stored::default());
    let found = Found::InSlot { key: key.clone(), placement, pauses_without: None, may_run_elsewhere: false };
    rig.step(Event::Found(instance, found));
    rig.show_ledger();
    assert_eq!(rig.host.not_serving(), [].into());
    rig.exit(instance, Cause::Exited);
    assert_eq!(rig.host.not_serving(), [key].into());
}

#[test]
fn a_host_that_may_be_a_clone_leaves_the_end_of_a_singleton_to_its_lease() {
    for (may_run_elsewhere, exits_first) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut earlier = Rig::placed(singleton("db"));
        let instance = earlier.start();
        let key = ("db".to_owned(), 0);
        let placement = earlier.host.wanted()[&key].placement.unwrap();
        earlier.script.ok(node_up("n1", 2, Some(placement.epoch)));
        let mut rig = Rig::after(earlier.script, BTreeMap::new(), Stored::default());
        let found = Found::InSlot { key, placement, pauses_without: None, may_run_elsewhere };
        rig.step(Event::Found(instance, found));
        if !exits_first {
            rig.show_ledger();
        }
        rig.exit(instance, Cause::Stopped);
        rig.show_ledger();
        rig.wait(2_000);
        rig.show_ledger();
        let has_reported = rig.take_reports().iter().any(|report| matches!(report, Report::Ended { .. }));
        assert_eq!(has_reported, !may_run_elsewhere, "{exits_first}");
        assert!(rig.launched.is_empty());
    }
}

#[test]
fn a_host_that_may_be_a_clone_leaves_the_end_of_an_unreadable_instance_to_its_lease() {
    for may_run_elsewhere in [false, true] {
        // Only a placement under the long lease outlasts the boot.
        let mut spec = singleton("db");
        spec.recovery.move_after = MoveAfter::Lost(300_000);
        let mut script = Script::with(&["n1", "n2", "n3"]);
        let (version, node) = (script.apply(spec), id("n1"));
        let epoch = script.node("n1").long_epoch;
        script.ok(Body::Placed { workload: "db".to_owned(), index: 0, version, node, epoch, restore: false });
        script.report_running("db", 0);
        let instance = script.placement("db", 0).instance;
        script.ok(node_up("n1", 2, Some(script.epoch("n1"))));
        let mut rig = Rig::after(script, BTreeMap::new(), Stored::default());
        rig.step(Event::Found(instance, unreadable(may_run_elsewhere)));
        rig.show_ledger();
        rig.exit(instance, Cause::Stopped);
        rig.wait(2_000);
        rig.show_ledger();
        let has_reported = rig.take_reports().iter().any(|report| matches!(report, Report::Ended { .. }));
        assert_eq!(has_reported, !may_run_elsewhere);
        assert!(rig.launched.is_empty());
    }
}

#[test]
fn an_instance_that_the_ledger_does_not_name_holds_up_starts() {
    let (mut rig, _) = with_unreadable(Some(UNNAMED));
    rig.show_ledger();
    assert_eq!(rig.stopped, [UNNAMED]);
    assert_eq!(rig.take_reports(), [], "it may be what is placed here");
    rig.exit(UNNAMED, Cause::Stopped);
    rig.show_ledger();
    assert_eq!(rig.launched.len(), 1);
}

#[test]
fn an_instance_that_the_ledger_does_not_name_holds_up_the_reports_of_ends() {
    let (mut rig, _) = with_unreadable(Some(UNNAMED));
    rig.stop_workload("db");
    assert_eq!(rig.take_reports(), [], "it may be what is to be stopped");
    rig.exit(UNNAMED, Cause::Stopped);
    assert_eq!(rig.take_reports(), ENDED);
}

#[test]
fn a_recorded_end_is_reported_once_and_its_generation_never_starts_again() {
    let script = Rig::placed(singleton("db")).script;
    let end = RecordedEnd { generation: script.placement("db", 0).generation, is_completed: false };
    let mut rig = Rig::after(script, [(("db".to_owned(), 0), end)].into(), Stored::default());
    rig.show_ledger();
    rig.wait(2_000);
    rig.show_ledger();
    assert_eq!(rig.take_reports(), ENDED);
}

#[test]
fn after_a_boot_without_a_leader_only_instances_without_a_lease_start() {
    for (spec, starts) in [(replicas("web", 2), 1), (singleton("db"), 0)] {
        let mut earlier = Rig::placed(spec);
        earlier.start();
        let stored = Stored {
            is_of_this_boot: false,
            rules: earlier.host.rules(),
            wanted: earlier.host.wanted().clone(),
        };
        let mut rig = Rig::after(earlier.script, BTreeMap::new(), stored);
        for (ms, launched) in [(0, 0), (29_000, 0), (1_000, starts)] {
            rig.wait(ms);
            rig.step(Event::Leaderless(true));
            rig.step(Event::Leases(rig.host.epochs()));
            assert_eq!(rig.launched.len(), launched);
        }
    }
}
