//! The part of log-4.bin with Compose projects and the options of a container.

use cluster_core::{
    ids::{Generation, InstanceId, LeaseEpoch, NodeId},
    ledger::{Body, Driver, PinnedImage, Pull, Report, ServiceState, ServiceStatus, WorkloadSpec},
};
use holdfast_config::workload::{message::from_wire, parse};

const WORKLOADS: &str = r#"
[workload.blog]
compose = { file = "/compose.yaml", env_file = "/prod.env", profiles = ["mail"], allow_engine_socket = true }
data.backup.to = "/mnt/backup"

[workload.box.docker]
image = "box"
entrypoint = ["/init"]
cap_add = ["NET_ADMIN"]
cap_drop = ["ALL"]
shm_size = "1GiB"
ulimits = { memlock = -1, nofile = { soft = 1024, hard = 4096 } }

[workload.wiki]
compose.file = "/compose.yaml"
data.copies = 2
"#;

/// `version` is the index of the first of these entries, and `generation` that of the next placement.
pub fn bodies(version: u64, generation: Generation) -> Vec<Body> {
    let specs = parse("site.toml", WORKLOADS).unwrap();
    let specs = specs.iter().map(|spec| completed(from_wire(spec).unwrap())).collect();
    let (node, workload) = (NodeId(2), "blog".to_owned());
    let states = {
        use ServiceState::{Completed, Healthy, Restarting, Running, Starting, Waiting};
        [Waiting, Starting, Running, Healthy, Completed, Restarting]
    };
    let service = |(number, state)| ServiceStatus {
        name: "web".to_owned(),
        number,
        state,
        restarts: 1,
        last_failure: Some("exited".into()),
        role: Default::default(),
        problem: None,
    };
    let report = Report::Services { services: (1..).zip(states).map(service).collect() };
    vec![
        Body::WorkloadsApplied { specs, if_version: None },
        Body::Placed {
            workload: workload.clone(),
            index: 0,
            version,
            node,
            epoch: LeaseEpoch(3),
            restore: false,
        },
        Body::InstanceReported { node, workload, index: 0, generation, instance: InstanceId(10), report },
    ]
}

/// Adds what the command line learns from Compose and from the engine.
fn completed(mut spec: WorkloadSpec) -> WorkloadSpec {
    if let Driver::Compose(project) = &mut spec.driver {
        let image = PinnedImage {
            name: "web:1".to_owned(),
            digest: Some("sha256:01".to_owned()),
            id: Some("sha256:02".to_owned()),
            content: Some("03".to_owned()),
            platform: Some("linux/amd64".to_owned()),
            pull: Pull::Never,
            origin: None,
        };
        project.images.insert("web".to_owned(), image);
        project.host_paths.push("/mnt/photos".to_owned());
        project.external_networks.push("proxy".to_owned());
    }
    if let Some(volume) = spec.storage.volume_mut() {
        volume.expected_bytes = 1 << 30;
    }
    spec
}
