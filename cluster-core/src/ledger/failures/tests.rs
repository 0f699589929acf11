//! Failure records are opened, closed, acknowledged and folded. Availability reads them.

use crate::{
    availability::{By, availability},
    ledger::tests::*,
    limits::{FAILURES_MAX, STEPS_MAX},
    text::Text,
};

fn opened(subject: Subject) -> Body {
    Body::FailureOpened { subject, caused_by: None }
}

#[test]
fn a_lost_host_opens_a_failure_for_the_node_and_for_each_instance() {
    let mut script = Script::with(&["n1", "n2"]);
    script.run_singleton("db", "n1");
    script.now_ms = 5_000;
    let epoch = script.declare_dead("n1");
    script.now_ms = 5_010;
    let node = script.open_failure(Subject::Node(id("n1")));
    let db = script.open_failure(instance("db", 0));
    let failure = script.failure(node);
    assert_eq!((failure.name.as_str(), failure.method, failure.epoch), ("n1", Method::Heartbeat, epoch));
    assert_eq!((failure.last_seen_at, failure.detected_at), (WallTime(4_100), WallTime(4_700)));
    assert_eq!((failure.declared_at, failure.revoked_at), (WallTime(5_000), Some(WallTime(5_000))));
    assert_eq!((failure.evidence.as_slice(), failure.safe_at), (&["silent for 900 ms".into()][..], None));
    let failure = script.failure(db);
    assert_eq!((failure.caused_by, failure.method), (Some(node), Method::Heartbeat));
    assert_eq!((failure.last_seen_at, failure.safe_at), (WallTime(4_100), None));

    script.now_ms = 6_000;
    script.mark_safe(epoch);
    script.now_ms = 6_100;
    script.place("db", 0, "n2");
    assert_eq!(script.failure(db).state, FailureState::Recovering);
    script.now_ms = 6_200;
    script.report_running("db", 0);
    script.recover_instance("db", 0);
    let failure = script.failure(db);
    assert_eq!((failure.state, failure.safe_at), (FailureState::Recovered, Some(WallTime(6_000))));
    assert_eq!((failure.started_at, failure.recovered_at), (Some(WallTime(6_200)), Some(WallTime(6_200))));
    let step = &failure.steps[0];
    assert_eq!((step.action, step.from, step.to), (Action::Migrate, Some(id("n1")), Some(id("n2"))));
    assert_eq!((step.outcome.as_str(), step.generation), ("serving", Some(Generation(2))));
    assert!(step.instance.is_some());
    assert_eq!(script.failure(node).state, FailureState::Open, "its node is still dead");
    assert_eq!(script.ledger.open_failures().count(), 1);
}

#[test]
fn a_failure_is_opened_once_and_only_for_a_failed_subject() {
    let mut script = Script::with(&["n1", "n2"]);
    script.run_singleton("db", "n1");
    assert_eq!(script.refused(opened(Subject::Node(id("n1")))), "NOT_FAILED");
    assert_eq!(script.refused(opened(instance("db", 0))), "NOT_FAILED");
    assert_eq!(script.refused(opened(instance("nothing", 0))), "NOT_FAILED");
    assert_eq!(script.refused(opened(Subject::Node(id("n9")))), "NOT_FOUND");
    script.declare_dead("n1");
    script.ok(opened(Subject::Node(id("n1"))));
    assert_eq!(script.refused(opened(Subject::Node(id("n1")))), "DUPLICATE");
    let caused_by = Some(FailureId(999));
    assert_eq!(script.refused(Body::FailureOpened { subject: instance("db", 0), caused_by }), "NOT_FOUND");
}

#[test]
fn the_failure_of_an_instance_that_may_run_twice_is_safe_at_once() {
    let mut script = Script::with(&["n1", "n2"]);
    script.apply(replicas("web", 1));
    script.place("web", 0, "n1");
    script.declare_dead("n1");
    let failure = script.open_failure(instance("web", 0));
    assert!(script.failure(failure).safe_at.is_some());
}

#[test]
fn a_placement_lost_during_recovery_belongs_to_the_same_failure() {
    let mut script = Script::with(&["n1", "n2", "n3"]);
    script.run_singleton("db", "n1");
    let first = script.declare_dead("n1");
    let failure = script.open_failure(instance("db", 0));
    script.mark_safe(first);
    script.place("db", 0, "n2");
    let second = script.declare_dead("n2");
    assert_eq!(script.refused(opened(instance("db", 0))), "DUPLICATE");
    let record = script.failure(failure);
    assert_eq!((record.state, record.epoch, record.safe_at), (FailureState::Open, second, None));
    assert_eq!(record.steps[0].outcome, "lost");
    assert_eq!(script.refused(script.placed("db", 0, "n3")), "NOT_SAFE");
    script.mark_safe(second);
    script.place("db", 0, "n3");
    script.report_running("db", 0);
    script.recover_instance("db", 0);
    assert_eq!(script.failure(failure).state, FailureState::Recovered);
}

