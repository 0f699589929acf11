//! Makes one directory tree equal to another: contents, holes, hard links, owners, modes, times and extended attributes.
//!
//! It compares contents and never trusts times, because writes through `mmap` may not change them. A second pass therefore
//! reads everything again, but writes only what differs.

use crate::{Context as _, Entry, Error, if_exists};
use rustix::{
    fs::{AtFlags, CWD, FileType, Mode, SeekFrom, Timespec, Timestamps, XattrFlags},
    io::Errno,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File, Metadata},
    io,
    os::unix::fs::{FileExt as _, MetadataExt as _, lchown},
    path::{Path, PathBuf},
};

const PIECE_BYTES: usize = 256 << 10;
/// The kernel's limit for the value of an extended attribute, and for the list of their names.
const ATTRIBUTE_BYTES: usize = 64 << 10;

/// Only this process may be able to change `target`.
pub fn mirror(source: &Path, target: &Path, is_cancelled: &dyn Fn() -> bool) -> Result<(), Error> {
    let mut pass = Pass {
        is_cancelled,
        hard_links: BTreeMap::new(),
        reused_inodes: BTreeSet::new(),
        wanted: vec![0; PIECE_BYTES],
        present: vec![0; PIECE_BYTES],
    };
    pass.entry(&Entry::existing(source)?, target)
}

struct Pass<'a> {
    is_cancelled: &'a dyn Fn() -> bool,
    /// The first copy of each file with several names, by its device and inode.
    hard_links: BTreeMap<(u64, u64), PathBuf>,
    /// Files of the target with several names. Each can become the copy of only one file.
    reused_inodes: BTreeSet<u64>,
    wanted: Vec<u8>,
    present: Vec<u8>,
}

impl Pass<'_> {
    fn entry(&mut self, source: &Entry, target: &Path) -> Result<(), Error> {
        let created = self.create(source, target);
        if (self.is_cancelled)() {
            return Err(Error::Cancelled);
        }
        created.at("copy", &source.shown)?;
        if source.metadata.is_dir() {
            let names = source.names()?;
            for surplus in Entry::existing(target)?.names()?.difference(&names) {
                remove(&target.join(surplus)).at("update", target)?;
            }
            for name in names {
                if let Some(child) = source.child(&name)? {
                    self.entry(&child, &target.join(name))?;
                }
            }
        }
        copy_attributes(source, target).at("copy the attributes of", &source.shown)
    }

    fn create(&mut self, source: &Entry, target: &Path) -> io::Result<()> {
        let about = &source.metadata;
        let has_other_names = !about.is_dir() && about.nlink() > 1;
        let is_further_name = has_other_names && self.hard_links.contains_key(&(about.dev(), about.ino()));
        let mut is_reusable = |present: &Metadata| {
            let are_files = about.is_file() && present.is_file() && !is_further_name;
            (are_files && (present.nlink() == 1 || self.reused_inodes.insert(present.ino())))
                || (about.is_dir() && present.is_dir())
        };
        if if_exists(fs::symlink_metadata(target))?.is_some_and(|present| !is_reusable(&present)) {
            remove(target)?;
        }
        if has_other_names {
            let first =
                self.hard_links.entry((about.dev(), about.ino())).or_insert_with(|| target.to_owned());
            if first != target {
                return fs::hard_link(first, target);
            }
        }
        match FileType::from_raw_mode(about.mode()) {
            FileType::Directory => fs::create_dir_all(target),
            FileType::RegularFile => self.contents(source, target),
            FileType::Symlink => {
                Ok(rustix::fs::symlink(rustix::fs::readlinkat(&source.handle, "", Vec::new())?, target)?)
            }
            special => Ok(rustix::fs::mknodat(CWD, target, special, Mode::empty(), about.rdev())?),
        }
    }

    fn contents(&mut self, source: &Entry, target: &Path) -> io::Result<()> {
        let length = source.metadata.len();
        let source = File::open(source.path())?;
        let target = File::options().read(true).write(true).create(true).truncate(false).open(target)?;
        target.set_len(length)?;
        let mut offset = 0;
        loop {
            offset = next_data(&source, offset)?.min(next_data(&target, offset)?);
            if offset >= length {
                return Ok(());
            }
            if (self.is_cancelled)() {
                return Err(io::ErrorKind::Interrupted.into());
            }
            let most = (length - offset).min(PIECE_BYTES as u64) as usize;
            let read = source.read_at(&mut self.wanted[..most], offset)?;
            if read == 0 {
                // The service has truncated the file meanwhile.
                return Ok(());
            }
            target.read_exact_at(&mut self.present[..read], offset)?;
            write_differences(&target, offset, &self.wanted[..read], &self.present[..read])?;
            offset += read as u64;
        }
    }
}

