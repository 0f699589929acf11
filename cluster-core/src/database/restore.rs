//! Which server carries out a restore in place, and how a restore of the latest state gets the last commits.
//!
//! The primary serves while that server replays the archive. Then the primary stops, the server replays the rest, and
//! proves that it has reached the primary's last record. If it hasn't, the database continues with its present data.

use super::{Database, Server, archive::Branch};
use crate::{
    ids::NodeId,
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
    /// The restore must reach this position. The branch is unknown if the last primary has never served.
    EndAt { position: u64, branch: Option<Branch> },
    /// The restore has reached them. A server that restarts now repeats it, with the same WAL.
    Replayed,
}

impl Database<'_> {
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

    /// A server reports no software while something keeps it from its directory. Of the others, the best one has the most
    /// WAL that the archive may lack.
    fn fitness_for_restore(&self, server: &Server<'_>) -> impl Ord + use<> {
        let generation = server.report().and_then(|report| report.data).map(|data| data.generation);
        let has_every_commit = self.nodes_with_every_commit().contains(&server.node);
        let position =
            self.held().iter().find(|held| held.server.node == server.node).map(|held| held.position);
        (self.knows_level_4(server.node), generation, has_every_commit, position)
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
        let Some((primary, system)) =
            self.roles.primary.as_ref().zip(self.roles.system).filter(|_| is_wanted)
        else {
            return LastCommits::Unwanted;
        };
        if !restore.has_caught_up {
            return LastCommits::StillWritten;
        }
        let branch =
            primary.leading.as_ref().map(|leading| Branch { system, timeline: leading.archive.timeline });
        self.last_position(primary)
            .map_or(LastCommits::Ending, |position| LastCommits::EndAt { position, branch })
    }

    /// How far the data reaches with which the database could continue instead. Zero if there is no such data, and `None`
    /// while that is unknown.
    fn last_position(&self, primary: &Primary) -> Option<u64> {
        if self.primary().is_some() || !self.has_no_writer() {
            return None;
        }
        if let Some(position) = primary.stopped_at.filter(|_| primary.steps_down) {
            return Some(position);
        }
        if self.nodes().any(|node| self.is_getting_ready(node)) {
            return None;
        }
        // The data of an earlier generation may have records that were rolled back since.
        let is_current = |generation| generation == primary.generation || primary.leading.is_none();
        let best = self.held().into_iter().find(|held| self.has_data(held));
        Some(best.filter(|best| is_current(best.progress().0)).map_or(0, |best| best.position))
    }
}
