//! Ties the roles of a volume's servers to the service that uses the volume (`docs/internals/adr/0021-volumes.md`).
//!
//! `origin` says which data a new volume begins with, `service` where and when the service runs, `orders` what the servers
//! need to know beside their duty, `replacement` how a copy leaves its host, `damage` what follows from a damaged copy,
//! `directories` how `data.also` changes, `size` how large the volume is, `users` which other workloads use its files,
//! `usable` what a copy is worth that is behind, and `troubles` what people are told.

mod damage;
mod directories;
pub mod orders;
pub mod origin;
mod replacement;
pub mod service;
mod size;
#[cfg(test)]
mod tests;
mod troubles;
mod usable;
pub(crate) mod users;

use super::{
    Database,
    steps::{Step, now},
};
use crate::{
    ids::NodeId,
    ledger::{
        Feature, Ledger, Lineage, MountState, ProgramId, ServerSpec, Slot, VolumeReport, VolumeSpec,
        Workload, volume_name,
    },
};

#[derive(Clone, Copy, Debug)]
pub struct Volume<'l> {
    /// The servers with their roles.
    pub copies: Database<'l>,
    pub spec: &'l VolumeSpec,
    pub service_name: &'l str,
}

impl<'l> Database<'l> {
    /// `None` for PostgreSQL.
    #[must_use]
    pub fn volume(&self) -> Option<Volume<'l>> {
        let ServerSpec::Volume(servers) = self.kind else { return None };
        Some(Volume { copies: *self, spec: &servers.volume, service_name: self.listed_name() })
    }
}

impl<'l> Volume<'l> {
    /// A service that no longer has `copies` keeps its volume until the directory is given back.
    #[must_use]
    pub fn of_service(ledger: &'l Ledger, name: &str) -> Option<Self> {
        Database::named(ledger, &volume_name(name)).filter(|copies| !copies.workload.deleted)?.volume()
    }

    pub fn all(ledger: &'l Ledger) -> impl Iterator<Item = Self> {
        Database::all(ledger).filter(|copies| !copies.workload.deleted).filter_map(|copies| copies.volume())
    }

    /// `None` while the volume is being removed.
    #[must_use]
    pub fn service(&self) -> Option<&'l Workload> {
        self.copies.ledger.workloads.get(self.service_name).filter(|_| !self.copies.workload.deleted)
    }

    /// False while the directory is being given back, or the volume removed.
    #[must_use]
    pub fn is_wanted(&self) -> bool {
        self.service().is_some_and(|service| service.spec.storage.has_volume())
    }

    /// What the primary has to report before the service may start.
    fn wanted_mount(&self) -> MountState {
        if self.is_wanted() { MountState::Mounted } else { MountState::GivenBack }
    }

    fn service_slot(&self) -> Option<&'l Slot> {
        self.service()?.slots.get(&0)
    }

    /// Whether the ledger has recorded that the images have the service's data.
    #[must_use]
    pub const fn is_adopted(&self) -> bool {
        self.copies.roles.system.is_some()
    }

    /// Whether the service has run on the volume. From then on, only an order restores a snapshot into it.
    #[must_use]
    pub fn has_served(&self) -> bool {
        if self.copies.ledger.has(Feature::ServedVolumes) {
            self.copies.roles.volume.has_served
        } else {
            self.shows_use()
        }
    }

    /// What a ledger below level 6 knows of that: an instance has started, or has tried to write a snapshot.
    pub(crate) fn shows_use(&self) -> bool {
        let has_run = |slot: &Slot| {
            slot.placement.as_ref().is_some_and(|placement| placement.started_at.is_some())
                || slot.backup.as_ref().is_some_and(|backup| backup.tried_at.is_some())
        };
        // The slot has `data` as long as the service runs with its plain directory.
        self.is_adopted() && self.service_slot().is_some_and(|slot| slot.data.is_none() && has_run(slot))
    }

    #[must_use]
    pub fn report_of(&self, node: NodeId) -> Option<&'l VolumeReport> {
        self.copies.server(node)?.report()?.volume.as_ref()
    }

    #[must_use]
    pub fn report_of_primary(&self) -> Option<&'l VolumeReport> {
        self.report_of(self.copies.primary()?.node)
    }

    #[must_use]
    pub fn has_primary_on(&self, node: NodeId) -> bool {
        self.copies.primary().is_some_and(|primary| primary.node == node)
    }

    /// What hosts record about it. `None` before its first primary.
    #[must_use]
    pub fn lineage(&self) -> Option<Lineage> {
        let (roles, ledger) = (self.copies.roles, self.copies.ledger);
        let primary = roles.primary.as_ref()?;
        Some(Lineage {
            system: roles.system?,
            service: self.service_name.to_owned(),
            path: self.spec.path.clone(),
            generation: primary.generation,
            primary: primary.leading.as_ref().map(|_| ledger.node_name(primary.node)),
            hosts: self.copies.nodes().map(|node| ledger.node_name(node)).collect(),
            program: self.service().and_then(|service| ProgramId::of(&service.spec)),
            end: None,
            also: self.spec.also.clone(),
        })
    }

    /// The changes that only a volume has.
    pub(super) fn steps(&self) -> Vec<Step> {
        let changes = self.end_of_search().into_iter().chain(self.replacement());
        changes.map(now).chain(self.routine_comparison()).chain(self.remount()).collect()
    }

    /// Whether only the last pass of an adoption or a give-back is left.
    #[must_use]
    pub fn is_copied(&self) -> bool {
        self.report_of_primary().is_some_and(|report| report.is_copied)
    }
}

/// The node on which a service runs or last ran. Before an adoption, its data is there.
#[must_use]
pub fn last_node_of(service: &Workload) -> Option<NodeId> {
    let slot = service.slots.get(&0).filter(|_| service.newer_images.is_empty())?;
    let newest = slot.data.as_ref().map(|newest| newest.node);
    let placed = slot.placement.as_ref().map(|placement| placement.node);
    // An instance that is placed may not have restored its data yet.
    newest.or(placed).or(service.directory.as_ref().and_then(|home| home.node)).or(slot.home)
}
