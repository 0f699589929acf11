//! Reads and writes files with a saved ledger, and reads the regular backups of a ledger from their store.

use crate::{
    error::{CliError, failure},
    text::{RenderContext, absolute_and_ago, count, or_dash},
};
use cluster_core::{
    any_error::{Context as _, format_err},
    ids::ClusterId,
    ledger::{BackupSpec, Secret},
};
use holdfast_backup::{LEDGER_FILE, Settings, Snapshot, VARIABLE};
use holdfast_common::files::{create_dir, sync_parent};
use holdfast_ledger_file::{SavedLedger, decode, is_saved_ledger};
use holdfast_proto::{
    timestamp,
    v1::{LedgerStore, SecretSource, secret_source::Source},
};
use serde::Serialize;
use std::{
    fs::{self, File},
    io::{self, Read as _, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

/// Standard input or output instead of a file.
pub const STANDARD: &str = "-";
/// How much of a file is read to find out whether it is a saved ledger.
const START_BYTES: u64 = 64;

/// What a saved ledger holds.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct Summary {
    pub cluster: String,
    pub saved_at: String,
    /// The version of holdfast that saved it.
    pub version: String,
    /// The last entry of the log that it contains.
    pub last_entry: u64,
    pub workloads: usize,
    pub alerts: usize,
    pub failures: usize,
    pub events: usize,
    #[serde(skip)]
    saved_at_ms: u64,
}

impl Summary {
    /// # Errors
    /// The file, which messages call `name`, is no saved ledger that this program can read.
    pub fn of(file: &[u8], name: &str) -> Result<Self, CliError> {
        let saved = decode(file).map_err(|error| failure!(BadInput, "can't use {name}: {error}"))?;
        let SavedLedger { saved_at, version, ledger } = saved;
        let at = timestamp(saved_at.0);
        Ok(Self {
            cluster: ledger.cluster.map(|cluster| cluster.name).unwrap_or_default(),
            saved_at: crate::json::time(at.seconds, at.nanos).unwrap_or_default(),
            version,
            last_entry: ledger.applied.index,
            workloads: ledger.workloads.values().filter(|workload| !workload.deleted).count(),
            alerts: ledger.alerts.len(),
            failures: ledger.failures.len(),
            events: ledger.events.len(),
            saved_at_ms: saved_at.0,
        })
    }

    /// `cluster shop, saved 2026-11-24 23:38:05.042 UTC (12 s ago)`
    pub fn origin(&self, view: RenderContext) -> String {
        let saved_at = absolute_and_ago(Some(&timestamp(self.saved_at_ms)), view);
        format!("cluster {}, saved {saved_at}", or_dash(&self.cluster))
    }

    /// `3 workloads, 1 alert, 2 failures and 10 events, up to entry 1234`
    pub fn content(&self) -> String {
        let number = |n: usize, one: &str| count(u64::try_from(n).unwrap_or(u64::MAX), one);
        format!(
            "{}, {}, {} and {}, up to entry {}",
            number(self.workloads, "workload"),
            number(self.alerts, "alert"),
            number(self.failures, "failure"),
            number(self.events, "event"),
            self.last_entry
        )
    }
}

/// Reads the file, or standard input.
pub fn read(path: &Path) -> Result<Vec<u8>, CliError> {
    let failed = |error: io::Error| CliError::Other(format_err!("can't read {}: {error}", path.display()));
    if path != Path::new(STANDARD) {
        return fs::read(path).map_err(failed);
    }
    let mut file = Vec::new();
    io::stdin().read_to_end(&mut file).map_err(failed)?;
    Ok(file)
}

/// Checks that nothing else is lost if a ledger is saved to this path.
pub fn check_replaceable(path: &Path, force: bool) -> Result<(), CliError> {
    let shown = path.display();
    let failed = |error: io::Error| CliError::Other(format_err!("can't read {shown}: {error}"));
    match fs::metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(failed(error)),
        Ok(about) if !about.is_file() => {
            return Err(failure!(
                BadInput,
                "{shown} is no regular file; name a file, or write {STANDARD} for standard output"
            ));
        }
        Ok(_) if force => return Ok(()),
        Ok(_) => {}
    }
    let mut start = Vec::new();
    File::open(path).and_then(|file| file.take(START_BYTES).read_to_end(&mut start)).map_err(failed)?;
    if is_saved_ledger(&start) {
        return Ok(());
    }
    Err(failure!(
        Exists,
        "{shown} exists and is no saved ledger; name another file, or replace it with --force"
    ))
}

/// Writes the file, which only this user can read. It has its name only once it is complete and on disk.
pub fn write(path: &Path, content: &[u8]) -> Result<(), CliError> {
    let failed = |error: io::Error| CliError::Other(format_err!("can't write {}: {error}", path.display()));
    // A symbolic link stays, and its target is replaced.
    let path = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    let mut name = std::ffi::OsString::from(".");
    name.push(path.file_name().unwrap_or_default());
    name.push(format!(".{:016x}", rand::random::<u64>()));
    let unfinished = path.with_file_name(name);
    let mut file =
        File::options().write(true).create_new(true).mode(0o600).open(&unfinished).map_err(failed)?;
    let written = file
        .write_all(content)
        .and_then(|()| file.sync_all())
        .and_then(|()| fs::rename(&unfinished, &path))
        .map_err(failed);
    if written.is_err() {
        let _gone = fs::remove_file(&unfinished);
    }
    written?;
    sync_parent(&path).map_err(CliError::other)
}

/// The backups of a cluster's ledger in their store. Everything here blocks.
pub struct Store {
    pub to: String,
    pub cluster: String,
    pub password: Option<Secret>,
}

