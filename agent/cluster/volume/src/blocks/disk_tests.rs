//! Tests the order of operations on a real image.

use super::*;
use crate::image::REGION_BYTES;
use cluster_core::volume::{Content, Side, Stamp};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

const BLOCK: usize = BLOCK_BYTES as usize;
const BLOCKS: u64 = REGION_BYTES / BLOCK_BYTES;
const PATIENCE: Timespec = Timespec { tv_sec: 60, tv_nsec: 0 };

fn disk() -> Disk {
    // /tmp may be a tmpfs without direct I/O. The open file outlives its directory.
    let directory = tempfile::tempdir_in("/var/tmp").unwrap();
    let image = Image::create(&directory.path().join("db.img"), 7, Content::Inconsistent, REGION_BYTES);
    Disk::new(image.unwrap(), Some(tempfile::tempfile_in(directory.path()).unwrap())).unwrap()
}

fn write(extent: Extent, byte: u8) -> Operation<Blocks> {
    let data = Buffer::copy_of(&vec![byte; extent.clone().count() * BLOCK]);
    Operation::Write(extent, data.into())
}

fn push_all(disk: &mut Disk, operations: impl IntoIterator<Item = Operation<Blocks>>) {
    operations.into_iter().for_each(|operation| disk.push(operation, Client::Protocol));
}

/// Returns all results until the disk is idle.
fn finish(disk: &mut Disk) -> Vec<Done> {
    let mut results = Vec::new();
    loop {
        results.extend(std::iter::from_fn(|| disk.advance()));
        if disk.aio.running() == 0 && disk.sides.is_idle() {
            return results;
        }
        let ready = poll(&mut [PollFd::new(disk.signal(), PollFlags::IN)], Some(&PATIENCE)).unwrap();
        assert_eq!(ready, 1, "the disk doesn't answer");
        disk.collect().unwrap();
    }
}

/// The first byte of each block that was read.
fn first_bytes(result: &Done) -> Vec<u8> {
    let Done::Operation(_, Output::Data(data)) = result else { panic!("the result has no data") };
    data.as_ref().iter().copied().step_by(BLOCK).collect()
}

#[test]
fn results_keep_the_order_of_their_operations() {
    let mut disk = disk();
    let numbers = 0..3 * aio::DEPTH as u64;
    let client = |number| Client::VerificationOf(LinkId(number));
    for number in numbers.clone() {
        let operation = match number % 16 {
            // A stamp is done at once, while earlier writes are still running.
            1 => Operation::SetStamp { region: 0, stamp: None },
            _ => write(number..number + 1, 1),
        };
        disk.push(operation, client(number));
    }
    let client_of = |result| if let Done::Operation(client, _) = result { Some(client) } else { None };
    let answered: Vec<Client> = finish(&mut disk).into_iter().filter_map(client_of).collect();
    assert_eq!(answered, numbers.map(client).collect::<Vec<_>>());
}

#[test]
fn overlapping_operations_run_one_after_the_other() {
    let mut disk = disk();
    push_all(
        &mut disk,
        [write(0..2, 1), write(2..4, 2), write(1..3, 3), Operation::Read(0..5), write(0..5, 4)],
    );
    assert!(disk.advance().is_none());
    assert_eq!(disk.aio.running(), 2, "only the first two writes are independent");
    assert_eq!(first_bytes(&finish(&mut disk)[3]), [1, 3, 3, 2, 0]);
}

#[test]
fn a_sync_reaches_the_kernel_unless_nothing_was_written() {
    fn reaches_kernel(disk: &mut Disk) -> bool {
        disk.push(Operation::Sync, Client::Protocol);
        let waits = disk.advance().is_none();
        finish(disk);
        waits
    }
    let mut disk = disk();
    assert!(reaches_kernel(&mut disk), "an earlier process may have written");
    let header = Operation::SetHeader(disk.image.label.header);
    for change in [write(0..1, 1), Operation::SetStamp { region: 0, stamp: None }, header] {
        assert!(!reaches_kernel(&mut disk));
        disk.push(change, Client::Protocol);
        finish(&mut disk);
        assert!(reaches_kernel(&mut disk));
    }
}

#[test]
fn a_read_of_the_service_sees_the_queued_writes_and_waits_for_no_others() {
    let mut disk = disk();
    push_all(&mut disk, [write(0..2, 1), Operation::Sync, write(1..3, 2), Operation::Sync, write(5..6, 3)]);
    disk.read(IoId(1), 0..4);
    assert_eq!(disk.aio.running(), 0);
    disk.read(IoId(2), 3..5);
    assert_eq!(disk.aio.running(), 1);
    let is_first_read = |result: &&Done| matches!(result, Done::Read(IoId(1), _));
    let results = finish(&mut disk);
    let Some(Done::Read(_, buffer)) = results.iter().find(is_first_read) else {
        panic!("the read has no answer");
    };
    assert_eq!(Vec::from_iter(buffer.iter().copied().step_by(BLOCK)), [1, 2, 2, 0]);
}

