//! Replicates commands by Raft: bytes are proposed at the leader, and come out in the same order on every voter. Only
//! this module uses openraft, and none of openraft's types leaves it.
//!
//! The ledger gives commands their meaning. The caller's [`Transport`] carries messages to peers. `storage` writes the
//! files.

pub mod alarm;
mod compaction;
mod election;
mod error;
mod format;
mod heartbeats;
mod leader_contact;
mod log_reporter;
mod log_store;
mod network;
mod raft_core;
mod receive;
pub mod recover;
mod settings;
mod state_machine;
mod status;
pub mod storage;
mod store;
mod types;
mod voters;

#[cfg(test)]
mod cluster_tests;
#[cfg(test)]
mod recover_tests;
#[cfg(test)]
mod store_tests;
#[cfg(test)]
mod test_cluster;
#[cfg(test)]
mod voters_tests;

pub use error::{ConsensusError, ProposeError, TransportError};
pub use format::CodecError;
pub use raft_core::LogOpenedHook;
pub use receive::check_payload;
pub use settings::{COMMAND_BYTES, MESSAGE_BYTES, PROPOSALS_IN_FLIGHT, Settings, Store, Timings};
pub use status::{Role, Status};
pub use store::LOG_FILE;

use cluster_core::{
    ids::{LogId, NodeId},
    lease::Groups,
};
use futures::future::BoxFuture;
use holdfast_common::limits::LEADER_SILENT_FOR;
use network::Network;
use openraft::{
    BasicNode, Instant as _, Raft, ReadPolicy,
    async_runtime::watch::WatchReceiver,
    errors::{ClientWriteError, ForwardToLeader, InitializeError, LinearizableReadError, RaftError},
};
use raft_core::{Core, Parts};
use receive::stopped;
use state_machine::StateMachine;
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::sync::{Semaphore, watch};
use tokio_util::task::TaskTracker;
use types::{Command, Types, log_id};

/// An error of a `Machine`, in a type that the machine chooses.
pub type MachineError = Box<dyn std::error::Error + Send + Sync>;

/// The replicated state machine. Deterministic: the same commands give the same state and replies everywhere.
pub trait Machine: Send + Sync + 'static {
    /// The command is never empty. An error stops consensus on this node.
    fn apply(&mut self, at: LogId, command: &[u8]) -> Result<Vec<u8>, MachineError>;
    fn snapshot(&self) -> Vec<u8>;
    /// An error must leave the machine as it was.
    fn restore(&mut self, bytes: &[u8]) -> Result<(), MachineError>;
}

/// Observes this node's log, committed or not. All calls are synchronous and in order. Appends and truncations are
/// reported before their write is submitted, so before any peer or client can learn of them. Implementations must be
/// quick and must not call back.
pub trait LogObserver: Send + Sync + 'static {
    /// The first call. The entries after the snapshot follow as if they were appended.
    fn opened(&self, snapshot: Option<LogId>, snapshot_bytes: Option<&[u8]>);
    fn appended(&self, at: LogId, command: &[u8]);
    /// These voters are in force from now on. Called after an append, and again after a start, a truncation or a
    /// snapshot that changed them.
    fn voters_appended(&self, at: LogId, voters: &Groups);
    /// Entries up to this index, as they were last reported, are synced to disk. A crash can't remove them.
    fn durable(&self, upto: u64);
    /// Entries at `from_index` and after it are removed.
    fn truncated(&self, from_index: u64);
    /// A snapshot replaced everything up to `at`, and is on disk. Entries after it stay.
    fn snapshot_installed(&self, at: LogId, bytes: &[u8]);
}

