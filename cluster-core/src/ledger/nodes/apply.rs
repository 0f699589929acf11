//! Handles nodes that join, return, drain, leave or are removed. Deaths are in leases/apply.rs.

use crate::{
    ids::{BootId, LeaseEpoch, NodeId, SessionId, ViewEpoch},
    ledger::{
        AccessRight, AgentStatus, Body, DeathRecord, EventType, Feature, Ledger, Method, Node, NodeProfile,
        NodeState, Rejection, RejectionReason, Reply, Scheduling,
        apply::{Entry, Outcome, reject},
        validate,
    },
    limits::{NODE_GONE_LISTED_MS, NODES_MAX, REMOVED_MAX},
    text::catalogue::{events, records, rejections},
    time::WallTime,
};
use std::collections::BTreeSet;

const NONE: LeaseEpoch = LeaseEpoch(0);

impl Ledger {
    pub(in crate::ledger) fn listed(&self, node: NodeId) -> Result<&Node, Rejection> {
        let unknown = || reject(RejectionReason::NotFound, rejections::NO_NODE.with(&[&node]));
        self.nodes.get(&node).ok_or_else(unknown)
    }

    pub(in crate::ledger) fn node_up(&mut self, entry: &Entry<'_>, body: &Body) -> Outcome {
        let Body::NodeUp { node, profile, boot, session, incarnation, replaces, .. } = body else {
            unreachable!("dispatched by its variant")
        };
        validate::profile(profile)?;
        self.check_level(profile)?;
        self.check_removed(*node, *session, profile)?;
        self.check_name(*node, profile)?;
        let ends = self.epoch_ended_by(*node, *boot);
        if *replaces != ends {
            let text = |epoch: Option<LeaseEpoch>| epoch.map_or("none".to_owned(), |e| e.to_string());
            let (named, expected) = (text(*replaces), text(ends));
            let message = format!(
                "node {}: it names {named} as the epoch to replace, but that is {expected}",
                profile.name
            );
            return Err(reject(RejectionReason::EpochMismatch, message));
        }
        if self.nodes.get(node).is_some_and(|known| known.boot != *boot) {
            self.end_leases(entry, *node, &host_restarted(entry, ends.unwrap_or(NONE)));
        }
        self.free_name(*node, &profile.name);
        let issued = LeaseEpoch(entry.at.index);
        let keeps_newest_address = self.has(Feature::NodeAddresses);
        let long = if self.has(Feature::LongLease) { LeaseEpoch::long(entry.at.index) } else { NONE };
        let Some(known) = self.nodes.get_mut(node) else {
            let node_record = Node {
                profile: profile.clone(),
                state: NodeState::Alive,
                scheduling: Scheduling::Eligible,
                incarnation: *incarnation,
                boot: *boot,
                session: *session,
                epoch: issued,
                long_epoch: long,
                joined_at: entry.now,
                changed_at: entry.now,
                failure: None,
                death: None,
                agent: AgentStatus::default(),
                deaths: Vec::new(),
                held_back: None,
                off: None,
                fence_failure: None,
                stops: false,
                job_limit: None,
                examination: None,
                outdated: Vec::new(),
                inventory: None,
            };
            self.nodes.insert(*node, node_record);
            self.view_epoch = ViewEpoch(self.view_epoch.0 + 1);
            self.event(
                entry,
                EventType::NodeJoined,
                &profile.name,
                events::NODE_JOINED.with(&[&profile.name]),
                &[],
            );
            self.enforce_roles_of_new_cluster(entry);
            self.fit_daemons(entry);
            self.retry_all_unrecoverable();
            return Ok(Reply::Epoch(issued));
        };
        let restarted = known.session != *session;
        // An agent that was started anew on a host that ran on says neither.
        let ran_on = if restarted { (known.boot != *boot).then_some(false) } else { Some(true) };
        let wrongly_off = known.off.take().filter(|_| known.boot == *boot);
        let before = core::mem::replace(&mut known.profile, profile.clone());
        // This entry was proposed before the host got another address, and has been overtaken.
        if keeps_newest_address
            && !restarted
            && *incarnation < known.incarnation
            && before.address != profile.address
        {
            known.profile = before;
        }
        known.fence_failure = None;
        let host_restarted = known.boot != *boot;
        known.boot = *boot;
        known.session = *session;
        known.stops &= !restarted;
        known.outdated.retain(|outdated| !restarted || outdated.part.instance().is_some());
        known.incarnation = known.incarnation.max(*incarnation);
        if known.epoch == NONE {
            known.epoch = issued;
        }
        if known.long_epoch == NONE || host_restarted {
            known.long_epoch = long;
        }
        let epoch = known.epoch;
        self.mark_agent_up(entry, *node);
        if restarted {
            self.record_agent_restart(entry, *node, host_restarted);
        }
        if host_restarted {
            self.fence_is_needless(*node);
        }
        // Only a node whose old instances have ended can join the recovered cluster.
        self.confirm_lost_node(*node);
        self.record_boot(*node, ran_on);
        self.mark_node_alive(entry, *node);
        if let Some(off) = wrongly_off {
            let (name, by) = (&profile.name, off.by);
            let summary = events::HOST_NEVER_OFF.with(&[&name, &by]);
            self.event(entry, EventType::NodeConfirmedOff, name, summary, &[("by", by)]);
        }
        self.fit_daemons(entry);
        self.settle_return(entry, *node, host_restarted);
        if restarted {
            self.retry_all_unrecoverable();
        }
        Ok(Reply::Epoch(epoch))
    }

