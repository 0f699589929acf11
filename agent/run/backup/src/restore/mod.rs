//! Puts a snapshot in the place of the data directory.

mod acl;
pub(super) mod archive;
mod database;
mod download;
pub(super) mod owners;
pub(super) mod sparse;

use crate::{
    DataError, Settings, Snapshot, StartSnapshot,
    directory::{Directory, last_start, links, record::Record},
    output,
    restic::{Restic, listing::Listing},
    restore_if_needed,
    snapshot::{self, for_people},
};
use cluster_core::text::{Text, ToText};
use download::Download;
use holdfast_common::{
    mounts,
    transfer::{Kind, Transfer},
};
use std::{fs, path::PathBuf};

/// What [`crate::restore_if_needed`] found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Restored {
    /// The directory has the newest data that is known, and wasn't changed.
    Current,
    /// There is neither data nor a snapshot. The directory exists now and is empty.
    Empty,
    /// The snapshot is in place of the directory. What was there before is in `replaced`.
    Snapshot { snapshot: Snapshot, replaced: Option<PathBuf> },
}

/// Gives the instance the newest data that the record of the directory and the store show.
///
/// - Without data, the newest snapshot is restored. An empty directory counts as no data. If there is no snapshot
///   either, the service begins with an empty directory that belongs to its user.
/// - Data that a placement wrote on this node is replaced only if there is a snapshot of a later placement.
/// - Other data, such as what an operator copied to the node, is replaced only if the newest snapshot is of another
///   placement. A backup on this node makes it the newest.
///
/// A start of the same placement needs no access to the repository.
///
/// # Errors
/// The repository can't be used, or the snapshot doesn't fit on the disk. The data directory is as it was.
pub(crate) fn restore_by_records(settings: &Settings) -> Result<Restored, DataError> {
    let directory = Directory::find(settings)?;
    let has_data = directory.has_content()?;
    let found = directory.record();
    if has_data && found.as_ref().is_some_and(|found| found.is_of(settings)) {
        directory.claim(Record::of(settings))?;
        return Ok(Restored::Current);
    }
    let restic = Restic::new(settings)?;
    let Listing { snapshots, damage } = restic.own_listing()?;
    let wanted = snapshots
        .into_iter()
        .take_while(|snapshot| !has_data || is_newer(snapshot, found.as_ref(), settings));
    let mut wanted = Listing { snapshots: wanted.collect(), damage };
    if let Some(newest) = wanted.snapshots.first()
        && last_start::is_source_of(newest, settings, &directory)?
    {
        wanted.snapshots.clear();
    }
    match restore_newest(&restic, &directory, wanted) {
        Ok(Some(restored)) => return Ok(restored),
        Ok(None) => {}
        Err(DataError::Damaged { .. }) if settings.accepts_loss() => {
            return begin_empty(settings, &directory, Some(StartSnapshot::default()));
        }
        Err(damage @ DataError::Damaged { .. }) => {
            return Err(DataError::StartsDamaged {
                workload: settings.workload.clone(),
                damage: Box::new(damage),
            });
        }
        Err(error) => return Err(error),
    }
    if !has_data {
        output::print(&format!("{} has no snapshot yet", restic.repository.to_text()));
        return begin_empty(settings, &directory, None);
    }
    directory.claim(Record::of(settings))?;
    Ok(Restored::Current)
}

/// Creates the data directory, or goes on with what is in it. `from` is recorded.
pub(crate) fn begin_empty(
    settings: &Settings,
    directory: &Directory,
    from: Option<StartSnapshot>,
) -> Result<Restored, DataError> {
    let has_data = directory.has_content()?;
    if !has_data {
        let owner = settings.find_user()?;
        directory.create_parents()?;
        directory.create(owner.map(|user| (user.uid, user.gid)))?;
        output::print(&format!("{} begins empty", directory.path.display()));
    }
    directory.claim(Record { from, began_empty: !has_data, ..Record::of(settings) })?;
    Ok(if has_data { Restored::Current } else { Restored::Empty })
}

