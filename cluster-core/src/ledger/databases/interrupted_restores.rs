//! Ends the restore of a database when it can't continue. An order that stayed would replace the data as soon as the
//! obstacle is gone, perhaps days later.

use super::state::DatabaseRestore;
use crate::{
    database::Database,
    ids::NodeId,
    ledger::{Feature, Ledger, Report, instances::apply::ReportedInstance},
};

impl Ledger {
    pub(in crate::ledger) fn give_up_restores_on(&mut self, node: NodeId) {
        let names: Vec<String> = Database::all(self).map(|database| database.name().to_owned()).collect();
        for name in names {
            self.give_up_restore_if(&name, |restore| restore.node == node, "its node was lost");
        }
    }

    /// A server that restarts in its place repeats the restore at once.
    pub(in crate::ledger) fn give_up_restore_of_stopped_server(
        &mut self,
        reported: ReportedInstance<'_>,
        report: &Report,
    ) {
        let stays_down =
            matches!(report, Report::Ended { .. } | Report::GaveUp { .. } | Report::Halted { .. });
        if stays_down && self.has(Feature::ProvenRestores) {
            let runs_there = |restore: &DatabaseRestore| restore.node == reported.node;
            self.give_up_restore_if(reported.workload, runs_there, "the restoring server was stopped");
        }
    }

    pub(super) fn give_up_restore_without_repository(&mut self, name: &str) {
        let Some(database) = Database::named(self, name).filter(|_| self.has(Feature::ProvenRestores)) else {
            return;
        };
        let has_archive = database.archive().is_some();
        let has_snapshots = database.backup().is_some();
        let lacks_repository = |restore: &DatabaseRestore| match restore.point {
            Some(_) => !has_archive,
            None => !has_snapshots,
        };
        self.give_up_restore_if(
            name,
            lacks_repository,
            "its backup repository was removed from the workload",
        );
    }

    fn give_up_restore_if(
        &mut self,
        name: &str,
        is_affected: impl Fn(&DatabaseRestore) -> bool,
        cause: &str,
    ) {
        let Some(Database { roles, .. }) = Database::named(self, name) else { return };
        let can_end = |restore: &DatabaseRestore| match restore.download {
            None => true,
            Some(Ok(())) => self.has(Feature::ProvenRestores) && !roles.has_promoted_restore(),
            Some(Err(_)) => false,
        };
        // `roles_mut` counts as a change of the workload, so it is called only for one that changes.
        if roles.restore.as_ref().is_some_and(|restore| can_end(restore) && is_affected(restore))
            && let Some(restore) = self.roles_mut(name).and_then(|roles| roles.restore.as_mut())
        {
            restore.download = Some(Err(cause.to_owned()));
        }
    }
}
