//! Stops everything that runs on this node before the agent ends, if it can't outlive the agent: the host or the
//! agent's container is stopping, the package is being removed, or the agent runs with `--dev`.
//!
//! The node drains first, so that each workload gets SIGTERM and its `stop_timeout`, and starts on another node. What
//! can't be moved is stopped here. The next agent of this node lifts the drain, unless an operator had drained the node
//! before. A drill drains the node in the same way.
//!
//! A voter that the majority needs drains even without workloads, so that the leader takes its vote away if it can. It
//! ends when it is its turn (`shutdown_turn`).

use super::shutdown_turn::ShutdownTurn;
use crate::input::Input;
use cluster_core::{
    any_error::AnyError,
    ids::{NodeId, RequestId, SessionId},
    ledger::{Body, Ledger, NodeState, Scheduling},
    shutdown_turn::Turn,
};
use holdfast_common::{StorageError, files};
use holdfast_node::{propose::Proposer, raft::RaftHandle as _, replica::Replica};
use holdfast_workload::host_shutdown::systemd_is_stopping;
use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::{mpsc, oneshot},
    time::{Instant, sleep, timeout},
};

/// The file in `data_dir` that exists from the drain until the next agent has lifted it.
const MARK: &str = "drained_for_stop";
/// Exists while the package is being removed. `deploy/package/remove.sh` makes it.
const REMOVAL: &str = "/run/holdfast/removal";
/// How long to wait until the drain is in the ledger. After that, there is no leader that could move anything.
const DRAIN_WRITTEN_WITHIN: Duration = Duration::from_secs(5);
/// Moves count as finished when nothing has changed for this long and nothing is being stopped.
const MOVES_STALL_AFTER: Duration = Duration::from_secs(5);
/// How long to wait until the last ends are in the ledger. Without them, the node's death is detected as usual.
const REPORTED_WITHIN: Duration = Duration::from_secs(3);
const POLL_EVERY: Duration = Duration::from_millis(50);
/// Pause between two attempts to lift the drain.
const UNDRAIN_AGAIN: Duration = Duration::from_secs(1);

/// Whether everything that runs on this node must end with this agent.
pub async fn must_stop_workloads(dev: bool) -> bool {
    dev || std::process::id() == 1 || Path::new(REMOVAL).exists() || systemd_is_stopping().await
}

/// Drains this node and stops everything on it.
pub struct HostStop {
    pub me: NodeId,
    pub name: String,
    pub data_dir: PathBuf,
    pub proposer: Arc<Proposer>,
    pub replica: Arc<Replica>,
    pub inputs: mpsc::Sender<Input>,
    /// Whether the agent waits for other voters to return.
    pub is_patient: bool,
}

impl HostStop {
    /// Sends `Input::Stopped` at the end. The guards limit the duration to the longest `stop_timeout` and some seconds.
    /// Then a voter may wait for its turn.
    pub async fn run(self) {
        let began = Instant::now();
        // What ends from now on can't start here again. So it moves without a snapshot before its stop, and waits for
        // this host if the last one fails. A stopped cluster has nothing to move, and may have no leader any more.
        if self.replica.read(|ledger| !ledger.is_cluster_stopped())
            && !matches!(timeout(DRAIN_WRITTEN_WITHIN, self.announce()).await, Ok(Ok(())))
        {
            tracing::warn!("the cluster doesn't know that this host stops");
        }
        let turn = ShutdownTurn { me: self.me, replica: &self.replica, live: &self.proposer.live };
        let has_leader = self.proposer.live.borrow().leader.is_some();
        if self.placed() > 0 || (has_leader && matches!(turn.now(), Turn::GiveUpVote | Turn::WaitFor(_))) {
            let drained = drain(&self.proposer, &self.replica, (self.me, &self.name), &self.data_dir);
            match timeout(DRAIN_WRITTEN_WITHIN, drained).await {
                Ok(Ok(())) => self.await_moves().await,
                Ok(Err(why)) => tracing::warn!(%why, "nothing can be moved; what runs here is stopped"),
                Err(_) => tracing::warn!("no leader answers; what runs here is stopped"),
            }
        }
        let (done, ended) = oneshot::channel();
        let _stopping = self.inputs.send(Input::StopAll(done)).await;
        let _stopping = ended.await;
        let give_up = Instant::now() + REPORTED_WITHIN;
        while self.placed() > 0 && Instant::now() < give_up {
            sleep(POLL_EVERY).await;
        }
        turn.wait(began, self.is_patient).await;
        let _stopping = self.inputs.send(Input::Stopped).await;
    }

    /// Writes `NodeStops`, and waits until this agent's ledger has it. Then it has those of all earlier hosts, too.
    async fn announce(&self) -> Result<(), AnyError> {
        propose(&self.proposer, &self.name, Body::NodeStops { node: self.me }).await?;
        while !self.replica.read(|ledger| ledger.nodes.get(&self.me).is_none_or(|node| node.stops)) {
            sleep(POLL_EVERY).await;
        }
        Ok(())
    }

