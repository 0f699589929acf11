//! Scripts of hosts that lack what a workload needs.

use super::super::harness::{Play, replicas, singleton};
use crate::{
    ids::NodeId,
    ledger::{Body, Examination, FileSource, FileSpec, Kind, Obstacle, WorkloadSpec},
};

/// All three hosts report, and these lack the program of `app`.
fn examine(play: &mut Play, lacking: &[u64]) {
    let obstacle = Obstacle {
        version: play.ledger.workloads["app"].version,
        text: "no java".into(),
        lacks_secret: false,
    };
    for node in 1..=3 {
        let obstacles =
            lacking.contains(&node).then(|| ("app".to_owned(), obstacle.clone())).into_iter().collect();
        play.commit(Body::HostExamined {
            node: NodeId(node),
            found: Examination { obstacles, ..Examination::default() },
        });
    }
}

#[test]
fn a_daemon_passes_a_host_over_without_an_alert_until_it_has_the_program() {
    let mut play = Play::new(&[""; 3]);
    play.apply(vec![WorkloadSpec { kind: Kind::Daemon, ..replicas("app", 1) }]);
    examine(&mut play, &[2]);
    play.run(200_000);
    assert_eq!((play.count("placed"), play.ledger.alerts.len()), (2, 0));
    examine(&mut play, &[]);
    play.run(1_000);
    assert_eq!(play.count("placed"), 3);
}

#[test]
fn a_start_is_tried_if_all_hosts_lack_the_program() {
    let mut play = Play::new(&[""; 3]);
    play.apply(vec![singleton("app")]);
    examine(&mut play, &[1, 2, 3]);
    play.run(5_000);
    assert_eq!(play.count("placed"), 1);
}

#[test]
fn a_change_that_no_host_can_start_is_rolled_back_before_it_stops_anything() {
    let mut play = Play::new(&[""; 3]);
    let mut spec = replicas("app", 2);
    play.apply(vec![spec.clone()]);
    examine(&mut play, &[]);
    play.run(10_000);
    spec.exec.command = vec!["java".into()];
    play.apply(vec![spec]);
    play.run(100);
    examine(&mut play, &[1, 2, 3]);
    play.run(2_000);
    assert!(play.ledger.workloads["app"].rolled_back.as_ref().unwrap().reason.ends_with("no java"));
    assert_eq!(play.count("placed"), 2, "{:?}", play.trace);
}

#[test]
fn replicas_spread_although_one_host_has_the_download_first() {
    let mut play = Play::new(&[""; 3]);
    let sha256 = "0".repeat(64);
    let source = FileSource::Download { url: "http://127.0.0.1/a".into(), sha256: sha256.clone() };
    play.apply(vec![WorkloadSpec {
        files: [("/a".to_owned(), FileSpec::new(source))].into(),
        ..replicas("app", 3)
    }]);
    for node in (1..=3).map(NodeId) {
        play.run(2_000);
        assert_eq!(play.ledger.placements_on(node).count(), 0);
        play.commit(Body::HostExamined {
            node,
            found: Examination { downloads: [sha256.clone()].into(), ..Examination::default() },
        });
    }
    play.run(2_000);
    assert!((1..=3).all(|node| play.ledger.placements_on(NodeId(node)).count() == 1), "{:?}", play.trace);
}
