//! Keeps this agent on cluster time, and measures by how much the clock of its host is off.
//!
//! An agent asks the leader for the time now and then. The leader compares cluster time with what the voters measured.
//!
//! After a loss of power, a host with a wrong clock may lead before anybody has compared the clocks. Schedules, silences
//! and tokens must not go by that clock. So time continues from the ledger's clock (`hold_time`) until the new leader has
//! asked the other voters. Entries of that moment get a time from before the outage, so voters try to confirm their
//! clocks before the election.

use cluster_core::{
    ids::NodeId,
    lease::Groups,
    ledger::NodeState,
    time::WallTime,
    time_source::{SET_BACK_MS, TOLERATED_MS, adjustment, first_time},
};
use futures::{StreamExt as _, stream::FuturesUnordered};
use holdfast_common::clock;
use holdfast_node::{membership::ClusterMembership, replica::Replica, snapshot::ClusterSnapshot};
use holdfast_peer::calls;
use holdfast_transport::client::Peers;
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};
use tokio::sync::watch;

/// Interval of requests for the time while this host's clock is right, and while it is off.
const ASK_EVERY: Duration = Duration::from_secs(600);
const ASK_EVERY_WHILE_OFF: Duration = Duration::from_secs(30);
/// Interval at which the leader compares cluster time with the voters' clocks. Schedules go by a wrong time until then.
const COMPARE_EVERY: Duration = Duration::from_secs(5);
/// Pause after a request without an answer, and while there is no leader.
const ASK_AGAIN: Duration = Duration::from_secs(2);
/// The same before the first election, which follows soon after the other voter has started.
const CONFIRM_AGAIN: Duration = Duration::from_millis(100);
/// A slower answer says too little about the time.
const ANSWERS_WITHIN: Duration = Duration::from_secs(1);
/// All voters have measured again this long after cluster time was moved.
const VOTERS_MEASURE_WITHIN: Duration = Duration::from_secs(120);
/// The published difference changes only by more than this: each change is an entry of the ledger.
const PUBLISHED_STEP_MS: i64 = 10_000;

/// Whether this process has compared its host's clock with that of others.
static MEASURED: AtomicBool = AtomicBool::new(false);
/// Whether a majority of the voters has the time of this host's clock.
static CONFIRMED: AtomicBool = AtomicBool::new(false);
/// Whether this agent leads, and its time continues from the ledger's clock meanwhile.
static HOLDS: AtomicBool = AtomicBool::new(false);

/// Cluster time, for agents that compare their clocks with it. `None`: this agent doesn't know it.
#[must_use]
pub fn time_for_others() -> Option<WallTime> {
    (!HOLDS.load(Ordering::Relaxed)).then(clock::wall)
}

/// The difference of this host's clock that belongs into its profile. While time is held, the present difference is how
/// long the cluster was off. The leader would take that for a known error of its clock, and keep the held time.
#[must_use]
pub fn reported_ahead_ms(replica: &Replica, me: NodeId) -> i64 {
    if HOLDS.load(Ordering::Relaxed) { recorded_ahead_ms(replica, me) } else { clock::host_ahead_ms() }
}

/// The difference of this host's clock according to the ledger.
fn recorded_ahead_ms(replica: &Replica, me: NodeId) -> i64 {
    replica.read(|ledger| ledger.nodes.get(&me).map_or(0, |node| node.profile.clock_ahead_ms))
}

fn set_measured() {
    MEASURED.store(true, Ordering::Relaxed);
    HOLDS.store(false, Ordering::Relaxed);
}

/// Sets cluster time on an agent that begins to lead. If its host's clock wasn't compared with others yet, time continues
/// from the ledger's clock.
pub fn hold_time(replica: &Replica, me: NodeId, voters: &Groups) {
    if MEASURED.load(Ordering::Relaxed) {
        return;
    }
    recall(replica, me);
    let known = replica.read(|ledger| ledger.clock);
    let is_alone = voters.iter().flatten().count() <= 1;
    let is_confirmed = CONFIRMED.load(Ordering::Relaxed) && recorded_ahead_ms(replica, me) == 0;
    if !is_alone && !is_confirmed && is_long_ago(known) {
        HOLDS.store(true, Ordering::Relaxed);
        clock::set_host_ahead_ms(ahead_of(known));
    }
}

/// Whether the ledger's last entry is so old that this host's clock may be wrong.
fn is_long_ago(last_entry: WallTime) -> bool {
    last_entry != WallTime::default() && clock::wall().since_ms(last_entry) > SET_BACK_MS
}

