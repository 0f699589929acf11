//! The alerts about databases with standbys.

use super::{BACKUPS_MISSED, Draft, Evaluation};
use crate::{
    alerting::text,
    database::{
        Database, Server,
        troubles::{Kind, Trouble},
    },
    ledger::{ServerState, Severity},
    text::catalogue::alerts,
};
use core::time::Duration;

impl Evaluation<'_> {
    fn snapshots_of(&mut self, database: &Database<'_>) {
        let (Some(backup), Some((primary, _))) = (&database.spec.backup, database.leading()) else { return };
        let (status, most) =
            (&database.roles.backup, BACKUPS_MISSED * Duration::from_millis(backup.every_ms));
        let changed_at =
            database.workload.versions.last().map(|version| version.applied_at).unwrap_or_default();
        let since = status.newest.as_ref().map_or(changed_at, |newest| newest.taken_at).max(primary.since);
        let key = format!("BackupOverdue/{}/0/{}", database.name(), since.0);
        if self.held_since(key.clone(), since) >= most {
            self.drafts.push((key, text::backup_overdue(database.name(), 0, status, most)));
        }
    }

    pub(super) fn databases(&mut self) {
        let ledger = self.view.ledger;
        for database in Database::all(ledger) {
            self.snapshots_of(&database);
            let workload = database.name();
            for Trouble { kind, node, text } in database.troubles() {
                // A promotion, a restart and a short absence of a standby are over sooner.
                let (name, severity, seconds) = match kind {
                    Kind::Down => ("DatabaseDown", Severity::Critical, 30),
                    Kind::NoStandby if database.spec.strict => ("NoStandby", Severity::Critical, 10),
                    Kind::NoStandby => ("NoStandby", Severity::Warning, 10),
                    Kind::Behind => ("StandbyBehind", Severity::Warning, 60),
                    Kind::LogKept => ("DatabaseLogKept", Severity::Warning, 60),
                    Kind::Fails => ("DatabaseTrouble", Severity::Warning, 60),
                };
                let node = node.map(|node| ledger.node_name(node));
                let key = format!("{name}/{workload}/{}", node.as_deref().unwrap_or_default());
                // The first copy of a new database takes as long as it takes.
                let copies = |server: Server<'_>| {
                    server.report().is_some_and(|report| matches!(report.state, ServerState::Copies { .. }))
                };
                let is_new =
                    kind == Kind::NoStandby && database.roles.round <= 1 && database.servers().any(copies);
                if !is_new && self.holds_for(&key, Duration::from_secs(seconds), None) {
                    let labels = [("workload", Some(workload.to_owned())), ("node", node)].into_iter();
                    let labels =
                        labels.filter_map(|(label, value)| Some((label.to_owned(), value?))).collect();
                    let description = vec![alerts::DATABASE_ADVICE.with(&[&workload])];
                    self.drafts.push((
                        key,
                        Draft { name, severity, failure: None, labels, summary: text, description },
                    ));
                }
            }
        }
    }
}
