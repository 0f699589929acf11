//! The calls of drills: voters confirm them, and nodes carry out their part.

use crate::calls::{PeerError, client, timed, within};
use cluster_core::ids::{ClusterId, NodeId};
use holdfast_proto::internal as pb;
use std::{collections::BTreeSet, time::Duration};
use tonic::transport::Channel;

/// How long a drill lasts at most.
pub const LONGEST_DURATION: Duration = Duration::from_secs(30 * 60);

/// The id that no drill has. No agent registers a drill with it.
pub const NO_DRILL: u64 = 0;

/// A request about a drill. All but `CheckSilence` are for voters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DrillAction {
    Confirm,
    Register {
        duration: Duration,
        silent: BTreeSet<NodeId>,
    },
    End,
    /// Asks a node whether it could fall silent. It refuses the request if it couldn't. This is sent as the
    /// registration of [`NO_DRILL`].
    CheckSilence,
}

/// What one node does in a drill. Times count from now on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FaultOrder {
    pub drill: u64,
    /// The node is drained. Otherwise it falls silent.
    pub drain: bool,
    pub begins_in: Duration,
    pub ends_in: Duration,
}

/// Asks a voter whether the drill is under way, after this action.
pub async fn confirm_drill(
    channel: Channel,
    cluster: ClusterId,
    voter: NodeId,
    drill: u64,
    action: &DrillAction,
    timeout: Duration,
) -> Result<bool, PeerError> {
    use pb::confirm_drill_request::Action;
    let (kind, duration, silent) = match action {
        DrillAction::Confirm => (Action::Confirm, Duration::ZERO, Vec::new()),
        DrillAction::Register { duration, silent } => {
            (Action::Register, *duration, silent.iter().map(|node| node.0).collect())
        }
        DrillAction::End => (Action::End, Duration::ZERO, Vec::new()),
        DrillAction::CheckSilence => (Action::Register, Duration::ZERO, Vec::new()),
    };
    let request = pb::ConfirmDrillRequest {
        cluster_id: cluster.0,
        drill,
        action: kind.into(),
        duration_ms: u64::try_from(duration.as_millis()).unwrap_or(u64::MAX),
        silent,
        to: voter.0,
    };
    Ok(within(timeout, client(channel).confirm_drill(timed(request, timeout))).await?.active)
}

/// Asks the agent of `node` whether it could fall silent. That changes nothing on the node.
pub async fn check_silence(
    channel: Channel,
    cluster: ClusterId,
    node: NodeId,
    timeout: Duration,
) -> Result<(), PeerError> {
    confirm_drill(channel, cluster, node, NO_DRILL, &DrillAction::CheckSilence, timeout).await.map(drop)
}

/// `None` if this build doesn't know the action.
pub fn drill_action(r: pb::ConfirmDrillRequest) -> Option<DrillAction> {
    use pb::confirm_drill_request::Action;
    Some(match Action::try_from(r.action).ok()? {
        Action::Confirm => DrillAction::Confirm,
        Action::Register if r.drill == NO_DRILL => DrillAction::CheckSilence,
        Action::Register => DrillAction::Register {
            duration: Duration::from_millis(r.duration_ms).min(LONGEST_DURATION * 2),
            silent: r.silent.into_iter().map(NodeId).collect(),
        },
        Action::End => DrillAction::End,
    })
}

/// Asks the agent of `node` to take part in a drill. It answers before the fault begins.
pub async fn begin_fault(
    channel: Channel,
    cluster: ClusterId,
    node: NodeId,
    order: &FaultOrder,
    timeout: Duration,
) -> Result<(), PeerError> {
    let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let request = pb::BeginFaultRequest {
        cluster_id: cluster.0,
        drill: order.drill,
        drain: order.drain,
        begins_in_ms: ms(order.begins_in),
        ends_in_ms: ms(order.ends_in),
        to: node.0,
    };
    within(timeout, client(channel).begin_fault(timed(request, timeout))).await.map(|_| ())
}
