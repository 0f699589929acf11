//! Which servers may become the primary. The ledger refuses any other promotion.

use super::{Database, Server};
use crate::{
    ids::{Generation, NodeId},
    ledger::{Confirming, DataMark, Lose, Loss, Primary, Revocation, ServerState},
};
use core::cmp::Reverse;

/// With `lose = "seconds"`, a standby that was further behind isn't promoted.
const BEHIND_MS: u64 = 30_000;

/// A server that receives nothing any more, so that its position is final.
#[derive(Clone, Copy, Debug)]
pub struct Held<'l> {
    pub server: Server<'l>,
    pub data: Option<DataMark>,
    pub position: u64,
}

impl Held<'_> {
    fn generation(&self) -> Generation {
        self.data.map(|data| data.generation).unwrap_or_default()
    }

    fn progress(&self) -> (Generation, u64) {
        (self.generation(), self.position)
    }
}

impl<'l> Database<'l> {
    /// Whether it is proven that no server accepts writes.
    #[must_use]
    pub fn has_no_writer(&self) -> bool {
        let has_ended = |primary: &Primary| primary.has_ended || self.ledger.is_safe(primary.epoch);
        let holds_it = |revocation: &Revocation| {
            revocation.safe_at.is_none() && revocation.held.iter().any(|held| held.workload == self.name())
        };
        self.roles.primary.as_ref().is_none_or(has_ended) && !self.ledger.revocations.values().any(holds_it)
    }

    /// The servers that hold since the end of the newest primary. Those that have most come first.
    #[must_use]
    pub fn held(&self) -> Vec<Held<'l>> {
        let held = |server: Server<'l>| {
            let report = server.report().filter(|_| self.workload.wants(server.index))?;
            let ServerState::Holds { after, position } = report.state else { return None };
            (after == self.generation()).then_some(Held { server, data: report.data, position })
        };
        let mut held: Vec<Held<'l>> = self.servers().filter_map(held).collect();
        held.sort_by_key(|held| Reverse(held.progress()));
        held
    }

    /// The servers that may be promoted, with what that may lose. The best comes first.
    #[must_use]
    pub fn successors(&self) -> Vec<(Held<'l>, Loss)> {
        let held = if self.primary().is_none() { self.held() } else { Vec::new() };
        if let Some(restore) = self.roles.ready_restore() {
            return held
                .into_iter()
                .filter(|one| one.server.node == restore.node)
                .map(|one| (one, Loss::Accepted))
                .collect();
        }
        let loss = |one: &Held<'l>| {
            let loss = match (&self.roles.primary, self.roles.system) {
                _ if self.roles.is_in_doubt => None,
                (Some(old), Some(system)) => self.loss_after(old, system, one),
                // It has never accepted a write.
                (Some(old), None) => {
                    let may_create =
                        self.spec.from.is_none() && self.roles.forks.is_empty() && one.data.is_none();
                    (old.node == one.server.node || may_create).then_some(Loss::Nothing)
                }
                (None, _) => (self.first_primary(&held) == Some(one.server.node)).then_some(Loss::Nothing),
            };
            let is_accepted = self.roles.consent.is_some_and(|consent| consent.to == one.server.node);
            loss.or_else(|| (is_accepted && self.has_data(one)).then_some(Loss::Accepted))
        };
        let mut successors: Vec<_> = held.iter().filter_map(|one| Some((*one, loss(one)?))).collect();
        successors.sort_by_key(|(_, loss)| *loss);
        successors
    }

    /// Whether the server has data of this database, however old.
    #[must_use]
    pub fn has_data(&self, held: &Held<'_>) -> bool {
        let is_ours = |data: DataMark| self.roles.system.is_none_or(|system| system == data.system);
        held.data.is_some_and(is_ours) && held.generation() != Generation(0)
    }

    fn loss_after(&self, old: &Primary, system: u64, held: &Held<'_>) -> Option<Loss> {
        let (node, data) = (held.server.node, held.data.filter(|data| data.system == system)?);
        if data.generation != old.generation {
            // Its promotion ended before it began.
            let parent = self.roles.forks.last().filter(|_| node == old.node && old.leading.is_none())?;
            return (parent.generation == data.generation && held.position >= parent.position)
                .then_some(Loss::Nothing);
        }
        let has_last_record = old.stopped_at.is_some_and(|last| held.position > last);
        if node == old.node || self.roles.confirming == Confirming::Standby(node) || has_last_record {
            return Some(Loss::Nothing);
        }
        let standby = old.leading.as_ref()?.standbys.get(&node)?;
        (self.spec.lose == Lose::Seconds && standby.streams && standby.lag_ms < BEHIND_MS)
            .then_some(Loss::Seconds)
    }

    /// The first primary of this workload.
    ///
    /// Data that Holdfast has run belongs to a workload that was deleted, or to a ledger that was restored. Its roles
    /// aren't known, so the last primary must be there, or every copy.
    fn first_primary(&self, held: &[Held<'_>]) -> Option<NodeId> {
        let system = |one: &Held<'_>| one.data.map(|data| data.system).filter(|_| self.has_data(one));
        // Its server is stopped already, so it doesn't wait for the others.
        let from =
            self.spec.from.as_ref().and_then(|from| self.ledger.node_by_name(from)).map(|(node, _)| node);
        let given =
            held.iter().find(|one| Some(one.server.node) == from && one.generation() == Generation(0));
        if let Some(given) = given.and_then(|one| one.data) {
            let mut known = held.iter().filter_map(system).chain(self.roles.system);
            return from.filter(|_| known.all(|system| system == given.system));
        }
        let best = held.first().filter(|_| held.len() == self.servers().count())?;
        let is_known = match system(best) {
            // A server that can't start may have the data that people mean.
            None => {
                let are_empty =
                    held.len() == self.nodes().count() && held.iter().all(|one| one.data.is_none());
                self.spec.from.is_none() && self.roles.system.is_none() && are_empty
            }
            Some(_)
                if held.iter().any(|one| {
                    Some(one.server.node) == self.roles.former_primary && system(one) == system(best)
                }) =>
            {
                true
            }
            best => {
                held.len() == self.workload.indexes().count() && held.iter().all(|one| system(one) == best)
            }
        };
        is_known.then_some(best.server.node)
    }
}
