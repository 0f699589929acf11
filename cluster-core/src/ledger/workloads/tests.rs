//! Workloads are applied, stopped, started and deleted.

use crate::ledger::tests::*;

fn stop(name: &str) -> Body {
    Body::WorkloadStopped { name: name.to_owned() }
}

fn start(name: &str) -> Body {
    Body::WorkloadStarted { name: name.to_owned() }
}

fn delete(name: &str) -> Body {
    Body::WorkloadDeleted { name: name.to_owned() }
}

#[test]
fn applying_an_unchanged_specification_changes_nothing() {
    let mut script = Script::with(&["n1"]);
    let version = script.apply(singleton("db"));
    assert_eq!(version, 2, "the entry's index");
    let events = script.ledger.events.len();
    assert_eq!(script.apply(singleton("db")), version);
    assert_eq!(script.ledger.events.len(), events);
}

#[test]
fn storage_that_only_a_log_may_contain_is_rejected() {
    use crate::ledger::{DatabaseSpec, ServerSpec, Storage, StorageParts, VolumeSpec};
    let volume = VolumeSpec::new("/srv/db", 2);
    let database = Some(ServerSpec::Postgresql(Box::<DatabaseSpec>::default()));
    let both = StorageParts { database, volume: Some(Box::new(volume.clone())), data: None };
    for storage in [both.into(), Storage::Servers(ServerSpec::of_volume(volume, None))] {
        let spec = WorkloadSpec { storage, ..WorkloadSpec::new("db", Kind::Replicas, &[]) };
        let applied = Body::WorkloadsApplied { specs: vec![spec], if_version: None };
        assert_eq!(Script::with(&["n1"]).refused(applied), "INVALID");
    }
}

#[test]
fn all_specifications_are_applied_or_none() {
    let mut script = Script::new();
    let specs = vec![singleton("good"), WorkloadSpec { replicas: 2, ..singleton("bad") }];
    assert_eq!(script.refused(Body::WorkloadsApplied { specs, if_version: None }), "INVALID");
    let specs = vec![singleton("twice"), singleton("twice")];
    assert_eq!(script.refused(Body::WorkloadsApplied { specs, if_version: None }), "INVALID");
}

#[test]
fn invalid_specifications_are_rejected() {
    let mut script = Script::new();
    let ok = singleton("ok");
    let wrong = [
        singleton("Upper"),
        singleton(""),
        singleton(&"x".repeat(64)),
        WorkloadSpec { exec: ExecSpec::default(), ..ok.clone() },
        WorkloadSpec { priority: 101, ..ok.clone() },
        WorkloadSpec { ports: [("HTTP".to_owned(), 80)].into(), ..ok.clone() },
        replicas("many", 1_001),
        replicas("none", 0),
        WorkloadSpec { recovery: RecoverySpec { backoff_min_ms: 60_000, ..ok.recovery }, ..ok.clone() },
        WorkloadSpec { recovery: RecoverySpec { isolation_grace_ms: 501, ..ok.recovery }, ..ok.clone() },
    ];
    for spec in wrong {
        let body = Body::WorkloadsApplied { specs: vec![spec], if_version: None };
        assert_eq!(script.refused(body), "INVALID");
    }
    script.apply(ok);
    let specs = vec![replicas("ok", 1)];
    assert_eq!(script.refused(Body::WorkloadsApplied { specs, if_version: None }), "KIND_CHANGE");
    let specs = (0..60).map(|n| replicas(&format!("w{n}"), 1_000)).collect();
    let too_many = script.refused(Body::WorkloadsApplied { specs, if_version: None });
    assert_eq!(too_many, "TOO_MANY_INSTANCES");
}

#[test]
fn a_lost_update_is_refused() {
    let mut script = Script::new();
    let update = |priority, if_version| {
        let specs = vec![WorkloadSpec { priority, ..singleton("db") }];
        Body::WorkloadsApplied { specs, if_version: Some(if_version) }
    };
    assert_eq!(script.refused(update(1, 7)), "VERSION_MISMATCH");
    script.ok(update(1, 0));
    let version = script.ledger.workloads["db"].version;
    script.ok(update(2, version));
    assert_eq!(script.refused(update(3, version)), "VERSION_MISMATCH");
    assert_eq!(script.ledger.workloads["db"].spec.priority, 2);
}

