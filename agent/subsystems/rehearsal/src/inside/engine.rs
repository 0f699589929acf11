//! Starts a container engine of the sandbox's own. So its containers share no name, network or port with those of the host.

use super::{private_path, until_started};
use crate::{
    error::{Context as _, NotTried},
    sandbox::{IMAGES, OWN_DIRECTORY},
};
use holdfast_docker::{Engine, sandbox::Supplies};
use serde_json::{Map, Value, json};
use std::{
    fs::{self, File},
    path::Path,
    process::Stdio,
};
use tokio::process::Command;

const HOST_SETTINGS: &str = "/etc/docker/daemon.json";
/// The settings of the host's engine that containers notice. The others name its directories, sockets and servers.
const KEPT_SETTINGS: [&str; 14] = [
    "bip",
    "default-address-pools",
    "default-runtime",
    "default-shm-size",
    "default-ulimits",
    "fixed-cidr",
    "fixed-cidr-v6",
    "icc",
    "init",
    "ipv6",
    "no-new-privileges",
    "runtimes",
    "seccomp-profile",
    "userns-remap",
];

pub async fn start(supplies: &Supplies, bridge: Option<&str>) -> Result<Engine, NotTried> {
    let (file, log) = (private_path("daemon.json"), private_path("engine.log"));
    let of_host = fs::read(HOST_SETTINGS).unwrap_or_default();
    fs::write(&file, settings(&of_host, bridge, supplies.has_containerd_store).to_string())
        .to("configure Docker")?;
    let mut command = Command::new("dockerd");
    command.arg("--config-file").arg(&file).stdin(Stdio::null()).stdout(Stdio::null());
    let mut daemon = command.stderr(File::create(&log).to("start Docker")?).spawn().to("start Docker")?;
    let engine = tokio::select! {
        engine = until_started("start Docker", async || holdfast_docker::engine(None).await) => engine?,
        _ = daemon.wait() => {
            let said = fs::read_to_string(&log).unwrap_or_default();
            return Err(said.lines().rfind(|line| !line.trim().is_empty()).unwrap_or_default()).to("start Docker");
        }
    };
    let archive = Path::new(OWN_DIRECTORY).join(IMAGES);
    supplies.install(&engine.socket, &archive).await.to("load the images")?;
    fs::remove_file(archive).to("remove the archive of the images")?;
    Ok(engine)
}

fn settings(of_host: &[u8], bridge: Option<&str>, has_containerd_store: bool) -> Value {
    let mut settings: Map<String, Value> = serde_json::from_slice(of_host).unwrap_or_default();
    settings.retain(|key, _| KEPT_SETTINGS.contains(&key.as_str()));
    settings.extend(bridge.map(|address| ("bip".to_owned(), address.into())));
    let mut settings = Value::from(settings);
    settings["exec-opts"] = json!(["native.cgroupdriver=cgroupfs"]);
    // An image keeps its id only in the same kind of store.
    settings["features"] = json!({ "containerd-snapshotter": has_containerd_store });
    settings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_engine_gets_no_directory_or_server_of_the_host() {
        let of_host = br#"{"data-root": "/srv/docker", "hosts": ["tcp://0.0.0.0:2376"], "log-driver": "gelf",
            "bip": "10.9.0.1/24", "exec-opts": ["native.cgroupdriver=systemd"]}"#;
        let expected = json!({
            "bip": "10.9.0.1/24",
            "exec-opts": ["native.cgroupdriver=cgroupfs"],
            "features": { "containerd-snapshotter": false },
        });
        assert_eq!(settings(of_host, None, false), expected);
    }
}