    fn placed(&self) -> usize {
        self.replica.read(|ledger| ledger.placements_on(self.me).count())
    }

    /// Returns once nothing is placed on this node or no further moves are expected.
    async fn await_moves(&self) {
        let placements = |ledger: &Ledger| -> Vec<Placed> {
            ledger
                .placements_on(self.me)
                .map(|(name, index, placement)| (name.to_owned(), index, placement.evicted.is_some()))
                .collect()
        };
        let mut moves = Moves { placed: Vec::new(), changed_at: Instant::now() };
        let has_leader = || self.proposer.live.borrow().leader.is_some();
        while moves.go_on(Instant::now(), self.replica.read(placements), has_leader()) {
            sleep(POLL_EVERY).await;
        }
    }
}

/// A workload, an index, and whether that instance is being stopped.
type Placed = (String, u32, bool);

/// The progress of this node's drain.
struct Moves {
    placed: Vec<Placed>,
    changed_at: Instant,
}

impl Moves {
    /// Takes what is placed on this node now, and returns whether further moves are expected.
    fn go_on(&mut self, now: Instant, placed: Vec<Placed>, has_leader: bool) -> bool {
        // An instance that is being stopped has its own timeout. But only a leader can write its end to the ledger.
        if placed != self.placed || (has_leader && placed.iter().any(|(_, _, ends)| *ends)) {
            (self.placed, self.changed_at) = (placed, now);
        }
        !self.placed.is_empty() && now - self.changed_at < MOVES_STALL_AFTER
    }
}

/// Drains this node until `undrain` is called, or until the next agent of this node has joined.
pub async fn drain(
    proposer: &Proposer,
    replica: &Replica,
    (me, name): (NodeId, &str),
    data_dir: &Path,
) -> Result<(), AnyError> {
    let scheduling = replica.read(|ledger| ledger.nodes.get(&me).map(|node| node.scheduling));
    // A quarantined node is marked, too: otherwise nothing would lift its drain.
    if matches!(scheduling, Some(Scheduling::Eligible | Scheduling::Quarantined)) {
        let path = data_dir.join(MARK);
        let marked = tokio::task::spawn_blocking(move || files::replace(&path, &[])).await;
        marked??;
    }
    propose(proposer, name, Body::NodeDraining { node: me }).await
}

async fn propose(proposer: &Proposer, name: &str, body: Body) -> Result<(), AnyError> {
    let written = proposer.propose(format!("node:{name}").into(), RequestId(rand::random()), body).await;
    written.map(|_| ()).map_err(AnyError::from)
}

/// Lifts the drain of an earlier stop, once this session of the node is in the ledger.
pub async fn undrain(
    proposer: Arc<Proposer>,
    replica: Arc<Replica>,
    (me, session, name): (NodeId, SessionId, String),
    data_dir: PathBuf,
) -> Result<(), StorageError> {
    let path = data_dir.join(MARK);
    if files::read_if_there(&path)?.is_none() {
        return Ok(());
    }
    let mut applied = replica.applied();
    let is_back = |ledger: &Ledger| {
        ledger.nodes.get(&me).is_some_and(|n| n.session == session && n.state == NodeState::Alive)
    };
    while !replica.read(is_back) {
        if applied.changed().await.is_err() {
            return Ok(());
        }
    }
    while let Err(why) = propose(&proposer, &name, Body::NodeUndrained { node: me }).await {
        tracing::debug!(%why, "the drain of the last stop isn't lifted yet");
        sleep(UNDRAIN_AGAIN).await;
    }
    files::remove(&path)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns for how many seconds a drain waits for one instance that never leaves the ledger, up to 600.
    fn waits(ends: bool, has_leader: impl Fn(u64) -> bool) -> u64 {
        let began = Instant::now();
        let mut moves = Moves { placed: Vec::new(), changed_at: began };
        let goes_on = |second: &u64| {
            let placed = vec![("db".to_owned(), 0, ends)];
            moves.go_on(began + Duration::from_secs(*second), placed, has_leader(*second))
        };
        (0..600).take_while(goes_on).count() as u64
    }

    #[test]
    fn an_instance_that_stops_is_awaited_only_while_there_is_a_leader() {
        assert_eq!(waits(true, |_| true), 600);
        assert_eq!(waits(true, |second| !(20..23).contains(&second)), 600, "an election");
        assert_eq!(waits(true, |second| second <= 20), 25, "the other hosts have shut down");
    }

    #[test]
    fn an_instance_that_is_not_moved_is_not_awaited() {
        assert_eq!(waits(false, |_| true), 5);
    }
}
