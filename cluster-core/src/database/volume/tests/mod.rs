//! Tests how a service and its volume follow each other. The leader and the ledger are real, and the servers are played.

mod cluster_stop;
mod damage;
mod directories;
mod first_start;
mod groups;
mod level_4;
mod rehearsals;
mod replacement;
mod served;
mod size;
mod story;
mod usable;

use super::{
    orders::{Task, VolumeOrders},
    origin::FirstData,
    *,
};
use crate::{
    database::duty::{Duty, Lead},
    ids::{CopyId, Generation},
    ledger::{
        Body, Confirming, DataMark, DirectorySummary, Driver, Exit, Feature, FoundDirectory, FoundImage,
        ImageContent, ImageRank, Inventory, Kind, Leading, MountState, MoveAfter, Reply, Report, RoleChange,
        Scheduling, ServerReport, ServerState, SpaceRequest, Standby, Storage, SyncMode, Verification,
        VolumeUsage, WorkloadSpec,
    },
    lineage::{Brief, Novelty},
    recovery::{
        Heard,
        harness::{Play, singleton},
        what_if::{self, Fault, Situation, Step},
    },
    text::{Text, catalogue::volumes},
    time::WallTime,
    timing::LAN,
};
use std::collections::BTreeMap;
use story::{Story, Stuck};

const SERVICE: &str = "db";
const SERVERS: &str = "db.data";
const PATH: &str = "/srv/db";
const N1: NodeId = NodeId(1);
const N2: NodeId = NodeId(2);
const N3: NodeId = NodeId(3);
const GIB: u64 = 1 << 30;
const FILES: DirectorySummary = DirectorySummary { entries: 3, bytes: 8_192, modified_s: 100 };

fn spec(change: impl FnOnce(&mut VolumeSpec)) -> WorkloadSpec {
    let mut volume = VolumeSpec::new(PATH, 3);
    change(&mut volume);
    WorkloadSpec { storage: Storage::of_volume(volume), ..singleton(SERVICE) }
}

fn applied(spec: WorkloadSpec) -> Body {
    Body::WorkloadsApplied { specs: vec![spec], if_version: None }
}

fn with_copies() -> Body {
    applied(spec(|_| ()))
}

fn with_copies_from(node: &str) -> Body {
    applied(spec(|volume| volume.from = Some(node.to_owned())))
}

fn without_copies() -> Body {
    applied(singleton(SERVICE))
}

fn deleted() -> Body {
    Body::WorkloadDeleted { name: SERVICE.to_owned() }
}

fn moved(to: Option<NodeId>) -> Body {
    Body::WorkloadMoved { name: SERVICE.to_owned(), index: None, to }
}

fn role_changed(change: RoleChange) -> Body {
    Body::RoleChanged { name: SERVERS.to_owned(), change }
}

#[test]
fn the_service_is_placed_only_where_the_volume_is_mounted() {
    let mut story = Story::new();
    story.host(N2).stuck = Some(Stuck::Mounting);
    story.order(with_copies_from("n2"));
    assert!(story.volume().is_adopted());
    assert_eq!(story.service_node(), None);
    assert_eq!(story.refusal(story.placed_on(N2)), volumes::AWAITS_VOLUME.text());

    story.host(N2).stuck = None;
    story.step_servers();
    story.refusal(story.placed_on(N3));
    story.order(story.placed_on(N2));
    story.assert_serves_on(N2);
}

#[test]
fn the_service_fails_over_to_the_confirming_copy_and_stays_there() {
    let mut story = Story::replicated();
    story.play.lose(&["n2"]);
    story.settle();
    story.assert_serves_on(N3);
    let running = story.service_generation();
    story.play.return_of("n2");
    story.settle();
    assert!(story.volume().copies.streams(N2));
    assert_eq!(story.service_generation(), running);
}

/// Loses the primary and the confirming copy. The service must wait for the operator.
fn continue_on_n1_after_accepted_loss(story: &mut Story) {
    story.host(N3).stuck = Some(Stuck::Starting);
    story.play.lose(&["n2"]);
    story.settle();
    assert_eq!(story.service_node(), None);
    story.order(role_changed(RoleChange::LossAccepted { to: None }));
    story.assert_serves_on(N1);
}

