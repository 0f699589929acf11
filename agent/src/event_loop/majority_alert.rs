//! Sends the alert `MajorityLost` through the cluster's channels, although there is no leader.

use cluster_core::{
    alerting::{MajorityLost, Notice},
    ids::NodeId,
    ledger::{Channel, Ledger},
    time::{Instant, WallTime},
};
use holdfast_node::snapshot::{ClusterSnapshot, LiveState};
use holdfast_notify::{MessageContent, send};
use std::time::Duration;
use tokio::{task::JoinSet, time::sleep};

/// An election, or a restart of all agents, takes less.
const LEADERLESS_FOR: Duration = Duration::from_secs(30);
const SEND_WITHIN: Duration = Duration::from_secs(30);
/// The network that has failed may be the way to the channel, too.
const AGAIN_AFTER: Duration = Duration::from_secs(15);
const ATTEMPTS_MAX: usize = 240;

#[derive(Default)]
pub struct MajorityAlert {
    leaderless_since: Option<(Instant, WallTime)>,
    /// What this agent has begun to send in the present outage.
    sent: Option<MajorityLost>,
    /// A task for each channel. Dropping them ends their attempts.
    firing: JoinSet<()>,
}

impl MajorityAlert {
    pub fn update(
        &mut self,
        now: Instant,
        wall: WallTime,
        me: (NodeId, &str),
        live: &ClusterSnapshot,
        ledger: &Ledger,
    ) {
        if live.leader.is_some() {
            self.leaderless_since = None;
            return self.resolve(wall);
        }
        let (since, since_wall) = *self.leaderless_since.get_or_insert((now, wall));
        let (id, name) = me;
        if self.sent.is_some() || now.since(since) < LEADERLESS_FOR || !is_sender(id, live) {
            return;
        }
        self.sent = MajorityLost::of(ledger, name, since_wall, wall);
        let Some(alert) = &self.sent else { return };
        for (name, channel) in &alert.channels {
            self.firing.spawn(deliver(name.clone(), channel.clone(), alert.notice.clone()));
        }
    }

    fn resolve(&mut self, wall: WallTime) {
        let Some(alert) = self.sent.take() else { return };
        self.firing = JoinSet::new();
        let notice = alert.resolved(wall);
        for (name, channel) in alert.channels {
            tokio::spawn(deliver(name, channel, notice.clone()));
        }
    }
}

/// Of the agents that hear each other, one sends. Voters come first, because they keep the alerting settings on disk.
fn is_sender(me: NodeId, live: &ClusterSnapshot) -> bool {
    let rank = |node: NodeId| (!live.voters.contains_key(&node), node);
    let mut heard =
        live.members.values().filter(|member| member.state == LiveState::Alive && member.connected);
    heard.all(|member| rank(me) <= rank(member.node))
}

async fn deliver(name: String, channel: Channel, notice: Notice) {
    let mut message = MessageContent { maybe_repeated: true, ..MessageContent::alone(notice) };
    for _ in 0..ATTEMPTS_MAX {
        let Err(refused) = send(&channel, message.clone(), SEND_WITHIN).await else { return };
        tracing::warn!(channel = name, %refused, "the alert about the lost majority wasn't sent");
        if !refused.retry {
            return;
        }
        message.settled = refused.settled;
        sleep(refused.after.unwrap_or(AGAIN_AFTER)).await;
    }
}
