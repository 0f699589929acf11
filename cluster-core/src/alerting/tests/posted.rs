//! Scenarios: alerts that other systems post, and stop posting.

use super::super::*;
use crate::{
    ledger::{POSTED_PREFIX, Severity},
    recovery::harness::{Play, WALL},
    time::WallTime,
};

const MINUTE: u64 = 60_000;

/// Three nodes, and a leader that has led for some minutes. The channel `hook` gets all alerts.
fn cluster() -> Play {
    let mut play = Play::new(&[""; 3]);
    play.channels(&["hook"]);
    play.run(3 * MINUTE);
    play
}

fn post(play: &mut Play, name: &str, lasts_ms: u64) {
    post_begun(play, name, lasts_ms, None);
}

fn post_begun(play: &mut Play, name: &str, lasts_ms: u64, began_at: Option<WallTime>) {
    let valid_until = WallTime(WALL + play.now + lasts_ms);
    play.commit(Body::AlertPosted {
        name: name.to_owned(),
        severity: Severity::Warning,
        dedup_key: format!("{POSTED_PREFIX}1"),
        labels: [].into(),
        summary: "db-1 is full".to_owned(),
        description: String::new(),
        valid_until,
        began_at,
        runbook: None,
    });
}

fn extend(play: &mut Play, lasts_ms: u64) {
    let until = WallTime(WALL + play.now + lasts_ms);
    play.commit(Body::AlertsExtended { until: vec![(format!("{POSTED_PREFIX}1"), until)] });
}

#[test]
fn a_posted_alert_ends_when_it_isnt_posted_again() {
    let mut play = cluster();
    post(&mut play, "DiskFull", 5 * MINUTE);
    play.run(4 * MINUTE);
    extend(&mut play, 5 * MINUTE);
    play.run(5 * MINUTE - 1_000);
    assert_eq!(play.told, ["hook firing db-1 is full"]);
    play.run(3_000);
    assert_eq!(play.told_to("hook"), ["firing db-1 is full", "resolved db-1 is full"]);
    assert_eq!(play.count("expired, since it wasn't posted again"), 1);
    assert!(play.refused.is_empty(), "{:?}", play.refused);
}

#[test]
fn the_built_in_rules_dont_end_a_posted_alert() {
    let mut play = cluster();
    post(&mut play, "NodeDead", 5 * MINUTE);
    play.run(4 * MINUTE);
    assert_eq!(play.told, ["hook firing db-1 is full"]);
}

#[test]
fn a_new_leader_waits_for_extensions() {
    let mut play = cluster();
    post(&mut play, "DiskFull", MINUTE);
    play.run(MINUTE - 500);
    play.new_leader();
    play.run(60_000);
    assert_eq!(play.count("ended"), 0);
    extend(&mut play, MINUTE);
    play.run(59_000);
    assert_eq!(play.count("ended"), 0);
    play.run(3_000);
    assert_eq!(play.count("ended"), 1);
}

/// Posts an alert that began, and perhaps ended, at these times after the start of the scenario, by the clock of the
/// posting system.
fn post_between(play: &mut Play, began: u64, ended: Option<u64>) {
    let dedup_key = format!("{POSTED_PREFIX}1");
    play.commit(match ended {
        Some(ended) => Body::PostedEnded {
            dedup_key,
            ended_at: WallTime(WALL + ended),
            summary: "it is over: db-1 is full".into(),
        },
        None => Body::AlertPosted {
            name: "DiskFull".to_owned(),
            severity: Severity::Warning,
            dedup_key,
            labels: [].into(),
            summary: "db-1 is full".to_owned(),
            description: String::new(),
            valid_until: WallTime(WALL + play.now + 5 * MINUTE),
            began_at: Some(WallTime(WALL + began)),
            runbook: None,
        },
    });
}

/// An alert that one system posted for a minute, and whose end it posted 3 s ago. Returns its start, too.
fn ended_by_one_poster() -> (Play, u64) {
    let mut play = cluster();
    let began = play.now;
    post_between(&mut play, began, None);
    play.run(MINUTE);
    let ended = play.now;
    post_between(&mut play, began, Some(ended));
    play.run(3_000);
    (play, began)
}

#[test]
fn a_second_poster_that_sees_the_end_later_causes_no_message() {
    let (mut play, began) = ended_by_one_poster();
    assert_eq!(play.told_to("hook").len(), 2, "{:?}", play.told);
    post_between(&mut play, began + 20, None);
    play.run(MINUTE);
    let now = play.now;
    post_between(&mut play, began + 20, Some(now));
    play.run(MINUTE);
    assert_eq!(play.told_to("hook").len(), 2, "{:?}", play.told);
}

#[test]
fn a_second_poster_that_keeps_posting_causes_a_message_after_a_while() {
    let (mut play, began) = ended_by_one_poster();
    post_between(&mut play, began + 20, None);
    play.run(MINUTE);
    assert_eq!(play.told_to("hook").len(), 2, "{:?}", play.told);
    play.run(MINUTE / 2);
    assert_eq!(play.told_to("hook").last(), Some(&"firing db-1 is full"));
}

#[test]
fn a_notice_has_the_start_that_was_posted_unless_it_is_in_the_future() {
    for (began_at, shown) in [(Some(1_000), 1_000), (Some(u64::MAX), 0), (None, 0)] {
        let mut play = cluster();
        post_begun(&mut play, "DiskFull", 5 * MINUTE, began_at.map(WallTime));
        play.run(100);
        let (id, alert) = play.ledger.alerts.iter().next_back().expect("it was posted");
        let notice = Notice::of(&play.ledger, *id, crate::ledger::Phase::Firing, "n1", 1).expect("it fires");
        let expected = if shown == 0 { alert.starts_at } else { WallTime(shown) };
        assert_eq!((notice.starts_at, alert.shown_start()), (expected, expected));
    }
}