#[test]
fn a_copy_that_does_not_confirm_needs_an_accepted_loss() {
    continue_on_n1_after_accepted_loss(&mut Story::replicated());
}

#[test]
fn the_service_restarts_when_its_volume_is_mounted_again() {
    let mut story = Story::replicated();
    let generation = story.volume().copies.generation();
    let index = story.volume().copies.server(N2).unwrap().index;
    let state = ServerState::SteppedDown { generation, stopped_at: None };
    story.play.report(
        SERVERS,
        index,
        Report::Server(Box::new(ServerReport { state, ..ServerReport::default() })),
    );
    story.settle();
    assert!(story.volume().copies.generation() > generation);
    story.assert_serves_on(N2);
}

#[test]
fn a_migration_switches_the_primary() {
    for (to, expected) in [(None, N3), (Some(N1), N1)] {
        let mut story = Story::replicated();
        story.order(moved(to));
        story.assert_serves_on(expected);
    }
}

#[test]
fn a_drain_switches_the_primary() {
    let mut story = Story::replicated();
    story.order(Body::NodeDraining { node: N2 });
    story.assert_serves_on(N3);
    assert_eq!(story.play.ledger.nodes[&N2].scheduling, Scheduling::Drained);
}

#[test]
fn the_service_keeps_running_until_a_copy_can_take_over() {
    let mut story = Story::replicated();
    let running = story.service_generation();
    story.host(N1).stuck = Some(Stuck::CatchingUp);
    story.host(N3).stuck = Some(Stuck::CatchingUp);
    story.settle();
    for to in [None, Some(N1)] {
        assert_eq!(story.refusal(moved(to)), volumes::NO_TARGET.with(&[&SERVICE]));
    }
    story.order(Body::NodeDraining { node: N2 });
    assert_eq!(story.service_generation(), running);
    story.finish_work(N1);
    story.assert_serves_on(N1);
}

#[test]
fn a_service_that_gives_up_tries_each_other_copy() {
    let mut story = Story::replicated();
    for next in [N3, N1] {
        story.play.report(SERVICE, 0, Report::GaveUp { exit: Exit::Code(1), detail: Text::default() });
        story.settle();
        story.assert_serves_on(next);
    }
}

#[test]
fn an_adoption_stops_the_service_only_for_the_last_pass() {
    let mut story = Story::plain();
    let running = story.service_generation();
    story.host(N1).directory = FILES;
    story.host(N2).stuck = Some(Stuck::FirstPass);
    story.order(with_copies());
    assert_eq!(story.volume().origin(), Some(FirstData::Directory(N2)));
    assert_eq!(story.service_generation(), running);
    assert!(!story.volume().orders(N2).service_is_stopped);

    story.host(N2).stuck = Some(Stuck::LastPass);
    story.settle();
    assert_eq!(story.service_node(), None);
    story.finish_work(N2);
    story.assert_serves_on(N2);
    assert_eq!(story.volume().origin(), None);
}

#[test]
fn an_adoption_waits_for_its_lost_host() {
    let mut story = Story::plain();
    story.host(N2).stuck = Some(Stuck::FirstPass);
    story.order(with_copies());
    story.play.lose(&["n2"]);
    story.settle();
    story.assert_waits_with(FirstData::Directory(N2));
    story.play.return_of("n2");
    story.finish_work(N2);
    story.assert_serves_on(N2);
}

#[test]
fn removing_copies_before_the_adoption_leaves_the_service_with_its_directory() {
    for stuck in [Stuck::FirstPass, Stuck::LastPass] {
        let mut story = Story::plain();
        story.host(N2).stuck = Some(stuck);
        story.order(with_copies());
        story.order(without_copies());
        assert!(!story.has_servers());
        assert_eq!(story.service_node(), Some(N2), "{:#?}", story.play.trace);
    }
}

