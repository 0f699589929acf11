//! The image file, format 1. Numbers are big-endian.
//!
//! | offset | content |
//! | --- | --- |
//! | 0, 4 KiB | two versions of the label. The valid one with the higher sequence number applies |
//! | 1 MiB | a stamp of 32 bytes for each region that the largest image has |
//! | 8 MiB | the ext4 file system, in whole regions |
//!
//! A label ends with the age of the data and the name of an undo log. Both are zero in an image of release 0.3.

use crate::{
    buffer::Buffer,
    error::{Context as _, Error},
    host,
};
use bytes::{Buf as _, BufMut as _};
use cluster_core::{
    ids::{CopyId, Generation},
    ledger::{ImageRank, VolumeSpec},
    time::WallTime,
    volume::{Content, Header, Layout, Stamp, Undo},
};
use rustix::{
    fs::{FallocateFlags, SeekFrom, fallocate},
    io::Errno,
};
use std::{
    fs::{File, OpenOptions, TryLockError},
    io,
    os::unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _},
    path::Path,
};

pub const BLOCK_BYTES: u64 = 4_096;
pub const CHUNK_BLOCKS: u64 = 128;
pub const REGION_BYTES: u64 = VolumeSpec::SIZE_STEP;
pub const DATA_OFFSET: u64 = 8 << 20;
const REGIONS_MAX: usize = (*VolumeSpec::SIZE_BYTES.end() / REGION_BYTES) as usize;
const STAMPS_OFFSET: u64 = 1 << 20;
const STAMP_BYTES: usize = 32;
pub const PAGE: usize = BLOCK_BYTES as usize;
const MAGIC: &[u8] = b"holdfast volume\n";
const VERSION: u32 = 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Label {
    /// Equal in all images of a volume.
    pub system: u64,
    pub copy: CopyId,
    pub header: Header,
    /// The last generation whose primary this copy was.
    pub led: Generation,
    sequence: u64,
    /// When the image last had the newest writes. `None` if it had them when the label was written, or has never had any.
    pub behind_since: Option<WallTime>,
}

impl Label {
    /// Also works while a server has the image.
    pub fn of(path: &Path) -> Result<Self, Error> {
        Self::read(&open_for_reading(path)?, path)
    }

    fn read(file: &File, path: &Path) -> Result<Self, Error> {
        let pages = read(file, 0, 2 * PAGE).at("read", path)?;
        let mut labels = Vec::new();
        for mut fields in pages.chunks(PAGE).filter_map(|page| unseal(page)?.strip_prefix(MAGIC)) {
            if fields.get_u32() != VERSION {
                return Err(Error::NewerImage(path.to_owned()));
            }
            labels.push(decode_label(fields));
        }
        labels
            .into_iter()
            .max_by_key(|label| label.sequence)
            .ok_or_else(|| Error::DamagedImage(path.to_owned()))
    }

    pub fn rank(&self) -> ImageRank {
        match self.header {
            header if header.had_io_error => ImageRank::HadIoError,
            header if header.content == Content::Consistent(self.led) => ImageRank::Led,
            _ => ImageRank::Followed,
        }
    }
}

#[derive(Debug)]
pub struct Image {
    pub file: File,
    pub label: Label,
    pub capacity_bytes: u64,
    /// It gets the newest writes.
    is_current: bool,
}

pub const fn layout(capacity_bytes: u64) -> Layout {
    Layout {
        block_bytes: BLOCK_BYTES,
        chunk_blocks: CHUNK_BLOCKS,
        region_blocks: REGION_BYTES / BLOCK_BYTES,
        blocks: capacity_bytes / BLOCK_BYTES,
    }
}

impl Image {
    /// Creates an image of zeros with a new id.
    pub fn create(path: &Path, system: u64, content: Content, bytes: u64) -> Result<Self, Error> {
        let file = open_file(path, File::options().create_new(true))?;
        let capacity_bytes = allocate(&file, path, bytes)?;
        let stamps = Buffer::copy_of(&encode_stamp(Some(Stamp::ZEROS)).repeat(REGIONS_MAX));
        file.write_all_at(&stamps, STAMPS_OFFSET).at("write", path)?;
        let header = Header::new(content);
        let label = Label {
            system,
            copy: CopyId(rand::random()),
            header,
            led: Generation(0),
            sequence: 0,
            behind_since: None,
        };
        let mut image = Self { file, label, capacity_bytes, is_current: false };
        image.set_header(header).and_then(|()| image.file.sync_all()).at("write", path)?;
        Ok(image)
    }

    pub fn open(path: &Path) -> Result<Self, Error> {
        Self::from_file(open_file(path, &mut File::options())?, path)
    }

    /// Opens it for reading, and without its lock.
    pub fn inspect(path: &Path) -> Result<Self, Error> {
        Self::from_file(open_for_reading(path)?, path)
    }

