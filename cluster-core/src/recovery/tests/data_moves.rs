//! Scripts in which an instance with data is moved in order: it loses nothing, or stays where it is.

use super::{
    super::{harness::Play, *},
    data::with_data,
    newest_data::{MINUTE, database, report, slot, stopped_without_snapshot},
};
use crate::ledger::{Report, Scheduling};

/// The node that was ordered to get ready for the instance is ready.
pub(super) fn get_ready(play: &mut Play) -> NodeId {
    let order = slot(play).preparation.clone().expect("a node gets ready");
    let (workload, index, version, node) = ("db".to_owned(), 0, order.version, order.node);
    play.commit(Body::Prepared { workload, index, version, node, error: None });
    node
}

#[test]
fn a_drain_loses_nothing_or_doesnt_happen() {
    let (mut play, host) = database(with_data());
    let node = play.id(&host);
    play.run(MINUTE);
    play.store_fails = true;
    play.commit(Body::NodeDraining { node });
    play.run(1_000);
    let next = get_ready(&mut play);
    play.run(3 * MINUTE);
    assert_eq!((play.where_is("db", 0), play.count("evicted")), (host, 0));
    let why = waits_for_data::why_it_cant_leave(&play.ledger, &play.ledger.workloads["db"], 0);
    assert!(why.unwrap().contains("the store is full"));
    play.store_fails = false;
    play.run(MINUTE);
    assert_eq!(play.node_of("db", 0), Some(next));
    assert!(slot(&play).left.is_empty());
}

/// The store fails between the snapshot before the move and the one after the stop.
#[test]
fn an_instance_whose_last_snapshot_fails_goes_on_where_it_was() {
    let (mut play, host) = database(with_data());
    let node = play.id(&host);
    play.run(MINUTE);
    play.commit(Body::NodeDraining { node });
    play.run(1_000);
    get_ready(&mut play);
    play.run(100);
    play.store_fails = true;
    play.run(5_000);
    // A store that can still be read gives no reason to stop the instance again.
    let newest = Box::new(slot(&play).backup.clone().unwrap().newest.unwrap());
    report(&mut play, Report::SnapshotFound { newest });
    play.run(MINUTE);
    assert_eq!((play.where_is("db", 0), play.count("evicted")), (host, 1), "{:#?}", play.trace);
    assert!(slot(&play).left.is_empty());
}

#[test]
fn data_is_saved_before_it_goes_to_another_directory() {
    let (mut play, host) = database(with_data());
    play.run(MINUTE);
    let mut spec = with_data();
    spec.storage.snapshots_mut().unwrap().path = "/srv/other".to_owned();
    play.store_fails = true;
    play.apply(vec![spec.clone()]);
    play.run(MINUTE);
    assert_eq!((play.where_is("db", 0), play.count("evicted")), (host.clone(), 0));
    assert_eq!(slot(&play).data.as_ref().unwrap().path, "/srv/db");
    play.store_fails = false;
    play.run(MINUTE);
    let newest = slot(&play).data.clone().unwrap();
    assert_eq!((newest.path.as_str(), newest.node_name, slot(&play).left.len()), ("/srv/other", host, 0));
}

#[test]
fn a_restore_of_a_stopped_workload_waits_for_its_start() {
    let (mut play, _) = database(with_data());
    let name = || "db".to_owned();
    play.commit(Body::WorkloadStopped { name: name() });
    play.run(1_000);
    play.commit(Body::RestoreOrdered { name: name(), index: 0, snapshot: Some("first".to_owned()) });
    play.commit(Body::WorkloadStarted { name: name() });
    play.run(1_000);
    let restore = slot(&play).placement.as_ref().unwrap().restore.clone();
    assert_eq!(restore, Some(crate::ledger::Restoring::Snapshot("first".to_owned())));
}

/// As the agent announces it.
pub(crate) fn shut_down(play: &mut Play, host: &str) {
    let node = play.id(host);
    play.commit(Body::NodeStops { node });
    play.commit(Body::NodeDraining { node });
    play.run(1_000);
}

/// A dump before it might take longer than the host waits.
#[test]
fn a_host_that_shuts_down_writes_only_the_last_snapshot() {
    let (mut play, host) = database(with_data());
    play.run(MINUTE);
    shut_down(&mut play, &host);
    assert!(![host.as_str(), "nowhere"].contains(&play.where_is("db", 0).as_str()), "{:#?}", play.trace);
    assert!(slot(&play).left.is_empty());
}

#[test]
fn a_host_that_shuts_down_without_a_last_snapshot_is_waited_for() {
    let (mut play, host) = database(with_data());
    let node = play.id(&host);
    play.store_fails = true;
    shut_down(&mut play, &host);
    play.run(10_000);
    assert_eq!(play.where_is("db", 0), "nowhere");
    play.lose(&[&host]);
    play.run(MINUTE);
    play.return_of(&host);
    play.commit(Body::NodeUndrained { node });
    play.run(1_000);
    assert_eq!(play.where_is("db", 0), host);
}

