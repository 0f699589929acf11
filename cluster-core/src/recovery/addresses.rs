//! Moves a singleton or the primary of a database away from a host whose calls can't move its address.
//!
//! Replicas need no such decision, because only their address moves (`Ledger::address_candidates`).

use super::{Key, Round, placement::explain, reservations::Reservations};
use crate::{
    database::{Database, volume::Volume},
    ids::NodeId,
    ledger::{AddressRoute, Body, Mark, RoleChange, Workload},
};
use std::collections::BTreeSet;

/// If this many hosts have failed, the fault is probably the cloud's, and further restarts wouldn't help.
const HOSTS_TRIED_MAX: usize = 3;

impl Round<'_, '_> {
    pub(super) fn decide_addresses(&mut self) {
        for (name, workload) in self.view.ledger.workloads.marked(Mark::Addressed) {
            if self.must_leave_for_address(workload)
                && let Some(body) = self.move_to_untried_host(workload)
            {
                self.propose(Key::Switch(name.to_owned()), body);
            }
        }
    }

    /// An address that has never worked moves nothing: its settings are probably wrong, and no client depends on it.
    fn must_leave_for_address(&self, workload: &Workload) -> bool {
        let (ledger, spec) = (self.view.ledger, &workload.spec);
        let has_failed = |route: &AddressRoute| {
            route.tried.len() < HOSTS_TRIED_MAX
                && route.tried.contains(&route.owner)
                && ledger.serving(workload).iter().any(|one| one.placement.node == route.owner)
        };
        workload.interrupted_addresses().any(has_failed)
            && !spec.shares_addresses()
            && (spec.recovery.migrate || spec.storage.has_servers())
            && super::relations::lead(ledger, workload).is_none()
            && workload.slots.values().all(|slot| slot.moving.is_none())
            && ledger.cluster_stop.is_none()
            && !ledger.maintenance.covers(&spec.name)
    }

    /// The host to which the address still leads is tried first, because it needs no call.
    fn move_to_untried_host(&self, workload: &Workload) -> Option<Body> {
        let (ledger, name) = (self.view.ledger, &workload.spec.name);
        let may_succeed = |node: &NodeId| !Reservations::of(ledger, name, *node).would_fail;
        let fallback = workload.interrupted_addresses().find_map(AddressRoute::fallback).filter(may_succeed);
        if let Some(database) = Database::of(ledger, workload) {
            let is_able = |node: &NodeId| database.is_fit(*node) && !database.is_impaired(*node);
            let to = fallback.filter(is_able).or_else(|| database.best_next_primary().filter(may_succeed))?;
            let change = RoleChange::SwitchOrdered { to: Some(to) };
            return database.roles.switch.is_none().then(|| Body::RoleChanged { name: name.clone(), change });
        }
        let to = if let Some(volume) = Volume::of_service(ledger, name) {
            volume.switch_targets(None).find(may_succeed)?;
            // Without a fallback host, the volume chooses among its copies, and prefers those without reservations.
            volume.switch_targets(None).find(|node| Some(*node) == fallback)
        } else {
            let excluded: BTreeSet<NodeId> =
                explain(self.view, name, 0).into_iter().map(|(node, _)| node).collect();
            let mut hosts = fallback.into_iter().chain(ledger.nodes.keys().copied());
            Some(hosts.find(|node| !excluded.contains(node) && may_succeed(node))?)
        };
        Some(Body::WorkloadMoved { name: name.clone(), index: None, to })
    }
}
