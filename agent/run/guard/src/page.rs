//! The deadline page: a memory-mapped file per lease epoch. The keeper writes the lease's deadline to it, and all
//! guards read it.
//!
//! A sequence lock ensures that a reader never sees a mixture of two deadlines. A checksum detects any other damage.
//! The file outlives the agent and is invalid after a reboot. It is in memory, so that neither the keeper nor a guard
//! ever waits for a disk. `page-EPOCH` in the guards' directory is a symbolic link to it. If no in-memory file system
//! is writable, the page itself is in the guards' directory.
//!
//! How a guard uses the deadline is in `guard::lease`.

use super::{memory, migrate};
use cluster_core::{
    ids::{BootId, LeaseEpoch},
    lease::{KILL_BEFORE, SHORT_LEASE_MAX},
    time::{Clocks, Instant},
};
use rustix::{
    fs::{FallocateFlags, fallocate},
    io::Errno,
    mm::{MapFlags, ProtFlags, mlock, mmap, munmap},
};
use std::{
    fs, io,
    os::unix::fs::{FileExt as _, symlink},
    path::{Path, PathBuf},
    ptr::NonNull,
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering, fence},
    },
    time::Duration,
};

const MAGIC: u64 = u64::from_le_bytes(*b"HFDEADLN");
const VERSION: u64 = 1;
const PAGE_BYTES: usize = 4_096;
const PREFIX: &str = "page-";
/// Attempts to read a page while it is being written. A write takes nanoseconds, so more attempts would only fail
/// because the writer died during a write.
const MAX_READ_TRIES: u32 = 64;

/// A page in memory that has no writer is removed this long after its deadline.
const ABANDONED_AFTER: Duration = Duration::from_secs(60);

/// The 64-bit words of a page, in order.
#[derive(Clone, Copy)]
enum Word {
    Magic,
    Version,
    Boot,
    Epoch,
    /// Odd while the page is being written.
    Sequence,
    DeadlineBoot,
    DeadlineRaw,
    /// 1 if the epoch is revoked, otherwise 0.
    Revoked,
    Checksum,
    /// The longest lease of the epoch so far: milliseconds in the lower half, and their complement in the upper half. The
    /// checksum doesn't cover it.
    Length,
}

/// The content of a page at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Content {
    pub boot: BootId,
    pub epoch: LeaseEpoch,
    /// Zero on both clocks until the first deadline is granted.
    pub deadline: Clocks,
    pub revoked: bool,
}

/// Why the content of a page can't be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadFault {
    #[error("it isn't a deadline page of version {VERSION}")]
    Foreign,
    #[error("its writer stopped in the middle of a write")]
    Torn,
    #[error("its checksum is wrong")]
    Checksum,
}

