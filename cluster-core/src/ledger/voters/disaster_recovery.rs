//! `holdfast raft recover`: an operator made one node the only voter, because a majority of the voters was lost for
//! good.
//!
//! The lost nodes may still run behind a partition, and may have moved singletons among themselves. So until each of
//! them is confirmed to be off, no singleton starts anywhere. Replicas and daemons start at once.
//!
//! Lost voters that were no majority, such as one of two, have moved nothing. Then what runs on the other nodes goes on.

use crate::{
    ids::{ClusterId, Generation, LeaseEpoch, NodeId},
    lease::LeaseKind,
    ledger::{
        Death, DeathRecord, Feature, HeldInstance, Ledger, Method, NodeState, PastRecovery, RejectionReason,
        Reply, Revocation, WorkloadSpec,
        apply::{Entry, Outcome, reject},
    },
    limits::{PAST_RECOVERIES_MAX, RECOVERIES_MAX},
    text::catalogue::{events, general, records, rejections},
};
use std::collections::BTreeSet;

/// The node of a revocation that no node held as its epoch.
pub(in crate::ledger) const NO_NODE: NodeId = NodeId(0);
/// Blocks all instances of a singleton or of replicas with data, and no other replica.
pub(in crate::ledger) const NO_INDEX: u32 = u32::MAX;

impl Revocation {
    /// Whether it holds back what lost voters may have started, and isn't the end of one node's epoch.
    #[must_use]
    pub fn is_of_recovery(&self) -> bool {
        self.node == NO_NODE
    }

    /// Whether promises of the voters would make the epoch safe.
    #[must_use]
    pub fn needs_promises(&self) -> bool {
        self.safe_at.is_none() && self.unconfirmed.is_empty() && !self.needs_fence
    }
}

impl Ledger {
    pub(in crate::ledger) fn recovered(
        &mut self,
        entry: &Entry<'_>,
        id: ClusterId,
        node: NodeId,
        (lost, off): (&[Death], &[NodeId]),
        lost_minority: bool,
    ) -> Outcome {
        let Some(cluster) = &mut self.cluster else {
            return Err(reject(RejectionReason::NotFounded, rejections::NOTHING_TO_RECOVER.text()));
        };
        if self.recoveries >= RECOVERIES_MAX {
            let message = rejections::TOO_MANY_RECOVERIES.with(&[&RECOVERIES_MAX]);
            return Err(reject(RejectionReason::TooManyRecoveries, message));
        }
        let replaced = core::mem::replace(&mut cluster.id, id);
        let cluster_name = cluster.name.clone();
        self.add_former_id(replaced);
        // Generations of the lost voters stay below those that are issued from now on.
        self.recoveries += 1;
        // Rejected if all of them were dead before.
        let _all_known = self.nodes_dead(entry, lost);
        let is_dead = |id: &NodeId| self.nodes.get(id).is_some_and(|node| node.state == NodeState::Dead);
        let ids: BTreeSet<NodeId> = lost.iter().map(|death| death.node).filter(is_dead).collect();
        let on = self.node_name(node);
        if self.past_recoveries.len() >= PAST_RECOVERIES_MAX {
            self.past_recoveries.pop_front();
        }
        let past = PastRecovery { replaced, at: entry.now, on: on.clone(), lost: ids.clone() };
        self.past_recoveries.push_back(past);
        let names: Vec<String> = ids.iter().map(|id| self.node_name(*id)).collect();
        let summary = events::CLUSTER_RECOVERED.with(&[&on, &general::SPACED_NAMES.join(&names)]);
        self.operator_event(entry, &cluster_name, summary);

        self.block(entry, LeaseEpoch(entry.at.index), &ids, |_| true);
        if self.has(Feature::LongLease) && !lost_minority {
            self.block(entry, LeaseEpoch::long(entry.at.index), &ids, |spec| spec.lease() == LeaseKind::Long);
            let primaries = self.doubt_roles(&ids);
            self.revoke_leases_of_survivors(entry, &primaries);
        }
        for id in ids {
            let Some(lost) = self.nodes.get_mut(&id) else { continue };
            // An earlier confirmation doesn't count: the node may have come back among the lost ones.
            lost.off = None;
            let Some(death) = &mut lost.death else { continue };
            death.method = Method::Operator;
            let epoch = death.epoch;
            if off.contains(&id) {
                let evidence = [records::CONFIRMED_AT_RECOVERY.text()];
                // Never rejected: the node is dead under this epoch.
                let by = if entry.actor == "local" { "an operator" } else { entry.actor };
                let _done = self.node_confirmed_off(entry, id, epoch, by, &evidence);
            }
        }
        if !lost_minority {
            self.end_singletons(entry);
        }
        Ok(Reply::Done)
    }

