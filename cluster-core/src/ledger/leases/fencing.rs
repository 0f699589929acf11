//! Whether the host of a dead node is off: the confirmation of it, failed attempts to switch it off, and the nodes whose
//! lease isn't enough without it.

use crate::{
    ids::{LeaseEpoch, NodeId},
    ledger::{
        Action, ConfirmedOff, DeathRecord, EventType, Feature, FenceFailure, Ledger, Node, NodeState,
        Rejection, RejectionReason, Reply, Revocation, Step,
        apply::{Entry, Outcome, reject},
        workloads::index::Mark,
    },
    limits::{ACTOR_BYTES, SENTENCE_BYTES, clip, clip_evidence},
    text::{
        Text,
        catalogue::{events, general, records, rejections},
    },
};

impl Ledger {
    /// Makes all epochs safe that the node held. All of them ended before the host was off, because a dead node holds
    /// none. If the node comes back, it gets a new epoch, which isn't affected.
    pub(in crate::ledger) fn node_confirmed_off(
        &mut self,
        entry: &Entry<'_>,
        id: NodeId,
        epoch: LeaseEpoch,
        by: &str,
        evidence: &[Text],
    ) -> Outcome {
        let name = self.check_death(id, epoch)?;
        if self.nodes.get(&id).is_some_and(|node| node.off.is_some()) {
            return Ok(Reply::Done);
        }
        let by = clip(by, ACTOR_BYTES);
        let fields = [("by", by.clone()), ("evidence", clip_evidence(evidence).join("; "))];
        let summary = events::HOST_OFF.with(&[&name, &by]);
        self.event(entry, EventType::NodeConfirmedOff, &name, summary, &fields);
        self.add_fence_step(entry, id, "off", &records::CONFIRMED_BY.with(&[&by]));
        if let Some(node) = self.nodes.get_mut(&id) {
            node.off = Some(ConfirmedOff { at: entry.now, by });
            node.fence_failure = None;
        }
        self.confirm_lost_node(id);
        if let Some(death) = self.nodes.get(&id).and_then(|node| node.death.clone()) {
            self.mark_long_away(entry, id, &death);
        }
        self.nodes.get_mut(&id).into_iter().for_each(|node| node.long_epoch = LeaseEpoch::NONE);
        self.forget_away(|placement| placement.node == id);
        let held = |r: &Revocation| r.node == id && r.safe_at.is_none();
        let epochs: Vec<LeaseEpoch> =
            self.revocations.iter().filter(|(_, r)| held(r)).map(|(epoch, _)| *epoch).collect();
        for epoch in epochs {
            self.mark_epoch_safe(entry, epoch);
        }
        self.remove_safe_revocations();
        Ok(Reply::Done)
    }

    /// Returns the node's name if it is dead, and this is the epoch in its death record.
    fn check_death(&self, id: NodeId, epoch: LeaseEpoch) -> Result<String, Rejection> {
        let node = self.listed(id)?;
        let name = node.profile.name.clone();
        let death = match (node.state, &node.death) {
            (NodeState::Dead, Some(death)) => death,
            (NodeState::Left, _) => {
                let message = rejections::NODE_HAS_LEFT.with(&[&name]);
                return Err(reject(RejectionReason::NotDead, message));
            }
            _ => {
                let message = rejections::NODE_NOT_DEAD.with(&[&name]);
                return Err(reject(RejectionReason::NotDead, message));
            }
        };
        if death.epoch != epoch {
            let message = rejections::NODE_DIED_AGAIN.with(&[&name]);
            return Err(reject(RejectionReason::Stale, message));
        }
        Ok(name)
    }

    /// Records why the host of a node couldn't be switched off. It is tried again while something waits for it.
    pub(in crate::ledger) fn node_fence_failed(
        &mut self,
        entry: &Entry<'_>,
        id: NodeId,
        epoch: LeaseEpoch,
        by: &str,
        error: &Text,
        is_wrong: bool,
    ) -> Outcome {
        let lives = |node: &Node| node.state == NodeState::Alive && node.epoch == epoch;
        let name = match self.listed(id)? {
            node if lives(node) => node.profile.name.clone(),
            _ => self.check_death(id, epoch)?,
        };
        let (by, error) = (clip(by, ACTOR_BYTES), error.clipped(SENTENCE_BYTES));
        let Some(node) = self.nodes.get_mut(&id).filter(|node| node.off.is_none()) else {
            return Err(reject(RejectionReason::Stale, format!("the host of {name} is off")));
        };
        let before = node.fence_failure.take();
        let since = before.as_ref().map_or(entry.now, |before| before.since);
        let is_wrong = is_wrong || before.is_some_and(|before| before.is_wrong);
        node.fence_failure = Some(FenceFailure { since, by: by.clone(), error: error.clone(), is_wrong });
        let summary = match node.state {
            NodeState::Alive => events::FENCE_TEST_FAILED.with(&[&name, &error]),
            _ => events::FENCE_FAILED.with(&[&name, &error]),
        };
        self.event(entry, EventType::NodeFenceFailed, &name, summary, &[("by", by.clone())]);
        self.add_fence_step(entry, id, "failed", &general::DETAIL.with(&[&by, &error]));
        Ok(Reply::Done)
    }

