//! Planned operations are no failures, in any order. Unrecoverable instances are retried.

use crate::{
    availability::{By, availability},
    ledger::tests::*,
    text::Text,
};

fn named(name: &str) -> String {
    name.to_owned()
}

fn stop() -> Body {
    Body::WorkloadStopped { name: named("db") }
}

fn start() -> Body {
    Body::WorkloadStarted { name: named("db") }
}

fn apply(spec: WorkloadSpec) -> Body {
    Body::WorkloadsApplied { specs: vec![spec], if_version: None }
}

fn evict(script: &Script) -> Body {
    let generation = script.placement("db", 0).generation;
    Body::Evicted {
        workload: named("db"),
        index: 0,
        generation,
        reason: "n1 is drained".into(),
        stays: false,
    }
}

fn give_up(script: &mut Script, index: u32) -> FailureId {
    let report = Report::GaveUp { exit: Exit::Code(1), detail: "no database".into() };
    script.ok(script.instance_report("db", index, report));
    let (failure, _) = script.ledger.open_failures().next().expect("it failed");
    script.ok(Body::FailureUnrecoverable { failure, reason: "there is no other node to try".into() });
    failure
}

#[test]
fn an_ordered_end_is_no_failure_even_if_the_workload_was_started_again_meanwhile() {
    let changed = || {
        let mut spec = singleton("db");
        spec.exec.command = vec!["/bin/other".to_owned()];
        apply(spec)
    };
    let delete = || Body::WorkloadDeleted { name: named("db") };
    let orders: [Vec<Body>; 6] = [
        vec![stop(), start()],
        vec![stop(), start(), stop(), start()],
        vec![delete(), apply(singleton("db"))],
        vec![delete(), changed(), stop(), start()],
        vec![
            evict(&serving_script()),
            Body::NodeDraining { node: id("n1") },
            Body::NodeUndrained { node: id("n1") },
        ],
        vec![stop(), evict(&serving_script()), start(), changed()],
    ];
    for order in orders {
        let mut script = serving_script();
        for body in &order {
            script.ok(body.clone());
        }
        // The old process may also end by itself while it is being stopped.
        let exits = Report::Restarting {
            exit: Exit::Signal(15),
            restart_in_ms: 500,
            restarts: 1,
            detail: Text::default(),
            lease_ended: false,
            ended_at: None,
        };
        script.ok(script.instance_report("db", 0, exits));
        script.report_ended("db", 0);
        assert!(script.ledger.failures.is_empty(), "{order:?}");
        assert_eq!(script.slot("db", 0).last, InstanceState::Stopped, "{order:?}");
        script.place("db", 0, "n1");
        script.report_running("db", 0);
    }
}

fn serving_script() -> Script {
    let mut script = Script::with(&["n1"]);
    script.run_singleton("db", "n1");
    script
}

#[test]
fn removing_and_adding_a_replica_is_no_failure() {
    let mut script = Script::with(&["n1"]);
    script.ok(apply(replicas("db", 2)));
    for index in 0..2 {
        script.place("db", index, "n1");
        script.report_running("db", index);
    }
    script.ok(apply(replicas("db", 1)));
    script.ok(apply(replicas("db", 2)));
    script.report_ended("db", 1);
    assert!(script.ledger.failures.is_empty());
    script.place("db", 1, "n1");
}

#[test]
fn entries_of_level_1_follow_its_rules() {
    let mut script = Script::new();
    script.level = 1;
    script.ok(node_up("n1", 1, None));
    script.run_singleton("db", "n1");
    script.ok(stop());
    script.ok(start());
    assert_eq!(script.placement("db", 0).state, InstanceState::Running);
    script.report_ended("db", 0);
    assert_eq!(script.ledger.failures.len(), 1);
    script.place("db", 0, "n1");
    script.report_running("db", 0);
    let failure = script.last_failure();
    assert_eq!((failure.state, failure.closed_at), (FailureState::Recovered, None));
    assert_eq!(script.slot("db", 0).ordered_at, WallTime(0));
}

