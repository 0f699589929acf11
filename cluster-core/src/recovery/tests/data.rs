//! Scripts of workloads with data: snapshots, restores, and nodes that get ready before a move.

use super::super::{
    harness::{Play, replicas, singleton},
    *,
};
use crate::{
    ledger::{
        Action, BackupSpec, DataSpec, DockerSpec, Driver, Exit, KeepLonger, Kind, NodeProfile, Readiness,
        Report, Restore, Restoring, Slot, Snapshot, Storage, WorkloadSpec,
    },
    text::ToText,
    time::WallTime,
};

pub(crate) fn with_data() -> WorkloadSpec {
    let backup = BackupSpec {
        every_ms: 60_000,
        keep: 3,
        to: "/mnt/backup".to_owned(),
        password: None,
        before: None,
        after: None,
        keep_longer: KeepLonger::default(),
        no_password: true,
    };
    WorkloadSpec {
        storage: Storage::Snapshots(Box::new(DataSpec {
            path: "/srv/db".to_owned(),
            backup,
            may_lose_ms: Some(120_000),
        })),
        ..singleton("db")
    }
}

fn slot(play: &Play) -> &Slot {
    play.ledger.slot("db", 0).unwrap()
}

fn report(play: &mut Play, report: Report) {
    let placement = slot(play).placement.clone().unwrap();
    play.commit(Body::InstanceReported {
        node: placement.node,
        workload: "db".to_owned(),
        index: 0,
        generation: placement.generation,
        instance: placement.instance,
        report,
    });
}

fn snapshot(play: &Play, id: &str) -> Snapshot {
    let node = "n1".to_owned();
    Snapshot { id: id.to_owned(), taken_at: play.ledger.clock, bytes: 1, verified: true, node }
}

/// The next node says that it is ready, or why not.
fn get_ready(play: &mut Play, error: Option<&str>) -> NodeId {
    let order = slot(play).preparation.clone().expect("a node was ordered to get ready");
    assert_eq!(order.state, Readiness::Waits);
    play.commit(Body::Prepared {
        workload: "db".to_owned(),
        index: 0,
        version: order.version,
        node: order.node,
        error: error.map(Into::into),
    });
    order.node
}

#[test]
fn data_is_restored_once_before_the_instance_moves() {
    let mut play = Play::new(&[""; 3]);
    let mut spec = with_data();
    spec.recovery.restore = Restore::BeforeMigrate;
    play.apply(vec![spec]);
    play.run(300);
    let home = play.node_of("db", 0).unwrap();
    play.broken.insert("db".to_owned());
    report(&mut play, Report::GaveUp { exit: Exit::Code(1), detail: "the data is corrupt".into() });
    play.run(1_000);
    let failure = play.ledger.failures.values().next().unwrap();
    let steps: Vec<_> =
        failure.steps.iter().take(2).map(|step| (step.action, step.to == Some(home))).collect();
    assert_eq!(steps, [(Action::Restore, true), (Action::Migrate, false)], "{failure:?}");
}

#[test]
fn an_operator_chooses_the_snapshot_before_the_stop_writes_another_one() {
    let mut play = Play::new(&[""; 3]);
    play.apply(vec![with_data()]);
    play.run(300);
    let restore = Body::RestoreOrdered { name: "db".to_owned(), index: 0, snapshot: None };
    play.commit(restore.clone());
    assert_eq!(play.refused, ["NOT_FOUND: instance 0 of db has no snapshot yet"]);
    let good = snapshot(&play, "good");
    report(&mut play, Report::BackedUp { newest: Box::new(good), order: None });
    play.commit(restore);
    let home = play.node_of("db", 0);
    play.run(300);
    let placement = slot(&play).placement.as_ref().unwrap();
    assert_eq!(placement.restore, Some(Restoring::Snapshot("good".to_owned())));
    assert_eq!((Some(placement.node), &slot(&play).restoring), (home, &None));
    assert!(play.ledger.failures.is_empty());
}

#[test]
fn an_order_to_restore_lasts_until_an_instance_has_started_or_given_up() {
    let mut play = Play::new(&[""; 3]);
    play.apply(vec![with_data()]);
    play.run(300);
    let good = snapshot(&play, "good");
    report(&mut play, Report::BackedUp { newest: Box::new(good), order: None });
    play.commit(Body::RestoreOrdered { name: "db".to_owned(), index: 0, snapshot: None });
    let ordered = Some(Restoring::Snapshot("good".to_owned()));
    while slot(&play).placement.as_ref().is_none_or(|placement| placement.restore != ordered) {
        assert!(play.now < 5_000, "{:#?}", play.trace);
        play.run(10);
    }
    assert_eq!(slot(&play).restoring, ordered, "no instance has started with it yet");
    report(&mut play, Report::GaveUp { exit: Exit::Code(1), detail: "the snapshot is damaged".to_text() });
    assert!(slot(&play).restore_failed && slot(&play).restoring.is_none());
}

