//! Creates, changes and removes the workload of a volume's servers together with its service.

use super::{
    encoding::{service_of_volume, volume_name},
    inventory::VolumeEnd,
    state::{VOLUME_PORT, VolumeSpec},
};
use crate::{
    database::volume::{Volume, last_node_of},
    ids::NodeId,
    ledger::{
        Confirming, Feature, Kind, Ledger, NewestData, RejectionReason, Restoring, ServerSpec, Storage,
        Workload, WorkloadSpec,
        apply::{Entry, reject},
        validate::{Checked, ensure},
    },
    text::catalogue::volumes,
};

/// A primary stops only after its service, which has its own time-out.
const SERVER_STOP_TIMEOUT_MS: u64 = 3_600_000;
/// The rest is a margin for the file system's own structures.
const RESTORE_FILLS_PERCENT: u32 = 90;

impl Ledger {
    /// Adapts the volume to a new specification of its service.
    pub(in crate::ledger) fn fit_volume(&mut self, entry: &Entry<'_>, name: &str) {
        let Some(service) = self.workloads.get(name) else { return };
        if let Some(volume) = service.spec.storage.volume() {
            let mut servers = self.spec_of_servers(service, volume);
            let present = Volume::of_service(self, name).filter(|known| known.spec.copies == volume.copies);
            if present.is_some_and(|known| known.copies.roles.volume.extra_slot.is_some()) {
                servers.replicas += 1;
            } else if let Some(roles) = self.roles_mut(&servers.name) {
                roles.volume.extra_slot = None;
            }
            self.apply_spec(entry, &servers);
        } else if Volume::of_service(self, name).is_some_and(|volume| !volume.is_adopted()) {
            self.remove_volume(entry, name);
        }
    }

    fn spec_of_servers(&self, service: &Workload, volume: &VolumeSpec) -> WorkloadSpec {
        let name = &service.spec.name;
        let from = match Volume::of_service(self, name) {
            Some(known) if known.copies.roles.primary.is_some() => known.copies.spec.from.map(str::to_owned),
            _ => last_node_of(service).map(|node| self.node_name(node)).or_else(|| volume.from.clone()),
        };
        let mut spec = WorkloadSpec::new(&volume_name(name), Kind::Replicas, &[]);
        spec.replicas = volume.copies;
        spec.priority = service.spec.priority;
        // From level 5 on, a server stays on an excluded host until its copy is replaced. New servers follow the service.
        if !self.has(Feature::ReplacedCopies) {
            spec.placement.require.clone_from(&service.spec.placement.require);
        }
        spec.placement.spread = service.spec.placement.spread;
        spec.ports.insert(VOLUME_PORT.to_owned(), volume.port);
        spec.recovery.stop_timeout_ms = SERVER_STOP_TIMEOUT_MS;
        spec.update.rollback = false;
        spec.storage = Storage::Servers(ServerSpec::of_volume(volume.clone(), from));
        spec
    }

    /// Once a volume has served, the newest data of its service is in no directory any more.
    pub(in crate::ledger) fn note_data_in_volume(&mut self, servers: &str) {
        let service =
            service_of_volume(servers).filter(|service| Volume::of_service(self, service).is_some());
        if let Some(service) = service.and_then(|service| self.workloads.get_mut(service)) {
            service.directory = None;
            service.newer_images.clear();
            service.slots.get_mut(&0).into_iter().for_each(|slot| slot.data = None);
        }
    }

    /// Called for each placement. A service without `copies` writes to a plain directory from now on, so its images are
    /// outdated.
    pub(in crate::ledger) fn note_start_with_volume(&mut self, entry: &Entry<'_>, name: &str, node: NodeId) {
        if Volume::of_service(self, name).is_none() {
            return;
        }
        let spec = &self.workloads[name].spec;
        let is_given_back = !spec.storage.has_volume();
        let imports_data = spec.driver.capabilities().imports_data;
        let backed_up_path = spec.storage.snapshots().map(|data| data.path.clone());
        if let Some(roles) = self.roles_mut(&volume_name(name)) {
            // With snapshots, this start may still have to restore one.
            roles.is_unproven &= backed_up_path.is_some();
            roles.volume.importing_host = None;
            roles.volume.starts_at_source &= imports_data;
        }
        let node_name = self.node_name(node);
        let Some(slot) = self.slot_mut(name, 0) else { return };
        // The time for which it has waited for its volume must not fail an update.
        slot.ordered_at = entry.now;
        if is_given_back && let Some(placement) = &mut slot.placement {
            placement.restore.get_or_insert(Restoring::Keep);
            slot.data = backed_up_path.map(|path| NewestData {
                node,
                node_name: node_name.clone(),
                path,
                generation: placement.generation,
                until: None,
                saved: false,
                before: None,
                empty_since: None,
            });
            self.end_volume(name, VolumeEnd::GivenBack { host: node_name });
            self.keep_at_directory(name);
            self.remove_volume(entry, name);
        }
    }

