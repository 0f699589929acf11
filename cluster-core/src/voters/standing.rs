//! Whether a node can go on voting, and whether it could become a voter.

use crate::{
    ids::NodeId,
    ledger::{AgentState, NodeState, Scheduling},
    recovery::{Heard, RecoveryView},
    time::WallTime,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    Well,
    /// An operator drains it, so its host may soon be off. It votes until another node can.
    Draining,
    /// Its host is dead, or only its agent is down.
    Silent {
        since: WallTime,
    },
    /// It has left, or was removed.
    Gone,
}

impl Standing {
    pub(super) const fn is_silent(self) -> bool {
        matches!(self, Self::Silent { .. } | Self::Gone)
    }

    /// The order in which votes are moved.
    pub(super) const fn rank(self) -> u8 {
        match self {
            Self::Gone => 0,
            Self::Silent { .. } => 1,
            Self::Draining => 2,
            Self::Well => 3,
        }
    }
}

pub(super) fn standing(view: &RecoveryView<'_>, node: NodeId) -> Standing {
    let Some(node) = view.ledger.nodes.get(&node) else { return Standing::Gone };
    match (node.state, node.agent.state) {
        (NodeState::Left, _) => Standing::Gone,
        (NodeState::Dead, _) => Standing::Silent { since: node.changed_at },
        (NodeState::Alive, AgentState::Stalled | AgentState::Gone) => {
            Standing::Silent { since: node.agent.since.unwrap_or(node.changed_at) }
        }
        (NodeState::Alive, AgentState::Up) => match node.scheduling {
            Scheduling::Draining | Scheduling::Drained => Standing::Draining,
            Scheduling::Eligible | Scheduling::Quarantined => Standing::Well,
        },
    }
}

/// Whether the node is healthy enough to become a voter.
pub(super) fn can_vote(view: &RecoveryView<'_>, node: NodeId) -> bool {
    let quarantined =
        view.ledger.nodes.get(&node).is_some_and(|node| node.scheduling == Scheduling::Quarantined);
    standing(view, node) == Standing::Well
        && !quarantined
        && view.live.heard.get(&node) == Some(&Heard::Alive)
}
