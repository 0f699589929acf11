//! Tests the image file: its format, and what a power failure or a truncation leaves of it.

use super::*;
use std::path::PathBuf;

const STAMP: Option<Stamp> = Some(Stamp { generation: Generation(5), number: 9 });
const UNUSED: Option<Stamp> = Some(Stamp::ZEROS);

/// Format 1. These bytes never change. Zeros fill the label's page up to its checksum.
const LABEL_1: &[u8] = b"holdfast volume\n\0\0\0\x01\
    \x01\0\0\0\0\0\0\0\x05\0\0\0\0\0\0\0\x06\x01\
    \0\0\0\0\0\0\0\x07\0\0\0\0\0\0\0\x08\0\0\0\0\0\0\0\x04\0\0\0\0\0\0\0\x03";
const LABEL_1_CHECKSUM: &[u8] = b"\x3b\x5e\xc1\x61";
const STAMP_1: &[u8] = b"\x01\0\0\0\0\0\0\0\x05\0\0\0\0\0\0\0\x09\0\0\0\0\0\0\0\0\0\0\0\x00\x83\x66\x55";

/// The file of an image that is closed.
struct Stored {
    path: PathBuf,
    _directory: tempfile::TempDir,
}

impl Stored {
    fn with_regions(regions: u64) -> Self {
        // /tmp may be a tmpfs without direct I/O.
        let directory = tempfile::tempdir_in("/var/tmp").unwrap();
        let path = directory.path().join("db.img");
        Image::create(&path, 7, Content::Inconsistent, regions * REGION_BYTES).unwrap();
        Self { path, _directory: directory }
    }

    /// The child of another test has a closed image, and thus its lock, until it executes its program.
    fn open_once_unlocked(&self) -> Result<Image, Error> {
        let mut opened = None;
        holdfast_wait::until("the image is unlocked", || {
            !matches!(opened.insert(Image::open(&self.path)), Err(Error::LockedImage(_)))
        });
        opened.unwrap()
    }

    fn open(&self) -> Image {
        self.open_once_unlocked().unwrap()
    }

    fn error(&self) -> Error {
        self.open_once_unlocked().unwrap_err()
    }

    fn overwrite(&self, offset: u64, bytes: &[u8]) {
        File::options().write(true).open(&self.path).unwrap().write_all_at(bytes, offset).unwrap();
    }

    fn truncate(&self, length: u64) {
        File::options().write(true).open(&self.path).unwrap().set_len(length).unwrap();
    }
}

fn header(generation: u64) -> Header {
    let generation = Generation(generation);
    Header { oldest_accepted: generation, ..Header::new(Content::Consistent(generation)) }
}

#[test]
fn format_1_is_read_and_written() {
    let page = [LABEL_1, &[0; PAGE - LABEL_1.len() - 4], LABEL_1_CHECKSUM].concat();
    let stored = Stored::with_regions(1);
    stored.truncate(40 << 20);
    stored.overwrite(4_096, &page);
    stored.overwrite((1 << 20) + 32, STAMP_1);

    let image = stored.open();
    let header = Header { oldest_accepted: Generation(6), had_io_error: true, ..header(5) };
    assert_eq!(
        image.label,
        Label { system: 7, copy: CopyId(8), header, led: Generation(4), sequence: 3, behind_since: None }
    );
    assert_eq!(image.stamps().unwrap(), [UNUSED, STAMP]);
    assert_eq!((DATA_OFFSET, image.capacity_bytes), (8 << 20, 32 << 20));
    assert_eq!(encode_label(&image.label).to_vec(), page);
    assert_eq!(encode_stamp(STAMP), STAMP_1);
}

#[test]
fn a_label_ends_with_the_age_of_the_data_and_the_undo_log() {
    const END_1: &[u8] = b"\0\0\0\0\0\0\0\x0a\x01\0\0\0\0\0\0\0\x0b\0\0\0\0\0\0\0\x0c";
    let stored = Stored::with_regions(1);
    let mut image = stored.open();
    image.label.behind_since = Some(WallTime(10));
    let undo = Some(Undo { id: 11, generation: Generation(12) });
    image.set_header(Header { undo, ..Header::new(Content::Inconsistent) }).unwrap();
    assert!(encode_label(&image.label)[LABEL_1.len()..].starts_with(END_1));
    assert_eq!(Label::of(&stored.path).unwrap(), image.label);
}

