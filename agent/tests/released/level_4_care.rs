//! The commands in log-4.bin about a database with an archive, which is upgraded and rolled back.

use cluster_core::{
    ids::{CopyId, Generation, InstanceId, LeaseEpoch, NodeId},
    ledger::{
        ArchiveContent, ArchiveOrder, ArchiveReport, ArchiveSpec, BackupResult, BaseBackup, Body, ClientTls,
        DATABASE_PORT, DataMark, DatabaseOrigin, DatabaseSpec, Kind, Leading, Report, RestorableSpan,
        RestorePoint, RestoreTest, RoleChange, Secret, ServerReport, ServerSoftware, ServerState, ServerTls,
        Storage, UpgradeReport, UpgradeResult, UpgradeStage, WorkloadSpec,
    },
    time::WallTime,
};

const NAME: &str = "bank";
const NODE: NodeId = NodeId(2);
const INSTANCE: InstanceId = InstanceId(40);
const TIME: WallTime = WallTime(1_700_000_000_000);
/// How many entries come before the one that asks for the upgrade.
const BEFORE_UPGRADE: u64 = 11;

/// `version` is the index of the first of these entries, and `placement` the next generation.
pub fn bodies(version: u64, placement: Generation) -> Vec<Body> {
    let (generation, order) = (placement.next(), version + BEFORE_UPGRADE);
    let change = |change| Body::RoleChanged { name: NAME.to_owned(), change };
    let reported = |report| Body::InstanceReported {
        node: NODE,
        workload: NAME.to_owned(),
        index: 0,
        generation: placement,
        instance: INSTANCE,
        report,
    };
    let says = |state, result: Option<UpgradeResult>| {
        let upgrade = result.map(|result| UpgradeReport { order, result });
        reported(Report::Server(Box::new(ServerReport { state, upgrade, ..report(generation, order) })))
    };
    let leads = ServerState::Leads {
        generation,
        leading: Leading { tls: ServerTls::OfCluster, ..Leading::default() },
    };
    let empty = ServerReport {
        state: ServerState::Holds { after: Generation(0), position: 0 },
        ..ServerReport::default()
    };
    let download = Some((order - 2, Err("it is away".to_owned())));
    let converted = UpgradeResult::Converted { system: 10, copy: CopyId(41) };
    vec![
        Body::WorkloadsApplied { specs: vec![spec(15)], if_version: None },
        Body::Placed {
            workload: NAME.to_owned(),
            index: 0,
            version,
            node: NODE,
            epoch: LeaseEpoch::NONE,
            restore: false,
        },
        reported(Report::Running { pid: 40, started_at: TIME, unconfined: false }),
        reported(Report::Server(Box::new(empty))),
        change(RoleChange::Promoted { after: Generation(0), node: NODE, instance: INSTANCE }),
        says(leads.clone(), None),
        change(RoleChange::ArchiveOrdered(ArchiveOrder::Backup { starts_over: true })),
        change(RoleChange::ArchiveOrdered(ArchiveOrder::Test)),
        change(RoleChange::RotationOrdered),
        change(RoleChange::ArchiveOrdered(ArchiveOrder::Restore(RestorePoint::At(TIME)))),
        reported(Report::Server(Box::new(ServerReport {
            state: leads.clone(),
            download,
            ..report(generation, order)
        }))),
        Body::WorkloadsApplied { specs: vec![spec(18)], if_version: None },
        says(leads, Some(UpgradeResult::Checked)),
        change(RoleChange::UpgradeAdvanced { stage: UpgradeStage::Checking }),
        says(ServerState::SteppedDown { generation, stopped_at: Some(90) }, Some(converted)),
        change(RoleChange::UpgradeAdvanced { stage: UpgradeStage::Converting }),
        change(RoleChange::UpgradeUndoOrdered),
        change(RoleChange::UpgradeAdvanced { stage: UpgradeStage::Returning }),
    ]
}

fn report(generation: Generation, order: u64) -> ServerReport {
    let content = ArchiveContent {
        to: "/mnt/backup".to_owned(),
        spans: vec![RestorableSpan { from: TIME, to: None, version: 15 }],
        newest: Some(BaseBackup { label: "20231114-221320F".to_owned(), finished_at: TIME, bytes: 1 << 30 }),
    };
    let archiving = ArchiveReport {
        caught_up: None,
        highest_timeline: 7,
        content: Some(content),
        problem: "it is slow".to_owned(),
        backup: Some(BackupResult { order, error: None }),
        reaches: TIME,
        test: Some(RestoreTest {
            round: 0,
            node: NODE,
            finished_at: TIME,
            took_ms: 4_000,
            error: None,
            lacks_room: false,
        }),
    };
    let software = ServerSoftware {
        release: "15.8".to_owned(),
        collation: "glibc 2.36".to_owned(),
        missing_extensions: "postgis".to_owned(),
    };
    ServerReport {
        data: Some(DataMark { system: 9, generation }),
        archiving: Some(Box::new(archiving)),
        software: Some(Box::new(software)),
        ..ServerReport::default()
    }
}

pub fn spec(version: u32) -> WorkloadSpec {
    const DAY_MS: u64 = 86_400_000;
    let (to, password) = ("/mnt/backup".to_owned(), Some(Secret::File("/etc/archive".to_owned())));
    let mut spec = WorkloadSpec::new(NAME, Kind::Replicas, &[]);
    spec.storage = Storage::Postgresql(Box::new(DatabaseSpec {
        version,
        path: format!("/srv/{version}/bank"),
        origin: Some(DatabaseOrigin {
            workload: "old".to_owned(),
            to: to.clone(),
            password: password.clone(),
            path: Some("/srv/old".to_owned()),
            at: Some(TIME),
        }),
        archive: Some(ArchiveSpec {
            to,
            every_ms: DAY_MS,
            keep_ms: 14 * DAY_MS,
            password,
            test_every_ms: 7 * DAY_MS,
        }),
        tls: ClientTls::Required,
        logins: vec!["hostssl all all all scram-sha-256".to_owned()],
        ..DatabaseSpec::default()
    }));
    spec.replicas = 1;
    spec.ports = [(DATABASE_PORT.to_owned(), 5433)].into();
    spec.recovery.keep_on_isolation = true;
    spec
}
