//! Which data a volume begins with: a directory on one host, or the images of a service that was deleted.
//!
//! From feature level 5 on, `crate::lineage` decides that before any server is placed. At level 4, the reports of the
//! servers decide.

use super::{Volume, last_node_of};
use crate::{
    database::{Database, succession::Held},
    ids::{Generation, NodeId},
    ledger::{DataSource, DirectorySummary, FirstStart, ImageRank, RoleChange},
    lineage::{Decision, Question},
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FirstData {
    /// The directory on this node is adopted. It may be empty.
    Directory(NodeId),
    /// The existing image on this node has the newest data.
    Image(NodeId),
    /// Some servers haven't reported what their hosts have.
    Unreported,
    /// Images exist or should exist, but nothing proves which one is the newest.
    UnknownImages,
    /// Each of these nodes may have the right directory.
    Ambiguous(Vec<NodeId>),
}

impl FirstData {
    pub(in crate::database) const fn node(&self) -> Option<NodeId> {
        match self {
            Self::Directory(node) | Self::Image(node) => Some(*node),
            Self::Unreported | Self::UnknownImages | Self::Ambiguous(_) => None,
        }
    }
}

/// Chooses the copy that survives an accepted loss. An earlier field outweighs all later ones.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Fitness {
    /// No damage of its image is known.
    is_undamaged: bool,
    /// That of its data, after a rollback if it needs one.
    generation: Generation,
    /// Within a generation, the primary has most.
    rank: Option<ImageRank>,
    /// The primary's syncs have waited for it.
    has_confirmed: bool,
    /// No other copy is known to have later writes.
    is_recent: bool,
    /// It needs no rollback.
    is_consistent: bool,
    /// Its host isn't in reserve.
    may_serve: bool,
}

