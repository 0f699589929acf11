//! The roles of the servers of a database or a volume, and what `status` says of them.

use super::{ApiView, timestamp};
use cluster_core::{
    database::volume::Volume,
    database::{Database, troubles::Kind},
    ids::NodeId,
    ledger::{Confirming, RestoreTest, ServerState, UpgradeStage, Workload},
    text::{Text, catalogue::status},
};
use holdfast_language::facts;
use holdfast_proto::v1::{self, ServerRole};

impl ApiView<'_> {
    pub(super) fn database(&self, workload: &Workload) -> Option<v1::Database> {
        let (database, name) = (Database::of(self.ledger, workload)?, |node| self.ledger.node_name(node));
        let confirming =
            if let Confirming::Standby(node) = database.roles.confirming { Some(node) } else { None };
        let restore = database.roles.restore.as_ref();
        let restore_error = restore.and_then(|restore| restore.download.clone()?.err());
        let problems: Vec<Text> = database.troubles().into_iter().map(|trouble| trouble.text).collect();
        let warnings = database.differences();
        Some(v1::Database {
            primary: database.leading().map(|(primary, _)| name(primary.node)),
            generation: database.generation().0,
            confirming: confirming.map(name),
            switching_to: database.roles.switch.map(|switch| name(switch.to)),
            servers: database.nodes().map(|node| server(&database, node)).collect(),
            restoring_on: restore.filter(|_| restore_error.is_none()).map(|restore| name(restore.node)),
            restore_error,
            restore_id: restore.map(|restore| restore.order),
            restored: restored(&database),
            settled: database.is_settled(),
            problems: facts::sentences(&problems),
            problems_facts: facts::of_each(&problems),
            archive: archive(&database),
            upgrade: upgrade(&database),
            warnings: facts::sentences(&warnings),
            warnings_facts: facts::of_each(&warnings),
        })
    }

    pub(super) fn volume(&self, service: &str) -> Option<v1::Volume> {
        let volume = Volume::of_service(self.ledger, service)?;
        let report = volume.report_of_primary();
        let usage = report.and_then(|report| report.usage);
        let order = volume.copies.roles.verification;
        let progress = report
            .and_then(|report| report.verification.clone())
            .filter(|progress| progress.order == order)
            .unwrap_or_default();
        let integrity = &volume.copies.roles.volume.integrity;
        let named = |(node, blocks)| (self.ledger.node_name(node), blocks);
        Some(v1::Volume {
            copies: self.database(volume.copies.workload),
            size_bytes: usage.map(|usage| usage.size_bytes),
            used_percent: usage.map(|usage| usage.used_percent),
            grows_to_bytes: usage
                .and_then(|usage| Some(volume.usable_bytes()).filter(|usable| *usable > usage.size_bytes)),
            transferring: volume.is_adopting() || volume.is_moving() || !volume.is_wanted(),
            damaged_nodes: integrity.damaged.keys().map(|node| self.ledger.node_name(*node)).collect(),
            undecided_blocks: integrity.undecided_blocks,
            affected_files: integrity.files.clone(),
            verification: (order != 0).then(|| v1::Verification {
                percent: progress.percent,
                differing_blocks: progress.differing_blocks.into_iter().map(named).collect(),
            }),
        })
    }

    pub(super) fn database_reasons(&self) -> Vec<(v1::Health, Text)> {
        let mut reasons = Vec::new();
        for database in Database::all(self.ledger).filter(|database| !database.is_in_maintenance()) {
            for trouble in database.troubles() {
                let is_new = database.roles.system.is_none();
                let health = match trouble.kind {
                    Kind::Down if !is_new => v1::Health::Critical,
                    Kind::Beside => v1::Health::Healthy,
                    _ => v1::Health::Degraded,
                };
                reasons.push((health, status::DATABASE_PROBLEM.with(&[&trouble.text]).capitalized()));
            }
            let warnings = database
                .differences()
                .into_iter()
                .map(|text| status::DATABASE_PROBLEM.with(&[&text]).capitalized());
            reasons
                .extend(warnings.chain(database.proof_of_backup()).map(|text| (v1::Health::Healthy, text)));
        }
        reasons
    }
}

