//! Finds out whether a program has changed a directory tree.

use crate::{Entry, Error};
use std::{
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

/// Longer searches would delay the unmounting of a volume.
const SEARCH_FOR: Duration = Duration::from_secs(2);

/// `None` proves that nothing below `roots` has changed after `since`. A root that can't be searched in time counts as changed.
pub fn first_change(roots: impl IntoIterator<Item = impl AsRef<Path>>, since: SystemTime) -> Option<PathBuf> {
    let deadline = Instant::now() + SEARCH_FOR;
    roots.into_iter().find_map(|root| {
        let root = root.as_ref();
        let mut found = None;
        let mut examine = |entry: &Entry| {
            found = (changed_at(entry) > since).then(|| entry.shown.clone());
            if found.is_some() || Instant::now() > deadline { Err(Error::Cancelled) } else { Ok(()) }
        };
        let top = Entry::existing(&root.canonicalize().unwrap_or_else(|_| root.to_owned()));
        // A new file is a better answer than its directory.
        let searched = top.and_then(|top| top.visit(&mut examine).and_then(|()| examine(&top)));
        searched.err().map(|_| found.unwrap_or_else(|| root.to_owned()))
    })
}

/// Holdfast sets attributes of directories, so only their entries count.
fn changed_at(entry: &Entry) -> SystemTime {
    let about = &entry.metadata;
    let (seconds, nanoseconds) = if about.is_dir() {
        (about.mtime(), about.mtime_nsec())
    } else {
        (about.ctime(), about.ctime_nsec())
    };
    UNIX_EPOCH + Duration::new(seconds.try_into().unwrap_or(0), nanoseconds.try_into().unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{fs, thread::sleep};

    /// File times have the resolution of the kernel's tick.
    fn moment() -> SystemTime {
        let now = SystemTime::now();
        sleep(Duration::from_millis(30));
        now
    }

    #[test]
    fn writes_and_deletions_are_changes_and_a_missing_directory_proves_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().canonicalize().unwrap();
        let file = root.join("schema");
        fs::write(&file, "1").unwrap();
        let since = moment();
        assert_eq!(first_change([&root], since), None);
        fs::write(&file, "2").unwrap();
        assert_eq!(first_change([&root], since), Some(file.clone()));
        let since = moment();
        fs::remove_file(&file).unwrap();
        assert_eq!(first_change([&root], since), Some(root));
        assert_eq!(first_change([&file], since), Some(file));
    }
}