#[test]
fn an_instance_is_restarted_in_place_only_if_its_command_has_changed() {
    let mut script = Script::with(&["n1"]);
    script.run_singleton("db", "n1");
    let first = script.placement("db", 0).version;
    script.apply(WorkloadSpec { priority: 99, ..singleton("db") });
    assert_eq!(script.placement("db", 0).version, first);
    let mut spec = singleton("db");
    spec.exec.command = vec!["/bin/false".to_owned()];
    let version = script.apply(spec);
    assert_eq!(script.placement("db", 0).version, version);
}

#[test]
fn surplus_replicas_are_evicted_and_their_slots_removed() {
    let mut script = Script::with(&["n1"]);
    script.apply(replicas("web", 3));
    script.place("web", 0, "n1");
    script.place("web", 2, "n1");
    script.apply(replicas("web", 1));
    assert_eq!(script.ledger.workloads["web"].slots.keys().copied().collect::<Vec<_>>(), [0, 2]);
    assert!(script.placement("web", 2).evicted.is_some() && script.placement("web", 0).evicted.is_none());
    assert_eq!(script.refused(script.placed("web", 1, "n1")), "NOT_WANTED");
    script.report_ended("web", 2);
    assert_eq!(script.ledger.workloads["web"].slots.len(), 1);
    script.apply(replicas("web", 2));
    script.place("web", 1, "n1");
}

#[test]
fn a_stopped_workload_keeps_its_placement_until_the_node_confirms_the_end() {
    let mut script = Script::with(&["n1", "n2"]);
    script.run_singleton("db", "n1");
    script.ok(stop("db"));
    assert_eq!(script.ledger.desired("db"), 0);
    assert_eq!(script.placement("db", 0).state, InstanceState::Stopping);
    script.report_ended("db", 0);
    assert_eq!((script.slot("db", 0).last, script.ledger.failures.len()), (InstanceState::Stopped, 0));
    assert_eq!(script.refused(script.placed("db", 0, "n1")), "NOT_WANTED");
    assert_eq!(script.ok(stop("db")), Reply::Done, "stopping it again changes nothing");
    script.now_ms = 4_000;
    script.ok(start("db"));
    let pause = Pause { from: WallTime(1_000), to: Some(WallTime(4_000)) };
    assert_eq!(script.ledger.workloads["db"].pauses, [pause]);
    script.place("db", 0, "n2");
}

#[test]
fn applying_doesnt_start_a_stopped_workload() {
    let mut script = Script::new();
    script.apply(singleton("db"));
    script.ok(stop("db"));
    script.apply(WorkloadSpec { priority: 1, ..singleton("db") });
    assert!(script.ledger.workloads["db"].stopped);
}

#[test]
fn a_workload_started_again_while_it_stops_ends_and_is_placed_again() {
    let mut script = Script::with(&["n1"]);
    let generation = script.run_singleton("db", "n1");
    script.ok(stop("db"));
    script.ok(start("db"));
    assert_eq!(script.placement("db", 0).state, InstanceState::Stopping);
    script.report_ended("db", 0);
    assert!(script.place("db", 0, "n1") > generation);
}

#[test]
fn a_stop_closes_open_failures() {
    let mut script = Script::with(&["n1", "n2"]);
    script.run_singleton("db", "n1");
    script.declare_dead("n1");
    let failure = script.open_failure(instance("db", 0));
    script.ok(stop("db"));
    assert_eq!(script.failure(failure).state, FailureState::Closed);
    assert_eq!(script.slot("db", 0).last, InstanceState::Stopped);
}