/// Replaces the data directory, whatever is in it, with this snapshot or with the newest one. The service must not run.
///
/// # Errors
/// As for [`crate::restore_if_needed`], and there is no such snapshot.
pub fn restore(settings: &Settings, snapshot: Option<&str>) -> Result<Restored, DataError> {
    let restic = match snapshot.and_then(|id| former_store_with(settings, id)) {
        Some(former) => former,
        None => Restic::new(settings)?,
    };
    let directory = Directory::find(settings)?;
    if directory.record().is_none()
        && let Some(mount_point) = mounts::missing(&directory.path)
    {
        let (workload, path) = (settings.workload.clone(), directory.path);
        return Err(DataError::NotMounted { workload, path, mount_point });
    }
    let mut listing = restic.listing()?;
    let repository = restic.repository.to_text();
    if let Some(id) = snapshot {
        let found = snapshot::find(listing.snapshots, id, &repository);
        let snapshot = found.map_err(|missing| listing.damage.unwrap_or(missing))?;
        let replaced = restore_when(&restic, settings, &directory, &snapshot, Directory::await_writers)?;
        return Ok(Restored::Snapshot { snapshot, replaced });
    }
    listing.snapshots.retain(|snapshot| snapshot.belongs_to(settings) && !snapshot.after_crash);
    match restore_newest(&restic, &directory, listing) {
        Ok(Some(restored)) => Ok(restored),
        Ok(None) => {
            Err(DataError::NoSnapshot { repository, wanted: format!("of instance {}", settings.index) })
        }
        Err(damage @ DataError::Damaged { .. }) => Err(DataError::NewestDamaged { damage: Box::new(damage) }),
        Err(error) => Err(error),
    }
}

/// The store that has this snapshot, if that is one from before a change of `to`.
fn former_store_with<'a>(settings: &'a Settings, id: &str) -> Option<Restic<'a>> {
    let has_it = |restic: &Restic<'_>| {
        restic.listing().is_ok_and(|all| snapshot::find(all.snapshots, id, &Text::default()).is_ok())
    };
    if settings.former_stores.is_empty() || Restic::new(settings).is_ok_and(|present| has_it(&present)) {
        return None;
    }
    settings.former_stores.iter().filter_map(|store| Restic::at(settings, store).ok()).find(has_it)
}

/// As [`restore`], but only once for each placement: a restart must not undo what the service has written since.
///
/// # Errors
/// As for [`restore`].
pub fn restore_once(settings: &Settings, snapshot: Option<&str>) -> Result<Restored, DataError> {
    last_start::around(settings, || restore_unless_done(settings, snapshot))
}

fn restore_unless_done(settings: &Settings, snapshot: Option<&str>) -> Result<Restored, DataError> {
    let directory = Directory::find(settings)?;
    if directory.has_content()? && directory.record().is_some_and(|found| found.is_of(settings)) {
        directory.claim(Record::of(settings))?;
        return Ok(Restored::Current);
    }
    let restored = restore(settings, snapshot)?;
    // The mark changes its id, and only a start needs it.
    if let Restored::Snapshot { snapshot, .. } = &restored
        && !settings.is_dump
        && let Err(error) = mark_restored(settings, snapshot)
    {
        // The next snapshot is newer in any case.
        output::print(&format!("can't mark the restored snapshot as the newest one: {error}"));
    }
    Ok(restored)
}

/// Makes the snapshot the newest one.
fn mark_restored(settings: &Settings, snapshot: &Snapshot) -> Result<(), DataError> {
    let directory = Directory::find(settings)?;
    let work = directory.lock()?;
    let restic = Restic::new(settings)?.hold(&directory, &work)?;
    snapshot::mark_restored(&restic, snapshot, settings.generation)
}

/// Keeps the data of this node, because the service ran here before Holdfast did. Snapshots of earlier placements are
/// older from now on.
///
/// # Errors
/// The directory can't be read or marked.
pub fn keep(settings: &Settings) -> Result<(), DataError> {
    settings.check()?;
    let directory = Directory::find(settings)?;
    if !directory.has_content()? {
        return restore_if_needed(settings).map(drop);
    }
    output::print(&format!("{} is in use here: it stays as it is", directory.path.display()));
    last_start::around(settings, || directory.claim(Record::of(settings)))
}

/// A replicated volume always has the newest data, even if it is empty. Only one that has never served may get a snapshot.
///
/// # Errors
/// As for [`keep`].
pub fn keep_volume(settings: &Settings) -> Result<(), DataError> {
    crate::backup::finish_interrupted(settings)?;
    let directory = Directory::find(settings)?;
    last_start::around(settings, || {
        let has_content = directory.has_content()?;
        let needs_snapshot = match directory.record() {
            Some(record) => record.is_interrupted(),
            None => !settings.has_served && (settings.is_unproven || !has_content),
        };
        if needs_snapshot {
            return restore_if_needed(settings).map(drop);
        }
        directory.claim(Record { began_empty: !has_content, ..Record::of(settings) })
    })
}

