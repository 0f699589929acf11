//! What operators are told when the host of a primary dies.

use super::*;
use crate::{
    alerting::rules::Rules,
    availability::{By, availability},
    ledger::{
        Subject,
        tests::{majority_restored, rebooted},
    },
    recovery::RecoveryView,
    time::{Instant, WallTime},
};
use std::collections::BTreeMap;

/// Evaluates the rules at `ms`. Returns the critical alerts as `NAME: SUMMARY`.
fn raised(story: &Story, rules: &mut Rules, ms: u64) -> Vec<String> {
    let view = RecoveryView { ledger: &story.0.ledger, live: &LiveView::default() };
    let changes = rules.step(Instant::from_millis(ms), &view, &BTreeMap::new());
    let line = |(_, body)| match body {
        Body::AlertRaised { name, summary, severity: crate::ledger::Severity::Critical, .. } => {
            Some(format!("{name}: {summary}"))
        }
        _ => None,
    };
    changes.into_iter().filter_map(line).collect()
}

#[test]
fn the_alert_waits_for_the_promotion_or_has_a_follow_up() {
    for is_promoted in [true, false] {
        let (mut story, mut rules) = (Story::whole(|_| ()), Rules::default());
        let old = Some(story.database().generation());
        story.0.now_ms = 50_000;
        story.loses("n1");
        story.0.open_failure(Subject::Node(id("n1")));
        for ms in [50_000, 54_000] {
            assert_eq!(raised(&story, &mut rules, ms), [""; 0]);
        }
        if is_promoted {
            story.holds("n2", old, 100);
            story.holds("n3", old, 100);
            story.decide();
            story.serves(&["n3"]);
            let expected =
                "NodeDead: n1 is dead, but its services are up: the database db has its primary on n2 now";
            assert_eq!(raised(&story, &mut rules, 55_000), [expected]);
        } else {
            let alerts = raised(&story, &mut rules, 60_000);
            for start in ["NodeDead: n1 is dead: db is down", "DatabaseDown: "] {
                assert!(alerts.iter().any(|alert| alert.starts_with(start)), "{alerts:?}");
            }
        }
    }
}

/// What happens in the seconds after 30 s without a leader.
#[derive(Clone, Copy, Debug)]
enum Return {
    Recorded,
    Rebooted(&'static str),
    /// The primary's host reports that its server has exited, and doesn't know when.
    PrimaryGone,
}

#[test]
fn an_outage_for_lack_of_a_leader_is_reported_and_counted_in_any_order_of_entries() {
    use Return::{PrimaryGone, Rebooted, Recorded};
    for (entries, is_outage) in [
        (&[Recorded, Rebooted("n1"), Rebooted("n2")][..], true),
        (&[Rebooted("n1"), Recorded, Rebooted("n3")], true),
        (&[Rebooted("n2"), Rebooted("n3"), Recorded, PrimaryGone], true),
        (&[PrimaryGone, Recorded], true),
        // Only the agents were away.
        (&[Recorded], false),
        // The majority stayed.
        (&[Rebooted("n2"), Rebooted("n1")], false),
    ] {
        let (mut story, mut rules) = (Story::whole(|_| ()), Rules::default());
        rules.set_voters(vec![NODES.map(id).into()]);
        story.0.now_ms += 60_000;
        story.0.ok(Body::LeaderElected { node: id("n2") });
        let back_at = story.0.ledger.clock;
        for entry in entries {
            story.0.now_ms += 500;
            match entry {
                Recorded => _ = story.0.ok(majority_restored(back_at, 30)),
                Rebooted(node) => _ = story.0.ok(rebooted(&story.0.ledger, id(node))),
                PrimaryGone => story.crashes("n1"),
            }
        }
        raised(&story, &mut rules, 0);
        let mut found = raised(&story, &mut rules, 6_000);
        found.retain(|alert| alert.starts_with("QuorumLost"));
        assert_eq!(found.len(), usize::from(is_outage), "{entries:?}: {found:?}");
        assert!(found.iter().all(|alert| alert.starts_with("QuorumLost: db stopped for 30 s")), "{found:?}");
        let ledger = &story.0.ledger;
        let down_ms =
            availability(ledger, By::Workload, Some(WallTime(back_at.0 - 40_000)), ledger.clock)[0].down_ms;
        assert_eq!(down_ms >= 30_000, is_outage, "{entries:?}: {down_ms} ms");
    }
}

#[test]
fn a_crash_long_after_the_majority_returned_is_no_part_of_that_outage() {
    let (mut story, mut rules) = (Story::whole(|_| ()), Rules::default());
    rules.set_voters(vec![NODES.map(id).into()]);
    story.0.now_ms += 60_000;
    story.0.ok(Body::LeaderElected { node: id("n2") });
    story.0.ok(majority_restored(story.0.ledger.clock, 30));
    story.0.now_ms += 20_000;
    story.crashes("n1");
    raised(&story, &mut rules, 0);
    let found = raised(&story, &mut rules, 6_000);
    assert!(!found.iter().any(|alert| alert.starts_with("QuorumLost")), "{found:?}");
}

#[test]
fn a_primary_that_is_lost_in_maintenance_names_the_command_that_ends_it() {
    let mut story = Story::whole(|_| ());
    story.0.ok(Body::MaintenanceBegun { workload: Some("db".into()), for_ms: 600_000 });
    story.loses("n1");
    assert!(story.trouble(Kind::Down).contains("`holdfast maintenance off db`"));
    story.0.ok(Body::MaintenanceEnded { workload: Some("db".into()), expired: None });
    assert!(!story.trouble(Kind::Down).contains("maintenance"));
}

#[test]
fn a_lease_that_ran_out_on_a_dead_host_is_no_loss_of_the_majority() {
    for (was_declared_dead, was_paused) in [(false, false), (false, true), (true, false), (true, true)] {
        let (mut story, mut rules) = (Story::whole(|_| ()), Rules::default());
        story.0.now_ms += 60_000;
        let ended_at = Some(WallTime(story.0.now_ms));
        if was_declared_dead {
            story.0.declare_dead("n3");
            story.0.open_failure(Subject::Node(id("n3")));
        }
        story.0.now_ms += 60_000;
        if was_declared_dead {
            story.returns("n3");
        }
        let (exit, detail) = (Exit::Code(1), Text::default());
        let ended =
            Report::Restarting { exit, restart_in_ms: 0, restarts: 1, detail, lease_ended: true, ended_at };
        let report = if was_paused { Report::Paused { ms: 60_000 } } else { ended };
        story.0.ok(story.0.instance_report("db", Story::index("n3"), report));
        raised(&story, &mut rules, 0);
        let found = raised(&story, &mut rules, 6_000);
        assert_eq!(
            found.iter().any(|alert| alert.starts_with("QuorumLost")),
            !was_declared_dead,
            "{found:?}"
        );
    }
}
