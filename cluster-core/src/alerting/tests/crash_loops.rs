//! Scenarios: instances that fail again and again.

use super::super::*;
use crate::{
    ledger::{Exit, FailureState, Report},
    recovery::harness::{Play, WALL, singleton},
    text::Text,
};

/// Three nodes, on which `payments` runs for this long after each start.
fn play(runs_for: u64) -> Play {
    let mut play = Play::new(&[""; 3]);
    play.channels(&["hook"]);
    play.dies_after.insert("payments".to_owned(), runs_for);
    play.apply(vec![singleton("payments")]);
    play.run(100);
    play
}

#[test]
fn the_alert_names_the_node_that_gave_up() {
    let mut play = play(30_000);
    let host = play.where_is("payments", 0);
    play.run(35_000);
    let now_on = play.where_is("payments", 0);
    assert_ne!(now_on, host, "it has moved before the alert fires");
    let summary = format!(
        "payments keeps failing on {host}: its restarts there are used up; payments is serving with 1 of 1 instances"
    );
    assert_eq!(play.told, [format!("hook firing {summary}")]);
    let alert = play.ledger.alerts.values().next().expect("an alert");
    assert_eq!(alert.labels["node"], host);
}

#[test]
fn an_instance_that_crashes_now_and_then_is_reported_at_first_and_when_given_up() {
    let mut play = play(15_000);
    play.run(600_000);
    assert_eq!((play.count("alert"), play.count("ended")), (2, 0), "{:?}", play.trace);
}

#[test]
fn a_crash_loop_is_over_once_the_instance_runs_for_longer_than_between_its_crashes() {
    let mut play = play(15_000);
    play.run(40_000);
    play.dies_after.clear();
    // The present instance still dies, 45 s after the first one was started.
    play.run(30_000);
    assert_eq!((play.count("alert"), play.count("ended")), (1, 0), "{:?}", play.trace);
    play.run(20_000);
    assert_eq!(play.count("ended: payments serves again"), 1, "{:?}", play.trace);
    assert_eq!(play.told.len(), 2, "{:?}", play.told);
}

#[test]
fn stopping_an_instance_that_has_just_recovered_ends_its_alert() {
    let mut play = play(15_000);
    play.run(27_000);
    assert_eq!(play.failure("payments/0").1.state, FailureState::Recovered);
    play.commit(Body::WorkloadStopped { name: "payments".to_owned() });
    play.run(1_000);
    assert_eq!(play.count("ended: payments isn't wanted any more"), 1, "{:?}", play.trace);
}

fn report(play: &mut Play, report: Report) {
    let placement = play.ledger.slot("payments", 0).and_then(|slot| slot.placement.clone()).expect("placed");
    play.commit(Body::InstanceReported {
        node: placement.node,
        workload: "payments".to_owned(),
        index: 0,
        generation: placement.generation,
        instance: placement.instance,
        report,
    });
}

/// It runs for 15 s, crashes, and is restarted on its node.
fn crash(play: &mut Play, restarts: u32) {
    play.run(15_000);
    let (exit, detail) = (Exit::Code(1), String::new());
    report(
        play,
        Report::Restarting {
            exit,
            restart_in_ms: 500,
            restarts,
            detail: detail.into(),
            lease_ended: false,
            ended_at: None,
        },
    );
    play.run(500);
    let started_at = WallTime(WALL + play.now);
    report(play, Report::Running { pid: 5_000 + restarts, started_at, unconfined: false });
}

/// Each failure recovers before the next crash.
#[test]
fn crashes_on_the_next_node_belong_to_the_same_alert() {
    let mut play = Play::new(&[""; 3]);
    play.channels(&["hook"]);
    play.apply(vec![singleton("payments")]);
    play.run(100);
    let host = play.where_is("payments", 0);
    (1..=3).for_each(|restarts| crash(&mut play, restarts));
    play.run(15_000);
    report(&mut play, Report::GaveUp { exit: Exit::Code(1), detail: Text::default() });
    (1..=3).for_each(|restarts| crash(&mut play, restarts));
    assert!(play.ledger.failures.len() > 5, "{:?}", play.ledger.failures);
    assert_eq!((play.count("alert"), play.count("ended")), (1, 0), "{:?}", play.trace);
    assert_eq!(play.count(&format!("alert CrashLoop: payments keeps failing on {host}")), 1);
    play.run(28_000);
    assert_eq!(play.count("ended"), 0, "{:?}", play.trace);
    play.run(4_000);
    assert_eq!(play.count("ended: payments serves again"), 1, "{:?}", play.trace);
}

#[test]
fn giving_up_is_reported_once() {
    let mut play = play(3_000);
    play.run(120_000);
    assert_eq!(play.told.len(), 2, "{:?}", play.trace);
    assert!(play.told[1].ends_with("a person is needed; payments is down"), "{:?}", play.told);
    play.new_leader();
    play.run(60_000);
    assert_eq!((play.count("alert"), play.count("ended")), (2, 0), "{:?}", play.trace);
    play.commit(Body::WorkloadStopped { name: "payments".to_owned() });
    play.run(1_000);
    assert_eq!(play.count("ended"), 2);
}
