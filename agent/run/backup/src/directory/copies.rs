//! The replaced copies of a data directory, which are beside it or in its mount point.

use super::{Directory, access, record::Record};
use crate::{DataError, Settings, output};
use cluster_core::ids::Generation;
use holdfast_mirror::exchange::remove_tree;
use rustix::fs::{Mode, OFlags};
use std::{
    ffi::OsStr,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

/// How many copies are kept whose data is in the store.
pub(crate) const KEPT: usize = 2;
/// The time in a copy's name.
const TIME: &str = "%Y%m%dT%H%M%SZ";

impl Directory {
    /// Where the present data will be kept.
    pub fn name_for_kept(&self) -> PathBuf {
        let now = jiff::Timestamp::now().strftime(TIME).to_string();
        let names = (1..).map(|number| match number {
            1 => now.clone(),
            _ => format!("{now}-{number}"),
        });
        let mut paths = names.map(|name| self.own_path(false, &format!("replaced-{name}")));
        paths.find(|path| fs::symlink_metadata(path).is_err()).unwrap_or_default()
    }

    /// Moves replaced data from a volume to the host's disk, because a service may take it for a part of its data, as MySQL
    /// does. Returns where the data is. It stays in the volume if the host has no room.
    pub fn move_out(&self, kept: PathBuf) -> PathBuf {
        let beside = Self { is_mount: false, ..self.clone() }.name_for_kept();
        let size = Self { path: kept.clone(), ..self.clone() }.size();
        let Ok(()) = fs::create_dir(&beside) else { return kept };
        let copy = || -> std::io::Result<bool> {
            let target = fs::File::from(rustix::fs::open(
                &beside,
                OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC,
                Mode::empty(),
            )?);
            rustix::fs::fchmod(&target, Mode::RWXU)?;
            let space = rustix::fs::fstatvfs(&target)?;
            let mut command = Command::new("cp");
            // By its descriptor, because the service's user may be able to exchange the directory.
            command.arg("-a").arg(kept.join(".")).arg("/proc/self/fd/0/").stdin(target.try_clone()?);
            Ok(space.f_bavail * space.f_frsize > 2 * size
                && command.status()?.success()
                && holdfast_common::kernel::sync_tree(&target).is_ok())
        };
        let (complete, surplus) = if copy().unwrap_or(false) { (beside, kept) } else { (kept, beside) };
        let _stays = remove_tree(&surplus);
        complete
    }

    /// How the copies are named, for messages.
    pub fn kept_pattern(&self) -> String {
        self.own_path(false, "replaced-*").display().to_string()
    }

    /// Lets only root enter the copies, also those that were left open, as by an interrupted restore.
    pub fn restrict_copies(&self) {
        for copy in self.copy_paths() {
            let path = copy.display();
            match access::restrict(&copy) {
                Ok(None) => {}
                Ok(Some(original)) => output::print(&format!(
                    "{path} is closed to other users; its user, group and mode were {original}"
                )),
                Err(error) => output::print(&format!("can't close {path} to other users: {error}")),
            }
        }
    }

    /// All copies, the oldest first.
    pub(super) fn copy_paths(&self) -> Vec<PathBuf> {
        let pattern = self.own_path(false, "replaced-");
        let (Some(parent), Some(start)) = (pattern.parent(), pattern.file_name()) else { return Vec::new() };
        let names = fs::read_dir(parent).into_iter().flatten().flatten().map(|entry| entry.file_name());
        let mut names: Vec<_> = names.filter(|name| is_copy(name, start)).collect();
        names.sort();
        names.into_iter().map(|name| parent.join(name)).collect()
    }

    /// The copies that Holdfast wrote, the oldest first. Others are in no snapshot, so only people may use them.
    fn copies(&self) -> Vec<(PathBuf, Record)> {
        let paths = self.copy_paths().into_iter();
        paths.filter_map(|path| Record::read(&path, Path::new("")).map(|record| (path, record))).collect()
    }

    /// The data directory or the copy with the data of `settings.generation`.
    pub fn with_generation(&self, settings: &Settings) -> Option<Self> {
        let is_it =
            |record: Record| record.generation == settings.generation && settings.owns(record.cluster);
        if self.record().is_some_and(is_it) {
            return Some(self.clone());
        }
        let copy = self.copy_of(settings, settings.generation);
        copy.map(|path| Self { path, is_mount: false, inner: Vec::new() })
    }

    /// The newest copy with the data of this generation.
    fn copy_of(&self, settings: &Settings, generation: Generation) -> Option<PathBuf> {
        let is_it = |record: &Record| record.generation == generation && settings.owns(record.cluster);
        self.copies().into_iter().rev().find(|(_, record)| is_it(record)).map(|(path, _)| path)
    }

    /// Makes the copy with the data of this generation the data directory again. Returns whether there is one.
    pub fn put_back(&self, settings: &Settings, generation: Generation) -> Result<bool, DataError> {
        let Some(copy) = self.copy_of(settings, generation) else { return Ok(false) };
        let _work = self.lock()?;
        let inner = self.inner_mounts().into_iter();
        let inner: Vec<_> =
            inner.filter_map(|mount| mount.copy_of(settings, generation).map(|copy| (mount, copy))).collect();
        for copy in inner.iter().map(|(_, copy)| copy).chain([&copy]) {
            access::release(copy).map_err(DataError::io("change the owner of", copy))?;
        }
        let kept = self.replace(&copy, &inner, &Record::of(settings))?;
        // The entries were moved if there are mount points.
        for copy in inner.iter().map(|(_, copy)| copy).chain([&copy]) {
            let _moved = fs::remove_dir(copy);
        }
        self.restrict_copies();
        let kept = kept.map(|kept| format!("; what was there is kept as {}", kept.display()));
        output::print(&format!(
            "{} has the newest data again, which was in {}{}",
            self.path.display(),
            copy.display(),
            kept.unwrap_or_default()
        ));
        Ok(true)
    }

    /// Removes the copies that people gave up, and all but the last `KEPT` of those whose data is in the store.
    pub fn remove_old_copies(&self, settings: &Settings) {
        let is_saved = |(_, record): &(PathBuf, Record)| {
            record.saved.is_some() && !settings.left.contains(&record.generation)
        };
        let is_discarded = |(_, record): &(PathBuf, Record)| {
            settings.owns(record.cluster) && settings.discarded.contains(&record.generation)
        };
        let (discarded, mut copies): (Vec<_>, Vec<_>) = self.copies().into_iter().partition(is_discarded);
        copies.retain(is_saved);
        let old = copies.len().saturating_sub(KEPT);
        for (copy, _) in discarded.iter().chain(&copies[..old]) {
            match remove_tree(copy) {
                Ok(()) => output::print(&format!("removed the older copy {}", copy.display())),
                Err(error) => {
                    output::print(&format!("can't remove the older copy {}: {error}", copy.display()))
                }
            }
        }
    }
}

/// Whether the name is one of `name_for_kept`. Users may have similar names.
fn is_copy(name: &OsStr, start: &OsStr) -> bool {
    let time = name.as_encoded_bytes().strip_prefix(start.as_encoded_bytes()).unwrap_or_default();
    let shape: Vec<u8> = time.iter().map(|b| if b.is_ascii_digit() { b'0' } else { *b }).collect();
    shape.strip_prefix(b"00000000T000000Z").is_some_and(|rest| match rest {
        [] => true,
        [b'-', number @ ..] => !number.is_empty() && number.iter().all(|b| *b == b'0'),
        _ => false,
    })
}
