//! Tests of the deadline page: reuse, replacement, damage, and reads during writes.

use super::*;

const EPOCH: LeaseEpoch = LeaseEpoch(3);
const BOOT: BootId = BootId(9);

fn at(ms: u64) -> Clocks {
    Clocks { boot: Instant::from_millis(ms), raw: Instant::from_millis(ms) }
}

#[test]
fn a_page_is_reused_and_its_deadline_never_decreases() {
    let dir = tempfile::tempdir().unwrap();
    let page = DeadlinePage::create_or_open(dir.path(), EPOCH, BOOT).unwrap();
    let reader = PageReader::open(dir.path(), EPOCH).unwrap();
    assert_eq!(reader.read().unwrap().deadline, Clocks::default());
    page.extend(at(500));
    page.extend(at(400));
    page.extend(Clocks { boot: at(900).boot, raw: at(450).raw });
    drop(page);
    let page = DeadlinePage::create_or_open(dir.path(), EPOCH, BOOT).unwrap();
    assert_eq!(page.deadline(), at(500));
    page.extend(at(450));
    assert_eq!(reader.read().unwrap().deadline, at(500));
    page.extend(at(600));
    assert_eq!(reader.read().unwrap().deadline, at(600));
    let second_writer = DeadlinePage::create_or_open(dir.path(), EPOCH, BOOT).unwrap();
    page.revoke();
    page.extend(at(700));
    second_writer.extend(at(800));
    assert_eq!(reader.read().unwrap().deadline, at(600));
    assert!(reader.read().unwrap().revoked);
}

#[test]
fn another_boots_page_is_replaced_and_removed() {
    let dir = tempfile::tempdir().unwrap();
    DeadlinePage::create_or_open(dir.path(), EPOCH, BootId(1)).unwrap().extend(at(500));
    let old = PageReader::open(dir.path(), EPOCH).unwrap();
    let page = DeadlinePage::create_or_open(dir.path(), EPOCH, BOOT).unwrap();
    page.extend(at(900));
    assert_eq!(old.read().unwrap().deadline, at(500));
    remove_stale(dir.path(), BOOT).unwrap();
    assert!(path(dir.path(), EPOCH).exists());
    remove_stale(dir.path(), BootId(2)).unwrap();
    assert!(!path(dir.path(), EPOCH).exists());
    std::os::unix::fs::symlink("/nonexistent/page", path(dir.path(), EPOCH)).unwrap();
    remove_stale(dir.path(), BOOT).unwrap();
    assert!(fs::symlink_metadata(path(dir.path(), EPOCH)).is_err(), "its target is gone");
}

#[test]
fn a_new_page_is_in_memory() {
    let dir = tempfile::tempdir().unwrap();
    let _page = DeadlinePage::create_or_open(dir.path(), EPOCH, BOOT).unwrap();
    let target = fs::read_link(path(dir.path(), EPOCH)).expect("this machine has a /dev/shm");
    assert!(memory::places().any(|place| target.starts_with(place)), "{target:?}");
}

#[test]
fn the_next_keeper_extends_a_page_on_disk_for_the_guards_that_have_it_mapped() {
    let dir = tempfile::tempdir().unwrap();
    let content = Content { boot: BOOT, epoch: EPOCH, deadline: at(500), revoked: false };
    drop(DeadlinePage::on_disk(&path(dir.path(), EPOCH), content).unwrap());
    let guard = PageReader::open(dir.path(), EPOCH).unwrap();
    let page = DeadlinePage::create_or_open(dir.path(), EPOCH, BOOT).unwrap();
    assert_eq!(page.deadline(), at(500), "the granted deadline is kept");
    page.extend(at(900));
    assert_eq!(guard.read().unwrap().deadline, at(900));
}

#[test]
fn storage_is_allocated_before_a_page_is_mapped() {
    let dir = tempfile::tempdir().unwrap();
    let made = fs::File::options().read(true).write(true).create_new(true).open(dir.path().join("page"));
    let made = made.unwrap();
    allocate(&made).unwrap();
    let blocks = std::os::unix::fs::MetadataExt::blocks(&made.metadata().unwrap());
    assert!(blocks * 512 >= PAGE_BYTES as u64, "a hole: {blocks} blocks");
}

#[test]
fn damage_in_any_word_is_detected() {
    let dir = tempfile::tempdir().unwrap();
    let page = DeadlinePage::create_or_open(dir.path(), EPOCH, BOOT).unwrap();
    page.extend(at(500));
    let reader = PageReader::open(dir.path(), EPOCH).unwrap();
    for word in [Word::Magic, Word::Version, Word::Boot, Word::Epoch, Word::DeadlineBoot, Word::Checksum] {
        page.mapping.word(word).fetch_xor(2, Ordering::Relaxed);
        assert!(reader.read().is_err(), "word {}", word as usize);
        page.mapping.word(word).fetch_xor(2, Ordering::Relaxed);
    }
    page.mapping.word(Word::Sequence).fetch_add(1, Ordering::Relaxed);
    assert_eq!(reader.read(), Err(ReadFault::Torn));
    page.extend(at(600));
    assert_eq!(reader.read().unwrap().deadline, at(600));
}

#[test]
fn a_reader_never_sees_a_mixture_of_two_deadlines() {
    let dir = tempfile::tempdir().unwrap();
    let page = DeadlinePage::create_or_open(dir.path(), EPOCH, BOOT).unwrap();
    let reader = PageReader::open(dir.path(), EPOCH).unwrap();
    std::thread::scope(|scope| {
        scope.spawn(|| (1..20_000).for_each(|ms| page.extend(at(ms))));
        let mut last = Clocks::default();
        while last != at(19_999) {
            // `Torn` is expected while the writer is busy. A checksum fault would mean that the sequence lock let a
            // mixture through.
            match reader.read() {
                Ok(content) => {
                    assert_eq!(content.deadline.boot, content.deadline.raw);
                    assert!(content.deadline.boot >= last.boot);
                    last = content.deadline;
                }
                Err(fault) => assert_eq!(fault, ReadFault::Torn),
            }
        }
    });
}

#[test]
fn the_length_has_a_fixed_format_and_is_ignored_if_damaged() {
    const OFFSET: u64 = 72;
    let dir = tempfile::tempdir().unwrap();
    let page = DeadlinePage::create_or_open(dir.path(), EPOCH, BOOT).unwrap();
    let reader = PageReader::open(dir.path(), EPOCH).unwrap();
    assert_eq!(reader.length(), None);
    page.allow(Duration::from_secs(8));
    page.allow(Duration::from_secs(2));
    assert_eq!(reader.length(), Some(Duration::from_secs(8)));

    let file = fs::OpenOptions::new().write(true).open(path(dir.path(), EPOCH)).unwrap();
    for (word, seconds) in
        [(0xffff_f82f_0000_07d0_u64, Some(2)), (0xffff_f82f_0000_17d0, None), (length_word(60_000), Some(8))]
    {
        file.write_all_at(&word.to_ne_bytes(), OFFSET).unwrap();
        assert_eq!(reader.length(), seconds.map(Duration::from_secs));
        assert!(reader.read().is_ok());
    }
}