#[derive(Debug, thiserror::Error)]
pub enum PageError {
    #[error("cannot {what} the deadline page {path}: {source}; check the disk and the directory's owner", path = .path.display())]
    Io { what: &'static str, path: PathBuf, source: io::Error },
}

/// A shared mapping of a page's file.
struct Mapping(NonNull<AtomicU64>);

// SAFETY: the words are atomics, and the mapping lives as long as the value.
unsafe impl Send for Mapping {}
// SAFETY: as above.
unsafe impl Sync for Mapping {}

impl Drop for Mapping {
    fn drop(&mut self) {
        // SAFETY: mapped with this length in `new`, and nothing borrows it any more.
        let _ = unsafe { munmap(self.0.as_ptr().cast(), PAGE_BYTES) };
    }
}

impl Mapping {
    fn new(file: &fs::File, protection: ProtFlags) -> io::Result<Self> {
        if file.metadata()?.len() != PAGE_BYTES as u64 {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "it isn't one page long"));
        }
        // SAFETY: a new shared mapping of a file of that length. The file of a page is never shortened.
        let at = unsafe { mmap(std::ptr::null_mut(), PAGE_BYTES, protection, MapFlags::SHARED, file, 0)? };
        // Best effort: without the lock, the page could be swapped out and would have to be read from a disk.
        let _swappable = unsafe { mlock(at, PAGE_BYTES) };
        NonNull::new(at.cast()).map(Self).ok_or_else(|| io::Error::other("mapped at address zero"))
    }

    fn word(&self, word: Word) -> &AtomicU64 {
        // SAFETY: inside the page, which is aligned and mapped while `self` lives.
        unsafe { self.0.add(word as usize).as_ref() }
    }

    fn load(&self, word: Word) -> u64 {
        self.word(word).load(Ordering::Relaxed)
    }

    fn read(&self) -> Result<Content, ReadFault> {
        if self.load(Word::Magic) != MAGIC || self.load(Word::Version) != VERSION {
            return Err(ReadFault::Foreign);
        }
        for _ in 0..MAX_READ_TRIES {
            let before = self.word(Word::Sequence).load(Ordering::Acquire);
            let content = Content {
                boot: BootId(self.load(Word::Boot)),
                epoch: LeaseEpoch(self.load(Word::Epoch)),
                deadline: Clocks {
                    boot: Instant::from_nanos(self.load(Word::DeadlineBoot)),
                    raw: Instant::from_nanos(self.load(Word::DeadlineRaw)),
                },
                revoked: self.load(Word::Revoked) != 0,
            };
            let sum = self.load(Word::Checksum);
            fence(Ordering::Acquire);
            if before.is_multiple_of(2) && self.load(Word::Sequence) == before {
                return if sum == checksum(&content) { Ok(content) } else { Err(ReadFault::Checksum) };
            }
            std::hint::spin_loop();
        }
        Err(ReadFault::Torn)
    }

    fn length(&self) -> Option<Duration> {
        let word = self.load(Word::Length);
        let ms = word & u64::from(u32::MAX);
        (word == length_word(ms)).then(|| Duration::from_millis(ms).min(SHORT_LEASE_MAX))
    }

    /// The caller must hold the writer's lock.
    fn write(&self, content: &Content) {
        let sequence = self.load(Word::Sequence) | 1;
        self.word(Word::Sequence).store(sequence, Ordering::Relaxed);
        fence(Ordering::Release);
        let words = [
            (Word::Boot, content.boot.0),
            (Word::Epoch, content.epoch.0),
            (Word::DeadlineBoot, content.deadline.boot.as_nanos()),
            (Word::DeadlineRaw, content.deadline.raw.as_nanos()),
            (Word::Revoked, u64::from(content.revoked)),
            (Word::Checksum, checksum(content)),
        ];
        for (word, value) in words {
            self.word(word).store(value, Ordering::Relaxed);
        }
        self.word(Word::Sequence).store(sequence.wrapping_add(1), Ordering::Release);
    }
}

const fn length_word(ms: u64) -> u64 {
    (!ms << 32) | ms
}

fn checksum(content: &Content) -> u64 {
    let words = [
        VERSION,
        content.boot.0,
        content.epoch.0,
        content.deadline.boot.as_nanos(),
        content.deadline.raw.as_nanos(),
        u64::from(content.revoked),
    ];
    let mut bytes = [0; 48];
    for (chunk, word) in bytes.as_chunks_mut().0.iter_mut().zip(words) {
        *chunk = word.to_le_bytes();
    }
    u64::from(crc32c::crc32c(&bytes))
}

/// The path of the page of `epoch`.
#[must_use]
pub fn path(dir: &Path, epoch: LeaseEpoch) -> PathBuf {
    dir.join(format!("{PREFIX}{epoch}"))
}

fn io_error(what: &'static str, path: &Path) -> impl FnOnce(io::Error) -> PageError {
    let path = path.to_owned();
    move |source| PageError::Io { what, path, source }
}

/// Allocates storage for the page. In a sparse file, a write to the mapping would raise SIGBUS if the disk is full.
fn allocate(file: &fs::File) -> io::Result<()> {
    match fallocate(file, FallocateFlags::empty(), 0, PAGE_BYTES as u64) {
        Err(Errno::OPNOTSUPP | Errno::NOSYS) => {
            file.write_all_at(&[0; PAGE_BYTES], 0)?;
            file.sync_all()
        }
        done => Ok(done?),
    }
}

/// The writing side of a page. The keeper has one for its lease epoch.
pub struct DeadlinePage {
    mapping: Mapping,
    /// The content of the page. The lock serialises writers.
    content: Mutex<Content>,
    /// The file of a page in memory. Its lock keeps `memory::sweep` from removing it.
    _held: Option<fs::File>,
}

