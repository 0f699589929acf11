use super::*;
use serde_json::{Value, json};

fn judged(version: Value, info: Value) -> Result<Engine, EngineError> {
    let version = serde_json::from_value(version).unwrap();
    judge(Path::new("/run/e.sock"), 0, &version, &serde_json::from_value(info).unwrap(), false)
}

#[test]
fn accepts_docker_and_podman_with_cgroup_v2() {
    let docker =
        json!({ "Version": "20.10.24", "Components": [{ "Name": "Engine", "Version": "20.10.24" }] });
    let found = judged(docker, json!({ "CgroupVersion": "2", "CgroupDriver": "systemd" })).unwrap();
    assert_eq!(
        (&*found.name, &*found.version, found.cgroup_driver),
        ("Docker", "20.10.24", CgroupDriver::Systemd)
    );
    let podman =
        json!({ "Version": "4.3.1", "Components": [{ "Name": "Podman Engine", "Version": "4.3.1" }] });
    let found = judged(podman, json!({ "CgroupVersion": "2", "CgroupDriver": "cgroupfs" })).unwrap();
    assert_eq!((&*found.name, found.cgroup_driver), ("Podman", CgroupDriver::Cgroupfs));
}

#[test]
fn an_engine_that_names_no_version_needs_the_freezer_of_v1() {
    let info = serde_json::from_value(json!({ "CgroupDriver": "cgroupfs" })).unwrap();
    let fits =
        |can_end_v1| judge(Path::new("/run/e.sock"), 0, &SystemVersion::default(), &info, can_end_v1).is_ok();
    assert_eq!([true, false].map(fits), [true, false]);
}

#[test]
fn says_why_an_engine_does_not_fit() {
    let refused = |info| judged(json!({ "Version": "24.0" }), info).unwrap_err().to_string();
    let v1 = refused(json!({ "CgroupVersion": "1", "CgroupDriver": "cgroupfs" }));
    assert!(v1.contains("Docker 24.0 at /run/e.sock uses cgroup v1"), "{v1}");
    let none = refused(json!({ "CgroupVersion": "2", "CgroupDriver": "none" }));
    assert!(none.contains("no cgroup driver"), "{none}");
    let rootless =
        json!({ "CgroupVersion": "2", "CgroupDriver": "systemd", "SecurityOptions": ["name=rootless"] });
    assert!(refused(rootless).contains("without root"));
}

#[test]
fn an_engine_of_another_user_is_refused_whatever_it_says() {
    let info = serde_json::from_value(json!({ "CgroupVersion": "2", "CgroupDriver": "systemd" })).unwrap();
    let judged =
        judge(Path::new("/run/user/1000/podman.sock"), 1_000, &SystemVersion::default(), &info, false);
    assert!(matches!(judged, Err(EngineError::Unfit { lack: Lack::Root, .. })), "{judged:?}");
}

#[tokio::test]
async fn a_slow_engine_is_waited_for() {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("podman.sock");
    let listener = tokio::net::UnixListener::bind(&socket).unwrap();
    tokio::spawn(async move {
        // A rootless engine gets the same verdict whichever user runs this test.
        let body = r#"{"ApiVersion":"1.41","CgroupVersion":"2","SecurityOptions":["name=rootless"]}"#;
        let answer =
            format!("HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        while let Ok((mut client, _)) = listener.accept().await {
            if client.read(&mut [0; 4_096]).await.is_ok_and(|bytes| bytes > 0) {
                tokio::time::sleep(Duration::from_millis(1_600)).await;
                client.write_all(answer.as_bytes()).await.unwrap();
            }
        }
    });
    let found = engine(Some(&socket)).await;
    assert!(matches!(found, Err(EngineError::Unfit { lack: Lack::Root, .. })), "{found:?}");
}

#[tokio::test]
async fn says_which_socket_has_no_engine() {
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("docker.sock");
    let missing = engine(Some(&socket)).await.unwrap_err().to_string();
    assert!(missing.contains("docker.sock doesn't exist"), "{missing}");
    let listener = std::os::unix::net::UnixListener::bind(&socket).unwrap();
    let silent = examine(&socket, Duration::from_millis(1_500)).await.unwrap_err().to_string();
    assert!(silent.contains("doesn't answer within 1.5 seconds"), "{silent}");
    drop(listener);
    let refused = engine(Some(&socket)).await.unwrap_err().to_string();
    assert!(refused.contains("no container engine listens at"), "{refused}");
}