/// Goes by the difference that this agent published before it restarted, until it measures its clock. After a loss of
/// power a host may have forgotten the time. The ledger's clock is then right, until the voters have compared theirs.
fn recall(replica: &Replica, me: NodeId) {
    publish(recorded_ahead_ms(replica, me));
    let known = replica.read(|ledger| ledger.clock);
    if known.since_ms(clock::wall()) > SET_BACK_MS {
        publish(ahead_of(known));
    }
}

/// By how much this host's clock is ahead of `time`.
fn ahead_of(time: WallTime) -> i64 {
    clock::host_wall_ms().saturating_sub(i64::try_from(time.0).unwrap_or(i64::MAX))
}

pub struct Timekeeper {
    pub me: NodeId,
    pub membership: ClusterMembership,
    pub peers: Arc<Peers>,
    pub live: watch::Receiver<Arc<ClusterSnapshot>>,
    pub replica: Arc<Replica>,
}

impl Timekeeper {
    /// Runs as long as the agent.
    pub async fn run(self) {
        clock::follow_host_clock();
        // If this agent leads soon, its first entries must already have cluster time.
        recall(&self.replica, self.me);
        let confirmation = async {
            self.confirm_clock().await;
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = confirmation => {}
            () = self.keep_time() => {}
        }
    }

    /// Spares a voter with a right clock from holding the time.
    async fn confirm_clock(&self) {
        let mut live = self.live.clone();
        if live.wait_for(|now| now.is_voter || MEASURED.load(Ordering::Relaxed)).await.is_err() {
            return;
        }
        let others: Vec<NodeId> = live.borrow().voters.keys().copied().filter(|id| *id != self.me).collect();
        let answers: FuturesUnordered<_> =
            others.into_iter().map(|voter| self.has_same_time(voter)).collect();
        if majority_agrees(answers).await {
            CONFIRMED.store(true, Ordering::Relaxed);
            if recorded_ahead_ms(&self.replica, self.me) == 0 && HOLDS.swap(false, Ordering::Relaxed) {
                recall(&self.replica, self.me);
            }
        }
    }

    /// Asks until the voter answers, or this agent has measured its clock in the usual way.
    async fn has_same_time(&self, voter: NodeId) -> bool {
        while !MEASURED.load(Ordering::Relaxed) {
            let is_needed =
                HOLDS.load(Ordering::Relaxed) || is_long_ago(self.replica.read(|ledger| ledger.clock));
            if is_needed && let Some(time) = self.time_of(voter).await {
                return ahead_of(time).abs() <= TOLERATED_MS;
            }
            tokio::time::sleep(CONFIRM_AGAIN).await;
        }
        false
    }

    async fn time_of(&self, voter: NodeId) -> Option<WallTime> {
        let live = self.live.borrow().clone();
        let channel = self.peers.channel(&live.address_of(voter, &self.replica.ledger)?).ok()?;
        let cluster = self.membership.cluster()?;
        calls::time(channel, cluster, voter, ANSWERS_WITHIN).await.ok()?
    }

    async fn keep_time(&self) {
        let (mut moved_at, mut live) = (None, self.live.clone());
        loop {
            let leader = self.live.borrow().leader;
            // The next leader may need this voter's time for a majority.
            if leader.is_some_and(|leader| leader != self.me) && HOLDS.swap(false, Ordering::Relaxed) {
                recall(&self.replica, self.me);
            }
            let pause = match leader {
                None => ASK_AGAIN,
                Some(leader) if leader == self.me => {
                    if !MEASURED.load(Ordering::Relaxed) && self.ask_voters().await {
                        // What others have measured until now was by another time.
                        moved_at = Some(Instant::now());
                    }
                    self.compare(&mut moved_at);
                    if MEASURED.load(Ordering::Relaxed) { COMPARE_EVERY } else { ASK_AGAIN }
                }
                Some(leader) => match self.ask(leader).await {
                    Some(ahead_ms) => {
                        set_measured();
                        publish(ahead_ms);
                        if ahead_ms == 0 { ASK_EVERY } else { ASK_EVERY_WHILE_OFF }
                    }
                    None => ASK_AGAIN,
                },
            };
            // A new leader may have a wrong clock. It learns that from the other agents' measurements, so they measure
            // at once.
            let new_leader = live.wait_for(|now| now.leader != leader);
            if let Ok(Err(_agent_ends)) = tokio::time::timeout(pause, new_leader).await {
                return;
            }
        }
    }

    /// By how much this host's clock is ahead of the leader's time. `None`: the leader gave no usable answer.
    async fn ask(&self, leader: NodeId) -> Option<i64> {
        let address = self.live.borrow().members.get(&leader).map(|m| m.address.clone())?;
        let (cluster, channel) = (self.membership.cluster()?, self.peers.channel(&address).ok()?);
        let (asked_at, before) = (Instant::now(), clock::host_wall_ms());
        let time = calls::time(channel, cluster, leader, ANSWERS_WITHIN).await.ok()??;
        let took_ms = i64::try_from(asked_at.elapsed().as_millis()).unwrap_or(i64::MAX);
        let ahead = before + took_ms / 2 - i64::try_from(time.0).ok()?;
        Some(if ahead.abs() <= TOLERATED_MS { 0 } else { ahead })
    }