impl DeadlinePage {
    /// Opens the page of `epoch`. Creates it unless an earlier keeper of this boot left one. Creating it blocks on the
    /// disk.
    pub fn create_or_open(dir: &Path, epoch: LeaseEpoch, boot: BootId) -> Result<Self, PageError> {
        // Checked first, because on a frozen file system creating a directory blocks even if it exists.
        if !dir.is_dir() {
            fs::create_dir_all(dir).map_err(io_error("make the directory of", dir))?;
        }
        let path = path(dir, epoch);
        // A new or recovered cluster may issue the number of a revoked epoch again. Old guards keep the revoked page.
        // Any other page stays, even on the disk, because guards may have it mapped.
        if let Some(kept) = Self::open(&path, epoch, boot)?.filter(|page| !page.lock().revoked) {
            return Ok(kept);
        }
        let content = Content { boot, epoch, deadline: Clocks::default(), revoked: false };
        match Self::in_memory(content) {
            Some(page) => page.publish(&path),
            None => Self::on_disk(&path, content),
        }
    }

    /// Opens an existing page. Returns `None` if there is none, or if it has another boot, epoch or format.
    fn open(path: &Path, epoch: LeaseEpoch, boot: BootId) -> Result<Option<Self>, PageError> {
        let file = match fs::OpenOptions::new().read(true).write(true).open(path) {
            Ok(file) => file,
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(e) => return Err(io_error("open", path)(e)),
        };
        let Ok(mapping) = Mapping::new(&file, ProtFlags::READ | ProtFlags::WRITE) else { return Ok(None) };
        let content = match mapping.read() {
            Ok(content) => content,
            // The writer died during a write. Guards keep the last deadline that they accepted, and the next grant
            // repairs the page.
            Err(ReadFault::Torn | ReadFault::Checksum) => {
                Content { boot, epoch, deadline: Clocks::default(), revoked: false }
            }
            Err(ReadFault::Foreign) => return Ok(None),
        };
        let ours = content.boot == boot && content.epoch == epoch;
        let in_memory = fs::read_link(path).is_ok() && memory::hold(&file).is_ok();
        Ok(ours.then(|| Self { mapping, content: Mutex::new(content), _held: in_memory.then_some(file) }))
    }

    /// Creates a page in memory. Returns `None` if no in-memory file system is usable.
    fn in_memory(content: Content) -> Option<Unpublished> {
        for place in memory::places() {
            memory::sweep(place, is_abandoned);
            let made = memory::create(place).and_then(|(file, at)| {
                let page = memory::hold(&file).and_then(|()| Self::fill(&file, content));
                page.map(|page| Unpublished { page: Self { _held: Some(file), ..page }, at: at.clone() })
                    .inspect_err(|_| _ = fs::remove_file(&at))
            });
            if let Ok(page) = made {
                return Some(page);
            }
        }
        None
    }

    /// Creates a page on disk. It is created under another name and then renamed, so that no guard maps an incomplete
    /// page. Guards that have a replaced page mapped keep it, and its deadline is no longer extended.
    fn on_disk(path: &Path, content: Content) -> Result<Self, PageError> {
        let fresh = path.with_extension("new");
        let file = fs::OpenOptions::new().read(true).write(true).create(true).truncate(true).open(&fresh);
        let page = Self::fill(&file.map_err(io_error("create", &fresh))?, content);
        let page = page.map_err(io_error("allocate", &fresh))?;
        fs::rename(&fresh, path).map_err(io_error("put in place", path))?;
        Ok(page)
    }

    fn fill(file: &fs::File, content: Content) -> io::Result<Self> {
        allocate(file)?;
        let mapping = Mapping::new(file, ProtFlags::READ | ProtFlags::WRITE)?;
        mapping.word(Word::Magic).store(MAGIC, Ordering::Relaxed);
        mapping.word(Word::Version).store(VERSION, Ordering::Relaxed);
        mapping.write(&content);
        Ok(Self { mapping, content: Mutex::new(content), _held: None })
    }

    fn lock(&self) -> MutexGuard<'_, Content> {
        self.content.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Extends the lease to `deadline`, which is absolute on both clocks. Does nothing if the deadline isn't later than
    /// the last one on both clocks, or after `revoke`.
    pub fn extend(&self, deadline: Clocks) {
        let mut content = self.lock();
        // Start from the present content of the page. If there is another writer, neither undoes a revocation of the
        // other.
        *content = self.mapping.read().unwrap_or(*content);
        let later = deadline.boot > content.deadline.boot && deadline.raw > content.deadline.raw;
        if later && !content.revoked {
            content.deadline = deadline;
            self.mapping.write(&content);
        }
    }

    /// Lets guards accept deadlines that are this far ahead. Must be called before such a deadline is written. The
    /// length never decreases, because the page may still have a deadline of the longer lease.
    pub fn allow(&self, length: Duration) {
        let _writer = self.lock();
        let length = length.min(SHORT_LEASE_MAX).max(self.mapping.length().unwrap_or_default());
        let ms = u64::try_from(length.as_millis()).expect("a lease takes seconds");
        // The next write of a deadline publishes it.
        self.mapping.word(Word::Length).store(length_word(ms), Ordering::Relaxed);
    }

