//! Nodes that are alive but not healthy: their agent is down, or the leader holds them back because they were lost too
//! often or report that they are sick.
//!
//! `cut_detector` finds out that an agent is down. `recovery` decides when to hold a node back and when to release it.

use crate::{
    ids::NodeId,
    ledger::{
        AgentState, AgentStatus, Body, EventType, Feature, HeldBack, Ledger, NodeState, RejectionReason,
        Reply, Scheduling,
        apply::{Entry, Outcome, reject},
    },
    limits::clip_evidence,
    text::{Text, catalogue::events},
};

impl Ledger {
    pub(in crate::ledger) fn agent_state(&mut self, entry: &Entry<'_>, body: &Body) -> Outcome {
        let Body::AgentState { node: id, incarnation, state, since, observers, evidence } = body else {
            unreachable!("dispatched by its variant")
        };
        let node = self.listed(*id)?;
        let name = node.profile.name.clone();
        if node.state != NodeState::Alive {
            return Err(reject(
                RejectionReason::NotAlive,
                format!("node {name} isn't alive, and so isn't its agent"),
            ));
        }
        if *incarnation < node.incarnation {
            return Err(reject(RejectionReason::Stale, format!("node {name} began a new life since")));
        }
        if *state == node.agent.state {
            return Err(reject(
                RejectionReason::Duplicate,
                format!("node {name}: its agent is known to be so"),
            ));
        }
        if *state == AgentState::Up {
            self.mark_agent_up(entry, *id);
            return Ok(Reply::Done);
        }
        // A change between gone and stalled continues the same outage.
        let since = node.agent.since.unwrap_or(*since).min(entry.now);
        let evidence = clip_evidence(evidence);
        let event = if *state == AgentState::Gone { events::AGENT_GONE } else { events::AGENT_STALLED };
        let work = match self.has(Feature::ReadableEvents) {
            true => events::WORKLOADS_KEEP_LEASE.text(),
            false => events::WORKLOADS_CONTINUE.text(),
        };
        let summary = event.with(&[&name, &work]);
        let names: Vec<String> = observers.iter().map(|id| self.node_name(*id)).collect();
        let fields = [
            ("agent", if *state == AgentState::Gone { "gone" } else { "stalled" }.to_owned()),
            ("observers", names.join(" ")),
            ("evidence", evidence.join("; ")),
        ];
        if let Some(node) = self.nodes.get_mut(id) {
            node.agent = AgentStatus { state: *state, since: Some(since), evidence, ..node.agent };
        }
        self.event(entry, EventType::NodeSuspected, &name, summary, &fields);
        Ok(Reply::Done)
    }

    /// Marks the node's agent as up. If the node itself was dead or had lost its lease, there is no event for the
    /// agent: the one for the node's return covers it.
    pub(super) fn mark_agent_up(&mut self, entry: &Entry<'_>, id: NodeId) {
        let Some(node) = self.nodes.get_mut(&id) else { return };
        let was = core::mem::take(&mut node.agent);
        node.agent.process = was.process;
        if was.state == AgentState::Up || node.state != NodeState::Alive || node.death.is_some() {
            return;
        }
        let name = node.profile.name.clone();
        let down_ms = was.since.map_or(0, |since| entry.now.since_ms(since));
        let fields = [("agent", "up".to_owned()), ("down_ms", down_ms.to_string())];
        let summary = events::AGENT_BACK.with(&[&name, &self.span(down_ms)]);
        self.event(entry, EventType::NodeBack, &name, summary, &fields);
    }

    pub(in crate::ledger) fn node_held_back(
        &mut self,
        entry: &Entry<'_>,
        id: NodeId,
        drain: bool,
        evidence: &[Text],
    ) -> Outcome {
        let node = self.listed(id)?;
        let name = node.profile.name.clone();
        if node.state == NodeState::Left || node.scheduling != Scheduling::Eligible {
            return Err(reject(
                RejectionReason::NodeNotEligible,
                format!("node {name} is given no work already"),
            ));
        }
        let evidence = clip_evidence(evidence);
        let event = if drain { events::NODE_DRAINED } else { events::NODE_QUARANTINED };
        let summary = event.with(&[&name, evidence.first().unwrap_or(&events::NO_REASON.text())]);
        let fields = [("actor", entry.actor.to_owned()), ("evidence", evidence.join("; "))];
        self.set_scheduling(id, if drain { Scheduling::Draining } else { Scheduling::Quarantined });
        if let Some(node) = self.nodes.get_mut(&id) {
            node.held_back = Some(HeldBack { since: entry.now, evidence });
        }
        self.event(entry, EventType::OperatorAction, &name, summary, &fields);
        self.finish_drain(id);
        Ok(Reply::Done)
    }

    /// Releases a node that the leader held back. A node that an operator drained is undrained by an operator.
    pub(in crate::ledger) fn node_released(
        &mut self,
        entry: &Entry<'_>,
        id: NodeId,
        evidence: &[Text],
    ) -> Outcome {
        let node = self.listed(id)?;
        let name = node.profile.name.clone();
        if node.held_back.is_none() {
            return Err(reject(
                RejectionReason::NotHeldBack,
                format!("node {name} isn't held back by the cluster"),
            ));
        }
        self.set_scheduling(id, Scheduling::Eligible);
        // From level 3 on the losses stay, for `status`. After a whole quarantine they are too old to count.
        if !self.has(Feature::KeptLosses) {
            self.clear_losses(id);
        }
        let evidence = clip_evidence(evidence);
        let fields = [("actor", entry.actor.to_owned()), ("evidence", evidence.join("; "))];
        let summary = events::NODE_ELIGIBLE.with(&[&name]);
        self.event(entry, EventType::OperatorAction, &name, summary, &fields);
        self.retry_all_unrecoverable();
        Ok(Reply::Done)
    }

    /// Clears the recent losses of a node, so that they no longer count against it.
    pub(super) fn clear_losses(&mut self, id: NodeId) {
        self.nodes.get_mut(&id).into_iter().for_each(|node| node.deaths.clear());
    }
}
