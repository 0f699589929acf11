//! The orders and results of rehearsals. From feature level 5 on.

use crate::{ids::NodeId, text::Text, time::WallTime};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// What the ledger knows about the rehearsals of one workload.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rehearsals {
    pub order: Option<RehearsalOrder>,
    /// The last rehearsal of a failover on each host. All workloads of one sandbox have the same result.
    pub results: BTreeMap<NodeId, Rehearsal>,
    /// The last rehearsal of a snapshot.
    pub of_snapshot: Option<Rehearsal>,
    /// Why this workload itself has failed on a host, until it has worked there.
    pub failures: BTreeMap<NodeId, Text>,
    /// How long its last successful start in a rehearsal of a failover took.
    pub start_ms: Option<u64>,
    /// The hosts and names that a rehearsal has tried to reach, and has passed without.
    pub needless_contacts: BTreeSet<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RehearsalOrder {
    /// The id of the entry that has ordered it.
    pub id: u64,
    /// The hosts that haven't reported yet. It is the turn of the first one.
    pub hosts: Vec<NodeId>,
    pub turn_began_at: WallTime,
    /// `None` for a rehearsal of a failover.
    pub snapshot: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RehearsalVerdict {
    Passed,
    Failed,
    /// The service didn't work, but may have lacked another host.
    Inconclusive,
    /// The host couldn't rehearse at that time, or was interrupted.
    #[default]
    NotTried,
    /// The service can't be isolated.
    Refused,
}

/// The result on one host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rehearsal {
    /// As `RehearsalOrder::id`.
    pub order: u64,
    pub node: NodeId,
    pub ended_at: WallTime,
    pub snapshot: Option<String>,
    pub verdict: RehearsalVerdict,
    /// Why it hasn't passed.
    pub reason: Text,
    /// The end of the output of a workload that has failed.
    pub lines: Vec<Text>,
    /// Until all workloads were healthy.
    pub healthy_after_ms: Option<u64>,
    /// The time of the data that it has used.
    pub data_at: Option<WallTime>,
    /// What an inconclusive rehearsal has observed. A later host may pass without the same contacts.
    pub undecided: Option<Box<RehearsalRun>>,
}

/// What a host has observed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RehearsalReport {
    Ran(RehearsalRun),
    NotTried(Text),
    Refused(Text),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RehearsalRun {
    /// How long each workload took from its own start until it was healthy.
    pub healthy: BTreeMap<String, u64>,
    /// Why each workload has failed. One that waited for such a workload is in neither list.
    pub failed: BTreeMap<String, Text>,
    /// The end of the output of the first one in `failed`.
    pub lines: Vec<Text>,
    pub took_ms: u64,
    pub data_at: Option<WallTime>,
    /// The names and the addresses outside the sandbox that its processes have tried to reach.
    pub contacts: BTreeSet<String>,
}

/// An entry about the rehearsals of one workload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RehearsalChange {
    /// Replaces an order that is under way. Without `on`, a failover is rehearsed on each standby, and a snapshot on one host.
    Ordered {
        on: Option<NodeId>,
        snapshot: Option<String>,
    },
    /// By `rehearse.every`. Replaces no order.
    Due {
        hosts: Vec<NodeId>,
    },
    Reported {
        order: u64,
        node: NodeId,
        report: RehearsalReport,
    },
    /// The leader no longer waits for this host.
    Skipped {
        order: u64,
        node: NodeId,
        reason: Text,
    },
    /// Failed rehearsals no longer count against this host, or against any.
    Forgotten {
        on: Option<NodeId>,
    },
}