/// Carries messages to [`Consensus::handle`] of another voter. The voter is found by its id. The address is a hint from
/// the log.
pub trait Transport: Send + Sync + 'static {
    fn call(
        &self,
        target: NodeId,
        address: String,
        kind: RaftRpc,
        payload: Vec<u8>,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<Vec<u8>, TransportError>>;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RaftRpc {
    Append,
    Vote,
    PreVote,
    Snapshot,
    TransferLeader,
}

/// A handle on this node's consensus. Clones refer to the same instance.
#[derive(Clone)]
pub struct Consensus {
    inner: Arc<Inner>,
}

struct Inner {
    settings: Settings,
    core: Arc<Core>,
    proposals: Arc<Semaphore>,
    electing: AtomicBool,
    status: watch::Receiver<Arc<Status>>,
    /// Owns all tasks that this module starts.
    tasks: TaskTracker,
}

impl Consensus {
    /// Restores the log from disk, reports it to the observer, and takes part in consensus. Without a log, openraft is
    /// started only when this node must take part (`prepare`, `initialize`, `handle`). No message of a peer is handled
    /// before that.
    pub async fn open(
        settings: Settings,
        machine: Box<dyn Machine>,
        observer: Arc<dyn LogObserver>,
        transport: Arc<dyn Transport>,
        begun: LogOpenedHook,
    ) -> Result<Self, ConsensusError> {
        let goes_on = store::log_exists(&settings.store);
        let (config, store) = (Arc::new(settings.config()?), settings.store.clone());
        let leader_contact = Arc::default();
        let network = Network { me: settings.node.0, transport, leader_contact, timings: settings.timings };
        let tasks = TaskTracker::new();
        let parts = Parts { config, network, store, machine, observer, begun };
        let core = Core::new(parts, tasks.clone());
        if goes_on {
            core.running().await?;
        }
        let status = core.status();
        let proposals = Arc::new(Semaphore::new(PROPOSALS_IN_FLIGHT));
        let electing = AtomicBool::new(false);
        let inner = Inner { settings, core, proposals, electing, status, tasks };
        Ok(Self { inner: Arc::new(inner) })
    }

    /// Starts openraft in advance, because peers will soon contact this node. A failure shows in `status`.
    pub fn prepare(&self) {
        let core = self.inner.core.clone();
        self.inner.tasks.spawn(async move {
            if let Err(error) = core.running().await {
                tracing::error!(%error, "consensus can't be started");
            }
        });
    }

    /// Founds the cluster with these voters, which must include this node. Must be called once, on one node.
    pub async fn initialize(&self, voters: BTreeMap<NodeId, String>) -> Result<(), ConsensusError> {
        let members: BTreeMap<u64, BasicNode> =
            voters.into_iter().map(|(id, address)| (id.0, BasicNode::new(address))).collect();
        self.inner.core.running().await?.raft.initialize(members).await.map_err(|error| match error {
            RaftError::APIError(InitializeError::NotAllowed(_)) => ConsensusError::AlreadyFounded,
            RaftError::APIError(InitializeError::NotInMembers(_)) => ConsensusError::NotAmongVoters,
            RaftError::APIError(InitializeError::InvalidMembership(invalid)) => {
                ConsensusError::Voters(invalid.to_string())
            }
            RaftError::Fatal(fatal) => stopped(&fatal),
        })
    }

    /// Whether this node holds any part of a cluster's log.
    #[must_use]
    pub fn is_initialized(&self) -> bool {
        self.inner.core.get().is_some_and(|running| running.log.last().is_some())
    }

    /// Replicates a command. Returns its log id and the machine's reply, once a majority has it on disk and it is
    /// applied here.
    ///
    /// # Panics
    /// On an empty command.
    pub async fn propose(&self, command: Vec<u8>) -> Result<(LogId, Vec<u8>), ProposeError> {
        assert!(!command.is_empty(), "the command must not be empty");
        if command.len() > COMMAND_BYTES {
            let (size_bytes, limit_bytes) = (command.len(), COMMAND_BYTES);
            return Err(ProposeError::TooLarge { size_bytes, limit_bytes });
        }
        let permit = self.inner.proposals.clone().try_acquire_owned();
        let permit = permit.map_err(|_| ProposeError::Overloaded { limit: PROPOSALS_IN_FLIGHT })?;
        let Some(running) = self.inner.core.get() else {
            return Err(ProposeError::NotLeader { leader: None });
        };
        let raft = running.raft.clone();
        // A task, so that a command in progress keeps its permit even if the caller stops waiting.
        let write = self.inner.tasks.spawn(async move {
            let written = raft.client_write(Command(command.into())).await;
            drop(permit);
            written
        });
        let limit = self.inner.settings.propose_timeout;
        let Ok(joined) = tokio::time::timeout(limit, write).await else {
            return Err(ProposeError::TimedOut(limit));
        };
        match joined.map_err(|error| ProposeError::Stopped(error.to_string()))? {
            Ok(written) => Ok((log_id(&written.log_id), written.data)),
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(to))) => {
                Err(ProposeError::NotLeader { leader: forward(to) })
            }
            Err(RaftError::APIError(ClientWriteError::LogEntryDiscarded(to))) => {
                Err(ProposeError::Discarded { leader: forward(to) })
            }
            Err(error) => Err(ProposeError::Stopped(error.to_string())),
        }
    }

    /// Returns once everything that was committed before this call is applied here. Works only on the leader.
    pub async fn read_index(&self) -> Result<LogId, ConsensusError> {
        self.within_read_timeout(async {
            let raft = self.raft()?;
            let linearizer = raft.get_read_linearizer(ReadPolicy::ReadIndex).await.map_err(read_error)?;
            let state = linearizer.await_ready(raft).await.map_err(|fatal| stopped(&fatal))?;
            Ok(log_id(state.read_log_id().log_id()))
        })
        .await
    }

    /// Asks a majority to confirm that this node leads. Returns the term in which they confirmed it.
    pub async fn confirm_leader(&self) -> Result<u64, ConsensusError> {
        self.within_read_timeout(async {
            let read = self.raft()?.get_read_log_id(ReadPolicy::ReadIndex).await.map_err(read_error)?;
            Ok(read.0.committed_leader_id().term)
        })
        .await
    }

    #[must_use]
    pub fn status(&self) -> Arc<Status> {
        self.inner.status.borrow().clone()
    }

    /// The leader, as far as this node knows. `None` also if this node leads several voters and no majority has
    /// acknowledged it for `LEADER_SILENT_FOR`. By then, there may be another leader, or none.
    #[must_use]
    pub fn leader(&self) -> Option<NodeId> {
        let (leader, alone) = {
            let status = self.inner.status.borrow();
            (status.leader?, status.voters.len() <= 1)
        };
        if leader != self.inner.settings.node || alone {
            return Some(leader);
        }
        let metrics = self.inner.core.get()?.raft.metrics();
        let acked = metrics.borrow_watched().last_quorum_acked.as_deref().copied();
        acked.is_some_and(|at| at.elapsed() < LEADER_SILENT_FOR).then_some(leader)
    }

    /// The leader that this voter follows, and how long ago it last accepted a message of the leader. `None` if it
    /// follows none: it leads itself, has no vote, or was notified that the leader has ended.
    #[must_use]
    pub fn followed_leader(&self) -> Option<(NodeId, Duration)> {
        let leader = {
            let status = self.inner.status.borrow();
            status.leader.filter(|_| status.role == Role::Follower)?
        };
        Some((leader, self.inner.core.get()?.leader_contact.ago()?))
    }

    /// The leader, if it is at work now: this node has a majority, or has just heard from the leader that it follows.
    #[must_use]
    pub fn active_leader(&self) -> Option<NodeId> {
        match self.followed_leader() {
            Some((leader, silence)) => (silence < LEADER_SILENT_FOR).then_some(leader),
            None => self.leader().filter(|leader| *leader == self.inner.settings.node),
        }
    }

    /// Whether a leader's message arrived in this time. Also true for a while after the start, in which it may arrive.
    #[must_use]
    pub fn heard_leader_within(&self, time: Duration) -> bool {
        let Some(running) = self.inner.core.get() else { return false };
        running.leader_contact.ago().unwrap_or_else(|| running.started_at.elapsed()) < time
    }

    #[must_use]
    pub fn watch(&self) -> watch::Receiver<Arc<Status>> {
        self.inner.status.clone()
    }

    /// Handles the message of a peer. Returns the answer to send back.
    pub async fn handle(&self, kind: RaftRpc, payload: &[u8]) -> Result<Vec<u8>, ConsensusError> {
        // A voter only contacts nodes that vote or soon will, so openraft is started if necessary.
        self.inner.core.running().await?.receiver.handle(kind, payload).await
    }

    /// Campaigns to replace `leader`, because this node has its own evidence that the leader's process has ended.
    /// Ignored if `leader` doesn't lead. Returns false if this node already campaigns or takes no part in consensus.
    pub fn leader_is_gone(&self, leader: NodeId) -> bool {
        let Some(running) = self.inner.core.get() else { return false };
        if self.inner.electing.swap(true, Ordering::AcqRel) {
            return false;
        }
        let (raft, leader_contact) = (running.raft.clone(), running.leader_contact.clone());
        let inner = self.inner.clone();
        self.inner.tasks.spawn(async move {
            election::replace(raft, &leader_contact, inner.settings.timings, inner.settings.node, leader)
                .await;
            inner.electing.store(false, Ordering::Release);
        });
        true
    }

    /// Requests a snapshot. `watch` shows when it is complete.
    pub async fn trigger_snapshot(&self) -> Result<(), ConsensusError> {
        self.raft()?.trigger().snapshot().await.map_err(|fatal| stopped(&fatal))
    }

    /// Stops consensus. Returns once nothing runs any more and the files are closed.
    pub async fn shutdown(&self) {
        self.inner.core.shutdown().await;
    }

    /// openraft's handle. A node that takes no part isn't the leader.
    fn raft(&self) -> Result<&Raft<Types, StateMachine>, ConsensusError> {
        let running = self.inner.core.get().ok_or(ConsensusError::NotLeader { leader: None })?;
        Ok(&running.raft)
    }

    async fn within_read_timeout<T>(
        &self,
        work: impl Future<Output = Result<T, ConsensusError>>,
    ) -> Result<T, ConsensusError> {
        let limit = self.inner.settings.read_timeout;
        tokio::time::timeout(limit, work).await.unwrap_or(Err(ConsensusError::NoQuorum(limit)))
    }
}

fn forward(to: ForwardToLeader<Types>) -> Option<(NodeId, String)> {
    let address = to.leader_node.map(|node| node.addr).unwrap_or_default();
    to.leader_id.map(|id| (NodeId(id), address))
}

fn read_error(error: RaftError<Types, LinearizableReadError<Types>>) -> ConsensusError {
    match error {
        RaftError::APIError(LinearizableReadError::ForwardToLeader(to)) => {
            ConsensusError::NotLeader { leader: forward(to) }
        }
        RaftError::APIError(LinearizableReadError::QuorumNotEnough(_)) => {
            ConsensusError::NotLeader { leader: None }
        }
        RaftError::Fatal(fatal) => stopped(&fatal),
    }
}
