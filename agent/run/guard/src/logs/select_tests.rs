//! Tests where each selection begins, and what it reports as left out.

use super::*;
use crate::{
    logs::{Writer, segment_path},
    spec::{LogLimits, OutputSource},
};
use proptest::prelude::*;
use std::{
    fs,
    time::{Duration, UNIX_EPOCH},
};

const ALL: Selection = Selection::Lines { count: None, since: None };

const fn lines(count: u64) -> Selection {
    Selection::Lines { count: Some(count), since: None }
}

const fn since(ms: u64) -> Selection {
    Selection::Lines { count: None, since: Some(WallTime(ms)) }
}

fn written(segment_bytes: u64, text: &str) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let mut writer = Writer::open(dir.path(), LogLimits { segment_bytes, segments: 2 }).unwrap();
    writer.write(text.as_bytes()).unwrap();
    dir
}

fn shown(dir: &Path, selection: Selection) -> (String, Selected) {
    let selected = select(dir, None, selection).unwrap();
    let bytes = read(dir, From::Offset(selected.range.start), usize::MAX).unwrap().bytes;
    (String::from_utf8(bytes).unwrap(), selected)
}

proptest! {
    #[test]
    fn the_newest_lines_are_those_of_tail(text in "[ab\n]{0,60}", count in 0..12usize) {
        let dir = written(32, &text);
        let all: Vec<&str> = text.split_inclusive('\n').collect();
        let (found, selected) = shown(dir.path(), lines(count as u64));
        prop_assert_eq!(&found, &all[all.len().saturating_sub(count)..].concat());
        prop_assert_eq!(selected.omitted_bytes, (text.len() - found.len()) as u64);
        prop_assert!(!selected.dropped);
    }

    #[test]
    fn output_begins_with_a_line(text in "([ab]{0,9}\n){0,30}", bytes in 1..99u64, count in 1..30u64) {
        let dir = written(32, &text);
        for selection in [Selection::LinesWithin(bytes), lines(count), ALL] {
            let (found, selected) = shown(dir.path(), selection);
            let before = text.strip_suffix(&found).unwrap();
            prop_assert!(before.is_empty() || before.ends_with('\n'), "{selection:?}");
            prop_assert_eq!(found.is_empty(), text.is_empty());
            prop_assert_eq!(before.is_empty(), selected.omitted_bytes == 0 && !selected.dropped);
        }
    }
}

#[test]
fn lines_may_be_longer_than_a_block_and_than_the_limit() {
    let long = format!("{}\n", "x".repeat(3 * BLOCK_BYTES));
    let dir = written(1 << 20, &format!("one\n{long}{long}"));
    assert_eq!(shown(dir.path(), Selection::LinesWithin(10)).0, long);
    assert_eq!(shown(dir.path(), lines(2)).1.omitted_bytes, 4);
    assert_eq!(shown(dir.path(), Selection::Bytes(3)).0, "xx\n");
}

#[test]
fn a_follower_gets_all_of_an_unfinished_line() {
    let dir = written(32, "one\ntw");
    let (found, selected) = shown(dir.path(), lines(0));
    assert_eq!((found.as_str(), selected.follow_from), ("", 4));
}

#[test]
fn output_of_an_earlier_workload_is_neither_shown_nor_missed() {
    let dir = written(8, "");
    let mut writer = Writer::open(dir.path(), LogLimits { segment_bytes: 8, segments: 2 }).unwrap();
    for (created_at, text) in [(1, "a long and unfinished line"), (2, "new\n")] {
        writer.begin(OutputSource { created_at: WallTime(created_at), in_journal: false }).unwrap();
        writer.write(text.as_bytes()).unwrap();
    }
    let of = |created_at| select(dir.path(), Some(WallTime(created_at)), ALL).unwrap();
    assert_eq!(of(2), Selected { range: 26..30, follow_from: 26, ..Selected::default() });
    assert_eq!(of(3), Selected { range: 30..30, follow_from: 30, ..Selected::default() });
}

#[test]
fn a_time_selects_whole_lines() {
    let dir = tempfile::tempdir().unwrap();
    let mut writer = Writer::open(dir.path(), LogLimits::default()).unwrap();
    for (at, text) in [(10_000, "one\n"), (20_000, "two\nth"), (30_000, "ree\n"), (30_400, "four\n")] {
        writer.write_at(text.as_bytes(), WallTime(at)).unwrap();
    }
    for (at, text) in [
        (0, "one\ntwo\nthree\nfour\n"),
        (10_001, "two\nthree\nfour\n"),
        (25_000, "three\nfour\n"),
        (30_200, "three\nfour\n"),
        (u64::MAX, ""),
    ] {
        let (found, selected) = shown(dir.path(), since(at));
        assert_eq!((found.as_str(), selected.begins_early), (text, false), "{at}");
    }
    let both = |count| Selection::Lines { count: Some(count), since: Some(WallTime(25_000)) };
    assert_eq!(shown(dir.path(), both(1)).0, "four\n");
    assert_eq!(shown(dir.path(), both(3)).0, "three\nfour\n");
}

#[test]
fn output_without_times_is_selected_by_its_files() {
    let dir = tempfile::tempdir().unwrap();
    for (start, text, seconds) in [(0, "one\ntw", 10), (6, "o\nthree\n", 20)] {
        let path = segment_path(dir.path(), start);
        fs::write(&path, text).unwrap();
        fs::File::open(path).unwrap().set_modified(UNIX_EPOCH + Duration::from_secs(seconds)).unwrap();
    }
    let found = |at| {
        let (found, selected) = shown(dir.path(), since(at));
        (found, selected.begins_early)
    };
    assert_eq!(found(15_000), ("two\nthree\n".to_owned(), true));
    assert_eq!(found(25_000), (String::new(), false));
    Writer::open(dir.path(), LogLimits::default()).unwrap().write_at(b"four\n", WallTime(30_000)).unwrap();
    assert_eq!(found(25_000), ("four\n".to_owned(), false));
    assert_eq!(found(15_000), ("two\nthree\nfour\n".to_owned(), true));
}
