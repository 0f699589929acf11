//! Revokes lease epochs and marks them as safe. Together with `placed` this guarantees that no instance runs twice,
//! unless its workload allows it. The leader collects the promises of the voters, and decides that a node is dead.

use crate::{
    ids::{LeaseEpoch, NodeId, ViewEpoch},
    ledger::{
        AgentState, Death, DeathRecord, EventType, FailureState, Feature, HeldInstance, InstanceState, Kind,
        Ledger, Lost, Method, Node, NodeState, Promise, RejectionReason, Reply, Revocation,
        apply::{Entry, Outcome, reject},
        voters::disaster_recovery::NO_NODE,
        workloads::index::Mark,
    },
    limits::{DEATHS_MAX, PROMISES_MAX, REVOCATIONS_MAX, clip_evidence},
    text::{
        Text,
        catalogue::{events, general, records},
    },
    time::WallTime,
};
use std::collections::BTreeSet;

const NONE: LeaseEpoch = LeaseEpoch(0);
/// How far apart the observers of a node may put the last sign of its agent.
const SIGNS_DIFFER_MS: u64 = 2_000;

impl Node {
    /// Whether only the agent was silent before the node was declared dead. Its host answered until then, and its
    /// instances ran on.
    #[must_use]
    pub fn only_agent_was_silent(&self) -> bool {
        let last_sign = |since: WallTime| {
            self.death.as_ref().is_some_and(|death| death.last_seen_at.since_ms(since) <= SIGNS_DIFFER_MS)
        };
        self.agent.state != AgentState::Up && self.agent.since.is_some_and(last_sign)
    }
}

/// Records the time of a loss. A node that is lost too often is quarantined (`recovery::quarantine`).
fn record_loss(node: &mut Node, at: WallTime) {
    if node.deaths.len() >= DEATHS_MAX {
        node.deaths.remove(0);
    }
    node.deaths.push(at);
}

impl Ledger {
    /// Declares nodes dead. A death is stale and ignored if the node isn't alive, or holds another epoch by now.
    pub(in crate::ledger) fn nodes_dead(&mut self, entry: &Entry<'_>, deaths: &[Death]) -> Outcome {
        let mut died = false;
        for death in deaths {
            let holds = |n: &Node| n.state == NodeState::Alive && n.epoch == death.epoch;
            if !self.nodes.get(&death.node).is_some_and(holds) {
                continue;
            }
            if !died {
                self.view_epoch = ViewEpoch(self.view_epoch.0 + 1);
                died = true;
            }
            self.node_died(entry, death);
        }
        if died {
            Ok(Reply::Done)
        } else {
            Err(reject(RejectionReason::Stale, "none of these nodes is alive under that epoch"))
        }
    }

