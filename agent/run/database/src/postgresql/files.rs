//! The data directory: what it has, and how its content is replaced without a moment in which half of it is valid.

use super::{
    control::{Control, LockFile},
    copy_file::CopyFile,
    error::{Error, Result},
    host::Host,
    wal::{Layout, names_in},
};
use crate::{disk, protocol::DOWNLOAD, say};
use cluster_core::{
    database::server::Keep,
    ids::{CopyId, Generation},
    ledger::DataMark,
    time::WallTime,
};
use holdfast_common::{clock, files};
use std::{
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

/// In the data directory: its generation, as a number in one line.
pub const GENERATION: &str = "holdfast-generation";
/// Beside it: exists while the data is being changed, and is of no use.
pub const UNFINISHED: &str = "unfinished";
/// Beside it: the order of the last restore, and the id of the copy that it has made.
const RESTORED: &str = "restored";
pub const KEPT: &str = "kept-";

/// The last record of a primary that has stopped in order.
#[derive(Clone, Copy)]
pub struct CleanStop {
    pub last_record: u64,
    pub end: u64,
}

/// What a directory with usable data has.
struct Content {
    mark: DataMark,
    copy: Option<CopyId>,
    layout: Layout,
}

pub struct DataDir {
    host: Host,
    content: Option<Content>,
    /// Set until the next start.
    pub clean_stop: Option<CleanStop>,
    /// The newest directory with data that is kept for good.
    pub newest_kept: Option<PathBuf>,
}

impl DataDir {
    pub fn open(host: &Host) -> Result<Self> {
        let mut dir = Self { host: host.clone(), content: None, clean_stop: None, newest_kept: None };
        refuse_other_server(&host.path)?;
        dir.read()?;
        dir.look_for_kept_data();
        // Data of release 0.2 has no id yet.
        if dir.mark().is_some_and(|mark| !mark.is_foreign()) {
            dir.claim()?;
        }
        Ok(dir)
    }

    pub fn mark(&self) -> Option<DataMark> {
        self.content.as_ref().map(|content| content.mark)
    }

    pub fn copy_id(&self) -> Option<CopyId> {
        self.content.as_ref()?.copy
    }

    pub fn layout(&self) -> Result<Layout> {
        self.content
            .as_ref()
            .map(|content| content.layout)
            .ok_or_else(|| Error::NoDatabase(self.host.path.clone()))
    }

    fn has(&self, name: &str) -> bool {
        self.host.path.join(name).exists()
    }

    fn is_unfinished(&self) -> bool {
        self.host.aside.join(UNFINISHED).exists()
    }

    fn read(&mut self) -> Result<()> {
        let path = &self.host.path;
        self.content = None;
        if names_in(path)?.is_empty() || self.is_unfinished() {
            return Ok(());
        }
        if !self.has("PG_VERSION") {
            return Err(Error::OtherFiles(path.clone()));
        }
        let file = path.join(GENERATION);
        let generation = match files::read_if_there(&file)? {
            Some(text) => String::from_utf8_lossy(&text).trim().parse().map_err(|_| Error::Damaged(file))?,
            None => 0,
        };
        let control = Control::read(&self.host)?;
        self.content = Some(Content {
            mark: DataMark { system: control.system, generation: Generation(generation) },
            copy: CopyFile::read(path)?.map(|file| file.id),
            layout: control.layout,
        });
        self.note_stop(&control);
        Ok(())
    }

    pub fn note_stop(&mut self, control: &Control) {
        self.clean_stop = None;
        if control.is_shut_down && !self.has("backup_label") {
            // If the record can't be read, the server's own recovery finds the position.
            let end = control.layout.end_of_checkpoint(&self.host.path, control.timeline, control.checkpoint);
            self.clean_stop = end.ok().map(|end| CleanStop { last_record: control.checkpoint, end });
        }
    }

    /// Fails if the directory no longer has the data that was reported, as when another disk was mounted.
    pub fn verify(&self) -> Result<()> {
        let is_same = match &self.content {
            Some(content) => {
                self.has("PG_VERSION") && CopyFile::read(&self.host.path)?.map(|file| file.id) == content.copy
            }
            None => !self.has("PG_VERSION") || self.is_unfinished(),
        };
        if is_same { Ok(()) } else { Err(Error::DataReplaced(self.host.path.clone())) }
    }

    /// Notes that the data belongs to this workload, and gives it an id unless it has one.
    fn claim(&mut self) -> Result<()> {
        let Some(content) = &mut self.content else { return Ok(()) };
        let mut file = CopyFile::new(&self.host.workload);
        file.id = content.copy.unwrap_or(file.id);
        if CopyFile::read(&self.host.path)?.as_ref() != Some(&file) {
            file.write(&self.host.path)?;
        }
        content.copy = Some(file.id);
        Ok(())
    }

    pub fn set_generation(&mut self, generation: Generation) -> Result<()> {
        if self.mark().is_some_and(|mark| mark.generation == generation) {
            return Ok(());
        }
        self.verify()?;
        self.claim()?;
        let content = self.content.as_mut().ok_or_else(|| Error::NoDatabase(self.host.path.clone()))?;
        write_generation(&self.host.path, generation)?;
        content.mark.generation = generation;
        Ok(())
    }

    pub fn set_standby(&self, is_standby: bool) -> Result<()> {
        let file = self.host.path.join("standby.signal");
        if !is_standby {
            files::remove(&file)?;
        } else if !file.exists() {
            files::create(&file).map_err(Error::file(&file))?;
        }
        Ok(())
    }

    /// Where a new copy is made.
    pub fn copy(&self) -> PathBuf {
        self.host.aside.join("copy")
    }

    /// Makes the agent's download the copy.
    pub fn take_download(&self) -> Result<()> {
        self.take_prepared(&self.host.aside.join(DOWNLOAD))
    }

    /// Makes a database beside the data the copy.
    pub fn take_prepared(&self, prepared: &Path) -> Result<()> {
        if !prepared.join("PG_VERSION").exists() {
            return Err(Error::NoDatabase(prepared.to_owned()));
        }
        self.check_movable()?;
        self.discard_copy();
        fs::rename(prepared, self.copy()).map_err(Error::file(prepared))
    }

    fn restored_text(&self, order: u64) -> Option<String> {
        Some(format!("{order} {}\n", self.copy_id()?.0))
    }

    pub fn has_restored(&self, order: u64) -> bool {
        self.restored_text(order).is_some_and(|text| {
            fs::read_to_string(self.host.aside.join(RESTORED)).is_ok_and(|found| found == text)
        })
    }

    pub fn note_restored(&self, order: u64) -> Result<()> {
        Ok(files::replace(
            &self.host.aside.join(RESTORED),
            &[self.restored_text(order).unwrap_or_default().as_bytes()],
        )?)
    }

    pub fn discard_copy(&self) {
        let _absent = fs::remove_dir_all(self.copy());
    }

    /// From now on the data isn't valid, until `finish_change` or `make_valid`.
    pub fn begin_change(&mut self) -> Result<()> {
        refuse_other_server(&self.host.path)?;
        self.verify()?;
        files::replace(&self.host.aside.join(UNFINISHED), &[])?;
        self.content = None;
        self.clean_stop = None;
        Ok(())
    }

    pub fn finish_change(&mut self, generation: Generation) -> Result<()> {
        CopyFile::new(&self.host.workload).write(&self.host.path)?;
        write_generation(&self.host.path, generation)?;
        self.make_valid()
    }

    /// Makes the data valid again, as it is.
    pub fn make_valid(&mut self) -> Result<()> {
        files::remove(&self.host.aside.join(UNFINISHED))?;
        self.read()
    }

    /// A new directory beside the data, which is never removed.
    pub fn keep_for_good(&mut self) -> Result<PathBuf> {
        let dir = self.host.aside.join(format!("{KEPT}{}", clock::wall().0));
        files::create_dir(&dir)?;
        self.newest_kept = Some(dir.clone());
        Ok(dir)
    }

    pub fn look_for_kept_data(&mut self) {
        let names = names_in(&self.host.aside).unwrap_or_default();
        let newest = names.into_iter().filter(|name| name.starts_with(KEPT)).max();
        self.newest_kept = newest.map(|name| self.host.aside.join(name));
    }

    /// Puts the copy in the place of the data.
    pub fn replace(&mut self, generation: Generation, keep: Keep) -> Result<()> {
        // What an interrupted change has left is only a part of some data.
        let keep = if self.content.is_some() { keep } else { Keep::ForNow };
        self.begin_change()?;
        if !names_in(&self.host.path)?.is_empty() {
            let former = match keep {
                Keep::ForGood => self.keep_for_good()?,
                Keep::ForNow => empty_directory(self.host.aside.join("former"))?,
            };
            move_entries(&self.host.path, &former)?;
            say(&format!("the former data is kept in {}", former.display()));
        }
        move_entries(&self.copy(), &self.host.path)?;
        self.discard_copy();
        self.finish_change(generation)
    }

    /// Fails unless `replace` can move files between the data and the directory beside it.
    pub fn check_movable(&self) -> Result<()> {
        let Host { path, aside, .. } = &self.host;
        let device = |dir: &Path| dir.metadata().map(|found| found.dev()).map_err(Error::file(dir));
        if device(path)? == device(aside)? {
            Ok(())
        } else {
            Err(Error::OtherFileSystem(aside.clone(), path.clone()))
        }
    }
}

pub fn refuse_other_server(data: &Path) -> Result<()> {
    if LockFile::read(data).is_live() { Err(Error::OtherServer(data.to_owned())) } else { Ok(()) }
}

pub fn has_version(data: &Path, version: u32) -> bool {
    fs::read_to_string(data.join("PG_VERSION")).is_ok_and(|found| found.trim() == version.to_string())
}

/// The target doesn't exist, or is empty.
pub fn move_directory(from: &Path, to: &Path) -> Result<()> {
    refuse_other_server(from)?;
    fs::rename(from, to).map_err(Error::file(to))?;
    files::sync_parent(from)?;
    Ok(files::sync_parent(to)?)
}

/// Moves a data directory into `aside`, where it is never removed.
pub fn keep_directory(dir: &Path, aside: &Path) -> Result<()> {
    let kept = aside.join(format!("{KEPT}{}", clock::wall().0));
    say(&format!("the data of {} is kept in {}", dir.display(), kept.display()));
    move_directory(dir, &kept)
}

pub fn has_tablespaces(data: &Path) -> bool {
    names_in(&data.join("pg_tblspc")).is_ok_and(|names| !names.is_empty())
}

/// Or when this copy of the data was made. `None` if the clock was set back since.
pub fn tablespaces_changed_at(data: &Path) -> Option<WallTime> {
    let seconds = u64::try_from(data.join("pg_tblspc").metadata().ok()?.mtime()).ok()?;
    Some(WallTime(seconds.saturating_mul(1_000))).filter(|at| *at <= clock::host_wall())
}

/// Fails unless this much can be written without filling the disk.
pub fn check_space(dir: &Path, bytes: u64) -> Result<()> {
    let needed = bytes.saturating_add(disk::RESERVE_BYTES);
    if disk::space(dir).map_err(Error::file(dir))?.free < needed {
        return Err(Error::NoSpace { dir: dir.to_owned(), needed });
    }
    Ok(())
}

/// Creates the directory, or removes all that it has.
pub fn empty_directory(dir: PathBuf) -> Result<PathBuf> {
    let _absent = fs::remove_dir_all(&dir);
    files::create_dir(&dir)?;
    Ok(dir)
}

/// Returns after the fsync of the new file and of its directory. The file has its name only once it is complete.
pub fn copy_durably(from: &Path, to: &Path) -> Result<()> {
    let unfinished = files::beside(to);
    fs::copy(from, &unfinished)
        .and_then(|_| fs::File::open(&unfinished)?.sync_all())
        .and_then(|()| fs::rename(&unfinished, to))
        .map_err(Error::file(to))?;
    Ok(files::sync_parent(to)?)
}

pub fn write_generation(data: &Path, generation: Generation) -> Result<()> {
    Ok(files::replace(&data.join(GENERATION), &[format!("{generation}\n").as_bytes()])?)
}

fn move_entries(from: &Path, to: &Path) -> Result<()> {
    for entry in from.read_dir().map_err(Error::file(from))? {
        let entry = entry.map_err(Error::file(from))?;
        fs::rename(entry.path(), to.join(entry.file_name())).map_err(Error::file(&entry.path()))?;
    }
    for dir in [from, to] {
        fs::File::open(dir).and_then(|opened| opened.sync_all()).map_err(Error::file(dir))?;
    }
    Ok(())
}
