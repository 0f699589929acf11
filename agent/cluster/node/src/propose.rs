//! Writes commands to the ledger from any agent: directly if this agent leads, and otherwise through the leader. Tries
//! again while leaders change. Every command has a request id, so that a repeated command is answered and not applied
//! again.

use crate::{
    membership::ClusterMembership,
    raft::{Actor, ConfirmedRead, ProposeError, RaftHandle, RaftView, ReadError},
    read_index::ReadIndex,
    rejoin::RejoinCheck,
    replica::Replica,
    snapshot::ClusterSnapshot,
};
use cluster_core::{
    ids::{LogId, NodeId, RequestId},
    ledger::{Body, Command, Reply},
    text::{Text, catalogue::requests},
    time::WallTime,
    timing::Timing,
};
use futures::future::BoxFuture;
use holdfast_common::limits::{LEADER_SILENT_FOR, PROPOSALS_IN_FLIGHT, REQUEST_TIMEOUT};
use holdfast_consensus::{Consensus, ConsensusError};
use holdfast_ledger_file::codec::{self, CodecError};
use holdfast_peer::calls::{self, PeerError};
use holdfast_transport::client::Peers;
use std::{
    borrow::Cow,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::{
    sync::{Semaphore, watch},
    time::Instant,
};

/// Pause between two attempts.
const LOOK_AGAIN: Duration = Duration::from_millis(25);
/// A command that was forwarded more often than this goes in circles.
const HOPS_MAX: u32 = 3;
/// The time limit of one attempt through one leader.
const TRY_TIMEOUT: Duration = Duration::from_secs(4);
/// The time limit of a snapshot that an operator asked for.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(8);

pub struct Proposer {
    pub me: NodeId,
    pub membership: ClusterMembership,
    pub consensus: Consensus,
    pub peers: Arc<Peers>,
    pub live: watch::Receiver<Arc<ClusterSnapshot>>,
    pub replica: Arc<Replica>,
    pub rejoin: RejoinCheck,
    pub reads: ReadIndex,
    pub waiting: Semaphore,
    /// No member has answered since this agent's start, so the leader may be too old for this build's commands.
    pub are_versions_unknown: AtomicBool,
}

/// A command that isn't written yet. It is encoded and decoded only as often as necessary.
enum Draft {
    /// As another agent sent it. This build may be unable to read it.
    Encoded(Vec<u8>),
    Decoded(Box<Command>),
}

impl Draft {
    fn decode(&mut self) -> Result<&mut Command, CodecError> {
        if let Self::Encoded(bytes) = self {
            *self = Self::Decoded(Box::new(codec::decode_command(bytes)?));
        }
        match self {
            Self::Decoded(command) => Ok(command),
            Self::Encoded(_) => unreachable!("it was decoded above"),
        }
    }

    fn encode(&self) -> Cow<'_, [u8]> {
        match self {
            Self::Encoded(bytes) => Cow::Borrowed(bytes),
            Self::Decoded(command) => Cow::Owned(codec::encode_command(command)),
        }
    }
}

/// How one attempt ended.
enum Outcome {
    Written(LogId, Vec<u8>),
    /// Worth another attempt until the time is up.
    Again(ProposeError),
    Failed(ProposeError),
}

impl Proposer {
    #[must_use]
    pub fn new(
        me: NodeId,
        membership: ClusterMembership,
        consensus: Consensus,
        peers: Arc<Peers>,
        live: watch::Receiver<Arc<ClusterSnapshot>>,
        replica: Arc<Replica>,
        timing: Timing,
    ) -> Self {
        let rejoin = RejoinCheck::new(me, &timing, replica.clone());
        let waiting = Semaphore::new(PROPOSALS_IN_FLIGHT);
        let reads = ReadIndex::new(
            me,
            membership.clone(),
            consensus.clone(),
            peers.clone(),
            live.clone(),
            replica.clone(),
        );
        let are_versions_unknown = AtomicBool::new(false);
        Self { me, membership, consensus, peers, live, replica, rejoin, reads, waiting, are_versions_unknown }
    }

    /// A leader of 0.1 appends a forwarded command as it is, and its agents stop at one that they can't read.
    pub fn may_have_old_leader(&self) -> bool {
        self.are_versions_unknown.load(Ordering::Relaxed)
            && self.replica.read(|ledger| ledger.level < cluster_core::ledger::OLDEST_LEVEL)
    }

    /// Writes an encoded command through the current leader. `hops`: how often it was forwarded already.
    pub async fn write(&self, command: Vec<u8>, hops: u32) -> Result<(LogId, Vec<u8>), ProposeError> {
        self.write_draft(Draft::Encoded(command), hops).await
    }

