//! The steps of a cluster that works: orders, reports, the leader's decisions, writes and replication.

use super::{
    Mistake, RoleModel,
    entry::Entry,
    faults::Fault,
    state::{Message, State},
};
use crate::database::Surroundings;
use cluster_core::{
    database::duty::{Duty, STAYS_DOWN},
    ids::{Generation, NodeId},
    ledger::ServerState,
    time::Instant,
};
use core::fmt;

#[derive(Clone, Debug)]
pub enum Step {
    Deliver(Message),
    Delay(Message),
    Act(NodeId),
    Write(NodeId),
    Receive(NodeId),
    Fault(Fault),
}

impl RoleModel {
    pub(super) fn add_ordinary_steps(&self, state: &State, next: &mut Vec<(Step, State)>) {
        for message in messages(state) {
            let after = self.deliver(state.clone(), &message);
            // Most reports say nothing new.
            if after.ledger != state.ledger || matches!(message, Message::Order { .. }) {
                next.push((Step::Deliver(message), after));
            }
        }
        if let Some(message) = &state.delayed {
            let mut after = self.deliver(state.clone(), message);
            after.delayed = None;
            next.push((Step::Deliver(message.clone()), after));
        }
        for node in state.nodes() {
            let mut after = state.clone();
            self.act(&mut after, node);
            if after.hosts != state.hosts {
                next.push((Step::Act(node), after));
            }
            next.extend(write(state, node).map(|after| (Step::Write(node), after)));
            next.extend(self.receive(state, node).map(|after| (Step::Receive(node), after)));
        }
    }

    fn receive(&self, state: &State, node: NodeId) -> Option<State> {
        let upstream = state.host(node).server.upstream()?;
        let sender = state.host(upstream);
        let source = sender.disks.visible.as_ref().filter(|_| sender.server.sends_wal())?;
        let mut after = state.clone();
        let host = after.host_mut(node);
        if let Some(position) = host.server.receive(source, 1, &mut host.disks)
            && let Some(primary) = after.host_mut(upstream).server.primary_mut()
        {
            primary.acknowledged.insert(node, position);
            self.act(&mut after, upstream);
        }
        self.act(&mut after, node);
        (after.hosts != state.hosts).then_some(after)
    }

    fn deliver(&self, mut state: State, message: &Message) -> State {
        match message {
            Message::Order { node, instance, duty } => {
                let host = state.host_mut(*node);
                if host.instance == *instance && !host.server.role.is_outdated(duty) {
                    host.duty = Some(duty.clone());
                    self.act(&mut state, *node);
                }
            }
            Message::Entry(entry) => {
                state.ledger = self.ledgers.apply(&state.ledger, entry);
                if let Entry::Safe(node) = entry
                    && let Some(primary) = state.host(*node).server.primary()
                    && !self.guard_permits(&state, *node, primary.generation)
                {
                    state.host_mut(*node).restart_server();
                }
            }
        }
        state
    }

    /// Whether the lease of the primary of this generation may still be valid.
    fn guard_permits(&self, state: &State, node: NodeId, generation: Generation) -> bool {
        let is_current =
            state.ledger.database().primary().is_some_and(|primary| primary.generation == generation);
        is_current || state.ledger.expiring.contains(&node) || self.mistake == Some(Mistake::UnguardedPrimary)
    }

    pub(super) fn act(&self, state: &mut State, node: NodeId) {
        let Some(duty) = state.host(node).duty.clone() else { return };
        let has_lease =
            matches!(&*duty, Duty::Lead(lead) if self.guard_permits(state, node, lead.generation));
        let host = state.host_mut(node);
        let mut around = Surroundings {
            disks: &mut host.disks,
            watch_lease: &mut |_| has_lease,
            strict: self.scenario.strict,
            reporting: self.reporting,
        };
        let was_down = matches!(host.server.role.report().state, ServerState::SteppedDown { .. });
        host.server.step(Instant::ZERO, &duty, &mut around);
        // There is no clock, so the pause after a switch is over at once.
        if was_down {
            host.server.step(Instant::ZERO + STAYS_DOWN, &duty, &mut around);
        }
    }
}

/// The messages that agents and the leader may send now.
pub fn messages(state: &State) -> Vec<Message> {
    let ledger = &state.ledger;
    let database = ledger.database();
    let mut messages = Vec::new();
    for node in state.nodes() {
        let host = state.host(node);
        let instance = host.instance;
        let duty = ledger.duty(node, instance);
        if host.duty.as_ref() != Some(&duty) {
            messages.push(Message::Order { node, instance, duty });
        }
        let is_known = database.server(node).is_some_and(|server| server.placement.instance == instance);
        if !is_known {
            messages.push(Message::Entry(Entry::Running { node, instance }));
        } else if host.duty.is_some() {
            messages.push(Message::Entry(Entry::Status {
                node,
                instance,
                status: Box::new(host.server.role.report().clone()),
            }));
        }
    }
    messages.extend(ledger.changes.iter().map(|change| Message::Entry(Entry::Change(change.clone()))));
    messages.extend(ledger.expiring.iter().map(|node| Message::Entry(Entry::Safe(*node))));
    if let Some(delayed) = &state.delayed {
        messages.retain(|message| !delayed.blocks(message));
    }
    messages
}

fn write(state: &State, node: NodeId) -> Option<State> {
    let generation = state.host(node).server.primary()?.generation;
    let writes_left = state.writes_left.checked_sub(1)?;
    let mut after = state.clone();
    after.writes_left = writes_left;
    after.host_mut(node).disks.visible.as_mut()?.wal.append(generation);
    Some(after)
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Deliver(message) => write!(f, "{message}"),
            Self::Delay(message) => write!(f, "FAULT: this is delayed: {message}"),
            Self::Act(node) => write!(f, "n{} continues with its order", node.0),
            Self::Write(node) => write!(f, "a client commits on n{}", node.0),
            Self::Receive(node) => write!(f, "n{} receives WAL or a copy", node.0),
            Self::Fault(fault) => write!(f, "FAULT: {fault:?}"),
        }
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Order { node, duty, .. } => write!(f, "n{} gets the order {duty:?}", node.0),
            Self::Entry(Entry::Running { node, .. }) => write!(f, "n{} reports that its server runs", node.0),
            Self::Entry(Entry::Status { node, status, .. }) => {
                write!(f, "n{} reports {:?} with {:?}", node.0, status.state, status.data)
            }
            Self::Entry(entry) => write!(f, "the leader writes {entry:?}"),
        }
    }
}
