//! Backs up the data directory: while the instance runs, after it ended, and after a move left the data behind.

mod file_errors;
mod frozen;
pub(super) mod hook;
mod retention;
pub(super) mod stream;
mod write;

use crate::{
    DataError, Settings, Snapshot,
    directory::{Directory, Work, last_start, record::Record},
    output,
    restic::{Restic, process::Job, repository::Repository},
};
use holdfast_common::mounts::{self, volume::OpenView};
use std::{
    fs, thread,
    time::{Duration, Instant},
};
use write::{Source, Summary, finish, write, write_at_once};

/// Two nodes that create one repository in a store at the same time make it unusable. So an instance waits this long
/// for each instance with a lower index.
const CREATION_APART: Duration = Duration::from_secs(10);
const CREATION_POLL: Duration = Duration::from_secs(2);
const INSTANCES_WAITED_FOR: u32 = 30;
/// The longest reason in the record.
const FAILED_BYTES: usize = 300;
/// A stop doesn't wait longer for a store that doesn't answer.
const LAST_OPENS_WITHIN: Duration = Duration::from_secs(20);

/// Writes a snapshot, and removes old ones. The directory may be in use; files that vanish meanwhile are left out.
///
/// Returns `None` if the instance has never written anything.
///
/// # Errors
/// There is no new snapshot, except after an error of the `after` hook, or of the removal of old snapshots.
pub fn backup(settings: &Settings) -> Result<Option<Snapshot>, DataError> {
    backup_with(settings, |_| Err(std::io::ErrorKind::Unsupported.into()))
}

/// The same, but a volume is read from a view.
pub(crate) fn backup_with(settings: &Settings, open_view: OpenView) -> Result<Option<Snapshot>, DataError> {
    let restic = Restic::new(settings)?;
    let directory = Directory::find(settings)?;
    check_mounted(settings, &directory)?;
    directory.restrict_copies();
    // The hook may write the first file.
    let may_get_dump = settings.is_dump || (settings.before.is_some() && directory.record().is_some());
    if !may_get_dump && !has_content(&restic, &directory)? {
        return Ok(None);
    }
    let (restic, _work) = prepare(&restic, &directory)?;
    let source = if settings.before.is_some() { Source::AsOf(jiff::Timestamp::now()) } else { Source::InUse };
    let taken = hook::before(settings, &directory)
        .and_then(|()| write_regular(&restic, &directory, source, open_view));
    let after = hook::after(settings, &directory);
    let Some(summary) = taken? else { return after.map(|()| None) };
    let (snapshot, all) = finish(&restic, &directory, &summary)?;
    if !settings.is_dump {
        directory.claim(Record::of(settings))?;
    }
    if let Some(record) = directory.record().filter(|record| record.began_empty) {
        directory.write_record(&Record { began_empty: false, ..record })?;
    }
    retention::remove_old(&restic, &all)?;
    after.map(|()| Some(snapshot))
}

/// `None` if there is nothing to save.
fn write_regular(
    restic: &Restic<'_>,
    directory: &Directory,
    source: Source,
    open_view: OpenView,
) -> Result<Option<Summary>, DataError> {
    if restic.settings.stream.is_none() && !has_content(restic, directory)? {
        return Ok(None);
    }
    let attempt = || match &restic.settings.stream {
        Some(command) => stream::write(restic, command),
        None if restic.settings.is_volume => frozen::write_view(restic, directory, source, open_view),
        None => write(restic, directory, &Snapshot::tags(restic.settings), source),
    };
    match attempt() {
        // The data of removed snapshots may fill the store.
        Err(DataError::DiskFull { .. }) if retention::make_room(restic).is_ok() => attempt().map(Some),
        other => other.map(Some),
    }
}

/// Writes a snapshot after the instance ended, and records whether the store has all data now. The hooks don't run,
/// because they may need the service. No snapshot is removed: an operator may be about to restore the oldest one.
///
/// Returns `None` if the instance stays on this host, or has never written anything.
///
/// # Errors
/// There is no new snapshot.
pub fn last_backup(settings: &Settings) -> Result<Option<Snapshot>, DataError> {
    let Some(settings) = &at_stop(settings) else {
        output::print("the newest data stays where it is, so no snapshot is needed");
        return Ok(None);
    };
    let directory = Directory::find_whole(settings)?;
    // The instance may have failed because its start refused this directory. Another host would then start with it.
    if settings.after_crash && directory.has_content()? && !last_start::was_used(settings, &directory)? {
        return Err(DataError::NoGeneration { path: directory.path, generation: settings.generation });
    }
    let written = write_last(settings, &directory);
    let found = directory.record();
    // What is at the mount point of a missing disk isn't the data.
    if found.is_some() || directory.has_content()? {
        let record = found.filter(|found| found.generation >= settings.generation);
        let (saved, failed) = match &written {
            Ok(snapshot) => (snapshot.clone(), None),
            Err(error) => (None, Some(clip(&error.to_string()))),
        };
        let record = record.unwrap_or_else(|| Record::of(settings));
        directory.write_record(&Record { saved, failed, ..record })?;
    }
    written
}

/// The settings as they are when the instance stops. The store may have changed since its start. `None`: it needs no
/// snapshot.
fn at_stop(settings: &Settings) -> Option<Settings> {
    let Some(text) = settings.stop_file.as_ref().and_then(|file| fs::read(file).ok()) else {
        return Some(settings.clone());
    };
    if text.is_empty() {
        return None;
    }
    let newer = serde_json::from_slice(&text).unwrap_or_else(|_| settings.clone());
    Some(Settings { path: settings.path.clone(), generation: settings.generation, ..newer })
}