#[test]
fn the_age_of_the_data_outlasts_later_labels_and_a_crash() {
    let stored = Stored::with_regions(1);
    let age_after_restart = || {
        let mut image = stored.open();
        image.infer_age().unwrap();
        image.set_header(image.label.header).unwrap();
        image.behind_since()
    };
    assert_eq!(age_after_restart(), None, "it has never had data");

    let mut image = stored.open();
    image.set_current(true);
    image.set_header(header(5)).unwrap();
    image.file.set_modified(std::time::UNIX_EPOCH + std::time::Duration::from_secs(60)).unwrap();
    drop(image);
    assert_eq!([age_after_restart(), age_after_restart()], [Some(WallTime(60_000)); 2]);
}

#[test]
fn a_torn_label_leaves_the_previous_header() {
    for (newest, offset) in [(2, BLOCK_BYTES), (3, 0)] {
        let stored = Stored::with_regions(1);
        for generation in 1..=newest {
            stored.open().set_header(header(generation)).unwrap();
        }
        assert_eq!(stored.open().label.header, header(newest));
        stored.overwrite(offset + 512, b"torn");
        assert_eq!(stored.open().label.header, header(newest - 1));
    }
}

#[test]
fn an_image_without_a_valid_label_is_damaged() {
    let stored = Stored::with_regions(1);
    stored.overwrite(BLOCK_BYTES + 512, b"torn");
    assert!(matches!(stored.error(), Error::DamagedImage(_)));
}

#[test]
fn a_torn_stamp_makes_only_its_region_dirty() {
    let stored = Stored::with_regions(3);
    stored.open().set_stamp(0, STAMP).unwrap();
    stored.open().set_stamp(1, STAMP).unwrap();
    for region in [1, 3] {
        stored.overwrite(STAMPS_OFFSET + region * STAMP_BYTES as u64 + 4, b"torn");
    }
    assert_eq!(stored.open().stamps().unwrap(), [STAMP, None, UNUSED]);
}

#[test]
fn a_truncated_image_is_damaged_unless_it_has_lost_only_unused_regions() {
    for stamp in [STAMP, None] {
        let stored = Stored::with_regions(3);
        stored.open().set_stamp(1, stamp).unwrap();
        stored.truncate(DATA_OFFSET + 2 * REGION_BYTES);
        assert_eq!(stored.open().capacity_bytes, 2 * REGION_BYTES);
        for length in [DATA_OFFSET + 2 * REGION_BYTES - 1, DATA_OFFSET, 0] {
            stored.truncate(length);
            assert!(matches!(stored.error(), Error::DamagedImage(_)), "{length} bytes");
        }
    }
}

#[test]
fn a_label_of_a_newer_version_is_refused_although_the_other_label_is_readable() {
    let stored = Stored::with_regions(1);
    let mut page = encode_label(&stored.open().label);
    page[MAGIC.len()..][..4].copy_from_slice(&(VERSION + 1).to_be_bytes());
    seal(&mut page);
    stored.overwrite(0, &page);
    assert!(matches!(stored.error(), Error::NewerImage(_)));
}

#[test]
fn an_image_is_locked_until_its_last_descriptor_is_closed() {
    let stored = Stored::with_regions(1);
    let inherited = stored.open().file.try_clone().unwrap();
    assert!(matches!(Image::open(&stored.path), Err(Error::LockedImage(_))));
    drop(inherited);
    stored.open();
}

#[test]
fn an_existing_image_is_not_created_again() {
    let stored = Stored::with_regions(1);
    let label = stored.open().label;
    Image::create(&stored.path, 8, Content::Inconsistent, REGION_BYTES).unwrap_err();
    assert_eq!(stored.open().label, label);
}

#[test]
fn an_image_grows_by_allocated_regions_and_never_shrinks() {
    let stored = Stored::with_regions(1);
    stored.open().set_stamp(0, STAMP).unwrap();
    stored.overwrite(DATA_OFFSET, b"data");
    assert_eq!(allocate(&stored.open().file, &stored.path, REGION_BYTES + 1).unwrap(), 2 * REGION_BYTES);
    allocate(&stored.open().file, &stored.path, REGION_BYTES).unwrap();

    let image = stored.open();
    assert_eq!(image.stamps().unwrap(), [STAMP, UNUSED]);
    assert!(image.file.metadata().unwrap().blocks() * 512 >= 2 * REGION_BYTES, "the image is sparse");
    assert!(read(&image.file, DATA_OFFSET, PAGE).unwrap().starts_with(b"data"));
}