    /// Called when an instance of the service runs.
    pub(in crate::ledger) fn note_volume_in_use(&mut self, service: &str) {
        let is_first_use = |volume: Volume<'_>| volume.is_adopted() && !volume.copies.roles.volume.has_served;
        if self.has(Feature::ServedVolumes)
            && Volume::of_service(self, service).is_some_and(is_first_use)
            && let Some(roles) = self.roles_mut(&volume_name(service))
        {
            roles.volume.has_served = true;
        }
    }

    /// Called when the ledger begins to record which volumes have served.
    pub(in crate::ledger) fn adopt_served_volumes(&mut self) {
        let served = Volume::all(self).filter(Volume::shows_use).map(|volume| volume.service_name.to_owned());
        for service in served.collect::<Vec<_>>() {
            self.note_volume_in_use(&service);
        }
    }

    /// A project reports its services only after it has copied its files in.
    pub(in crate::ledger) fn note_files_in_volume(&mut self, project: &str) {
        let servers = volume_name(project);
        let was_importing = Volume::of_service(self, project)
            .is_some_and(|volume| volume.copies.roles.volume.starts_at_source);
        if was_importing && let Some(roles) = self.roles_mut(&servers) {
            roles.volume.starts_at_source = false;
        }
    }

    /// Called when a deleted service has stopped. If it is applied again, it continues with its images.
    pub(in crate::ledger) fn retire_volume(&mut self, entry: &Entry<'_>, service: &str) {
        if Volume::of_service(self, service).is_some() {
            self.retire_copies(&volume_name(service));
            self.remove_volume(entry, service);
        }
    }

    fn remove_volume(&mut self, entry: &Entry<'_>, service: &str) {
        let name = volume_name(service);
        if let Some(roles) = self.roles_mut(&name) {
            // All servers stop at the same time, so the primary's last flush can't wait for a standby.
            roles.confirming = Confirming::Nobody;
            roles.round += 1;
        }
        self.mark_deleted(entry, &name);
        self.remove_free_slots(entry, &name);
    }

    /// A restore keeps the replaced files, so the volume needs room for both.
    pub(in crate::ledger) fn check_room_for_restore(&self, name: &str) -> Checked {
        let Some(volume) = Volume::of_service(self, name) else { return Ok(()) };
        let Some(usage) = volume.report_of_primary().and_then(|report| report.usage) else { return Ok(()) };
        let needed = self
            .slot(name, 0)
            .and_then(|slot| slot.backup.as_ref()?.newest.as_ref())
            .map_or(0, |newest| newest.bytes);
        let free =
            usage.size_bytes / 100 * u64::from(RESTORE_FILLS_PERCENT.saturating_sub(usage.used_percent));
        if needed > free && volume.grows_on_request() {
            return volume.host_without_room_for(needed).map_or(Ok(()), |host| {
                Err(reject(
                    RejectionReason::Invalid,
                    volumes::CANNOT_GROW_FOR_RESTORE.with(&[&name, &self.node_name(host)]),
                ))
            });
        }
        ensure(needed <= free, || volumes::NO_ROOM_FOR_RESTORE.with(&[&name]))
    }

    /// Refuses an order that would take a volume away from its service.
    pub(in crate::ledger) fn check_not_volume(&self, name: &str) -> Checked {
        match service_of_volume(name).filter(|_| self.workloads.contains_key(name)) {
            Some(service) => {
                Err(reject(RejectionReason::Invalid, volumes::FOLLOWS_SERVICE.with(&[&name, &service])))
            }
            None => Ok(()),
        }
    }
}
