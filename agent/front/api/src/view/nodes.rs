//! Nodes as `status` and `node list` show them.

use super::{ApiView, EffectiveState, timestamp};
use cluster_core::{
    ids::{LeaseEpoch, NodeId},
    ledger::{AgentState, Role, Scheduling, Slot},
    text::{
        Text,
        catalogue::{evidence, instances},
    },
};
use holdfast_language::facts;
use holdfast_proto::v1;
use std::{collections::BTreeMap, time::Duration};

impl ApiView<'_> {
    /// All nodes, by name.
    #[must_use]
    pub fn nodes(&self) -> Vec<v1::Node> {
        let mut placed = self.workloads_by_node();
        let node = |id| v1::Node { workloads: placed.remove(&id).unwrap_or_default(), ..self.node_state(id) };
        let mut nodes: Vec<v1::Node> = self.node_ids().into_iter().map(node).collect();
        nodes.sort_by(|a, b| (&a.name, &a.id).cmp(&(&b.name, &b.id)));
        nodes
    }

    /// One node. Fields that aren't known are empty.
    #[must_use]
    pub fn node(&self, id: NodeId) -> v1::Node {
        v1::Node { workloads: self.placed_on(id), ..self.node_state(id) }
    }

    /// As [`ApiView::node`], without the workloads on it.
    fn node_state(&self, id: NodeId) -> v1::Node {
        let state = self.state(id);
        let profile = self.committed(id).map(|n| &n.profile);
        let heard = self.live.members.get(&id);
        let text = |committed: Option<&String>, gossip: Option<&String>| {
            committed.or(gossip).cloned().unwrap_or_default()
        };
        let role = profile.map(|p| p.role).or(heard.map(|m| m.role)).unwrap_or_default();
        let incarnation = self.committed(id).map(|n| n.incarnation).max(heard.map(|m| m.incarnation));
        let epoch = self.committed(id).map_or(LeaseEpoch(0), |n| n.epoch);
        let unreachable = self.unreachable(id);
        let mut node = v1::Node {
            id: id.to_string(),
            name: self.name(id),
            address: text(profile.map(|p| &p.address), heard.map(|m| &m.address)),
            zone: text(profile.map(|p| &p.zone), heard.map(|m| &m.zone)),
            state: node_state(state).into(),
            scheduling: self
                .committed(id)
                .map_or(v1::Scheduling::Eligible, |n| scheduling(n.scheduling))
                .into(),
            role: match role {
                Role::Member => v1::Role::Member,
                Role::Witness => v1::Role::Witness,
            }
            .into(),
            voter: self.live.voters.contains_key(&id),
            leader: self.live.leader == Some(id),
            incarnation: incarnation.unwrap_or_default().0,
            agent: self.agent(id, state).into(),
            lease_epoch: epoch.0,
            lease_remaining_ms: self.live.lease_remaining.get(&epoch).copied().map(millis),
            safe_to_start_in_ms: millis(self.safe_to_start_in(id)),
            version: text(profile.map(|p| &p.version), heard.map(|m| &m.version)),
            labels: profile.map(|p| p.labels.clone().into_iter().collect()).unwrap_or_default(),
            changed_at: self.committed(id).map(|n| timestamp(n.changed_at)),
            workloads: Vec::new(),
            stale: false,
            weaknesses: Vec::new(),
            unavailable: Vec::new(),
            shuts_down: self.committed(id).is_some_and(|n| n.stops),
            condition: v1::Condition::Unspecified.into(),
            unreachable_fact: unreachable.as_ref().and_then(facts::of),
            unreachable: unreachable.map(String::from),
            confirmed_off: self
                .committed(id)
                .and_then(|n| n.off.as_ref())
                .map(|off| v1::ConfirmedOff { at: Some(timestamp(off.at)), by: off.by.clone() }),
            fence_failure: self.committed(id).and_then(|n| n.fence_failure.as_ref()).map(|failure| {
                v1::FenceFailure {
                    since: Some(timestamp(failure.since)),
                    by: failure.by.clone(),
                    error: failure.error.to_string(),
                    error_fact: facts::of(&failure.error),
                }
            }),
        };
        node.set_condition(node.assess());
        node
    }

    /// Why a live node can't receive commands to start or stop instances. `None` if no reason is known.
    pub(super) fn unreachable(&self, id: NodeId) -> Option<Text> {
        let state = self.state(id);
        if matches!(state, EffectiveState::Dead | EffectiveState::Left) {
            return None;
        }
        match self.agent(id, state) {
            v1::AgentState::Gone => return Some(instances::AGENT_GONE.text()),
            v1::AgentState::Stalled => return Some(evidence::AGENT_SILENT.text()),
            v1::AgentState::Up | v1::AgentState::Unspecified => {}
        }
        self.live.members.get(&id).and_then(|member| member.sick.clone())
    }

    /// The state of the node's agent. The ledger has the state on which enough observers agree. Without a leader the
    /// ledger isn't updated, so what this agent has observed itself is newer.
    pub(super) fn agent(&self, id: NodeId, state: EffectiveState) -> v1::AgentState {
        if id == self.me.node {
            return v1::AgentState::Up;
        }
        if matches!(state, EffectiveState::Dead | EffectiveState::Left) {
            return v1::AgentState::Gone;
        }
        let committed = self.committed(id).filter(|_| self.live.leader.is_some()).map(|n| n.agent.state);
        let heard = || self.live.members.get(&id).map_or(AgentState::Up, |m| m.agent);
        match committed.unwrap_or_else(heard) {
            AgentState::Up => v1::AgentState::Up,
            AgentState::Stalled => v1::AgentState::Stalled,
            AgentState::Gone => v1::AgentState::Gone,
        }
    }

    /// How long until instances of this node can be started elsewhere. Until the voters have promised, this is the
    /// longest possible time, a whole lease.
    fn safe_to_start_in(&self, id: NodeId) -> Duration {
        let lease_ms = self.ledger.cluster.as_ref().map_or(0, |c| c.settings.lease_ms);
        let unsafe_yet = self.ledger.revocations.iter().filter(|(_, r)| r.node == id && r.needs_promises());
        unsafe_yet
            .map(|(epoch, _)| {
                self.live.safe_in.get(epoch).copied().unwrap_or(Duration::from_millis(lease_ms))
            })
            .max()
            .unwrap_or_default()
    }

    /// The names of the workloads on each node, sorted.
    fn workloads_by_node(&self) -> BTreeMap<NodeId, Vec<String>> {
        let mut placed: BTreeMap<NodeId, Vec<String>> = BTreeMap::new();
        for (name, workload) in self.ledger.listed_workloads() {
            for node in workload.slots.values().filter_map(|slot| Some(slot.placement.as_ref()?.node)) {
                let names = placed.entry(node).or_default();
                if names.last() != Some(name) {
                    names.push(name.clone());
                }
            }
        }
        placed
    }

    /// The names of the workloads with an instance on the node, sorted.
    fn placed_on(&self, id: NodeId) -> Vec<String> {
        let here = |slot: &Slot| slot.placement.as_ref().is_some_and(|p| p.node == id);
        let placed = self.ledger.listed_workloads().filter(|(_, w)| w.slots.values().any(here));
        placed.map(|(name, _)| name.clone()).collect()
    }
}

fn node_state(state: EffectiveState) -> v1::NodeState {
    match state {
        EffectiveState::Alive => v1::NodeState::Alive,
        EffectiveState::Suspect => v1::NodeState::Suspect,
        EffectiveState::Dead => v1::NodeState::Dead,
        EffectiveState::Left => v1::NodeState::Left,
    }
}

fn scheduling(scheduling: Scheduling) -> v1::Scheduling {
    match scheduling {
        Scheduling::Eligible => v1::Scheduling::Eligible,
        Scheduling::Draining => v1::Scheduling::Draining,
        Scheduling::Drained => v1::Scheduling::Drained,
        Scheduling::Quarantined => v1::Scheduling::Quarantined,
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
