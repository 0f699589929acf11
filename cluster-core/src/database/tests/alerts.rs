//! What operators are told when the host of a primary dies.

use super::*;
use crate::{alerting::rules::Rules, ledger::Subject, recovery::RecoveryView, time::Instant};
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

#[test]
fn an_outage_for_lack_of_a_leader_is_reported_afterwards() {
    for (seconds, alerts) in [(30, 1), (3, 0)] {
        let (mut story, mut rules) = (Story::whole(|_| ()), Rules::default());
        story.0.now_ms += 60_000;
        story.0.ok(Body::LeaderElected { node: id("n2") });
        let ledger = &mut story.0.ledger;
        let until = ledger.events.iter().next_back().unwrap().time;
        let roles = ledger.workloads.get_mut("db").unwrap().roles.as_mut().unwrap();
        roles.outages.spans.push((crate::time::WallTime(until.0 - seconds * 1_000), Some(until)));
        raised(&story, &mut rules, 0);
        let found = raised(&story, &mut rules, 6_000);
        assert_eq!(found.len(), alerts, "{found:?}");
        assert!(found.iter().all(|alert| alert.starts_with("QuorumLost: db stopped for 30 s")), "{found:?}");
    }
}

#[test]
fn a_reboot_of_the_majority_is_reported_wherever_the_primary_was() {
    for (rebooted, alerts) in [(&["n1", "n2"][..], 1), (&["n3", "n1"], 1), (&["n2", "n3"], 1), (&["n1"], 0)] {
        let (mut story, mut rules) = (Story::whole(|_| ()), Rules::default());
        rules.set_voters(vec![NODES.map(id).into()]);
        story.0.now_ms += 60_000;
        for node in rebooted {
            story.0.now_ms += 500;
            story.0.ok(crate::ledger::tests::rebooted(&story.0.ledger, id(node)));
        }
        if !rebooted.contains(&"n1") {
            story.crashes("n1");
        }
        raised(&story, &mut rules, 0);
        let found = raised(&story, &mut rules, 6_000);
        let outages = found.iter().filter(|alert| alert.starts_with("QuorumLost: db stopped, because"));
        assert_eq!(outages.count(), alerts, "{rebooted:?}: {found:?}");
    }
}
