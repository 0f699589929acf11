//! The formats of votes, log entries and descriptions of snapshots. They are both stored and sent, so neither the name
//! nor the position of a field may change.

use super::Encodable;
use crate::types::{self, Command};
use openraft::{BasicNode, EntryPayload};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Serialize, Deserialize)]
pub(crate) struct Vote {
    leader_id: Leader,
    committed: bool,
}

#[derive(Serialize, Deserialize)]
struct Leader {
    term: u64,
    voted_for: u64,
}

impl Encodable for types::Vote {
    type Format = Vote;

    fn to_format(&self) -> Vote {
        let leader_id = Leader { term: self.leader_id.term, voted_for: self.leader_id.voted_for };
        Vote { leader_id, committed: self.committed }
    }

    fn from_format(Vote { leader_id: Leader { term, voted_for }, committed }: Vote) -> Self {
        if committed { Self::new_committed(term, voted_for) } else { Self::new(term, voted_for) }
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct LogId {
    #[serde(rename = "leader_id")]
    term: u64,
    index: u64,
}

impl Encodable for types::RaftLogId {
    type Format = LogId;

    fn to_format(&self) -> LogId {
        LogId { term: self.committed_leader_id().term, index: self.index() }
    }

    fn from_format(LogId { term, index }: LogId) -> Self {
        Self::new_term_index(term, index)
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Entry {
    log_id: LogId,
    payload: Payload,
}

#[derive(Serialize, Deserialize)]
enum Payload {
    Blank,
    Normal(Command),
    Membership(Membership),
}

impl Encodable for types::Entry {
    type Format = Entry;

    fn to_format(&self) -> Entry {
        let payload = match &self.payload {
            EntryPayload::Blank => Payload::Blank,
            EntryPayload::Normal(command) => Payload::Normal(command.clone()),
            EntryPayload::Membership(membership) => Payload::Membership(membership.to_format()),
        };
        Entry { log_id: self.log_id.to_format(), payload }
    }

    fn from_format(Entry { log_id, payload }: Entry) -> Self {
        let payload = match payload {
            Payload::Blank => EntryPayload::Blank,
            Payload::Normal(command) => EntryPayload::Normal(command),
            Payload::Membership(membership) => EntryPayload::Membership(Encodable::from_format(membership)),
        };
        Self { log_id: Encodable::from_format(log_id), payload }
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Membership {
    /// The voters: one group, or two while they are being changed.
    configs: Vec<BTreeSet<u64>>,
    /// Voters and learners.
    nodes: BTreeMap<u64, Node>,
}

#[derive(Serialize, Deserialize)]
struct Node {
    addr: String,
}

impl Encodable for types::Membership {
    type Format = Membership;

    fn to_format(&self) -> Membership {
        let nodes = self.nodes().map(|(id, node)| (*id, Node { addr: node.addr.clone() })).collect();
        Membership { configs: self.get_joint_config().clone(), nodes }
    }

    fn from_format(Membership { configs, nodes }: Membership) -> Self {
        let mut nodes: BTreeMap<u64, BasicNode> =
            nodes.into_iter().map(|(id, Node { addr })| (id, BasicNode { addr })).collect();
        // The address is only a hint, so a voter without one is no error.
        for voter in configs.iter().flatten() {
            nodes.entry(*voter).or_default();
        }
        Self::new(configs, nodes).expect("each voter is among the nodes")
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct SnapshotMeta {
    last_log_id: Option<LogId>,
    last_membership: StoredMembership,
    /// Always empty, and never read.
    #[serde(default)]
    snapshot_id: String,
}

#[derive(Serialize, Deserialize)]
struct StoredMembership {
    log_id: Option<LogId>,
    membership: Membership,
}

impl Encodable for types::SnapshotMeta {
    type Format = SnapshotMeta;

    fn to_format(&self) -> SnapshotMeta {
        let last_membership = StoredMembership {
            log_id: self.last_membership.log_id().to_format(),
            membership: self.last_membership.membership().to_format(),
        };
        SnapshotMeta {
            last_log_id: self.last_log_id.to_format(),
            last_membership,
            snapshot_id: String::new(),
        }
    }

    fn from_format(SnapshotMeta { last_log_id, last_membership, snapshot_id: _ }: SnapshotMeta) -> Self {
        let StoredMembership { log_id, membership } = last_membership;
        Self {
            last_log_id: Encodable::from_format(last_log_id),
            last_membership: types::StoredMembership::new(
                Encodable::from_format(log_id),
                Encodable::from_format(membership),
            ),
        }
    }
}