fn restored(database: &Database<'_>) -> Option<v1::RestoredState> {
    let restored = database.server(database.primary()?.node)?.report()?.restored.as_ref()?;
    Some(v1::RestoredState {
        last_transaction_at: restored.last_transaction_at.map(timestamp),
        invalid_databases: Some(restored.invalid_databases.clone()).filter(|names| !names.is_empty()),
    })
}

fn archive(database: &Database<'_>) -> Option<v1::Archive> {
    database.archive()?;
    let status = &database.roles.archiving;
    let test = |test: &RestoreTest| v1::RestoreTest {
        node: database.ledger.node_name(test.node),
        finished_at: Some(timestamp(test.finished_at)),
        took_ms: test.took_ms,
        error: test.error.clone(),
    };
    let spans = database.archive_content().into_iter().flat_map(|content| &content.spans);
    Some(v1::Archive {
        spans: spans
            .map(|span| v1::RestorableSpan {
                from: Some(timestamp(span.from)),
                to: span.to.map(timestamp),
                version: span.version,
            })
            .collect(),
        newest: database.newest_base_backup().map(|backup| v1::Backup {
            id: backup.label.clone(),
            workload: database.name().to_owned(),
            taken_at: Some(timestamp(backup.finished_at)),
            size_bytes: backup.bytes,
            ..v1::Backup::default()
        }),
        problem: database.archive_problem(),
        backup_ordered: status.backup_order.is_some(),
        backup_error: status.backup_error.clone(),
        test_ordered: status.is_test_ordered,
        last_passed_test: status.last_passed_test.as_ref().map(test),
        failed_test: status.failed_test.as_ref().map(test),
    })
}

fn upgrade(database: &Database<'_>) -> Option<v1::DatabaseUpgrade> {
    let upgrade = database.roles.upgrade.as_ref()?;
    let stage = match upgrade.stage {
        UpgradeStage::Checking => v1::UpgradeStage::Checking,
        UpgradeStage::Converting => v1::UpgradeStage::Converting,
        UpgradeStage::Converted => v1::UpgradeStage::Converted,
        UpgradeStage::Returning => v1::UpgradeStage::Returning,
        UpgradeStage::Finished | UpgradeStage::Abandoned => return None,
    };
    Some(v1::DatabaseUpgrade {
        from_version: upgrade.from.version,
        to_version: upgrade.to.version,
        stage: stage.into(),
        old_path: upgrade.from.way_back(),
    })
}

fn server(database: &Database<'_>, node: NodeId) -> v1::DatabaseServer {
    let (report, leading) = (database.server(node).and_then(|server| server.report()), database.leading());
    let role = match report.map(|report| &report.state) {
        _ if leading.is_some_and(|(primary, _)| primary.node == node) => ServerRole::Primary,
        _ if database.streams(node) => ServerRole::Standby,
        None if database.server(node).is_none() => ServerRole::Absent,
        None | Some(ServerState::Starting) => ServerRole::Starting,
        Some(ServerState::Copies { .. }) => ServerRole::Copying,
        Some(ServerState::Rewinds) => ServerRole::Rewinding,
        Some(_) => ServerRole::Waiting,
    };
    let standby =
        leading.and_then(|(_, leading)| leading.standbys.get(&node)).filter(|_| role == ServerRole::Standby);
    v1::DatabaseServer {
        node: database.ledger.node_name(node),
        role: role.into(),
        lag_ms: standby.filter(|_| database.postgresql().is_some()).map(|standby| standby.lag_ms),
        copied_percent: report.and_then(|report| {
            if let ServerState::Copies { percent } = report.state { Some(percent) } else { None }
        }),
        rebuilding: database.roles.rebuilds.contains_key(&node),
        needs_restart: report.is_some_and(|report| report.needs_restart),
        kept_path: report.map(|report| report.kept.clone()).filter(|kept| !kept.is_empty()),
        has_trouble: report.is_some_and(|report| !report.trouble.is_empty()),
        delay_ms: standby.and_then(|standby| standby.pace.delay_ms.max(standby.pace.round_trip_ms)),
        round_trip_ms: standby.and_then(|standby| standby.pace.round_trip_ms),
        reserve: database.is_reserve(node),
        usable_data_at: database
            .volume()
            .filter(|volume| volume.is_usable(node))
            .and_then(|volume| volume.behind_since(node))
            .map(timestamp),
    }
}
