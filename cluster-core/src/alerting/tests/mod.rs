//! Scenarios: failures, and the alerts and messages that they cause.

mod agents;
mod channels;
mod crash_loops;
mod crashes;
mod data;
mod delays;
mod final_state;
mod impact;
mod incidents;
mod many;
mod nodes;
mod outages;
mod pipeline;
mod posted;
mod rules;
mod sending;
mod stops;
mod suppression;
mod texts;

use super::*;
use crate::{
    ledger::{Driver, Exit, FailureState, Phase, Report, WorkloadSpec},
    recovery::{
        Heard,
        harness::{Play, WALL, replicas, singleton},
    },
};

const FIVE: [&str; 5] = [""; 5];

/// A cluster of five nodes that runs `counter`. The channel `hook` gets all alerts.
fn cluster() -> Play {
    let mut play = Play::new(&FIVE);
    play.channels(&["hook"]);
    play.apply(vec![singleton("counter")]);
    play.run(200);
    play
}

/// A cluster that just declared the host of `counter` dead, and the name of that host.
pub(super) fn after_loss() -> (Play, String) {
    let mut play = cluster();
    let host = play.where_is("counter", 0);
    play.lose(&[&host]);
    (play, host)
}

pub(super) fn notification(play: &Play, phase: Phase) -> crate::ledger::Notification {
    let alert = play.ledger.alerts.values().next().expect("an alert");
    alert.notifications.iter().find(|n| n.phase == phase).expect("a notification").clone()
}

#[test]
fn a_lost_host_causes_one_firing_and_one_resolved_message() {
    let (mut play, host) = after_loss();
    play.run(60_000);
    let now_on = play.where_is("counter", 0);
    let summary = format!("{host} is dead, but its services are up: counter moved to {now_on}");
    assert_eq!(play.told, [format!("hook firing {summary}")]);
    play.return_of(&host);
    let back = play.now;
    play.run(1_000);
    assert!(play.trace.iter().any(|line| line.contains("send hook resolved")), "{:?}", play.trace);
    assert!(play.time_of("ended") < back + 100);
    play.run(60_000);
    assert_eq!(play.told.len(), 2);
    assert_eq!(play.ledger.alerts.len(), 1);
    assert!(play.refused.is_empty(), "{:?}", play.refused);
}

#[test]
fn the_alert_waits_for_the_move_for_a_limited_time() {
    let (mut play, _) = after_loss();
    play.run(3_000);
    let (served, told) = (play.time_of("placed counter/0"), play.time_of("alert NodeDead"));
    assert!(told > served && play.time_of("safe") < told);
    let (mut play, host) = after_loss();
    let declared = play.now;
    play.mute_voters = (1..=5).map(NodeId).collect();
    play.run(5_000);
    assert!((declared + 3_000..declared + 3_100).contains(&play.time_of("alert NodeDead")));
    assert_eq!(play.told, [format!("hook firing {host} is dead: counter is down and has no new host yet")]);
}

#[test]
fn a_host_that_returns_before_its_alert_fires_causes_none() {
    let (mut play, host) = after_loss();
    play.mute_voters = (1..=5).map(NodeId).collect();
    play.run(500);
    assert!(play.told.is_empty());
    play.return_of(&host);
    play.run(3_000);
    play.run(60_000);
    assert!(!play.told.iter().any(|told| told.contains("is dead")), "{:?}", play.told);
    play.new_leader();
    play.run(5_000);
    assert_eq!(play.count("alert NodeDead"), 0);
}

#[test]
fn removing_a_node_ends_its_alert() {
    let (mut play, host) = after_loss();
    play.run(5_000);
    let node = play.id(&host);
    let epoch = play.ledger.nodes[&node].epoch;
    play.commit(Body::NodeRemoved { node, epoch });
    play.run(500);
    assert_eq!(play.count(&format!("ended: {host} was removed")), 1);
}

#[test]
fn a_lost_lease_has_its_own_alert() {
    let mut play = cluster();
    let host = play.where_is("counter", 0);
    play.lose_lease(&host);
    play.run(5_000);
    assert_eq!(play.count("alert LeaseLost"), 1);
    assert_eq!(play.count("alert"), 1);
    play.return_of(&host);
    play.run(200);
    assert_eq!(play.count("has a lease again"), 1);
}

