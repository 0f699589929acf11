//! Makes one directory tree equal to another: contents, holes, hard links, owners, modes, times and extended attributes.
//!
//! A later pass writes only what differs. It reads all files again, except for those that `unchanged` knows to be equal.

use crate::{
    Context as _, Entry, Error,
    batch::{BATCH_FILES, Comparison, make_all_equal},
    contents::{Buffers, Files, SHARE_BYTES_MIN},
    if_exists, summarize,
    unchanged::{Beginning, EqualFiles, TIME_RESOLUTION},
};
use holdfast_common::transfer::{Counter, Kind, Transfer};
use rustix::{
    fs::{AtFlags, CWD, FileType, Mode, Timespec, Timestamps, XattrFlags},
    io::Errno,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File, Metadata},
    io,
    os::unix::fs::{MetadataExt as _, lchown},
    path::{Path, PathBuf},
    time::Instant,
};

/// The kernel's limit for the value of an extended attribute, and for the list of their names.
const ATTRIBUTE_BYTES: usize = 64 << 10;

/// Copies in a single pass. Only this process may be able to change `target`.
pub fn mirror(source: &Path, target: &Path, is_cancelled: &dyn Fn() -> bool) -> Result<(), Error> {
    Mirror::default().copy(Pass::Last, source, target, is_cancelled)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pass {
    /// The service still runs. The pass does extra work that shortens the last one.
    Early,
    Last,
}

/// Remembers what its early passes have copied, so that the time of the last pass depends on what has changed since.
#[derive(Clone, Debug, Default)]
pub struct Mirror {
    equal: EqualFiles,
    /// The size of all sources before the last early pass.
    total_bytes: u64,
    done: Counter,
}

impl Mirror {
    /// Shows the progress of an adoption's pass over these sources, until the result is dropped.
    pub fn show_progress(&mut self, workload: &str, pass: Pass, sources: &[PathBuf]) -> Transfer {
        let kind = match pass {
            Pass::Early => {
                // The copy reports what can't be read.
                let bytes = |source: &PathBuf| Some(summarize(&source.canonicalize().ok()?).ok()?.bytes);
                self.total_bytes = sources.iter().filter_map(bytes).sum();
                Kind::Adoption
            }
            // Measuring again would prolong the stop.
            Pass::Last => Kind::LastPass,
        };
        let transfer = Transfer::begin(workload, kind, 0, self.total_bytes);
        self.done = transfer.done.clone();
        transfer
    }

    /// Only this process may be able to change `target`.
    pub fn copy(
        &mut self,
        pass: Pass,
        source: &Path,
        target: &Path,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<(), Error> {
        let began = Instant::now();
        self.walk(pass, source, target, is_cancelled)?;
        // What has changed during a long copy would otherwise be left for the last pass.
        if pass == Pass::Early && began.elapsed() > 2 * TIME_RESOLUTION {
            // These files were counted already.
            let done = std::mem::take(&mut self.done);
            self.walk(pass, source, target, is_cancelled)?;
            self.done = done;
        }
        Ok(())
    }

    /// Returns the number of files that were read.
    fn walk(
        &mut self,
        pass: Pass,
        source: &Path,
        target: &Path,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<u64, Error> {
        let mut walk = Walk {
            pass,
            is_cancelled,
            done: &self.done,
            equal: &mut self.equal,
            beginning: (pass == Pass::Early).then(Beginning::examine).flatten(),
            hard_links: BTreeMap::new(),
            reused_inodes: BTreeSet::new(),
            buffers: Buffers::new(),
            batch: Vec::new(),
            read_files: 0,
        };
        walk.entry(&Entry::existing(source)?, target)?;
        walk.finish_batch()?;
        Ok(walk.read_files)
    }
}

#[derive(PartialEq, Eq)]
enum Content {
    /// A later change would show in the file's change time.
    Watched,
    Unwatched,
    /// It is compared later, together with other files.
    InBatch,
}

struct Walk<'a> {
    pass: Pass,
    is_cancelled: &'a dyn Fn() -> bool,
    done: &'a Counter,
    equal: &'a mut EqualFiles,
    /// `None` if nothing is added to `equal`.
    beginning: Option<Beginning>,
    /// The first copy of each file with several names, by its device and inode.
    hard_links: BTreeMap<(u64, u64), PathBuf>,
    /// Files of the target with several names. Each can become the copy of only one file.
    reused_inodes: BTreeSet<u64>,
    buffers: Buffers,
    batch: Vec<Comparison>,
    read_files: u64,
}

impl Walk<'_> {
    fn entry(&mut self, source: &Entry, target: &Path) -> Result<(), Error> {
        let created = self.create(source, target);
        if (self.is_cancelled)() {
            return Err(Error::Cancelled);
        }
        let content = created.at("copy", &source.shown)?;
        if content == Content::InBatch {
            return if self.batch.len() < BATCH_FILES { Ok(()) } else { self.finish_batch() };
        }
        if source.metadata.is_dir() {
            self.children(source, target)?;
        }
        copy_attributes(source, target).at("copy the attributes of", &source.shown)?;
        if content == Content::Watched {
            self.equal.insert(&source.metadata, &fs::symlink_metadata(target).at("read", target)?);
        }
        Ok(())
    }

    fn finish_batch(&mut self) -> Result<(), Error> {
        let compared = make_all_equal(&self.batch, self.is_cancelled);
        if (self.is_cancelled)() {
            return Err(Error::Cancelled);
        }
        compared?;
        self.batch.drain(..).try_for_each(|Comparison { source, target, .. }| {
            copy_attributes(&source, &target).at("copy the attributes of", &source.shown)
        })
    }

    fn children(&mut self, source: &Entry, target: &Path) -> Result<(), Error> {
        let (names, copy) = (source.names()?, Entry::existing(target)?);
        for surplus in copy.names()?.difference(&names) {
            remove(&target.join(surplus)).at("update", target)?;
        }
        for name in names {
            if let Some(bytes) = self.equal.equal_bytes(&source.handle, &copy.handle, &name) {
                self.done.add(bytes);
            } else if let Some(child) = source.child(&name)? {
                self.entry(&child, &target.join(name))?;
            }
        }
        Ok(())
    }

    fn create(&mut self, source: &Entry, target: &Path) -> io::Result<Content> {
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
                return fs::hard_link(first, target).map(|()| Content::Unwatched);
            }
        }
        match FileType::from_raw_mode(about.mode()) {
            FileType::RegularFile => return self.contents(source, target),
            FileType::Directory => fs::create_dir_all(target)?,
            FileType::Symlink => {
                rustix::fs::symlink(rustix::fs::readlinkat(&source.handle, "", Vec::new())?, target)?;
            }
            special => rustix::fs::mknodat(CWD, target, special, Mode::empty(), about.rdev())?,
        }
        Ok(Content::Unwatched)
    }

    fn contents(&mut self, source: &Entry, target: &Path) -> io::Result<Content> {
        let files = Files {
            source: File::open(source.path())?,
            target: File::options().read(true).write(true).create(true).truncate(false).open(target)?,
            done: self.done.clone(),
        };
        self.read_files += 1;
        // A large file gets several threads by itself, and new files are written in order.
        let is_small = source.metadata.len() < 2 * SHARE_BYTES_MIN;
        if self.pass == Pass::Last && is_small && files.target.metadata()?.len() > 0 {
            self.batch.push(Comparison { source: source.try_clone()?, target: target.to_owned(), files });
            return Ok(Content::InBatch);
        }
        let is_watched =
            self.beginning.as_ref().is_some_and(|beginning| beginning.watch(&files.source, &source.metadata));
        files.make_equal(source.metadata.len(), &mut self.buffers, self.is_cancelled)?;
        Ok(if is_watched { Content::Watched } else { Content::Unwatched })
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

pub(crate) fn copy_extended_attributes(source: &Path, target: &Path) -> io::Result<()> {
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

fn attribute_names(path: &Path) -> io::Result<Vec<Vec<u8>>> {
    let mut list = vec![0_u8; ATTRIBUTE_BYTES];
    let length = match rustix::fs::listxattr(path, &mut list[..]) {
        Err(Errno::OPNOTSUPP) => 0,
        other => other?,
    };
    let names = list[..length].split(|byte| *byte == 0);
    Ok(names.filter(|name| is_portable(name)).map(<[u8]>::to_vec).collect())
}

/// False for the attributes that describe how one kind of file system stores the file.
fn is_portable(attribute: &[u8]) -> bool {
    const PORTABLE: [&[u8]; 4] = [b"user.", b"trusted.", b"security.", b"system.posix_acl_"];
    // XFS lists each ACL a second time. A copy of that attribute would bring a revoked ACL back.
    const OF_XFS: &[u8] = b"trusted.SGI_";
    PORTABLE.iter().any(|prefix| attribute.starts_with(prefix)) && !attribute.starts_with(OF_XFS)
}

#[cfg(test)]
#[path = "copy_tests.rs"]
mod tests;