    pub(in crate::ledger) fn node_fence_works(&mut self, id: NodeId) -> Outcome {
        match self.nodes.get_mut(&id).filter(|node| node.state == NodeState::Alive) {
            Some(node) => {
                node.fence_failure = None;
                Ok(Reply::Done)
            }
            None => Err(reject(RejectionReason::Stale, "the node isn't alive any more")),
        }
    }

    /// Adds what was done about the host to the failure of the node, if there is one already.
    fn add_fence_step(&mut self, entry: &Entry<'_>, id: NodeId, outcome: &str, detail: &Text) {
        let failure = self.nodes.get(&id).and_then(|node| node.failure);
        let Some(failure) = failure.and_then(|failure| self.failures.get_mut(&failure)) else { return };
        failure.begin_step(Step {
            action: Action::Fence,
            instance: None,
            from: Some(id),
            to: None,
            generation: None,
            started_at: entry.now,
            finished_at: Some(entry.now),
            outcome: outcome.to_owned(),
            detail: detail.clipped(SENTENCE_BYTES),
        });
    }

    /// Called when a node dies or loses its lease: if the lease of such a host isn't enough, promises of the voters prove
    /// nothing about its epochs. A drill stops the agent and leaves the machine running, so there the lease is enough.
    pub(super) fn require_fence(&mut self, id: NodeId, death: &DeathRecord) {
        let required = self.nodes.get(&id).is_some_and(|node| node.profile.fence_required);
        if !required || !self.has(Feature::Fencing) || death.evidence.is_drill() {
            return;
        }
        for revocation in self.revocations.values_mut().filter(|r| r.node == id && r.safe_at.is_none()) {
            revocation.needs_fence = !revocation.held.is_empty();
        }
    }

    pub(in crate::ledger) fn node_ran_on(&mut self, id: NodeId) -> Outcome {
        if !self.is_back(id) {
            return Err(reject(RejectionReason::Stale, "the node isn't alive any more"));
        }
        self.fence_is_needless(id);
        Ok(Reply::Done)
    }

    /// Whether the node is alive and has a lease.
    #[must_use]
    pub fn is_back(&self, id: NodeId) -> bool {
        self.nodes.get(&id).is_some_and(|node| node.state == NodeState::Alive && node.death.is_none())
    }

    /// The host has started anew, so nothing from before runs there. The voters' promises are enough again.
    pub(in crate::ledger) fn fence_is_needless(&mut self, id: NodeId) {
        for revocation in self.revocations.values_mut().filter(|revocation| revocation.node == id) {
            revocation.needs_fence = false;
        }
    }

    /// The instances that wait until nothing runs on this dead node any more, as workload and index.
    #[must_use]
    pub fn waiting_for(&self, id: NodeId) -> Vec<(&str, u32)> {
        let revoked = self.revocations.iter().filter(|(_, revocation)| revocation.node == id);
        let revoked: Vec<LeaseEpoch> = revoked.map(|(epoch, _)| *epoch).collect();
        // The usual case. Callers ask for each node.
        if revoked.is_empty() {
            return Vec::new();
        }
        let unsettled = self.workloads.marked(Mark::Unsettled);
        let slots = unsettled.flat_map(|(name, w)| w.slots.iter().map(move |slot| (name, slot)));
        slots
            .filter(|(_, (_, slot))| slot.waits_for.is_some_and(|epoch| revoked.contains(&epoch)))
            .map(|(name, (index, _))| (name, *index))
            .collect()
    }

    /// Whether instances wait until this host is known to be off.
    #[must_use]
    pub fn must_be_fenced(&self, id: NodeId) -> bool {
        self.revocations.values().any(|r| r.node == id && r.needs_fence && r.safe_at.is_none())
    }
}
