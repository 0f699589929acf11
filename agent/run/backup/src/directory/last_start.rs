//! What a host remembers of the last start with a data directory, out of the reach of the directory's users.
//!
//! With it, a disk that isn't mounted is missed. And a record that a program has removed or overwritten is put back, as
//! after `rsync -X`: without its record, the newest data would look like a stranger's.

use super::{Directory, record::Record};
use crate::{DataError, Settings, Snapshot, output};
use holdfast_common::{files, mounts};
use serde::{Deserialize, Serialize};
use std::{
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

/// The agent keeps it in `Settings::state_dir`.
#[derive(PartialEq, Eq, Serialize, Deserialize)]
struct LastStart {
    path: PathBuf,
    mount_point: PathBuf,
    /// `None` on a file system that doesn't tell when a directory was created.
    #[serde(default)]
    claim: Option<Claim>,
}

/// The record that a start has left on one particular directory.
#[derive(PartialEq, Eq, Serialize, Deserialize)]
struct Claim {
    record: Record,
    inode: Inode,
}

#[derive(PartialEq, Eq, Serialize, Deserialize)]
struct Inode {
    number: u64,
    /// A new directory may get the number of a removed one.
    created: SystemTime,
    changed_s: i64,
    changed_ns: i64,
}

impl Inode {
    fn of(path: &Path) -> Option<Self> {
        let about = fs::metadata(path).ok()?;
        let created = about.created().ok()?;
        Some(Self { number: about.ino(), created, changed_s: about.ctime(), changed_ns: about.ctime_nsec() })
    }

    /// False for another directory, and for this one on a disk that was set back to an earlier time.
    fn continues(&self, earlier: &Self) -> bool {
        (self.number, self.created) == (earlier.number, earlier.created)
            && (self.changed_s, self.changed_ns) >= (earlier.changed_s, earlier.changed_ns)
    }
}

impl LastStart {
    fn file(settings: &Settings) -> Option<PathBuf> {
        let name = format!("{}.{}.mount", settings.workload, settings.index);
        settings.state_dir.as_ref().map(|dir| dir.join(name))
    }

    fn read(settings: &Settings, directory: &Directory) -> Option<Self> {
        let found: Self = serde_json::from_slice(&fs::read(Self::file(settings)?).ok()?).ok()?;
        (found.path == directory.path).then_some(found)
    }
}

/// Runs `prepare`, which gives the directory its data for a start, and remembers the result.
pub(crate) fn around<T>(
    settings: &Settings,
    prepare: impl FnOnce() -> Result<T, DataError>,
) -> Result<T, DataError> {
    repair_record(settings, &Directory::find_whole(settings)?)?;
    let prepared = prepare()?;
    if let Err(error) = remember(settings, &Directory::find(settings)?) {
        output::print(&format!("can't remember this start with {}: {error}", settings.path));
    }
    Ok(prepared)
}

fn repair_record(settings: &Settings, directory: &Directory) -> Result<(), DataError> {
    let Some(Claim { record, inode }) = LastStart::read(settings, directory).and_then(|last| last.claim)
    else {
        return Ok(());
    };
    let is_same_directory = Inode::of(&directory.path).is_some_and(|now| now.continues(&inode));
    // A later start may have been interrupted before it was remembered.
    let is_own = |found: Record| {
        let generations = record.generation..=settings.generation.max(record.generation);
        settings.owns(found.cluster) && (found.is_interrupted() || generations.contains(&found.generation))
    };
    if !is_same_directory
        || !settings.owns(record.cluster)
        || directory.record().is_some_and(is_own)
        || !directory.has_content()?
    {
        return Ok(());
    }
    directory.write_record(&Record { began_empty: false, saved: None, ..record })
}

/// A checksum of the machine id and the directory's inode, for the snapshot tag `source`. It differs on a cloned machine.
pub(crate) fn identity(directory: &Directory) -> Option<u32> {
    let machine = fs::read_to_string("/etc/machine-id").ok().filter(|id| !id.trim().is_empty())?;
    let Inode { number, created, .. } = Inode::of(&directory.path)?;
    let created_ns = created.duration_since(SystemTime::UNIX_EPOCH).ok()?.as_nanos();
    Some(crc32c::crc32c(format!("{} {number} {created_ns}", machine.trim()).as_bytes()))
}

/// Whether the snapshot was written of this directory, which has lost its record since. Always false if the host has a
/// [`Claim`], which `repair_record` uses instead. It has none with a new `data_dir`, or after a start by release 0.4.
pub(crate) fn is_source_of(
    snapshot: &Snapshot,
    settings: &Settings,
    directory: &Directory,
) -> Result<bool, DataError> {
    let last = LastStart::read(settings, directory);
    if settings.is_volume
        || last.as_ref().is_some_and(|last| last.claim.is_some())
        || directory.record().is_some_and(|record| settings.owns(record.cluster))
        || !directory.has_content()?
    {
        return Ok(false);
    }
    let Some(inode) = Inode::of(&directory.path) else { return Ok(false) };
    let written = SystemTime::UNIX_EPOCH + Duration::from_millis(snapshot.time.0);
    Ok(match snapshot.content.source {
        // Removing the record updates the ctime. An older ctime means that the disk was rolled back.
        Some(source) => {
            identity(directory) == Some(source) && inode.changed_s >= (snapshot.time.0 / 1_000).cast_signed()
        }
        // Without the tag, this agent must have started the instance before: a new host may reuse the node's name.
        None => last.is_some() && snapshot.node == settings.node && inode.created <= written,
    })
}

/// Repairs the record if possible, and returns whether the directory has one. Only directories that an instance has used do.
pub(crate) fn was_used(settings: &Settings, directory: &Directory) -> Result<bool, DataError> {
    repair_record(settings, directory)?;
    Ok(directory.record().is_some())
}

fn remember(settings: &Settings, directory: &Directory) -> Result<(), DataError> {
    let Some(file) = LastStart::file(settings) else { return Ok(()) };
    // The mount of a volume ends with the volume, and isn't missing then.
    let below_volume = directory.path.parent().filter(|_| settings.is_volume);
    let mount_point = mounts::point_of(below_volume.unwrap_or(&directory.path));
    let claim = directory.record().zip(Inode::of(&directory.path));
    let claim = claim.map(|(record, inode)| Claim { record, inode });
    let start = LastStart { path: directory.path.clone(), mount_point, claim };
    if LastStart::read(settings, directory).as_ref() == Some(&start) {
        return Ok(());
    }
    let failed =
        |error: &dyn ToString| DataError::io("write", &file)(std::io::Error::other(error.to_string()));
    let text = serde_json::to_vec(&start).map_err(|error| failed(&error))?;
    let parent = file.parent().unwrap_or(Path::new("/"));
    files::create_dir(parent).and_then(|()| files::replace(&file, &[&text])).map_err(|error| failed(&error))
}

/// The mount point that the data directory was on, if it isn't mounted now.
pub(crate) fn missing_mount(settings: &Settings, directory: &Directory) -> Option<PathBuf> {
    let point = LastStart::read(settings, directory)?.mount_point;
    (!mounts::mounted().contains(&point)).then_some(point)
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::ids::Generation;

    #[test]
    fn stored_files_are_read() {
        let of_0_4: LastStart = serde_json::from_str(r#"{"path":"/srv/a","mount_point":"/srv"}"#).unwrap();
        assert!(of_0_4.mount_point == Path::new("/srv") && of_0_4.claim.is_none());
        let of_0_5 = r#"{"path":"/srv/a","mount_point":"/srv","claim":{"record":{"cluster":5,"generation":7},
            "inode":{"number":12,"created":{"secs_since_epoch":9,"nanos_since_epoch":1},"changed_s":10,"changed_ns":2}}}"#;
        let Claim { record, inode } = serde_json::from_str::<LastStart>(of_0_5).unwrap().claim.unwrap();
        assert_eq!((record.generation, inode.number, inode.changed_s), (Generation(7), 12, 10));
    }

    #[test]
    fn only_the_same_directory_at_a_later_time_continues_a_start() {
        let inode = |number, created_s, changed_s| {
            let created = SystemTime::UNIX_EPOCH + Duration::from_secs(created_s);
            Inode { number, created, changed_s, changed_ns: 0 }
        };
        let at_start = inode(12, 5, 20);
        assert!(inode(12, 5, 21).continues(&at_start));
        assert!(!inode(13, 5, 21).continues(&at_start));
        assert!(!inode(12, 21, 21).continues(&at_start), "it was removed and created again");
        assert!(!inode(12, 5, 19).continues(&at_start), "the disk was set back");
    }
}
