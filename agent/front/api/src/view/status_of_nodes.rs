//! The part of the status that is about nodes: what is wrong with a host or its agent, and what to do about it.

use super::{
    ApiView,
    status::{Verdict, listed},
};
use cluster_core::{
    ledger::{AgentState, DeathRecord, Node, NodeState, Scheduling},
    needed_nodes::{NeededNodes, able_nodes},
    time::span,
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
            verdict.reasons.push(format!(
                "The host at {address} (node {node}) can't join, as its name {name} belongs to node {id}: give it \
                 another name, or, if node {id} is gone for good, run `holdfast node remove {name}`."
            ));
        }
    }

    /// Reports hosts with a wrong clock. Agents use cluster time, but logs and other programs on the host don't.
    pub(super) fn check_clocks(&self, verdict: &mut Verdict) {
        let living = self.ledger.nodes.values().filter(|n| n.state == NodeState::Alive);
        for profile in living.map(|n| &n.profile).filter(|p| p.clock_ahead_ms != 0) {
            let (name, by) = (&profile.name, span(profile.clock_ahead_ms.unsigned_abs()));
            let side = if profile.clock_ahead_ms > 0 { "ahead" } else { "behind" };
            verdict.reasons.push(format!(
                "The clock of {name} is {by} {side}: correct it, and keep it synchronized with chrony or \
                 systemd-timesyncd."
            ));
        }
    }

    /// Reports an upgrade that isn't finished.
    pub(super) fn check_versions(&self, verdict: &mut Verdict) {
        let mut versions: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for node in self.ledger.nodes.values().filter(|n| n.state == NodeState::Alive) {
            versions.entry(&node.profile.version).or_default().push(node.profile.name.clone());
        }
        if versions.len() > 1 {
            let each = versions.iter().map(|(version, names)| format!("{version} on {}", listed(names)));
            verdict.reasons.push(format!(
                "The nodes run different versions ({}): upgrade all to the newest. Until then, what it adds isn't used.",
                each.collect::<Vec<_>>().join("; ")
            ));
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
                    let stalled = node.agent() == v1::AgentState::Stalled;
                    let how = if stalled { "doesn't respond" } else { "is gone" };
                    let port = if stalled {
                        "; if the agent is running normally, a firewall may block its TCP port"
                    } else {
                        ""
                    };
                    // Without a leader its lease may have ended.
                    let work = match (self.live.leader.is_some(), node.lease_epoch, node.workloads.is_empty())
                    {
                        (true, 0, _) => "; its short lease has expired",
                        (true, _, false) => " and its workloads keep running while its lease is renewed",
                        _ => "",
                    };
                    let text = if self.ledger.node_by_name(name).is_some_and(|(_, n)| n.agent.process.stopped)
                    {
                        format!(
                            "The agent of {name} was stopped, and its host answers{work}; start the agent there \
                             (`systemctl start holdfast`), or move its work with `holdfast node drain {name}`."
                        )
                    } else {
                        format!(
                            "The agent of {name} {how}, but its host answers{work}; restart the agent there (`systemctl \
                             restart holdfast`) and look at its log{port}."
                        )
                    };
                    verdict.add(v1::Health::Degraded, text);
                }
                v1::NodeState::Dead if self.is_drilled(name) => {
                    let text = format!("Node {name} is silent for a drill; `holdfast drill --undo` ends it.");
                    verdict.add(v1::Health::Degraded, text);
                }
                v1::NodeState::Dead => {
                    let id = self.ledger.node_by_name(name).map(|(id, _)| id).unwrap_or_default();
                    let must_be_off =
                        self.ledger.must_be_fenced(id) || self.ledger.unconfirmed_nodes().contains(&id);
                    let way = if must_be_off {
                        format!("once it is certainly off, run `holdfast node confirm-off {name}`")
                    } else {
                        format!("remove it with `holdfast node remove {name}`")
                    };
                    let text = format!("Node {name} is dead: restart its host or its agent, or {way}.");
                    verdict.add(v1::Health::Degraded, text);
                }
                v1::NodeState::Suspect => {
                    let what_follows = if self.live.leader.is_some() {
                        "within seconds it will recover or be declared dead"
                    } else {
                        "without a leader it can't be declared dead"
                    };
                    let text = format!(
                        "Node {name} is suspect, as its heartbeats are missing; {what_follows}; check its \
                         host and its network."
                    );
                    verdict.add(v1::Health::Degraded, text);
                }
                v1::NodeState::Alive | v1::NodeState::Left | v1::NodeState::Unspecified => {}
            }
        }
    }

    /// Whether a drill has made the dead node silent.
    fn is_drilled(&self, name: &str) -> bool {
        let death = self.ledger.node_by_name(name).and_then(|(_, node)| node.death.as_ref());
        death.is_some_and(DeathRecord::is_drill)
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
            let why = node.fence_failure.as_ref().map(|failure| format!("{}: {}", failure.by, failure.error));
            let waiting: BTreeSet<&str> =
                self.ledger.waiting_for(*id).into_iter().map(|(workload, _)| workload).collect();
            let text = match why {
                why if self.ledger.must_be_fenced(*id) && !waiting.is_empty() => {
                    let waiting: Vec<String> = waiting.into_iter().map(str::to_owned).collect();
                    let why =
                        why.map_or_else(String::new, |why| format!(", and can't be switched off ({why})"));
                    format!(
                        "The host of {name} must be off before {} may start elsewhere{why}: if it stays on, switch it off \
                         by hand, and run `holdfast node confirm-off {name}`.",
                        listed(&waiting)
                    )
                }
                Some(why) if node.state == NodeState::Dead => format!(
                    "The host of {name} couldn't be switched off ({why}): test the fencing with `holdfast fencing test`."
                ),
                Some(why) => format!(
                    "The host of {name} couldn't be switched off if it died ({why}): test the fencing with `holdfast \
                     fencing test`."
                ),
                None => continue,
            };
            verdict.add(v1::Health::Degraded, text);
        }
    }

    /// Reports nodes that were lost when the cluster was recovered, as long as singletons wait for them.
    pub(super) fn check_unconfirmed(&self, verdict: &mut Verdict) {
        let unconfirmed = self.unconfirmed();
        if !unconfirmed.is_empty() {
            let text = format!(
                "The cluster was recovered without {0}, which may still run workloads: no singleton starts until each of \
                 these nodes is off and confirmed with `holdfast node confirm-off NODE`.",
                listed(&unconfirmed)
            );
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
            let text =
                format!("Node {name} reports that it can't do its work, and gets no new instances: {why}.");
            verdict.add(v1::Health::Degraded, text);
        }
        for node in self.ledger.nodes.values().filter(|n| n.state == NodeState::Alive) {
            let (name, Some(held)) = (&node.profile.name, &node.held_back) else { continue };
            let why = held.evidence.first().map_or("no reason was given", String::as_str);
            let text = format!(
                "Node {name} gets no new instances: {why}; it becomes eligible again after 10 healthy minutes, or with \
                 `holdfast node undrain {name}`."
            );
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
            verdict.reasons.push(format!(
                "Node {name} isn't quarantined although {losses}, because {why}; check its host and its network."
            ));
        }
    }
}