#[test]
fn removing_copies_after_the_adoption_gives_the_directory_back_first() {
    let mut story = Story::replicated();
    let running = story.service_generation();
    story.host(N2).stuck = Some(Stuck::FirstPass);
    story.order(without_copies());
    assert_eq!(story.volume().orders(N2).task, Task::GiveBack);
    assert_eq!(story.service_generation(), running);

    story.host(N2).stuck = Some(Stuck::LastPass);
    story.settle();
    assert_eq!(story.service_node(), None);
    story.finish_work(N2);
    assert_eq!(story.service_node(), Some(N2));
    assert!(!story.has_servers());
}

#[test]
fn invalid_settings_are_refused() {
    let mut story = Story::new();
    let mut waits_for_host = spec(|_| ());
    waits_for_host.recovery.move_after = MoveAfter::ConfirmedOff;
    let mut shares_port = spec(|volume| volume.port = 3306);
    shares_port.ports.insert("sql".to_owned(), 3306);
    for (key, invalid) in [
        ("data.path", spec(|volume| volume.path = "/var/lib".to_owned())),
        ("data.path", spec(|volume| volume.path = "/srv/../etc".to_owned())),
        ("data.copies", spec(|volume| volume.copies = 1)),
        ("data.copies", spec(|volume| volume.copies = 6)),
        ("data.size", spec(|volume| volume.size_bytes = Some(1))),
        ("data.sync", spec(|volume| volume.sync = SyncMode::EveryMs(0))),
        ("data.port", shares_port),
        ("recovery.move_after", waits_for_host),
    ] {
        assert_eq!(story.refusal(applied(invalid)), volumes::INVALID_SETTING.with(&[&SERVICE, &key]));
    }
    let replicas = WorkloadSpec { kind: Kind::Replicas, replicas: 2, ..spec(|_| ()) };
    assert_eq!(story.refusal(applied(replicas)), volumes::ONLY_SINGLETONS.with(&[&SERVICE]));
    assert_eq!(story.refusal(with_copies_from("n9")), volumes::UNKNOWN_SOURCE.with(&[&SERVICE, &"n9"]));
}

#[test]
fn a_volume_can_not_be_taken_away_from_its_service() {
    let mut story = Story::replicated();
    for body in [
        Body::WorkloadStopped { name: SERVERS.to_owned() },
        Body::WorkloadDeleted { name: SERVERS.to_owned() },
        Body::WorkloadRolledBack { name: SERVERS.to_owned(), to: None, failed: None },
    ] {
        assert_eq!(story.refusal(body), volumes::FOLLOWS_SERVICE.with(&[&SERVERS, &SERVICE]));
    }
    story.refusal(applied(story.volume().copies.workload.spec.clone()));
    let elsewhere = applied(spec(|volume| volume.path = "/srv/other".to_owned()));
    assert_eq!(story.refusal(elsewhere), volumes::PATH_IS_FIXED.with(&[&SERVICE, &"/srv/db"]));
}

#[test]
fn a_volume_stops_after_its_service_and_before_the_next_volume() {
    let mut story = Story::replicated();
    story.play.hangs_at_stop = [SERVICE, SERVERS].map(str::to_owned).into();
    story.order(deleted());
    story.assert_serves_on(N2);
    story.play.hangs_at_stop.remove(SERVICE);
    story.settle();
    assert_eq!(story.refusal(with_copies()), volumes::STILL_STOPPING.with(&[&SERVICE]));
}

#[test]
fn a_verification_needs_a_primary_and_does_not_outlast_it() {
    let mut story = Story::replicated();
    story.order(role_changed(RoleChange::VerificationOrdered));
    assert_ne!(story.volume().orders(N2).verification, 0);
    story.play.lose(&["n2"]);
    story.refusal(role_changed(RoleChange::VerificationOrdered));
    story.settle();
    assert_eq!(story.volume().orders(N3).verification, 0);
}

#[test]
fn a_filling_volume_grows_once_each_copy_has_allocated_the_space() {
    let mut story = Story::replicated();
    story.host(N1).stuck = Some(Stuck::Growing);
    for (used_percent, wanted) in [(59, GIB), (60, GIB * 3 / 2)] {
        story.host(N2).usage = Some(VolumeUsage { size_bytes: GIB, used_percent });
        story.settle();
        let orders = story.volume().orders(N2);
        assert_eq!((orders.allocate_bytes, orders.usable_bytes), (wanted, GIB));
    }
    story.finish_work(N1);
    assert_eq!(story.volume().orders(N2).usable_bytes, GIB * 3 / 2);
}

