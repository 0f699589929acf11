//! Tests of the log file in a real directory: what is read back, and the error for each kind of damage.

use super::{
    log::{FORMAT_MARK, LogFile, Recovered},
    log_format::MARKS,
};
use crate::storage::log_format::Write;
use holdfast_common::StorageError;
use std::path::Path;

fn append(first: u64, bodies: &[&[u8]]) -> Write {
    Write::Append { first, entries: bodies.iter().map(|b| b.to_vec()).collect() }
}

async fn filled(path: &Path) {
    let (log, recovered) = LogFile::open(path, false).unwrap();
    assert_eq!(recovered, Recovered::default());
    log.write(Write::Vote(b"vote 1".to_vec())).await.unwrap();
    log.write(append(0, &[b"a", b"b", b"c", b"d"])).await.unwrap();
    log.write(Write::TruncateFrom(3)).await.unwrap();
    log.write(append(3, &[b"D", b"E"])).await.unwrap();
    log.write(Write::Purge { upto: 1, mark: b"upto 1".to_vec() }).await.unwrap();
    log.write(Write::Vote(b"vote 2".to_vec())).await.unwrap();
    log.note_committed(b"3".to_vec());
    log.close().await;
    assert!(matches!(log.write(Write::TruncateFrom(0)).await, Err(StorageError::Closed { .. })));
}

#[tokio::test]
async fn everything_written_is_read_back() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("log.redb");
    filled(&path).await;
    let (log, recovered) = LogFile::open(&path, true).unwrap();
    let want = Recovered {
        vote: Some(b"vote 2".to_vec()),
        committed: Some(b"3".to_vec()),
        purged: Some(b"upto 1".to_vec()),
        entries: vec![(2, b"c".to_vec()), (3, b"D".to_vec()), (4, b"E".to_vec())],
    };
    assert_eq!(recovered, want);
    log.close().await;
}

#[tokio::test]
async fn a_file_that_must_be_there_is_not_made_anew() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("log.redb");
    let error = LogFile::open(&path, true).err().unwrap();
    assert!(error.to_string().contains("must not vote"), "{error}");
    assert!(!path.exists());
}

#[tokio::test]
async fn a_second_opener_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("log.redb");
    let (log, _) = LogFile::open(&path, false).unwrap();
    assert!(matches!(LogFile::open(&path, false), Err(StorageError::InUse { .. })));
    log.close().await;
}

#[tokio::test]
async fn a_newer_format_asks_for_a_newer_program() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("log.redb");
    filled(&path).await;
    let db = redb::Database::open(&path).unwrap();
    let txn = db.begin_write().unwrap();
    txn.open_table(MARKS).unwrap().insert(FORMAT_MARK, 2_u32.to_le_bytes().as_slice()).unwrap();
    txn.commit().unwrap();
    drop(db);
    assert!(matches!(LogFile::open(&path, false), Err(StorageError::TooNew { found: 2, .. })));
}

/// Whichever byte is changed, the file is either refused by an error that names it, or holds exactly what was written.
#[tokio::test]
async fn a_changed_byte_is_refused_or_harmless() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("log.redb");
    filled(&path).await;
    let (log, want) = LogFile::open(&path, true).unwrap();
    log.close().await;
    let good = std::fs::read(&path).unwrap();
    let used: Vec<usize> = (0..good.len()).filter(|at| good[*at] != 0).collect();
    let mut refused = 0;
    for at in used.iter().step_by(used.len() / 150 + 1) {
        let mut bad = good.clone();
        bad[*at] ^= 0x41;
        std::fs::write(&path, &bad).unwrap();
        match LogFile::open(&path, true) {
            Ok((log, recovered)) => {
                assert_eq!(recovered, want, "byte {at}");
                log.close().await;
            }
            Err(error) => {
                assert!(error.to_string().contains("log.redb"), "{error}");
                refused += 1;
            }
        }
    }
    assert!(refused > 10, "only {refused} changes were refused");

    for len in [0, 1, 100, 4_096, good.len() / 2] {
        std::fs::write(&path, &good[..len]).unwrap();
        assert!(LogFile::open(&path, true).is_err(), "cut to {len}");
    }
}

/// As after `kill -9`: the file wasn't closed, and redb decides between its two newest commits.
#[tokio::test]
async fn a_changed_byte_after_a_crash_is_refused_or_harmless() {
    let dir = tempfile::tempdir().unwrap();
    let (open, path) = (dir.path().join("open.redb"), dir.path().join("log.redb"));
    filled(&open).await;
    let (log, _) = LogFile::open(&open, true).unwrap();
    log.write(append(5, &[b"F"])).await.unwrap();
    log.write(Write::Vote(b"vote 3".to_vec())).await.unwrap();
    let crashed = std::fs::read(&open).unwrap();
    log.close().await;
    std::fs::write(&path, &crashed).unwrap();
    let (log, want) = LogFile::open(&path, true).unwrap();
    log.close().await;
    assert_eq!((want.vote.as_deref(), want.entries.len()), (Some(&b"vote 3"[..]), 4));
    let used: Vec<usize> = (0..crashed.len()).filter(|at| crashed[*at] != 0).collect();
    for at in used.iter().step_by(used.len() / 400 + 1) {
        let mut bad = crashed.clone();
        bad[*at] ^= 0x41;
        std::fs::write(&path, &bad).unwrap();
        if let Ok((log, recovered)) = LogFile::open(&path, true) {
            assert_eq!(recovered, want, "byte {at}");
            log.close().await;
        }
    }
}
