//! Writes the snapshot of a volume from a view, so that all its files are of one moment.

use super::write::{Source, Summary, forget, write};
use crate::{DataError, Snapshot, directory::Directory, restic::Restic};
use holdfast_common::mounts::{
    bind,
    volume::{FrozenView, OpenView},
};
use jiff::{SignedDuration, Timestamp};
use rustix::fs::{AtFlags, CWD, Mode, OFlags, Timespec, Timestamps, utimensat};
use std::{
    fs::{self, Metadata},
    io,
    os::{fd::AsRawFd as _, unix::fs::MetadataExt as _},
    path::Path,
    thread,
};

/// A write changes the time of its file first, and may then take this long.
const WRITES_WITHIN: SignedDuration = SignedDuration::from_secs(60);

pub(super) fn write_view(
    restic: &Restic<'_>,
    directory: &Directory,
    source: Source,
    open_view: OpenView,
) -> Result<Summary, DataError> {
    let tags = Snapshot::tags(restic.settings);
    let failed = |source| DataError::View { path: directory.path.clone(), source };
    let began = Timestamp::now();
    let in_own_namespace = || {
        let view = open_view(&directory.path).map_err(failed)?;
        let source = if matches!(source, Source::InUse) { Source::AsOf(began) } else { source };
        let written = show_at_path(view.as_ref(), directory, began)
            .map_err(failed)
            .and_then(|()| write(restic, directory, &tags, source));
        let Err(error) = view.confirm() else { return written };
        if let Ok(summary) = written {
            forget(restic, &[&summary.snapshot_id])?;
        }
        Err(failed(error))
    };
    thread::scope(|scope| scope.spawn(in_own_namespace).join())
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Snapshots keep their path. File systems that are mounted inside the directory are read as they are.
fn show_at_path(view: &dyn FrozenView, directory: &Directory, began: Timestamp) -> io::Result<()> {
    expose_recent_changes(view.data(), &directory.path, (began - WRITES_WITHIN).as_second())?;
    let open = |point| rustix::fs::open(point, OFlags::PATH | OFlags::CLOEXEC, Mode::empty());
    let inner = directory.inner.iter().map(open).collect::<Result<Vec<_>, _>>()?;
    bind(view.data(), &directory.path)?;
    for (handle, point) in inner.iter().zip(&directory.inner) {
        bind(Path::new(&format!("/proc/self/fd/{}", handle.as_raw_fd())), point)?;
    }
    Ok(())
}

/// restic skips a file that has the same times as in the last snapshot. But if a file was written as the view began, the
/// view may have its new content with old times, or its new times with old content. So such a file gets a new time of its last
/// change in the view. This snapshot and the next one then read it, and no restore uses that time.
fn expose_recent_changes(frozen: &Path, live: &Path, since_s: i64) -> io::Result<()> {
    let mut directories = vec![(frozen.to_owned(), live.to_owned())];
    while let Some((frozen, live)) = directories.pop() {
        for entry in fs::read_dir(frozen)? {
            let entry = entry?;
            let (about, now) = (entry.metadata()?, live.join(entry.file_name()));
            let is_unchanged =
                |now: Metadata| now.ino() == about.ino() && now.ctime().max(about.ctime()) < since_s;
            if about.is_dir() {
                directories.push((entry.path(), now));
            } else if about.is_file() && !fs::symlink_metadata(now).is_ok_and(is_unchanged) {
                touch(&entry.path(), &about)?;
            }
        }
    }
    Ok(())
}

/// Sets the times that the file has, which changes only that of its last change.
fn touch(file: &Path, about: &Metadata) -> io::Result<()> {
    let times = Timestamps {
        last_access: Timespec { tv_sec: about.atime(), tv_nsec: about.atime_nsec() as _ },
        last_modification: Timespec { tv_sec: about.mtime(), tv_nsec: about.mtime_nsec() as _ },
    };
    match utimensat(CWD, file, &times, AtFlags::SYMLINK_NOFOLLOW) {
        // The file is immutable or can only grow, so its size tells.
        Ok(()) | Err(rustix::io::Errno::PERM) => Ok(()),
        Err(errno) => Err(errno.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_wait::until;

    #[test]
    fn only_files_that_may_have_changed_get_a_new_time_of_their_last_change() {
        let place = tempfile::tempdir().unwrap();
        let file = place.path().join("db").join("rows");
        fs::create_dir(place.path().join("db")).unwrap();
        fs::write(&file, "1").unwrap();
        let times = || {
            let about = fs::metadata(&file).unwrap();
            ((about.ctime(), about.ctime_nsec()), about.modified().unwrap())
        };
        let future_s = Timestamp::now().as_second() + 3_600;
        for (live, since_s) in [(place.path(), 0), (Path::new("/deleted"), future_s)] {
            let (changed, modified) = times();
            // The clock of files advances in steps.
            until("a new time", || {
                expose_recent_changes(place.path(), live, since_s).unwrap();
                times().0 != changed
            });
            assert_eq!(times().1, modified);
        }
        let before = times();
        expose_recent_changes(place.path(), place.path(), future_s).unwrap();
        assert_eq!(times(), before);
    }
}
