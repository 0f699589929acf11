//! Scripts of a planned power cut.

use super::super::harness::{Play, singleton};
use crate::{
    ids::NodeId,
    ledger::{Body, CronSchedule, Kind, Reply, WorkloadSpec},
    shutdown_turn::{Turn, turn},
};

fn shop() -> Play {
    let mut play = Play::new(&[""; 3]);
    play.channels(&["chat"]);
    let mut web = singleton("web");
    web.after.extend(["db".to_owned()]);
    play.apply(vec![singleton("db"), web]);
    play.run(10_000);
    play
}

fn order(play: &mut Play, body: Body) {
    assert_eq!(play.commit(body), Reply::Done);
    play.run(10_000);
}

fn placed(play: &Play) -> Vec<&str> {
    play.ledger.placements().map(|(name, ..)| name).collect()
}

#[test]
fn a_service_exits_before_what_it_needs_also_under_a_new_leader() {
    let mut play = shop();
    play.commit(Body::ClusterStopOrdered);
    play.commit(Body::ClusterStopAdvanced);
    assert!(play.ledger.workloads["web"].stopped && !play.ledger.workloads["db"].stopped);
    assert!(!play.ledger.is_cluster_stopped());
    play.new_leader();
    play.run(10_000);
    assert!(play.ledger.is_cluster_stopped() && placed(&play).is_empty());
}

#[test]
fn the_start_leaves_out_what_an_operator_has_stopped_and_what_has_completed() {
    let mut play = shop();
    play.apply(vec![singleton("old"), WorkloadSpec { kind: Kind::Once, ..singleton("migration") }]);
    play.run(1_000);
    play.complete("migration");
    order(&mut play, Body::WorkloadStopped { name: "old".into() });
    order(&mut play, Body::ClusterStopOrdered);
    order(&mut play, Body::ClusterStopOrdered);
    play.apply(vec![singleton("new")]);
    order(&mut play, Body::WorkloadStopped { name: "web".into() });
    assert!(matches!(play.commit(Body::WorkloadStarted { name: "db".into() }), Reply::Rejected(_)));
    assert_eq!(play.count("placed new"), 0);

    let now = play.ledger.clock;
    let (_, saved) = play.ledger.clone().into_saved(now, now);
    assert!(saved.workloads["old"].stopped && !saved.workloads["db"].stopped);

    for _ in 0..2 {
        order(&mut play, Body::ClusterStarted);
        assert_eq!(placed(&play), ["db", "new"]);
    }
}

#[test]
fn a_start_during_the_stop_spares_what_still_runs() {
    let mut play = shop();
    play.commit(Body::ClusterStopOrdered);
    play.commit(Body::ClusterStarted);
    order(&mut play, Body::ClusterStopAdvanced);
    assert_eq!(placed(&play), ["db", "web"]);
    assert_eq!(play.count("placed db"), 1);
}

#[test]
fn a_missed_run_is_made_up_for_only_after_the_start_and_on_request() {
    for run_missed in [false, true] {
        let mut play = shop();
        let schedule = CronSchedule { cron: "0 * * * *".into(), timezone: "UTC".into(), run_missed };
        play.apply(vec![WorkloadSpec { kind: Kind::Cron, schedule: Some(schedule), ..singleton("report") }]);
        order(&mut play, Body::ClusterStopOrdered);
        play.now += 3_600_000;
        play.run(1_000);
        assert_eq!(play.count("placed report"), 0);
        order(&mut play, Body::ClusterStarted);
        assert_eq!(play.count("placed report"), usize::from(run_missed));
    }
}

#[test]
fn a_host_is_missed_only_after_the_start() {
    let mut play = shop();
    order(&mut play, Body::ClusterStopOrdered);
    play.lose(&["n3"]);
    play.run(120_000);
    let voters = vec![(1..=3).map(NodeId).collect()];
    assert_eq!(turn(&play.ledger, &voters, NodeId(2), |_| true), Turn::Go);
    assert!(play.ledger.alerts.is_empty() && play.ledger.failures.is_empty());
    assert!(play.ledger.nodes[&NodeId(3)].deaths.is_empty());

    order(&mut play, Body::ClusterStarted);
    assert_eq!(placed(&play), ["db", "web"]);
    assert_eq!(play.count("alert NodeDead"), 1);
}

#[test]
fn no_shutdown_waits_for_a_host_without_an_agent() {
    let mut play = shop();
    let node = play.id(&play.where_is("db", 0));
    let session = play.ledger.nodes[&node].session;
    play.hangs_at_stop.insert("db".to_owned());
    order(&mut play, Body::ClusterStopOrdered);
    assert!(!play.ledger.is_cluster_stopped());
    play.commit(Body::AgentStops { node, session });
    assert!(play.ledger.is_cluster_stopped());
    assert_eq!(play.ledger.workloads_left_to_stop().count(), 1);
}