#[test]
fn an_instance_that_was_given_up_takes_its_data_along() {
    let (mut play, host) = database(with_data());
    report(&mut play, Report::GaveUp { exit: crate::ledger::Exit::Code(1), detail: "it crashed".into() });
    play.run(1_000);
    assert!(![host.as_str(), "nowhere"].contains(&play.where_is("db", 0).as_str()));
    assert!(slot(&play).left.is_empty(), "{:?}", slot(&play).left);
}

/// The last snapshot before a move is damaged, so the next node takes the one before.
#[test]
fn a_start_from_another_snapshot_than_the_last_one_is_a_loss() {
    for is_damaged in [false, true] {
        let (mut play, host) = database(with_data());
        let newest = |play: &Play| slot(play).backup.as_ref().unwrap().newest.as_ref().unwrap().taken_at;
        let first = newest(&play);
        play.commit(Body::NodeDraining { node: play.id(&host) });
        play.run(1_000);
        get_ready(&mut play);
        play.run(10_000);
        let last = newest(&play);
        assert!(last > first && play.where_is("db", 0) != host);
        report(&mut play, Report::StartedFrom { taken_at: if is_damaged { first } else { last } });
        let left: Vec<_> =
            slot(&play).left.iter().map(|left| (&left.node_name, left.from, left.until)).collect();
        assert_eq!(left, if is_damaged { vec![(&host, Some(first), last)] } else { Vec::new() });
    }
}

#[test]
fn a_node_with_data_that_no_snapshot_has_isnt_drained() {
    let (mut play, host) = stopped_without_snapshot();
    let node = play.id(&host);
    play.commit(Body::NodeDraining { node });
    assert_eq!(play.ledger.nodes[&node].scheduling, Scheduling::Draining);
    let (generation, snapshot) = (slot(&play).data.as_ref().unwrap().generation, play.snapshot("last"));
    let snapshot = Some(Box::new(snapshot));
    play.commit(Body::DataSaved {
        workload: "db".to_owned(),
        index: 0,
        node,
        generation,
        snapshot,
        error: None,
    });
    assert_eq!(play.ledger.nodes[&node].scheduling, Scheduling::Drained);
}

fn give_up(play: &mut Play) {
    report(play, Report::GaveUp { exit: crate::ledger::Exit::Code(1), detail: "its restore failed".into() });
}

#[test]
fn an_instance_that_the_next_node_cant_start_returns_to_its_drained_node() {
    let (mut play, host) = database(with_data());
    play.commit(Body::NodeDraining { node: play.id(&host) });
    play.run(1_000);
    let next = get_ready(&mut play);
    play.deaf.insert(next);
    play.run(3_000);
    assert_eq!(play.node_of("db", 0), Some(next));
    give_up(&mut play);
    play.run(1_000);
    play.deaf.clear();
    if slot(&play).preparation.is_some() {
        get_ready(&mut play);
    }
    play.run(5 * MINUTE);
    assert_eq!((play.where_is("db", 0), play.count("evicted")), (host, 1), "{:#?}", play.trace);
    let why = waits_for_data::why_it_cant_leave(&play.ledger, &play.ledger.workloads["db"], 0);
    assert!(why.unwrap().contains("`holdfast workload migrate db` tries again"));
    assert_eq!(slot(&play).failure, None);
}

#[test]
fn starts_that_fail_leave_no_data() {
    let mut play = Play::new(&[""; 3]);
    play.deaf = play.ledger.nodes.keys().copied().collect();
    play.apply(vec![with_data()]);
    play.run(300);
    let (exit, detail) = (crate::ledger::Exit::Code(1), "the store belongs to another cluster".to_owned());
    report(
        &mut play,
        Report::Restarting {
            exit,
            restart_in_ms: 1_000,
            restarts: 1,
            detail: detail.into(),
            lease_ended: false,
            ended_at: Default::default(),
        },
    );
    give_up(&mut play);
    assert_eq!(slot(&play).data, None);
}

#[test]
fn a_move_that_waits_can_be_taken_back() {
    let (mut play, host) = database(with_data());
    let moved = |to| Body::WorkloadMoved { name: "db".to_owned(), index: None, to };
    play.store_fails = true;
    play.commit(moved(None));
    play.run(1_000);
    get_ready(&mut play);
    play.run(MINUTE);
    assert_eq!(play.commit(moved(Some(play.id(&host)))), crate::ledger::Reply::Done);
    play.store_fails = false;
    play.run(5 * MINUTE);
    assert_eq!((play.where_is("db", 0), play.count("evicted")), (host, 0));
}
