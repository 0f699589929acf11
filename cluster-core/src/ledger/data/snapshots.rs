//! The snapshots of a workload's data: what the nodes report about them, and an operator's orders to write or restore
//! one. The node that runs an instance writes its snapshots.

use super::state::{BackupStatus, DataLink, Restoring, Snapshot};
use crate::{
    database::{Database, volume::Volume},
    ledger::{
        Feature, Ledger, Node, Rejection, RejectionReason, Reply, Report, Slot,
        apply::{Entry, Outcome, reject},
        instances::apply::ReportedInstance,
    },
    limits::{DATA_LINKS_MAX, SENTENCE_BYTES, clip},
    text::{
        Text,
        catalogue::{databases, events, records, rejections, relations},
    },
    time::WallTime,
};

impl Ledger {
    /// Orders a snapshot now.
    pub(in crate::ledger) fn backup_ordered(&mut self, entry: &Entry<'_>, name: &str, index: u32) -> Outcome {
        let ended = self.slot(name, index).filter(|slot| slot.placement.is_none());
        let unsaved = ended.and_then(|slot| slot.data.as_ref()).filter(|newest| !newest.saved);
        if let Some(away) = unsaved.filter(|newest| !self.nodes.get(&newest.node).is_some_and(Node::is_there))
        {
            let message = rejections::DATA_NODE_AWAY.with(&[&name, &away.node_name]);
            return Err(reject(RejectionReason::NotWanted, message));
        }
        let is_unsaved = unsaved.is_some();
        if let Some(database) = Database::named(self, name) {
            check_database(&database)?;
        } else {
            let slot = self.slot_with_data(name, index)?;
            if !is_unsaved && slot.placement.as_ref().is_none_or(|placement| placement.evicted.is_some()) {
                let message = rejections::NOTHING_TO_BACK_UP.with(&[&index, &name]);
                return Err(reject(RejectionReason::NotWanted, message));
            }
        }
        self.snapshots_mut(name, index)?.ordered_at = Some(entry.now);
        // The leader orders one before each move.
        if !entry.actor.starts_with("node:") {
            self.operator_event(entry, name, events::BACKUP_ORDERED.with(&[&name]));
        }
        Ok(Reply::Done)
    }

    /// Puts a snapshot in the place of the instance's data. A running instance is stopped for it.
    pub(in crate::ledger) fn restore_ordered(
        &mut self,
        entry: &Entry<'_>,
        name: &str,
        index: u32,
        snapshot: Option<&str>,
    ) -> Outcome {
        if Database::named(self, name).is_some() {
            return self.database_restore_ordered(entry, name, snapshot);
        }
        // It would continue to write to the files that the restore replaces.
        if let Some(borrower) = Volume::of_service(self, name).as_ref().and_then(Volume::active_borrower) {
            let message = relations::RESTORE_WITH_BORROWER.with(&[&borrower, &name]);
            return Err(reject(RejectionReason::Invalid, message));
        }
        self.check_room_for_restore(name)?;
        let slot = self.slot_with_data(name, index)?;
        // Stopping the instance writes another snapshot, which isn't meant.
        let newest = slot.backup.as_ref().and_then(|backup| backup.newest.as_ref());
        let Some(id) = snapshot.or(newest.map(|newest| newest.id.as_str())).map(str::to_owned) else {
            let message = rejections::NO_SNAPSHOT.with(&[&index, &name]);
            return Err(reject(RejectionReason::NotFound, message));
        };
        let id = clip(&id, SENTENCE_BYTES);
        slot.restoring = Some(Restoring::Snapshot(id.clone()));
        slot.restore_failed = false;
        slot.moving = None;
        slot.ordered_at = entry.now;
        slot.placement.iter_mut().for_each(|placement| placement.evict(&records::DATA_RESTORED.text()));
        self.retry_unrecoverable(name);
        self.operator_event(entry, name, events::RESTORE_ORDERED.with(&[&name, &id]));
        Ok(Reply::Done)
    }

    /// An instance that is carrying out the order is stopped. Its host undoes a replacement that isn't complete.
    pub(in crate::ledger) fn snapshot_restore_cancelled(&mut self, entry: &Entry<'_>, name: &str) -> Outcome {
        let slots = &mut self.workload_mut(name)?.slots;
        if slots.values().all(|slot| slot.restoring.is_none()) {
            return Err(reject(RejectionReason::NotWanted, databases::NO_RESTORE.with(&[&name])));
        }
        let summary = databases::RESTORE_CANCELLED.with(&[&name]);
        for slot in slots.values_mut() {
            let Some(order) = slot.restoring.take() else { continue };
            slot.restore_failed = true;
            slot.ordered_at = entry.now;
            if let Some(placement) = slot.placement.as_mut().filter(|placed| placed.restore == Some(order)) {
                placement.evict(&summary);
                // The host may have marked the restored snapshot as the newest one already.
                slot.backup.get_or_insert_default().ordered_at = Some(entry.now);
            }
        }
        self.operator_event(entry, name, summary);
        Ok(Reply::Done)
    }

