//! The calls of a recovery after the loss of a majority of the voters.

use crate::calls::{PeerError, client, timed, within};
use cluster_core::{
    ids::{ClusterId, LogId, NodeId},
    time::WallTime,
};
use holdfast_proto::internal as pb;
use std::time::Duration;
use tonic::transport::Channel;

/// What the recovering node asks of another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecoveryStep {
    Inspect,
    /// Refuse other recoveries for a while.
    Reserve,
    /// Adopt the new cluster id.
    Follow(ClusterId),
}

/// What a member would contribute to a recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerState {
    /// Its newest entry.
    pub last: LogId,
    pub leader: Option<NodeId>,
}

/// For a node with the cluster id from before a recovery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplacedCluster {
    pub at: WallTime,
    /// The name of the node on which the cluster was recovered.
    pub on: String,
    /// The node was lost then, and may have worked on with other lost nodes.
    pub left_behind: bool,
}

/// Has the agent of node `to` take a step of the recovery by this node, `me`.
pub async fn follow_recovery(
    channel: Channel,
    cluster: ClusterId,
    me: NodeId,
    to: NodeId,
    step: RecoveryStep,
    timeout: Duration,
) -> Result<FollowerState, PeerError> {
    use pb::follow_recovery_request::Action;
    let (action, new_cluster_id) = match step {
        RecoveryStep::Inspect => (Action::Inspect, 0),
        RecoveryStep::Reserve => (Action::Reserve, 0),
        RecoveryStep::Follow(new) => (Action::Follow, new.0),
    };
    let request = pb::FollowRecoveryRequest {
        cluster_id: cluster.0,
        from: me.0,
        to: to.0,
        action: action.into(),
        new_cluster_id,
    };
    let answer = within(timeout, client(channel).follow_recovery(timed(request, timeout))).await?;
    Ok(FollowerState {
        last: LogId { term: answer.last_term, index: answer.last_index },
        leader: (answer.leader != 0).then_some(NodeId(answer.leader)),
    })
}

/// `None` if this build doesn't know the action.
pub fn step_from_request(r: &pb::FollowRecoveryRequest) -> Option<RecoveryStep> {
    use pb::follow_recovery_request::Action;
    Some(match Action::try_from(r.action).ok()? {
        Action::Inspect => RecoveryStep::Inspect,
        Action::Reserve => RecoveryStep::Reserve,
        Action::Follow => RecoveryStep::Follow(ClusterId(r.new_cluster_id)),
    })
}

pub(super) fn state_to_answer(state: FollowerState) -> pb::FollowRecoveryResponse {
    pb::FollowRecoveryResponse {
        last_term: state.last.term,
        last_index: state.last.index,
        leader: state.leader.map_or(0, |leader| leader.0),
    }
}

pub(super) fn replaced_to_wire(r: ReplacedCluster) -> pb::ReplacedCluster {
    pb::ReplacedCluster { at_ms: r.at.0, on: r.on, left_behind: r.left_behind }
}

pub(super) fn replaced_from_wire(r: pb::ReplacedCluster) -> ReplacedCluster {
    ReplacedCluster { at: WallTime(r.at_ms), on: r.on, left_behind: r.left_behind }
}