    /// Takes all instances of the node out of their slots, and revokes its short lease if it has one. Its long lease
    /// needs an entry of its own, which the leader writes.
    fn end_leases(&mut self, entry: &Entry<'_>, id: NodeId, death: &DeathRecord) {
        self.mark_away(entry, id, NONE, death);
        self.mark_long_away(entry, id, death);
        if death.epoch != NONE {
            self.revoke(entry, id, death);
        }
    }

    /// Rejects an agent process that ran when its node was removed. A process that was started later may join: starting
    /// it is an operator's decision.
    fn check_removed(
        &self,
        node: NodeId,
        session: SessionId,
        profile: &NodeProfile,
    ) -> Result<(), Rejection> {
        if !self.removed.contains(&(node, session)) {
            return Ok(());
        }
        let name = &profile.name;
        let message = rejections::NODE_REMOVED.with(&[&name]);
        Err(reject(RejectionReason::Removed, message))
    }

    /// Rejects a new node id under a listed name: the host may be a clone, or was reinstalled. Also rejects new nodes
    /// at the limit.
    fn check_name(&self, node: NodeId, profile: &NodeProfile) -> Result<(), Rejection> {
        let name = &profile.name;
        if let Some((other, listed)) = self.node_by_name(name)
            && other != node
            && !(self.has(Feature::ReusedNodeNames) && listed.state == NodeState::Left)
        {
            let message = rejections::NODE_NAME_TAKEN.with(&[&name, &other, &node]);
            return Err(reject(RejectionReason::NameTaken, message));
        }
        self.check_room_for_node(node)
    }

    /// Removes the node from the list that had this name and left for good: a new host takes its place.
    fn free_name(&mut self, node: NodeId, name: &str) {
        let other = self.node_by_name(name).map(|(other, _)| other).filter(|other| *other != node);
        if let Some(other) = other {
            self.nodes.remove(&other);
        }
    }

    pub(in crate::ledger) fn check_room_for_node(&self, node: NodeId) -> Result<(), Rejection> {
        if !self.nodes.contains_key(&node) && self.nodes.len() >= NODES_MAX {
            let message = rejections::TOO_MANY_NODES.with(&[&NODES_MAX]);
            return Err(reject(RejectionReason::TooManyNodes, message));
        }
        Ok(())
    }

    /// The epoch that ends when the node comes up with this boot id: one of another boot that isn't revoked yet.
    fn epoch_ended_by(&self, node: NodeId, boot: BootId) -> Option<LeaseEpoch> {
        let known = self.nodes.get(&node)?;
        (known.epoch != NONE && known.boot != boot).then_some(known.epoch)
    }

    /// Marks the node as alive with a lease, and ends its failure.
    fn mark_node_alive(&mut self, entry: &Entry<'_>, id: NodeId) {
        let Some(node) = self.nodes.get_mut(&id) else { return };
        let was = core::mem::replace(&mut node.state, NodeState::Alive);
        let had_died = node.death.take().is_some();
        let (name, failure) = (node.profile.name.clone(), node.failure);
        if was != NodeState::Alive {
            node.changed_at = entry.now;
            self.view_epoch = ViewEpoch(self.view_epoch.0 + 1);
        }
        if was == NodeState::Left {
            // The node left on purpose, so the time away isn't downtime: its availability is counted from now on.
            node.joined_at = entry.now;
            node.scheduling = Scheduling::Eligible;
            node.deaths.clear();
        }
        if was != NodeState::Alive || had_died {
            let fields = [("incarnation", node.incarnation.to_string()), ("epoch", node.epoch.to_string())];
            self.event(entry, EventType::NodeBack, &name, events::NODE_BACK.with(&[&name]), &fields);
            self.retry_all_unrecoverable();
        }
        if let Some(failure) = failure {
            self.recover_failure(entry, failure, "back", entry.now);
        }
        self.remove_safe_revocations();
    }

