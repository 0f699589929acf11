//! Scripts in which the newest data of an instance is on one host only.

use super::{
    super::{
        harness::{Play, WALL, replicas},
        *,
    },
    data::with_data,
};
use crate::{
    ledger::{
        AgentState, DataPlace, LossScope, MoveAfter, NodeState, Placement, Report, Scheduling, Slot, Wait,
        WorkloadSpec,
    },
    time::WallTime,
};

pub(super) const MINUTE: u64 = 60_000;

pub(super) fn slot(play: &Play) -> &Slot {
    play.ledger.slot("db", 0).unwrap()
}

pub(super) fn report(play: &mut Play, report: Report) {
    let Placement { node, generation, instance, .. } = slot(play).placement.clone().unwrap();
    play.commit(Body::InstanceReported {
        node,
        workload: "db".to_owned(),
        index: 0,
        generation,
        instance,
        report,
    });
}

fn back_up(play: &mut Play, id: &str) {
    let newest = Box::new(play.snapshot(id));
    report(play, Report::BackedUp { newest, order: None });
}

/// Three nodes, and a database with a snapshot that is a second old. Returns the name of its host.
pub(super) fn database(spec: WorkloadSpec) -> (Play, String) {
    let mut play = Play::new(&[""; 3]);
    play.apply(vec![spec]);
    play.run(300);
    back_up(&mut play, "first");
    play.run(1_000);
    let host = play.where_is("db", 0);
    (play, host)
}

/// Each writes a snapshot every minute.
pub(super) fn moves_after(ms: u64) -> WorkloadSpec {
    let mut spec = with_data();
    spec.recovery.move_after = MoveAfter::Lost(ms);
    spec
}

/// A cable is out for a moment, or a server restarts.
#[test]
fn an_instance_waits_for_the_host_with_its_newest_data() {
    let (mut play, host) = database(with_data());
    play.lose(&[&host]);
    play.run(4 * MINUTE);
    assert_eq!(play.where_is("db", 0), "nowhere");
    play.return_after_cut(&host);
    play.run(1_000);
    assert_eq!(play.where_is("db", 0), host);
    assert!(slot(&play).left.is_empty());
}

#[test]
fn after_a_while_it_starts_elsewhere_and_says_what_is_missing() {
    let (mut play, host) = database(with_data());
    let lost_at = play.now;
    play.lose(&[&host]);
    play.run(4 * MINUTE + 50_000);
    assert_eq!(play.where_is("db", 0), "nowhere");
    play.run(20_000);
    assert!(![host.as_str(), "nowhere"].contains(&play.where_is("db", 0).as_str()));
    let [left] = &slot(&play).left[..] else { panic!("{:?}", slot(&play)) };
    assert_eq!((left.node_name.as_str(), left.path.as_str()), (host.as_str(), "/srv/db"));
    assert_eq!(left.from, Some(WallTime(WALL + lost_at - 1_000)));
    assert!(left.until.0.abs_diff(WALL + lost_at) <= 10, "{left:?}");
    let failure = play.failure("db/0").1;
    assert!(failure.evidence.iter().any(|line| line.contains("are missing; they are on")), "{failure:?}");
}

#[test]
fn a_host_that_returns_before_the_start_gets_its_instance_back() {
    let (mut play, host) = database(moves_after(10_000));
    play.lose(&[&host]);
    // The other nodes restore the data, which takes long.
    for name in ["n1", "n2", "n3"] {
        let id = play.id(name);
        play.deaf.insert(id);
    }
    play.run(15_000);
    assert!(![host.as_str(), "nowhere"].contains(&play.where_is("db", 0).as_str()));
    play.return_after_cut(&host);
    play.deaf.clear();
    play.run(20_000);
    assert_eq!(play.where_is("db", 0), host, "{:#?}", play.trace);
    assert!(slot(&play).left.is_empty());
}

#[test]
fn too_old_a_snapshot_needs_a_persons_consent() {
    let (mut play, host) = database(moves_after(0));
    play.run(3 * MINUTE);
    play.lose(&[&host]);
    play.run(10 * MINUTE);
    assert_eq!(play.where_is("db", 0), "nowhere");
    let workload = &play.ledger.workloads["db"];
    let place = play.ledger.data_place(workload, slot(&play));
    assert!(matches!(place, DataPlace::AfterLoss { wait: Wait::LosesTooMuch(_), .. }), "{place:?}");
    let why = waits_for_data::why_it_waits(&play.ledger, workload, slot(&play)).unwrap();
    assert!(why.contains("`holdfast workload start db --accept-loss`"), "{why}");
    play.commit(Body::LossAccepted(LossScope::Workload("db".to_owned(), None)));
    play.run(1_000);
    assert!(![host.as_str(), "nowhere"].contains(&play.where_is("db", 0).as_str()));
    assert_eq!((slot(&play).left.len(), slot(&play).loss_accepted), (1, None));
}

