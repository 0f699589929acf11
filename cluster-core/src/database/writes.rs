//! Whether the writes of a primary complete.

use super::Database;
use crate::{
    ids::NodeId,
    ledger::{Confirming, Lose},
};

impl Database<'_> {
    /// Whether there is a primary, and its disk stalls or its writes wait for a standby.
    #[must_use]
    pub fn blocks_writes(&self) -> bool {
        self.stalled_primary().is_some()
            || (self.leading().is_some() && self.lacks_standby() && self.waits_for_standby())
    }

    /// The node of the primary, if writes to its disk or its file system don't complete.
    #[must_use]
    pub fn stalled_primary(&self) -> Option<NodeId> {
        self.leading()
            .map(|(primary, _)| primary.node)
            .filter(|node| self.is_stalled(*node) || self.is_frozen(*node))
    }

    /// Whether the volume's file system on this node is frozen. That causes no failover, because it can't be unmounted.
    #[must_use]
    pub fn is_frozen(&self, node: NodeId) -> bool {
        let report = self.server(node).and_then(|server| server.report());
        report.and_then(|report| report.volume.as_ref()).is_some_and(|volume| volume.is_frozen)
    }

    /// Whether a standby should receive the newest commits, and none does.
    pub(super) fn lacks_standby(&self) -> bool {
        let has_standby = match self.spec.lose {
            Lose::Nothing => matches!(self.roles.confirming, Confirming::Standby(node) if self.streams(node)),
            Lose::Seconds => self.nodes().any(|node| self.streams(node)),
        };
        !has_standby && self.workload.desired() > 1
    }

    /// Whether a commit completes only once a standby has confirmed it.
    pub(super) fn waits_for_standby(&self) -> bool {
        self.spec.strict
            || self.roles.commits_held_since().is_some()
            || self.roles.confirming != Confirming::Nobody
    }
}