    pub(in crate::ledger) fn node_draining(&mut self, entry: &Entry<'_>, id: NodeId) -> Outcome {
        let node = self.listed(id)?;
        if matches!(node.scheduling, Scheduling::Eligible | Scheduling::Quarantined) {
            let name = node.profile.name.clone();
            self.set_scheduling(id, Scheduling::Draining);
            self.operator_event(entry, &name, events::NODE_DRAINING.with(&[&name]));
            self.finish_drain(id);
        }
        Ok(Reply::Done)
    }

    pub(in crate::ledger) fn node_undrained(&mut self, entry: &Entry<'_>, id: NodeId) -> Outcome {
        let node = self.listed(id)?;
        if node.scheduling != Scheduling::Eligible {
            let name = node.profile.name.clone();
            self.set_scheduling(id, Scheduling::Eligible);
            self.clear_losses(id);
            self.end_consent_on(id);
            self.operator_event(entry, &name, events::NODE_ELIGIBLE.with(&[&name]));
            self.retry_all_unrecoverable();
        }
        Ok(Reply::Done)
    }

    /// Sets the scheduling state of a node. It replaces the earlier state with its `held_back`: only the newest order
    /// decides who may lift it.
    pub(super) fn set_scheduling(&mut self, id: NodeId, scheduling: Scheduling) {
        if let Some(node) = self.nodes.get_mut(&id) {
            node.scheduling = scheduling;
            node.job_limit = node.job_limit.filter(|_| scheduling.is_drained());
            node.held_back = None;
        }
    }

    /// Marks a draining node as drained once nothing is placed on it any more, and no data is only there.
    pub(in crate::ledger) fn finish_drain(&mut self, id: NodeId) {
        let draining = self.nodes.get(&id).is_some_and(|node| node.scheduling == Scheduling::Draining);
        if draining && !self.runs_instances(id) && self.unsaved_on(id).is_none() {
            // `held_back` stays: it tells whether the leader may lift the drain.
            self.nodes.get_mut(&id).into_iter().for_each(|node| node.scheduling = Scheduling::Drained);
        }
    }

    /// Whether anything is placed on the node, or still has to be stopped by its agent.
    fn runs_instances(&self, id: NodeId) -> bool {
        let is_there = self.nodes.get(&id).is_some_and(Node::is_there);
        self.placements_on(id).next().is_some() || (is_there && self.away_on(id).next().is_some())
    }

    fn check_epoch(&self, id: NodeId, epoch: LeaseEpoch) -> Result<&Node, Rejection> {
        let node = self.listed(id)?;
        if node.epoch == epoch {
            return Ok(node);
        }
        let (name, holds) = (&node.profile.name, node.epoch);
        Err(reject(RejectionReason::EpochMismatch, rejections::EPOCH_CHANGED.with(&[&name, &holds, &epoch])))
    }

    /// A node leaves for good. Nothing is placed on it, so nothing waits for its epoch and no revocation is kept.
    pub(in crate::ledger) fn node_left(
        &mut self,
        entry: &Entry<'_>,
        id: NodeId,
        epoch: LeaseEpoch,
    ) -> Outcome {
        let node = self.check_epoch(id, epoch)?;
        let name = node.profile.name.clone();
        if node.state != NodeState::Alive {
            return Err(reject(RejectionReason::NotAlive, rejections::DEAD_NODE_LEAVES.with(&[&name])));
        }
        let placed = self.instances_on(id);
        if placed > 0 {
            let message = rejections::NOT_DRAINED.with(&[&placed, &name]);
            return Err(reject(RejectionReason::NotDrained, message));
        }
        self.check_saved(id, &name)?;
        let failure = self.nodes.get(&id).and_then(|node| node.failure);
        self.access.signers.remove(&id);
        if let Some(node) = self.nodes.get_mut(&id) {
            node.state = NodeState::Left;
            node.changed_at = entry.now;
            (node.epoch, node.long_epoch) = (NONE, NONE);
            node.death = None;
            node.scheduling = Scheduling::Drained;
            node.held_back = None;
        }
        self.view_epoch = ViewEpoch(self.view_epoch.0 + 1);
        self.event(entry, EventType::NodeLeft, &name, events::NODE_LEFT.with(&[&name]), &[]);
        if let Some(failure) = failure {
            self.close_failure(entry, failure, "left");
        }
        self.fit_daemons(entry);
        self.remove_safe_revocations();
        Ok(Reply::Done)
    }