    fn node_died(&mut self, entry: &Entry<'_>, death: &Death) {
        let mut evidence = death.evidence.clone();
        // Evidence names its observers. If there is none, name at least the observers.
        if evidence.is_empty() && !death.observers.is_empty() {
            let names: Vec<String> = death.observers.iter().map(|id| self.node_name(*id)).collect();
            evidence.insert(0, records::REPORTED_BY.with(&[&general::SPACED_NAMES.join(&names)]));
        }
        let mut record = DeathRecord {
            method: Method::Heartbeat,
            epoch: death.epoch,
            last_seen_at: death.last_seen_at.min(entry.now),
            suspected_at: death.suspected_at.min(entry.now),
            declared_at: entry.now,
            evidence: clip_evidence(&evidence).into(),
            observers: if self.has(Feature::Diagnoses) { death.observers.clone() } else { Vec::new() },
        };
        let Some(node) = self.nodes.get_mut(&death.node) else { return };
        match node.death.take() {
            // The node had already lost its lease. That loss is recorded, and the failure waits for that epoch.
            Some(before) => record.epoch = before.epoch,
            None if self.cluster_stop.is_some() => {}
            None => record_loss(node, entry.now),
        }
        node.state = NodeState::Dead;
        node.changed_at = entry.now;
        node.incarnation = node.incarnation.max(death.incarnation);
        node.death = Some(record.clone());
        let name = node.profile.name.clone();
        let unseen_ms = entry.now.since_ms(record.last_seen_at);
        let unseen = self.span(unseen_ms);
        let summary = events::NODE_DEAD.with(&[&name, &self.view_epoch, &unseen]);
        let fields = [
            ("view_epoch", self.view_epoch.to_string()),
            ("evidence", record.evidence.sentences().join("; ")),
        ];
        self.event(entry, EventType::NodeDead, &name, summary, &fields);
        let ran_on = self.nodes.get(&death.node).is_some_and(Node::only_agent_was_silent);
        if death.epoch != NONE {
            if ran_on && self.has(Feature::Diagnoses) {
                (record.last_seen_at, record.suspected_at) = (entry.now, entry.now);
            }
            self.mark_away(entry, death.node, NONE, &record);
            self.revoke(entry, death.node, &record);
        }
        // A host whose keeper renews the long lease isn't lost.
        if !ran_on {
            self.mark_long_away(entry, death.node, &record);
        }
        self.require_fence(death.node, &record);
    }

    pub(in crate::ledger) fn lease_lost(
        &mut self,
        entry: &Entry<'_>,
        id: NodeId,
        epoch: LeaseEpoch,
        last_seen_at: WallTime,
        evidence: &[Text],
    ) -> Outcome {
        if !self.is_current(id, epoch) {
            return Err(reject(
                RejectionReason::Stale,
                format!("epoch {epoch} isn't that of node {}", self.node_name(id)),
            ));
        }
        let seen = last_seen_at.min(entry.now);
        let record = DeathRecord {
            method: Method::Lease,
            epoch,
            last_seen_at: seen,
            suspected_at: seen,
            declared_at: entry.now,
            evidence: clip_evidence(evidence).into(),
            observers: Vec::new(),
        };
        self.mark_away(entry, id, NONE, &record);
        self.revoke(entry, id, &record);
        self.require_fence(id, &record);
        if let Some(node) = self.nodes.get_mut(&id) {
            node.death = Some(record);
            if self.cluster_stop.is_none() {
                record_loss(node, entry.now);
            }
        }
        Ok(Reply::Done)
    }

    /// Ends the node's short epoch: records which instances may still run under it, and frees their slots.
    pub(in crate::ledger) fn revoke(&mut self, entry: &Entry<'_>, id: NodeId, death: &DeathRecord) {
        let epoch = death.epoch;
        debug_assert!(epoch != NONE, "only an issued epoch can end");
        if let Some(node) = self.nodes.get_mut(&id) {
            node.epoch = NONE;
        }
        let held: Vec<HeldInstance> = self
            .placements()
            .filter(|(_, _, placement)| placement.epoch == epoch)
            .map(|(name, index, p)| HeldInstance {
                workload: name.to_owned(),
                index,
                generation: p.generation,
                is_exclusive: self.has(Feature::ExclusiveInstances)
                    && self.workloads[name].spec_of(p).is_exclusive(),
            })
            .collect();
        self.give_up_restores_on(id);
        let primaries = self.primaries_under(epoch);
        primaries.iter().for_each(|primary| self.note_outage(&primary.workload, death.last_seen_at));
        let all = held.iter().cloned().chain(primaries).collect();
        self.revocations.insert(epoch, Revocation::new(id, (entry.at, entry.now), all));
        for lost in &held {
            self.end_placement(entry, lost, death);
        }
        self.finish_drain(id);
        let name = self.node_name(id);
        let names: Vec<&str> = held.iter().map(|h| h.workload.as_str()).collect();
        let fields = [("epoch", epoch.to_string()), ("workloads", names.join(" "))];
        let summary = events::LEASE_REVOKED.with(&[&name, &epoch]);
        self.event(entry, EventType::LeaseRevoked, &name, summary, &fields);
    }

