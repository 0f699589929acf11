//! What is known about the data of instances: snapshots, where the newest data is, and what was left behind.

use super::{ApiView, timestamp};
use cluster_core::{
    ledger::{LeftData, Slot, Snapshot, Workload},
    recovery::waits_for_data::why_it_waits,
    text::{Text, catalogue::status},
};
use holdfast_language::facts;
use holdfast_proto::v1;

impl ApiView<'_> {
    /// Adds to an instance what is known about its data.
    pub(super) fn with_data(
        &self,
        shown: v1::Instance,
        workload: &Workload,
        slot: Option<&Slot>,
    ) -> v1::Instance {
        let Some(slot) = slot else { return shown };
        let shown = v1::Instance {
            restore_failed: slot.restore_failed,
            awaits_restore: slot.restoring.is_some(),
            ..shown
        };
        let (name, index) = (&workload.spec.name, shown.index);
        let newest_data = slot.data.as_ref().filter(|newest| !newest.saved).map(|newest| {
            let waits = why_it_waits(self.ledger, workload, slot);
            v1::NewestData {
                node: self.name(newest.node),
                path: newest.path.clone(),
                until: newest.until.map(timestamp),
                waits_fact: waits.as_ref().and_then(facts::of),
                waits: waits.map(String::from),
            }
        });
        let left = slot.left.iter().map(|left| v1::LeftData {
            id: left.id(),
            node: left.node_name.clone(),
            path: left.path.clone(),
            from: left.from.map(timestamp),
            until: Some(timestamp(left.until)),
            backup: left.snapshot.as_ref().map(|snapshot| backup(name, index, snapshot)),
            error: left.error.clone().map(String::from),
            error_fact: left.error.as_ref().and_then(facts::of),
        });
        let left = left.collect();
        // The snapshots of a database are shown with its first server.
        let of_database = workload.roles.as_ref().filter(|_| workload.slots.keys().next() == Some(&index));
        let Some(status) = slot.backup.as_ref().or(of_database.map(|roles| &roles.backup)) else {
            return v1::Instance { newest_data, left, ..shown };
        };
        v1::Instance {
            backup: status.newest.as_ref().map(|newest| backup(name, index, newest)),
            backup_error: status.error.clone().map(String::from),
            backup_error_fact: status.error.as_ref().and_then(facts::of),
            backup_ordered_at: status.ordered_at.map(timestamp),
            newest_data,
            left,
            ..shown
        }
    }

    /// Reports what an instance lost by going on with an older snapshot, until a person discards that data.
    pub(super) fn left_data(&self) -> impl Iterator<Item = (v1::Health, Text)> {
        let slots = self.ledger.workloads.marked(cluster_core::ledger::Mark::Data);
        let left = slots.flat_map(|(name, workload)| {
            workload
                .slots
                .iter()
                .flat_map(move |(index, slot)| slot.left.iter().map(move |left| (name, *index, left)))
        });
        left.map(|(name, index, left)| (health(left), describe(name, index, left)))
    }
}

/// Until a snapshot has it, the loss of one more host would lose it for good.
const fn health(left: &LeftData) -> v1::Health {
    if left.snapshot.is_some() { v1::Health::Healthy } else { v1::Health::Degraded }
}

fn describe(name: &str, index: u32, left: &LeftData) -> Text {
    let at = if index == 0 { String::new() } else { format!(" --index {index}") };
    let (what, id) = (left.describe(), left.id());
    let saved = match (&left.snapshot, &left.error) {
        (Some(_), _) => Text::default(),
        (None, Some(why)) => status::LEFT_DATA_NOT_SAVED.with(&[&left.node_name, &why]),
        (None, None) => status::LEFT_DATA_UNSAVED_YET.with(&[&left.node_name]),
    };
    status::DATA_LEFT.with(&[&name, &what, &saved, &at, &id])
}

/// A snapshot of an instance's data.
#[must_use]
pub fn backup(workload: &str, index: u32, snapshot: &Snapshot) -> v1::Backup {
    v1::Backup {
        id: snapshot.id.clone(),
        workload: workload.to_owned(),
        taken_at: Some(timestamp(snapshot.taken_at)),
        size_bytes: snapshot.bytes,
        verified: snapshot.verified,
        index,
        node: snapshot.node.clone(),
        former_ids: Vec::new(),
    }
}