impl Volume<'_> {
    /// `None` once the roles say which copies have every write.
    #[must_use]
    pub fn origin(&self) -> Option<FirstData> {
        let roles = self.copies.roles;
        let held = self.copies.held();
        match (&roles.primary, self.is_adopted()) {
            (Some(_), true) => None,
            (None, _) if let Some(first_start) = roles.volume.first_start => {
                Some(self.origin_of(first_start, &held))
            }
            (None, true) => Some(self.origin_after_restore(&held)),
            (Some(interrupted), false) if roles.adopts => Some(FirstData::Directory(interrupted.node)),
            (_, false) => Some(self.first_origin(&held)),
        }
    }

    fn origin_of(&self, first_start: FirstStart, held: &[Held<'_>]) -> FirstData {
        match first_start {
            FirstStart::Searching(_) => FirstData::Unreported,
            FirstStart::From(DataSource::Empty) => {
                let copies = &self.copies;
                let are_all_in_reserve = copies.nodes().all(|node| copies.is_reserve(node));
                let first = held.iter().find(|one| are_all_in_reserve || !copies.is_reserve(one.server.node));
                first.map_or(FirstData::Unreported, |first| FirstData::Directory(first.server.node))
            }
            FirstStart::From(DataSource::Directory { node, .. }) => FirstData::Directory(node),
            FirstStart::From(DataSource::Image { node, .. }) => {
                let has_vanished =
                    held.iter().any(|one| one.server.node == node && !self.copies.has_data(one));
                if has_vanished { FirstData::UnknownImages } else { FirstData::Image(node) }
            }
        }
    }

    /// The id of the search that hosts should answer now. Servers of a deleted workload may still write to the same data,
    /// so the search waits for them.
    #[must_use]
    pub fn open_search(&self) -> Option<u64> {
        let search = self.copies.roles.volume.search()?;
        let is_stopping = |other: Volume<'_>| {
            other.spec.path == self.spec.path && other.service().is_none_or(|service| service.deleted)
        };
        let mut all = Database::all(self.copies.ledger).filter_map(|copies| copies.volume());
        (!all.any(is_stopping)).then_some(search)
    }

    pub(super) fn end_of_search(&self) -> Option<RoleChange> {
        let search = self.open_search()?;
        match Question::of_volume(self).decide() {
            Decision::Start(source) => Some(RoleChange::SourceFound { search, source }),
            Decision::Wait(_) | Decision::Ask(..) => None,
        }
    }

    /// The copy to promote if an operator has accepted a loss before any server had reported its image.
    pub(in crate::database) fn best_accepted_copy(&self) -> Option<NodeId> {
        let copies = &self.copies;
        let is_due =
            copies.roles.volume.accepts_loss && !copies.nodes().any(|node| copies.is_getting_ready(node));
        self.best_copy().filter(|_| is_due)
    }

    /// Of those that could be promoted now, with or without a loss.
    pub(crate) fn best_copy(&self) -> Option<NodeId> {
        let copies = &self.copies;
        let mut usable = copies.held();
        usable.retain(|held| copies.has_usable_data(held));
        let fitness = |held: &&Held<'_>| {
            let node = held.server.node;
            Fitness {
                is_undamaged: !self.is_damaged(node),
                generation: held.best_generation(),
                rank: held.rank,
                has_confirmed: copies.roles.confirming.node() == Some(node),
                is_recent: !self.is_older_than_any(held, &usable),
                is_consistent: held.data.is_some(),
                may_serve: !copies.is_reserve(node),
            }
        };
        usable.iter().max_by_key(fitness).map(|held| held.server.node)
    }

    /// A restored ledger knows the volume, but not its roles.
    fn origin_after_restore(&self, held: &[Held<'_>]) -> FirstData {
        let has_every_copy = held.len() == self.copies.workload.indexes().count()
            && held.iter().all(|one| self.copies.has_data(one));
        match held.first().filter(|best| has_every_copy && has_led(best)) {
            Some(best) => FirstData::Image(best.server.node),
            None => FirstData::UnknownImages,
        }
    }

    fn first_origin(&self, held: &[Held<'_>]) -> FirstData {
        if let Some(node) = self.service().and_then(last_node_of) {
            return FirstData::Directory(node);
        }
        let former = self.copies.roles.former_primary;
        if let Some(former) = held.iter().find(|one| Some(one.server.node) == former && has_led(one)) {
            return FirstData::Image(former.server.node);
        }
        let directory = |node| Some((node, self.report_of(node)?.directory?));
        let directories: Vec<_> = held.iter().filter_map(|one| directory(one.server.node)).collect();
        if directories.is_empty() || directories.len() < self.copies.nodes().count() {
            return FirstData::Unreported;
        }
        let filled: Vec<_> = directories.iter().copied().filter(|(_, found)| found.entries > 0).collect();
        let has_images = held.iter().any(|one| self.copies.has_data(one));
        let named = self.spec.from.as_ref().and_then(|from| self.copies.ledger.node_by_name(from));
        match named {
            Some((node, _)) if !has_images || filled.iter().any(|(of, _)| *of == node) => {
                FirstData::Directory(node)
            }
            _ if has_images => FirstData::UnknownImages,
            _ => match self.nodes_with_running_unit().as_slice() {
                [] => choose_directory(&filled).unwrap_or(FirstData::Directory(directories[0].0)),
                [only] => FirstData::Directory(*only),
                // A package starts its unit on each host, with data in another directory.
                several if filled.is_empty() && several.iter().all(|node| directory(*node).is_some()) => {
                    FirstData::Directory(several[0])
                }
                several => FirstData::Ambiguous(several.to_vec()),
            },
        }
    }

    /// The nodes on which the service's unit runs without Holdfast.
    pub(crate) fn nodes_with_running_unit(&self) -> Vec<NodeId> {
        let Some(unit) = self.service().and_then(|service| service.spec.driver.unit()) else {
            return Vec::new();
        };
        let nodes = self.copies.ledger.nodes.iter();
        nodes.filter(|(_, node)| node.profile.units.get(unit) == Some(&true)).map(|(id, _)| *id).collect()
    }
}

fn has_led(held: &Held<'_>) -> bool {
    held.data.is_some() && held.rank == Some(ImageRank::Led)
}

/// A package puts the same files on each host. Directories of different sizes need a person.
fn choose_directory(filled: &[(NodeId, DirectorySummary)]) -> Option<FirstData> {
    let (node, newest) = filled.iter().max_by_key(|(_, found)| found.modified_s)?;
    let are_alike = filled.iter().all(|(_, other)| other.is_like(newest));
    Some(if are_alike {
        FirstData::Directory(*node)
    } else {
        FirstData::Ambiguous(filled.iter().map(|(node, _)| *node).collect())
    })
}
