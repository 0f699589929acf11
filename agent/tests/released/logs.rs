//! Stored logs give the same ledger after each entry as in the build that wrote them.

use crate::released_file;
use cluster_core::{
    database::volume::Volume,
    ids::{LogId, NodeId, RequestId},
    ledger::{Body, Command, Concern, Examination, HostObservation, Ledger, Reply},
};
use holdfast_ledger_file::codec;
use std::fs;

/// An entry of a file, with the hash of the encoded ledger after it.
struct Entry<'f> {
    command: &'f [u8],
    ledger_hash: u64,
}

/// FNV-1a.
fn hash(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3)
    })
}

fn scripts(mut file: &[u8]) -> Vec<Vec<Entry<'_>>> {
    let mut scripts: Vec<Vec<Entry<'_>>> = Vec::new();
    while let Some(length) = file.split_off(..4) {
        let length = u32::from_le_bytes(length.try_into().unwrap());
        if length == 0 {
            scripts.push(Vec::new());
            continue;
        }
        let command = file.split_off(..length as usize).unwrap();
        let ledger_hash = u64::from_le_bytes(file.split_off(..8).unwrap().try_into().unwrap());
        scripts.last_mut().unwrap().push(Entry { command, ledger_hash });
    }
    scripts
}

fn apply(ledger: &mut Ledger, command: &Command) -> Reply {
    ledger
        .apply(LogId { term: ledger.applied.term.max(1), index: ledger.applied.index + 1 }, command)
        .unwrap()
}

#[test]
fn released_logs_give_the_same_ledger_after_each_entry() {
    let files = [
        ("log.bin", 0x039f_b21e_7c7f_eefd),
        ("log-3.bin", 0x07ab_6a53_e0f6_dc9e),
        ("log-4.bin", 0x08f1_ce46_28b9_3786),
        ("log-5.bin", 0x6314_7095_12fb_8097),
    ];
    for (name, file_hash) in files {
        let file = fs::read(released_file(name)).unwrap();
        assert_eq!(hash(&file), file_hash, "{name} is released, and never changes");
        for script in scripts(&file) {
            let mut ledger = Ledger::new();
            for entry in script {
                let command = codec::decode_command(entry.command).unwrap();
                let reply = apply(&mut ledger, &command);
                let (found, index) = (hash(&codec::encode_ledger(&ledger)), ledger.applied.index);
                assert_eq!(
                    found, entry.ledger_hash,
                    "entry {index} of {name}: {:?} -> {reply:?}",
                    command.body
                );
            }
        }
    }
}

/// Agents of 0.4 read these kinds of entries during an upgrade. Earlier files have texts without ids.
#[test]
fn entries_are_written_as_they_were_released() {
    for name in ["log-4.bin", "log-5.bin"] {
        let file = fs::read(released_file(name)).unwrap();
        for entry in scripts(&file).iter().flatten() {
            let command = codec::decode_command(entry.command).unwrap();
            assert!(
                codec::encode_command(&command) == entry.command,
                "a new field needs a level: {command:?}"
            );
        }
    }
}

/// What feature level 6 adds. The script continues the ledger in `ledger-5.saved`.
fn bodies_of_level_6(node: NodeId) -> Vec<Body> {
    let found = |concern, text: &str| Examination {
        observations: [("app".to_owned(), vec![HostObservation { concern, text: text.into() }])].into(),
        ..Examination::default()
    };
    let concerns = [Concern::OnlyDatabase, Concern::FailedRun, Concern::ChangedData, Concern::UnchangedData];
    let examined = concerns.map(|concern| Body::HostExamined { node, found: found(concern, "7") });
    [Body::LevelRaised].into_iter().chain(examined).collect()
}

#[test]
fn a_log_of_level_6_gives_the_same_ledger_after_each_entry() {
    let saved = holdfast_ledger_file::decode(&fs::read(released_file("ledger-5.saved")).unwrap()).unwrap();
    let (mut file, mut ledger) = (vec![0; 4], saved.ledger);
    for body in bodies_of_level_6(*ledger.nodes.keys().next().unwrap()) {
        let (actor, proposed_at) = ("local".to_owned(), ledger.clock);
        let command =
            Command { level: 6, actor, request: RequestId(0), proposed_at, caller: None, content: 0, body };
        let reply = apply(&mut ledger, &command);
        assert!(!matches!(reply, Reply::Rejected(_)), "{:?}: {reply:?}", command.body);
        let bytes = codec::encode_command(&command);
        file.extend(u32::try_from(bytes.len()).unwrap().to_le_bytes());
        file.extend(bytes);
        file.extend(hash(&codec::encode_ledger(&ledger)).to_le_bytes());
    }
    assert!(Volume::of_service(&ledger, "app").unwrap().has_served());
    if std::env::var_os("UPDATE_LEVEL_6").is_some() {
        fs::write(released_file("log-6.bin"), &file).unwrap();
    }
    assert!(file == fs::read(released_file("log-6.bin")).unwrap(), "the encoding or a rule has changed");
}
