//! Confirms that this agent's ledger is current, so that the agent can answer reads from it.
//!
//! The leader asks a majority whether it still leads. Any other agent asks the leader up to which entry it must have
//! applied the log, and waits for that entry. One confirmation serves all reads that wait when it begins.

use crate::{
    membership::ClusterMembership,
    raft::{ConfirmedRead, ReadError},
    replica::Replica,
    rounds::Rounds,
    snapshot::ClusterSnapshot,
};
use cluster_core::{
    ids::NodeId,
    text::{Text, catalogue::requests},
};
use holdfast_consensus::Consensus;
use holdfast_peer::{
    calls::PeerError,
    read_index::{self, LeaderReport},
};
use holdfast_transport::client::Peers;
use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};
use tokio::sync::watch;

/// The time limit of a request to the leader. It asks a majority meanwhile.
const ASK_TIMEOUT: Duration = Duration::from_secs(2);
/// How long an agent waits for an entry that the leader has applied.
const APPLIED_WITHIN: Duration = Duration::from_secs(4);

#[derive(Clone)]
pub struct ReadIndex {
    pub me: NodeId,
    pub membership: ClusterMembership,
    pub consensus: Consensus,
    pub peers: Arc<Peers>,
    pub live: watch::Receiver<Arc<ClusterSnapshot>>,
    pub replica: Arc<Replica>,
    state: Arc<State>,
}

#[derive(Default)]
struct State {
    /// On the leader.
    confirmations: Rounds<Result<u64, ReadError>>,
    /// On other agents than the leader.
    requests: Rounds<Result<ConfirmedRead, ReadError>>,
    /// On the leader: its latest report, and the snapshot from which it was made.
    report: Mutex<Option<(Arc<ClusterSnapshot>, Arc<LeaderReport>)>>,
    /// On other agents: the latest report that they got.
    received: Mutex<Option<Arc<LeaderReport>>>,
}

impl ReadIndex {
    #[must_use]
    pub fn new(
        me: NodeId,
        membership: ClusterMembership,
        consensus: Consensus,
        peers: Arc<Peers>,
        live: watch::Receiver<Arc<ClusterSnapshot>>,
        replica: Arc<Replica>,
    ) -> Self {
        Self { me, membership, consensus, peers, live, replica, state: Arc::default() }
    }

    /// Returns once this agent has applied everything that was committed before this call.
    pub async fn confirm(&self) -> Result<ConfirmedRead, ReadError> {
        if self.live.borrow().is_leader {
            return self.confirm_leader().await.map(|_| ConfirmedRead::default());
        }
        let this = self.clone();
        self.state.requests.join(async move { this.ask_leader().await }).await.unwrap_or_else(stopping)
    }

    /// On the leader: returns the entry that an agent must have applied to answer reads that arrived before this call.
    pub async fn confirm_leader(&self) -> Result<u64, ReadError> {
        let (consensus, replica) = (self.consensus.clone(), self.replica.clone());
        let confirm = async move {
            consensus.read_index().await.map_err(|error| ReadError::NoLeader(error.to_string().into()))?;
            // Entries without a command aren't counted here, as the ledger doesn't get them.
            Ok(replica.read(|ledger| ledger.applied.index))
        };
        self.state.confirmations.join(confirm).await.unwrap_or_else(stopping)
    }

    /// On the leader: what it knows besides the ledger.
    #[must_use]
    pub fn report(&self) -> Option<Arc<LeaderReport>> {
        let live = self.live.borrow().clone();
        if !live.is_leader {
            return None;
        }
        let mut known = self.state.report.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((from, report)) = &*known
            && Arc::ptr_eq(from, &live)
        {
            return Some(report.clone());
        }
        let report = Arc::new(LeaderReport {
            number: rand::random_range(1..=u64::MAX),
            leader: self.me,
            term: live.term,
            lease_remaining: live.lease_remaining.clone(),
            safe_in: live.safe_in.clone(),
            notes: live.notes.clone(),
            unreached: live.unreached.clone(),
        });
        *known = Some((live, report.clone()));
        Some(report)
    }

    async fn ask_leader(&self) -> Result<ConfirmedRead, ReadError> {
        let no_leader = |why: &Text| ReadError::NoLeader(why.to_owned());
        let leader = self.live.borrow().leader.filter(|leader| *leader != self.me);
        let leader = leader.ok_or_else(|| no_leader(&requests::NONE_KNOWN.text()))?;
        let address = self.live.borrow().address_of(leader, &self.replica.ledger);
        let address = address.ok_or_else(|| no_leader(&requests::ADDRESS_UNKNOWN.text()))?;
        let unreachable = |why: Text| ReadError::Unreachable { leader, address: address.clone(), why };
        let (Some(cluster), Ok(channel)) = (self.membership.cluster(), self.peers.channel(&address)) else {
            return Err(unreachable(requests::CANNOT_DIAL.text()));
        };
        let known = self.state.received.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let known = known.filter(|report| report.leader == leader);
        let number = known.as_ref().map_or(0, |report| report.number);
        let answer = tokio::select! {
            answer = read_index::ask(channel, cluster, leader, number, ASK_TIMEOUT) => answer,
            () = self.another_leads(leader) => return Err(no_leader(&requests::OTHER_LEADER.text())),
        };
        let answer = answer.map_err(|error| match error {
            PeerError::Unreachable(why) | PeerError::Busy(why) => unreachable(why),
            PeerError::Refused(why) | PeerError::Taken(why) => ReadError::Refused(why),
        })?;
        let report = answer.report.or(known);
        self.state.received.lock().unwrap_or_else(PoisonError::into_inner).clone_from(&report);
        let mut applied = self.replica.applied();
        let reached = applied.wait_for(|applied| *applied >= answer.index);
        match tokio::time::timeout(APPLIED_WITHIN, reached).await {
            Ok(Ok(_)) => Ok(ConfirmedRead { report, drill: answer.drill }),
            Ok(Err(_)) => stopping(),
            Err(_) => {
                let why = requests::ENTRY_LATE.with(&[&answer.index, &APPLIED_WITHIN]);
                Err(unreachable(why))
            }
        }
    }

    /// Returns once this agent knows another leader than `old`, or none.
    async fn another_leads(&self, old: NodeId) {
        let mut live = self.live.clone();
        if live.wait_for(|live| live.leader != Some(old)).await.is_err() {
            std::future::pending().await
        }
    }
}

fn stopping<T>() -> Result<T, ReadError> {
    Err(ReadError::NoLeader(requests::AGENT_STOPPING.text()))
}
