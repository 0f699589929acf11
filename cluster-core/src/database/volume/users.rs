//! The other workloads that may use a volume's files: followers of its service, and projects that mount its directories.
//!
//! They are treated as the service is. Their guards hold the volume, and they don't run while it is unmounted or while
//! its files are copied for the last time. Otherwise they would read the host's older files, or their writes would be lost.

use super::Volume;
use crate::{
    database::Database,
    ids::NodeId,
    ledger::{Feature, Ledger, Placement, Workload, WorkloadSpec},
    recovery::relations::lead,
};
use std::collections::BTreeSet;

/// The volumes whose files a workload may use: those of its lenders, and those of the workloads on its host that it names
/// in `placement.with` or `after`.
fn usable_by<'l>(ledger: &'l Ledger, workload: &'l Workload) -> impl Iterator<Item = Volume<'l>> {
    let named = workload.spec.predecessors().filter(|_| ledger.has(Feature::Groups));
    let beside = named.filter(|name| ledger.keeps_together(workload, name));
    let lenders = workload.spec.lenders().iter().map(String::as_str);
    beside.chain(lenders).filter_map(|name| Volume::of_service(ledger, name))
}

/// The value of `Placement::used_volumes` for a new instance on this node.
pub(crate) fn mounted_for(ledger: &Ledger, workload: &Workload, node: NodeId) -> BTreeSet<String> {
    let mounted = usable_by(ledger, workload).filter(|volume| volume.is_mounted_on(node));
    mounted.map(|volume| volume.service_name.to_owned()).collect()
}

/// The services of the further volumes that this instance's guard holds. An update may have added a lender.
pub(crate) fn held_by<'l>(
    workload: &'l Workload,
    placement: &'l Placement,
) -> impl Iterator<Item = &'l String> {
    placement.used_volumes.iter().chain(workload.spec_of(placement).lenders())
}

/// The workload for whose volume a start must wait.
pub(crate) fn awaited_by<'l>(ledger: &'l Ledger, workload: &'l Workload) -> Option<&'l Workload> {
    let followed = lead(ledger, workload).and_then(|lead| lead.host);
    let own = || Some(Volume::of_service(ledger, &workload.spec.name)?.copies.primary()?.node);
    let host = followed.or_else(own)?;
    let is_awaited = |volume: &Volume<'_>| {
        let is_lent = workload.spec.lenders().iter().any(|lender| lender == volume.service_name);
        // A follower that is being adopted on another host has never had these files.
        let belongs_here = followed.is_some() || volume.has_primary_on(host);
        let is_needed = is_lent || (belongs_here && volume.is_served());
        let is_restored = volume.service_slot().is_some_and(|slot| slot.restoring.is_some());
        volume.is_in_last_pass_on(host)
            || (is_lent && is_restored)
            || (is_needed && !volume.is_mounted_on(host))
    };
    usable_by(ledger, workload).find(is_awaited)?.service()
}

/// Whether the instance must stop for a volume that it uses.
pub(crate) fn must_stop(ledger: &Ledger, workload: &Workload, placement: &Placement) -> bool {
    let stays = |name: &String| match Volume::of_service(ledger, name) {
        Some(volume) => volume.stays_mounted_for(placement) && !volume.is_in_last_pass_on(placement.node),
        // A project that is started without its lender fails, and says what it lacks.
        None => !placement.used_volumes.contains(name),
    };
    !held_by(workload, placement).all(stays)
        || usable_by(ledger, workload).any(|volume| volume.is_in_last_pass_on(placement.node))
}

impl Volume<'_> {
    /// Whether the service is stopped so that directories can be copied into the volume, or out of it.
    fn is_in_last_pass_on(&self, node: NodeId) -> bool {
        let Some((service, report)) = self.service().zip(self.report_of(node)) else { return false };
        report.is_copied
            && self.has_primary_on(node)
            && (report.mount != self.wanted_mount() || self.changes_directories())
            && service.placed().all(|placement| placement.evicted.is_some())
    }

    /// A project that mounts directories of this volume, and may run.
    pub(crate) fn active_borrower(&self) -> Option<&str> {
        let borrows = |spec: &WorkloadSpec| spec.lenders().iter().any(|lender| lender == self.service_name);
        let ledger = self.copies.ledger;
        let copies = Database::all(ledger).filter_map(|copies| copies.volume());
        let mut services = copies.filter_map(|volume| ledger.workloads.get(volume.service_name));
        let active = services.find(|other| {
            (other.desired() > 0 && borrows(&other.spec))
                || other.placed().any(|placed| borrows(other.spec_of(placed)))
        });
        active.map(|other| other.spec.name.as_str())
    }

    /// Whether an instance of another workload may still use the files on this node.
    pub(super) fn has_users_on(&self, node: NodeId) -> bool {
        let ledger = self.copies.ledger;
        ledger.placements_on(node).any(|(name, _, placement)| {
            ledger.workloads.get(name).is_some_and(|workload| {
                held_by(workload, placement).any(|held| held == self.service_name)
                    || usable_by(ledger, workload).any(|volume| volume.service_name == self.service_name)
            })
        })
    }
}