#[test]
fn a_volume_with_a_size_grows_only_on_order_and_without_a_restart() {
    let mut story = Story::replicated();
    let running = story.service_generation();
    story.host(N2).usage = Some(VolumeUsage { size_bytes: GIB, used_percent: 99 });
    for (size, usable) in [(GIB, GIB), (4 * GIB, 4 * GIB), (2 * GIB, 2 * GIB)] {
        story.order(applied(spec(|volume| volume.size_bytes = Some(size))));
        assert_eq!(story.volume().usable_bytes(), usable);
        assert_eq!(story.service_generation(), running);
    }
}

#[test]
fn a_prediction_follows_the_volume_and_lists_only_the_service() {
    let Play { ledger, live, .. } = Story::replicated().play;
    let next_nodes = |nodes: &[NodeId], fault| {
        let situation = Situation {
            ledger: what_if::copy(&ledger),
            live: live.clone(),
            voters: [N1].into(),
            timing: LAN,
            now: ledger.clock,
        };
        let steps: Vec<Step> = nodes.iter().map(|&node| Step { after_ms: 0, node, fault }).collect();
        let forecast = what_if::forecast(situation, what_if::detection(&ledger, &LAN), &steps);
        forecast.interruptions.iter().map(|one| one.placed.map(|(node, _)| node)).collect::<Vec<_>>()
    };
    assert_eq!(next_nodes(&[N3], Fault::Lost), []);
    assert_eq!(next_nodes(&[N2], Fault::Lost), [Some(N3)]);
    assert_eq!(next_nodes(&[N2], Fault::Drained), [Some(N3)]);
    assert_eq!(next_nodes(&[N2, N3], Fault::Lost), [None]);
}

#[test]
fn in_maintenance_only_the_last_primary_is_promoted() {
    let mut story = Story::replicated();
    story.order(Body::MaintenanceBegun { workload: Some(SERVICE.into()), for_ms: 3_600_000 });
    story.play.lose(&["n2"]);
    story.settle();
    assert!(story.volume().copies.primary().is_none());
    story.play.return_of("n2");
    story.settle();
    story.assert_serves_on(N2);

    story.play.lose(&["n3"]);
    story.settle();
    assert_eq!(story.volume().copies.roles.confirming, Confirming::Standby(N1));
}

#[test]
fn a_volume_that_stays_frozen_raises_an_alert_and_does_not_move() {
    let mut story = Story::replicated();
    let generation = story.service_generation();
    story.host(N2).is_frozen = true;
    story.settle();
    story.play.run(50_000);
    assert_eq!(story.play.count("alert WorkloadDown: db is down, because its volume on n2 is frozen"), 1);
    story.host(N2).is_frozen = false;
    story.settle();
    assert!(story.play.ledger.interruptions.is_empty());
    assert_eq!(story.service_generation(), generation);
}

#[test]
fn an_order_to_back_up_an_empty_volume_is_completed() {
    let mut story = Story::new();
    let snapshots = crate::recovery::tests::data::with_data().storage.snapshots().cloned().map(Box::new);
    let storage = Storage::Volume { volume: Box::new(VolumeSpec::new(PATH, 3)), snapshots };
    story.host(N2).directory = FILES;
    story.order(applied(WorkloadSpec { storage, ..singleton(SERVICE) }));
    story.settle();
    let is_ordered = |story: &Story| {
        story.play.ledger.slot(SERVICE, 0).unwrap().backup.as_ref().unwrap().ordered_at.is_some()
    };
    story.play.commit(Body::BackupOrdered { name: SERVICE.to_owned(), index: 0 });
    assert!(is_ordered(&story));
    let node = story.service_node().unwrap();
    let generation = story.service_generation().unwrap();
    let workload = SERVICE.to_owned();
    story.play.commit(Body::DataSaved { workload, index: 0, node, generation, snapshot: None, error: None });
    assert!(!is_ordered(&story));
}