    /// Removes a node from the list. It may still run, so its instances aren't placed elsewhere until its lease has
    /// ended.
    pub(in crate::ledger) fn node_removed(
        &mut self,
        entry: &Entry<'_>,
        id: NodeId,
        epoch: LeaseEpoch,
    ) -> Outcome {
        let node = self.check_epoch(id, epoch)?;
        let (name, failure, alive) =
            (node.profile.name.clone(), node.failure, node.state == NodeState::Alive);
        if self.unconfirmed_nodes().contains(&id) {
            let message = rejections::LOST_BEFORE_RECOVERY.with(&[&name]);
            return Err(reject(RejectionReason::NotConfirmed, message));
        }
        if self.must_be_fenced(id) {
            let message = rejections::NOT_FENCED.with(&[&name]);
            return Err(reject(RejectionReason::NotConfirmed, message));
        }
        if self.runs_exclusive_without_lease(id) {
            let message = rejections::NOT_CONFIRMED_OFF.with(&[&name]);
            return Err(reject(RejectionReason::NotConfirmed, message));
        }
        let evidence = vec![records::NODE_REMOVED_BY.with(&[&entry.actor, &name])];
        self.end_leases(entry, id, &DeathRecord::now(entry.now, Method::Operator, epoch, evidence));
        // Its agent ends them when it learns of the removal.
        self.forget_away(|placement| placement.node == id && placement.epoch == NONE);
        if let Some(failure) = failure {
            self.close_failure(entry, failure, "removed");
        }
        if let Some(node) = self.nodes.remove(&id) {
            self.removed.push_back((id, node.session));
            self.access.revoke_node_certificates(entry, id);
            // Otherwise its certificate of another authority would let the host join again.
            if self.has(Feature::SafeDefaults) && self.access.grants.get(&name) == Some(&AccessRight::Join) {
                self.access.grants.remove(&name);
            }
            if self.removed.len() > REMOVED_MAX {
                self.removed.pop_front();
            }
        }
        if alive {
            self.view_epoch = ViewEpoch(self.view_epoch.0 + 1);
        }
        self.fit_daemons(entry);
        self.operator_event(entry, &name, events::NODE_REMOVED.with(&[&name]));
        self.remove_safe_revocations();
        Ok(Reply::Done)
    }
}

impl Ledger {
    /// Removes nodes that died or left a day ago. Their epochs ended then, and nothing is placed on them.
    pub(in crate::ledger) fn nodes_forgotten(&mut self, entry: &Entry<'_>, ids: &[NodeId]) -> Outcome {
        let due: BTreeSet<NodeId> = self.forgettable(entry.now).collect();
        let due: BTreeSet<NodeId> = ids.iter().copied().filter(|id| due.contains(id)).collect();
        if due.is_empty() {
            return Err(reject(RejectionReason::Stale, "none of these nodes has been gone for a day"));
        }
        for id in due {
            let Some(failure) = self.nodes.get(&id).map(|node| node.failure) else { continue };
            if let Some(failure) = failure {
                self.close_failure(entry, failure, "forgotten");
            }
            let Some(node) = self.nodes.remove(&id) else { continue };
            self.forget_away(|placement| placement.node == id && placement.epoch == NONE);
            let name = node.profile.name;
            let summary = match node.state {
                NodeState::Left => events::LEFT_NODE_FORGOTTEN.with(&[&name]),
                _ => events::DEAD_NODE_FORGOTTEN.with(&[&name]),
            };
            self.event(entry, EventType::NodeLeft, &name, summary, &[]);
        }
        self.fit_daemons(entry);
        self.remove_safe_revocations();
        Ok(Reply::Done)
    }

    /// Nodes that died or left a day ago. A dead node stays listed until its death is recorded as a failure.
    pub fn forgettable(&self, now: WallTime) -> impl Iterator<Item = NodeId> {
        let gone = move |node: &Node| {
            node.state != NodeState::Alive
                && now.since_ms(node.changed_at) >= NODE_GONE_LISTED_MS
                && (node.death.is_none() || node.failure.is_some())
        };
        let unconfirmed = self.unconfirmed_nodes();
        let gone = self.nodes.iter().filter(move |(_, node)| gone(node)).map(|(id, _)| *id);
        let may_run =
            |id: NodeId| self.placements_on(id).next().is_some() || self.runs_exclusive_without_lease(id);
        gone.filter(move |id| !unconfirmed.contains(id) && !self.must_be_fenced(*id) && !may_run(*id))
    }
}

/// The end of an epoch because the host restarted. It is noticed when the node comes up with another boot id.
fn host_restarted(entry: &Entry<'_>, epoch: LeaseEpoch) -> DeathRecord {
    DeathRecord::now(entry.now, Method::Connection, epoch, vec![records::HOST_RESTARTED.text()])
}
