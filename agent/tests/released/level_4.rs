//! The commands in log-4.bin. They bring feature level 4 into force, and use what it adds to the roles of a database,
//! and a volume.

use crate::level_3::command;
use cluster_core::{
    ids::{BootId, ClusterId, CopyId, Generation, Incarnation, InstanceId, LeaseEpoch, NodeId, SessionId},
    ledger::{
        ArchiveState, Body, Command, DATABASE_PORT, DataMark, DatabaseSpec, DirectorySummary, Kind, Leading,
        MountState, NodeProfile, Report, RoleChange, ServerReport, ServerState, Settings, Standby, Storage,
        SyncMode, Verification, VolumeReport, VolumeSpec, VolumeUsage, WorkloadSpec,
    },
    time::WallTime,
};

const NAME: &str = "pg";
/// The servers, by the indexes of their slots.
const PRIMARY: u32 = 0;
const STANDBY: u32 = 1;
/// The index of the entry that applies the workload.
const VERSION: u64 = 4;
/// It follows the generations of both placements.
const GENERATION: Generation = Generation(3);

/// A standby's copy begins to confirm, and then the primary's disk stalls.
pub fn commands() -> Vec<Command> {
    let change = |change| Body::RoleChanged { name: NAME.to_owned(), change };
    let running = Report::Running { pid: 9, started_at: WallTime(1_700_000_000_000), unconfined: false };
    let empty = ServerReport {
        state: ServerState::Holds { after: Generation(0), position: 0 },
        ..ServerReport::default()
    };
    let holds = with_data(STANDBY, ServerState::Holds { after: GENERATION, position: 900 });
    let bodies = [
        Body::Founded { cluster: ClusterId(7), name: "shop".to_owned(), settings: Settings::default() },
        node_up(PRIMARY),
        node_up(STANDBY),
        Body::WorkloadsApplied { specs: vec![spec()], if_version: None },
        placed(PRIMARY),
        placed(STANDBY),
        reported(PRIMARY, running.clone()),
        reported(STANDBY, running),
        says(PRIMARY, empty.clone()),
        says(STANDBY, empty),
        change(RoleChange::Promoted { after: Generation(0), node: NodeId(1), instance: InstanceId(1) }),
        says(PRIMARY, leads(1)),
        says(STANDBY, with_data(STANDBY, ServerState::Follows { generation: GENERATION, streams: true })),
        change(RoleChange::ConfirmerChosen { round: 1, node: Some(NodeId(number(STANDBY))) }),
        says(PRIMARY, leads(2)),
        says(PRIMARY, ServerReport { is_stalled: true, ..leads(2) }),
        change(RoleChange::PrimaryStalled { generation: GENERATION }),
        says(STANDBY, ServerReport { may_have_more: true, is_impaired: true, ..holds }),
    ];
    let with_volume = volume(bodies.len() as u64 + 1);
    let site = crate::level_4_site::bodies(
        (bodies.len() + with_volume.len()) as u64 + 1,
        Generation(GENERATION.0 + 3),
    );
    let project = crate::level_4_project::bodies(
        (bodies.len() + with_volume.len() + site.len()) as u64 + 1,
        Generation(GENERATION.0 + 4),
    );
    let care = crate::level_4_care::bodies(
        (bodies.len() + with_volume.len() + site.len() + project.len()) as u64 + 1,
        Generation(GENERATION.0 + 5),
    );
    let bodies = bodies.into_iter().chain(with_volume).chain(site).chain(project).chain(care);
    (1..).zip(bodies).map(|(request, body)| command(4, request, request * 10, body)).collect()
}