impl Store {
    fn settings(&self, path: &Path) -> Settings {
        let (to, password) = (self.to.clone(), self.password.clone());
        let backup = BackupSpec { keep: 1, to, password, ..BackupSpec::default() };
        Settings::of_ledger(
            &self.cluster,
            ClusterId::default(),
            Settings::of_repository(&backup, None),
            path.to_string_lossy().into_owned(),
            "-".to_owned(),
        )
    }

    /// For the agent, which reads the store with its own credentials.
    pub fn message(&self) -> LedgerStore {
        let source = self.password.clone().map(|password| match password {
            Secret::File(path) => Source::File(path),
            Secret::Env(name) => Source::Env(name),
            Secret::Cluster(name) => Source::Secret(name),
        });
        let password = source.map(|source| SecretSource { source: Some(source) });
        LedgerStore { to: self.to.clone(), cluster: self.cluster.clone(), password }
    }

    /// The newest first.
    pub fn list(&self) -> Result<Vec<Snapshot>, CliError> {
        let found = self.run("list", Path::new("/ledger"), None)?;
        serde_json::from_str(found.lines().last().unwrap_or_default())
            .map_err(|error| CliError::Other(format_err!("the list of backups isn't readable: {error}")))
    }

    /// Like `list`, and an error if there are none.
    pub fn list_any(&self) -> Result<Vec<Snapshot>, CliError> {
        let found = self.list()?;
        if found.is_empty() {
            return Err(failure!(
                NoBackup,
                "{} has no backup of the ledger of cluster {}; name the cluster that wrote them with --cluster",
                or_dash(&self.to),
                or_dash(&self.cluster)
            ));
        }
        Ok(found)
    }

    /// The file in the backup with this id, or in the newest one.
    pub fn read(&self, id: Option<&str>) -> Result<Vec<u8>, CliError> {
        self.list_any()?;
        let parent = std::env::temp_dir().join(format!("holdfast-{:016x}", rand::random::<u64>()));
        create_dir(&parent).map_err(CliError::other)?;
        let directory = parent.join(LEDGER_FILE);
        let file = self.run("restore", &directory, id).and_then(|_| read(&directory.join(LEDGER_FILE)));
        // It has the secrets of the ledger.
        fs::remove_dir_all(&parent)
            .with_context(|| format!("can't remove {}, which has a copy of the ledger", parent.display()))?;
        file
    }

    /// Runs `holdfast data`, and returns its output.
    fn run(&self, command: &str, path: &Path, id: Option<&str>) -> Result<String, CliError> {
        let failed = |why: String| {
            let cluster = or_dash(&self.cluster);
            CliError::Other(format_err!("can't read the backups of the ledger of cluster {cluster}: {why}"))
        };
        let mut request =
            serde_json::to_value(self.settings(path)).map_err(|error| failed(error.to_string()))?;
        request["json"] = true.into();
        request["snapshot"] = id.into();
        let program: PathBuf = std::env::current_exe().map_err(|error| failed(error.to_string()))?;
        let mut data = Command::new(program);
        data.args(["data", command]).env(VARIABLE, request.to_string()).stdin(Stdio::null());
        let output = data.output().map_err(|error| failed(error.to_string()))?;
        if output.status.success() {
            return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
        }
        let errors = String::from_utf8_lossy(&output.stderr).into_owned();
        let last = errors.lines().last().unwrap_or_default();
        Err(failed(last.strip_prefix("error: ").unwrap_or(last).to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::{
        ids::ClusterId,
        ledger::{Cluster, Ledger, Settings as ClusterSettings},
        time::WallTime,
    };
    use std::os::unix::fs::PermissionsExt as _;

    fn saved() -> Vec<u8> {
        let settings = ClusterSettings::default();
        let founded_at = WallTime(0);
        let name = "shop".to_owned();
        let cluster = Cluster { id: ClusterId(1), name, settings, founded_at, voters: None };
        let ledger = Ledger { cluster: Some(cluster), ..Ledger::new() };
        holdfast_ledger_file::encode(&ledger, WallTime(1_795_563_485_042))
    }

    #[test]
    fn only_a_saved_ledger_is_replaced_without_force() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("shop.ledger");
        check_replaceable(&path, false).unwrap();
        write(&path, &saved()).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(read(&path).unwrap(), saved());
        check_replaceable(&path, false).unwrap();
        write(&path, &saved()).unwrap();
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1, "nothing unfinished is left");

        fs::write(&path, "[workload.web]").unwrap();
        let refused = check_replaceable(&path, false).unwrap_err().to_string();
        assert!(refused.contains("no saved ledger") && refused.contains("--force"), "{refused}");
        check_replaceable(&path, true).unwrap();
        assert!(check_replaceable(dir.path(), true).unwrap_err().to_string().contains("no regular file"));
    }

    #[test]
    fn a_file_that_cant_be_written_leaves_nothing_behind() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("sub");
        fs::create_dir(&path).unwrap();
        fs::write(path.join("content"), "").unwrap();
        write(&path, &saved()).unwrap_err();
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    #[test]
    fn a_summary_names_the_cluster_and_an_error_the_file() {
        let summary = Summary::of(&saved(), "shop.ledger").unwrap();
        assert_eq!(summary.saved_at, "2026-11-24T23:38:05.042Z");
        let view = RenderContext { now_ms: 1_795_563_497_042, color: false };
        assert_eq!(summary.origin(view), "cluster shop, saved 2026-11-24 23:38:05.042 UTC (12 s ago)");
        assert_eq!(summary.content(), "0 workloads, 0 alerts, 0 failures and 0 events, up to entry 0");
        let error = Summary::of(b"other", "web.toml").unwrap_err().to_string();
        assert!(error.starts_with("can't use web.toml: it is no saved ledger"), "{error}");
    }
}
