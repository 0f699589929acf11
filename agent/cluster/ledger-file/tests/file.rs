//! The format of saved ledgers. `saved.ledger` was written once and must stay readable.

#![allow(clippy::unwrap_used, reason = "a test that can't go on fails")]

use cluster_core::{
    ids::{ClusterId, LogId, NodeId, RequestId},
    ledger::{Body, Command, FEATURE_LEVEL, Kind, Ledger, Settings, WorkloadSpec},
    time::WallTime,
};
use holdfast_ledger_file::{FORMAT, LedgerFileError, decode, divide, encode, is_saved_ledger};

const SAVED: &[u8] = include_bytes!("saved.ledger");

fn ledger(workloads: usize) -> Ledger {
    ledger_of_level(FEATURE_LEVEL, workloads)
}

fn ledger_of_level(level: u16, workloads: usize) -> Ledger {
    let mut ledger = Ledger::new();
    let settings = Settings { voters: 1, ..Settings::default() };
    let founded = Body::Founded { cluster: ClusterId(7), name: "shop".to_owned(), settings };
    let spec = |number| WorkloadSpec::new(&format!("web-{number}"), Kind::Singleton, &["/bin/sleep", "1"]);
    let specs = (0..workloads).map(spec).collect();
    let applied = Body::WorkloadsApplied { specs, if_version: None };
    for body in [founded, Body::LeaderElected { node: NodeId(1) }, applied] {
        let at = LogId { term: 1, index: ledger.applied.index + 1 };
        let (request, proposed_at) = (RequestId(0), WallTime(1_795_563_485_000));
        let command =
            Command { level, actor: "anna".to_owned(), request, proposed_at, caller: None, content: 0, body };
        ledger.apply(at, &command).unwrap();
    }
    ledger
}

#[test]
fn a_saved_ledger_reads_back() {
    let ledger = ledger(3);
    let file = encode(&ledger, WallTime(9));
    assert!(is_saved_ledger(&file));
    let saved = decode(&file).unwrap();
    assert_eq!((saved.ledger, saved.saved_at), (ledger, WallTime(9)));
}

#[test]
fn the_file_of_format_1_stays_readable() {
    let saved = decode(SAVED).unwrap();
    assert_eq!((saved.saved_at, saved.version.as_str()), (WallTime(1_795_563_500_000), "0.1.0"));
    assert_eq!(saved.ledger, ledger_of_level(2, 2));
}

#[test]
fn each_flipped_bit_and_each_cut_is_an_error() {
    for bit in 0..SAVED.len() * 8 {
        let mut bad = SAVED.to_vec();
        bad[bit / 8] ^= 1 << (bit % 8);
        assert!(decode(&bad).is_err(), "bit {bit}");
    }
    for length in 0..SAVED.len() {
        assert!(decode(&SAVED[..length]).is_err(), "cut to {length}");
    }
}

#[test]
fn errors_name_what_is_wrong() {
    assert_eq!(decode(b"[workload.web]"), Err(LedgerFileError::Foreign));
    assert_eq!(decode(b""), Err(LedgerFileError::Foreign));
    let newer = String::from_utf8_lossy(&SAVED[..40]).replacen("ledger 1", "ledger 2", 1);
    assert_eq!(decode(newer.as_bytes()), Err(LedgerFileError::NewerFormat { found: FORMAT + 1 }));
    assert!(matches!(decode(&SAVED[..SAVED.len() - 1]), Err(LedgerFileError::Damaged(_))));

    let newer = Ledger { level: FEATURE_LEVEL + 1, ..ledger(1) };
    let error = decode(&encode(&newer, WallTime(9))).unwrap_err();
    assert!(matches!(&error, LedgerFileError::NewerLedger { level, .. } if *level == FEATURE_LEVEL + 1));
    assert!(error.to_string().contains("install a newer version"), "{error}");
}

#[test]
fn content_is_divided_into_parts_that_fit() {
    let (_, content) = ledger(500).into_saved(WallTime(1), WallTime(2));
    let parts = divide(content.clone(), 50_000);
    assert!(parts.len() > 3, "{} parts", parts.len());
    assert!(parts.iter().all(|part| part.workloads.len() < 400));
    let mut whole = cluster_core::ledger::SavedContent::default();
    parts.into_iter().for_each(|part| whole.add(part));
    assert_eq!(whole, content);
}

/// Writes a sample of the current format to `target/tmp`. For a new format, copy it beside `saved.ledger` under a new name.
#[test]
#[ignore = "writes target/tmp/saved.ledger, as a sample for a new format"]
fn write_saved_ledger() {
    let path = concat!(env!("CARGO_TARGET_TMPDIR"), "/saved.ledger");
    std::fs::write(path, encode(&ledger(2), WallTime(1_795_563_500_000))).unwrap();
    assert_eq!(decode(&std::fs::read(path).unwrap()).unwrap().ledger, ledger(2));
}
