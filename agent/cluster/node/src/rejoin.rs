//! Answers commands that the leader doesn't write to the log: a dead node's request to be alive again before its wait
//! is over, and repeated requests for which the ledger has no room.
//!
//! The rules are in `cluster_core::recovery::rejoin` and `Ledger::check_room`.

use crate::replica::Replica;
use cluster_core::{
    ids::{NodeId, SessionId},
    ledger::{Body, NodeState, Rejection, RejectionReason, RejoinReport},
    recovery::rejoin::{Rejoin, RejoinDelay, RejoinRequest},
    text::{Text, ToText, catalogue::status},
    time::{Instant, WallTime},
    timing::Timing,
};
use holdfast_common::clock;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

pub struct RejoinCheck {
    me: NodeId,
    replica: Arc<Replica>,
    waiting: Mutex<Waiting>,
}

struct Waiting {
    returns: Rejoin,
    /// The nodes that must wait, why, and until when that holds; for `status`.
    held: BTreeMap<NodeId, (RejoinDelay, Instant)>,
}

impl RejoinCheck {
    #[must_use]
    pub fn new(me: NodeId, timing: &Timing, replica: Arc<Replica>) -> Self {
        let waiting = Waiting { returns: Rejoin::new(timing), held: BTreeMap::new() };
        Self { me, replica, waiting: Mutex::new(waiting) }
    }

    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The answer to a command that isn't written; `None` if the command is to be written.
    #[must_use]
    pub fn answer(&self, body: &Body) -> Option<Rejection> {
        if let Err(full) = self.replica.read(|ledger| ledger.check_room(body)) {
            return Some(full);
        }
        let Body::NodeUp { node, session, returning, .. } = body else { return None };
        let (node, session) = (*node, *session);
        // A majority has just elected this node, so it both hears and is heard.
        if node == self.me {
            return None;
        }
        let (died, last_seen) = self.death(node)?;
        let RejoinReport { silent_ms, answered } = returning.clone().unwrap_or_default();
        let ask = RejoinRequest {
            node,
            session,
            died,
            unheard: Duration::from_millis(clock::wall().since_ms(last_seen)),
            silences: silent_ms.into_iter().map(Duration::from_millis).collect(),
            answered,
        };
        let held = self.check_return(clock::raw(), &ask)?;
        let (unheard, silent) = (ask.unheard, ask.silences);
        tracing::info!(%node, why = %held.to_text(), ?unheard, ?silent, "a returned dead node must wait");
        let rejection = Rejection { reason: RejectionReason::Held, message: held.to_text() };
        Some(rejection)
    }

    fn death(&self, node: NodeId) -> Option<(SessionId, WallTime)> {
        self.replica.read(|ledger| {
            let dead = ledger.nodes.get(&node).filter(|n| n.state == NodeState::Dead)?;
            Some((dead.session, dead.death.as_ref()?.last_seen_at))
        })
    }

    fn check_return(&self, now: Instant, ask: &RejoinRequest) -> Option<RejoinDelay> {
        let mut waiting = self.waiting();
        let held = waiting.returns.ask(now, ask).err();
        waiting.held.retain(|_, (_, until)| *until > now);
        match held {
            Some(held) => waiting.held.insert(ask.node, (held, now + held.left)),
            None => waiting.held.remove(&ask.node),
        };
        held
    }

    /// A sentence for `status` about each node that must wait.
    #[must_use]
    pub fn notes(&self) -> Vec<Text> {
        let now = clock::raw();
        let held: Vec<(NodeId, RejoinDelay)> = {
            let waiting = self.waiting();
            let current = waiting.held.iter().filter(|(_, (_, until))| *until > now);
            current.map(|(node, (held, _))| (*node, *held)).collect()
        };
        let describe = |ledger: &cluster_core::ledger::Ledger| {
            let dead = held
                .iter()
                .filter(|(id, _)| ledger.nodes.get(id).is_some_and(|n| n.state == NodeState::Dead));
            dead.map(|(id, why)| status::NODE_HEARD_AGAIN.with(&[&ledger.node_name(*id), &why])).collect()
        };
        if held.is_empty() { Vec::new() } else { self.replica.read(describe) }
    }
}
