//! The part of log-5.bin with observations, a missed deadline, a new secret, and a stop of the cluster.

use cluster_core::{
    ids::{Generation, InstanceId, LeaseEpoch, NodeId},
    ledger::{Body, Concern, Examination, FileAccess, HostObservation, KeyId, Report, SecretChange},
    time::WallTime,
};
use holdfast_config::workload::{message::from_wire, parse};

const WORKLOADS: &str = r#"
[workload.web]
kind = "replicas"
replicas = 1
exec.command = ["/bin/true"]
files."/a" = { secret = "tls" }

[workload.wiki]
exec.command = ["/bin/true"]
data = { path = "/srv/wiki", copies = 2, ignore = ["/var/lib/wiki"] }
"#;

/// `version` and `at` are the index and the time of the first of these entries, and `generation` that of the next placement.
pub fn bodies(version: u64, at: WallTime, generation: Generation) -> Vec<Body> {
    let (node, key) = (NodeId(1), KeyId(5));
    let specs = parse("web.toml", WORKLOADS).unwrap().iter().map(|spec| from_wire(spec).unwrap()).collect();
    let web = || "web".to_owned();
    let reported = |report| Body::InstanceReported {
        node,
        workload: web(),
        index: 0,
        generation,
        instance: InstanceId(9),
        report,
    };
    let set = |byte| {
        Body::SecretChanged(SecretChange::Set {
            name: "tls".to_owned(),
            key,
            sealed: [byte].into(),
            refresh: false,
        })
    };
    let concerns = [
        Concern::UnreplicatedWrites,
        Concern::StartProblem,
        Concern::Downgrade,
        Concern::Difference,
        Concern::ChangedFile,
    ];
    let observed = concerns.map(|concern| HostObservation { concern, text: "found".into() });
    let access = FileAccess { owner: "www".to_owned(), group: "www".to_owned(), mode: 0o640 };
    let started_at = WallTime(at.0 + 70);
    vec![
        Body::WorkloadsApplied { specs, if_version: None },
        Body::SecretChanged(SecretChange::KeyAdded { id: key, holder: node }),
        set(1),
        set(2),
        Body::Placed { workload: web(), index: 0, version, node, epoch: LeaseEpoch::NONE, restore: false },
        Body::InstanceOverdue { workload: web(), index: 0, since: at, reason: "it hasn't started".into() },
        reported(Report::SecretsRefused { reason: "line 1".into() }),
        reported(Report::Running { pid: 41, started_at, unconfined: false }),
        reported(Report::SecretsLoaded { through: version + 3 }),
        Body::SecretChanged(SecretChange::Accepted { workload: web(), generation, serves_since: started_at }),
        reported(Report::FileAccess { inherited: [("/a".to_owned(), Some(access))].into() }),
        reported(Report::ReloadNeedsRestart { order: version, path: "/a".to_owned() }),
        Body::HostExamined {
            node,
            found: Examination { observations: [(web(), observed.into())].into(), ..Examination::default() },
        },
        Body::ClusterStopOrdered,
        Body::ClusterStopAdvanced,
        Body::ClusterStarted,
    ]
}