#[test]
fn a_failure_recovers_when_its_instance_has_run_for_a_while_and_counts_from_the_start() {
    let mut script = serving_script();
    script.now_ms = 5_000;
    let exits = |restarts| Report::Restarting {
        exit: Exit::Code(1),
        restart_in_ms: 500,
        restarts,
        detail: Text::default(),
        lease_ended: false,
        ended_at: None,
    };
    script.ok(script.instance_report("db", 0, exits(1)));
    let (failure, _) = script.ledger.open_failures().next().expect("it failed");
    let recovered = Body::FailureRecovered { failure };
    assert_eq!(script.refused(recovered.clone()), "STALE", "it doesn't run");
    script.now_ms = 5_500;
    script.report_running("db", 0);
    script.now_ms = 5_550;
    script.ok(script.instance_report("db", 0, exits(2)));
    assert_eq!(script.ledger.failures.len(), 1, "50 ms of running were no recovery");
    script.now_ms = 6_550;
    script.report_running("db", 0);
    assert!(script.failure(failure).is_open());
    script.now_ms = 11_600;
    script.ok(recovered.clone());
    let ended = script.failure(failure);
    assert_eq!((ended.state, ended.recovered_at), (FailureState::Recovered, Some(WallTime(6_550))));
    assert_eq!(script.refused(recovered), "STALE");
}

#[test]
fn a_stop_or_a_deletion_closes_a_failure_without_a_recovery_time() {
    for order in [stop(), Body::WorkloadDeleted { name: named("db") }] {
        let mut script = serving_script();
        script.now_ms = 11_000;
        let failure = give_up(&mut script, 0);
        script.now_ms = 61_000;
        script.ok(order);
        let closed = script.failure(failure);
        assert_eq!((closed.state, closed.recovered_at), (FailureState::Closed, None));
        assert_eq!(closed.closed_at, Some(WallTime(61_000)));
        assert_eq!(script.last_event(), EventType::OperatorAction);
        let accounts = availability(&script.ledger, By::Workload, None, WallTime(61_000));
        for db in accounts {
            assert_eq!((db.failures, db.mttr_ms, db.mtbf_ms), (1, None, Some(10_000)));
            assert_eq!(db.uptime_ratio, db.availability);
        }
    }
}

#[test]
fn unrecoverable_instances_are_retried_when_a_node_joins_or_an_operator_asks() {
    let asks: [fn(&mut Script) -> Body; 5] = [
        |_| start(),
        |_| node_up("n2", 1, None),
        |_| Body::WorkloadRestarted { name: "db".to_owned() },
        |script| {
            script.ok(Body::NodeDraining { node: id("n1") });
            Body::NodeUndrained { node: id("n1") }
        },
        |script| {
            let epoch = script.declare_dead("n1");
            script.mark_safe(epoch);
            node_up("n1", 1, None)
        },
    ];
    for ask in asks {
        let mut script = serving_script();
        let failure = give_up(&mut script, 0);
        let body = ask(&mut script);
        script.ok(body.clone());
        assert_eq!(script.failure(failure).state, FailureState::Open, "{body:?}");
        assert_eq!(script.slot("db", 0).moves, 0);
        assert_eq!(script.failure(failure).last_reason().map(|r| r.contains("no database")), Some(true));
        script.place("db", 0, "n1");
    }
}

#[test]
fn a_start_skips_the_wait_for_a_restart_and_leaves_running_instances_alone() {
    let mut script = Script::with(&["n1"]);
    script.ok(apply(replicas("db", 2)));
    for index in 0..2 {
        script.place("db", index, "n1");
        script.report_running("db", index);
    }
    let before = script.placement("db", 0).version;
    let exits = Report::Restarting {
        exit: Exit::Code(1),
        restart_in_ms: 3_600_000,
        restarts: 1,
        detail: Text::default(),
        lease_ended: false,
        ended_at: None,
    };
    script.ok(script.instance_report("db", 0, exits));
    script.ok(start());
    assert!(script.placement("db", 0).version > before, "a new version makes its node start it");
    assert_eq!(script.placement("db", 1).version, before);
}

#[test]
fn a_stopped_workload_cant_be_restarted() {
    let mut script = serving_script();
    script.ok(stop());
    assert_eq!(script.refused(Body::WorkloadRestarted { name: named("db") }), "NOT_WANTED");
    assert_eq!(script.refused(Body::WorkloadRestarted { name: named("none") }), "NOT_FOUND");
}

#[test]
fn the_first_and_the_newest_evidence_are_kept() {
    let mut script = serving_script();
    for restarts in 1..=200 {
        let detail = format!("try {restarts} {}", "x".repeat(100));
        let report = Report::Restarting {
            exit: Exit::Code(1),
            restart_in_ms: 1,
            restarts,
            detail: detail.into(),
            lease_ended: false,
            ended_at: None,
        };
        script.ok(script.instance_report("db", 0, report));
    }
    let failure = script.last_failure();
    assert!(failure.evidence[0].contains("try 1 ") && failure.last_reason().unwrap().contains("try 200 "));
}