#[test]
fn a_read_of_the_service_gets_no_old_blocks_after_a_lost_write() {
    let mut disk = disk();
    push_all(&mut disk, [Operation::Read(BLOCKS..BLOCKS + 1), Operation::Sync, write(0..1, 1)]);
    disk.read(IoId(1), 0..1);
    assert!(matches!(finish(&mut disk)[..], [Done::Failed(_)]));
    push_all(&mut disk, [(); 4].map(|()| Operation::Sync));
    assert!(finish(&mut disk).iter().all(|result| matches!(result, Done::Operation(..))));
}

#[test]
fn the_digest_of_a_block_is_its_sha_256_except_for_zeros() {
    let mut disk = disk();
    push_all(&mut disk, [write(1..2, 1), Operation::Hash(0..2)]);
    let Some(Done::Operation(_, Output::Digests(found))) = finish(&mut disk).pop() else {
        panic!("the result has no digests");
    };
    assert_eq!(found.concat(), [&[0; 32], digest(&SHA256, &[1; BLOCK]).as_ref()].concat());
}

#[test]
fn a_failure_abandons_all_operations() {
    let mut disk = disk();
    let beyond_the_end = Operation::Read(BLOCKS..BLOCKS + 1);
    let stamp = Operation::SetStamp { region: 0, stamp: None };
    push_all(&mut disk, [beyond_the_end, write(0..1, 1), Operation::Sync, stamp, write(1..2, 2)]);
    assert!(matches!(finish(&mut disk)[..], [Done::Failed(_)]));
    assert_eq!(disk.image.stamps().unwrap(), [Some(Stamp::ZEROS)]);

    // The server still uses the disk, in order to record the error.
    disk.push(Operation::Read(1..2), Client::Protocol);
    assert_eq!(first_bytes(&finish(&mut disk)[0]), [0]);
}

#[test]
fn a_full_queue_has_no_room_until_it_is_written() {
    let mut disk = disk();
    disk.push(write(0..(QUEUED_BYTES_MAX / BLOCK) as u64, 1), Client::Protocol);
    assert!(!disk.has_room());
    finish(&mut disk);
    assert!(disk.has_room());
}

/// Saves both pieces that the blocks 15 and 16 are in, and overwrites these blocks.
fn saved_write(side: Side, byte: u8) -> [Operation<Blocks>; 2] {
    [Operation::Side(SideOperation::Save(side, 0..32)), write(15..17, byte)]
}

#[test]
fn a_rollback_restores_what_the_writes_before_the_log_have_left() {
    let mut disk = disk();
    push_all(&mut disk, [write(14..16, 1), Operation::Side(SideOperation::BeginUndo { id: 7 })]);
    push_all(&mut disk, saved_write(Side::Undo, 2));
    push_all(
        &mut disk,
        [Operation::Read(14..17), Operation::Side(SideOperation::RollBack), Operation::Read(14..17)],
    );
    let results = finish(&mut disk);
    assert_eq!([first_bytes(&results[4]), first_bytes(&results[6])], [[1, 2, 2], [1, 1, 0]]);
}

#[test]
fn a_view_that_fails_tells_its_reader_and_lets_the_write_proceed() {
    use std::{io::Read as _, os::unix::net::UnixStream};
    let mut disk = disk();
    let (reader, mut other_end) = UnixStream::pair().unwrap();
    let [saved, marks] = ["/dev/full"; 2].map(|path| File::options().write(true).open(path).unwrap());
    let files = super::super::side::ViewFiles { saved, marks, reader: reader.into() };
    disk.sides.prepare_view(&disk.image.file, files).unwrap();
    push_all(&mut disk, [Operation::Side(SideOperation::BeginView)]);
    push_all(&mut disk, saved_write(Side::View, 2));
    push_all(&mut disk, [Operation::Read(15..16)]);
    let results = finish(&mut disk);
    assert!(matches!(results[1], Done::Operation(_, Output::Abandoned)));
    assert_eq!(first_bytes(&results[3]), [2]);
    let mut heard = String::new();
    other_end.read_to_string(&mut heard).unwrap();
    assert!(heard.starts_with("\"Begun\"\n{\"Ended\":"), "{heard}");
}
