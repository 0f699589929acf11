//! Scenarios: an instance doesn't serve, although it hasn't exited.

use super::*;
use crate::{
    availability::{By, availability},
    ledger::{Body, Exit, FEATURE_LEVEL, FailureState, Kind, Report, ServiceState, WorkloadSpec},
    recovery::{
        harness::{Play, WALL, replicas, singleton},
        tests::data::with_data,
    },
};

fn running(level: u16, specs: Vec<WorkloadSpec>) -> Play {
    let mut play = Play::of_level(level, &[""; 3]);
    play.apply(specs);
    play.run(10_000);
    play
}

fn report_readiness(play: &mut Play, passing: bool) {
    let check = READY_CHECK.to_owned();
    let output = "activating".into();
    play.report("db", 0, Report::Checked { check, passing, output, starting: !passing, passed_ms_ago: None });
}

/// The unit of `db` has just been restarted by hand, and hangs.
fn hanging() -> Play {
    let mut play = running(FEATURE_LEVEL, vec![singleton("db")]);
    report_readiness(&mut play, false);
    play
}

fn present_outage(play: &Play) -> Option<Outage> {
    outage(&play.ledger, "db", WallTime(WALL + play.now))
}

#[test]
fn each_hanging_start_is_one_failure_with_one_alert_and_is_not_killed() {
    let mut play = running(FEATURE_LEVEL, vec![singleton("db")]);
    for round in 1..=2 {
        report_readiness(&mut play, false);
        play.run(29_000);
        assert_eq!(present_outage(&play), None);
        play.new_leader();
        play.run(90_000);
        assert!(present_outage(&play).is_some_and(|outage| outage.is_total && !outage.is_overdue));
        assert_eq!(play.ledger.failures.len(), round - 1);
        play.run(3_000);
        assert_eq!(play.count("alert WorkloadDown: db is down, because it isn't ready"), round);
        play.new_leader();
        play.run(78_000);
        report_readiness(&mut play, true);
        play.run(1_000);
        assert_eq!((play.count("alert"), play.count("ended: db")), (round, round), "{:#?}", play.trace);
    }
    let account = &availability(&play.ledger, By::Workload, None, play.ledger.clock)[0];
    assert_eq!((account.failures, account.down_ms), (2, 400_000));
    assert_eq!((play.count("placed"), play.count("evicted")), (1, 0));
    assert!(play.ledger.interruptions.is_empty());
}

#[test]
fn a_restart_that_fails_its_check_is_downtime_only_since_that_restart() {
    let mut play = hanging();
    let restarted_at = play.ledger.clock;
    play.run(20_000);
    let check = READY_CHECK.to_owned();
    let output = "unhealthy".into();
    play.report(
        "db",
        0,
        Report::Checked { check, passing: false, output, starting: false, passed_ms_ago: None },
    );
    assert_eq!(play.failure("db/0").1.last_seen_at, restarted_at);
}

#[test]
fn an_exit_after_the_deadline_raises_no_second_alert() {
    let mut play = hanging();
    play.run(130_000);
    play.report("db", 0, Report::GaveUp { exit: Exit::Code(1), detail: "timeout".into() });
    play.run(60_000);
    assert_eq!((play.count("alert"), play.count("ended: db")), (1, 1), "{:#?}", play.trace);
    assert_eq!(play.ledger.unended_failures().count(), 0);
}

#[test]
fn a_stop_or_a_deletion_closes_the_record() {
    for order in [Body::WorkloadStopped { name: "db".into() }, Body::WorkloadDeleted { name: "db".into() }] {
        let mut play = hanging();
        play.run(130_000);
        play.commit(order);
        play.run(1_000);
        assert_eq!(play.failure("db/0").1.state, FailureState::Closed);
        assert_eq!(play.count("ended: db"), 1);
        assert!(play.ledger.interruptions.is_empty());
    }
}

#[test]
fn the_deadline_begins_again_after_maintenance() {
    let mut play = hanging();
    let since = play.ledger.clock;
    play.commit(Body::MaintenanceBegun { workload: None, for_ms: 600_000 });
    play.run(300_000);
    play.commit(Body::MaintenanceEnded { workload: None, expired: None });
    play.commit(Body::InstanceOverdue { workload: "db".into(), index: 0, since, reason: "late".into() });
    play.run(110_000);
    assert!(play.ledger.failures.is_empty());
    play.run(20_000);
    assert_eq!(play.count("alert WorkloadDown"), 1);
}