    /// Frees the slot of an instance that was lost with its node.
    pub(in crate::ledger) fn end_placement(
        &mut self,
        entry: &Entry<'_>,
        held: &HeldInstance,
        death: &DeathRecord,
    ) {
        let placed = self.slot(&held.workload, held.index).and_then(|slot| slot.placement.as_ref());
        let node_name = placed.map(|placement| self.node_name(placement.node)).unwrap_or_default();
        let Some(workload) = self.workloads.get_mut(&held.workload) else { return };
        let placed = workload.slots.get(&held.index).and_then(|slot| slot.placement.as_ref());
        let path = placed.and_then(|placement| workload.data_path(placement));
        let wanted = workload.wants(held.index);
        let stays_with_node = workload.spec.kind == Kind::Daemon || workload.spec.storage.has_servers();
        let keeps_home = Feature::HomeNode.is_in(self.level);
        let follows_data = Feature::NewestData.is_in(self.level);
        let window_ms = workload.spec.restart_window_ms();
        let Some(slot) = workload.slots.get_mut(&held.index) else { return };
        slot.reset_moves(entry.now, window_ms);
        let Some(placement) = slot.placement.take() else { return };
        slot.last = if wanted { InstanceState::Lost } else { InstanceState::Stopped };
        if follows_data {
            slot.note_last_sign(&placement, (&node_name, path.as_deref()), death.last_seen_at);
        }
        if keeps_home {
            slot.home = Some(placement.node);
        }
        if stays_with_node {
            // It isn't needed elsewhere, and starts again with its node. The node's failure covers it.
            slot.last = InstanceState::Pending;
            let failure = slot.failure;
            if let Some(failure) = failure {
                self.close_failure(entry, failure, "its node was lost");
            }
            return self.remove_free_slots(entry, &held.workload);
        }
        slot.lost = wanted.then(|| Lost {
            node: placement.node,
            generation: placement.generation,
            instance: placement.instance,
            death: death.clone(),
        });
        if let Some(failure) = slot.failure.and_then(|id| self.failures.get_mut(&id)) {
            // The slot was being recovered, and its new placement is lost as well.
            failure.finish_step(entry.now, "lost", &Text::default());
            failure.state = FailureState::Open;
            failure.epoch = death.epoch;
            failure.revoked_at = Some(entry.now);
            failure.safe_at = None;
            failure.started_at = None;
        }
        self.update_waits_for(&held.workload);
        self.mark_failure_safe(entry, &held.workload, held.index);
        self.remove_free_slots(entry, &held.workload);
    }

    /// Marks the slot's failure as safe if the slot waits for no epoch: it may run twice, or its node confirmed the
    /// end.
    pub(in crate::ledger) fn mark_failure_safe(&mut self, entry: &Entry<'_>, name: &str, index: u32) {
        let Some(slot) = self.slot(name, index).filter(|slot| slot.waits_for.is_none()) else { return };
        if let Some(failure) = slot.failure.and_then(|id| self.failures.get_mut(&id)) {
            failure.safe_at = failure.safe_at.or(Some(entry.now));
        }
    }

    /// Updates `waits_for` in all slots of the workload. It stores the result of `blocking_epoch`, so that readers
    /// needn't search.
    pub(in crate::ledger) fn update_waits_for(&mut self, name: &str) {
        let Some(workload) = self.workloads.get(name) else { return };
        let indexes: Vec<u32> = workload.slots.keys().copied().collect();
        for index in indexes {
            let blocking = self.blocking_epoch(name, index);
            if self.slot(name, index).is_some_and(|slot| slot.waits_for != blocking)
                && let Some(slot) = self.slot_mut(name, index)
            {
                slot.waits_for = blocking;
            }
        }
    }

