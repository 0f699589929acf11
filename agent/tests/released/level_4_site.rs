//! The part of log-4.bin with secrets, files, a reload, relations and maintenance.

use cluster_core::{
    ids::{Generation, InstanceId, LeaseEpoch, NodeId},
    ledger::{
        Body, Examination, Exit, KeyId, LeaderlessSpan, Obstacle, Outdated, OutdatedPart, Report,
        SecretChange, WorkloadSpec,
    },
    time::WallTime,
};
use holdfast_config::workload::{message::from_wire, parse};

const SITE: &str = r#"
[workload.web]
kind = "replicas"
replicas = 1
after = ["pg"]
placement.apart = ["files"]
exec = { command = ["/bin/true"], env.PASSWORD.secret = "db" }
reload = { check = ["/bin/true"], signal = "SIGHUP" }
check = [{ http = "http://127.0.0.1/", contains = "Welcome", on_failure = "alert" }]
[workload.web.files]
"/a" = { text = "a", owner = "www", group = "www", mode = "0640" }
"/b" = { text = "${secret:db}", substitute = true }
"/c" = { secret = "db" }
"/d" = { url = "http://127.0.0.1/d", sha256 = "0000000000000000000000000000000000000000000000000000000000000000" }

[workload.report]
exec.command = ["/bin/true"]
placement.with = "pg"
ports = { dns = "53/tcp+udp", log = "514/udp" }
"#;

/// `version` is the index of the first of these entries, and `generation` that of the next placement.
pub fn bodies(version: u64, generation: Generation) -> Vec<Body> {
    let (node, key) = (NodeId(2), KeyId(5));
    let specs: Vec<WorkloadSpec> =
        parse("site.toml", SITE).unwrap().iter().map(|spec| from_wire(spec).unwrap()).collect();
    let check = specs[0].alert_checks[0].probe.to_string();
    let web = || "web".to_owned();
    let reported = |report| Body::InstanceReported {
        node,
        workload: web(),
        index: 0,
        generation,
        instance: InstanceId(9),
        report,
    };
    let set = |name: &str| {
        Body::SecretChanged(SecretChange::Set {
            name: name.to_owned(),
            key,
            sealed: [0, 255].into(),
            refresh: false,
        })
    };
    let obstacles =
        [("report".to_owned(), Obstacle { version, text: "no user".into(), lacks_secret: false })].into();
    vec![
        Body::WorkloadsApplied { specs, if_version: None },
        Body::Placed { workload: web(), index: 0, version, node, epoch: LeaseEpoch::NONE, restore: false },
        Body::WorkloadReloaded { name: web() },
        Body::ReloadOrdered { workload: web(), generation, version },
        reported(Report::Reloaded { order: version + 3, result: Err("line 1".into()) }),
        reported(Report::SecretsLoaded { through: 1 }),
        reported(Report::Checked {
            check,
            passing: false,
            output: "500".into(),
            starting: false,
            passed_ms_ago: None,
        }),
        Body::HostExamined {
            node,
            found: Examination { obstacles, downloads: ["0".repeat(64)].into(), ..Examination::default() },
        },
        Body::SecretChanged(SecretChange::KeyAdded { id: key, holder: NodeId(1) }),
        Body::SecretChanged(SecretChange::KeysHeld { node, ids: [key].into() }),
        Body::SecretChanged(SecretChange::KeysExported { ids: [key].into() }),
        set("db"),
        set("unused"),
        Body::SecretChanged(SecretChange::Deleted { name: "unused".to_owned() }),
        Body::SecretChanged(SecretChange::UsersRefreshed { name: "db".to_owned() }),
        Body::MaintenanceBegun { workload: None, for_ms: 60_000 },
        Body::MaintenanceBegun { workload: Some(web()), for_ms: 60_000 },
        reported(Report::Halted { exit: Exit::Code(0), detail: "stopped".into(), version }),
        Body::MaintenanceEnded { workload: None, expired: None },
        Body::MaintenanceEnded { workload: Some(web()), expired: None },
        Body::OutdatedFound {
            node,
            found: vec![Outdated {
                part: OutdatedPart::Workload(InstanceId(1)),
                files: ["libc.so.6".to_owned()].into(),
                can_wait: false,
            }],
        },
        Body::InstanceRestartOrdered { name: web(), generation },
        Body::MajorityRestored { span: LeaderlessSpan { from: WallTime(1_000), until: WallTime(31_000) } },
    ]
}
