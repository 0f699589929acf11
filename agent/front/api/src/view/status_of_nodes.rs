//! The part of the status that is about nodes: what is wrong with a host or its agent, and what to do about it.

use super::{
    ApiView,
    status::{Verdict, listed},
};
use cluster_core::{
    ledger::{AgentState, Node, NodeState, Scheduling},
    needed_nodes::{NeededNodes, able_nodes},
    text::{
        Text,
        catalogue::{events, general, status},
    },
};
use holdfast_node::snapshot::{LiveNode, LiveState};
use holdfast_peer::read_index::Unreached;
use holdfast_proto::v1;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

impl ApiView<'_> {
    /// Reports hosts that can't join, as their name belongs to another node.
    pub(super) fn check_names(&self, verdict: &mut Verdict) {
        // Includes suspected hosts: the agent of a refused host exits, and systemd starts it again.
        let wants_to_join = |m: &&Arc<LiveNode>| {
            matches!(m.state, LiveState::Alive | LiveState::Suspect)
                && !self.ledger.nodes.contains_key(&m.node)
        };
        for stranger in self.live.members.values().filter(wants_to_join) {
            let Some((id, owner)) = self.ledger.node_by_name(&stranger.name) else { continue };
            // The host has a new disk, and this is its earlier id.
            if self.is_online(id) && owner.profile.address == stranger.address {
                continue;
            }
            let (name, address, node) = (&stranger.name, &stranger.address, stranger.node);
            verdict.reasons.push(status::NAME_TAKEN.with(&[&address, &node, &name, &id]));
        }
    }

    /// Reports hosts with a wrong clock. Agents use cluster time, but logs and other programs on the host don't.
    pub(super) fn check_clocks(&self, verdict: &mut Verdict) {
        let living = self.ledger.nodes.values().filter(|n| n.state == NodeState::Alive);
        for profile in living.map(|n| &n.profile).filter(|p| p.clock_ahead_ms != 0) {
            let (name, by) = (&profile.name, Text::duration(profile.clock_ahead_ms.unsigned_abs()));
            let reason = if profile.clock_ahead_ms > 0 { status::CLOCK_AHEAD } else { status::CLOCK_BEHIND };
            verdict.reasons.push(reason.with(&[name, &by]));
        }
    }

    /// Reports an upgrade that isn't finished.
    pub(super) fn check_versions(&self, verdict: &mut Verdict) {
        let mut versions: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for node in self.ledger.nodes.values().filter(|n| n.state == NodeState::Alive) {
            versions.entry(&node.profile.version).or_default().push(node.profile.name.clone());
        }
        if versions.len() > 1 {
            let each = versions
                .iter()
                .map(|(version, names)| status::VERSION_ON_NODES.with(&[&version, &listed(names)]));
            verdict
                .reasons
                .push(status::MIXED_VERSIONS.with(&[&general::STATEMENTS.join(&each.collect::<Vec<_>>())]));
        }
    }

    pub(super) fn check_nodes(&self, nodes: &[v1::Node], verdict: &mut Verdict) {
        for node in nodes {
            let name = &node.name;
            let lives = matches!(node.state(), v1::NodeState::Alive | v1::NodeState::Suspect);
            match node.state() {
                // Its agent may be fine: another sentence says so.
                _ if lives && self.is_rejected(name) => {}
                _ if lives && node.agent() != v1::AgentState::Up => {
                    // Without a leader its lease may have ended.
                    let work = match (self.live.leader.is_some(), node.lease_epoch, node.workloads.is_empty())
                    {
                        (true, 0, _) => status::SHORT_LEASE_EXPIRED.text(),
                        (true, _, false) => status::WORKLOADS_CONTINUE.text(),
                        _ => Text::default(),
                    };
                    let text = if self.ledger.node_by_name(name).is_some_and(|(_, n)| n.agent.process.stopped)
                    {
                        status::AGENT_STOPPED.with(&[&name, &work])
                    } else if node.agent() == v1::AgentState::Stalled {
                        status::AGENT_STALLED.with(&[&name, &work])
                    } else {
                        status::AGENT_GONE.with(&[&name, &work])
                    };
                    verdict.add(v1::Health::Degraded, text);
                }
                v1::NodeState::Dead if self.is_drilled(name) => {
                    let text = status::NODE_IN_DRILL.with(&[&name]);
                    verdict.add(v1::Health::Degraded, text);
                }
                v1::NodeState::Dead => {
                    let id = self.ledger.node_by_name(name).map(|(id, _)| id).unwrap_or_default();
                    let must_be_off =
                        self.ledger.must_be_fenced(id) || self.ledger.unconfirmed_nodes().contains(&id);
                    let way = if must_be_off {
                        status::CONFIRM_OFF.with(&[&name])
                    } else {
                        status::REMOVE_NODE.with(&[&name])
                    };
                    let text = status::NODE_DEAD.with(&[&name, &way]);
                    verdict.add(v1::Health::Degraded, text);
                }
                v1::NodeState::Suspect => {
                    let what_follows = if self.live.leader.is_some() {
                        status::VERDICT_SOON.text()
                    } else {
                        status::NO_VERDICT.text()
                    };
                    let text = status::NODE_SUSPECT.with(&[&name, &what_follows]);
                    verdict.add(v1::Health::Degraded, text);
                }
                v1::NodeState::Alive | v1::NodeState::Left | v1::NodeState::Unspecified => {}
            }
        }
    }

    /// Whether a drill has made the dead node silent.
    fn is_drilled(&self, name: &str) -> bool {
        let death = self.ledger.node_by_name(name).and_then(|(_, node)| node.death.as_ref());
        death.is_some_and(|death| death.evidence.is_drill())
    }

    /// Whether certificates or clocks keep this agent from reaching the node.
    fn is_rejected(&self, name: &str) -> bool {
        let by_tls = |unreached: &Unreached| unreached.by_tls && self.name(unreached.node) == name;
        self.live.unreached.iter().any(by_tls)
    }

    /// Reports hosts that aren't off although they should be, and living ones that couldn't be switched off.
    pub(super) fn check_fences(&self, verdict: &mut Verdict) {
        for (id, node) in self.ledger.nodes.iter().filter(|(_, node)| node.state != NodeState::Left) {
            let name = &node.profile.name;
            let why = node
                .fence_failure
                .as_ref()
                .map(|failure| general::DETAIL.with(&[&failure.by, &failure.error]));
            let waiting: BTreeSet<&str> =
                self.ledger.waiting_for(*id).into_iter().map(|(workload, _)| workload).collect();
            let text = match why {
                why if self.ledger.must_be_fenced(*id) && !waiting.is_empty() => {
                    let waiting: Vec<String> = waiting.into_iter().map(str::to_owned).collect();
                    let why = why.map_or_else(Text::default, |why| status::CANNOT_FENCE.with(&[&why]));
                    status::WAITS_FOR_FENCE.with(&[&name, &listed(&waiting), &why])
                }
                Some(why) if node.state == NodeState::Dead => status::FENCE_FAILED.with(&[&name, &why]),
                Some(why) => status::FENCE_TEST_FAILED.with(&[&name, &why]),
                None => continue,
            };
            verdict.add(v1::Health::Degraded, text);
        }
    }

    /// Reports nodes that were lost when the cluster was recovered, as long as singletons wait for them.
    pub(super) fn check_unconfirmed(&self, verdict: &mut Verdict) {
        let unconfirmed = self.unconfirmed();
        if !unconfirmed.is_empty() {
            let text = status::NODES_UNCONFIRMED.with(&[&listed(&unconfirmed)]);
            verdict.add(v1::Health::Degraded, text);
        }
    }

    /// The names of the nodes that `raft recover` left behind and that aren't confirmed to be off.
    pub(super) fn unconfirmed(&self) -> Vec<String> {
        self.ledger.unconfirmed_nodes().into_iter().map(|id| self.name(id)).collect()
    }

    /// Reports nodes that get no new instances because they are sick or quarantined. A node that an operator has
    /// drained is healthy.
    pub(super) fn check_scheduling(&self, verdict: &mut Verdict) {
        let is_up = |n: &&Arc<LiveNode>| n.state == LiveState::Alive && n.agent == AgentState::Up;
        for node in self.live.members.values().filter(is_up) {
            let (name, Some(why)) = (&node.name, &node.sick) else { continue };
            let text = status::NODE_SICK.with(&[&name, &why]);
            verdict.add(v1::Health::Degraded, text);
        }
        for node in self.ledger.nodes.values().filter(|n| n.state == NodeState::Alive) {
            let (name, Some(held)) = (&node.profile.name, &node.held_back) else { continue };
            let why = held.evidence.first().cloned().unwrap_or_else(|| events::NO_REASON.text());
            let text = status::NODE_HELD_BACK.with(&[&name, &why]);
            verdict.add(v1::Health::Degraded, text);
        }
        self.check_needed_nodes(verdict);
    }

    /// Notes the nodes that are lost often, and aren't quarantined because a workload needs them.
    fn check_needed_nodes(&self, verdict: &mut Verdict) {
        let is_sick = |id| self.live.members.get(&id).is_some_and(|member| member.sick.is_some());
        let (mut needed, mut able) = (NeededNodes::default(), None);
        for (id, node) in &self.ledger.nodes {
            if node.scheduling != Scheduling::Eligible || node.repeated_losses(self.now).is_none() {
                continue;
            }
            let able = able.get_or_insert_with(|| able_nodes(self.ledger, is_sick));
            let Some(why) = needed.find(self.ledger, *id, able) else { continue };
            let (name, losses) = (&node.profile.name, Node::describe_repeated_losses());
            verdict.reasons.push(status::QUARANTINE_SKIPPED.with(&[&name, &losses, &why]));
        }
    }
}