    async fn write_draft(&self, mut draft: Draft, hops: u32) -> Result<(LogId, Vec<u8>), ProposeError> {
        let Ok(_place) = self.waiting.try_acquire() else {
            return Err(ProposeError::Overloaded { limit: PROPOSALS_IN_FLIGHT });
        };
        let until = Instant::now() + REQUEST_TIMEOUT;
        loop {
            let error = match self.try_once(&mut draft, hops).await {
                Outcome::Written(at, reply) => return Ok((at, reply)),
                Outcome::Failed(error) => return Err(error),
                Outcome::Again(error) => error,
            };
            if Instant::now() + LOOK_AGAIN >= until {
                return Err(error);
            }
            tokio::time::sleep(LOOK_AGAIN).await;
        }
    }

    async fn try_once(&self, draft: &mut Draft, hops: u32) -> Outcome {
        let status = self.consensus.status();
        if status.role == holdfast_consensus::Role::Leader {
            let refused = |detail: Text| Outcome::Failed(ProposeError::Unwritable { detail });
            let command = match draft.decode() {
                Ok(command) => command,
                Err(error) => return refused(error.to_string().into()),
            };
            if let Some(held) = self.rejoin.answer(&command.body) {
                let reply = codec::encode_reply(&Reply::Rejected(held));
                return Outcome::Written(status.applied.unwrap_or_default(), reply);
            }
            if let Err(rejection) = self.replica.read(|ledger| ledger.check_writable(&command.body)) {
                return refused(rejection.message);
            }
            command.proposed_at = WallTime::default();
            self.replica.stamp(command);
            return self.write_here(codec::encode_command(command)).await;
        }
        let command = draft.encode();
        // Checked here, because another agent would refuse it only later.
        let (size_bytes, limit_bytes) = (command.len(), holdfast_consensus::COMMAND_BYTES);
        if size_bytes > limit_bytes {
            return Outcome::Failed(ProposeError::TooLarge { size_bytes, limit_bytes });
        }
        // The log of a former voter may name a leader of long ago.
        let logged = status.leader.filter(|_| self.consensus.heard_leader_within(LEADER_SILENT_FOR));
        let known = logged.filter(|l| *l != self.me).or(self.live.borrow().leader.filter(|l| *l != self.me));
        let Some(leader) = known.filter(|_| !self.may_have_old_leader()) else {
            return Outcome::Again(ProposeError::NoLeader { detail: requests::NONE_ELECTED.text() });
        };
        if hops >= HOPS_MAX {
            return Outcome::Failed(ProposeError::NoLeader { detail: requests::LEADER_DISPUTED.text() });
        }
        self.forward(leader, &command, hops).await
    }

    async fn write_here(&self, command: Vec<u8>) -> Outcome {
        use holdfast_consensus::ProposeError as E;
        match self.consensus.propose(command).await {
            Ok((at, reply)) => Outcome::Written(at, reply),
            Err(E::NotLeader { .. } | E::Discarded { .. }) => {
                Outcome::Again(ProposeError::NoLeader { detail: requests::LEADER_CHANGING.text() })
            }
            Err(E::Overloaded { limit }) => Outcome::Failed(ProposeError::Overloaded { limit }),
            Err(E::TimedOut(after)) => Outcome::Failed(ProposeError::Timeout(after)),
            Err(E::TooLarge { size_bytes, limit_bytes }) => {
                Outcome::Failed(ProposeError::TooLarge { size_bytes, limit_bytes })
            }
            Err(E::Stopped(_)) => Outcome::Failed(ProposeError::Stopping),
        }
    }

    /// Forwards a command to the leader. Gives up early when another leader is known: a command to a dead leader would
    /// wait for its timeout.
    async fn forward(&self, leader: NodeId, command: &[u8], hops: u32) -> Outcome {
        let address = self.live.borrow().address_of(leader, &self.replica.ledger);
        let Some(address) = address else {
            let detail = requests::LEADER_ADDRESS_UNKNOWN.with(&[&leader]);
            return Outcome::Again(ProposeError::NoLeader { detail });
        };
        let unreachable =
            |detail: Text| ProposeError::Unreachable { leader, address: address.clone(), detail };
        let (Some(cluster), Ok(channel)) = (self.membership.cluster(), self.peers.channel(&address)) else {
            return Outcome::Again(unreachable(requests::CANNOT_DIAL.text()));
        };
        let call = calls::propose(channel, cluster, command.to_vec(), hops + 1, TRY_TIMEOUT);
        let answer = tokio::select! {
            answer = call => answer,
            () = self.another_leads(leader) => return Outcome::Again(unreachable(requests::OTHER_LEADER.text())),
        };
        match answer {
            Ok((term, index, reply)) => Outcome::Written(LogId { term, index }, reply),
            Err(PeerError::Unreachable(detail)) => {
                // After a long cut a connection waits for up to a minute before its next attempt. The next call makes a
                // new one.
                self.peers.forget(&address);
                Outcome::Again(unreachable(detail))
            }
            Err(PeerError::Busy(detail)) => Outcome::Again(ProposeError::Refused { detail }),
            // The leader answered, and would give the same answer again.
            Err(PeerError::Refused(detail) | PeerError::Taken(detail)) => {
                Outcome::Failed(ProposeError::Refused { detail })
            }
        }
    }

