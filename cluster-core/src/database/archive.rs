//! What the servers do for the continuous backup, and what people must know of it.

use super::{
    Database,
    restore::RestoreOrder,
    troubles::{Kind, Trouble},
};
use crate::{
    ids::NodeId,
    ledger::{ArchiveContent, ArchiveReport, BackupOrder, BaseBackup, DatabaseOrigin},
    text::{Text, catalogue::databases},
    time::{WallTime, date_and_time},
};
use serde::{Deserialize, Serialize};

/// A test restore that has failed is repeated after this time at the latest.
const TEST_AGAIN_MS: u64 = 3_600_000;
/// The same once there is a newer base backup.
const TEST_NEW_BACKUP_MS: u64 = 60_000;

/// A part of `Orders`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ArchiveOrders {
    /// The repository has had a backup. If it has none now, it may be an empty mount point.
    pub had_backups: bool,
    pub backup: Option<BackupOrder>,
    /// The primary is to archive a commit after this time. A recovery can only stop before a commit.
    pub reach: WallTime,
    /// The repository may continue from the data with this system identifier, which is of the other major version.
    pub other_system: Option<u64>,
    pub restore: Option<RestoreOrder>,
    /// The primary of the archived database hasn't archived the time to restore yet.
    pub awaits_primary: bool,
    /// Of the archived database, if it has a primary.
    pub present: Option<Branch>,
    pub test: Option<TestOrder>,
    /// The round of the last test, if it has failed. It may have found a gap that the primary can repair.
    pub failed_test: Option<u64>,
    /// When a test has failed for a cause that may be in the backups. The next backup must not depend on them.
    pub doubted_at: Option<WallTime>,
    /// No primary reads the repository, so this server reports what it has.
    pub looks_for_backups: bool,
}

/// The history that a primary continues. A repository may have others, which an earlier restore or another cluster has left.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Branch {
    pub system: u64,
    pub timeline: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TestOrder {
    pub round: u64,
    pub due_at: WallTime,
}