    pub fn from_file(file: File, path: &Path) -> Result<Self, Error> {
        let damaged = || Error::DamagedImage(path.to_owned());
        let length = file.metadata().at("read", path)?.len();
        let regions = (length.saturating_sub(DATA_OFFSET) / REGION_BYTES) as usize;
        if !(1..=REGIONS_MAX).contains(&regions) {
            return Err(damaged());
        }
        let label = Label::read(&file, path)?;
        let image = Self { file, label, capacity_bytes: regions as u64 * REGION_BYTES, is_current: false };
        if image.is_truncated(regions).at("read", path)? { Err(damaged()) } else { Ok(image) }
    }

    /// Whether a region beyond the end of the file has been written. Growing would present it as zeros.
    fn is_truncated(&self, regions: usize) -> io::Result<bool> {
        let table = read(&self.file, STAMPS_OFFSET, REGIONS_MAX * STAMP_BYTES)?;
        let unused = encode_stamp(Some(Stamp::ZEROS));
        let dirty = encode_stamp(None);
        // A torn write may also have damaged stamps beyond the end, which is harmless.
        let is_used = |entry: &[u8]| entry != unused && (entry == dirty || decode_stamp(entry).is_some());
        Ok(table.chunks(STAMP_BYTES).skip(regions).any(is_used))
    }

    pub fn stamps(&self) -> io::Result<Vec<Option<Stamp>>> {
        let regions = layout(self.capacity_bytes).regions();
        let table = read(&self.file, STAMPS_OFFSET, (regions * STAMP_BYTES).next_multiple_of(PAGE))?;
        Ok(table.chunks(STAMP_BYTES).take(regions).map(decode_stamp).collect())
    }

    /// An image that was current when its last server ended has at least the data of its last write.
    pub fn infer_age(&mut self) -> io::Result<()> {
        if self.label.behind_since.is_none() && self.label.header.content != Content::Inconsistent {
            let written_s = self.file.metadata()?.mtime();
            self.label.behind_since = Some(WallTime(written_s.max(1).cast_unsigned() * 1_000));
        }
        Ok(())
    }

    /// The next label stores this.
    pub fn set_current(&mut self, is_current: bool) {
        if self.is_current && !is_current {
            self.label.behind_since = Some(holdfast_common::clock::host_wall());
        }
        self.is_current = is_current;
    }

    pub fn behind_since(&self) -> Option<WallTime> {
        self.label.behind_since.filter(|_| !self.is_current)
    }

    /// Overwrites the older label, so that a torn write leaves the previous header.
    pub fn set_header(&mut self, header: Header) -> io::Result<()> {
        let behind_since = if header.content == Content::Inconsistent {
            self.label.behind_since
        } else {
            self.behind_since()
        };
        let label = Label { header, sequence: self.label.sequence + 1, behind_since, ..self.label };
        self.file.write_all_at(&encode_label(&label), label.sequence % 2 * BLOCK_BYTES)?;
        self.label = label;
        Ok(())
    }

    /// The first write to allocated space changes the metadata of the host's file system, which makes the next sync much
    /// slower. Logs and journals would pay that for each block. So if this block is unwritten, the rest of its chunk is written,
    /// with the content that it has. No other write may be running.
    pub fn initialize_from(&self, offset: u64) -> io::Result<()> {
        const CHUNK_BYTES: u64 = CHUNK_BLOCKS * BLOCK_BYTES;
        if rustix::fs::seek(&self.file, SeekFrom::Data(offset)) == Ok(offset) {
            return Ok(());
        }
        let rest = read(&self.file, offset, (CHUNK_BYTES - offset % CHUNK_BYTES) as usize)?;
        self.file.write_all_at(&rest, offset)
    }

    pub fn set_stamp(&self, region: usize, stamp: Option<Stamp>) -> io::Result<()> {
        let position = region * STAMP_BYTES;
        let offset = STAMPS_OFFSET + (position - position % PAGE) as u64;
        let mut page = read(&self.file, offset, PAGE)?;
        page[position % PAGE..][..STAMP_BYTES].copy_from_slice(&encode_stamp(stamp));
        self.file.write_all_at(&page, offset)
    }
}

/// Whether somebody has truncated an open image. Later writes would succeed, and hide the loss.
pub fn has_shrunk(file: &File, capacity_bytes: u64) -> bool {
    // After a query of the file's times, Linux 6.13 and later store a new time at the next write, which the sync must write.
    rustix::fs::seek(file, SeekFrom::End(0)).is_ok_and(|length| length < DATA_OFFSET + capacity_bytes)
}

