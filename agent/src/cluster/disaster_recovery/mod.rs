//! Recovers the cluster after a majority of the voters was lost for good (`holdfast raft recover`).
//!
//! The node on which the command runs becomes the only voter, of a cluster with a new id. So lost voters that come back
//! can't mix with it. The other members that answer follow it. Each of them writes a [`plan`] to its disk and starts
//! itself anew, and the next process carries out the plan.

pub mod left_behind;
mod old_cluster;
pub mod plan;
mod survey;

use crate::input::Input;
use cluster_core::{
    any_error::{AnyError, bail},
    ids::{ClusterId, LogId, NodeId},
    text::Text,
    time::WallTime,
};
use futures::{StreamExt as _, future::BoxFuture, stream};
use holdfast_api::backend::{RecoveredCluster, RecoveryPreview};
use holdfast_common::{clock, disaster_recovery_files, files};
use holdfast_consensus::{Consensus, recover::write_copy};
use holdfast_node::{
    Identity, membership::ClusterMembership, raft::Actor, replica::Replica, snapshot::ClusterSnapshot,
};
use holdfast_peer::{
    disaster_recovery::{FollowerState, RecoveryStep, ReplacedCluster, follow_recovery},
    refused::Refused,
};
use holdfast_transport::client::Peers;
use plan::{Lead, RecoveryPlan, copy_dir};
use std::{
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};
use survey::Survey;
use tokio::sync::{Semaphore, mpsc, watch};

/// How long a member refuses other recoveries after it agreed to one.
const RESERVED_FOR: Duration = Duration::from_secs(20);
/// The answer to the operator, or to the recovering node, is sent in this time before the agent starts itself anew.
const ANSWERED_WITHIN: Duration = Duration::from_millis(300);
/// The time limit of one call to a member.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// Members that are called at the same time.
const CALLS: usize = 64;

/// Ends the agent, so that the program starts itself anew.
pub struct Restart {
    wanted: AtomicBool,
    stop: watch::Sender<bool>,
}

impl Restart {
    #[must_use]
    pub fn new(stop: watch::Sender<bool>) -> Arc<Self> {
        Arc::new(Self { wanted: AtomicBool::new(false), stop })
    }

    /// Restarts the agent once the returned value is dropped, even if that is because the caller was cancelled.
    fn when_dropped(self: &Arc<Self>) -> impl Drop + use<> {
        RestartOnDrop(self.clone())
    }

    fn soon(self: &Arc<Self>) {
        let this = self.clone();
        tokio::spawn(async move {
            tokio::time::sleep(ANSWERED_WITHIN).await;
            this.now();
        });
    }

    pub fn now(&self) {
        self.wanted.store(true, Ordering::Release);
        self.stop.send_replace(true);
    }

    #[must_use]
    pub fn is_wanted(&self) -> bool {
        self.wanted.load(Ordering::Acquire)
    }
}

struct RestartOnDrop(Arc<Restart>);

impl Drop for RestartOnDrop {
    fn drop(&mut self) {
        self.0.soon();
    }
}

/// The recovery that a member agreed to follow.
struct Reservation {
    by: NodeId,
    until: Instant,
}

pub struct QuorumRecovery {
    pub identity: Identity,
    /// False if the agent keeps its log in memory only.
    pub on_disk: bool,
    pub membership: ClusterMembership,
    pub consensus: Consensus,
    pub replica: Arc<Replica>,
    pub peers: Arc<Peers>,
    pub live: watch::Receiver<Arc<ClusterSnapshot>>,
    pub inputs: mpsc::Sender<Input>,
    pub restart: Arc<Restart>,
    pub state: Mutex<State>,
    /// A sentence for `status` while the cluster from before a recovery still runs.
    pub old_cluster: watch::Sender<Option<Text>>,
    /// When this process started, and the newest entry that it found in its log.
    pub started_at: WallTime,
    pub opened_at: LogId,
    /// At most one other cluster is asked at a time.
    pub asks_back: Semaphore,
}

#[derive(Default)]
pub struct State {
    /// Since when this agent has known no leader.
    leaderless_since: Option<(Instant, WallTime)>,
    reservation: Option<Reservation>,
}

impl QuorumRecovery {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes since when there is no leader. Runs until the agent ends.
    pub async fn watch_leader(self: Arc<Self>) {
        let mut live = self.live.clone();
        loop {
            let has_leader = live.borrow_and_update().leader.is_some();
            {
                let mut state = self.state();
                if has_leader {
                    state.leaderless_since = None;
                } else {
                    state.leaderless_since.get_or_insert_with(|| (Instant::now(), clock::wall()));
                }
            }
            if live.changed().await.is_err() {
                return;
            }
        }
    }

    /// The leader, if it was heard lately. Consensus itself names a lost leader until it elects another one.
    fn leader(&self) -> Option<NodeId> {
        self.live.borrow().leader
    }

    /// What this node would contribute to a recovery.
    fn follower_state(&self) -> FollowerState {
        let logged = self.consensus.status().last_log.unwrap_or_default();
        FollowerState { last: logged.max(self.replica.read(|l| l.applied)), leader: self.leader() }
    }

    /// Refuses other recoveries for a while.
    fn reserve(&self, by: NodeId) -> Result<(), AnyError> {
        let mut state = self.state();
        let other = state.reservation.as_ref().filter(|r| r.by != by && r.until > Instant::now());
        if let Some(other) = other {
            let name = self.replica.read(|l| l.node_name(other.by));
            bail!("the cluster is being recovered on {name}: see `holdfast status` in a moment");
        }
        state.reservation = Some(Reservation { by, until: Instant::now() + RESERVED_FOR });
        Ok(())
    }

