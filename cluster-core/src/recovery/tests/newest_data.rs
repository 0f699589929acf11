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
        AgentState, DataPlace, LossScope, MoveAfter, NodeState, Placement, Report, Slot, Wait, WorkloadSpec,
    },
    text::ToText,
    time::WallTime,
};

pub(crate) const MINUTE: u64 = 60_000;

pub(super) fn slot(play: &Play) -> &Slot {
    play.ledger.slot("db", 0).unwrap()
}

pub(crate) fn report(play: &mut Play, report: Report) {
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

pub(crate) fn back_up(play: &mut Play, id: &str) {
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
pub(crate) fn moves_after(ms: u64) -> WorkloadSpec {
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
    let (mut play, host) = database(moves_after(MINUTE));
    play.lose(&[&host]);
    // The other nodes restore the data, which takes long.
    for name in ["n1", "n2", "n3"] {
        let id = play.id(name);
        play.deaf.insert(id);
    }
    play.run(MINUTE + 5_000);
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

#[test]
fn replicas_never_share_a_data_directory() {
    let mut spec = WorkloadSpec { storage: with_data().storage, ..replicas("db", 3) };
    spec.recovery.move_after = MoveAfter::Lost(0);
    let mut play = Play::new(&[""; 3]);
    play.apply(vec![spec]);
    play.run(500);
    back_up(&mut play, "first");
    let host = play.where_is("db", 0);
    play.lose(&[&host]);
    play.run(20_000);
    assert_eq!(play.where_is("db", 0), "nowhere");
    let found = unplaceable(&RecoveryView { ledger: &play.ledger, live: &play.live });
    assert!(found[0].why.to_text().contains("whose data directory another instance uses"), "{found:?}");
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
pub(super) fn stopped_without_snapshot() -> (Play, String) {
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
    spec.storage.snapshots_mut().unwrap().may_lose_ms = Some(0);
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

#[test]
fn an_instance_that_never_wrote_anything_loses_nothing() {
    let (mut play, host) = database(with_data());
    play.lose(&[&host]);
    play.return_of(&host);
    play.run(10_000);
    report(&mut play, Report::StartedEmpty);
    assert!(slot(&play).left.is_empty());
}
