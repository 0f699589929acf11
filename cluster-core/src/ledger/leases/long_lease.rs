//! The long lease of a node. The node keeps it while it is dead, so its instances under it run on. It is revoked only
//! when their work is to start elsewhere. In force from feature level 3 on.

use crate::{
    ids::{LeaseEpoch, NodeId},
    ledger::{
        DeathRecord, EventType, HeldInstance, Ledger, Method, Node, RejectionReason, Reply, Revocation,
        apply::{Entry, Outcome, reject},
    },
    limits::clip_evidence,
    text::{
        Text,
        catalogue::{events, records},
    },
    time::WallTime,
};

impl Ledger {
    /// Takes the instances under the node's long lease out of their slots, as its host is lost.
    pub(in crate::ledger) fn mark_long_away(&mut self, entry: &Entry<'_>, node: NodeId, death: &DeathRecord) {
        let epoch = self.nodes.get(&node).map(|node| node.long_epoch).filter(|epoch| epoch.is_long());
        if let Some(epoch) = epoch {
            self.mark_away(entry, node, epoch, death);
        }
    }

    /// The node, if it has no short lease and holds this long one.
    fn with_long_lease_only(&mut self, id: NodeId, epoch: LeaseEpoch) -> Option<&mut Node> {
        self.nodes
            .get_mut(&id)
            .filter(|node| epoch.is_long() && node.long_epoch == epoch && node.death.is_some())
    }

    /// The wait for the host begins now: its instances ran until it was last seen.
    pub(in crate::ledger) fn host_lost(
        &mut self,
        entry: &Entry<'_>,
        id: NodeId,
        epoch: LeaseEpoch,
        last_seen_at: WallTime,
    ) -> Outcome {
        let is_placed = self.placements_on(id).any(|(_, _, placement)| placement.epoch == epoch);
        let node = self.with_long_lease_only(id, epoch).filter(|_| is_placed);
        let Some(death) = node.and_then(|node| node.death.as_mut()) else {
            return Err(reject(
                RejectionReason::Stale,
                "the node is back, or nothing is placed under that epoch",
            ));
        };
        death.last_seen_at = last_seen_at.max(death.last_seen_at).min(entry.now);
        (death.suspected_at, death.declared_at) = (death.last_seen_at, entry.now);
        let death = death.clone();
        self.mark_away(entry, id, epoch, &death);
        Ok(Reply::Done)
    }

    pub(in crate::ledger) fn host_renews(
        &mut self,
        entry: &Entry<'_>,
        id: NodeId,
        epoch: LeaseEpoch,
    ) -> Outcome {
        if self.with_long_lease_only(id, epoch).is_none() {
            return Err(reject(RejectionReason::Stale, "the node is back, or doesn't hold that epoch"));
        }
        let wanted = self
            .away_on(id)
            .filter(|(_, away)| away.placement.epoch == epoch && away.placement.evicted.is_none());
        let wanted: Vec<_> =
            wanted.map(|(name, away)| (name.to_owned(), away.placement.generation)).collect();
        for (name, generation) in wanted {
            self.give_slot_back(entry, &name, generation);
        }
        Ok(Reply::Done)
    }

    /// Voters refuse the epoch as soon as this entry is in their log. So it isn't rejected while the epoch is in use.
    pub(in crate::ledger) fn long_lease_revoked(
        &mut self,
        entry: &Entry<'_>,
        id: NodeId,
        epoch: LeaseEpoch,
        evidence: &[Text],
    ) -> Outcome {
        let is_current = self.nodes.get(&id).is_some_and(|node| node.long_epoch == epoch);
        let is_used = is_current || self.away_on(id).any(|(_, away)| away.placement.epoch == epoch);
        if !epoch.is_long() || !is_used || self.revocations.contains_key(&epoch) {
            return Err(reject(
                RejectionReason::Stale,
                format!("epoch {epoch} isn't a long lease of node {}", self.node_name(id)),
            ));
        }
        let known = self.nodes.get(&id).and_then(|node| node.death.clone());
        let death = known
            .clone()
            .unwrap_or_else(|| DeathRecord::now(entry.now, Method::Lease, epoch, clip_evidence(evidence)));
        self.revoke_long(entry, id, epoch, &death);
        if let Some(death) = known {
            self.require_fence(id, &death);
        }
        Ok(Reply::Done)
    }

    /// Ends a long epoch. Its instances stay away until it is safe, or until their node reports their ends.
    pub(in crate::ledger) fn revoke_long(
        &mut self,
        entry: &Entry<'_>,
        id: NodeId,
        epoch: LeaseEpoch,
        death: &DeathRecord,
    ) {
        self.mark_away(entry, id, epoch, death);
        if let Some(node) = self.nodes.get_mut(&id).filter(|node| node.long_epoch == epoch) {
            node.long_epoch = LeaseEpoch::NONE;
        }
        let under = self.away_on(id).filter(|(_, away)| away.placement.epoch == epoch);
        let held: Vec<HeldInstance> = under
            .map(|(name, away)| HeldInstance {
                workload: name.to_owned(),
                index: away.index,
                generation: away.placement.generation,
                is_exclusive: away.is_exclusive,
            })
            .collect();
        self.revocations.insert(epoch, Revocation::new(id, (entry.at, entry.now), held.clone()));
        for HeldInstance { workload, generation, .. } in &held {
            self.evict_away(workload, *generation, &records::LEASE_REVOKED.text());
            self.update_waits_for(workload);
        }
        let name = self.node_name(id);
        let names: Vec<&str> = held.iter().map(|held| held.workload.as_str()).collect();
        let fields = [("epoch", epoch.to_string()), ("workloads", names.join(" "))];
        self.event(entry, EventType::LeaseRevoked, &name, events::LONG_LEASE_REVOKED.with(&[&name]), &fields);
    }
}
