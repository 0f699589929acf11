//! The continuous backup of a database: what its file asks for, what its servers report, and the operators' orders. From
//! feature level 4 on.

use super::{report::ServerReport, state::DatabaseRestore};
use crate::{
    database::Database,
    ids::NodeId,
    ledger::{
        EventType, Feature, Ledger, Rejection, RejectionReason, Roles, Secret,
        apply::{Entry, reject},
        is_default,
    },
    limits::{NAME_BYTES, SENTENCE_BYTES, VALUE_BYTES, clip},
    text::{
        Text,
        catalogue::{databases, rejections},
    },
    time::{WallTime, date_and_time},
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Of more spans, the oldest aren't listed.
pub const SPANS_MAX: usize = 16;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchiveSpec {
    /// A directory that all nodes can reach, or a bucket of S3.
    pub to: String,
    /// The time between base backups.
    pub every_ms: u64,
    /// How far back a restore can go. Whole days.
    pub keep_ms: u64,
    pub password: Option<Secret>,
    /// The time between test restores. Zero: only on request.
    pub test_every_ms: u64,
    /// The operator has chosen to have no password. From feature level 6 on.
    #[serde(default, skip_serializing_if = "crate::ledger::is_default")]
    pub no_password: bool,
}

impl ArchiveSpec {
    /// As `BackupSpec::lacks_password`.
    #[must_use]
    pub const fn lacks_password(&self) -> bool {
        self.password.is_none() && !self.no_password
    }

    /// Why pgBackRest can't use this repository.
    #[must_use]
    pub fn fault_of_repository(to: &str) -> Option<&'static str> {
        let parts_after = |scheme: &str| {
            to.strip_prefix(scheme).map(|rest| rest.split('/').take_while(|part| !part.is_empty()).count())
        };
        let names_host = to
            .strip_prefix("s3://")
            .is_some_and(|rest| rest.split('/').next().is_some_and(|first| first.contains(':')));
        let is_valid = to.starts_with('/')
            || parts_after("s3://").is_some_and(|parts| parts > usize::from(names_host))
            || parts_after("https://").is_some_and(|parts| parts > 1);
        if to.len() > VALUE_BYTES || to.contains(char::is_control) || to.trim() != to {
            Some("it is too long, or has a control character or a space at its end")
        } else if to.starts_with("http://") {
            Some("pgBackRest reaches S3 only by HTTPS; write \"https://HOST/BUCKET/PREFIX\"")
        } else if !to.starts_with('/') && to.contains('@') {
            Some("credentials would be stored in the cluster; put them into the agent's environment")
        } else if !is_valid {
            Some(
                "write a directory that all nodes can reach, like \"/mnt/backup\", or \"s3://BUCKET/PREFIX\"",
            )
        } else {
            None
        }
    }
}

/// A copy from an archive runs beside its original. It must not consume that one's subscriptions, run its jobs, write its
/// files, or take its memory. Only the copy's own `settings` change these.
pub const COPY_SETTINGS: [(&str, &str); 6] = [
    ("max_logical_replication_workers", "0"),
    ("max_worker_processes", "0"),
    ("archive_mode", "off"),
    ("logging_collector", "off"),
    ("shared_buffers", "128MB"),
    ("huge_pages", "try"),
];

/// A new database begins with the data that another one had at some time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatabaseOrigin {
    /// The name of the other database. It needn't exist any more.
    pub workload: String,
    /// As in the `ArchiveSpec` of the other database.
    pub to: String,
    pub password: Option<Secret>,
    /// `None`: all that the archive has.
    pub at: Option<WallTime>,
    /// The data directory of the other database. A host that has it takes the settings and login rules from there.
    pub path: Option<String>,
}

/// What a restore takes from the archive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestorePoint {
    /// It fails if WAL is missing before the end of the archive.
    Latest,
    At(WallTime),
    /// As far as the archive leads without a gap. An operator accepts the loss of the rest.
    BeforeGap,
}

impl RestorePoint {
    #[must_use]
    pub const fn time(self) -> Option<WallTime> {
        match self {
            Self::Latest | Self::BeforeGap => None,
            Self::At(time) => Some(time),
        }
    }
}

/// What a recovery has found in its result.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RestoredState {
    /// `None` if it has replayed no transaction after the base backup.
    pub last_transaction_at: Option<WallTime>,
    /// Those whose `DROP DATABASE` had begun by then. Separated by commas.
    pub invalid_databases: String,
}