/// Its failure is still the one of the lost lease.
#[test]
fn a_node_that_dies_after_it_lost_its_lease_has_the_alert_of_a_dead_node() {
    let mut play = cluster();
    let host = play.where_is("counter", 0);
    play.lose_lease(&host);
    play.run(5_000);
    play.lose(&[&host]);
    play.run(5_000);
    assert_eq!((play.count("alert LeaseLost"), play.count("alert NodeDead")), (1, 1), "{:?}", play.trace);
    assert_eq!(play.count("ended"), 0, "a death resolves nothing: {:?}", play.trace);
    play.return_of(&host);
    play.run(5_000);
    assert_eq!(play.count(&format!("ended: {host} is back")), 1, "{:?}", play.trace);
    assert_eq!((play.count("alert LeaseLost"), play.count("ended")), (1, 2), "{:?}", play.trace);
}

#[test]
fn an_instance_that_ended_with_its_lease_and_was_moved_is_no_crash_loop() {
    let mut play = cluster();
    let host = play.where_is("counter", 0);
    let (node, placement) = (play.id(&host), play.ledger.workloads["counter"].slots[&0].placement.clone());
    let placement = placement.expect("it runs");
    play.commit(Body::InstanceReported {
        node,
        workload: "counter".to_owned(),
        index: 0,
        generation: placement.generation,
        instance: placement.instance,
        report: Report::Restarting {
            exit: Exit::Signal(9),
            restart_in_ms: 0,
            restarts: 1,
            detail: "the node's lease ran out".into(),
            lease_ended: true,
            ended_at: None,
        },
    });
    play.lose_lease(&host);
    play.run(5_000);
    assert_eq!((play.count("alert CrashLoop"), play.count("alert LeaseLost")), (0, 1), "{:?}", play.trace);
}

#[test]
fn alerts_of_other_rules_arent_changed() {
    let mut play = cluster();
    play.commit(Body::AlertRaised {
        name: "TooWarm".to_owned(),
        severity: crate::ledger::Severity::Warning,
        dedup_key: "TooWarm/n1".to_owned(),
        failure: None,
        labels: BTreeMap::new(),
        summary: "n1 is too warm".into(),
        description: "".into(),
    });
    play.run(5_000);
    assert_eq!((play.told.len(), play.count("ended")), (1, 0));
}

#[test]
fn a_crash_loop_causes_one_alert() {
    let mut play = cluster();
    let mut stays = singleton("broken");
    stays.recovery.migrate = false;
    play.broken.insert("broken".to_owned());
    play.apply(vec![stays]);
    play.run(120_000);
    assert_eq!(play.count("alert"), 1, "{:?}", play.trace);
    assert_eq!(play.count("alert CrashLoop"), 1);
    assert_eq!(play.failure("broken/0").1.state, FailureState::Unrecoverable);
    assert_eq!(play.told.len(), 1);
    play.commit(Body::WorkloadStopped { name: "broken".to_owned() });
    play.run(1_000);
    assert_eq!(play.told.len(), 2);
}

#[test]
fn the_alert_of_a_dead_node_covers_its_instances() {
    let (mut play, host) = after_loss();
    play.mute_voters = (1..=5).map(NodeId).collect();
    play.run(60_000);
    assert_eq!(play.count("alert"), 1, "{:?}", play.trace);
    play.return_of(&host);
    play.run(29_000);
    assert_eq!(play.count("alert"), 1, "it gets time to start: {:?}", play.trace);
    play.run(3_000);
    let summary = format!("alert WorkloadDown: counter has been down since it failed on {host}");
    assert_eq!(play.count(&summary), 1, "no other alert covers it now: {:?}", play.trace);
    play.broken.insert("counter".to_owned());
    play.mute_voters.clear();
    play.run(10_000);
    assert_eq!(play.count("alert"), 2, "its crash loop is the same failure: {:?}", play.trace);
    play.broken.clear();
    play.commit(Body::WorkloadStopped { name: "counter".to_owned() });
    play.run(1_000);
    assert_eq!(play.count("ended: counter"), 1);
}