/// Writes only the blocks that differ, so that small holes stay holes.
fn write_differences(target: &File, offset: u64, wanted: &[u8], present: &[u8]) -> io::Result<()> {
    const BLOCK: usize = 4 << 10;
    let differ: Vec<bool> =
        wanted.chunks(BLOCK).zip(present.chunks(BLOCK)).map(|(wanted, present)| wanted != present).collect();
    let mut start = 0;
    for run in differ.chunk_by(bool::eq) {
        let end = wanted.len().min(start + run.len() * BLOCK);
        if run[0] {
            target.write_all_at(&wanted[start..end], offset + start as u64)?;
        }
        start = end;
    }
    Ok(())
}

/// The first offset from this one on that isn't in a hole.
fn next_data(file: &File, offset: u64) -> io::Result<u64> {
    match rustix::fs::seek(file, SeekFrom::Data(offset)) {
        Err(Errno::NXIO) => Ok(u64::MAX),
        other => Ok(other?),
    }
}

fn remove(path: &Path) -> io::Result<()> {
    if fs::symlink_metadata(path)?.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) }
}

/// The owner comes first, because changing it clears set-user-ID bits and capabilities.
fn copy_attributes(source: &Entry, target: &Path) -> io::Result<()> {
    let about = &source.metadata;
    lchown(target, Some(about.uid()), Some(about.gid()))?;
    if !about.is_symlink() {
        copy_extended_attributes(&source.path(), target)?;
        fs::set_permissions(target, about.permissions())?;
    }
    let times = Timestamps {
        last_access: Timespec { tv_sec: about.atime(), tv_nsec: about.atime_nsec() },
        last_modification: Timespec { tv_sec: about.mtime(), tv_nsec: about.mtime_nsec() },
    };
    Ok(rustix::fs::utimensat(CWD, target, &times, AtFlags::SYMLINK_NOFOLLOW)?)
}

fn copy_extended_attributes(source: &Path, target: &Path) -> io::Result<()> {
    let names = attribute_names(source)?;
    // A security module labels each new file, and doesn't permit the removal of its label.
    for surplus in attribute_names(target)?
        .iter()
        .filter(|name| !names.contains(name) && !name.starts_with(b"security."))
    {
        rustix::fs::removexattr(target, surplus.as_slice())?;
    }
    for name in names {
        let mut value = vec![0; ATTRIBUTE_BYTES];
        match rustix::fs::getxattr(source, name.as_slice(), &mut value[..]) {
            Err(Errno::NODATA) => {}
            length => rustix::fs::setxattr(target, name, &value[..length?], XattrFlags::empty())?,
        }
    }
    Ok(())
}

/// Without the attributes that describe how one kind of file system stores the file.
fn attribute_names(path: &Path) -> io::Result<Vec<Vec<u8>>> {
    const PORTABLE: [&[u8]; 4] = [b"user.", b"trusted.", b"security.", b"system.posix_acl_"];
    let mut list = vec![0_u8; ATTRIBUTE_BYTES];
    let length = match rustix::fs::listxattr(path, &mut list[..]) {
        Err(Errno::OPNOTSUPP) => 0,
        other => other?,
    };
    let names = list[..length].split(|byte| *byte == 0);
    Ok(names
        .filter(|name| PORTABLE.iter().any(|prefix| name.starts_with(prefix)))
        .map(<[u8]>::to_vec)
        .collect())
}

#[cfg(test)]
#[path = "copy_tests.rs"]
mod tests;