/// The times to which the database can be restored, without a gap.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RestorableSpan {
    pub from: WallTime,
    /// `None`: the primary continues it.
    pub to: Option<WallTime>,
    /// The major version of PostgreSQL.
    pub version: u32,
}

impl RestorableSpan {
    #[must_use]
    pub fn contains(&self, time: WallTime) -> bool {
        self.from <= time && self.to.is_none_or(|to| time <= to)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct BaseBackup {
    /// As pgBackRest names it.
    pub label: String,
    pub finished_at: WallTime,
    /// The size of the database.
    pub bytes: u64,
}

/// What a repository has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ArchiveContent {
    /// As in the `ArchiveSpec`.
    pub to: String,
    /// The oldest first.
    pub spans: Vec<RestorableSpan>,
    pub newest: Option<BaseBackup>,
}

/// What a server says of the archive.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct ArchiveReport {
    /// `None`: this server doesn't read the repository, or can't.
    pub content: Option<ArchiveContent>,
    /// Why archiving or base backups fail. Empty if they work.
    pub problem: String,
    /// The last order for a base backup that it has carried out.
    pub backup: Option<BackupResult>,
    /// The archive has a commit after this time, so a recovery can stop there.
    pub reaches: WallTime,
    pub test: Option<RestoreTest>,
    /// The highest timeline in the repository. It is above the primary's if another cluster has written there.
    #[serde(skip_serializing_if = "is_default")]
    pub highest_timeline: u32,
    /// The order of a restore that has replayed the whole archive, and waits for the last commits. From level 5 on.
    #[serde(skip_serializing_if = "is_default")]
    pub caught_up: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct BackupResult {
    pub order: u64,
    pub error: Option<String>,
}

/// One attempt to restore the newest backup, start it, and check it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RestoreTest {
    /// `ArchiveStatus::test_round` at its start.
    pub round: u64,
    pub node: NodeId,
    pub finished_at: WallTime,
    pub took_ms: u64,
    pub error: Option<String>,
    /// It failed only because the disk of this host is too full.
    pub lacks_room: bool,
}