    /// Ends the leases of the nodes that are left. Otherwise the new voter would renew them, and an instance that is paused
    /// or waits for its lease would go on, although the lost voters may have moved it.
    fn revoke_leases_of_survivors(&mut self, entry: &Entry<'_>, primaries: &BTreeSet<NodeId>) {
        let left = self.nodes.iter().filter(|(_, node)| node.state == NodeState::Alive);
        let left: Vec<_> = left.map(|(id, node)| (*id, node.epoch, node.long_epoch)).collect();
        for (id, short, long) in left {
            let evidence = vec![records::LEASE_EXPIRED_WITHOUT_QUORUM.text()];
            let death = DeathRecord::now(entry.now, Method::Lease, short, evidence);
            if self.placements_on(id).any(|(_, _, placement)| placement.epoch == long && long.is_long()) {
                self.revoke_long(entry, id, long, &death);
            }
            if primaries.contains(&id)
                || self
                    .placements_on(id)
                    .any(|(_, _, placement)| placement.epoch == short && short.is_short())
            {
                self.revoke(entry, id, &death);
            }
        }
    }

    /// Blocks the next placement of exclusive instances until all of `lost` are accounted for and a lease of this kind has
    /// expired.
    ///
    /// The block is a revocation under the index of this entry, which no node holds as its epoch. The short one names all
    /// workloads: replicas may be replaced by a singleton of the same name.
    fn block(
        &mut self,
        entry: &Entry<'_>,
        epoch: LeaseEpoch,
        lost: &BTreeSet<NodeId>,
        blocks: fn(&WorkloadSpec) -> bool,
    ) {
        let blocked = self.workloads.iter().filter(|(_, workload)| blocks(&workload.spec));
        let names: Vec<String> = blocked.map(|(name, _)| name.clone()).collect();
        if names.is_empty() {
            return;
        }
        // The lost voters may have placed them with any generation.
        let held = |name: &String| HeldInstance {
            workload: name.clone(),
            index: NO_INDEX,
            generation: Generation(0),
            is_exclusive: false,
        };
        let revocation = Revocation::new(NO_NODE, (entry.at, entry.now), names.iter().map(held).collect());
        self.revocations.insert(epoch, Revocation { unconfirmed: lost.clone(), ..revocation });
        for name in names {
            self.update_waits_for(&name);
        }
    }

    /// Orders the singletons to end that the ledger still has on nodes that are left: the lost voters may have moved them.
    /// The next placement has a higher generation than those that the lost voters issued.
    fn end_singletons(&mut self, entry: &Entry<'_>) {
        let covers_exclusive = self.has(Feature::ExclusiveInstances);
        let must_end = |spec: &WorkloadSpec| spec.runs_once() || (covers_exclusive && spec.is_exclusive());
        for workload in self.workloads.values_mut().filter(|workload| must_end(&workload.spec)) {
            for slot in workload.slots.values_mut() {
                if let Some(placement) = &mut slot.placement {
                    placement.evict(&records::MAY_RUN_ON_LOST_NODE.text());
                    slot.ordered_at = entry.now;
                }
            }
        }
    }

    /// Nothing from before the recovery runs on this node any more.
    pub(in crate::ledger) fn confirm_lost_node(&mut self, node: NodeId) {
        for revocation in self.revocations.values_mut() {
            revocation.unconfirmed.remove(&node);
        }
    }
}
