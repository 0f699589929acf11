//! Changes the files of one workload together. All methods block on the disk, and the caller holds the paths' locks.

use crate::{
    location::{Location, Present, Stamp},
    preview::Preview,
    store::{EDITED, ORIGINALS, Original, Record, Store, UNVERIFIED},
    wanted::{Attributes, Content, WantedFile},
};
use cluster_core::text::{Text, ToText, catalogue::files};
use std::{
    collections::BTreeSet,
    fs::{self, File, Permissions},
    io::{self, Read},
    os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _, fchown, symlink},
    path::Path,
    sync::Arc,
};

#[derive(Debug)]
pub struct FileError {
    path: String,
    source: io::Error,
}

impl ToText for FileError {
    fn to_text(&self) -> Text {
        let why = holdfast_common::service::hardening::describe(Path::new(&self.path), &self.source);
        files::NOT_WRITTEN.with(&[&self.path, &why])
    }
}

pub(crate) fn at(path: &str) -> impl FnOnce(io::Error) -> FileError {
    move |source| FileError { path: path.to_owned(), source }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Action {
    /// The file stays as it is.
    Keep,
    Create,
    Replace,
    Remove,
}

struct Change {
    location: Location,
    action: Action,
    /// Whether the target isn't what it was.
    is_touched: bool,
    /// The target as this transaction found it, or last left it.
    stamp: Option<Stamp>,
    before: Option<Record>,
    after: Option<Record>,
}

/// One that is dropped before its commit is undone.
pub struct Transaction {
    store: Arc<Store>,
    changes: Vec<Change>,
}

impl Transaction {
    /// Stages `wanted`, and the return of the original for each other file that the workload has installed.
    pub fn stage(store: Arc<Store>, workload: &str, wanted: &[WantedFile]) -> Result<Self, FileError> {
        let mut this = Self::stage_additions(store.clone(), workload, wanted)?;
        for path in
            store.paths_of(workload).iter().filter(|path| wanted.iter().all(|file| file.path != **path))
        {
            this.begin(path).and_then(|change| change.stage_return(&store, workload)).map_err(at(path))?;
        }
        Ok(this)
    }

    /// Stages the return of the originals of these files of the workload.
    pub fn stage_returns(
        store: Arc<Store>,
        workload: &str,
        paths: &BTreeSet<String>,
    ) -> Result<Self, FileError> {
        let mut this = Self { store: store.clone(), changes: Vec::new() };
        for path in paths {
            this.begin(path).and_then(|change| change.stage_return(&store, workload)).map_err(at(path))?;
        }
        Ok(this)
    }

    /// As `stage`, and leaves the workload's other files alone.
    pub fn stage_additions(
        store: Arc<Store>,
        workload: &str,
        wanted: &[WantedFile],
    ) -> Result<Self, FileError> {
        let mut this = Self { store: store.clone(), changes: Vec::new() };
        for file in wanted {
            this.begin(&file.path)
                .and_then(|change| change.stage(&store, workload, file))
                .map_err(at(&file.path))?;
        }
        Ok(this)
    }

    fn begin(&mut self, path: &str) -> io::Result<&mut Change> {
        let location = Location::open(path)?;
        location.tidy();
        let before = self.store.record(path);
        self.changes.push(Change {
            stamp: location.stamp(),
            location,
            action: Action::Keep,
            is_touched: false,
            after: before.clone(),
            before,
        });
        Ok(self.changes.last_mut().expect("it was just added"))
    }

    #[must_use]
    pub fn changes_files(&self) -> bool {
        self.changes.iter().any(|change| change.action != Action::Keep)
    }

    /// Prepares the view of a check. A mount needs a file to cover, so each new path gets an empty one.
    pub fn preview(&mut self) -> Result<Preview, FileError> {
        let mut preview = Preview::default();
        for change in self.changes.iter_mut().filter(|change| change.action != Action::Keep) {
            let location = &change.location;
            if change.action == Action::Create {
                File::create_new(location.target()).map_err(at(&location.path))?;
                change.is_touched = true;
                change.stamp = location.stamp();
            }
            preview.add(&location.staged_path(), Path::new(&location.path)).map_err(at(&location.path))?;
        }
        Ok(preview)
    }

    /// Renames the files into place. Returns after the fsync of their directories.
    pub fn apply(&mut self) -> Result<(), FileError> {
        self.changes
            .iter_mut()
            .try_for_each(|change| change.apply(&self.store).map_err(at(&change.location.path)))
    }

    /// Makes `apply` final.
    pub fn commit(mut self) {
        for Change { location, after, .. } in self.changes.drain(..) {
            location.tidy();
            if let Err(error) = self.store.set_record(&location.path, after.as_ref()) {
                tracing::warn!(path = location.path, %error, "can't update the record of an installed file");
            }
        }
    }

    /// Puts back what was there. An error of one file doesn't keep the others from returning.
    pub fn undo(&mut self) -> Result<(), FileError> {
        let undo = |change: Change| change.undo(&self.store).map_err(at(&change.location.path));
        let results: Vec<_> = self.changes.drain(..).map(undo).collect();
        results.into_iter().collect()
    }
}

impl Drop for Transaction {
    fn drop(&mut self) {
        if let Err(error) = self.undo() {
            tracing::error!(error = error.to_text().as_str(), "can't put a file back");
        }
    }
}

impl Change {
    fn stage(&mut self, store: &Store, workload: &str, wanted: &WantedFile) -> io::Result<()> {
        let present = self.location.examine()?;
        let has_content = matches!(&present, Present::File { sha256, .. } if *sha256 == wanted.sha256());
        let generation = wanted.volume.map(|volume| volume.generation);
        let comes_from_other_host = wanted.volume.is_some_and(|volume| volume.were_installed)
            && self.before.as_ref().is_none_or(|known| known.generation != generation);
        // While another host had the volume, the service may have written a file that is newer than this host's original.
        let mut record = if let Some(known) =
            self.before.clone().filter(|known| known.generation == generation)
        {
            known
        } else {
            let is_installed = self.before.as_ref().is_some_and(|known| known.has_installed(&present));
            let needs_no_copy = comes_from_other_host || is_installed || (has_content && wanted.is_secret());
            let original = self.keep_original(store, &present, needs_no_copy)?;
            Record { generation, ..Record::new(&wanted.path, original) }
        };
        record.workloads.insert(workload.to_owned());
        // After a crash, the new file must not be taken for the original.
        store.set_record(&wanted.path, Some(&record))?;
        let attributes = wanted.attributes(record.original_attributes())?;
        self.after =
            Some(Record { attributes: Some(attributes), generation, ..record.with_content_of(wanted) });
        if has_content && matches!(&present, Present::File { attributes: found, .. } if *found == attributes)
        {
            return Ok(());
        }
        if has_content {
            self.action = Action::Replace;
        } else if comes_from_other_host {
            self.displace_moved(store, &present, wanted)?;
        } else {
            self.displace(store, &present)?;
        }
        match &wanted.content {
            Content::Plain(bytes) | Content::Secret(bytes) => self.write(bytes.as_slice(), attributes),
            Content::Download(sha256) => self.write(store.open_download(sha256)?, attributes),
        }
    }

    /// The workload no longer has this file. Unless another one has it, what was there before returns.
    fn stage_return(&mut self, store: &Store, workload: &str) -> io::Result<()> {
        let Some(mut record) = self.after.take() else { return Ok(()) };
        record.workloads.remove(workload);
        if !record.workloads.is_empty() {
            self.after = Some(record);
            return Ok(());
        }
        let present = self.location.examine()?;
        match (record.original, &present) {
            (Original::NotKept(_), _) | (Original::Absent, Present::Nothing) => Ok(()),
            (Original::Absent, _) => {
                self.displace(store, &present)?;
                self.action = Action::Remove;
                // A check sees an empty file.
                self.write(io::empty(), Attributes::usual())
            }
            (Original::Link(target), _) => {
                self.displace(store, &present)?;
                symlink(target, self.location.staged())
            }
            (Original::File(attributes), _) => match File::open(store.path_in(ORIGINALS, &record.path)) {
                // The copy of the original was deleted, so the current file stays.
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
                original => {
                    self.displace(store, &present)?;
                    self.write(original?, attributes)
                }
            },
        }
    }

    fn keep_original(&self, store: &Store, present: &Present, needs_no_copy: bool) -> io::Result<Original> {
        Ok(match present {
            Present::Nothing => Original::Absent,
            Present::Link(target) => Original::Link(target.clone()),
            Present::File { attributes, .. } if needs_no_copy => Original::NotKept(*attributes),
            Present::File { attributes, .. } => {
                store.keep(ORIGINALS, &self.location.path, present)?;
                Original::File(*attributes)
            }
        })
    }

    /// Marks the current file for replacement, and keeps a copy unless it is what Holdfast has installed.
    fn displace(&mut self, store: &Store, present: &Present) -> io::Result<()> {
        self.action = if matches!(present, Present::Nothing) { Action::Create } else { Action::Replace };
        if let Some(record) = self.before.as_ref().filter(|record| !record.has_installed(present))
            && self.action == Action::Replace
        {
            let folder = if record.knows_content() { EDITED } else { UNVERIFIED };
            store.keep(folder, &self.location.path, present)?;
        }
        Ok(())
    }

    /// As `displace`, for a file that has arrived with a volume. It may just have the earlier value of a secret.
    fn displace_moved(&mut self, store: &Store, present: &Present, wanted: &WantedFile) -> io::Result<()> {
        let is_known = self.before.as_ref().is_some_and(|record| record.has_installed(present));
        if is_known || matches!(present, Present::Nothing) {
            return self.displace(store, present);
        }
        self.action = Action::Replace;
        store.keep(if wanted.is_rotated { UNVERIFIED } else { EDITED }, &self.location.path, present)
    }

    fn write(&self, mut content: impl Read, attributes: Attributes) -> io::Result<()> {
        let mut file =
            File::options().write(true).create_new(true).mode(0o600).open(self.location.staged())?;
        io::copy(&mut content, &mut file)?;
        fchown(&file, Some(attributes.uid), Some(attributes.gid))?;
        file.set_permissions(Permissions::from_mode(attributes.mode))?;
        file.sync_all()
    }

    /// A check or a reload takes seconds, in which an editor or a renewal script may write the file.
    fn keep_concurrent_edit(&self, store: &Store) -> io::Result<()> {
        let stamp = self.location.stamp();
        if self.action == Action::Keep || stamp.is_none() || stamp == self.stamp {
            return Ok(());
        }
        store.keep(EDITED, &self.location.path, &self.location.examine()?)
    }

    fn apply(&mut self, store: &Store) -> io::Result<()> {
        self.keep_concurrent_edit(store)?;
        let location = &self.location;
        match self.action {
            Action::Keep => return Ok(()),
            Action::Create => fs::rename(location.staged(), location.target())?,
            Action::Replace => {
                // A reader finds the old file or the new one at each moment.
                fs::hard_link(location.target(), location.replaced())?;
                fs::rename(location.staged(), location.target())?;
            }
            Action::Remove => fs::rename(location.target(), location.replaced())?,
        }
        self.is_touched = true;
        self.stamp = location.stamp();
        location.sync()
    }

    fn undo(&self, store: &Store) -> io::Result<()> {
        let location = &self.location;
        if self.is_touched {
            // The service needs its working file back, even on a full disk.
            if let Err(error) = self.keep_concurrent_edit(store) {
                tracing::warn!(path = location.path, %error, "can't keep a file that was changed during a reload");
            }
            match self.action {
                Action::Create => fs::remove_file(location.target())?,
                Action::Replace | Action::Remove => fs::rename(location.replaced(), location.target())?,
                Action::Keep => {}
            }
            location.sync()?;
        }
        location.tidy();
        store.set_record(&location.path, self.before.as_ref())
    }
}
