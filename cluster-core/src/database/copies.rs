//! Tells the copies of a database's data apart, from feature level 4 on.
//!
//! A host may return with other data than it had: another disk is mounted, or a snapshot of its disk was restored. So the
//! ledger records which copy the primary runs, which copy confirms, and a position that both have reached.

use super::{Database, succession::Held};
use crate::{
    ids::{CopyId, InstanceId, NodeId},
    ledger::{Confirming, Primary},
};
use serde::{Deserialize, Serialize};

/// Which copy on a host may begin to follow the primary.
///
/// The primary knows its standbys only by their nodes. So another copy must not connect while the ledger takes that
/// node's confirmations for those of an earlier copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Admission {
    /// No ledger orders this. The simulator uses it to show that admissions are needed.
    AnyCopy,
    Only(CopyId),
    #[default]
    NotYet,
}

impl Admission {
    #[must_use]
    pub fn admits(self, copy: Option<CopyId>) -> bool {
        match self {
            Self::AnyCopy => true,
            Self::Only(admitted) => copy == Some(admitted),
            Self::NotYet => false,
        }
    }
}

impl Held<'_> {
    /// A ledger from before level 4 has recorded no copy. While none is recorded, the node stands for its copy.
    pub(super) fn is_copy(&self, recorded: Option<CopyId>) -> bool {
        recorded.is_none() || recorded == self.copy
    }

    /// False if the data lacks records that it once had.
    fn has_reached_position_of(&self, primary: &Primary) -> bool {
        let reached = primary.leading.as_ref().map_or(0, |leading| leading.reached);
        self.may_have_more || self.position >= reached
    }
}

impl Database<'_> {
    /// The copy that the server on this node has reported last.
    #[must_use]
    pub fn reported_copy(&self, node: NodeId) -> Option<CopyId> {
        self.server(node)?.placement.server.as_ref()?.copy
    }

    /// Whether the confirming standby's host now has another copy than the one that was chosen.
    pub(super) fn confirming_copy_is_replaced(&self) -> bool {
        let reported = self.roles.confirming.node().and_then(|node| self.reported_copy(node));
        reported.is_some() && reported != self.roles.confirming_copy
    }

    pub(super) fn admission(&self, node: NodeId, instance: InstanceId) -> Admission {
        let is_known_run = self.server(node).is_some_and(|server| server.placement.instance == instance);
        let would_confirm_for_another =
            self.roles.confirming.node() == Some(node) && self.confirming_copy_is_replaced();
        match self.reported_copy(node) {
            Some(copy) if is_known_run && !would_confirm_for_another => Admission::Only(copy),
            _ => Admission::NotYet,
        }
    }

    /// Whether this is the data of the last primary or of its confirming standby, which have every confirmed commit.
    pub(super) fn is_complete_copy(&self, old: &Primary, held: &Held<'_>) -> bool {
        let node = held.server.node;
        let was_primary = node == old.node && held.is_copy(old.copy);
        let has_confirmed =
            self.roles.confirming == Confirming::Standby(node) && held.is_copy(self.roles.confirming_copy);
        (was_primary || has_confirmed) && held.has_reached_position_of(old)
    }
}
