//! Scripts of restores that stop other workloads, or are cancelled.

use super::{
    super::harness::{Play, singleton},
    data::with_data,
};
use crate::ledger::{Body, Placement};

fn restore() -> Body {
    Body::RestoreOrdered { name: "db".to_owned(), index: 0, snapshot: Some("old".to_owned()) }
}

fn cancel() -> Body {
    Body::RestoreCancelled { name: "db".to_owned() }
}

fn placement<'p>(play: &'p Play, name: &str) -> Option<&'p Placement> {
    play.ledger.slot(name, 0)?.placement.as_ref()
}

/// `worker` follows `db`, and `web` only starts after it.
fn running() -> Play {
    let mut play = Play::new(&[""; 3]);
    let (mut worker, mut web) = (singleton("worker"), singleton("web"));
    worker.placement.with = Some("db".to_owned());
    web.after = vec!["db".to_owned()];
    play.apply(vec![with_data(), worker, web]);
    play.run(2_000);
    assert!(["db", "worker", "web"].iter().all(|name| play.node_of(name, 0).is_some()), "{:#?}", play.trace);
    play
}

#[test]
fn a_follower_does_not_run_during_a_restore() {
    let mut play = running();
    let before = ["worker", "web"].map(|name| placement(&play, name).unwrap().generation);
    play.hangs_at_stop.insert("worker".to_owned());
    play.commit(restore());
    play.run(2_000);
    assert!(placement(&play, "worker").unwrap().evicted.is_some() && placement(&play, "db").is_none());
    play.hangs_at_stop.clear();
    for _ in 0..300 {
        play.run(10);
        let restores = placement(&play, "db").is_some_and(|placed| placed.started_at.is_none());
        assert!(!restores || placement(&play, "worker").is_none(), "{:#?}", play.trace);
    }
    assert!(placement(&play, "db").unwrap().restore.is_some());
    let after = ["worker", "web"].map(|name| placement(&play, name).unwrap().generation);
    assert!(after[0] > before[0] && after[1] == before[1] && play.ledger.failures.is_empty());
}

#[test]
fn a_cancelled_restore_is_not_carried_out_at_the_next_start() {
    let mut play = running();
    play.commit(Body::WorkloadStopped { name: "db".to_owned() });
    play.run(1_000);
    [restore(), cancel(), cancel()].into_iter().for_each(|body| drop(play.commit(body)));
    assert_eq!(play.refused, ["NOT_WANTED: no restore is about to replace the data of db"]);
    play.commit(Body::WorkloadStarted { name: "db".to_owned() });
    play.run(2_000);
    assert_eq!(placement(&play, "db").unwrap().restore, None);
}

#[test]
fn a_cancel_stops_the_download() {
    let mut play = running();
    play.commit(restore());
    while placement(&play, "db").is_none_or(|placed| placed.restore.is_none()) {
        assert!(play.now < 10_000, "{:#?}", play.trace);
        play.run(5);
    }
    play.commit(cancel());
    assert!(placement(&play, "db").unwrap().evicted.is_some());
    assert!(play.ledger.slot("db", 0).unwrap().backup.as_ref().unwrap().ordered_at.is_some());
    play.run(3_000);
    assert_eq!(placement(&play, "db").unwrap().restore, None);
    assert!(placement(&play, "worker").is_some() && play.ledger.failures.is_empty());
}
