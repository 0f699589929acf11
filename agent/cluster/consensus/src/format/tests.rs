use super::{
    messages::{AppendReply, Campaign, Chunk, ChunkReply},
    *,
};
use crate::types::{Command, Entry, Membership, RaftLogId, SnapshotMeta, StoredMembership, Types, Vote};
use openraft::{
    BasicNode,
    entry::RaftEntry,
    raft::{
        AppendEntriesRequest, AppendError, TransferLeaderError, TransferLeaderRequest,
        TransferLeaderResponse, VoteResponse,
    },
};
use std::{collections::BTreeMap, fmt::Debug};

const TERM: u64 = 300;

fn released(name: &str) -> Vec<u8> {
    let mut lines = include_str!("released.txt").lines().filter_map(|line| line.split_once(' '));
    let (_, hex) = lines.find(|(found, _)| *found == name).unwrap();
    (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect()
}

#[track_caller]
fn assert_stored<T: Encodable + Debug + PartialEq>(name: &str, value: &T) {
    assert_eq!(encode(value), released(name));
    assert_eq!(&decode::<T>("record", &released(name)).unwrap(), value);
}

/// Compares the debug output, because not each of openraft's messages has `PartialEq`.
#[track_caller]
fn assert_sent<T: Encodable + Debug>(name: &str, value: &T) {
    assert_eq!(encode_brief(value), released(name));
    let read = decode::<T>("message", &released(name)).unwrap();
    assert_eq!(format!("{read:?}"), format!("{value:?}"));
    assert_eq!(encode_brief(&read), released(name));
}

fn leader() -> Vote {
    Vote::new_committed(TERM, u64::MAX)
}

fn candidate() -> Vote {
    Vote::new(TERM + 1, 2)
}

fn at(index: u64) -> RaftLogId {
    RaftLogId::new_term_index(TERM, index)
}

fn command() -> Command {
    Command(b"\xffabc"[..].into())
}

/// Two groups of voters, and a learner.
fn joint() -> Membership {
    let nodes = [(1, "a:1"), (2, "b:1"), (3, "c:1"), (u64::MAX, "d:1")];
    let nodes = BTreeMap::from(nodes.map(|(id, address)| (id, BasicNode::new(address))));
    Membership::new(vec![[1, u64::MAX].into(), [2, u64::MAX].into()], nodes).unwrap()
}

fn entries() -> [Entry; 3] {
    [
        Entry::new_blank(at(70_001)),
        Entry::new_normal(at(70_002), command()),
        Entry::new_membership(at(70_003), joint()),
    ]
}

fn snapshot() -> SnapshotMeta {
    SnapshotMeta {
        last_log_id: Some(at(70_004)),
        last_membership: StoredMembership::new(Some(at(70_003)), joint()),
    }
}

fn heartbeat() -> AppendEntriesRequest<Types> {
    AppendEntriesRequest { vote: leader(), prev_log_id: None, entries: Vec::new(), leader_commit: None }
}

fn append() -> AppendEntriesRequest<Types> {
    AppendEntriesRequest {
        vote: leader(),
        prev_log_id: Some(at(70_000)),
        entries: entries().into(),
        leader_commit: Some(at(69_999)),
    }
}

fn campaign(is_transfer: bool) -> Campaign {
    Campaign { vote: candidate(), last_log_id: Some(at(70_000)), is_transfer }
}

#[test]
fn records_have_the_released_bytes() {
    assert_stored("stored-vote", &leader());
    assert_stored("stored-mark", &at(70_000));
    let [blank, command, voters] = entries();
    assert_stored("stored-blank", &blank);
    assert_stored("stored-command", &command);
    assert_stored("stored-voters", &voters);
    assert_stored("stored-snapshot", &snapshot());
    let without_voters = SnapshotMeta { last_membership: StoredMembership::default(), ..snapshot() };
    assert_stored("stored-snapshot-without-voters", &without_voters);
}

#[test]
fn appends_have_the_released_bytes() {
    assert_sent("heartbeat", &heartbeat());
    assert_sent("append", &append());
    assert_sent("append-success", &AppendReply::Success);
    assert_sent("append-conflict", &AppendReply::Conflict);
    assert_sent("append-higher-vote", &AppendReply::HigherVote(candidate()));
}

#[test]
fn votes_have_the_released_bytes() {
    assert_sent("vote", &campaign(false));
    assert_sent("vote-after-transfer", &campaign(true));
    assert_sent("vote-granted", &VoteResponse::<Types>::new(candidate(), Some(at(70_000)), true));
    assert_sent("vote-refused", &VoteResponse::<Types>::new(leader(), None, false));
}

#[test]
fn chunks_have_the_released_bytes() {
    assert_sent(
        "chunk",
        &Chunk { vote: leader(), meta: snapshot(), offset: 1, total: 5, sum: 7, data: command() },
    );
    assert_sent("chunk-continue", &ChunkReply::Continue { offset: 5 });
    assert_sent("chunk-installed", &ChunkReply::Installed { vote: leader() });
}

#[test]
fn transfers_have_the_released_bytes() {
    type Reply = TransferLeaderResponse<Types>;
    assert_sent("transfer", &TransferLeaderRequest::<Types>::new(leader(), 2, Some(at(70_000))));
    assert_sent::<Reply>("transfer-accepted", &Ok(()));
    let vote_changed = TransferLeaderError::VoteChanged { expected: leader(), actual: candidate() };
    assert_sent::<Reply>("transfer-vote-changed", &Err(vote_changed));
    let not_flushed = TransferLeaderError::LogNotFlushed { expected: Some(at(70_000)), actual: None };
    assert_sent::<Reply>("transfer-not-flushed", &Err(not_flushed));
}

#[test]
fn the_answer_to_an_append_refers_to_the_entries_of_its_request() {
    assert_eq!(AppendReply::Success.result_of(&append()), Some(Ok(Some(at(70_003)))));
    let without_entries = AppendEntriesRequest { entries: Vec::new(), ..append() };
    assert_eq!(AppendReply::Success.result_of(&without_entries), Some(Ok(Some(at(70_000)))));
    let conflict = AppendError::Conflict { log_id: at(70_000), hint: None };
    assert_eq!(AppendReply::Conflict.result_of(&append()), Some(Err(conflict)));
    assert_eq!(AppendReply::Conflict.result_of(&heartbeat()), None);
}

#[test]
fn a_transfer_ends_only_the_lease_of_the_leader_that_asked_for_it() {
    let asked_by = |is_transfer, own| campaign(is_transfer).request_to(own).leadership_transfer_from;
    assert_eq!(asked_by(true, leader()), Some(leader()));
    assert_eq!(asked_by(false, leader()), None);
    for other_term in [TERM - 1, TERM + 1, u64::MAX] {
        assert_eq!(asked_by(true, Vote::new_committed(other_term, 1)), None, "term {other_term}");
    }
    assert_eq!(Campaign::of(campaign(true).request_to(leader())), campaign(true));
}

#[test]
fn an_error_names_an_unknown_version() {
    let mut bytes = encode(&leader());
    bytes[0] = 2;
    let error = decode::<Vote>("vote", &bytes).unwrap_err().to_string();
    assert!(error.contains("vote has version 2"), "{error}");
    assert!(matches!(decode::<Vote>("vote", &[]), Err(CodecError::Empty { .. })));
    assert!(matches!(decode::<Vote>("vote", &[1, 0xc1]), Err(CodecError::Malformed { .. })));
}