/// A volume adopts a directory, and is verified. `version` is the index of the first of these entries.
fn volume(version: u64) -> Vec<Body> {
    const SERVERS: &str = "files.data";
    let (node, instance) = (NodeId(1), InstanceId(3));
    let placement = GENERATION.next();
    let generation = placement.next();
    let change = |change| Body::RoleChanged { name: SERVERS.to_owned(), change };
    let reported = |report| Body::InstanceReported {
        node,
        workload: SERVERS.to_owned(),
        index: 0,
        generation: placement,
        instance,
        report,
    };
    let says = |state, data, volume| {
        let report = ServerReport { state, data, volume: Some(volume), ..ServerReport::default() };
        reported(Report::Server(Box::new(report)))
    };
    let leads = |volume| {
        let state = ServerState::Leads { generation, leading: Leading::default() };
        says(state, Some(DataMark { system: 8, generation }), volume)
    };
    let directory = Some(DirectorySummary { entries: 3, bytes: 8_192, modified_s: 1_700_000_000 });
    let examined = VolumeReport { directory, ..VolumeReport::default() };
    let mounted = VolumeReport {
        mount: MountState::Mounted,
        capacity_bytes: 1 << 30,
        usage: Some(VolumeUsage { size_bytes: 1 << 30, used_percent: 10 }),
        ..VolumeReport::default()
    };
    let verification = Verification {
        order: version + 7,
        percent: 100,
        differing_blocks: [(NodeId(2), 1)].into(),
        findings: None,
    };
    vec![
        Body::WorkloadsApplied { specs: vec![spec_with_volume()], if_version: None },
        Body::Placed {
            workload: SERVERS.to_owned(),
            index: 0,
            version,
            node,
            epoch: LeaseEpoch::NONE,
            restore: false,
        },
        reported(Report::Running { pid: 10, started_at: WallTime(1_700_000_000_000), unconfined: false }),
        says(ServerState::Holds { after: Generation(0), position: 0 }, None, examined.clone()),
        change(RoleChange::Promoted { after: Generation(0), node, instance }),
        says(ServerState::Starting, None, VolumeReport { is_copied: true, ..examined }),
        leads(mounted.clone()),
        change(RoleChange::VerificationOrdered),
        leads(VolumeReport { verification: Some(verification), ..mounted }),
    ]
}

fn spec_with_volume() -> WorkloadSpec {
    let mut spec = WorkloadSpec::new("files", Kind::Singleton, &["/bin/true"]);
    spec.storage = Storage::of_volume(VolumeSpec {
        path: "/srv/files".to_owned(),
        copies: 2,
        size_bytes: Some(1 << 30),
        sync: SyncMode::EveryMs(500),
        strict: true,
        from: Some("n1".to_owned()),
        port: 7_500,
        expected_bytes: 0,
        also: Vec::new(),
    });
    spec
}

/// Is the id of a server's node, instance and copy, and the generation of its placement.
fn number(server: u32) -> u64 {
    u64::from(server) + 1
}

fn spec() -> WorkloadSpec {
    let mut spec = WorkloadSpec::new(NAME, Kind::Replicas, &[]);
    spec.replicas = 2;
    spec.storage = Storage::Postgresql(Box::new(DatabaseSpec {
        version: 15,
        path: "/srv/pg".to_owned(),
        ..DatabaseSpec::default()
    }));
    spec.ports = [(DATABASE_PORT.to_owned(), 5432)].into();
    spec.recovery.keep_on_isolation = true;
    spec
}

fn node_up(server: u32) -> Body {
    Body::NodeUp {
        node: NodeId(number(server)),
        profile: NodeProfile { name: format!("n{}", number(server)), feature_level: 4, ..Default::default() },
        boot: BootId(number(server)),
        session: SessionId(number(server)),
        incarnation: Incarnation(1),
        replaces: None,
        returning: None,
    }
}

fn placed(server: u32) -> Body {
    Body::Placed {
        workload: NAME.to_owned(),
        index: server,
        version: VERSION,
        node: NodeId(number(server)),
        epoch: LeaseEpoch::NONE,
        restore: false,
    }
}

fn reported(server: u32, report: Report) -> Body {
    Body::InstanceReported {
        node: NodeId(number(server)),
        workload: NAME.to_owned(),
        index: server,
        generation: Generation(number(server)),
        instance: InstanceId(number(server)),
        report,
    }
}

fn says(server: u32, report: ServerReport) -> Body {
    reported(server, Report::Server(Box::new(report)))
}

fn with_data(server: u32, state: ServerState) -> ServerReport {
    let data = DataMark { system: 7, generation: GENERATION };
    ServerReport { state, data: Some(data), copy: Some(CopyId(number(server))), ..ServerReport::default() }
}

fn leads(round: u64) -> ServerReport {
    let standby = Standby { streams: true, receive_lag_ms: Some(0), has_backlog: true, ..Standby::default() };
    let leading = Leading {
        round,
        standbys: [(NodeId(number(STANDBY)), standby)].into(),
        secret: "word".to_owned(),
        reached: 800,
        archive: ArchiveState { timeline: 2, complete_before: Some(700) },
        ..Leading::default()
    };
    with_data(PRIMARY, ServerState::Leads { generation: GENERATION, leading })
}
