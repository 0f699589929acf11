//! Hosts in `placement.reserve` keep a copy for a disaster. Only an operator gives such a copy a role.

use super::Database;
use crate::{ids::NodeId, recovery::places::fulfils};

/// A primary and a confirming standby.
pub const PROTECTED_WITH: usize = 2;

impl<'l> Database<'l> {
    /// Empty if no host is in reserve. A member of a group without a condition of its own has that of its group.
    fn reserve_condition(&self) -> &str {
        let volume = self.volume();
        let own = self.own_reserve_condition();
        let pattern = volume.filter(|_| own.is_empty()).and_then(|volume| volume.pattern());
        pattern.map_or(own, |pattern| pattern.own_reserve_condition())
    }

    fn own_reserve_condition(&self) -> &'l str {
        let service = self.volume().and_then(|volume| volume.service());
        &service.unwrap_or(self.workload).spec.placement.reserve
    }

    #[must_use]
    pub fn is_reserve(&self, node: NodeId) -> bool {
        let condition = self.reserve_condition();
        !condition.is_empty() && self.ledger.nodes.get(&node).is_some_and(|node| fulfils(condition, node))
    }

    /// How many of the copies that the file asks for can get a role.
    pub(crate) fn count_without_reserves(&self) -> usize {
        let reserves = self.nodes().filter(|node| self.is_reserve(*node)).count();
        (self.workload.spec.replicas as usize).saturating_sub(reserves)
    }

    /// Whether all copies have their hosts, and none of these is in reserve although the file asks for that.
    pub(crate) fn lacks_reserve_copy(&self) -> bool {
        let is_near = |index| {
            let host = self.workload.slots.get(&index).and_then(|slot| slot.pinned);
            host.is_some_and(|host| !self.is_reserve(host))
        };
        !self.reserve_condition().is_empty() && self.workload.indexes().all(is_near)
    }

    /// Whether the node is in reserve, and no operator has ordered a switch to it.
    pub(super) fn stays_in_reserve(&self, node: NodeId) -> bool {
        self.is_reserve(node) && self.roles.switch.is_none_or(|switch| switch.to != node)
    }

    /// Whether the next copy belongs on a host in reserve: the copies for a failover come first, and then one in reserve.
    pub(super) fn needs_reserve_copy(&self) -> bool {
        self.needs_reserve_copy_after(|_| false)
    }

    /// The same once the nodes for which `is_planned` holds have got their copies.
    pub(crate) fn needs_reserve_copy_after(&self, is_planned: impl Fn(NodeId) -> bool) -> bool {
        if self.reserve_condition().is_empty() {
            return false;
        }
        let stays =
            |node| self.workload.has_copy_on(node) && self.volume().is_none_or(|volume| !volume.leaves(node));
        let is_new = |node| is_planned(node) && !self.workload.has_copy_on(node);
        let mut hosts = self.ledger.nodes.keys().copied().filter(|node| stays(*node) || is_new(*node));
        hosts.clone().count() >= PROTECTED_WITH && !hosts.any(|node| self.is_reserve(node))
    }
}
