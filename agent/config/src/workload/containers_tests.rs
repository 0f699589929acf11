//! Tests the keys of Compose projects, and the options of single containers.

use super::{message::from_wire, parse};
use cluster_core::ledger::{ContainerOptions, Driver, Ulimit, WorkloadSpec};

/// The workload as an agent gets it.
fn sent(body: &str) -> Result<WorkloadSpec, String> {
    let messages =
        parse("site/w.toml", &format!("[workload.web]\n{body}")).map_err(|error| error.to_string())?;
    Ok(from_wire(&messages[0]).unwrap())
}

#[test]
fn the_options_of_a_container_reach_the_agent() {
    let body = r#"[workload.web.docker]
        image = "db"
        entrypoint = []
        cap_add = ["net_admin"]
        cap_drop = ["ALL"]
        shm_size = "256MiB"
        ulimits = { memlock = -1, nofile = { soft = 1024, hard = 4096 } }"#;
    let Driver::Docker(docker) = sent(body).unwrap().driver else { panic!("it has another driver") };
    let ulimits = [
        ("memlock", Ulimit { soft: None, hard: None }),
        ("nofile", Ulimit { soft: Some(1_024), hard: Some(4_096) }),
    ];
    let expected = ContainerOptions {
        entrypoint: Some(Vec::new()),
        cap_add: vec!["NET_ADMIN".to_owned()],
        cap_drop: vec!["ALL".to_owned()],
        shm_bytes: Some(256 << 20),
        ulimits: ulimits.map(|(name, limit)| (name.to_owned(), limit)).into(),
    };
    assert_eq!(*docker.options, expected);
}

#[test]
fn a_project_has_paths_relative_to_its_workload_file_and_a_default_data_path() {
    let body = "compose = { file = [\"a.yaml\", \"/b.yaml\"], env_file = \"prod.env\" }\ndata.copies = 3";
    let spec = sent(body).unwrap();
    let source = &spec.compose().unwrap().source;
    assert_eq!(source.files, ["site/a.yaml", "/b.yaml"]);
    assert_eq!(source.env_files, ["site/prod.env"]);
    assert_eq!(spec.data_directory(), Some("/var/lib/holdfast-compose/web"));
    parse("blog.toml", include_str!("../../../../deploy/examples/compose/blog.toml")).unwrap();
}

#[test]
fn each_mistake_says_what_to_write() {
    for (body, expected) in [
        ("compose.profiles = [\"a\"]", "add file = \"compose.yaml\""),
        ("driver = \"compose\"", "add compose.file"),
        ("compose.file = \"a.yaml\"\nkind = \"daemon\"", "one host at a time"),
        ("compose.file = \"a.yaml\"\nreload.signal = \"SIGHUP\"", "replaces its changed services"),
        ("docker = { image = \"db\", cap_add = [\"NET ADMIN\"] }", "like \"NET_ADMIN\""),
        ("docker = { image = \"db\", cap_drop = [\"NET_ADMN\"] }", "like \"NET_ADMIN\""),
        ("docker = { image = \"db\", shm_size = \"0MiB\" }", "zero"),
        ("docker = { image = \"db\", ulimits.nofiles = 1 }", "nofile"),
        ("docker = { image = \"db\", ulimits.nofile = { soft = 2, hard = 1 } }", "soft is above hard"),
        ("docker = { image = \"db\", ulimits.nofile = -2 }", "-1 for no limit"),
    ] {
        let error = sent(body).unwrap_err();
        assert!(error.contains(expected), "{body}: {error}");
    }
}
