//! Entries of the log as another agent may propose them, and ledgers in snapshots and files.

use super::{Target, cluster::Cluster};
use cluster_core::{
    ids::{LogId, NodeId},
    lease::{Acknowledgements, Fact},
    ledger::{Body, Ledger},
    time::{Instant, WallTime},
};
use holdfast_api::view::ApiView;
use holdfast_ledger_file::codec;
use holdfast_node::{Identity, snapshot::ClusterSnapshot};
use std::{collections::BTreeSet, fs, path::Path};

pub const ENTRIES: Target = Target { name: "entries", run: entries, examples: stories };
pub const LEDGER: Target = Target { name: "ledger", run: ledger, examples: ledgers };

/// What the first release wrote.
const RELEASED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../agent/tests/released");
/// Entries for the cluster of `Cluster::new`.
const OTHERS: &str = include_str!("entries.jsonl");
const STORY_ENTRIES_MAX: usize = 60;
const STORY_BYTES_MAX: usize = 24_000;
const PART_BYTES: usize = 4_096;

/// Each line is the body of an entry as JSON, so that changed inputs stay readable for the most part. A log that founds
/// a cluster begins with an empty ledger, any other one in a running cluster.
pub fn entries(data: &[u8]) {
    let bodies = data.split(|byte| *byte == b'\n').filter_map(|line| serde_json::from_slice(line).ok());
    let mut bodies = bodies.peekable();
    let mut cluster = match bodies.peek() {
        Some(Body::Founded { .. }) => Cluster::with(Ledger::new()),
        Some(_) => Cluster::new(),
        None => return,
    };
    let mut acknowledgements = Acknowledgements::new(Instant::from_millis(1_000_000));
    for body in bodies {
        let index = cluster.ledger.applied.index.saturating_add(1);
        let fact = Fact::Appended { at: LogId { term: 1, index }, body: &body };
        acknowledgements.step(Instant::from_millis(1_000_000), fact);
        let _ = body.revokes();
        if cluster.ledger.check_writable(&body).is_ok() {
            cluster.apply(body, WallTime::default());
        }
    }
    acknowledgements.step(Instant::from_millis(1_001_000), Fact::Applied { ledger: &cluster.ledger });
    cluster.lead();
    show(&cluster.ledger);
    let snapshot = codec::encode_ledger(&cluster.ledger);
    let restored = codec::decode_ledger(&snapshot).expect("a snapshot can be read");
    assert!(restored == cluster.ledger, "a snapshot has the whole ledger");
}

/// The bytes are a snapshot, a command, a reply, and the content of a saved ledger.
pub fn ledger(data: &[u8]) {
    let (_, _) = (codec::decode_command(data), codec::decode_reply(data));
    if let Ok(ledger) = codec::decode_ledger(data) {
        restore(ledger);
    }
    let header = format!("holdfast-ledger 1 {} {:08x}\n", data.len(), crc32c::crc32c(data));
    for file in [data, &[header.as_bytes(), data].concat()] {
        if let Ok(saved) = holdfast_ledger_file::decode(file) {
            restore(saved.ledger);
        }
    }
}

/// Restores a saved ledger into a new cluster.
fn restore(ledger: Ledger) {
    let now = WallTime(1_800_000_000_000);
    let (origin, content) = ledger.into_saved(WallTime(1_700_000_000_000), now);
    let mut empty = Cluster::with(Ledger::new());
    let founded = crate::sim::genesis::founded(1);
    let begun = Body::LedgerRestoreBegun { restore: 1, origin };
    let parts = holdfast_ledger_file::divide(content, PART_BYTES);
    let count = u32::try_from(parts.len()).expect("the input is short");
    let part = |(part, content)| Body::LedgerRestorePart { restore: 1, part, content: Box::new(content) };
    let finished = Body::LedgerRestoreFinished { restore: 1, parts: count, link_key: None };
    let bodies = [founded, begun].into_iter().chain((0..).zip(parts).map(part)).chain([finished]);
    bodies.for_each(|body| drop(empty.apply(body, now)));
    empty.lead();
    show(&empty.ledger);
}

/// Makes the answers of the API from a ledger.
fn show(ledger: &Ledger) {
    let live = ClusterSnapshot::default();
    let me = Identity {
        dns: None,
        node: NodeId(1),
        name: "n1".to_owned(),
        cluster_name: "sim".to_owned(),
        address: "10.0.0.1:1".into(),
        zone: String::new(),
        role: cluster_core::ledger::Role::Member,
        labels: [].into(),
        session: cluster_core::ids::SessionId(1),
        data_dir: "/nonexistent".into(),
    };
    for now in [WallTime(1_800_000_000_000), WallTime::default()] {
        let view = ApiView { ledger, live: &live, me: &me, now };
        let _ = view.status(true);
        let _ = view.workloads();
        ledger.failures.iter().for_each(|(id, failure)| drop(view.failure(*id, failure)));
        ledger.alerts.iter().for_each(|(id, alert)| drop(view.alert(*id, alert)));
    }
}

/// The beginnings of some logs of the first release, and each entry that they don't have.
fn stories() -> Vec<Vec<u8>> {
    let file = fs::read(Path::new(RELEASED).join("log.bin")).expect("it is in the repository");
    let (mut stories, mut known) = (Vec::new(), BTreeSet::new());
    for log in released_logs(&file) {
        let mut story = Vec::new();
        let mut is_new = false;
        for body in log.iter().take(STORY_ENTRIES_MAX) {
            let line = serde_json::to_vec(body).unwrap_or_default();
            if story.len() + line.len() > STORY_BYTES_MAX {
                break;
            }
            is_new |= known.insert(name(body));
            story.extend([&line[..], b"\n"].concat());
        }
        if is_new {
            stories.push(story);
        }
    }
    stories.extend(OTHERS.lines().map(|line| line.as_bytes().to_vec()));
    stories.push(OTHERS.as_bytes().to_vec());
    stories
}

fn name(body: &Body) -> String {
    format!("{body:?}").split([' ', '{']).next().unwrap_or_default().to_owned()
}

/// The bodies of the entries of each log in the file.
fn released_logs(mut file: &[u8]) -> Vec<Vec<Body>> {
    let mut logs = vec![Vec::new()];
    while let Some((length, rest)) = file.split_first_chunk::<4>() {
        let length = u32::from_le_bytes(*length) as usize;
        if length == 0 {
            logs.push(Vec::new());
            file = rest;
            continue;
        }
        let (command, rest) = rest.split_at(length);
        let command = codec::decode_command(command).expect("a released entry can be read");
        logs.last_mut().expect("there is one").push(command.body);
        // A hash follows each entry.
        file = &rest[8..];
    }
    logs
}

fn ledgers() -> Vec<Vec<u8>> {
    let saved = fs::read(Path::new(RELEASED).join("ledger-2.saved")).expect("it is in the repository");
    let content = saved.iter().position(|byte| *byte == b'\n').expect("the first line ends") + 1;
    let snapshot = codec::encode_ledger(&Cluster::new().ledger);
    vec![saved[content..].to_vec(), saved, snapshot]
}