#[test]
fn an_order_for_a_snapshot_lasts_until_it_is_carried_out() {
    let mut play = Play::new(&[""]);
    play.apply(vec![with_data()]);
    play.run(300);
    let first = snapshot(&play, "first");
    play.commit(Body::BackupOrdered { name: "db".to_owned(), index: 0 });
    let order = slot(&play).backup.as_ref().unwrap().ordered_at;
    assert!(order.is_some());
    report(&mut play, Report::BackedUp { newest: Box::new(first), order: None });
    assert_eq!(slot(&play).backup.as_ref().unwrap().ordered_at, order, "that was an earlier one");
    report(&mut play, Report::BackupFailed { reason: "the disk is full".into(), order });
    let backup = slot(&play).backup.clone().unwrap();
    assert_eq!((backup.ordered_at, backup.error.as_deref()), (None, Some("the disk is full")));
    assert_eq!(backup.newest.map(|newest| newest.id).as_deref(), Some("first"));
}

#[test]
fn an_old_snapshot_causes_an_alert_until_there_is_a_new_one() {
    let mut play = Play::new(&[""]);
    play.channels(&["pager"]);
    play.apply(vec![with_data()]);
    play.run(115_000);
    assert_eq!(play.count("alert BackupOverdue"), 0);
    play.run(10_000);
    assert_eq!(play.count("alert BackupOverdue"), 1);
    let newest = Snapshot { taken_at: WallTime(play.ledger.clock.0 + 1_000), ..snapshot(&play, "new") };
    report(&mut play, Report::BackedUp { newest: Box::new(newest), order: None });
    play.run(1_000);
    assert_eq!(play.count("ended: db has a new snapshot"), 1);
    play.run(110_000);
    assert_eq!(play.count("alert BackupOverdue"), 1);
}

#[test]
fn a_ledger_without_a_new_backup_causes_an_alert_until_there_is_one() {
    let mut play = Play::new(&[""]);
    play.channels(&["pager"]);
    let spec = with_data().storage.backup().unwrap().clone();
    play.commit(Body::LedgerBackupSet { backup: Some(spec) });
    play.run(115_000);
    assert_eq!(play.count("alert LedgerBackupOverdue"), 0);
    play.run(10_000);
    assert_eq!(play.count("alert LedgerBackupOverdue"), 1);
    let newest = Snapshot { taken_at: WallTime(play.ledger.clock.0 + 1_000), ..snapshot(&play, "new") };
    play.commit(Body::LedgerBackedUp { newest });
    play.run(1_000);
    assert_eq!(play.count("ended: the ledger has a new backup"), 1);
}

#[test]
fn a_singleton_runs_on_until_the_next_node_is_ready() {
    let mut play = Play::new(&[""; 3]);
    play.apply(vec![with_data()]);
    play.run(300);
    let home = play.node_of("db", 0);
    play.commit(Body::WorkloadMoved { name: "db".to_owned(), index: None, to: None });
    play.run(5_000);
    assert_eq!(play.node_of("db", 0), home);
    let next = get_ready(&mut play, None);
    play.run(1_000);
    assert_eq!(play.node_of("db", 0), Some(next));
    assert_eq!(slot(&play).preparation, None);
}

#[test]
fn a_change_that_the_next_node_cant_run_stops_nothing() {
    let mut play = Play::new(&[""; 3]);
    let image = |image: &str| {
        let docker = DockerSpec { image: image.to_owned(), ..DockerSpec::default() };
        WorkloadSpec { driver: Driver::Docker(docker), ..singleton("db") }
    };
    play.apply(vec![image("db:1")]);
    play.run(10_000);
    let process = |play: &Play| slot(play).placement.as_ref().map(|p| (p.generation, p.version, p.state));
    let before = process(&play);
    play.apply(vec![image("db:no-such-tag")]);
    play.run(300);
    get_ready(&mut play, Some("there is no such image"));
    play.run(10_000);
    assert_eq!(process(&play), before, "the old version was never stopped");
    let workload = &play.ledger.workloads["db"];
    assert_eq!(workload.spec, image("db:1"));
    assert!(workload.rolled_back.as_ref().unwrap().reason.contains("there is no such image"));
}

