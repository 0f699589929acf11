//! Adds and retires copies of a volume, and records which ones are damaged. In force from feature level 5 on.

use super::{encoding::listed_name, roles::Integrity, state::Verification};
use crate::{
    database::Database,
    ids::{CopyId, NodeId},
    ledger::{
        EventType, Feature, Ledger, Reply, ServerReport,
        apply::{Entry, Outcome},
        databases::roles::stale,
        instances::apply::ReportedInstance,
    },
    text::catalogue::volumes,
};
use std::collections::BTreeMap;

impl Ledger {
    pub(in crate::ledger) fn copy_added(&mut self, entry: &Entry<'_>, servers: &str) -> Outcome {
        let volume = Database::named(self, servers).and_then(|copies| copies.volume());
        let volume =
            volume.filter(|volume| volume.may_add_copy()).ok_or_else(|| stale("the further copy"))?;
        let summary = volumes::COPY_ADDED.with(&[&volume.service_name]);
        let workload = self.workload_mut(servers)?;
        let index = workload.gaps.pop_first().unwrap_or(workload.spec.replicas);
        workload.spec.replicas += 1;
        workload.roles.get_or_insert_default().volume.extra_slot = Some(index);
        self.fit_slots(entry, servers);
        self.event(entry, EventType::RoleChanged, servers, summary, &[]);
        Ok(Reply::Done)
    }

    pub(in crate::ledger) fn copy_retired(
        &mut self,
        entry: &Entry<'_>,
        servers: &str,
        index: u32,
    ) -> Outcome {
        let volume = Database::named(self, servers).and_then(|copies| copies.volume());
        let volume =
            volume.filter(|volume| volume.may_retire(index)).ok_or_else(|| stale("the retirement"))?;
        let host = self.slot(servers, index).and_then(|slot| slot.pinned);
        let summary =
            host.map(|host| volumes::COPY_RETIRED.with(&[&volume.service_name, &self.node_name(host)]));
        let workload = self.workload_mut(servers)?;
        workload.spec.replicas -= 1;
        workload.gaps.insert(index);
        workload.roles.get_or_insert_default().volume.extra_slot = None;
        self.fit_slots(entry, servers);
        if let Some(summary) = summary {
            self.event(entry, EventType::RoleChanged, servers, summary, &[]);
        }
        Ok(Reply::Done)
    }

    /// Must be called while the placement still has the server's previous report.
    pub(in crate::ledger) fn note_report_of_copy(
        &mut self,
        entry: &Entry<'_>,
        reported: ReportedInstance<'_>,
        report: &ServerReport,
    ) {
        let (servers, node) = (reported.workload, reported.node);
        let Some((new, copies)) = report.volume.as_ref().zip(Database::named(self, servers)) else { return };
        if !self.has(Feature::DamagedCopies) {
            return;
        }
        let old = copies.server(node).and_then(|server| server.placement.server.as_ref()?.volume.as_ref());
        let is_primary = copies.roles.primary.as_ref().is_some_and(|primary| primary.node == node);
        let is_newly_corrupt = new.is_corrupt && old.is_none_or(|old| !old.is_corrupt);
        let finished = new.verification.as_ref().filter(|verification| {
            let is_new = old.is_none_or(|old| old.verification.as_ref() != Some(verification));
            is_primary
                && is_new
                && verification.percent == 100
                && verification.order == copies.roles.verification
        });
        let images: BTreeMap<NodeId, Option<CopyId>> =
            copies.nodes().map(|node| (node, copies.reported_copy(node))).collect();
        let Some(roles) = self.roles_mut(servers) else { return };
        if is_primary {
            roles.volume.usage = new.usage.or(roles.volume.usage);
            roles
                .volume
                .remount
                .take_if(|remount| new.usage.is_some_and(|usage| usage.size_bytes >= remount.size_bytes));
        }
        let integrity = &mut roles.volume.integrity;
        let before = integrity.damaged.clone();
        if let Some(verification) = finished {
            integrity.note_comparison(entry, verification, &images);
        }
        let is_replaced = |of: NodeId, copy: Option<CopyId>| {
            of == node && report.copy.zip(copy).is_some_and(|(now, then)| now != then)
        };
        integrity.damaged.retain(|of, copy| images.contains_key(of) && !is_replaced(*of, *copy));
        if is_newly_corrupt {
            // The server has closed its image by now, so this report may name no copy.
            integrity.damaged.insert(node, report.copy.or(images.get(&node).copied().flatten()));
            integrity.is_due = true;
        }
        if integrity.damaged.is_empty() && integrity.undecided_blocks == 0 {
            integrity.files.clear();
        }
        let found: Vec<NodeId> =
            integrity.damaged.keys().copied().filter(|of| !before.contains_key(of)).collect();
        for node in found {
            let (service, host) = (listed_name(servers), self.node_name(node));
            let summary = volumes::DAMAGE_FOUND.with(&[&service, &host]);
            self.event(entry, EventType::RoleChanged, servers, summary, &[("node", host)]);
        }
    }
}

impl Integrity {
    fn note_comparison(
        &mut self,
        entry: &Entry<'_>,
        verification: &Verification,
        images: &BTreeMap<NodeId, Option<CopyId>>,
    ) {
        let Some(most) = verification.differing_blocks.values().max() else {
            // No standby has stayed connected, so nothing was compared.
            return;
        };
        self.compared_at = Some(entry.now);
        self.is_due = false;
        let Some(findings) = &verification.findings else {
            self.undecided_blocks = *most;
            return;
        };
        self.undecided_blocks = findings.undecided_blocks;
        self.files.clone_from(&findings.files);
        for (node, blocks) in &findings.damaged_blocks {
            if *blocks > 0 {
                self.damaged.insert(*node, images.get(node).copied().flatten());
            } else if findings.undecided_blocks == 0 {
                self.damaged.remove(node);
            }
        }
    }
}