/// Whether the snapshot is newer than the data with this record.
pub(crate) fn is_newer(snapshot: &Snapshot, record: Option<&Record>, settings: &Settings) -> bool {
    match record {
        Some(record) if record.is_interrupted() => true,
        Some(record) if record.cluster == snapshot.cluster => snapshot.generation > record.generation,
        // The snapshot is from an earlier cluster.
        Some(record) if record.cluster == settings.cluster => false,
        // The node's name proves nothing: a new host may have it, and the empty database of a package.
        None => (snapshot.cluster, snapshot.generation) != (settings.cluster, settings.generation),
        Some(_) => snapshot.node != settings.node,
    }
}

/// Restores the first of these snapshots, or the first that isn't damaged if a person accepts the loss. `None`: there is
/// certainly none.
fn restore_newest(
    restic: &Restic<'_>,
    directory: &Directory,
    listing: Listing,
) -> Result<Option<Restored>, DataError> {
    let mut damaged = listing.damage;
    if let Some(damage) = &damaged {
        output::print(&damage.to_string());
    }
    for snapshot in listing.snapshots {
        if damaged.is_some() && !restic.settings.accepts_loss() {
            break;
        }
        match restore_snapshot(restic, restic.settings, directory, &snapshot) {
            Ok(replaced) => return Ok(Some(Restored::Snapshot { snapshot, replaced })),
            Err(error @ DataError::Damaged { .. }) => {
                output::print(&format!("can't restore the snapshot {}: {error}", snapshot.short_id()));
                damaged.get_or_insert(error);
            }
            Err(error) => return Err(error),
        }
    }
    damaged.map_or(Ok(None), Err)
}

pub(crate) fn restore_snapshot(
    restic: &Restic<'_>,
    settings: &Settings,
    directory: &Directory,
    snapshot: &Snapshot,
) -> Result<Option<PathBuf>, DataError> {
    // No operator is there to stop a writer, and the data that is replaced is outdated or damaged.
    restore_when(restic, settings, directory, snapshot, |_| ())
}

/// `await_turn` is called between the download and the replacement.
fn restore_when(
    restic: &Restic<'_>,
    settings: &Settings,
    directory: &Directory,
    snapshot: &Snapshot,
    await_turn: fn(&Directory),
) -> Result<Option<PathBuf>, DataError> {
    directory.create_parents()?;
    let work = directory.lock()?;
    let restic = restic.hold(directory, &work)?;
    let from = StartSnapshot { id: snapshot.id.clone(), taken_at: snapshot.time };
    let download = Download::prepare(&restic, directory, work, snapshot)?;
    output::print(&format!(
        "restoring {} from the snapshot {} of {} by {}, {}",
        directory.path.display(),
        snapshot.short_id(),
        for_people(snapshot.time),
        snapshot.node,
        output::size(download.bytes())
    ));
    // It lasts until the files are synced, which may take longer than their download.
    let transfer = Transfer::begin(&restic.settings.workload, Kind::Restore, 0, download.bytes());
    let (new, inner) = download.run(&restic, &transfer.done)?;
    transfer.done.set(download.bytes());
    if let Some(access) = snapshot.content.access {
        access.apply(&new).map_err(DataError::io("change the owner of", &new))?;
    }
    let roots: Vec<_> = inner.iter().map(|(_, new)| new.as_path()).chain([new.as_path()]).collect();
    match &settings.database {
        Some(database) => roots.iter().try_for_each(|root| database.prepare(root))?,
        None => owners::match_names(&restic, snapshot, &roots)?,
    }
    let began_empty = fs::read_dir(&new).is_ok_and(|mut entries| entries.next().is_none());
    let record = Record { from: Some(from), began_empty, ..Record::of(settings) };
    await_turn(directory);
    let kept = directory.replace(&new, &inner, &record)?;
    for directory in inner.iter().map(|(mount, _)| mount).chain([directory]) {
        directory.restrict_copies();
        directory.remove_old_copies(settings);
    }
    let kept = kept.map(|kept| if settings.is_volume { directory.move_out(kept) } else { kept });
    links::print_outside(&directory.path);
    let kept_text = kept.as_ref().map(|kept| format!("; the replaced data is kept as {}", kept.display()));
    output::print(&format!("restored {}{}", directory.path.display(), kept_text.unwrap_or_default()));
    Ok(kept)
}
