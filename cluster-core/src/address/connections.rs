//! Decides how one host helps to reset the TCP connections that a move of an address has left behind.
//!
//! A client that waits for data would never notice the move. So the owner sends the list of its connections to the voters,
//! and they forward it to the next owner. That host *tickles* each client with an acknowledgement that is out of sequence.
//! The client answers, and the kernel resets the connection, which it doesn't know. A working connection survives a tickle.

use crate::{ids::NodeId, time::Instant};
use core::{net::SocketAddr, time::Duration};
use std::collections::{BTreeMap, BTreeSet};

/// The most connections of one address that are tracked.
pub const CONNECTIONS_MAX: usize = 32_768;
/// The most lists of other agents for one address. The oldest one is dropped.
const LISTS_MAX: usize = 4;
/// An unchanged list is sent again, for voters that are new or were restarted.
const SHARE_AGAIN: Duration = Duration::from_secs(10);
/// Without the ledger's word, an address counts as moved after this time. It may move back after a shorter outage.
const SETTLED_AFTER: Duration = Duration::from_secs(3);
/// The pauses between tickles double from this. Linux answers one in 500 ms.
const FIRST_PAUSE: Duration = Duration::from_millis(600);
const ROUNDS: u32 = 6;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Connection {
    /// The service's port.
    pub port: u16,
    pub client: SocketAddr,
}

pub type Connections = BTreeSet<Connection>;

/// One run of an agent. A host that has rebooted has lost its connections, even if it gets the address back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AgentRun {
    pub node: NodeId,
    pub run: u64,
}

#[derive(Clone, Debug)]
pub enum Event {
    /// `is_here`: this host has the address. `owner`: the host that has it by the ledger, if there is exactly one.
    Tick {
        is_here: bool,
        owner: Option<NodeId>,
    },
    /// Replaces `Tick` while this host has the address, but the answers of clients wouldn't arrive here yet.
    Pending,
    /// The present connections of this host, while it has the address.
    Listed(Connections),
    Received(AgentRun, Connections),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Sends this host's list to the voters.
    Share(Connections),
    Forward {
        to: NodeId,
        origin: AgentRun,
        connections: Connections,
    },
    Tickle(Connections),
    /// Closes this host's sockets at the address, and sends their list, together with `known`, to the new owner.
    HandOver {
        to: NodeId,
        known: Connections,
    },
}

#[derive(Debug)]
struct List {
    connections: Connections,
    received_at: Instant,
    forwarded_to: Option<NodeId>,
}

#[derive(Debug, Default)]
struct Tickles {
    connections: Connections,
    round: u32,
    due_at: Instant,
}

#[derive(Debug)]
pub struct Tracker {
    me: NodeId,
    here_since: Option<Instant>,
    /// `Some` from when this host has the address until another host has it.
    own: Option<Connections>,
    /// `None` until the first list since the address came.
    shared_at: Option<Instant>,
    others: BTreeMap<AgentRun, List>,
    tickles: Tickles,
}

impl Tracker {
    #[must_use]
    pub fn new(me: NodeId) -> Self {
        Self {
            me,
            here_since: None,
            own: None,
            shared_at: None,
            others: BTreeMap::new(),
            tickles: Tickles::default(),
        }
    }

    pub fn step(&mut self, now: Instant, event: Event, effects: &mut Vec<Effect>) {
        match event {
            Event::Listed(connections) => self.share(now, connections, effects),
            Event::Received(origin, connections) => self.keep(now, origin, connections),
            Event::Pending => {
                self.here_since.get_or_insert(now);
                self.tickles.round = 0;
                self.tickles.due_at = now;
            }
            Event::Tick { is_here: true, owner } => self.hold(now, owner, effects),
            Event::Tick { is_here: false, owner } => {
                self.here_since = None;
                self.shared_at = None;
                // Until another host has the address, it may return here with all its connections.
                if let Some(owner) = owner.filter(|owner| *owner != self.me) {
                    self.pass_on(owner, effects);
                }
            }
        }
    }

    fn share(&mut self, now: Instant, connections: Connections, effects: &mut Vec<Effect>) {
        let before = self.own.replace(connections.clone()).unwrap_or_default();
        let is_due = before != connections || self.shared_at.is_none_or(|at| now.since(at) >= SHARE_AGAIN);
        if self.shared_at.is_none() {
            // Those that were closed while the address was missing couldn't say so.
            self.queue_tickles(now, &before);
        }
        if is_due {
            self.shared_at = Some(now);
            effects.push(Effect::Share(connections));
        }
    }

    fn keep(&mut self, now: Instant, origin: AgentRun, mut connections: Connections) {
        if self.here_since.is_some() {
            // A voter's copy may be older than the former owner's last list, and must not replace it.
            connections.extend(
                self.others
                    .remove(&origin)
                    .into_iter()
                    .flat_map(|list| list.connections)
                    .take(CONNECTIONS_MAX),
            );
        }
        self.others.insert(origin, List { connections, received_at: now, forwarded_to: None });
        let oldest = self.others.iter().min_by_key(|(_, list)| list.received_at).map(|(origin, _)| *origin);
        if let Some(oldest) = oldest.filter(|_| self.others.len() > LISTS_MAX) {
            self.others.remove(&oldest);
        }
    }

