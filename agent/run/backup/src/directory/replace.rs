//! Puts new data in the place of the data directory, completely or not at all.
//!
//! An ordinary directory is exchanged as a whole. A mount point can't be renamed, so its entries are moved, and so are those
//! of a directory with a mount point inside. The renames are first written to an undo log in the work directory. Writing the
//! new record commits them. If a restore exits before that, the next process that takes the lock rolls them back.

use super::{Directory, Work, access::Access, copy_owner, record::Record};
use crate::{DataError, Settings, output};
use holdfast_common::{files, kernel::sync_tree};
use holdfast_mirror::{exchange::Renames, if_exists};
use rustix::{
    fs::{CWD, RenameFlags, renameat_with},
    io::Errno,
};
use std::{
    fs::{self, DirBuilder, File},
    io::{self, Read as _},
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _},
    path::{Path, PathBuf},
};

/// One line with the former record as JSON, and then the renames. The number is the format's version.
const UNDO_FILE: &str = "undo-1";

/// The replacement of the entries of one or more directories.
#[derive(Default)]
struct Plan {
    renames: Renames,
    /// Pairs of source and target. The target gets the source's owner and mode.
    owners: Vec<(PathBuf, PathBuf)>,
}

impl Directory {
    /// Puts `new`, which is on the directory's file system, in the place of the data, and the same for file systems inside
    /// the directory. Returns where the replaced data is, if there was any. The caller holds the lock.
    pub fn replace(
        &self,
        new: &Path,
        inner: &[(Self, PathBuf)],
        record: &Record,
    ) -> Result<Option<PathBuf>, DataError> {
        // restic doesn't wait until the disk has the data.
        inner.iter().map(|(_, new)| new.as_path()).chain([new]).try_for_each(sync)?;
        let kept = self.name_for_kept();
        if self.is_mount || !self.inner.is_empty() {
            let mut parts: Vec<_> =
                inner.iter().map(|(mount, new)| (mount, new.as_path(), mount.name_for_kept())).collect();
            parts.push((self, new, kept.clone()));
            let replaced = self.replace_entries(&parts, record);
            let undone = self.undo_interrupted();
            // Fails if there is data in it.
            parts.iter().for_each(|(_, _, kept)| drop(fs::remove_dir(kept)));
            undone.and(replaced)?;
        } else {
            record.write(new, &self.record_file())?;
            self.exchange(new, &kept).map_err(DataError::io("replace", &self.path))?;
        }
        files::sync_parent(&self.path)
            .map_err(io::Error::other)
            .map_err(DataError::io("sync", &self.path))?;
        Ok(Some(kept).filter(|kept| kept.exists() && fs::remove_dir(kept).is_err()))
    }

    /// A kill at any moment leaves all data: either the old or the new directory in its place, and the other one
    /// beside it.
    fn exchange(&self, new: &Path, kept: &Path) -> io::Result<()> {
        if !self.path.exists() {
            return fs::rename(new, &self.path);
        }
        fs::rename(new, kept)?;
        match renameat_with(CWD, kept, CWD, &self.path, RenameFlags::EXCHANGE) {
            Ok(()) => Ok(()),
            // Not every file system can exchange names, such as NFS.
            Err(Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP) => {
                fs::rename(kept, new)?;
                fs::rename(&self.path, kept)?;
                fs::rename(new, &self.path)
            }
            Err(errno) => {
                fs::rename(kept, new)?;
                Err(errno.into())
            }
        }
    }

    /// Each part is a file system's directory, its new data, and the place for its former data.
    fn replace_entries(&self, parts: &[(&Self, &Path, PathBuf)], record: &Record) -> Result<(), DataError> {
        let before = self.record();
        let mut plan = Plan::default();
        for (directory, new, kept) in parts {
            DirBuilder::new()
                .mode(0o700)
                .create(kept)
                .and_then(|()| Access::of(&fs::metadata(&directory.path)?).remember(&File::open(kept)?))
                .and_then(|()| directory.plan(&directory.path, new, kept, &mut plan))
                .map_err(DataError::io("replace the content of", &directory.path))?;
        }
        self.begin_replacement(&plan.renames, record)?;
        plan.renames
            .run()
            .map_err(io::Error::other)
            .map_err(DataError::io("replace the content of", &self.path))?;
        for (new, directory) in &plan.owners {
            copy_owner(new, directory).map_err(DataError::io("change the owner of", directory))?;
        }
        for (directory, _, kept) in parts {
            // Only marked data is removed later, or put back.
            let _stays = before.as_ref().map(|before| before.write(kept, Path::new("")));
            sync(&directory.path)?;
        }
        self.write_record(record)?;
        sync(&self.path)
    }