/// Runs the `after` hook of a backup that was interrupted, such as by a restart of the agent.
///
/// # Errors
/// The directory can't be used.
pub fn finish_interrupted(settings: &Settings) -> Result<(), DataError> {
    settings.check()?;
    let directory = Directory::find(settings)?;
    if hook::is_interrupted(&directory) {
        let _work = directory.lock()?;
        hook::finish_interrupted(settings, &directory);
    }
    Ok(())
}

fn write_last(settings: &Settings, directory: &Directory) -> Result<Option<Snapshot>, DataError> {
    let mut restic = Restic::new(settings)?;
    restic.opens_within = LAST_OPENS_WITHIN;
    if !has_content(&restic, directory)? {
        return Ok(None);
    }
    let (restic, _work) = prepare(&restic, directory)?;
    write_at_once(&restic, directory).map(Some)
}

/// An error if the data may be on a disk that isn't mounted: its snapshot would replace the good ones.
fn check_mounted(settings: &Settings, directory: &Directory) -> Result<(), DataError> {
    if directory.record().is_some() {
        return Ok(());
    }
    let path = directory.path.clone();
    match mounts::missing(&path).or_else(|| last_start::missing_mount(settings, directory)) {
        Some(mount_point) => {
            Err(DataError::NotMounted { workload: settings.workload.clone(), path, mount_point })
        }
        None => Ok(()),
    }
}

/// Whether there is anything to save. An error if the directory has lost its data.
fn has_content(restic: &Restic<'_>, directory: &Directory) -> Result<bool, DataError> {
    let (settings, path) = (restic.settings, directory.path.clone());
    check_mounted(settings, directory)?;
    if directory.has_content()? {
        return Ok(true);
    }
    // The record is part of the directory, so this is no empty mount point.
    let is_new = || restic.own_snapshots().map(|snapshots| snapshots.is_empty());
    match directory.record().filter(|record| record.is_of(settings)) {
        Some(record) if record.began_empty || is_new()? => {
            output::print(&format!("{} is still empty", path.display()));
            Ok(false)
        }
        _ => Err(DataError::NoData { path }),
    }
}

/// Writes a snapshot of data that a move left behind: that of `settings.generation`, which is in the data directory or
/// in a replaced copy. Restores without an id and the removal of old snapshots pass it over.
///
/// # Errors
/// There is no such data, or no new snapshot.
pub fn save_left(settings: &Settings) -> Result<Snapshot, DataError> {
    let directory = Directory::find(settings)?;
    let source = directory.with_generation(settings);
    let source = source.ok_or_else(|| DataError::NoGeneration {
        path: directory.path.clone(),
        generation: settings.generation,
    })?;
    let (restic, _work) = prepare(&Restic::new(settings)?, &directory)?;
    let summary =
        write(&restic, &source, &Snapshot::tags_of_left(settings), Source::Ended(jiff::Timestamp::now()))?;
    let (snapshot, _) = finish(&restic, &source, &summary)?;
    if let Some(record) = source.record() {
        source.write_record(&Record { saved: Some(snapshot.clone()), failed: None, ..record })?;
    }
    Ok(snapshot)
}

/// Shortens a text for the record, which must stay small.
fn clip(text: &str) -> String {
    let clean: String = text
        .chars()
        .filter(|c| !c.is_control() && *c != '\\')
        .map(|c| if c == '"' { '\'' } else { c })
        .collect();
    clean[..clean.floor_char_boundary(FAILED_BYTES)].to_owned()
}

/// Locks the directory, and opens or creates the repository. Before the hooks: a service isn't paused for a backup that
/// can't succeed.
fn prepare<'a>(restic: &Restic<'a>, directory: &Directory) -> Result<(Restic<'a>, Work), DataError> {
    let work = directory.lock()?;
    hook::finish_interrupted(restic.settings, directory);
    let restic = restic.hold(directory, &work)?;
    match restic.open_to_write() {
        Err(DataError::NoRepository { .. }) => create_repository(&restic)?,
        other => other?,
    }
    Ok((restic, work))
}

fn create_repository(restic: &Restic<'_>) -> Result<(), DataError> {
    let init = |restic: &Restic<'_>| {
        let args = vec!["init".into()];
        restic.run(Job { action: "creating", args, ..Job::default() })
    };
    if let Repository::Directory { root, path } = &restic.repository {
        // Created elsewhere and renamed: only one of two nodes can succeed.
        let unfinished = root.join(format!(
            ".{}.new-{}-{}",
            restic.settings.workload,
            std::process::id(),
            jiff::Timestamp::now().as_nanosecond()
        ));
        let repository = Repository::Directory { root: root.clone(), path: unfinished.clone() };
        let created = init(&restic.with(repository)).and_then(|_| {
            fs::rename(&unfinished, path).or_else(|error| {
                if path.join("config").exists() { Ok(()) } else { Err(DataError::io("create", path)(error)) }
            })
        });
        if unfinished.exists() {
            let _left = fs::remove_dir_all(&unfinished);
        }
        return created;
    }
    let until = Instant::now() + CREATION_APART * restic.settings.index.min(INSTANCES_WAITED_FOR);
    while Instant::now() < until {
        thread::sleep(CREATION_POLL);
        match restic.open() {
            Err(DataError::NoRepository { .. }) => {}
            other => return other,
        }
    }
    // Another node may still have been first.
    init(restic).map(drop).or_else(|error| restic.open().map_err(|_| error))
}
