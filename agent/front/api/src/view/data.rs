//! What is known about the data of instances: snapshots, where the newest data is, and what was left behind.

use super::{ApiView, timestamp};
use cluster_core::{
    ledger::{DataLink, LeftData, Slot, Snapshot, Workload},
    recovery::waits_for_data::why_it_waits,
};
use holdfast_proto::v1;
use std::collections::BTreeSet;

impl ApiView<'_> {
    /// Adds to an instance what is known about its data.
    pub(super) fn with_data(
        &self,
        shown: v1::Instance,
        workload: &Workload,
        slot: Option<&Slot>,
    ) -> v1::Instance {
        let Some(slot) = slot else { return shown };
        let (name, index) = (&workload.spec.name, shown.index);
        let newest_data = slot.data.as_ref().filter(|newest| !newest.saved).map(|newest| v1::NewestData {
            node: self.name(newest.node),
            path: newest.path.clone(),
            until: newest.until.map(timestamp),
            waits: why_it_waits(self.ledger, workload, slot),
        });
        let left = slot.left.iter().map(|left| v1::LeftData {
            id: left.id(),
            node: left.node_name.clone(),
            path: left.path.clone(),
            from: left.from.map(timestamp),
            until: Some(timestamp(left.until)),
            backup: left.snapshot.as_ref().map(|snapshot| backup(name, index, snapshot)),
            error: left.error.clone(),
        });
        let left = left.collect();
        // The snapshots of a database are shown with its first server.
        let of_database = workload.roles.as_ref().filter(|_| workload.slots.keys().next() == Some(&index));
        let Some(status) = slot.backup.as_ref().or(of_database.map(|roles| &roles.backup)) else {
            return v1::Instance { newest_data, left, ..shown };
        };
        v1::Instance {
            backup: status.newest.as_ref().map(|newest| backup(name, index, newest)),
            backup_error: status.error.clone(),
            backup_ordered_at: status.ordered_at.map(timestamp),
            newest_data,
            left,
            ..shown
        }
    }

    /// Warns of data behind symbolic links. A link may be intended, so these warnings don't change the health.
    pub(super) fn link_warnings(&self) -> BTreeSet<String> {
        let mut warnings = BTreeSet::new();
        let workloads = self.ledger.workloads.marked(cluster_core::ledger::Mark::Data);
        for (name, workload) in workloads.filter(|(_, workload)| workload.spec.data.is_some()) {
            let backups = workload.slots.values().filter_map(|slot| slot.backup.as_ref());
            for DataLink { path, target } in backups.flat_map(|backup| &backup.links) {
                warnings.insert(format!(
                    "Some data of {name} isn't backed up and doesn't move with it: {path} is a symbolic link to {target}; \
                     replace the link with the data, or with a bind mount."
                ));
            }
        }
        warnings
    }

    /// Reports what an instance lost by going on with an older snapshot, until a person discards that data.
    pub(super) fn left_data(&self) -> impl Iterator<Item = (v1::Health, String)> {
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

fn describe(name: &str, index: u32, left: &LeftData) -> String {
    let at = if index == 0 { String::new() } else { format!(" --index {index}") };
    let (what, id) = (left.describe(), left.id());
    let saved = match (&left.snapshot, &left.error) {
        (Some(_), _) => String::new(),
        (None, Some(why)) => format!(" {} can't save them: {why}.", left.node_name),
        (None, None) => format!(" {} saves them as soon as its agent runs.", left.node_name),
    };
    format!(
        "{name} went on with older data: {what}.{saved} `holdfast backup restore {name}{at} --snapshot {id}` brings them \
         back, in the place of what was written since; `holdfast backup discard {name} {id}` gives them up."
    )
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
    }
}