    /// On a leader that hasn't compared its clock yet: sets cluster time to what most voters say. Returns whether enough
    /// of them answered.
    async fn ask_voters(&self) -> bool {
        let (voters, host_ms) = (self.live.borrow().voters.clone(), clock::host_wall_ms());
        let others = voters.keys().filter(|id| **id != self.me);
        let asked = others.map(async |voter| {
            let ahead = self.ask(*voter).await?;
            // A time by this host's clock, which went on meanwhile.
            Some(host_ms.saturating_sub(ahead))
        });
        let answers: Vec<i64> = futures::future::join_all(asked).await.into_iter().flatten().collect();
        if (answers.len() + 1) * 2 <= voters.len() {
            return false;
        }
        // This host's clock may have been known to be off before the agent restarted.
        let own = host_ms.saturating_sub(recorded_ahead_ms(&self.replica, self.me));
        let ahead = host_ms.saturating_sub(first_time(own, answers));
        set_measured();
        publish(if ahead.abs() <= TOLERATED_MS { 0 } else { ahead });
        true
    }

    /// Moves cluster time, which this leader sets, to what most voters' clocks say.
    fn compare(&self, moved_at: &mut Option<Instant>) {
        let voters = self.live.borrow().voters.clone();
        let others_measure = voters.keys().any(|id| *id != self.me);
        if others_measure && moved_at.is_some_and(|at| at.elapsed() < VOTERS_MEASURE_WITHIN) {
            return;
        }
        let mut ahead: Vec<i64> = self.replica.read(|ledger| {
            let others = voters.keys().filter(|id| **id != self.me).filter_map(|id| ledger.nodes.get(id));
            others.filter(|n| n.state == NodeState::Alive).map(|n| n.profile.clock_ahead_ms).collect()
        });
        let mine = clock::host_ahead_ms();
        ahead.push(mine);
        let by = adjustment(ahead);
        if by != 0 {
            tracing::warn!(by_ms = by, "cluster time is moved to what the clocks of most voters say");
            *moved_at = Some(Instant::now());
            let left = mine - by;
            publish(if left.abs() <= TOLERATED_MS { 0 } else { left });
        }
    }
}

/// Whether this voter and those of the others that agree are a majority. Waits for no more answers than that needs.
async fn majority_agrees(mut others: FuturesUnordered<impl Future<Output = bool>>) -> bool {
    let voters = others.len() + 1;
    let mut agreeing = 1;
    while let Some(agrees) = others.next().await {
        agreeing += usize::from(agrees);
        if agreeing * 2 > voters {
            return true;
        }
    }
    false
}

fn publish(ahead_ms: i64) {
    let published = clock::host_ahead_ms();
    if published == ahead_ms
        || (ahead_ms != 0 && published != 0 && (ahead_ms - published).abs() < PUBLISHED_STEP_MS)
    {
        return;
    }
    if ahead_ms != 0 {
        tracing::warn!(
            ahead_ms,
            "this host's clock differs from the cluster's time, which this agent goes by: set the clock"
        );
    }
    clock::set_host_ahead_ms(ahead_ms);
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;

    #[test]
    fn held_time_is_not_reported_as_an_error_of_the_clock() {
        let replica = Replica::new();
        // All tests of this process share the clock, so the cluster was off for only a millisecond.
        clock::set_host_ahead_ms(1);
        HOLDS.store(true, Ordering::Relaxed);
        assert_eq!((reported_ahead_ms(&replica, NodeId(1)), time_for_others()), (0, None));
        set_measured();
        assert_eq!(reported_ahead_ms(&replica, NodeId(1)), 1);
        clock::set_host_ahead_ms(0);
    }

    /// `None` stands for a host that is off.
    async fn answer(agrees: Option<bool>) -> bool {
        match agrees {
            Some(agrees) => agrees,
            None => std::future::pending().await,
        }
    }

    #[test]
    fn a_majority_confirms_a_clock_without_the_hosts_that_are_off() {
        let result = |others: &[Option<bool>]| {
            majority_agrees(others.iter().copied().map(answer).collect::<FuturesUnordered<_>>())
                .now_or_never()
        };
        assert_eq!(result(&[None, Some(true)]), Some(true));
        assert_eq!(result(&[Some(false), Some(false)]), Some(false));
        assert_eq!(result(&[Some(false), None]), None);
        assert_eq!(result(&[Some(true), None, None, None]), None);
    }
}
