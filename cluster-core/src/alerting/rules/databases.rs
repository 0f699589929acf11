//! The alerts about databases with standbys, and about volumes.

use super::{BACKUPS_MISSED, Draft, Evaluation};
use crate::{
    alerting::text,
    database::{
        Database, Server,
        troubles::{Kind, Trouble},
        volume::Volume,
    },
    ledger::{ServerState, Severity},
    text::{
        Text,
        catalogue::{alerts, volumes},
    },
};
use core::time::Duration;

/// A copy in reserve may be this far behind, as during an import.
const RESERVE_BEHIND_FOR: Duration = Duration::from_secs(15 * 60);

struct Rule {
    name: &'static str,
    severity: Severity,
    /// A promotion, a restart and a short absence of a standby are over sooner.
    seconds: u64,
}

/// `None` for work that is in progress, and for notes.
fn rule(database: &Database<'_>, kind: Kind) -> Option<Rule> {
    let without_standby = if database.spec.strict { Severity::Critical } else { Severity::Warning };
    let (name, severity, seconds) = match (kind, database.volume()) {
        (Kind::CatchesUp | Kind::Beside, _) => return None,
        (Kind::Down, Some(volume)) if volume.is_adopting() && volume.why_transfer_fails().is_none() => {
            return None;
        }
        (Kind::Down, Some(_)) => ("VolumeDown", Severity::Critical, 30),
        (Kind::NoStandby, Some(_)) => ("VolumeUnprotected", without_standby, 30),
        (Kind::Filling, _) => ("VolumeFilling", Severity::Warning, 30),
        (_, Some(_)) => ("VolumeDegraded", Severity::Warning, 60),
        (Kind::Down, None) => ("DatabaseDown", Severity::Critical, 30),
        (Kind::NoStandby, None) => ("NoStandby", without_standby, 10),
        (Kind::Behind, None) => ("StandbyBehind", Severity::Warning, 60),
        (Kind::LogKept, None) => ("DatabaseLogKept", Severity::Warning, 60),
        (Kind::ArchiveFails, None) => ("ArchiveFailing", Severity::Warning, 60),
        (Kind::TestFailed, None) => ("RestoreTestFailed", Severity::Warning, 0),
        (Kind::Fails, None) => ("DatabaseTrouble", Severity::Warning, 60),
    };
    Some(Rule { name, severity, seconds })
}

impl Evaluation<'_> {
    fn snapshots_of(&mut self, database: &Database<'_>) {
        let (Some(backup), Some((primary, _))) = (database.backup(), database.leading()) else { return };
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

    fn reserves_of(&mut self, volume: &Volume<'_>) {
        let (copies, workload) = (&volume.copies, volume.service_name);
        for node in copies.nodes().filter(|node| copies.is_reserve(*node) && copies.leading().is_some()) {
            let Some(since) = volume.behind_since(node) else { continue };
            let node = copies.ledger.node_name(node);
            let key = format!("StandbyBehind/{workload}/{node}");
            if self.held_since(key.clone(), since) < RESERVE_BEHIND_FOR {
                continue;
            }
            let limit = Text::duration(RESERVE_BEHIND_FOR.as_millis() as u64);
            let draft = Draft {
                name: "StandbyBehind",
                severity: Severity::Warning,
                failure: None,
                summary: volumes::RESERVE_BEHIND.with(&[&workload, &node, &limit]),
                labels: [("workload".to_owned(), workload.to_owned()), ("node".to_owned(), node)].into(),
                description: vec![volumes::ADVICE.with(&[&workload])],
            };
            self.drafts.push((key, draft));
        }
    }

    /// Without a primary the state of the other copies is unknown, so their alerts aren't resolved.
    fn keep_alerts_about_copies(&mut self, workload: &str) {
        for name in [
            "NoStandby",
            "StandbyBehind",
            "DatabaseLogKept",
            "ArchiveFailing",
            "RestoreTestFailed",
            "VolumeUnprotected",
            "VolumeFilling",
        ] {
            let prefix = format!("{name}/{workload}/");
            let keys = self.firing.keys().filter(|key| key.starts_with(&prefix));
            self.holding.extend(keys.map(|key| (*key).to_owned()));
        }
    }

    pub(super) fn databases(&mut self) {
        let ledger = self.view.ledger;
        for database in Database::all(ledger) {
            self.snapshots_of(&database);
            let volume = database.volume();
            volume.iter().for_each(|volume| self.reserves_of(volume));
            let workload = volume.map_or(database.name(), |volume| volume.service_name);
            for Trouble { kind, node, text } in database.troubles() {
                let Some(Rule { name, severity, seconds }) = rule(&database, kind) else { continue };
                // `WorkloadDown` reports a primary whose disk stalls.
                let is_stall = kind == Kind::Fails && node.is_some() && node == database.stalled_primary();
                if is_stall && ledger.interruptions.contains_key(workload) {
                    continue;
                }
                let node = node.map(|node| ledger.node_name(node));
                let key = format!("{name}/{workload}/{}", node.as_deref().unwrap_or_default());
                // The first copy of a new database takes as long as it takes.
                let copies = |server: Server<'_>| {
                    server.report().is_some_and(|report| matches!(report.state, ServerState::Copies { .. }))
                };
                let is_new =
                    kind == Kind::NoStandby && database.roles.round <= 1 && database.servers().any(copies);
                let mut wait = Duration::from_secs(seconds);
                if kind == Kind::Down {
                    self.keep_alerts_about_copies(workload);
                    // The node's alert reports the outage, and the resolution of this alert will report its end.
                    if self.reported_nodes.iter().any(|node| database.workload.has_copy_on(*node)) {
                        wait = Duration::ZERO;
                    }
                }
                if !is_new && self.holds_for(&key, wait, None) {
                    let labels = [("workload", Some(workload.to_owned())), ("node", node)].into_iter();
                    let labels =
                        labels.filter_map(|(label, value)| Some((label.to_owned(), value?))).collect();
                    let advice = if volume.is_some() { volumes::ADVICE } else { alerts::DATABASE_ADVICE };
                    let description = vec![advice.with(&[&workload])];
                    self.drafts.push((
                        key,
                        Draft { name, severity, failure: None, labels, summary: text, description },
                    ));
                }
            }
        }
    }
}