    /// Revokes this page for good. Its guards kill their process trees when they next read the page.
    pub fn revoke(&self) {
        let mut content = self.lock();
        *content = self.mapping.read().unwrap_or(*content);
        content.revoked = true;
        self.mapping.write(&content);
    }

    /// The last granted deadline, or zero if there is none.
    #[must_use]
    pub fn deadline(&self) -> Clocks {
        self.lock().deadline
    }
}

/// A page in memory that has no name in the guards' directory yet.
struct Unpublished {
    page: DeadlinePage,
    at: PathBuf,
}

impl Unpublished {
    /// Makes `path` a link to the page. Replaces an existing page.
    fn publish(self, path: &Path) -> Result<DeadlinePage, PageError> {
        let fresh = path.with_extension("new");
        match fs::remove_file(&fresh) {
            Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(io_error("replace", &fresh)(e)),
            _ => {}
        }
        symlink(&self.at, &fresh).map_err(io_error("link to", &fresh))?;
        fs::rename(&fresh, path).map_err(io_error("put in place", path))?;
        Ok(self.page)
    }
}

/// Whether no guard can use this page any more.
fn is_abandoned(file: &fs::File) -> bool {
    // A new page has no locked file for a moment.
    let age = file.metadata().and_then(|meta| meta.modified()).map(|at| at.elapsed().unwrap_or_default());
    if !age.is_ok_and(|age| age >= ABANDONED_AFTER) {
        return false;
    }
    let content = Mapping::new(file, ProtFlags::READ).ok().and_then(|mapping| mapping.read().ok());
    let now = holdfast_common::clock::now();
    content.is_none_or(|page| {
        now.boot.since(page.deadline.boot) >= ABANDONED_AFTER
            && now.raw.since(page.deadline.raw) >= ABANDONED_AFTER
    })
}

/// The reading side of a page.
pub struct PageReader(Mapping);

impl PageReader {
    /// Maps the page of `epoch`. Fails while there is none.
    pub fn open(dir: &Path, epoch: LeaseEpoch) -> Result<Self, PageError> {
        let path = path(dir, epoch);
        let file = fs::File::open(&path).map_err(io_error("open", &path))?;
        Mapping::new(&file, ProtFlags::READ).map(Self).map_err(io_error("map", &path))
    }

    pub fn read(&self) -> Result<Content, ReadFault> {
        self.0.read()
    }

    /// The longest lease of the epoch so far, up to the longest short one. It covers the deadline of an earlier `read`.
    /// `None` if the word is damaged, or if the keeper hasn't written it yet.
    #[must_use]
    pub fn length(&self) -> Option<Duration> {
        self.0.length()
    }
}

/// Removes the pages of other boots. No guard of another boot is left.
pub fn remove_stale(dir: &Path, boot: BootId) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name();
        let epoch = name.to_str().and_then(|name| name.strip_prefix(PREFIX));
        let epoch = epoch.map(migrate::without_page_suffix);
        if epoch.is_none_or(|epoch| epoch.parse::<u64>().is_err()) {
            continue;
        }
        let path = entry.path();
        let stale = match fs::File::open(&path) {
            // The link is dangling, because the reboot removed the page in memory.
            Err(e) => e.kind() == io::ErrorKind::NotFound,
            Ok(file) => Mapping::new(&file, ProtFlags::READ)
                .is_ok_and(|page| page.read().is_ok_and(|content| content.boot != boot)),
        };
        if stale {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

/// The present time plus `duration` on both clocks: the deadline of a renewal that is sent now.
#[must_use]
pub fn deadline_in(duration: Duration) -> Clocks {
    let now = holdfast_common::clock::now();
    Clocks { boot: now.boot + duration, raw: now.raw + duration }
}

/// Whether the end of the lease explains that a guard was killed just now.
#[must_use]
pub fn explains_kill(dir: &Path, epoch: LeaseEpoch) -> bool {
    let content = PageReader::open(dir, epoch).ok().and_then(|page| page.read().ok());
    let now = holdfast_common::clock::now();
    content.is_some_and(|page| {
        page.revoked
            || now.boot + KILL_BEFORE >= page.deadline.boot
            || now.raw + KILL_BEFORE >= page.deadline.raw
    })
}

#[cfg(test)]
#[path = "page_tests.rs"]
mod tests;