#[test]
fn an_instance_that_its_new_node_doesnt_start_causes_an_alert_of_its_own() {
    let (mut play, _) = after_loss();
    let declared = play.now;
    play.deaf = (1..=5).map(NodeId).collect();
    play.run(35_000);
    let alert = play.time_of("alert WorkloadDown: counter");
    assert!((declared + 29_000..declared + 31_000).contains(&alert), "{:?}", play.trace);
}

#[test]
fn an_unplaceable_workload_causes_one_alert_after_a_while() {
    let mut play = Play::new(&["", ""]);
    play.channels(&["hook"]);
    play.apply(vec![replicas("web", 2)]);
    play.run(300);
    for node in [1, 2] {
        play.commit(Body::NodeDraining { node: NodeId(node) });
    }
    play.run(9_900);
    assert_eq!(play.count("alert"), 0);
    play.run(60_000);
    assert_eq!(
        play.count("alert Unplaceable: web has no suitable node for 2 of 2 instances"),
        1,
        "{:?}",
        play.trace
    );
    assert_eq!(play.count("alert"), 1);
    play.commit(Body::NodeUndrained { node: NodeId(2) });
    play.run(500);
    assert_eq!(play.count("ended: web no longer lacks suitable nodes"), 1);
}

#[test]
fn a_short_lack_of_nodes_causes_no_alert() {
    let mut play = Play::new(&[""]);
    play.live.heard.insert(NodeId(1), Heard::Suspect);
    play.apply(vec![singleton("counter")]);
    play.run(9_000);
    play.commit(Body::WorkloadStopped { name: "counter".to_owned() });
    play.run(5_000);
    play.commit(Body::WorkloadStarted { name: "counter".to_owned() });
    play.run(9_000);
    assert_eq!(play.count("alert"), 0, "the wait starts anew");
    play.run(1_500);
    assert_eq!(play.count("alert Unplaceable"), 1);
}

#[test]
fn a_node_that_does_not_say_whether_a_unit_runs_there_causes_an_alert_in_the_end() {
    let mut play = Play::new(&["", ""]);
    let unit = || "db.service".to_owned();
    let examined = |play: &mut Play, node| {
        play.ledger.nodes.get_mut(&NodeId(node)).unwrap().profile.units.insert(unit(), false);
    };
    examined(&mut play, 1);
    play.apply(vec![WorkloadSpec { driver: Driver::of_unit(unit()), ..singleton("db") }]);
    play.run(55_000);
    assert_eq!(play.count("alert"), 0);
    play.run(10_000);
    assert_eq!(play.count("alert Unplaceable: db has no suitable node for 1 of 1 instances"), 1);
    let alert = play.ledger.alerts.values().next().unwrap();
    assert!(alert.description.contains("1 not examined yet, 1 waiting until all are"), "{alert:?}");
    examined(&mut play, 2);
    play.run(500);
    assert_eq!(play.count("ended: db no longer lacks suitable nodes"), 1);
}

#[test]
fn an_unplaceable_instance_causes_no_workload_down_alert() {
    let mut play = Play::new(&["", "", ""]);
    play.apply(vec![singleton("counter")]);
    play.run(300);
    let host = play.where_is("counter", 0);
    for node in (1..=3).map(NodeId).filter(|id| play.name(*id) != host).collect::<Vec<_>>() {
        play.commit(Body::NodeDraining { node });
    }
    play.lose(&[&host]);
    play.commit(Body::NodeDraining { node: play.id(&host) });
    play.run(4_000);
    play.return_of(&host);
    play.run(60_000);
    assert_eq!((play.count("alert NodeDead"), play.count("alert Unplaceable")), (1, 1), "{:?}", play.trace);
    assert_eq!(play.count("alert WorkloadDown"), 0);
}

#[test]
fn the_alert_of_the_circuit_breaker_ends_when_a_node_returns() {
    let mut play = Play::new(&[""; 8]);
    play.channels(&["hook"]);
    play.lose(&["n6", "n7", "n8"]);
    play.run(100);
    assert_eq!(play.count("alert BrakeEngaged"), 1);
    assert_eq!(play.count("alert NodeDead"), 3);
    play.return_of("n6");
    play.run(100);
    assert_eq!(play.count("ended: work is moved again"), 1);
    assert_eq!(play.count("ended: n6 is back"), 1);
}

