//! Servers that are alive, but don't keep up.

use super::*;
use crate::{
    availability::{By, availability},
    serving::{Outage, outage},
    time::WallTime,
};

#[test]
fn a_stalled_primary_is_replaced_only_by_a_standby_whose_disk_works() {
    let mut story = Story::whole(|_| ());
    let generation = story.database().generation();
    story.amends("n1", |report| report.is_stalled = true);
    story.amends("n2", |report| report.is_stalled = true);
    assert_eq!(story.steps(), []);
    assert_eq!(story.0.refused(change(RoleChange::PrimaryStalled { generation })), "STALE");
    story.amends("n2", |report| report.is_stalled = false);
    story.decide();
    assert!(matches!(story.duty("n1"), Duty::Lead(_)), "the standby gets time to report a stall");
    story.decide_within(Duration::MAX);
    assert_eq!(story.duty("n1"), Duty::StepDown { generation });
    assert_eq!(story.database().roles.outages.spans.len(), 1);
}

#[test]
fn a_stalled_or_slow_standby_stops_confirming() {
    let mut stalled = Story::whole(|_| ());
    stalled.amends("n2", |report| report.is_stalled = true);
    let mut slow = Story::whole(|_| ());
    slow.primary_amends(|leading| leading.standbys.get_mut(&id("n2")).unwrap().receive_lag_ms = Some(2_000));
    for mut story in [stalled, slow] {
        story.decide();
        assert_eq!(story.database().roles.confirming, Confirming::Next(id("n3")));
    }
}

#[test]
fn the_primary_is_not_stopped_for_a_standby_with_a_backlog() {
    let mut story = Story::whole(|_| ());
    story.primary_amends(|leading| leading.standbys.get_mut(&id("n2")).unwrap().has_backlog = true);
    assert_eq!(story.database().best_next_primary(), Some(id("n3")));
    story.0.ok(change(RoleChange::SwitchOrdered { to: Some(id("n2")) }));
    story.decide_within(Duration::MAX);
    assert!(matches!(story.duty("n1"), Duty::Lead(lead) if !lead.prepares_switch));
}

#[test]
fn a_standby_that_has_received_but_not_replayed_may_be_promoted() {
    let mut story = Story::whole(|spec| spec.lose = Lose::Seconds);
    let old = Some(story.database().generation());
    let late = Standby { streams: true, lag_ms: 64_000, receive_lag_ms: Some(0), ..Standby::default() };
    story.primary_amends(|leading| leading.standbys.extend([(id("n2"), late)]));
    assert!(story.trouble(Kind::Behind).contains("receives all commits"));
    story.loses("n1");
    story.holds("n2", old, 100);
    story.decide_within(Duration::MAX);
    assert_eq!(story.primary().as_deref(), Some("n2"));
}

#[test]
fn a_loss_is_suggested_only_when_waiting_cannot_help() {
    let mut story = Story::whole(|_| ());
    let old = Some(story.database().generation());
    story.loses("n1");
    story.holds("n3", old, 100);
    assert!(story.trouble(Kind::Down).ends_with("every commit, on n1, n2"));
    story.loses("n2");
    assert!(story.trouble(Kind::Down).contains("--accept-loss"));
}

#[test]
fn an_impaired_standby_confirms_last_and_is_not_switched_to() {
    let mut story = Story::whole(|_| ());
    story.amends("n2", |report| report.is_impaired = true);
    story.decide();
    assert_eq!(story.database().roles.confirming, Confirming::Next(id("n3")));
    story.amends("n3", |report| report.is_impaired = true);
    assert_eq!(story.database().best_standby(), Some(id("n3")), "it still stores commits");
    for to in [None, Some(id("n2"))] {
        assert_eq!(story.0.refused(change(RoleChange::SwitchOrdered { to })), "NOT_WANTED");
    }
    story.amends("n1", |report| report.is_impaired = true);
    story.0.ok(change(RoleChange::SwitchOrdered { to: None }));
}

#[test]
fn a_stall_that_passes_its_deadline_costs_availability() {
    let mut story = Story::whole(|_| ());
    assert!(story.0.ledger.interruptions.is_empty());
    story.amends("n1", |report| report.is_stalled = true);
    story.0.now_ms += 50_000;
    let now = WallTime(story.0.ledger.clock.0 + 50_000);
    let Outage { index, since, is_overdue, is_total, .. } = outage(&story.0.ledger, "db", now).unwrap();
    assert!(is_overdue && is_total);
    story.0.ok(Body::InstanceOverdue { workload: "db".into(), index, since, reason: "it stalls".into() });
    story.amends("n1", |report| report.is_stalled = false);
    assert_eq!(story.0.ledger.unended_failures().count(), 0);
    let account = &availability(&story.0.ledger, By::Workload, Some(since), now)[0];
    assert_eq!((account.failures, account.down_ms), (1, 50_000));
}
