//! Log systems: real ones, and strict stand-ins for those that can't be installed (`tests/peers/export`).

use super::{
    daemon::Daemon,
    installed::{self, program},
};
use crate::lab::{LabError, certificates::Files, command, free_ports};
use serde_json::Value;
use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

const PROGRAMS: [(&str, &str); 3] =
    [("syslog-ng", "syslog-ng-core"), ("journalctl", "systemd"), ("unshare", "util-linux")];
const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/peers/export");
const TARGET: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../target");

/// A running receiver.
pub struct Receiver {
    pub port: u16,
    /// What it has received, in its own form.
    file: PathBuf,
    daemon: Daemon,
    directory: tempfile::TempDir,
}

/// What is missing to run the real receivers, if anything.
#[must_use]
pub fn missing() -> Option<String> {
    let has = |found: bool, what: &str| {
        (!found).then(|| format!("no {what} here: `.ci/install` installs it below target"))
    };
    installed::missing(&PROGRAMS)
        .or_else(|| (!installed::is_root()).then(|| "a journald needs root".to_owned()))
        .or_else(|| has(rotel().is_some(), "rotel"))
        .or_else(|| has(node().is_file(), "Node.js"))
        .or_else(|| has(node_modules().join("@fluent-org/logger").is_dir(), "@fluent-org/logger"))
}

/// What is missing to run the stand-ins, if anything.
#[must_use]
pub fn missing_for_stand_ins() -> Option<String> {
    installed::missing(&[("python3", "python3")])
}

fn node() -> PathBuf {
    Path::new(TARGET).join("peers-nodejs/bin/node")
}

fn node_modules() -> PathBuf {
    Path::new(TARGET).join("peers-node/node_modules")
}

/// The program in the Python package rotel.
fn rotel() -> Option<PathBuf> {
    let libraries = fs::read_dir(Path::new(TARGET).join("peers-venv/lib")).ok()?;
    let file = |library: fs::DirEntry| library.path().join("site-packages/rotel/rotel-agent");
    libraries.flatten().map(file).find(|file| file.is_file())
}

impl Receiver {
    /// A stand-in: `beats`, `lines` or `bulk`.
    pub fn stand_in(kind: &str) -> Result<Self, LabError> {
        Self::stand_in_with(kind, &[])
    }

    /// The same with TLS.
    pub fn stand_in_with_tls(kind: &str, files: &Files) -> Result<Self, LabError> {
        Self::stand_in_with(kind, &[&files.cert, &files.key])
    }

    fn stand_in_with(kind: &str, more: &[&PathBuf]) -> Result<Self, LabError> {
        Self::start(|port, file, _| {
            let mut command = Command::new("python3");
            command.arg(Path::new(SCRIPTS).join("receivers.py")).args([kind, &port.to_string()]).arg(file);
            command.args(more);
            Ok(command)
        })
    }

    /// The server of the package @fluent-org/logger, with a shared key and a user.
    pub fn fluentd() -> Result<Self, LabError> {
        Self::start(|port, file, _| {
            let mut command = Command::new(node());
            command.env("NODE_PATH", node_modules());
            command.arg(Path::new(SCRIPTS).join("fluentd.js")).arg(port.to_string()).arg(file);
            Ok(command)
        })
    }

    pub fn syslog_ng() -> Result<Self, LabError> {
        Self::start(|port, file, directory| {
            let text = include_str!("../../peers/export/syslog-ng.conf")
                .replace("@PORT@", &port.to_string())
                .replace("@FILE@", &file.display().to_string());
            let config = directory.join("syslog-ng.conf");
            fs::write(&config, text).map_err(LabError::io("write syslog-ng's configuration"))?;
            let mut command = Command::new(program("syslog-ng").unwrap_or_default());
            command.arg("-F").arg("-f").arg(config);
            for (option, name) in [("-R", "persist"), ("-p", "pid"), ("-c", "control")] {
                command.arg(option).arg(directory.join(name));
            }
            Ok(command)
        })
    }

    /// An OpenTelemetry collector that prints what it gets.
    pub fn rotel() -> Result<Self, LabError> {
        let mut receiver = Self::start(|port, _, _| {
            let grpc = free_ports(1)?[0];
            let mut command = Command::new(rotel().unwrap_or_default());
            command.args(["start", "--exporter", "blackhole", "--debug-log", "logs"]);
            command.args(["--debug-log-verbosity", "detailed"]);
            command.args(["--otlp-http-endpoint", &format!("127.0.0.1:{port}")]);
            command.args(["--otlp-grpc-endpoint", &format!("127.0.0.1:{grpc}")]);
            Ok(command)
        })?;
        receiver.file = receiver.directory.path().join("rotel-agent.out");
        Ok(receiver)
    }

    fn start(command: impl FnOnce(u16, &Path, &Path) -> Result<Command, LabError>) -> Result<Self, LabError> {
        let directory = directory()?;
        let (port, file) = (free_ports(1)?[0], directory.path().join("records"));
        let mut daemon = Daemon::start(command(port, &file, directory.path())?, directory.path())?;
        daemon.until_it_listens(port)?;
        Ok(Self { port, file, daemon, directory })
    }

    /// What it has received so far.
    #[must_use]
    pub fn text(&self) -> String {
        fs::read_to_string(&self.file).unwrap_or_default()
    }

    /// The length of that text.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        fs::metadata(&self.file).map_or(0, |about| about.len())
    }

    /// What it has received so far, if it writes lines of JSON.
    #[must_use]
    pub fn records(&self) -> Vec<Value> {
        self.text().lines().filter_map(|line| serde_json::from_str(line).ok()).collect()
    }

    pub fn stop(&mut self) {
        self.daemon.stop();
    }
}

/// A journald of its own, whose `/run` is a directory of the test.
pub struct Journal {
    daemon: Daemon,
    directory: tempfile::TempDir,
}

impl Journal {
    pub fn start() -> Result<Self, LabError> {
        let directory = directory()?;
        let mut command = Command::new("unshare");
        command.args(["--mount", "--cgroup", "sh"]).arg(Path::new(SCRIPTS).join("journald.sh"));
        command.arg(directory.path());
        let daemon = Daemon::start(command, directory.path())?;
        let journal = Self { daemon, directory };
        journal.daemon.until_it_has(&journal.socket())?;
        Ok(journal)
    }

    #[must_use]
    pub fn socket(&self) -> PathBuf {
        self.directory.path().join("systemd/journal/socket")
    }

    /// The entries with this field.
    pub fn entries(&self, field: &str) -> Result<Vec<Value>, LabError> {
        let all = self.directory.path().join("log/journal");
        let journal = fs::read_dir(&all).ok().and_then(|mut entries| entries.next()?.ok());
        let Some(journal) = journal else { return Ok(Vec::new()) };
        let path = journal.path().display().to_string();
        let lines = command::tool(&["journalctl", "--directory", &path, "-o", "json", "-q", field], None)?;
        Ok(lines.lines().filter_map(|line| serde_json::from_str(line).ok()).collect())
    }
}

fn directory() -> Result<tempfile::TempDir, LabError> {
    tempfile::Builder::new().prefix("holdfast-export-").tempdir().map_err(LabError::io("make a directory"))
}