#[test]
fn a_notice_is_built_from_the_ledger() {
    let (mut play, host) = after_loss();
    play.run(5_000);
    let (id, alert) = play.ledger.alerts.iter().next().expect("an alert");
    let firing = Notice::of(&play.ledger, *id, Phase::Firing, "n1", 1).expect("it fires");
    assert_eq!((firing.cluster.as_str(), firing.leader.as_str(), firing.term), ("shop", "n1", 1));
    assert_eq!((firing.alert.as_str(), firing.ends_at), ("NodeDead", None));
    assert_eq!(
        firing.dedup_key,
        format!("NodeDead/{}/{}", play.id(&host), alert.failure.expect("its failure"))
    );
    assert_eq!(firing.labels["node"], host);
    assert!(firing.description.contains("serving after"), "{}", firing.description);
    assert_eq!(Notice::of(&play.ledger, *id, Phase::Resolved, "n1", 1), None);
    let id = *id;
    play.ledger.alerting.runbooks = Some("https://wiki/".to_owned());
    let firing = Notice::of(&play.ledger, id, Phase::Firing, "n1", 1).expect("it fires");
    assert_eq!(firing.runbook.as_deref(), Some("https://wiki/NodeDead"));
    play.return_of(&host);
    play.run(500);
    let resolved = Notice::of(&play.ledger, id, Phase::Resolved, "n1", 1).expect("it ended");
    assert_eq!((&resolved.id, &resolved.dedup_key), (&firing.id, &firing.dedup_key));
    assert!(resolved.ends_at.is_some());
}

#[test]
fn a_lost_majority_is_reported_once_there_is_a_leader_again() {
    for (away_ms, expected) in [(35_000, 1), (5_000, 0)] {
        let mut play = Play::new(&FIVE);
        play.channels(&["hook"]);
        play.apply(vec![singleton("counter"), replicas("web", 2)]);
        play.run(10_000);
        let placements: Vec<_> =
            play.ledger.placements().map(|(name, index, p)| (name.to_owned(), index, p.clone())).collect();
        let ended_at = WallTime(WALL + play.now + 1_000);
        play.now += away_ms;
        play.new_leader();
        for (workload, index, placement) in placements {
            play.commit(Body::InstanceReported {
                node: placement.node,
                workload,
                index,
                generation: placement.generation,
                instance: placement.instance,
                report: Report::Restarting {
                    exit: Exit::Signal(9),
                    restart_in_ms: 100,
                    restarts: 1,
                    detail: "the node's lease ran out".into(),
                    lease_ended: true,
                    ended_at: Some(ended_at),
                },
            });
        }
        play.run(20_000);
        let summary = "alert QuorumLost: counter, web stopped for 34 s, because the cluster had no majority";
        assert_eq!(play.count(summary), expected, "{:?}", play.trace);
        assert_eq!(play.count("alert"), expected, "{:?}", play.trace);
        play.run(300_000);
        assert_eq!(play.count("ended: a majority of the voters has run since"), expected);
    }
}

#[test]
fn a_long_pause_is_reported_as_a_lost_majority() {
    for (ms, expected) in [(30_000, 1), (5_000, 0)] {
        let mut play = Play::new(&FIVE);
        play.channels(&["hook"]);
        play.apply(vec![singleton("counter")]);
        play.run(40_000);
        let placement = play.ledger.placements().next().expect("it runs").2.clone();
        let (node, generation, instance) = (placement.node, placement.generation, placement.instance);
        let (workload, report) = ("counter".to_owned(), Report::Paused { ms });
        play.commit(Body::InstanceReported { node, workload, index: 0, generation, instance, report });
        play.run(20_000);
        let alerts = play.count("alert QuorumLost: counter stopped for 30 s");
        assert_eq!((alerts, play.ledger.failures.len()), (expected, 0), "{:?}", play.trace);
    }
}

#[test]
fn a_drained_host_may_go_away_for_a_while() {
    let mut play = cluster();
    let host = play.where_is("counter", 0);
    let node = play.id(&host);
    play.commit(Body::NodeDraining { node });
    play.run(5_000);
    play.lose(&[&host]);
    play.run(60_000);
    assert_eq!(play.count("alert"), 0, "{:?}", play.trace);
    play.run(15 * 60_000);
    assert_eq!(play.count("alert NodeDead"), 1, "{:?}", play.trace);
}