    fn hold(&mut self, now: Instant, owner: Option<NodeId>, effects: &mut Vec<Effect>) {
        self.own.get_or_insert_default();
        let since = *self.here_since.get_or_insert(now);
        if owner != Some(self.me) && now.since(since) < SETTLED_AFTER {
            return;
        }
        for list in core::mem::take(&mut self.others).values() {
            self.queue_tickles(now, &list.connections);
        }
        let tickles = &mut self.tickles;
        if !tickles.connections.is_empty() && now >= tickles.due_at {
            effects.push(Effect::Tickle(tickles.connections.clone()));
            tickles.due_at = now + FIRST_PAUSE * (1 << tickles.round);
            tickles.round += 1;
            if tickles.round == ROUNDS {
                tickles.connections.clear();
            }
        }
    }

    fn queue_tickles(&mut self, now: Instant, connections: &Connections) {
        let is_gone =
            |connection: &&Connection| self.own.as_ref().is_none_or(|own| !own.contains(connection));
        for connection in connections.iter().filter(is_gone) {
            if self.tickles.connections.len() < LISTS_MAX * CONNECTIONS_MAX
                && self.tickles.connections.insert(*connection)
            {
                self.tickles.round = 0;
                self.tickles.due_at = now;
            }
        }
    }

    fn pass_on(&mut self, owner: NodeId, effects: &mut Vec<Effect>) {
        if let Some(mut known) = self.own.take() {
            known.append(&mut self.tickles.connections);
            effects.push(Effect::HandOver { to: owner, known });
        }
        let of_owner = self.others.iter().filter(|(origin, _)| origin.node == owner);
        let current = of_owner.max_by_key(|(_, list)| list.received_at).map(|(origin, _)| *origin);
        for (origin, list) in &mut self.others {
            // The list is kept, because this agent's ledger may be behind.
            let is_forwarded = list.forwarded_to == Some(owner);
            if Some(*origin) != current && !is_forwarded && !list.connections.is_empty() {
                list.forwarded_to = Some(owner);
                effects.push(Effect::Forward {
                    to: owner,
                    origin: *origin,
                    connections: list.connections.clone(),
                });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ME: NodeId = NodeId(1);
    const OLD: AgentRun = AgentRun { node: NodeId(2), run: 7 };
    const NEW: NodeId = NodeId(3);

    fn from_ports(ports: &[u16]) -> Connections {
        ports.iter().map(|port| Connection { port: 80, client: ([10, 0, 0, 9], *port).into() }).collect()
    }

    fn step(tracker: &mut Tracker, ms: u64, event: Event) -> Vec<Effect> {
        let mut effects = Vec::new();
        tracker.step(Instant::from_millis(ms), event, &mut effects);
        effects
    }

    fn voter() -> Tracker {
        let mut tracker = Tracker::new(ME);
        step(&mut tracker, 0, Event::Received(OLD, from_ports(&[1])));
        tracker
    }

    const fn here(owner: Option<NodeId>) -> Event {
        Event::Tick { is_here: true, owner }
    }

    const fn away(owner: Option<NodeId>) -> Event {
        Event::Tick { is_here: false, owner }
    }

    #[test]
    fn a_voter_forwards_the_list_once_after_a_move_or_a_reboot() {
        let forward = |to| [Effect::Forward { to, origin: OLD, connections: from_ports(&[1]) }];
        let mut tracker = voter();
        assert_eq!(step(&mut tracker, 1, away(Some(OLD.node))), []);
        assert_eq!(step(&mut tracker, 2, away(Some(NEW))), forward(NEW));
        assert_eq!(step(&mut tracker, 3, away(Some(NEW))), []);

        let mut tracker = voter();
        step(&mut tracker, 1, Event::Received(AgentRun { run: 1, ..OLD }, from_ports(&[])));
        assert_eq!(step(&mut tracker, 2, away(Some(OLD.node))), forward(OLD.node));
    }

    #[test]
    fn clients_are_tickled_once_the_move_is_certain() {
        let times = |owner| {
            let mut tracker = voter();
            Vec::from_iter(
                (0..60_000).step_by(100).filter(|ms| !step(&mut tracker, *ms, here(owner)).is_empty()),
            )
        };
        assert_eq!(times(Some(ME)), [0, 600, 1_800, 4_200, 9_000, 18_600]);
        assert_eq!(times(None)[0], 3_000);
    }

    #[test]
    fn the_tickles_begin_when_clients_arrive() {
        let mut tracker = voter();
        assert!((0..25).all(|second| step(&mut tracker, second * 1_000, Event::Pending).is_empty()));
        assert_eq!(step(&mut tracker, 25_000, here(None)), [Effect::Tickle(from_ports(&[1]))]);
    }

    #[test]
    fn connections_are_kept_until_another_host_has_the_address() {
        let mut tracker = Tracker::new(ME);
        assert_eq!(
            step(&mut tracker, 0, Event::Listed(from_ports(&[1, 2]))),
            [Effect::Share(from_ports(&[1, 2]))]
        );
        assert_eq!(step(&mut tracker, 1, Event::Listed(from_ports(&[1, 2]))), []);
        assert_eq!(step(&mut tracker, 2, away(None)), []);
        assert_eq!(step(&mut tracker, 3, away(Some(ME))), []);
        step(&mut tracker, 4, Event::Listed(from_ports(&[2])));
        assert_eq!(step(&mut tracker, 4, here(Some(ME))), [Effect::Tickle(from_ports(&[1]))]);
        assert_eq!(
            step(&mut tracker, 5, away(Some(NEW))),
            [Effect::HandOver { to: NEW, known: from_ports(&[1, 2]) }]
        );
        assert_eq!(step(&mut tracker, 6, away(Some(NEW))), []);
    }
}
