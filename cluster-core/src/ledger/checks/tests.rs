//! Nodes report the health checks of their instances.

use crate::ledger::tests::*;

const CHECK: &str = "http http://127.0.0.1:8080/";

fn checked(name: &str) -> WorkloadSpec {
    let probe = Probe::Http("http://127.0.0.1:8080/".to_owned());
    WorkloadSpec { checks: vec![CheckSpec::new(probe)], ..singleton(name) }
}

fn result(passing: bool) -> Report {
    let output = if passing { "200 OK" } else { "no answer within 2 s" };
    Report::Checked {
        check: CHECK.to_owned(),
        passing,
        output: output.into(),
        starting: false,
        passed_ms_ago: None,
    }
}

fn serves_since(script: &Script) -> Option<WallTime> {
    script.placement("db", 0).serves_since(&script.ledger.workloads["db"].spec)
}

#[test]
fn an_instance_serves_once_its_checks_pass() {
    let mut script = Script::with(&["n1"]);
    script.apply(checked("db"));
    script.place("db", 0, "n1");
    script.now_ms = 2_000;
    script.report_running("db", 0);
    assert_eq!(serves_since(&script), None);
    script.now_ms = 5_000;
    script.ok(script.instance_report("db", 0, result(true)));
    script.now_ms = 6_000;
    script.ok(script.instance_report("db", 0, result(true)));
    assert_eq!(serves_since(&script), Some(WallTime(5_000)));
    assert_eq!(script.slot("db", 0).failure, None);

    script.apply(singleton("db"));
    assert!(script.placement("db", 0).checks.is_empty(), "the check was taken out");
    assert_eq!(serves_since(&script), Some(WallTime(2_000)));
    script.ok(script.instance_report("db", 0, result(false)));
    assert_eq!(script.slot("db", 0).failure, None, "a late report on it changes nothing");
}

/// People see why a start takes long, and nothing else follows.
#[test]
fn a_probe_that_fails_during_a_start_is_no_failure() {
    let mut script = Script::with(&["n1"]);
    script.apply(checked("db"));
    script.place("db", 0, "n1");
    script.report_running("db", 0);
    let Report::Checked { check, passing, output, .. } = result(false) else { unreachable!("it is one") };
    let slow = Report::Checked { check, passing, output, starting: true, passed_ms_ago: None };
    script.ok(script.instance_report("db", 0, slow));
    assert_eq!(script.slot("db", 0).failure, None);
    assert!(script.placement("db", 0).checks[CHECK].starting);
    script.ok(script.instance_report("db", 0, result(false)));
    assert_eq!(script.last_failure().method, Method::HealthCheck);
}

#[test]
fn a_failing_check_is_a_failure_until_the_checks_pass_again() {
    let mut script = Script::with(&["n1"]);
    script.apply(checked("db"));
    script.place("db", 0, "n1");
    script.report_running("db", 0);
    script.ok(script.instance_report("db", 0, result(true)));
    script.now_ms = 3_000;
    script.ok(script.instance_report("db", 0, result(false)));
    let failure = script.last_failure();
    assert_eq!((failure.method, failure.state), (Method::HealthCheck, FailureState::Open));
    assert_eq!(failure.evidence, [format!("{CHECK} failed: no answer within 2 s (on n1)")]);

    let restarting = Report::Restarting {
        exit: Exit::Signal(15),
        restart_in_ms: 500,
        restarts: 1,
        detail: format!("{CHECK} failed").into(),
        lease_ended: false,
        ended_at: None,
    };
    script.ok(script.instance_report("db", 0, restarting));
    assert_eq!(script.last_failure().state, FailureState::Recovering);
    script.ok(script.instance_report("db", 0, Report::Starting));
    script.now_ms = 4_000;
    script.report_running("db", 0);
    let failure = script.slot("db", 0).failure.unwrap();
    assert_eq!(script.refused(Body::FailureRecovered { failure }), "STALE");
    script.now_ms = 7_000;
    script.ok(script.instance_report("db", 0, result(true)));
    script.recover_instance("db", 0);
    let failure = script.last_failure();
    assert_eq!((failure.state, failure.recovered_at), (FailureState::Recovered, Some(WallTime(7_000))));
    assert_eq!(script.ledger.failures.len(), 1);
}

/// The check fails after three failed probes, one every 5 s.
#[test]
fn an_outage_begins_with_the_first_failed_probe() {
    let mut script = Script::with(&["n1"]);
    script.apply(checked("db"));
    script.place("db", 0, "n1");
    script.now_ms = 2_000;
    script.report_running("db", 0);
    script.now_ms = 4_000;
    script.ok(script.instance_report("db", 0, result(true)));
    script.now_ms = 60_000;
    script.ok(script.instance_report("db", 0, result(false)));
    let failure = script.last_failure();
    assert_eq!((failure.last_seen_at, failure.declared_at), (WallTime(45_000), WallTime(60_000)));
}

#[test]
fn an_outage_begins_when_the_last_probe_passed() {
    let mut script = Script::with(&["n1"]);
    script.apply(checked("db"));
    script.place("db", 0, "n1");
    script.report_running("db", 0);
    script.ok(script.instance_report("db", 0, result(true)));
    script.now_ms = 60_000;
    let Report::Checked { check, passing, output, starting, .. } = result(false) else {
        unreachable!("it is one")
    };
    let report = Report::Checked { check, passing, output, starting, passed_ms_ago: Some(13_700) };
    script.ok(script.instance_report("db", 0, report));
    assert_eq!(script.last_failure().last_seen_at, WallTime(46_300));
}

#[test]
fn an_instance_that_never_passed_a_check_was_last_well_when_it_started() {
    for (failed_at, last_seen_at) in [(60_000, 2_000), (3_000, 2_000)] {
        let mut script = Script::with(&["n1"]);
        script.apply(checked("db"));
        script.place("db", 0, "n1");
        script.now_ms = 2_000;
        script.report_running("db", 0);
        script.now_ms = failed_at;
        script.ok(script.instance_report("db", 0, result(false)));
        assert_eq!(script.last_failure().last_seen_at, WallTime(last_seen_at));
    }
}

#[test]
fn invalid_checks_are_refused() {
    let mut script = Script::with(&["n1"]);
    let good = checked("db").checks.remove(0);
    for checks in [
        vec![good.clone(), good.clone()],
        vec![CheckSpec { probe: Probe::Tcp(String::new()), ..good.clone() }],
        vec![CheckSpec { probe: Probe::Tcp("a\n:1".to_owned()), ..good.clone() }],
        vec![CheckSpec { interval_ms: 999, ..good.clone() }],
        vec![CheckSpec { timeout_ms: 0, ..good.clone() }],
        vec![CheckSpec { failures: 0, ..good.clone() }],
        vec![CheckSpec { start_period_ms: u64::MAX, ..good }],
    ] {
        let specs = vec![WorkloadSpec { checks, ..singleton("db") }];
        assert_eq!(script.refused(Body::WorkloadsApplied { specs, if_version: None }), "INVALID");
    }
}

#[test]
fn slow_checks_lengthen_the_window_in_which_restarts_are_counted() {
    let mut spec = checked("db");
    assert_eq!(singleton("db").restart_window_ms(), 300_000);
    spec.checks[0].start_period_ms = 600_000;
    // Four attempts, each of ten minutes and three probes, a stop and a pause.
    assert_eq!(spec.restart_window_ms(), 4 * (600_000 + 15_000 + 10_000 + 30_000));
}
