//! Which server carries out a restore in place, and how a restore of the latest state gets the last commits.
//!
//! The primary serves while that server replays the archive. Then the primary stops, the server replays the rest, and
//! proves that it has reached the primary's last record. If it hasn't, the database continues with its present data.

use super::{Database, Server, archive::Branch, succession::Held};
use crate::{
    ids::{Generation, NodeId},
    ledger::{DatabaseRestore, Feature, Primary, RestorePoint},
};
use core::cmp::Reverse;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreOrder {
    pub order: u64,
    pub point: RestorePoint,
    #[serde(default)]
    pub last_commits: LastCommits,
}

/// What a restore does about the commits that follow the end of the archive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum LastCommits {
    /// There are none, or the operator doesn't want them.
    #[default]
    Unwanted,
    /// The database accepts writes until the server reports that it has replayed the archive.
    StillWritten,
    /// The primary stops, or the servers look for the end of their WAL.
    Ending,
    EndAt(End),
    /// Only a host that is away, or a server that doesn't start, may have them.
    OutOfReach,
    /// The restore has reached them. A server that restarts now repeats it, with the same WAL.
    Replayed,
}

/// What a restore must reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct End {
    pub position: u64,
    pub branch: Option<Branch>,
    /// No server can say where the WAL ends, so `position` is a lower bound. The restoring server's own WAL has the rest.
    pub needs_own_wal: bool,
}

/// Chooses the server with the most WAL that the archive may lack. An earlier field outweighs all later ones.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct FitnessForRestore {
    /// A server reports no software while it can't use its data directory.
    reports_software: bool,
    generation: Option<Generation>,
    has_every_commit: bool,
    position: Option<u64>,
    /// Its host isn't in reserve.
    may_serve: bool,
}

impl Database<'_> {
    #[must_use]
    pub fn is_being_restored(&self) -> bool {
        self.roles.restore.as_ref().is_some_and(|restore| !matches!(restore.download, Some(Err(_))))
    }

    #[must_use]
    pub fn restoring_server(&self) -> Option<NodeId> {
        let runs = |server: &Server<'_>| server.report().is_some() && self.ledger.is_back(server.node);
        let mut running = self.servers().filter(runs);
        let best = if self.ledger.has(Feature::ProvenRestores) {
            running.min_by_key(|server| Reverse(self.fitness_for_restore(server)))
        } else {
            running.next()
        };
        self.backup_server().or(best.map(|server| server.node))
    }

    fn fitness_for_restore(&self, server: &Server<'_>) -> FitnessForRestore {
        let held = self.held().into_iter().find(|held| held.server.node == server.node);
        FitnessForRestore {
            reports_software: self.knows_level_4(server.node),
            generation: server.report().and_then(|report| report.data).map(|data| data.generation),
            has_every_commit: self.nodes_with_last_commits().contains(&server.node),
            position: held.map(|held| held.position),
            may_serve: !self.is_reserve(server.node),
        }
    }

    pub(super) fn restore_order(&self, me: NodeId) -> Option<RestoreOrder> {
        let restore = self.roles.restore.as_ref()?;
        if restore.node != me || matches!(restore.download, Some(Err(_))) {
            return None;
        }
        Some(RestoreOrder {
            order: restore.order,
            point: restore.point?,
            last_commits: self.last_commits(restore),
        })
    }

    fn last_commits(&self, restore: &DatabaseRestore) -> LastCommits {
        if restore.download.is_some() && restore.has_caught_up {
            return LastCommits::Replayed;
        }
        let is_wanted = restore.point == Some(RestorePoint::Latest)
            && restore.ordered_at.is_some()
            && restore.download.is_none();
        let last = self.roles.primary.as_ref().zip(self.roles.system);
        let may_exist = last.is_some() || restore.has_caught_up || self.may_have_earlier_data();
        if !is_wanted || !may_exist {
            return LastCommits::Unwanted;
        }
        if !restore.has_caught_up {
            return LastCommits::StillWritten;
        }
        if self.primary().is_some() || !self.has_no_writer() {
            return LastCommits::Ending;
        }
        let branch = last.and_then(|(primary, system)| {
            let timeline =
                primary.leading.as_ref().map_or(self.roles.archive, |leading| leading.archive).timeline;
            (timeline > 0).then_some(Branch { system, timeline })
        });
        let primary = last.map(|(primary, _)| primary);
        match primary.filter(|primary| primary.steps_down).and_then(|primary| primary.stopped_at) {
            Some(position) => LastCommits::EndAt(End { position, branch, needs_own_wal: false }),
            None if self.nodes().any(|node| self.is_getting_ready(node)) => LastCommits::Ending,
            None => self.last_commits_after_crash(primary, restore.node, branch),
        }
    }

    /// For a database that hasn't served under these roles: whether a host may have data of a workload that was deleted,
    /// or of a ledger that was restored.
    pub(super) fn may_have_earlier_data(&self) -> bool {
        let is_expected = self.roles.former_primary.is_some() && self.roles.primary.is_none();
        let held = self.held();
        let has_looked = |node| self.knows_level_4(node) || held.iter().any(|held| held.server.node == node);
        self.nodes().any(|node| match self.server(node).and_then(|server| server.report()?.data) {
            Some(data) => !data.is_foreign(),
            None => is_expected && !has_looked(node),
        })
    }

    fn nodes_with_last_commits(&self) -> Vec<NodeId> {
        match self.roles.system {
            Some(_) => self.nodes_with_every_commit(),
            None => self.roles.former_primary.into_iter().collect(),
        }
    }

    /// `primary`: the last one, if the ledger knows it.
    fn last_commits_after_crash(
        &self,
        primary: Option<&Primary>,
        restoring: NodeId,
        branch: Option<Branch>,
    ) -> LastCommits {
        let served = primary.and_then(|primary| Some((primary.generation, primary.leading.as_ref()?)));
        // The data of an earlier generation may have records that were rolled back since.
        let is_current = |held: &Held<'_>| {
            self.has_data(held) && served.is_none_or(|(generation, _)| held.progress().0 == generation)
        };
        let held = self.held();
        let current: Vec<Held<'_>> = held.iter().copied().filter(is_current).collect();
        let position = current.first().map_or(0, |best| best.position);

        let end = |position, needs_own_wal| LastCommits::EndAt(End { position, branch, needs_own_wal });
        let complete = self.nodes_with_last_commits();
        if current.iter().any(|held| complete.contains(&held.server.node)) {
            return end(position, false);
        }
        // Their hosts are away, or their servers don't start.
        let is_unknown = |node: &NodeId| {
            self.ledger.nodes.contains_key(node) && held.iter().all(|held| held.server.node != *node)
        };
        if is_unknown(&restoring) && complete.contains(&restoring) {
            return end(position.max(served.map_or(0, |(_, leading)| leading.reached)), true);
        }
        if self.nodes().any(|node| node != restoring && is_unknown(&node)) {
            return LastCommits::OutOfReach;
        }
        // No other server has more, so what this one and the archive lack is lost already.
        end(position, is_unknown(&restoring))
    }
}
