//! Which servers may become the primary. The ledger refuses any other promotion.

use super::{Database, Server};
use crate::{
    ids::{CopyId, Generation, NodeId},
    ledger::{DataMark, DataSource, ImageRank, Lose, Loss, Primary, Revocation, ServerState},
};
use core::cmp::Reverse;

/// With `lose = "seconds"`, a standby that was further behind isn't promoted.
const BEHIND_MS: u64 = 30_000;

/// A server that receives nothing any more, so that its position is final.
#[derive(Clone, Copy, Debug)]
pub struct Held<'l> {
    pub server: Server<'l>,
    pub data: Option<DataMark>,
    pub copy: Option<CopyId>,
    pub position: u64,
    /// That of a volume's image. `None` for PostgreSQL.
    pub rank: Option<ImageRank>,
    /// The position is only a lower bound.
    pub may_have_more: bool,
    /// A volume's copy without `data` can be rolled back to this generation, if an operator accepts the loss.
    pub undoes_to: Option<Generation>,
}

impl Held<'_> {
    fn generation(&self) -> Generation {
        self.data.map(|data| data.generation).unwrap_or_default()
    }

    /// That of the data with which it would continue as the primary. Zero: it has none.
    #[must_use]
    pub fn best_generation(&self) -> Generation {
        self.undoes_to.unwrap_or_else(|| self.generation())
    }

    pub(super) fn progress(&self) -> (Generation, u64) {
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
            (after == self.generation()).then_some(Held {
                server,
                data: report.data,
                copy: report.copy,
                position,
                rank: self.volume().and_then(|_| ImageRank::from_position(position)),
                may_have_more: report.may_have_more,
                undoes_to: report.volume.as_ref().and_then(|volume| volume.undoes_to),
            })
        };
        let mut held: Vec<Held<'l>> = self.servers().filter_map(held).collect();
        held.sort_by_key(|held| (Reverse(held.progress()), self.is_reserve(held.server.node)));
        held
    }

    /// The servers that may be promoted, with what that may lose. The best comes first.
    #[must_use]
    pub fn successors(&self) -> Vec<(Held<'l>, Loss)> {
        let held = if self.primary().is_none() && !self.upgrade_forbids_promotion() {
            self.held()
        } else {
            Vec::new()
        };
        if let Some(restore) = self.roles.ready_restore() {
            return held
                .into_iter()
                .filter(|one| one.server.node == restore.node)
                .map(|one| (one, Loss::Accepted))
                .collect();
        }
        if self.roles.finishing_restore().is_some() {
            return Vec::new();
        }
        let mut successors = Vec::new();
        for candidate in &held {
            let loss = self.known_loss(candidate, &held).or_else(|| self.accepted_loss(candidate));
            successors.extend(loss.map(|loss| (*candidate, loss)));
        }
        successors.sort_by_key(|(_, loss)| *loss);
        successors
    }

    /// What the promotion of this server may lose. `None`: only an operator may promote it.
    fn known_loss(&self, candidate: &Held<'_>, all: &[Held<'_>]) -> Option<Loss> {
        if self.roles.is_in_doubt {
            return None;
        }
        let node = candidate.server.node;
        if let Some(origin) = self.volume().and_then(|volume| volume.origin()) {
            let loss = match self.roles.volume.source() {
                Some(DataSource::Image { loss, .. }) => loss,
                _ => Loss::Nothing,
            };
            return (origin.node() == Some(node)).then_some(loss);
        }
        if self.volume().is_some_and(|volume| volume.needs_choice_about(node)) {
            return None;
        }
        let Some(old) = &self.roles.primary else {
            return (self.first_primary(all) == Some(node)).then_some(Loss::Nothing);
        };
        // A host that was put in reserve while it had a role keeps that role's right.
        if self.stays_in_reserve(node) && old.node != node && self.roles.confirming.node() != Some(node) {
            return None;
        }
        let Some(system) = self.roles.system else {
            // The database has never served, so any empty server may create a new one.
            let may_create =
                self.spec.from.is_none() && self.roles.forks.is_empty() && candidate.data.is_none();
            let is_same_data = old.node == node && candidate.is_copy(old.copy);
            return (is_same_data || may_create).then_some(Loss::Nothing);
        };
        self.loss_after(old, system, candidate)
    }

    fn accepted_loss(&self, candidate: &Held<'_>) -> Option<Loss> {
        let named = self.roles.consent.map(|consent| consent.to);
        let is_accepted =
            named.or_else(|| self.volume()?.best_accepted_copy()) == Some(candidate.server.node);
        (is_accepted && self.has_usable_data(candidate)).then_some(Loss::Accepted)
    }

    /// Whether the server has data of this database, however old.
    #[must_use]
    pub fn has_data(&self, held: &Held<'_>) -> bool {
        let is_ours = |data: DataMark| self.roles.system.is_none_or(|system| system == data.system);
        held.data.is_some_and(|data| is_ours(data) && !data.is_foreign())
    }

    /// The same, if necessary after a rollback. A server reports that only for an image of its volume.
    #[must_use]
    pub fn has_usable_data(&self, held: &Held<'_>) -> bool {
        self.has_data(held) || held.undoes_to.is_some()
    }

    fn loss_after(&self, old: &Primary, system: u64, held: &Held<'_>) -> Option<Loss> {
        let data = held.data.filter(|data| data.system == system)?;
        if data.generation != old.generation {
            return self.promotion_was_interrupted(old, held).then_some(Loss::Nothing);
        }
        let has_last_record = old.stopped_at.is_some_and(|last| held.position > last);
        if has_last_record || self.is_complete_copy(old, held) {
            return Some(Loss::Nothing);
        }
        self.lacks_only_seconds(old, held).then_some(Loss::Seconds)
    }

    /// Whether this server was promoted, and stopped before it had marked its data with the new generation.
    fn promotion_was_interrupted(&self, old: &Primary, held: &Held<'_>) -> bool {
        let Some(parent) = self.roles.forks.last() else { return false };
        let is_same_data = held.server.node == old.node && held.is_copy(old.copy);
        let is_unchanged = parent.generation == held.generation() && held.position >= parent.position;
        old.leading.is_none() && is_same_data && is_unchanged
    }

    /// What a standby has received is safe, even if it hadn't replayed it.
    fn lacks_only_seconds(&self, old: &Primary, held: &Held<'_>) -> bool {
        let node = held.server.node;
        let Some(standby) = old.leading.as_ref().and_then(|leading| leading.standbys.get(&node)) else {
            return false;
        };
        let was_close = standby.streams && standby.receive_lag_ms.unwrap_or(standby.lag_ms) < BEHIND_MS;
        let is_same_data = held.is_copy(self.roles.following_copies.get(&node).copied());
        self.spec.lose == Lose::Seconds && was_close && is_same_data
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
        let given = held.iter().find(|one| Some(one.server.node) == from).and_then(|one| one.data);
        if let Some(given) = given.filter(|data| data.is_foreign()) {
            let mut known = held.iter().filter_map(system).chain(self.roles.system);
            return from.filter(|_| known.all(|system| system == given.system));
        }
        let best = held.first().filter(|_| held.len() == self.servers().count())?;
        let is_known = if system(best).is_some() {
            let is_same_database = |one: &Held<'_>| system(one) == system(best);
            let was_primary = |one: &Held<'_>| Some(one.server.node) == self.roles.former_primary;
            let has_former_primary = held.iter().any(|one| was_primary(one) && is_same_database(one));
            let has_every_copy =
                held.len() == self.workload.indexes().count() && held.iter().all(is_same_database);
            has_former_primary || has_every_copy
        } else {
            // A server that can't start may have the data that the operator means.
            let are_empty = held.len() == self.nodes().count() && held.iter().all(|one| one.data.is_none());
            self.spec.from.is_none() && self.roles.system.is_none() && are_empty
        };
        is_known.then_some(best.server.node)
    }
}