    /// Returns once the disk has all that an undo needs.
    fn begin_replacement(&self, renames: &Renames, record: &Record) -> Result<(), DataError> {
        let (file, before) =
            (self.undo_file(), serde_json::to_vec(&self.record()).expect("a record is JSON"));
        files::replace(&file, &[&before, b"\n", &renames.to_bytes(&self.path)])
            .map_err(io::Error::other)
            .map_err(DataError::io("write", &file))?;
        self.write_record(&record.during_restore())?;
        sync(&self.path)
    }

    /// Plans to move the entries of `dir` to `kept`, and those of `new` to `dir`. Mount points stay, with what is in them.
    fn plan(&self, dir: &Path, new: &Path, kept: &Path, plan: &mut Plan) -> io::Result<()> {
        let mut on_the_way = Vec::new();
        for name in self.entries(dir)? {
            let path = dir.join(&name);
            if !self.holds_mount(&path) {
                plan.renames.push(path, kept.join(name));
            } else if !self.inner.contains(&path) {
                on_the_way.push(name);
            }
        }
        for name in self.entries(new)? {
            let path = dir.join(&name);
            if !self.holds_mount(&path) {
                plan.renames.push(new.join(name), path);
            }
        }
        for name in on_the_way {
            let (dir, new, kept) = (dir.join(&name), new.join(&name), kept.join(&name));
            for missing in [&new, &kept].into_iter().filter(|path| !path.exists()) {
                fs::create_dir(missing)?;
                copy_owner(&dir, missing)?;
            }
            self.plan(&dir, &new, &kept, plan)?;
        }
        plan.owners.push((new.to_owned(), dir.to_owned()));
        Ok(())
    }

    fn undo_file(&self) -> PathBuf {
        Work::path_of(self).join(UNDO_FILE)
    }

    /// Gives the directory its former entries and record again, if their replacement has begun and isn't complete. The caller
    /// holds the lock.
    pub(super) fn undo_interrupted(&self) -> Result<(), DataError> {
        if !self.is_interrupted() {
            return Ok(());
        }
        let file = self.undo_file();
        // Release 0.4 wrote none. The next start restores a snapshot then.
        let Some((before, renames)) =
            read_undo_file(&file, &self.path).map_err(DataError::io("read", &file))?
        else {
            return Ok(());
        };
        renames.undo().map_err(io::Error::other).map_err(DataError::io("undo the restore of", &self.path))?;
        for directory in self.inner_mounts().iter().chain([self]) {
            // Only the emptied copy can be removed like this.
            directory.copy_paths().into_iter().for_each(|copy| drop(fs::remove_dir(copy)));
            sync(&directory.path)?;
        }
        match before {
            Some(before) => self.write_record(&before)?,
            None => Record::remove(&self.path, &self.record_file())?,
        }
        output::print(&format!(
            "{} has its data from before the unfinished restore again",
            self.path.display()
        ));
        sync(&self.path)
    }

    /// As [`Self::find`], but rolls back an unfinished replacement. Call it before you change the record.
    pub fn find_whole(settings: &Settings) -> Result<Self, DataError> {
        let directory = Self::find(settings)?;
        if directory.is_interrupted() {
            directory.lock()?;
        }
        Ok(directory)
    }

    pub fn is_interrupted(&self) -> bool {
        self.record().is_some_and(|record| record.is_interrupted())
    }
}

/// The service's user may be able to write beside the data, so a file of another owner is ignored.
fn read_undo_file(path: &Path, base: &Path) -> io::Result<Option<(Option<Record>, Renames)>> {
    let Some(mut file) = if_exists(File::open(path))? else { return Ok(None) };
    if file.metadata()?.uid() != rustix::process::geteuid().as_raw() {
        return Ok(None);
    }
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes)?;
    let mut parts = bytes.splitn(2, |byte| *byte == b'\n');
    let before = serde_json::from_slice(parts.next().unwrap_or_default())?;
    Ok(Some((before, Renames::from_bytes(parts.next().unwrap_or_default(), base))))
}

fn sync(path: &Path) -> Result<(), DataError> {
    File::open(path).and_then(|directory| sync_tree(&directory)).map_err(DataError::io("sync", path))
}

#[cfg(test)]
#[path = "replace_tests.rs"]
mod tests;
