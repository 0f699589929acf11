//! Writes a snapshot of a directory and checks it.

use super::file_errors::FileErrors;
use crate::{
    DataError, Snapshot,
    directory::{Directory, access::Access, last_start},
    output::{self, Progress},
    restic::{
        Restic,
        locks::LOCKED_FOR,
        process::{Event, Job},
    },
    restore::{owners::Names, sparse},
    snapshot::{ACCESS, SOURCE, SPARSE, VERIFIED},
};
use cluster_core::text::ToText;
use jiff::Timestamp;
use serde::Deserialize;
use std::{path::Path, time::Duration};

/// How much of the stored data is read back after each snapshot. The packs are chosen at random.
const READ_BACK: &str = "64M";
/// restic's exit status if it couldn't read some files.
const INCOMPLETE: i32 = 3;
/// How long the tags of a verified snapshot may wait for other backups of the repository.
const TAGGED_WITHIN: Duration = Duration::from_secs(30);

/// The last line of `restic backup --json`.
#[derive(Deserialize)]
pub(crate) struct Summary {
    pub snapshot_id: String,
    total_bytes_processed: u64,
}

#[derive(Deserialize)]
struct Status {
    #[serde(default)]
    bytes_done: u64,
    #[serde(default)]
    total_bytes: u64,
}

/// The form of restic's output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Format {
    /// Has the exact size and the progress.
    Json,
    /// Has the cause of every error, in every version of restic.
    Text,
}

/// What a snapshot is written of.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Source {
    /// The files of a service that runs.
    InUse,
    /// The same with a dump or in a view that began at this time. Later writes may be missing.
    AsOf(Timestamp),
    /// The files of a service that had ended by this time. All are read, since writes to a mapped file may not change
    /// its times.
    Ended(Timestamp),
}

/// A snapshot with an unexplained error is repeated with output as text, which shows whether files have only vanished.
/// In a busy directory some vanish in every attempt. What the first one has stored needn't be stored again.
pub(crate) fn write(
    restic: &Restic<'_>,
    directory: &Directory,
    tags: &str,
    source: Source,
) -> Result<Summary, DataError> {
    let tags = &format!("{tags},{}", directory_tags(restic, directory));
    match try_write(restic, directory, tags, source, Format::Json) {
        Err(DataError::Unreadable { cause: None, path }) => {
            output::print(&format!("{path} can't be read, perhaps because it is changing: trying again"));
            try_write(restic, directory, tags, source, Format::Text)
        }
        other => other,
    }
}

/// The tags that let a restore give the files to the right users, and recognise the directory.
fn directory_tags(restic: &Restic<'_>, directory: &Directory) -> String {
    let original = Access::original(&directory.path);
    let mut tags = Names::in_directory(restic.settings, &directory.path, original).tags();
    tags.extend(original.map(|access| format!("{ACCESS}={access}")));
    tags.extend(last_start::identity(directory).map(|identity| format!("{SOURCE}={identity}")));
    tags.join(",")
}

/// The option of `restic backup` that gives the snapshot this time.
pub(crate) fn time_option(time: Timestamp) -> String {
    format!("--time={}", time.strftime("%Y-%m-%d %H:%M:%S%.3f"))
}

fn try_write(
    restic: &Restic<'_>,
    directory: &Directory,
    tags: &str,
    source: Source,
    format: Format,
) -> Result<Summary, DataError> {
    let action = "writing a snapshot to";
    let name = directory.path.file_name().unwrap_or_default();
    let mut args = vec!["backup".into()];
    if format == Format::Json {
        args.push("--json".into());
    }
    args.push(format!("--host={}", restic.settings.node).into());
    args.push(format!("--tag={tags}").into());
    if let Source::AsOf(time) | Source::Ended(time) = source {
        args.push(time_option(time).into());
    }
    if matches!(source, Source::Ended(_)) {
        args.push("--force".into());
    }
    args.extend(directory.exclusions().into_iter().map(Into::into));
    // Relative to its parent, the snapshot has the directory with its owner and mode, and nothing above it.
    args.push(Path::new(".").join(name).into());

    let (status, summary, file_errors, errors) = restic.wait_for_lock(LOCKED_FOR, || {
        let (mut summary, mut saved, mut file_errors) = (None, None, FileErrors::default());
        let mut progress = Progress::new("backed up", 0);
        let mut watch = |event: Event<'_>| match (event, format) {
            (Event::Output(line), Format::Json) => {
                if let Ok(found) = serde_json::from_slice::<Summary>(line) {
                    summary = Some(found);
                } else if let Ok(status) = serde_json::from_slice::<Status>(line) {
                    progress.update_total(status.total_bytes);
                    progress.update(status.bytes_done);
                }
            }
            (Event::Output(line), Format::Text) => saved = saved_snapshot(line).or(saved.take()),
            (Event::Error(line), Format::Json) => file_errors.read_json(line),
            (Event::Error(line), Format::Text) => file_errors.read_text(line),
            (Event::Tick { .. }, _) => {}
        };
        let (status, _, errors) = restic.execute(Job {
            action,
            args: args.clone(),
            dir: directory.path.parent(),
            low_priority: true,
            watch: Some(&mut watch),
            ..Job::default()
        })?;
        if let Some(snapshot_id) = saved {
            summary = Some(Summary { snapshot_id, total_bytes_processed: directory.size() });
        }
        match restic.failure(action, status, &errors) {
            error @ DataError::Locked { .. } if !status.success() => Err(error),
            _ => Ok((status, summary, file_errors, errors)),
        }
    })?;

    let Some(summary) = summary.filter(|_| status.success() || status.code() == Some(INCOMPLETE)) else {
        return Err(restic.failure(action, status, &errors));
    };
    let Some(error) = file_errors.into_failure(!status.success()) else { return Ok(summary) };
    if error.cause.is_none() {
        verify(restic)?;
    }
    if let Some(cause) = error.damage() {
        return Err(DataError::Damaged { repository: restic.repository.to_text(), cause: cause.to_owned() });
    }
    // A restore must not take it for complete.
    forget(restic, &[&summary.snapshot_id])?;
    let path = error.path.unwrap_or_else(|| directory.path.display().to_string());
    Err(DataError::Unreadable { cause: error.cause, path })
}