    pub(in crate::ledger) fn epoch_safe(
        &mut self,
        entry: &Entry<'_>,
        epoch: LeaseEpoch,
        promises: &[Promise],
    ) -> Outcome {
        let Some(revocation) = self.revocations.get_mut(&epoch) else {
            return Err(reject(RejectionReason::NotRevoked, format!("epoch {epoch} isn't one that ended")));
        };
        if revocation.safe_at.is_some() {
            return Err(reject(RejectionReason::Duplicate, format!("epoch {epoch} is known to be safe")));
        }
        if !revocation.unconfirmed.is_empty() {
            return Err(reject(RejectionReason::NotConfirmed, "some lost nodes aren't confirmed to be off"));
        }
        if revocation.needs_fence {
            return Err(reject(RejectionReason::NotFenced, "the host isn't confirmed to be off"));
        }
        revocation.promises = promises.iter().copied().take(PROMISES_MAX).collect();
        self.mark_epoch_safe(entry, epoch);
        self.remove_safe_revocations();
        Ok(Reply::Done)
    }

    /// Marks a revoked epoch as safe: nothing runs under it any more. Its instances may be placed elsewhere.
    pub(super) fn mark_epoch_safe(&mut self, entry: &Entry<'_>, epoch: LeaseEpoch) {
        let Some(revocation) = self.revocations.get_mut(&epoch) else { return };
        revocation.safe_at = Some(entry.now);
        let (node, held) = (revocation.node, core::mem::take(&mut revocation.held));
        self.forget_away(|placement| placement.epoch == epoch);
        let cluster = self.cluster.as_ref().filter(|_| node == NO_NODE).map(|cluster| cluster.name.clone());
        let name = cluster.unwrap_or_else(|| self.node_name(node));
        let mut workloads: Vec<String> = held.into_iter().map(|h| h.workload).collect();
        workloads.dedup();
        for workload in &workloads {
            self.update_waits_for(workload);
        }
        for failure in self.failures.values_mut().filter(|f| f.epoch == epoch && f.safe_at.is_none()) {
            failure.safe_at = Some(entry.now);
        }
        let fields = [("epoch", epoch.to_string()), ("workloads", workloads.join(" "))];
        let summary = match node {
            NO_NODE => events::OLD_LEASES_EXPIRED.text(),
            _ if epoch.is_long() => events::LONG_LEASE_EXPIRED.with(&[&name]),
            _ => events::LEASE_EXPIRED.with(&[&name, &epoch]),
        };
        self.event(entry, EventType::SafeToStart, &name, summary, &fields);
    }

    /// Removes revocations that are safe, unless a failure record will still be made from them.
    pub(in crate::ledger) fn remove_safe_revocations(&mut self) {
        if self.revocations.values().any(|r| r.safe_at.is_some()) {
            let needed = self.epochs_without_record();
            self.revocations.retain(|epoch, r| r.safe_at.is_none() || needed.contains(epoch));
        }
        // At the limit, revocations that hold no instances are removed as well: nothing waits for them.
        while self.revocations.len() > REVOCATIONS_MAX {
            let idle = self.revocations.iter().find(|(_, r)| r.held.is_empty()).map(|(epoch, _)| *epoch);
            let Some(epoch) = idle else { break };
            self.revocations.remove(&epoch);
        }
    }

    fn epochs_without_record(&self) -> BTreeSet<LeaseEpoch> {
        let nodes = self.nodes.values().filter(|node| node.failure.is_none());
        let unsettled = self.workloads.marked(Mark::Unsettled);
        let slots = unsettled.flat_map(|(_, workload)| workload.slots.values());
        let lost = slots.filter(|slot| slot.failure.is_none()).filter_map(|slot| slot.lost.as_ref());
        nodes
            .filter_map(|node| node.death.as_ref().map(|death| death.epoch))
            .chain(lost.map(|lost| lost.death.epoch))
            .collect()
    }
}