    /// Answers the node `by`, which recovers the cluster or is about to.
    pub async fn follow(&self, by: NodeId, step: RecoveryStep) -> Result<FollowerState, Refused> {
        let state = self.follower_state();
        let cluster = match step {
            RecoveryStep::Inspect => return Ok(state),
            // The caller doesn't go on if there is a leader.
            _ if state.leader.is_some() => return Ok(state),
            RecoveryStep::Reserve => {
                self.reserve(by).map_err(|why| Refused::Busy(why.into()))?;
                return Ok(state);
            }
            RecoveryStep::Follow(cluster) => cluster,
        };
        self.reserve(by).map_err(|why| Refused::Busy(why.into()))?;
        self.adopt(cluster).await.map_err(|why| Refused::Unavailable(why.into()))?;
        Ok(state)
    }

    /// Makes this node follow the cluster that replaced its own.
    async fn adopt(&self, cluster: ClusterId) -> Result<(), AnyError> {
        if !self.on_disk {
            bail!("it keeps its data in memory: start it again");
        }
        let saved = RecoveryPlan::new(cluster, None).save(&self.identity.data_dir).await;
        saved?;
        tracing::warn!(%cluster, "the cluster was recovered on another node; this agent starts anew to follow it");
        self.restart.soon();
        Ok(())
    }

    /// A member of the recovered cluster says that this node has the cluster id from before.
    pub async fn replaced(&self, cluster: ClusterId, notice: &ReplacedCluster) {
        if notice.left_behind {
            let why = left_behind::explain(&self.identity.name, notice);
            let _stopping = self.inputs.send(Input::Fatal(why.into())).await;
        } else if let Err(error) = self.adopt(cluster).await {
            tracing::error!(%error, "this node can't follow the recovered cluster yet");
        }
    }

    async fn survey(&self, step: RecoveryStep) -> Result<Survey, AnyError> {
        survey::survey(self, step).await
    }

    async fn recover_as(&self, actor: Actor, off: Vec<String>) -> Result<RecoveredCluster, AnyError> {
        let me = self.identity.node;
        self.reserve(me)?;
        let outcome = self.recover_reserved(actor, off).await;
        if outcome.is_err() {
            self.state().reservation = None;
        }
        outcome
    }

    async fn recover_reserved(&self, actor: Actor, off: Vec<String>) -> Result<RecoveredCluster, AnyError> {
        // First without a reservation: if another node must recover the cluster, the members must be free to follow it.
        self.survey(RecoveryStep::Inspect).await?;
        let found = self.survey(RecoveryStep::Reserve).await?;
        let off = off.iter().map(|name| found.lost_node(name)).collect::<Result<Vec<NodeId>, AnyError>>()?;
        let data_dir = &self.identity.data_dir;
        if found.from_copy {
            files::create_dir(&disaster_recovery_files::dir(data_dir))?;
            let (at, state) =
                self.replica.read(|l| (l.applied, holdfast_ledger_file::codec::encode_ledger(l)));
            write_copy(&copy_dir(data_dir), at, state).await?;
        }
        let unconfirmed = found.lost().filter(|m| !off.contains(&m.node)).map(|m| m.name.clone()).collect();
        let lead = Lead {
            actor: actor.name,
            caller: actor.caller,
            reachable: found.reachable().map(|m| m.node).collect(),
            off,
            leaderless_since: found.leaderless_since,
            from_copy: found.from_copy,
            lost_minority: found.lost_minority,
        };
        let plan = RecoveryPlan::new(ClusterId(rand::random()), Some(lead));
        // From here on, this node recovers the cluster, whatever happens to this process.
        plan.save(data_dir).await?;
        let _restart = self.restart.when_dropped();
        self.lead_others(&found, plan.cluster).await;
        let (cluster, kept_in) = (plan.cluster, plan.kept_in(data_dir));
        Ok(RecoveredCluster { cluster, kept_in, unconfirmed })
    }

    /// Has the other members follow. One that isn't reached now learns of the recovery when it meets a member.
    async fn lead_others(&self, found: &Survey, cluster: ClusterId) {
        let Some(replaced) = self.membership.cluster() else { return };
        let calls = found.reachable().filter(|m| m.node != self.identity.node).map(|member| async move {
            let step = RecoveryStep::Follow(cluster);
            let told = match self.peers.channel(&member.address) {
                Ok(channel) => {
                    let me = self.identity.node;
                    let call = follow_recovery(channel, replaced, me, member.node, step, CALL_TIMEOUT);
                    call.await.map(drop).map_err(|error| error.to_string())
                }
                Err(error) => Err(error.cause),
            };
            if let Err(error) = told {
                tracing::warn!(node = member.name, error, "a member doesn't follow the recovery yet");
            }
        });
        let calls: Vec<_> = calls.collect();
        stream::iter(calls).buffer_unordered(CALLS).collect::<Vec<()>>().await;
    }
}

impl holdfast_api::backend::ClusterRecovery for QuorumRecovery {
    fn preview(&self) -> BoxFuture<'_, Result<RecoveryPreview, AnyError>> {
        Box::pin(async move { Ok(self.survey(RecoveryStep::Inspect).await?.preview(&self.replica)) })
    }

    fn recover(&self, actor: Actor, off: Vec<String>) -> BoxFuture<'_, Result<RecoveredCluster, AnyError>> {
        Box::pin(self.recover_as(actor, off))
    }

    fn why_not_off(&self, node: NodeId) -> BoxFuture<'_, Option<Text>> {
        Box::pin(self.answers(node))
    }
}