/// Durably gives the image at least this capacity, and returns the capacity. A failure leaves its length unchanged.
pub fn allocate(file: &File, path: &Path, bytes: u64) -> Result<u64, Error> {
    let present = file.metadata().at("read", path)?.len();
    let capacity = bytes.min(*VolumeSpec::SIZE_BYTES.end()).next_multiple_of(REGION_BYTES);
    let added = (DATA_OFFSET + capacity).saturating_sub(present);
    if added > 0 {
        host::check_space(path, added)?;
        match fallocate(file, FallocateFlags::KEEP_SIZE, present, added) {
            Err(Errno::OPNOTSUPP) => return Err(Error::UnfitFilesystem(path.to_owned())),
            other => other.at("allocate space for", path)?,
        }
        file.set_len(present + added).at("extend", path)?;
    }
    // The kernel reports a failed write only once for each open file, and the volume's own sync must see it.
    File::open(host::path_of(file)).and_then(|again| again.sync_all()).at("sync", path)?;
    Ok(capacity)
}

/// The lock lasts until the last write of a previous process is over.
fn open_file(path: &Path, options: &mut OpenOptions) -> Result<File, Error> {
    let file = match options.read(true).write(true).mode(0o600).custom_flags(libc::O_DIRECT).open(path) {
        Err(error) if error.raw_os_error() == Some(libc::EINVAL) => {
            return Err(Error::UnfitFilesystem(path.to_owned()));
        }
        other => other.at("open", path)?,
    };
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(Error::LockedImage(path.to_owned())),
        Err(TryLockError::Error(error)) => Err(error).at("lock", path),
    }
}

pub fn open_for_reading(path: &Path) -> Result<File, Error> {
    File::options().read(true).custom_flags(libc::O_DIRECT | libc::O_NONBLOCK).open(path).at("open", path)
}

pub fn read(file: &File, offset: u64, length: usize) -> io::Result<Buffer> {
    let mut buffer = Buffer::zeroed(length);
    file.read_exact_at(&mut buffer, offset)?;
    Ok(buffer)
}

fn encode_label(label: &Label) -> Buffer {
    let generation = match label.header.content {
        Content::Consistent(generation) => Some(generation.0),
        Content::Inconsistent => None,
    };
    let mut page = Buffer::zeroed(PAGE);
    let mut fields = &mut page[..];
    fields.put_slice(MAGIC);
    fields.put_u32(VERSION);
    fields.put_u8(generation.is_some().into());
    fields.put_u64(generation.unwrap_or(0));
    fields.put_u64(label.header.oldest_accepted.0);
    fields.put_u8(label.header.had_io_error.into());
    for number in [label.system, label.copy.0, label.led.0, label.sequence] {
        fields.put_u64(number);
    }
    fields.put_u64(label.behind_since.map_or(0, |time| time.0));
    if let Some(undo) = label.header.undo {
        fields.put_u8(1);
        fields.put_u64(undo.id);
        fields.put_u64(undo.generation.0);
    }
    seal(&mut page);
    page
}

fn decode_label(mut fields: &[u8]) -> Label {
    let is_consistent = fields.get_u8() != 0;
    let generation = Generation(fields.get_u64());
    let mut label = Label {
        header: Header {
            content: if is_consistent { Content::Consistent(generation) } else { Content::Inconsistent },
            oldest_accepted: Generation(fields.get_u64()),
            had_io_error: fields.get_u8() != 0,
            undo: None,
        },
        system: fields.get_u64(),
        copy: CopyId(fields.get_u64()),
        led: Generation(fields.get_u64()),
        sequence: fields.get_u64(),
        behind_since: Some(WallTime(fields.get_u64())).filter(|time| time.0 != 0),
    };
    if fields.get_u8() != 0 {
        label.header.undo = Some(Undo { id: fields.get_u64(), generation: Generation(fields.get_u64()) });
    }
    label
}

fn encode_stamp(stamp: Option<Stamp>) -> [u8; STAMP_BYTES] {
    let mut entry = [0; STAMP_BYTES];
    if let Some(stamp) = stamp {
        let mut fields = &mut entry[..];
        fields.put_u8(1);
        fields.put_u64(stamp.generation.0);
        fields.put_u64(stamp.number);
    }
    seal(&mut entry);
    entry
}

fn decode_stamp(entry: &[u8]) -> Option<Stamp> {
    let mut fields = unseal(entry)?;
    (fields.get_u8() == 1)
        .then(|| Stamp { generation: Generation(fields.get_u64()), number: fields.get_u64() })
}

/// Puts the checksum of a record into its last four bytes.
pub fn seal(record: &mut [u8]) {
    let (content, checksum) = record.split_last_chunk_mut().expect("each record has room for it");
    *checksum = crc32c::crc32c(content).to_be_bytes();
}

pub fn unseal(record: &[u8]) -> Option<&[u8]> {
    let (content, checksum) = record.split_last_chunk()?;
    (*checksum == crc32c::crc32c(content).to_be_bytes()).then_some(content)
}

#[cfg(test)]
#[path = "image_tests.rs"]
mod tests;