impl<'l> Database<'l> {
    /// What the repository that the file names had when a primary last read it.
    #[must_use]
    pub fn archive_content(&self) -> Option<&'l ArchiveContent> {
        let to = &self.archive()?.to;
        self.roles.archiving.content.as_ref().filter(|content| content.to == *to)
    }

    #[must_use]
    pub fn newest_base_backup(&self) -> Option<&'l BaseBackup> {
        self.archive_content()?.newest.as_ref()
    }

    /// Whether a primary has read backups with this secret. Before that, its value may be a wrong one.
    #[must_use]
    pub fn archive_is_opened_by(&self, secret: &str) -> bool {
        let password = self.archive().and_then(|archive| archive.password.as_ref()?.name());
        password == Some(secret) && self.newest_base_backup().is_some()
    }

    fn archive_report(&self) -> Option<&'l ArchiveReport> {
        self.server(self.primary()?.node)?.report()?.archiving.as_deref()
    }

    /// Whether the repository may have the only data of this database, as in a new cluster.
    #[must_use]
    pub fn looks_for_backups(&self) -> bool {
        self.leading().is_none() && (self.roles.system.is_none() || self.archive_content().is_none())
    }

    /// Why the archive doesn't work now. A problem of the primary is most likely that of the other servers, too.
    #[must_use]
    pub fn archive_problem(&self) -> Option<String> {
        if let Some(report) = self.archive_report().filter(|report| !report.problem.is_empty()) {
            return Some(report.problem.clone());
        }
        self.servers().find_map(|server| {
            let problem = &server.report()?.archiving.as_ref()?.problem;
            (!problem.is_empty()).then(|| format!("{}: {problem}", self.ledger.node_name(server.node)))
        })
    }

    /// The servers that may test the backup, the best first: it takes disk time from their commits.
    #[must_use]
    pub fn testing_servers(&self) -> Vec<NodeId> {
        let Some((primary, _)) = self.leading() else { return Vec::new() };
        let mut nodes: Vec<NodeId> = self.nodes().filter(|node| self.is_fit(*node)).collect();
        nodes.sort_by_key(|node| self.roles.confirming.node() == Some(*node));
        nodes.push(primary.node);
        nodes.retain(|node| !self.roles.archiving.without_room.contains(node));
        nodes
    }

    fn test_order(&self) -> Option<TestOrder> {
        let (every_ms, status) = (self.archive()?.test_every_ms, &self.roles.archiving);
        let has_backup =
            self.archive_content()?.spans.last().is_some_and(|span| Some(span.version) == self.version());
        if !has_backup || self.is_being_upgraded() || (every_ms == 0 && !status.is_test_ordered) {
            return None;
        }
        let due_ms = match (&status.failed_test, &status.last_passed_test) {
            _ if status.is_test_ordered => 0,
            (Some(failed), _) => {
                let has_new_backup =
                    self.newest_base_backup().is_some_and(|backup| backup.finished_at > failed.finished_at);
                let pause_ms = if has_new_backup { TEST_NEW_BACKUP_MS } else { TEST_AGAIN_MS };
                failed.finished_at.0.saturating_add(every_ms.min(pause_ms))
            }
            (None, Some(passed)) => passed.finished_at.0.saturating_add(every_ms),
            (None, None) => 0,
        };
        Some(TestOrder { round: status.test_round, due_at: WallTime(due_ms) })
    }

    /// The archive that a new database still has to begin with.
    fn unread_origin(&self) -> Option<&'l DatabaseOrigin> {
        self.postgresql()?.origin.as_ref().filter(|_| self.roles.system.is_none())
    }

    /// The database whose archive this one is about to read, and the time that it needs of it.
    fn wanted_time(&self) -> Option<(&'l str, WallTime)> {
        if let Some(restore) = self.roles.restore.as_ref().filter(|restore| restore.download.is_none()) {
            return Some((self.name(), restore.point?.time().or(restore.ordered_at)?));
        }
        let origin = self.unread_origin()?;
        Some((&origin.workload, origin.at.unwrap_or(self.workload.created_at)))
    }

    fn is_still_to_archive(&self, time: WallTime) -> bool {
        self.archive().is_some()
            && self.leading().is_some()
            && self.archive_report().is_none_or(|report| report.reaches < time)
    }

    /// The branch of the database whose archive this one reads.
    fn present_branch(&self) -> Option<Branch> {
        let branch = |database: &Database<'_>| {
            Some(Branch { system: database.roles.system?, timeline: database.leading()?.1.archive.timeline })
        };
        match self.unread_origin() {
            Some(origin) => branch(&Database::named(self.ledger, &origin.workload)?),
            None => branch(self),
        }
    }

    pub(super) fn archive_orders(&self, me: NodeId) -> ArchiveOrders {
        if self.postgresql().is_none_or(|spec| spec.archive.is_none() && spec.origin.is_none()) {
            return ArchiveOrders::default();
        }
        let wanted_times = Database::all(self.ledger).filter_map(|database| database.wanted_time());
        let failed_test = self.roles.archiving.failed_test.as_ref();
        ArchiveOrders {
            had_backups: self.newest_base_backup().is_some(),
            backup: self.roles.archiving.backup_order,
            failed_test: failed_test.map(|test| test.round),
            doubted_at: failed_test.filter(|test| !test.lacks_room).map(|test| test.finished_at),
            looks_for_backups: self.looks_for_backups(),
            reach: wanted_times
                .filter(|(of, _)| *of == self.name())
                .map(|(_, time)| time)
                .max()
                .unwrap_or_default(),
            other_system: self.roles.upgrade.as_ref().and_then(|upgrade| upgrade.other.as_ref()?.system),
            restore: self.restore_order(me),
            awaits_primary: self.wanted_time().is_some_and(|(of, time)| {
                Database::named(self.ledger, of).is_some_and(|source| source.is_still_to_archive(time))
            }),
            present: self.present_branch(),
            test: self.test_order().filter(|_| self.testing_servers().first() == Some(&me)),
        }
    }

    pub(super) fn archive_troubles(&self) -> Vec<Trouble> {
        if self.archive().is_none() {
            return Vec::new();
        }
        let name = self.name();
        let failing = self.archive_problem().map(|problem| Trouble {
            kind: Kind::ArchiveFails,
            node: None,
            text: databases::ARCHIVE_FAILS.with(&[&name, &problem]),
        });
        let untested = self.roles.archiving.failed_test.as_ref().map(|test| {
            let (on, error) = (self.ledger.node_name(test.node), test.error.as_deref().unwrap_or_default());
            Trouble {
                kind: Kind::TestFailed,
                node: None,
                text: databases::TEST_FAILED.with(&[&name, &on, &error]),
            }
        });
        failing.into_iter().chain(untested).collect()
    }

    /// When a restore has last been proven to work.
    #[must_use]
    pub fn proof_of_backup(&self) -> Option<Text> {
        let test = self.roles.archiving.last_passed_test.as_ref().filter(|_| self.archive().is_some())?;
        Some(databases::LAST_TEST.with(&[
            &self.name(),
            &date_and_time(test.finished_at),
            &Text::duration(test.took_ms),
        ]))
    }
}
