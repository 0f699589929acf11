//! A real OpenSearch with one node, on loopback.

use super::{
    daemon::{Daemon, run_as},
    http, installed,
};
use crate::lab::{LabError, free_ports, wait::wait_until};
use serde_json::Value;
use std::{
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

const PREFIX: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../target/peers-opensearch");
/// It doesn't run as root.
const USER: &str = "daemon";
const STARTS_WITHIN: Duration = Duration::from_secs(240);
/// For a quick start.
const JAVA_OPTIONS: &str = "-Xms256m\n-Xmx512m\n-XX:TieredStopAtLevel=1\n-XX:+UseSerialGC\n-Djava.io.tmpdir=${OPENSEARCH_TMPDIR}\n\
     -javaagent:agent/opensearch-agent.jar\n";
const LOGGING: &str = "appender.console.type = Console\nappender.console.name = console\nrootLogger.level = warn\n\
                       rootLogger.appenderRef.console.ref = console\n";

pub struct OpenSearch {
    pub port: u16,
    daemon: Daemon,
    directory: tempfile::TempDir,
}

fn home() -> PathBuf {
    Path::new(PREFIX).join("libexec/opensearch")
}

/// What is missing to run it, if anything.
#[must_use]
pub fn missing() -> Option<String> {
    let mut probe = as_user(Path::new("test"));
    let can_run = probe.arg("-x").arg(home().join("bin/opensearch")).status().is_ok_and(|end| end.success());
    (!can_run).then(|| {
        format!("no OpenSearch that the user {USER} can run: `.ci/install` installs it below target")
    })
}

fn as_user(program: &Path) -> Command {
    if installed::is_root() { run_as(USER, program) } else { Command::new(program) }
}

impl OpenSearch {
    pub fn start() -> Result<Self, LabError> {
        let directory = tempfile::Builder::new().prefix("holdfast-opensearch-").tempdir();
        let directory = directory.map_err(LabError::io("make a directory"))?;
        let (path, ports) = (directory.path(), free_ports(2)?);
        let settings = format!(
            "network.host: 127.0.0.1\nhttp.port: {}\ntransport.port: {}\ndiscovery.type: single-node\npath.data: \
             {data:?}\npath.logs: {logs:?}\ncluster.routing.allocation.disk.threshold_enabled: false\n",
            ports[0],
            ports[1],
            data = path.join("data"),
            logs = path.join("logs")
        );
        let prepare = || {
            fs::create_dir_all(home().join("plugins"))?;
            fs::create_dir(path.join("config"))?;
            for (name, text) in [
                ("opensearch.yml", &*settings),
                ("jvm.options", JAVA_OPTIONS),
                ("log4j2.properties", LOGGING),
            ] {
                fs::write(path.join("config").join(name), text)?;
            }
            let for_all = || fs::Permissions::from_mode(0o777);
            fs::set_permissions(path.join("config"), for_all())?;
            fs::set_permissions(path, for_all())
        };
        prepare().map_err(LabError::io("write the files of OpenSearch"))?;
        Ok(Self { port: ports[0], daemon: run(path, ports[0])?, directory })
    }

    pub fn restart(&mut self) -> Result<(), LabError> {
        self.daemon.stop();
        self.daemon = run(self.directory.path(), self.port)?;
        Ok(())
    }

    /// Sets or lifts the block that OpenSearch puts on an index when its disk is full.
    pub fn block_writes(&self, index: &str, is_blocked: bool) -> Result<(), LabError> {
        let body = format!(r#"{{"index.blocks.read_only_allow_delete": {is_blocked}}}"#);
        http::send_json("PUT", &format!("127.0.0.1:{}", self.port), &format!("/{index}/_settings"), &body)
            .map_err(LabError::io("block an index"))
    }

    /// The documents of the index that can be found now.
    pub fn documents(&self, index: &str) -> Result<Vec<Value>, String> {
        let answer =
            http::get(self.port, &format!("/{index}/_search?size=10000")).map_err(|e| e.to_string())?;
        let found: Value = serde_json::from_str(&answer).unwrap_or_default();
        let hits = found["hits"]["hits"].as_array().ok_or(answer)?;
        Ok(hits.iter().map(|hit| hit["_source"].clone()).collect())
    }
}

fn run(directory: &Path, port: u16) -> Result<Daemon, LabError> {
    let mut command = as_user(&home().join("bin/opensearch"));
    command.env("OPENSEARCH_JAVA_HOME", Path::new(PREFIX).join("lib/jvm"));
    command.env("OPENSEARCH_PATH_CONF", directory.join("config")).env("OPENSEARCH_TMPDIR", directory);
    let daemon = Daemon::start(command, directory)?;
    wait_until("OpenSearch to answer", STARTS_WITHIN, || {
        http::get(port, "/").map_err(|error| format!("{error}: {}", daemon.output()))
    })?;
    Ok(daemon)
}