#[test]
fn without_any_snapshot_it_waits() {
    let mut play = Play::new(&[""; 3]);
    play.apply(vec![moves_after(0)]);
    play.run(300);
    let host = play.where_is("db", 0);
    play.lose(&[&host]);
    play.run(10 * MINUTE);
    assert_eq!(play.where_is("db", 0), "nowhere");

    // What began empty a moment ago may begin again.
    let mut play = Play::new(&[""; 3]);
    play.apply(vec![moves_after(0)]);
    play.run(300);
    report(&mut play, Report::StartedEmpty);
    play.run(MINUTE);
    let host = play.where_is("db", 0);
    play.lose(&[&host]);
    play.run(10_000);
    assert!(![host.as_str(), "nowhere"].contains(&play.where_is("db", 0).as_str()));
    assert_eq!((slot(&play).left.len(), slot(&play).left[0].from), (1, None));
}

#[test]
fn a_host_that_is_only_off_isnt_lost_sooner() {
    let (mut play, host) = database(with_data());
    play.lose(&[&host]);
    let node = play.id(&host);
    let epoch = play.ledger.nodes[&node].death.as_ref().unwrap().epoch;
    let (by, evidence) = ("anna".to_owned(), Vec::new());
    play.commit(Body::NodeConfirmedOff { node, epoch, by, evidence });
    play.run(2 * MINUTE);
    assert_eq!(
        (play.ledger.nodes[&node].state, play.where_is("db", 0)),
        (NodeState::Dead, "nowhere".to_owned())
    );

    let mut spec = with_data();
    spec.recovery.move_after = MoveAfter::ConfirmedOff;
    let (mut play, host) = database(spec);
    play.lose(&[&host]);
    play.run(20 * MINUTE);
    assert_eq!(play.where_is("db", 0), "nowhere");
    let node = play.id(&host);
    let epoch = play.ledger.nodes[&node].death.as_ref().unwrap().epoch;
    play.commit(Body::NodeConfirmedOff { node, epoch, by: "anna".to_owned(), evidence: Vec::new() });
    play.run(1_000);
    assert!(![host.as_str(), "nowhere"].contains(&play.where_is("db", 0).as_str()));
}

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
    spec.data.as_mut().unwrap().path = "/srv/other".to_owned();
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

#[test]
fn a_host_that_shuts_down_without_a_last_snapshot_is_waited_for() {
    let (mut play, host) = database(with_data());
    let node = play.id(&host);
    play.store_fails = true;
    play.commit(Body::NodeDraining { node });
    play.run(6_000);
    play.commit(Body::NodeStops { node });
    report(&mut play, Report::Ended { exit: None });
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
    report(&mut play, Report::GaveUp { exit: crate::ledger::Exit::Code(1), detail: "it crashed".to_owned() });
    play.run(1_000);
    assert!(![host.as_str(), "nowhere"].contains(&play.where_is("db", 0).as_str()));
    assert!(slot(&play).left.is_empty(), "{:?}", slot(&play).left);
}

#[test]
fn replicas_never_share_a_data_directory() {
    let data = with_data().data;
    let mut spec = WorkloadSpec { data, ..replicas("db", 3) };
    spec.recovery.move_after = MoveAfter::Lost(0);
    let mut play = Play::new(&[""; 3]);
    play.apply(vec![spec]);
    play.run(500);
    back_up(&mut play, "first");
    let host = play.where_is("db", 0);
    play.lose(&[&host]);
    play.run(20_000);
    assert_eq!(play.where_is("db", 0), "nowhere");
    let found = unplaceable(&View { ledger: &play.ledger, live: &play.live });
    assert!(found[0].why.to_string().contains("whose data directory another instance uses"), "{found:?}");
}

