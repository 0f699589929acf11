use super::*;
use cluster_core::ledger::Resources;
use serde_json::{Value, json};

fn converted(settings: &Settings) -> Value {
    let variable = |name: &str| (name == "MODE").then(|| "prod".into());
    serde_json::to_value(body(settings, &Defaults::default(), variable).unwrap()).unwrap()
}

#[test]
fn converts_all_settings() {
    let dir = tempfile::tempdir().unwrap();
    let host = dir.path().display();
    let settings = Settings {
        image: "shop:3".into(),
        command: vec!["serve".into()],
        user: Some("app".into()),
        env: vec!["MODE".into(), "NOT_SET".into()],
        volumes: vec![format!("{host}:/data"), format!("{host}:/config:ro"), format!("{host}:/keys:ro,Z")],
        ports: [(8080, 80), (8081, 80)].into(),
        udp_ports: [(8080, 80)].into(),
        resources: Resources { cpu_millis: 1500, memory_bytes: 64 << 20, tasks: 20, open_files: 100 },
        cgroup_parent: Some("/holdfast/17".into()),
        stop_timeout_ms: 1_001,
        labels: [("a".into(), "b".into())].into(),
        ..Settings::default()
    };
    let body = converted(&settings);
    assert_eq!(body["Cmd"], json!(["serve"]));
    assert_eq!(body["Env"], json!(["MODE=prod"]));
    assert_eq!(body["Labels"], json!({ "a": "b", "holdfast.managed": "true" }));
    assert_eq!(body["StopTimeout"], 2);
    let host_config = &body["HostConfig"];
    assert_eq!(host_config["RestartPolicy"]["Name"], "no");
    assert_eq!(
        host_config["PortBindings"],
        json!({ "80/tcp": [{ "HostPort": "8080" }, { "HostPort": "8081" }], "80/udp": [{ "HostPort": "8080" }] })
    );
    assert_eq!((&host_config["CpuQuota"], &host_config["CpuPeriod"]), (&json!(150_000), &json!(100_000)));
    assert_eq!(host_config["Memory"], 64 << 20);
    assert_eq!(host_config["MemorySwap"], 64 << 20);
    assert_eq!(host_config["PidsLimit"], 20);
    assert_eq!(host_config["Ulimits"], json!([{ "Name": "nofile", "Soft": 100, "Hard": 100 }]));
    assert_eq!(host_config["CgroupParent"], "/holdfast/17");
    assert_eq!(host_config["Mounts"][0]["ReadOnly"], false);
    assert_eq!(host_config["Mounts"][1]["ReadOnly"], true);
    assert_eq!(host_config["Mounts"][1]["Target"], "/config");
    assert_eq!(host_config["Mounts"][2], Value::Null);
    assert_eq!(host_config["Binds"], json!([format!("{host}:/keys:ro,Z")]));
}

#[test]
fn leaves_out_what_is_not_set() {
    let body = converted(&Settings::default());
    assert_eq!(body["Cmd"], Value::Null);
    for limit in ["Memory", "MemorySwap", "CpuQuota", "PidsLimit", "Ulimits"] {
        assert_eq!(body["HostConfig"][limit], Value::Null, "{limit}");
    }
}

#[test]
fn a_group_goes_with_the_user_of_the_file_or_of_the_image() {
    let of = |own: Option<&str>, image: Option<&str>| {
        let settings =
            Settings { user: own.map(Into::into), group: Some("www".into()), ..Settings::default() };
        user(&settings, &Defaults { user: image.map(Into::into), ..Defaults::default() }).unwrap()
    };
    assert_eq!(
        [of(Some("app"), Some("x")), of(None, Some("7:7")), of(None, None)],
        ["app:www", "7:www", "0:www"]
    );
}

#[test]
fn publishes_no_ports_in_the_hosts_network() {
    let settings = Settings { network: Some("host".into()), ports: [(80, 80)].into(), ..Settings::default() };
    assert_eq!(converted(&settings)["HostConfig"]["PortBindings"], json!({}));
}

#[test]
fn refuses_other_volumes() {
    for volume in ["", "/a", "/a:b", "data:/b", "/a:/b:z,Z", "/a:/b:ro:ro"] {
        assert!(matches!(existing(volume), Err(Error::Volume(_))), "{volume}");
    }
    assert!(matches!(existing("/no/such/directory:/data:Z"), Err(Error::VolumeMissing { .. })));
    let missing = existing("/no/such/directory:/data").unwrap_err().to_string();
    assert!(missing.contains("/no/such/directory doesn't exist on this node"), "{missing}");
}