#[test]
fn a_slow_replica_lowers_the_health_only_after_its_deadline() {
    let mut play = running(FEATURE_LEVEL, vec![replicas("db", 2)]);
    report_readiness(&mut play, false);
    play.run(110_000);
    assert_eq!(present_outage(&play), None);
    play.run(20_000);
    assert!(present_outage(&play).is_some_and(|outage| !outage.is_total));
    assert_eq!(play.count("alert WorkloadDown: db is serving with 1 of 2 instances"), 1, "{:#?}", play.trace);
}

#[test]
fn a_restart_that_hangs_in_its_stop_is_a_failure() {
    let mut play = running(FEATURE_LEVEL, vec![singleton("db")]);
    play.hangs_at_stop.insert("db".to_owned());
    play.commit(Body::WorkloadRestarted { name: "db".into() });
    play.run(130_000);
    assert_eq!(play.count("alert WorkloadDown: db is down, because it is still stopping"), 1);
    play.hangs_at_stop.clear();
    play.run(1_000);
    assert_eq!(play.failure("db/0").1.state, FailureState::Recovered);
}

#[test]
fn an_overdue_workload_still_waits_for_its_predecessor_whose_alert_covers_it() {
    let mut play = waiting_for_db(singleton("web"));
    play.run(200_000);
    assert_eq!(play.where_is("web", 0), "nowhere");
    assert_eq!(play.ledger.unended_failures().count(), 2);
    report_readiness(&mut play, true);
    play.run(60_000);
    assert_eq!((play.count("alert"), play.ledger.unended_failures().count()), (1, 0), "{:#?}", play.trace);
}

#[test]
fn a_project_serves_only_while_all_its_containers_are_up() {
    let mut play = running(FEATURE_LEVEL, vec![singleton("db")]);
    for (state, open_failures) in [(ServiceState::Starting, 1), (ServiceState::Healthy, 0)] {
        let service = ServiceStatus {
            name: "sql".into(),
            number: 1,
            state,
            restarts: 0,
            last_failure: None,
            role: Default::default(),
            problem: None,
        };
        play.report("db", 0, Report::Services { services: vec![service] });
        play.run(130_000);
        assert_eq!(play.ledger.open_failures().count(), open_failures);
    }
}

#[test]
fn level_4_has_no_deadlines() {
    let mut play = running(4, vec![singleton("db")]);
    report_readiness(&mut play, false);
    play.run(200_000);
    assert!(play.ledger.interruptions.is_empty() && play.ledger.failures.is_empty());
}

#[test]
fn a_backup_does_not_extend_the_deadline_of_a_stop() {
    let play = running(FEATURE_LEVEL, vec![with_data()]);
    assert_eq!(Stage::Stopping.deadline_ms(&play.ledger.workloads["db"], 0), 120_000);
}

/// `web` has just been started, and waits for `db`, which has been hanging for 20 s.
fn waiting_for_db(web: WorkloadSpec) -> Play {
    let web = WorkloadSpec { after: vec!["db".to_owned()], ..web };
    let mut play = running(FEATURE_LEVEL, vec![singleton("db"), web]);
    report_readiness(&mut play, false);
    play.commit(Body::WorkloadStopped { name: "web".into() });
    play.run(20_000);
    play.commit(Body::WorkloadStarted { name: "web".into() });
    play
}

#[test]
fn a_daemon_that_waits_for_a_stopped_workload_raises_one_alert() {
    let mut play = waiting_for_db(WorkloadSpec { kind: Kind::Daemon, ..replicas("web", 1) });
    play.commit(Body::WorkloadStopped { name: "db".into() });
    play.run(200_000);
    assert_eq!(play.count("alert WorkloadDown: web"), 1, "{:#?}", play.trace);
}

#[test]
fn an_alert_that_maintenance_mutes_does_not_cover_a_waiting_workload() {
    let mut play = waiting_for_db(singleton("web"));
    play.run(110_000);
    assert_eq!(play.count("alert WorkloadDown: db"), 1);
    play.commit(Body::MaintenanceBegun { workload: Some("db".into()), for_ms: 600_000 });
    play.run(60_000);
    let alert =
        "alert WorkloadDown: web is down, because it hasn't started: waits for db; db is in maintenance";
    assert_eq!(play.count(alert), 1, "{:#?}", play.trace);
}