/// The id in the last line of `restic backup` without `--json`.
fn saved_snapshot(line: &[u8]) -> Option<String> {
    let id = str::from_utf8(line).ok()?.trim_end().strip_prefix("snapshot ")?.strip_suffix(" saved")?;
    Some(id.to_owned())
}

/// Writes a snapshot of a service that has ended, with one call of restic, since the service waits for it. Its files
/// don't change, so all tags are known before. The repository is checked after the next snapshot, and a restore checks what
/// it reads.
pub(crate) fn write_at_once(restic: &Restic<'_>, directory: &Directory) -> Result<Snapshot, DataError> {
    let (now, size) = (Timestamp::now(), directory.size());
    let tags = format!("{},{}", Snapshot::tags(restic.settings), content_tags(size, directory));
    let summary = write(restic, directory, &tags, Source::Ended(now))?;
    let snapshot = Snapshot::written(summary.snapshot_id, now, restic.settings, &tags);
    print_written(&snapshot, directory, size);
    Ok(snapshot)
}

/// The tags that a restore needs.
fn content_tags(size: u64, directory: &Directory) -> String {
    if sparse::is_in(&directory.path) { format!("size={size},{SPARSE}") } else { format!("size={size}") }
}

fn print_written(snapshot: &Snapshot, directory: &Directory, size: u64) {
    let (id, path) = (snapshot.short_id(), directory.path.display());
    output::print(&format!("snapshot {id} of {path} has {}", output::size(size)));
}

/// Checks the repository, and tags the snapshot with what restic doesn't store. Also returns all snapshots, the newest
/// first.
pub(crate) fn finish(
    restic: &Restic<'_>,
    directory: &Directory,
    summary: &Summary,
) -> Result<(Snapshot, Vec<Snapshot>), DataError> {
    verify(restic)?;
    match mark(restic, summary, directory) {
        // restic changes tags only while no other backup runs.
        Err(error @ DataError::Locked { .. }) => {
            output::print(&format!("the snapshot is complete, but can't be marked with its size: {error}"));
        }
        other => other?,
    }
    let all = restic.listing()?.snapshots;
    let written = all.iter().find(|found| found.was_written_as(&summary.snapshot_id)).cloned();
    let mut snapshot = written.ok_or_else(|| DataError::NoSnapshot {
        repository: restic.repository.to_text(),
        wanted: summary.snapshot_id.clone(),
    })?;
    // Both are true also if the tags couldn't be written.
    snapshot.size = Some(summary.total_bytes_processed);
    snapshot.verified = true;
    print_written(&snapshot, directory, summary.total_bytes_processed);
    Ok((snapshot, all))
}

/// Checks the repository's structure and reads back a part of its data.
fn verify(restic: &Restic<'_>) -> Result<(), DataError> {
    let check = |lock: Option<&str>| {
        let read = format!("--read-data-subset={READ_BACK}");
        let args = ["check", "--with-cache", &read].into_iter().chain(lock).map(Into::into).collect();
        restic.run(Job { action: "checking", args, low_priority: true, ..Job::default() })
    };
    match check(Some("--no-lock")) {
        // Without a lock, the check may meet another instance that removes old data. So only a second failure counts.
        Err(DataError::Damaged { .. } | DataError::Failed { .. }) => {
            restic.wait_for_lock(LOCKED_FOR, || check(None)).map(drop)
        }
        other => other.map(drop),
    }
}

/// Adds what is known only now. restic gives the snapshot another id then.
fn mark(restic: &Restic<'_>, summary: &Summary, directory: &Directory) -> Result<(), DataError> {
    let tags = format!("{VERIFIED},{}", content_tags(summary.total_bytes_processed, directory));
    restic.wait_for_lock(TAGGED_WITHIN, || {
        let args = vec!["tag".into(), format!("--add={tags}").into(), summary.snapshot_id.clone().into()];
        restic.run(Job { action: "tagging a snapshot in", args, ..Job::default() }).map(drop)
    })
}

pub(crate) fn forget(restic: &Restic<'_>, ids: &[&str]) -> Result<(), DataError> {
    restic.wait_for_lock(LOCKED_FOR, || {
        let args = ["forget"].iter().chain(ids).map(Into::into).collect();
        restic.run(Job { action: "removing old snapshots of", args, ..Job::default() }).map(drop)
    })
}
