//! Moves a copy off its host in the safe order: build the new copy, switch the roles, and then retire the old copy.
//!
//! Meanwhile the volume has one slot more than `copies`. Several copies leave one after the other.

use super::Volume;
use crate::{
    database::PROTECTED_WITH,
    ids::NodeId,
    ledger::{Confirming, Feature, Node, NodeState, RoleChange},
    recovery::{node_loads::NodeLoads, placement::is_candidate, places::fulfils},
};

impl Volume<'_> {
    /// Whether `placement.require` no longer allows the service on this node.
    pub(super) fn is_excluded(&self, id: NodeId) -> bool {
        let ledger = self.copies.ledger;
        let Some((service, node)) = self.service().zip(ledger.nodes.get(&id)) else { return false };
        ledger.has(Feature::ReplacedCopies)
            && service.spec.storage.has_volume()
            && !fulfils(&service.spec.placement.require, node)
    }

    /// The node of the slot that exists beyond `copies`, once it has one.
    pub(crate) fn new_host(&self) -> Option<NodeId> {
        self.copies.workload.slots.get(&self.copies.roles.volume.extra_slot?)?.pinned
    }

    /// Whether the drain of this node would leave the volume without a confirming copy. Other drains are usually short, and
    /// not worth a new copy. A host that shuts down can't wait for one.
    fn is_drained_of_protection(&self, id: NodeId) -> bool {
        let ledger = self.copies.ledger;
        let host = |id: NodeId| ledger.nodes.get(&id).filter(|node| node.state == NodeState::Alive);
        let is_drained = |node: &Node| node.scheduling.is_drained();
        let stays =
            |id: &NodeId| Some(*id) != self.new_host() && host(*id).is_some_and(|node| !is_drained(node));
        ledger.has(Feature::ReplacedCopies)
            && host(id).is_some_and(|node| is_drained(node) && !node.stops)
            && !self.copies.is_reserve(id)
            && self.copies.nodes().filter(|id| stays(id) && !self.copies.is_reserve(*id)).count()
                < PROTECTED_WITH
    }

    pub(in crate::database) fn leaves(&self, node: NodeId) -> bool {
        self.is_excluded(node) || self.is_drained_of_protection(node) || self.is_away_from_group(node)
    }

    /// Whether a host without a copy could get one.
    pub(super) fn has_spare_host(&self) -> bool {
        let may_have_copy = |id: &NodeId| !self.copies.is_reserve(*id) || self.copies.needs_reserve_copy();
        self.has_spare_host_among(self.copies.ledger.nodes.keys().copied().filter(may_have_copy))
    }

    pub(crate) fn is_spare_host(&self, id: NodeId) -> bool {
        self.has_spare_host_among([id].into_iter())
    }

    fn has_spare_host_among(&self, hosts: impl Iterator<Item = NodeId>) -> bool {
        let (ledger, servers) = (self.copies.ledger, self.copies.workload);
        let is_free = |(id, node): &(NodeId, &Node)| {
            is_candidate(node)
                && node.is_there()
                && !servers.has_copy_on(*id)
                && !self.is_unfit_for_service(*id)
        };
        let mut loads = None;
        hosts.filter_map(|id| Some((id, ledger.nodes.get(&id)?))).filter(is_free).any(|(id, node)| {
            loads.get_or_insert_with(|| NodeLoads::of(ledger)).why_unfit(ledger, servers, id, node).is_none()
        })
    }

    /// Whether the new copy is being built without a problem.
    fn builds_new_copy(&self) -> bool {
        let Some(node) = self.new_host() else { return self.has_spare_host() };
        let report = self.copies.server(node).and_then(|server| server.report());
        self.copies.ledger.is_back(node) && report.is_none_or(|report| report.trouble.is_empty())
    }

    /// Whether copies are moving to other hosts, and nothing is in their way.
    #[must_use]
    pub fn is_moving(&self) -> bool {
        self.copies.nodes().any(|node| self.leaves(node))
            && self.copies.leading().is_some()
            && self.builds_new_copy()
    }

    /// Whether the server on this drained node keeps running until its copy is replaced.
    pub(in crate::database) fn awaits_replacement_of(&self, node: NodeId) -> bool {
        // Without this server, the writes of a strict volume would wait for the new copy however long that takes.
        let must_wait = self.spec.strict && self.new_host().is_some();
        self.is_drained_of_protection(node) && self.is_served() && (must_wait || self.builds_new_copy())
    }

    /// False during an adoption or a give-back.
    pub(super) fn is_served(&self) -> bool {
        self.is_adopted() && self.is_wanted()
    }

    pub(crate) fn may_add_copy(&self) -> bool {
        let servers = self.copies.workload;
        self.copies.roles.volume.extra_slot.is_none()
            && servers.slots.iter().all(|(index, slot)| servers.has_index(*index) && slot.pinned.is_some())
    }

    /// Whether the volume has a slot too many, and no role depends on this one.
    pub(crate) fn may_retire(&self, index: u32) -> bool {
        let (roles, servers) = (self.copies.roles, self.copies.workload);
        let has_role = |node| {
            self.copies.needs(node)
                || roles.confirming.node() == Some(node)
                || roles.switch.is_some_and(|switch| switch.to == node)
        };
        roles.volume.extra_slot.is_some()
            && servers.has_index(index)
            && !servers.slots.get(&index).and_then(|slot| slot.pinned).is_some_and(has_role)
    }

    pub(super) fn replacement(&self) -> Option<RoleChange> {
        let (primary, _) = self.copies.leading().filter(|_| self.is_served())?;
        let slots = &self.copies.workload.slots;
        let Some(extra) = self.copies.roles.volume.extra_slot else {
            // The usual wait applies to a drained host whose server has stopped already.
            let is_due = |node| {
                self.is_excluded(node)
                    || self.is_away_from_group(node)
                    || (self.leaves(node) && self.copies.server(node).is_some())
            };
            let adds = self.copies.nodes().any(is_due) && self.may_add_copy() && self.has_spare_host();
            return adds.then_some(RoleChange::CopyAdded);
        };
        let leaving: Vec<u32> = slots
            .iter()
            .filter(|(_, slot)| slot.pinned.is_some_and(|node| self.leaves(node)))
            .map(|(index, _)| *index)
            .collect();
        let is_protected = matches!(self.copies.roles.confirming, Confirming::Standby(_));
        let surplus = match self.new_host() {
            None if leaving.is_empty() || !self.has_spare_host() => vec![extra],
            None => Vec::new(),
            Some(_) if leaving.contains(&extra) && self.may_retire(extra) => vec![extra],
            // The reason has gone. The new copy may have got a role meanwhile.
            Some(_) if leaving.is_empty() => {
                [extra].into_iter().chain(slots.keys().copied().filter(|_| is_protected)).collect()
            }
            Some(new) if is_protected && (new == primary.node || self.copies.is_current(new)) => leaving,
            Some(_) => Vec::new(),
        };
        surplus
            .into_iter()
            .find(|index| self.may_retire(*index))
            .map(|index| RoleChange::CopyRetired { index })
    }
}