    /// Ends an operator's order to restore if the reporting placement was to carry it out. A placement that is lost or
    /// stopped before its start leaves the order to the next one.
    pub(in crate::ledger) fn note_end_of_restore(&mut self, reported: ReportedInstance<'_>, report: &Report) {
        let has_failed = match report {
            Report::Running { .. } | Report::Completed | Report::Finished => false,
            // Otherwise a damaged snapshot would keep the service down.
            Report::GaveUp { .. } => true,
            _ => return,
        };
        let is_ordered = |slot: &Slot| {
            slot.restoring.is_some()
                && slot.placement.as_ref().is_some_and(|placed| placed.restore == slot.restoring)
        };
        if self.has(Feature::LastingRestores)
            && self.slot(reported.workload, reported.index).is_some_and(is_ordered)
            && let Some(slot) = self.slot_mut(reported.workload, reported.index)
        {
            slot.restoring = None;
            slot.restore_failed = has_failed;
        }
    }

    /// What is known of the snapshots of an instance. The servers of a database share theirs.
    pub(in crate::ledger) fn snapshots_mut(
        &mut self,
        name: &str,
        index: u32,
    ) -> Result<&mut BackupStatus, Rejection> {
        let workload = self.workload_mut(name)?;
        let has_backup = workload.spec.storage.backup().is_some();
        let none = |what: &str| {
            reject(RejectionReason::Invalid, rejections::NO_BACKUP_SECTION.with(&[&name, &what]))
        };
        match &mut workload.roles {
            Some(roles) if has_backup => Ok(&mut roles.backup),
            Some(_) => Err(none("postgresql.backup")),
            None => {
                Ok(workload.slots.get_mut(&index).ok_or_else(|| none("data"))?.backup.get_or_insert_default())
            }
        }
    }

    /// As `snapshots_mut`, for reports. They also count after the deletion of the workload.
    pub(super) fn reported_snapshots_mut(
        &mut self,
        reported: ReportedInstance<'_>,
    ) -> Option<&mut BackupStatus> {
        let workload = self.workloads.get_mut(reported.workload)?;
        match &mut workload.roles {
            Some(roles) => Some(&mut roles.backup),
            None => Some(workload.slots.get_mut(&reported.index)?.backup.get_or_insert_default()),
        }
    }

    pub(super) fn slot_with_data(&mut self, name: &str, index: u32) -> Result<&mut Slot, Rejection> {
        let workload = self.workload_mut(name)?;
        if !workload.spec.storage.has_snapshots() {
            return Err(reject(RejectionReason::Invalid, rejections::NO_DATA_SECTION.with(&[&name])));
        }
        let desired = workload.desired();
        let missing = || rejections::NO_INDEX.with(&[&name, &desired, &index]);
        workload.slots.get_mut(&index).ok_or_else(|| reject(RejectionReason::NotFound, missing()))
    }

    pub(in crate::ledger) fn apply_backed_up(
        &mut self,
        entry: &Entry<'_>,
        reported: ReportedInstance<'_>,
        newest: &Snapshot,
        order: Option<WallTime>,
    ) {
        let store =
            if self.has(Feature::BackupAttempts) { self.store_of(reported.workload) } else { String::new() };
        let Some(backup) = self.backup_mut(entry, reported, order) else { return };
        (backup.newest, backup.error, backup.store) = (Some(newest.clone()), None, store);
    }

    pub(in crate::ledger) fn apply_backup_failed(
        &mut self,
        entry: &Entry<'_>,
        reported: ReportedInstance<'_>,
        reason: &Text,
        order: Option<WallTime>,
    ) {
        let Some(backup) = self.backup_mut(entry, reported, order) else { return };
        backup.error = Some(reason.clipped(SENTENCE_BYTES));
    }

    pub(in crate::ledger) fn apply_data_links(&mut self, reported: ReportedInstance<'_>, links: &[DataLink]) {
        let Some(backup) = self.reported_snapshots_mut(reported) else { return };
        let links = links.iter().take(DATA_LINKS_MAX);
        backup.links = links.map(|link| DataLink::new(&link.path, &link.target)).collect();
    }

    /// `order` is carried out.
    fn backup_mut(
        &mut self,
        entry: &Entry<'_>,
        reported: ReportedInstance<'_>,
        order: Option<WallTime>,
    ) -> Option<&mut BackupStatus> {
        let tried_at = self.has(Feature::BackupAttempts).then_some(entry.now);
        let backup = self.reported_snapshots_mut(reported)?;
        backup.tried_at = tried_at;
        if backup.ordered_at == order {
            backup.ordered_at = None;
        }
        Some(backup)
    }
}

/// Checks that a server could write a snapshot now.
fn check_database(database: &Database<'_>) -> Result<(), Rejection> {
    let name = database.name();
    if database.workload.stopped {
        return Err(crate::ledger::databases::roles::is_stopped(name));
    }
    let no_primary = || reject(RejectionReason::NotWanted, rejections::NO_PRIMARY.with(&[&name]));
    database.backup_server().map(drop).ok_or_else(no_primary)
}
