//! Writes the regular backups of the ledger while this node leads. Each is the file of `holdfast raft snapshot save`, in
//! a repository beside those of the workloads.

use crate::{context::LoopContext, leader};
use cluster_core::{
    ids::{Generation, RequestId},
    ledger::{BackupSpec, Body, Ledger, LedgerBackup, Snapshot},
    text::Text,
    time::WallTime,
};
use holdfast_backup::{Known, KnownSnapshot, LEDGER_FILE, Settings};
use holdfast_common::{clock, files};
use holdfast_workload::{backups, data, drivers::backup_variables};
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

/// The longest pause after an attempt that failed.
const RETRY_MAX: Duration = Duration::from_secs(300);
/// The directory in `data_dir` where the file is written before restic stores it.
const DIRECTORY: &str = "ledger-backup";

#[derive(Default)]
pub struct LedgerBackups {
    attempt: Option<Attempt>,
}

/// The latest attempt of this term.
struct Attempt {
    spec: BackupSpec,
    /// No other attempt begins before.
    next: Instant,
    task: AbortOnDropHandle<()>,
}

impl LedgerBackups {
    /// Begins a backup if one is due.
    pub fn step(&mut self, context: &Arc<LoopContext>, ledger: &Ledger) {
        let Some(LedgerBackup { spec, status, .. }) = ledger.backup.as_deref() else {
            self.attempt = None;
            return;
        };
        let latest = self.attempt.as_ref().filter(|attempt| attempt.spec == *spec);
        let waits = latest.is_some_and(|latest| !latest.task.is_finished() || Instant::now() < latest.next);
        let taken_at = status.newest.as_ref().map_or(0, |newest| newest.taken_at.0);
        if waits || clock::wall().0 < taken_at.saturating_add(spec.every_ms) {
            return;
        }
        let next = Instant::now() + Duration::from_millis(spec.every_ms).min(RETRY_MAX);
        let task = AbortOnDropHandle::new(tokio::spawn(back_up(context.clone(), spec.clone())));
        self.attempt = Some(Attempt { spec: spec.clone(), next, task });
    }
}

/// Writes a backup, and the result to the ledger.
async fn back_up(context: Arc<LoopContext>, spec: BackupSpec) {
    let body = match store(&context, &spec).await {
        Ok(Some(newest)) => Body::LedgerBackedUp { newest },
        Ok(None) => return,
        Err(reason) => {
            tracing::warn!(reason = reason.as_str(), "the ledger can't be backed up");
            Body::LedgerBackupFailed { reason }
        }
    };
    let command = context.command(WallTime::default(), RequestId(0), body);
    leader::write(&context.consensus, command, "LedgerBackup").await;
}

async fn store(context: &Arc<LoopContext>, spec: &BackupSpec) -> Result<Option<Snapshot>, Text> {
    let parent = context.identity.data_dir.join(DIRECTORY);
    let directory = parent.join(LEDGER_FILE);
    let file = directory.join(LEDGER_FILE);
    let (replica, path) = (context.replica.clone(), file.clone());
    let write = move || {
        files::create_dir(&parent)?;
        files::create_dir(&directory)?;
        let (encoded, id) = replica.read(|ledger| {
            (holdfast_ledger_file::encode(ledger, clock::wall()), ledger.id_offset + ledger.applied.index)
        });
        files::replace(&path, &[&encoded]).map(|()| (directory, id))
    };
    let written = tokio::task::spawn_blocking(write).await.map_err(|error| error.to_string())?;
    let (directory, id) = written.map_err(|error| error.to_string())?;
    let (cluster, name) = context
        .replica
        .read(|ledger| ledger.cluster.as_ref().map(|cluster| (cluster.id, cluster.name.clone())))
        .unwrap_or_default();
    let (path, node) = (directory.to_string_lossy().into_owned(), context.identity.name.clone());
    // Backups with a higher generation count as newer, whatever the clocks of the leaders say.
    let generation = Generation(id);
    let settings = context.replica.read(|ledger| {
        let newest = ledger.backup.as_ref().and_then(|backup| backup.status.newest.clone());
        let newest = newest.map(|Snapshot { id, taken_at, .. }| KnownSnapshot {
            id,
            taken_at,
            store: spec.to.clone(),
        });
        Settings {
            generation,
            former_clusters: data::former_clusters(ledger),
            lost_hosts: data::lost_hosts(ledger, context.identity.node),
            known: Some(Known { newest, ..Known::default() }),
            ..Settings::of_ledger(&name, cluster, spec, path, node)
        }
    });
    let stored =
        backups::save(&context.exe, "backup", &settings, &backup_variables(spec.password.as_ref())).await;
    // It has the secrets of the ledger, and isn't needed any more.
    if let Err(error) = tokio::task::spawn_blocking(move || files::remove(&file)).await {
        tracing::debug!(%error, "the file with the ledger stays until the next backup");
    }
    stored
}