    /// Returns once this agent knows another leader than `old`.
    async fn another_leads(&self, old: NodeId) {
        let (mut status, mut live) = (self.consensus.watch(), self.live.clone());
        loop {
            let leader = status.borrow_and_update().leader.or(live.borrow_and_update().leader);
            if leader.is_some_and(|l| l != old) {
                return;
            }
            let changed = tokio::select! { c = status.changed() => c, c = live.changed() => c };
            if changed.is_err() {
                return std::future::pending().await;
            }
        }
    }
}

impl RaftHandle for Proposer {
    fn propose(
        &self,
        actor: Actor,
        request: RequestId,
        body: Body,
    ) -> BoxFuture<'_, Result<(LogId, Reply), ProposeError>> {
        Box::pin(async move {
            // The leader may run an older build, which couldn't even decode the command.
            let writable = self.replica.read(|l| l.check_writable(&body));
            writable.map_err(|e| ProposeError::Unwritable { detail: e.message })?;
            let command = self.replica.command(WallTime::default(), actor, request, body);
            let (at, reply) = self.write_draft(Draft::Decoded(Box::new(command)), 0).await?;
            let reply = codec::decode_reply(&reply).map_err(|e| ProposeError::Refused {
                detail: format!("the command was written, but the leader's answer can't be read: {e}").into(),
            })?;
            Ok((at, reply))
        })
    }

    fn confirm_read(&self) -> BoxFuture<'_, Result<ConfirmedRead, ReadError>> {
        Box::pin(self.reads.confirm())
    }

    fn view(&self) -> RaftView {
        let s = self.consensus.status();
        let index = |id: Option<LogId>| id.map_or(0, |l| l.index);
        let observer = !s.voters.iter().any(|(id, _)| *id == self.me);
        RaftView {
            role: match s.role {
                _ if observer => "observer",
                holdfast_consensus::Role::Leader => "leader",
                holdfast_consensus::Role::Candidate => "candidate",
                holdfast_consensus::Role::Follower => "follower",
                holdfast_consensus::Role::Learner => "observer",
                holdfast_consensus::Role::Stopped => "stopped",
            },
            term: if observer { self.live.borrow().term } else { s.term },
            last_log: index(s.last_log),
            committed: index(s.committed),
            applied: self.replica.read(|l| l.applied.index),
            snapshot: index(s.snapshot),
            log_entries: s.log_len,
            learners: s.learners.clone(),
            changing: s.groups.len() > 1,
        }
    }

    fn transfer_leader(&self, to: NodeId) -> BoxFuture<'_, Result<(), ProposeError>> {
        Box::pin(async move {
            let refused = |error: ConsensusError| ProposeError::Refused { detail: error.to_string().into() };
            transfer(&self.consensus, to).await.map_err(refused)
        })
    }

    fn take_snapshot(&self) -> BoxFuture<'_, Result<u64, ProposeError>> {
        Box::pin(async move {
            let failed = |detail: Text| ProposeError::Refused { detail };
            let before = self.consensus.status();
            if !before.voters.iter().any(|(id, _)| *id == self.me) {
                return Err(failed("this agent has no vote and keeps no log; ask a voter".into()));
            }
            let wanted = before.applied;
            self.consensus.trigger_snapshot().await.map_err(|e| failed(e.to_string().into()))?;
            let mut status = self.consensus.watch();
            let taken = status.wait_for(|s| s.snapshot >= wanted);
            match tokio::time::timeout(SNAPSHOT_TIMEOUT, taken).await {
                Ok(Ok(s)) => Ok(s.snapshot.map_or(0, |l| l.index)),
                Ok(Err(_)) => Err(ProposeError::Stopping),
                Err(_) => Err(ProposeError::Timeout(SNAPSHOT_TIMEOUT)),
            }
        })
    }
}

/// Hands the leadership to another voter, and waits until this node doesn't lead any more. Without that, the planner
/// would ask again.
pub async fn transfer(consensus: &Consensus, to: NodeId) -> Result<(), ConsensusError> {
    consensus.transfer_leader(to).await?;
    let mut status = consensus.watch();
    let followed = status.wait_for(|status| status.leader == Some(to));
    match tokio::time::timeout(LEADER_SILENT_FOR, followed).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(_)) => Err(ConsensusError::Stopped("its core has ended".into())),
        Err(_) => Err(ConsensusError::Voters(format!("{to} didn't take over the leadership in time"))),
    }
}
