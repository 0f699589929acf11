//! A repository, and the data directories of several nodes.

use cluster_core::ids::{ClusterId, Generation};
use holdfast_backup::{Settings, VARIABLE};
use std::{
    fs,
    path::{Path, PathBuf},
    process::{Command, Output},
};
use tempfile::TempDir;

pub struct Site {
    pub dir: TempDir,
}

/// An empty repository with the usual password. Its key takes no time to open, while one that restic makes takes half a
/// second in each call.
const EMPTY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/restic/empty");

impl Site {
    pub fn new() -> Self {
        let site = Self::without_repository();
        let repository = site.dir.path().join("backup/web");
        assert!(Command::new("cp").arg("-r").arg(EMPTY).arg(&repository).status().unwrap().success());
        for name in ["data", "index", "locks", "snapshots"] {
            fs::create_dir(repository.join(name)).unwrap();
        }
        site
    }

    pub fn without_repository() -> Self {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("backup")).unwrap();
        Self { dir }
    }

    pub fn settings(&self, node: &str, generation: u64) -> Settings {
        Settings {
            workload: "web".into(),
            index: 0,
            cluster: ClusterId(1),
            generation: Generation(generation),
            node: node.into(),
            path: self.data(node).to_str().unwrap().into(),
            repository: self.dir.path().join("backup").to_str().unwrap().into(),
            keep: 3,
            ..Settings::default()
        }
    }

    /// The data directory of this node. Its name needs care in commands.
    pub fn data(&self, node: &str) -> PathBuf {
        self.dir.path().join(node).join("-my data")
    }

    /// Writes a file, and creates the data directory if necessary.
    pub fn write(&self, node: &str, name: &str, text: &str) {
        let data = self.data(node);
        fs::create_dir_all(&data).unwrap();
        fs::write(data.join(name), text).unwrap();
    }

    pub fn read(&self, node: &str, name: &str) -> String {
        fs::read_to_string(self.data(node).join(name)).unwrap()
    }

    /// What is beside the data directory.
    pub fn beside(&self, node: &str) -> Vec<String> {
        let entries = fs::read_dir(self.dir.path().join(node)).unwrap();
        let mut names: Vec<String> =
            entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
        names.retain(|name| name != "-my data");
        names.sort();
        names
    }

    /// Runs restic as people do.
    pub fn restic(&self, arguments: &[&str]) -> Output {
        let mut restic = Command::new("restic");
        restic.arg("--no-cache").arg("-r").arg(self.dir.path().join("backup/web"));
        restic.args(arguments).env("RESTIC_PASSWORD", "holdfast").output().unwrap()
    }
}

/// `holdfast data COMMAND` as a process of its own.
pub fn command(command: &str, settings: &Settings) -> Command {
    let mut process = Command::new(std::env::current_exe().unwrap());
    process.args(["data", command]).env(VARIABLE, serde_json::to_string(settings).unwrap());
    process
}

pub fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

/// Data that can't be compressed.
pub fn noise(bytes: usize) -> Vec<u8> {
    let mut state = 0x9e37_79b9_7f4a_7c15_u64;
    let mut data = Vec::with_capacity(bytes + 8);
    while data.len() < bytes {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        data.extend(state.to_le_bytes());
    }
    data.truncate(bytes);
    data
}

pub fn text(output: &Output) -> String {
    String::from_utf8_lossy(&[output.stdout.as_slice(), output.stderr.as_slice()].concat()).into_owned()
}

pub fn is_empty(dir: &Path) -> bool {
    fs::read_dir(dir).unwrap().next().is_none()
}
