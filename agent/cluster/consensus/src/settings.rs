//! The settings and limits of consensus: timing, storage and compaction.

use super::error::ConsensusError;
use cluster_core::{
    ids::NodeId,
    timing::{self, Timing},
};
use openraft::SnapshotPolicy;
use std::{path::PathBuf, time::Duration};

/// The most commands that may wait for a majority at the same time. More are refused as overloaded.
pub const PROPOSALS_IN_FLIGHT: usize = 1_024;
/// The largest command. Larger ones are refused.
pub const COMMAND_BYTES: usize = 1 << 20;
/// The largest message to a peer.
pub const MESSAGE_BYTES: usize = 4 << 20;
/// The most bytes of entries in one append request. It always contains at least one entry.
pub(crate) const APPEND_BYTES: usize = 2 << 20;
/// The size of a snapshot's chunks. Each message contains one.
pub(crate) const CHUNK_BYTES: usize = 1 << 20;
/// The time-out for one chunk of a snapshot. For the last one, this includes the installation of the snapshot.
pub(crate) const CHUNK_TIMEOUT: Duration = Duration::from_secs(20);
/// The time-out for an append of entries. It is far longer than the sync of a slow disk, and still short for a waiting
/// user.
pub(crate) const APPEND_TIMEOUT: Duration = Duration::from_secs(1);

const APPEND_ENTRIES: u64 = 512;
const APPENDS_QUEUED: u64 = 2_048;
/// Entries are purged in batches of this size, so that the disk commit of a purge stays short.
const PURGED_AT_ONCE: u64 = 256;
/// Waits between attempts to reach a voter that has no connection.
const RECONNECT: &str = "50ms 100ms 200ms ..1s";

/// Where log, vote and snapshots are stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Store {
    /// Lost when the process ends. For a development cluster of one node.
    Memory,
    /// `must_exist`: this node has voted in its cluster. A missing log is then an error, and not a first start.
    Directory { path: PathBuf, must_exist: bool },
}

/// A leader's lease on its followers lasts `election_max`. A voter without evidence that the leader has ended campaigns
/// after that lease and a random time between `election_min` and `election_max`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timings {
    pub heartbeat: Duration,
    pub election_min: Duration,
    pub election_max: Duration,
}

impl Timings {
    #[must_use]
    pub const fn of(timing: &Timing) -> Self {
        let Timing { raft_heartbeat: heartbeat, election_min, election_max, .. } = *timing;
        Self { heartbeat, election_min, election_max }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    pub node: NodeId,
    pub store: Store,
    pub timings: Timings,
    /// A snapshot is taken after this many entries. Then the entries that it covers are purged.
    pub snapshot_every: u64,
    /// The number of covered entries that are kept for followers that lag a little.
    pub keep_entries: u64,
    pub propose_timeout: Duration,
    pub read_timeout: Duration,
}

impl Settings {
    #[must_use]
    pub fn new(node: NodeId, store: Store) -> Self {
        Self {
            node,
            store,
            timings: Timings::of(&timing::LAN),
            snapshot_every: 10_000,
            keep_entries: 500,
            propose_timeout: Duration::from_secs(5),
            read_timeout: Duration::from_secs(2),
        }
    }

    pub(crate) fn config(&self) -> Result<openraft::Config, ConsensusError> {
        let ms = |d: Duration| u64::try_from(d.as_millis()).unwrap_or(u64::MAX);
        let Timings { heartbeat, election_min, election_max } = self.timings;
        let config = openraft::Config {
            cluster_name: "holdfast".to_owned(),
            // `heartbeats` triggers them at this interval, so openraft uses it only as their time-out.
            enable_tick: false,
            heartbeat_interval: ms(heartbeat),
            election_timeout_min: ms(election_min),
            election_timeout_max: ms(election_max),
            enable_pre_vote: Some(true),
            // A former leader starts as a follower. A campaign at its start would compete with that of the voters, which
            // have noticed its end (`election`).
            enable_leader_restore: Some(false),
            // A leader without a quorum sends no heartbeats for lease + election_max, so that they can't keep a
            // connected majority from electing another leader.
            quorum_loss_probe_interval: Some(2 * ms(election_max)),
            install_snapshot_timeout: ms(CHUNK_TIMEOUT),
            snapshot_policy: SnapshotPolicy::LogsSinceLast(self.snapshot_every),
            max_in_snapshot_log_to_keep: self.keep_entries,
            purge_batch_size: PURGED_AT_ONCE,
            max_payload_entries: APPEND_ENTRIES,
            max_append_entries: Some(APPEND_ENTRIES),
            api_channel_size: Some(APPENDS_QUEUED),
            notification_channel_size: Some(APPENDS_QUEUED),
            backoff: Some(RECONNECT.to_owned()),
            ..openraft::Config::default()
        };
        config.validate().map_err(|error| ConsensusError::Settings(error.to_string()))
    }
}
