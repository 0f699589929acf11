//! Delays the end of a voter's agent at a shutdown of its host, while the other voters have no majority without it.
//!
//! `cluster_core::shutdown_turn` decides. The workloads of this node have ended before, so a time-out of the service
//! manager during the wait harms none of them.

use cluster_core::{
    ids::NodeId,
    shutdown_turn::{Turn, turn},
};
use holdfast_node::{
    replica::Replica,
    snapshot::{ClusterSnapshot, LiveState},
};
use std::{sync::Arc, time::Duration};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

/// How long a voter waits for others to return. Most hosts reboot within this time.
const OTHERS_RETURN_WITHIN: Duration = Duration::from_secs(3 * 60);
/// How long one of two voters waits until it has no vote.
const VOTE_GIVEN_UP_WITHIN: Duration = Duration::from_secs(10);
/// No wait lasts beyond this time after the shutdown began. `TimeoutStopSec` of the unit is 10 min.
const SHUTDOWN_WITHIN: Duration = Duration::from_secs(9 * 60);
/// After this time without a leader, the majority is lost already. An election is shorter.
const LEADERLESS_FOR: Duration = Duration::from_secs(5);
const POLL_EVERY: Duration = Duration::from_millis(100);

pub struct ShutdownTurn<'a> {
    pub me: NodeId,
    pub replica: &'a Replica,
    pub live: &'a watch::Receiver<Arc<ClusterSnapshot>>,
}

impl ShutdownTurn<'_> {
    pub fn now(&self) -> Turn {
        let live = self.live.borrow().clone();
        let is_heard = |id| live.members.get(&id).is_some_and(|member| member.state == LiveState::Alive);
        self.replica.read(|ledger| turn(ledger, &live.voter_groups, self.me, is_heard))
    }

    /// Returns once this agent may end, or waiting doesn't help. `began`: when the shutdown began. Without `is_patient`
    /// it doesn't wait for other hosts to return.
    pub async fn wait(&self, began: Instant, is_patient: bool) {
        let since = Instant::now();
        let (mut led_at, mut logged) = (self.has_leader().then_some(since), Turn::Go);
        loop {
            let turn = self.now();
            let limit = match &turn {
                Turn::Go if logged == Turn::Go => return,
                Turn::Go => return tracing::info!("the shutdown goes on"),
                Turn::GiveUpVote => VOTE_GIVEN_UP_WITHIN,
                Turn::WaitFor(_) if is_patient => OTHERS_RETURN_WITHIN,
                Turn::WaitFor(_) | Turn::OnlyVoter => Duration::ZERO,
            };
            if self.has_leader() {
                led_at = Some(Instant::now());
            }
            let is_leaderless = led_at.is_none_or(|at| at.elapsed() >= LEADERLESS_FOR);
            if is_leaderless || since.elapsed() >= limit || began.elapsed() >= SHUTDOWN_WITHIN {
                return tracing::warn!(
                    "the voters have no majority without this host: all singletons stop until enough voters are back"
                );
            }
            if turn != logged {
                self.log_wait(&turn, limit);
                logged = turn;
            }
            sleep(POLL_EVERY).await;
        }
    }

    fn has_leader(&self) -> bool {
        self.live.borrow().leader.is_some()
    }

    fn log_wait(&self, turn: &Turn, limit: Duration) {
        let limit_s = limit.as_secs();
        if let Turn::WaitFor(away) = turn {
            let names: Vec<String> =
                self.replica.read(|ledger| away.iter().map(|id| ledger.node_name(*id)).collect());
            tracing::warn!(
                away = names.join(" "),
                limit_s,
                "the voters would have no majority without this host; its shutdown waits for those that are away"
            );
        } else {
            tracing::info!(limit_s, "the shutdown waits until the other host is the only voter");
        }
    }
}