impl ArchiveReport {
    pub(super) fn clip(&mut self) {
        self.problem = clip(&self.problem, SENTENCE_BYTES);
        let of_backup = self.backup.iter_mut().map(|backup| &mut backup.error);
        for error in of_backup.chain(self.test.iter_mut().map(|test| &mut test.error)).flatten() {
            *error = clip(error, SENTENCE_BYTES);
        }
        if let Some(content) = &mut self.content {
            content.to = clip(&content.to, VALUE_BYTES);
            content.spans.drain(..content.spans.len().saturating_sub(SPANS_MAX));
            content.newest.iter_mut().for_each(|newest| newest.label = clip(&newest.label, NAME_BYTES));
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupOrder {
    pub id: u64,
    /// The repository has lost the earlier backups for good.
    pub starts_over: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ArchiveStatus {
    /// As a primary has last read it.
    pub content: Option<ArchiveContent>,
    /// Set until the base backup has ended.
    #[serde(skip_serializing_if = "is_default")]
    pub backup_order: Option<BackupOrder>,
    /// Why the last base backup that was ordered has failed.
    #[serde(skip_serializing_if = "is_default")]
    pub backup_error: Option<String>,
    /// Increases with each result of a test restore.
    pub test_round: u64,
    /// An operator wants a test restore now.
    #[serde(skip_serializing_if = "is_default")]
    pub is_test_ordered: bool,
    pub last_passed_test: Option<RestoreTest>,
    /// Set if the last test has failed.
    pub failed_test: Option<RestoreTest>,
    /// The hosts that had no room for the present test.
    #[serde(skip_serializing_if = "is_default")]
    pub without_room: BTreeSet<NodeId>,
}

/// What an operator wants of the archive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ArchiveOrder {
    Backup { starts_over: bool },
    Test,
    Restore(RestorePoint),
}

/// Returns the text of the event.
pub(super) fn ordered(
    database: &Database<'_>,
    entry: &Entry<'_>,
    order: ArchiveOrder,
    roles: &mut Roles,
) -> Result<Text, Rejection> {
    let name = database.name();
    let refuse = |why: Text| reject(RejectionReason::NotWanted, why);
    if database.archive().is_none() {
        return Err(refuse(databases::NO_ARCHIVE.with(&[&name])));
    }
    if database.is_being_upgraded() {
        return Err(refuse(databases::UPGRADE_UNDER_WAY.with(&[&name])));
    }
    match order {
        ArchiveOrder::Backup { starts_over } => {
            database.leading().ok_or_else(|| refuse(rejections::NO_PRIMARY.with(&[&name])))?;
            roles.archiving.backup_order = Some(BackupOrder { id: entry.id, starts_over });
            Ok(databases::BACKUP_ORDERED.with(&[&name]))
        }
        ArchiveOrder::Test => {
            database.leading().ok_or_else(|| refuse(rejections::NO_PRIMARY.with(&[&name])))?;
            database.newest_base_backup().ok_or_else(|| refuse(databases::NO_BASE_BACKUP.with(&[&name])))?;
            roles.archiving.is_test_ordered = true;
            Ok(databases::TEST_ORDERED.with(&[&name]))
        }
        ArchiveOrder::Restore(point) => {
            let node =
                database.restoring_server().ok_or_else(|| refuse(rejections::NO_SERVER.with(&[&name])))?;
            roles.restore = Some(DatabaseRestore {
                order: entry.id,
                node,
                snapshot: None,
                download: None,
                point: Some(point),
                ordered_at: database.ledger.has(Feature::ProvenRestores).then_some(entry.now),
                has_caught_up: false,
            });
            Ok(match point {
                RestorePoint::Latest | RestorePoint::BeforeGap => {
                    databases::LATEST_RESTORE_ORDERED.with(&[&name])
                }
                RestorePoint::At(time) => databases::RESTORE_ORDERED.with(&[&name, &date_and_time(time)]),
            })
        }
    }
}

/// Also for the restore of a snapshot. Returns the text of the event.
pub(super) fn restore_cancelled(database: &Database<'_>, roles: &mut Roles) -> Result<Text, Rejection> {
    let name = database.name();
    if roles.has_promoted_restore() {
        return Err(reject(RejectionReason::NotWanted, databases::CANCELLED_TOO_LATE.with(&[&name])));
    }
    let restore = roles.restore.as_mut().filter(|restore| !matches!(restore.download, Some(Err(_))));
    let restore =
        restore.ok_or_else(|| reject(RejectionReason::NotWanted, databases::NO_RESTORE.with(&[&name])))?;
    restore.download = Some(Err("the restore was cancelled".to_owned()));
    Ok(databases::RESTORE_CANCELLED.with(&[&name]))
}

impl Ledger {
    /// Takes what a server says of the archive into the roles.
    pub(super) fn note_archive(
        &mut self,
        entry: &Entry<'_>,
        name: &str,
        node: NodeId,
        report: &ServerReport,
    ) {
        let Some((report, database)) = report.archiving.as_deref().zip(Database::named(self, name)) else {
            return;
        };
        let is_primary = database.primary().is_some_and(|primary| primary.node == node);
        let is_reader = is_primary || (self.has(Feature::ProvenRestores) && database.looks_for_backups());
        let others_have_room = database.testing_servers().iter().any(|other| *other != node);
        let Some(roles) = self.roles_mut(name) else { return };
        if is_primary {
            roles.archive.timeline = roles.archive.timeline.max(report.highest_timeline);
        }
        let status = &mut roles.archiving;
        if is_reader && report.content.is_some() {
            let repository =
                |content: &Option<ArchiveContent>| content.as_ref().map(|content| content.to.clone());
            // A test proves nothing about another repository.
            if status.content.is_some() && repository(&status.content) != repository(&report.content) {
                status.last_passed_test = None;
                status.failed_test = None;
            }
            status.content.clone_from(&report.content);
        }
        if let Some(result) = &report.backup
            && status.backup_order.take_if(|order| order.id == result.order).is_some()
        {
            status.backup_error.clone_from(&result.error);
        }
        let Some(test) = report.test.as_ref().filter(|test| test.round == status.test_round) else { return };
        status.test_round += 1;
        if test.lacks_room && others_have_room {
            status.without_room.insert(node);
            return;
        }
        status.without_room.clear();
        status.is_test_ordered = false;
        status.failed_test = test.error.as_ref().map(|_| test.clone());
        if test.error.is_none() {
            status.last_passed_test = Some(test.clone());
        }
        let on = self.node_name(node);
        let summary = match &test.error {
            None => databases::TEST_PASSED.with(&[&name, &on, &Text::duration(test.took_ms)]),
            Some(error) => databases::TEST_FAILED.with(&[&name, &on, error]),
        };
        self.event(entry, EventType::RoleChanged, name, summary, &[("node", on)]);
    }
}