/// A node that hasn't said yet whether the unit is installed isn't chosen, so a wrong name stops nothing.
#[test]
fn a_change_to_an_unknown_unit_stops_nothing() {
    for kind in [Kind::Singleton, Kind::Daemon] {
        let unit =
            |name: &str| WorkloadSpec { kind, driver: Driver::of_unit(name.to_owned()), ..singleton("db") };
        let mut play = Play::new(&[""; 2]);
        let profiles = |play: &mut Play, change: fn(&mut NodeProfile)| {
            play.ledger.nodes.values_mut().for_each(|node| change(&mut node.profile));
        };
        play.apply(vec![unit("db.service")]);
        profiles(&mut play, |profile| {
            profile.units.insert("db.service".to_owned(), false);
        });
        play.run(10_000);
        let placements = |play: &Play| -> Vec<_> {
            play.ledger.placements().map(|(_, _, p)| (p.generation, p.version, p.state)).collect()
        };
        let before = placements(&play);
        assert!(!before.is_empty());
        play.apply(vec![unit("dp.service")]);
        play.run(3_000);
        profiles(&mut play, |profile| {
            profile.lacks.insert("systemd:dp.service".to_owned(), "it isn't installed".into());
        });
        play.run(130_000);
        assert_eq!(placements(&play), before, "{kind:?}");
        let db = &play.ledger.workloads["db"];
        assert_eq!(db.spec, unit("db.service"), "it was taken back");
        assert!(
            db.versions.last().unwrap().note.ends_with("without what it needs (n1: it isn't installed)"),
            "{db:?}"
        );
    }
}

#[test]
fn replicas_of_a_unit_run_on_different_nodes_and_first_where_it_runs_already() {
    let mut play = Play::new(&[""; 3]);
    for (node, runs) in [(1, false), (2, true), (3, true)] {
        let profile = &mut play.ledger.nodes.get_mut(&NodeId(node)).unwrap().profile;
        profile.units.insert("web.service".to_owned(), runs);
    }
    let web =
        |count| WorkloadSpec { driver: Driver::of_unit("web.service".to_owned()), ..replicas("web", count) };
    let nodes = |play: &Play| (0..4).filter_map(|index| play.node_of("web", index)).collect::<BTreeSet<_>>();
    play.apply(vec![web(2)]);
    play.run(1_000);
    assert_eq!(nodes(&play), BTreeSet::from([NodeId(2), NodeId(3)]));
    play.apply(vec![web(4)]);
    play.run(1_000);
    assert_eq!((nodes(&play).len(), play.node_of("web", 3)), (3, None));
    let found = unplaceable(&RecoveryView { ledger: &play.ledger, live: &play.live });
    assert_eq!(found[0].why.to_text(), "no node can run it: 3 whose unit another instance has");
}

/// Units that run without Holdfast: where the only one runs is the data.
#[test]
fn a_unit_starts_first_where_it_runs_already() {
    let unit = || Driver::of_unit("db.service".to_owned());
    let examined = |play: &mut Play, node: u64, runs: bool| {
        let profile = &mut play.ledger.nodes.get_mut(&NodeId(node)).unwrap().profile;
        profile.units.insert("db.service".to_owned(), runs);
        // Only an entry shows the leader that something has changed.
        play.commit(Body::ExportsAdvanced { next: BTreeMap::new() });
    };
    let mut play = Play::new(&[""; 3]);
    play.apply(vec![WorkloadSpec { driver: unit(), ..with_data() }]);
    examined(&mut play, 1, false);
    examined(&mut play, 2, true);
    play.run(1_000);
    assert_eq!(play.node_of("db", 0), None, "n3 hasn't said yet whether it runs there");
    examined(&mut play, 3, true);
    play.run(1_000);
    assert_eq!(play.node_of("db", 0), None, "nobody knows which data is the right one");
    let view = RecoveryView { ledger: &play.ledger, live: &play.live };
    let why = placement::explain(&view, "db", 0);
    assert!(why.iter().all(|(_, why)| why.contains("the unit runs on several nodes")), "{why:?}");
    examined(&mut play, 3, false);
    play.run(1_000);
    assert_eq!(play.node_of("db", 0), Some(NodeId(2)));
    assert_eq!(slot(&play).placement.as_ref().unwrap().restore, Some(Restoring::Keep));
}
