//! The commands in log-3.bin that are about a database with standbys.

use cluster_core::{
    ids::{BootId, Generation, Incarnation, InstanceId, LeaseEpoch, NodeId, SessionId},
    ledger::{
        Body, DATABASE_PORT, DataMark, DatabaseSpec, Kind, Leading, NodeProfile, Report, RoleChange,
        ServerReport, ServerState, Storage, WorkloadSpec,
    },
    time::WallTime,
};

/// The generation that follows those of the earlier entries.
const PLACED: Generation = Generation(7);

/// A server becomes the primary, loses its lease, and is deleted. `first` is the index of the first of these entries.
pub fn entries(first: u64) -> Vec<Body> {
    let (node, name, instance) = (NodeId(9), || "pg".to_owned(), InstanceId(9));
    let profile = NodeProfile { name: "n9".to_owned(), feature_level: 3, ..NodeProfile::default() };
    let (boot, session, incarnation) = (BootId(9), SessionId(9), Incarnation(1));
    let mut spec = WorkloadSpec::new("pg", Kind::Replicas, &[]);
    spec.storage = Storage::Postgresql(Box::new(DatabaseSpec {
        version: 15,
        path: "/srv/pg".to_owned(),
        ..DatabaseSpec::default()
    }));
    (spec.ports, spec.recovery.keep_on_isolation) = ([(DATABASE_PORT.to_owned(), 5432)].into(), true);
    let report = |report| Body::InstanceReported {
        node,
        workload: name(),
        index: 0,
        generation: PLACED,
        instance,
        report,
    };
    let says = |state, data| {
        report(Report::Server(Box::new(ServerReport { state, data, ..ServerReport::default() })))
    };
    let change = |change| Body::RoleChanged { name: name(), change };
    let (generation, now) = (PLACED.next(), WallTime(1_700_000_150_000));
    let leading = Leading { secret: "word".to_owned(), ..Leading::default() };
    vec![
        Body::NodeUp { node, profile, boot, session, incarnation, replaces: None, returning: None },
        Body::WorkloadsApplied { specs: vec![spec], if_version: None },
        Body::Placed {
            workload: name(),
            index: 0,
            version: first + 1,
            node,
            epoch: LeaseEpoch::NONE,
            restore: false,
        },
        report(Report::Running { pid: 9, started_at: now, unconfined: false }),
        says(ServerState::Holds { after: Generation(0), position: 0 }, None),
        change(RoleChange::Promoted { after: Generation(0), node, instance }),
        says(ServerState::Leads { generation, leading }, Some(DataMark { system: 7, generation })),
        change(RoleChange::ConfirmerChosen { round: 1, node: None }),
        Body::LeaseLost { node, epoch: LeaseEpoch(first), last_seen_at: now, evidence: Vec::new() },
        Body::WorkloadDeleted { name: name() },
    ]
}
