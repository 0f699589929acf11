//! Writes the regular backups of the ledger while this node leads. Each is the file of `holdfast raft snapshot save`, in
//! a repository beside those of the workloads.

use crate::{context::LoopContext, leader};
use cluster_core::{
    ids::{Generation, RequestId},
    ledger::{BackupSpec, Body, Ledger, LedgerBackup, Snapshot},
    text::Text,
    time::WallTime,
};
use holdfast_backup::{LEDGER_FILE, Settings};
use holdfast_common::{clock, files};
use holdfast_workload::{
    backups,
    data::{self, Here},
};
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

/// The first and the longest pause after an attempt that failed.
const RETRY_MIN: Duration = Duration::from_secs(5);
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
    /// When the newest backup before it was taken.
    follows: WallTime,
    pause: Duration,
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
        let taken_at = status.newest.as_ref().map(|newest| newest.taken_at).unwrap_or_default();
        let latest = self.attempt.as_ref().filter(|attempt| attempt.spec == *spec);
        let failed = latest.filter(|latest| latest.follows == taken_at);
        let waits = latest.is_some_and(|latest| !latest.task.is_finished())
            || failed.is_some_and(|failed| Instant::now() < failed.next);
        // A restored cluster couldn't open the repositories with a former password.
        let is_due = clock::wall().0 >= taken_at.0.saturating_add(spec.every_ms)
            || ledger.backup_password_set_at() > Some(taken_at);
        if waits || !is_due {
            return;
        }
        let longest = Duration::from_millis(spec.every_ms).min(RETRY_MAX);
        let pause = failed.map_or(RETRY_MIN, |failed| failed.pause * 2).min(longest);
        let task = AbortOnDropHandle::new(tokio::spawn(back_up(context.clone())));
        self.attempt = Some(Attempt {
            spec: spec.clone(),
            follows: taken_at,
            pause,
            next: Instant::now() + pause,
            task,
        });
    }
}

/// Writes a backup, and the result to the ledger.
async fn back_up(context: Arc<LoopContext>) {
    let body = match store(&context).await {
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

async fn store(context: &Arc<LoopContext>) -> Result<Option<Snapshot>, Text> {
    let parent = context.identity.data_dir.join(DIRECTORY);
    let directory = parent.join(LEDGER_FILE);
    let file = directory.join(LEDGER_FILE);
    let (replica, path) = (context.replica.clone(), file.clone());
    let write = move || {
        files::create_dir(&parent)?;
        files::create_dir(&directory)?;
        let (encoded, id) = replica.read(|ledger| {
            (
                holdfast_ledger_file::encode(&ledger.without_own_passwords(), clock::wall()),
                ledger.id_offset + ledger.applied.index,
            )
        });
        files::replace(&path, &[&encoded]).map(|()| (directory, id))
    };
    let written = tokio::task::spawn_blocking(write).await.map_err(|error| error.to_string())?;
    let (directory, id) = written.map_err(|error| error.to_string())?;
    let path = directory.to_string_lossy().into_owned();
    let settings =
        context.replica.read(|ledger| data::of_ledger(ledger, path, Here::from(&context.identity)));
    let stored = match settings {
        // Backups with a higher generation count as newer, whatever the clocks of the leaders say.
        Some(settings) => {
            backups::save(&context.exe, "backup", &Settings { generation: Generation(id), ..settings }).await
        }
        None => Ok(None),
    };
    // It has the secrets of the ledger, and isn't needed any more.
    if let Err(error) = tokio::task::spawn_blocking(move || files::remove(&file)).await {
        tracing::debug!(%error, "the file with the ledger stays until the next backup");
    }
    stored
}