#[test]
fn an_instance_lost_while_it_stops_is_no_failure() {
    let mut script = Script::with(&["n1"]);
    script.run_singleton("db", "n1");
    script.ok(stop("db"));
    script.declare_dead("n1");
    assert_eq!(script.slot("db", 0).last, InstanceState::Stopped);
    let opened = Body::FailureOpened { subject: instance("db", 0), caused_by: None };
    assert_eq!(script.refused(opened), "NOT_FAILED");
}

#[test]
fn a_deleted_workload_is_removed_once_its_instances_have_ended() {
    let mut script = Script::with(&["n1"]);
    script.run_singleton("db", "n1");
    script.ok(delete("db"));
    assert!(script.ledger.workloads["db"].deleted);
    assert_eq!(script.refused(delete("db")), "NOT_FOUND");
    assert_eq!(script.refused(start("db")), "NOT_FOUND");
    script.report_ended("db", 0);
    assert!(script.ledger.workloads.is_empty());
}

#[test]
fn a_workload_applied_again_while_it_is_deleted_ends_and_is_placed_again() {
    let mut script = Script::with(&["n1"]);
    let generation = script.run_singleton("db", "n1");
    let before = script.ledger.workloads["db"].version;
    script.ok(delete("db"));
    assert!(script.apply(singleton("db")) > before);
    assert_eq!(script.placement("db", 0).state, InstanceState::Stopping);
    script.report_ended("db", 0);
    assert!(script.place("db", 0, "n1") > generation);
}

/// A workload with an environment of almost the largest allowed size.
fn large(name: &str) -> WorkloadSpec {
    let mut spec = singleton(name);
    spec.exec.env = [("DATA".to_owned(), "x".repeat(65_000))].into();
    spec
}

#[test]
fn the_specifications_of_all_workloads_have_a_total_limit() {
    let mut script = Script::new();
    let apply = |specs| Body::WorkloadsApplied { specs, if_version: None };
    let (mut names, mut refused) = (0.., None);
    while refused.is_none() {
        let specs: Vec<_> = names.by_ref().take(100).map(|n| large(&format!("w{n}"))).collect();
        if let Reply::Rejected(rejection) = script.propose(apply(specs)) {
            refused = Some(rejection);
        }
    }
    let refused = refused.expect("the loop ends with a rejection");
    assert_eq!(refused.reason, crate::ledger::RejectionReason::WorkloadsTooLarge);
    assert!(refused.message.contains("delete workloads"), "{}", refused.message);
    let applied = script.ledger.workloads.len();
    assert_eq!(applied * 65_000 / (1 << 20), 61, "{applied} workloads");
    script.ok(apply(vec![singleton("w0")]));
    script.ok(apply(vec![large("w0")]));
}

#[test]
fn specifications_beyond_the_total_limit_may_change_but_not_grow() {
    let mut script = Script::new();
    script.level = 1;
    let apply = |specs| Body::WorkloadsApplied { specs, if_version: None };
    for n in 0..11 {
        script.ok(apply((0..100).map(|i| large(&format!("w{}", 100 * n + i))).collect()));
    }
    script.level = 2;
    assert_eq!(script.refused(apply(vec![large("more")])), "WORKLOADS_TOO_LARGE");
    let mut changed = large("w0");
    changed.priority = 7;
    script.ok(apply(vec![changed]));
}

/// The alert about it ends then.
#[test]
fn applying_the_old_file_again_settles_a_change_that_was_taken_back() {
    let mut script = Script::with(&["n1"]);
    script.run_singleton("db", "n1");
    script.ledger.workloads.get_mut("db").unwrap().update = None;
    let mut changed = singleton("db");
    changed.exec.command = vec!["/bin/false".to_owned()];
    let version = script.apply(changed);
    let failed = Some(FailedUpdate { version, reason: "it ended".into() });
    script.ok(Body::WorkloadRolledBack { name: "db".to_owned(), to: None, failed });
    assert!(script.ledger.workloads["db"].rolled_back.is_some());
    let current = script.ledger.workloads["db"].version;
    assert_eq!(script.apply(singleton("db")), current, "nothing changes");
    assert_eq!(script.ledger.workloads["db"].rolled_back, None);
}