#[test]
fn an_unrecoverable_failure_still_recovers_when_the_instance_runs() {
    let mut script = Script::with(&["n1", "n2"]);
    script.run_singleton("db", "n1");
    let epoch = script.declare_dead("n1");
    let failure = script.open_failure(instance("db", 0));
    let unrecoverable = Body::FailureUnrecoverable { failure, reason: "no node left".into() };
    script.ok(unrecoverable.clone());
    let record = script.failure(failure);
    assert_eq!((record.state, record.steps[0].action), (FailureState::Unrecoverable, Action::Page));
    assert_eq!(record.steps[0].detail, "no node left");
    assert_eq!(script.ledger.open_failures().count(), 0);
    assert_eq!(script.refused(unrecoverable), "STALE");
    script.mark_safe(epoch);
    script.place("db", 0, "n2");
    script.report_running("db", 0);
    script.recover_instance("db", 0);
    assert_eq!(script.failure(failure).state, FailureState::Recovered);
}

#[test]
fn the_first_acknowledgement_is_kept() {
    let mut script = Script::with(&["n1"]);
    script.declare_dead("n1");
    let failure = script.open_failure(Subject::Node(id("n1")));
    script.ok(Body::FailureAcknowledged { failure });
    script.now_ms += 50;
    script.ok(Body::FailureAcknowledged { failure });
    assert_eq!(script.failure(failure).acknowledged_at, Some(WallTime(1_000)));
    assert_eq!(script.failure(failure).acknowledged_by.as_deref(), Some("local"));
    assert_eq!(script.refused(Body::FailureAcknowledged { failure: FailureId(99) }), "NOT_FOUND");
}

#[test]
fn steps_and_failures_are_limited_and_folded_failures_still_count() {
    let mut script = Script::with(&["n1", "n2"]);
    script.declare_dead("n2");
    let open = script.open_failure(Subject::Node(id("n2")));
    script.run_singleton("db", "n1");
    for round in 0..FAILURES_MAX as u32 + 10 {
        script.now_ms += 100;
        let report = Report::Restarting {
            exit: Exit::Code(1),
            restart_in_ms: 1,
            restarts: round + 1,
            detail: Text::default(),
            lease_ended: false,
            ended_at: None,
        };
        script.ok(script.instance_report("db", 0, report));
        script.now_ms += 10;
        script.report_running("db", 0);
        script.recover_instance("db", 0);
    }
    assert_eq!(script.ledger.failures.len(), FAILURES_MAX);
    assert!(script.ledger.failures.contains_key(&open), "an open failure is never folded");
    assert_eq!(
        script.ledger.folded[&instance("db", 0)],
        FailureTotals { failures: 11, down_ms: 110, ..FailureTotals::default() }
    );
    let all = &availability(&script.ledger, By::Workload, None, script.ledger.clock)[0];
    assert_eq!((all.failures, all.down_ms), (FAILURES_MAX as u64 + 10, 10 * (FAILURES_MAX as u64 + 10)));

    for round in 0..STEPS_MAX as u32 + 5 {
        let restarts = 1_000_000 + round;
        script.ok(script.instance_report(
            "db",
            0,
            Report::Restarting {
                exit: Exit::Code(1),
                restart_in_ms: 1,
                restarts,
                detail: Text::default(),
                lease_ended: false,
                ended_at: None,
            },
        ));
    }
    assert_eq!(script.last_failure().steps.len(), STEPS_MAX);
    assert!(script.last_failure().evidence.len() <= crate::limits::EVIDENCE_LINES);
}

#[test]
fn a_changed_specification_retries_an_unrecoverable_instance() {
    let mut script = Script::with(&["n1", "n2"]);
    script.run_singleton("db", "n1");
    script.ok(script.instance_report(
        "db",
        0,
        Report::GaveUp { exit: Exit::Code(1), detail: "broken".into() },
    ));
    let (failure, _) = script.ledger.open_failures().next().unwrap();
    script.ok(Body::FailureUnrecoverable { failure, reason: "tried everywhere".into() });
    let mut fixed = singleton("db");
    fixed.exec.command = vec!["/bin/fixed".to_owned()];
    script.ok(Body::WorkloadsApplied { specs: vec![fixed], if_version: None });
    let slot = script.ledger.slot("db", 0).unwrap();
    assert_eq!((slot.moves, slot.avoid, slot.failure), (0, None, Some(failure)));
    assert_eq!(script.failure(failure).state, FailureState::Open);
    script.place("db", 0, "n1");
    script.report_running("db", 0);
    script.recover_instance("db", 0);
    assert_eq!(script.failure(failure).state, FailureState::Recovered);
}
