//! The file of an undo log or a view, format 1. It is sparse, and each piece has the same offset as in the image.
//!
//! | offset | content |
//! | --- | --- |
//! | 0 | of an undo log: its id, with a checksum |
//! | 1 MiB | one bit for each piece. A view has these marks at the same offset of a file in memory |
//! | 8 MiB | the pieces. One that has only zeros isn't written |

use crate::{
    buffer::Buffer,
    host,
    image::{BLOCK_BYTES, DATA_OFFSET, PAGE, read, seal, unseal},
};
use bytes::{Buf as _, BufMut as _};
use cluster_core::{
    ledger::VolumeSpec,
    volume::{Extent, Pieces, UndoLog},
};
use std::{collections::BTreeMap, fs::File, io, ops::Range, os::unix::fs::FileExt as _};

pub const PIECE_BLOCKS: u64 = 16;
pub const PIECE_BYTES: u64 = PIECE_BLOCKS * BLOCK_BYTES;
const MARKS_OFFSET: u64 = 1 << 20;
const MARKS_PER_PAGE: u64 = BLOCK_BYTES * 8;
const MAGIC: &[u8] = b"holdfast undo log\n";
const VERSION: u32 = 1;

const _: () = assert!(MARKS_OFFSET + *VolumeSpec::SIZE_BYTES.end() / PIECE_BYTES / 8 <= DATA_OFFSET);

pub const fn pieces_of(extent: &Extent) -> Range<u64> {
    extent.start / PIECE_BLOCKS..extent.end.div_ceil(PIECE_BLOCKS)
}

pub const fn offset_of_piece(piece: u64) -> u64 {
    DATA_OFFSET + piece * PIECE_BYTES
}

/// Empties the file, and makes it the undo log with this id. Doesn't sync.
pub fn begin_log(file: &File, id: u64) -> io::Result<()> {
    file.set_len(0)?;
    check_space(file, 0)?;
    file.set_len(DATA_OFFSET)?;
    let mut page = Buffer::zeroed(PAGE);
    let mut fields = &mut page[..];
    fields.put_slice(MAGIC);
    fields.put_u32(VERSION);
    fields.put_u64(id);
    seal(&mut page);
    file.write_all_at(&page, 0)
}

/// `None` if the file is empty, damaged, or of a later format.
pub fn read_log(file: &File, capacity_bytes: u64) -> io::Result<Option<UndoLog>> {
    let length = file.metadata()?.len();
    if length < DATA_OFFSET {
        return Ok(None);
    }
    let page = read(file, 0, PAGE)?;
    let Some(mut fields) = unseal(&page).and_then(|page| page.strip_prefix(MAGIC)) else { return Ok(None) };
    if fields.get_u32() != VERSION {
        return Ok(None);
    }
    let pages = (capacity_bytes / PIECE_BYTES).div_ceil(MARKS_PER_PAGE) as usize;
    let marked = Pieces::from_bits(read(file, MARKS_OFFSET, pages * PAGE)?.to_vec());
    let end = marked.iter().last().map_or(DATA_OFFSET, |last| offset_of_piece(last + 1));
    let is_whole = end <= length.min(DATA_OFFSET + capacity_bytes);
    Ok(is_whole.then(|| UndoLog { id: fields.get_u64(), marked }))
}

/// Only one thread may change the marks of a file.
pub fn mark(marks: &File, pieces: impl Iterator<Item = u64>) -> io::Result<()> {
    let mut pages: BTreeMap<u64, Vec<u64>> = BTreeMap::new();
    for piece in pieces {
        pages.entry(piece / MARKS_PER_PAGE).or_default().push(piece % MARKS_PER_PAGE);
    }
    for (number, added) in pages {
        let mut page = read_page(marks, number)?;
        added.into_iter().for_each(|piece| page.insert(piece));
        marks.write_all_at(&Buffer::copy_of(page.bits()), MARKS_OFFSET + number * BLOCK_BYTES)?;
    }
    Ok(())
}

pub fn is_marked(marks: &File, piece: u64) -> io::Result<bool> {
    Ok(read_page(marks, piece / MARKS_PER_PAGE)?.contains(piece % MARKS_PER_PAGE))
}

fn read_page(marks: &File, number: u64) -> io::Result<Pieces> {
    Ok(Pieces::from_bits(read(marks, MARKS_OFFSET + number * BLOCK_BYTES, PAGE)?.to_vec()))
}

/// A side file leaves the host's reserve free, as an image does.
pub fn check_space(file: &File, bytes: u64) -> io::Result<()> {
    if host::beyond_reserve(&rustix::fs::fstatvfs(file)?) > bytes {
        return Ok(());
    }
    Err(io::Error::new(io::ErrorKind::StorageFull, "the disk with the image has no space beyond its reserve"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const CAPACITY: u64 = 4 << 30;
    /// Format 1. These bytes never change. Zeros fill the page up to its checksum.
    const LOG_1: &[u8] = b"holdfast undo log\n\0\0\0\x01\0\0\0\0\0\0\0\x07";
    const LOG_1_CHECKSUM: &[u8] = b"\x1f\x6b\x06\x2e";

    fn log_with(pieces: &[u64]) -> File {
        let file = tempfile::tempfile_in("/var/tmp").unwrap();
        begin_log(&file, 7).unwrap();
        file.set_len(DATA_OFFSET + CAPACITY).unwrap();
        mark(&file, pieces.iter().copied()).unwrap();
        file
    }

    #[test]
    fn format_1_is_read_and_written() {
        let file = log_with(&[0, 9, 40_000]);
        let page = read(&file, 0, PAGE).unwrap();
        assert_eq!(page[PAGE - 4..], *LOG_1_CHECKSUM);
        assert_eq!(page[..PAGE - 4], [LOG_1, &[0; PAGE - LOG_1.len() - 4]].concat());
        let marks = read(&file, 1 << 20, 2 * PAGE).unwrap();
        assert_eq!([marks[0], marks[1], marks[5_000]], [1, 2, 1]);
        assert_eq!(offset_of_piece(9), (8 << 20) + 9 * 65_536);

        let log = read_log(&file, CAPACITY).unwrap().unwrap();
        assert_eq!((log.id, Vec::from_iter(log.marked.iter())), (7, vec![0, 9, 40_000]));
    }

    #[test]
    fn a_damaged_or_truncated_log_is_ignored() {
        for length in [0, 4_096, offset_of_piece(9)] {
            let file = log_with(&[9]);
            file.set_len(length).unwrap();
            assert_eq!(read_log(&file, CAPACITY).unwrap(), None, "{length} bytes");
        }
        let file = log_with(&[9]);
        file.write_all_at(b"torn", 512).unwrap();
        assert_eq!(read_log(&file, CAPACITY).unwrap(), None);
    }
}