/// A disk inside the data directory was replaced, or the whole disk.
#[test]
fn a_start_from_a_snapshot_on_the_same_host_is_a_loss_too() {
    let (mut play, host) = database(with_data());
    play.lose(&[&host]);
    play.run(10_000);
    play.return_of(&host);
    play.run(1_000);
    let taken_at = slot(&play).backup.as_ref().unwrap().newest.as_ref().unwrap().taken_at;
    report(&mut play, Report::StartedFrom { taken_at });
    let [left] = &slot(&play).left[..] else { panic!("{:?}", slot(&play)) };
    assert_eq!((left.from, left.node_name.as_str()), (Some(taken_at), host.as_str()));
    // Its node saves it, and a person restores it.
    let (generation, node) = (left.generation, left.node);
    let workload = || "db".to_owned();
    let snapshot = play.snapshot("left");
    play.commit(Body::DataSaved {
        workload: workload(),
        index: 0,
        node,
        generation,
        snapshot: Some(Box::new(snapshot.clone())),
        error: None,
    });
    assert_eq!(slot(&play).left[0].snapshot.as_ref(), Some(&snapshot));
    report(&mut play, Report::StartedFrom { taken_at: snapshot.taken_at });
    assert!(slot(&play).left.is_empty());
    let discard = Body::DataDiscarded { workload: workload(), index: 0, generation };
    assert!(matches!(play.commit(discard), crate::ledger::Reply::Rejected(_)));
}

/// The switch was off for an hour, and the host of the data is the last one to return.
#[test]
fn only_time_in_which_the_host_could_return_counts() {
    let (mut play, host) = database(with_data());
    play.run(60 * MINUTE);
    play.silence(&host);
    play.declare_last_seen(60 * MINUTE, &host);
    play.run(4 * MINUTE);
    assert_eq!(play.where_is("db", 0), "nowhere");
    // The power fails everywhere.
    play.new_leader();
    play.run(4 * MINUTE);
    assert_eq!(play.where_is("db", 0), "nowhere");
    play.run(2 * MINUTE);
    assert!(![host.as_str(), "nowhere"].contains(&play.where_is("db", 0).as_str()));
}

/// Stops the database while its store fails. Returns the name of the only host that has its data then.
fn stopped_without_snapshot() -> (Play, String) {
    let (mut play, host) = database(with_data());
    play.store_fails = true;
    play.commit(Body::WorkloadStopped { name: "db".to_owned() });
    play.run(10 * MINUTE);
    (play, host)
}

#[test]
fn a_host_whose_agent_is_away_isnt_lost() {
    let (mut play, host) = stopped_without_snapshot();
    play.agent_is(&host, AgentState::Gone);
    play.commit(Body::WorkloadStarted { name: "db".to_owned() });
    play.run(6 * MINUTE);
    assert_eq!((play.where_is("db", 0).as_str(), slot(&play).loss_accepted), ("nowhere", None));
    play.return_after_cut(&host);
    play.run(1_000);
    assert_eq!(play.where_is("db", 0), host);
}

#[test]
fn a_limit_of_zero_always_waits() {
    let mut spec = moves_after(0);
    spec.data.as_mut().unwrap().may_lose_ms = Some(0);
    let (mut play, host) = database(spec);
    play.silence(&host);
    play.declare_last_seen(5_000, &host);
    play.run(MINUTE);
    assert_eq!(play.where_is("db", 0), "nowhere");
}

#[test]
fn a_workload_that_is_deleted_and_applied_again_keeps_its_newest_data() {
    for is_lost in [false, true] {
        let (mut play, host) = stopped_without_snapshot();
        if is_lost {
            play.lose(&[&host]);
        }
        play.commit(Body::WorkloadDeleted { name: "db".to_owned() });
        assert!(!play.ledger.workloads.contains_key("db"));
        play.apply(vec![with_data()]);
        play.run(MINUTE);
        if is_lost {
            assert_eq!(play.where_is("db", 0), "nowhere");
            play.return_of(&host);
            play.run(1_000);
        }
        assert_eq!((play.where_is("db", 0), play.ledger.retired.len()), (host, 0));
    }
}

#[test]
fn data_that_was_left_behind_outlasts_its_workload() {
    let (mut play, host) = database(moves_after(0));
    play.lose(&[&host]);
    play.run(10_000);
    let left = slot(&play).left.clone();
    assert_eq!(left.len(), 1);
    play.commit(Body::WorkloadDeleted { name: "db".to_owned() });
    play.run(10_000);
    play.apply(vec![moves_after(0)]);
    assert_eq!((&slot(&play).left, slot(&play).discarded.len()), (&left, 0));
    play.commit(Body::DataDiscarded { workload: "db".to_owned(), index: 0, generation: left[0].generation });
    assert_eq!((slot(&play).left.len(), &slot(&play).discarded), (0, &vec![left[0].generation]));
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
fn an_instance_that_never_wrote_anything_loses_nothing() {
    let (mut play, host) = database(with_data());
    play.lose(&[&host]);
    play.return_of(&host);
    play.run(10_000);
    report(&mut play, Report::StartedEmpty);
    assert!(slot(&play).left.is_empty());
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
    report(
        play,
        Report::GaveUp { exit: crate::ledger::Exit::Code(1), detail: "its restore failed".to_owned() },
    );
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
            detail,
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
