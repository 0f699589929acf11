//! Stops, starts, restarts and deletes workloads, and checks what is applied. versions.rs replaces their
//! specifications, instances/slots.rs has their slots, and instances/placement.rs places their instances.

use super::{
    index::Mark,
    spec::{Kind, Secret, WorkloadSpec},
    state::{InstanceState, Pause, Slot, Workload},
};
use crate::{
    ids::FailureId,
    ledger::{
        CheckSpec, FailureState, Feature, FileSpec, Ledger, Rejection, RejectionReason, Reply, ServerSpec,
        Storage,
        apply::{Entry, Outcome, reject},
        validate, volume_name,
    },
    limits::{PAUSES_MAX, SLOTS_MAX, SPECS_BYTES, WORKLOADS_MAX},
    text::catalogue::{events, records, rejections},
    time::WallTime,
};
use std::collections::BTreeSet;

impl Ledger {
    /// Applies all specifications or none: each is checked before the first is applied. A stopped workload stays
    /// stopped.
    pub(in crate::ledger) fn workloads_applied(
        &mut self,
        entry: &Entry<'_>,
        specs: &[WorkloadSpec],
        if_version: Option<u64>,
    ) -> Outcome {
        self.check_no_restore()?;
        self.check_specs(specs)?;
        self.check_version(specs, if_version)?;
        let versions = specs.iter().map(|spec| (spec.name.clone(), self.apply_spec(entry, spec))).collect();
        Ok(Reply::Versions(versions))
    }

    fn check_specs(&self, specs: &[WorkloadSpec]) -> Result<(), Rejection> {
        let mut names = BTreeSet::new();
        let lease_ms = self.lease_for_specs_ms();
        for spec in specs {
            validate::spec(spec, lease_ms, self.level, |ms| self.span(ms))?;
            let name = &spec.name;
            if !names.insert(name) {
                return Err(reject(RejectionReason::Invalid, rejections::WORKLOAD_TWICE.with(&[&name])));
            }
            self.check_database(spec)?;
            self.check_volume(spec)?;
            let Some(known) = self.workloads.get(name) else { continue };
            if known.spec.kind != spec.kind {
                let message = rejections::KIND_CHANGED.with(&[&name]);
                return Err(reject(RejectionReason::KindChange, message));
            }
        }
        self.check_addresses(specs)?;
        self.check_relations(specs)?;
        self.check_shared_files(specs)?;
        let new = names.iter().filter(|name| !self.workloads.contains_key(name)).count();
        let adds_volume = |spec: &&WorkloadSpec| {
            spec.storage.has_volume() && !self.workloads.contains_key(&volume_name(&spec.name))
        };
        if self.workloads.len() + new + specs.iter().filter(adds_volume).count() > WORKLOADS_MAX {
            return Err(reject(
                RejectionReason::TooManyWorkloads,
                rejections::TOO_MANY_WORKLOADS.with(&[&WORKLOADS_MAX]),
            ));
        }
        let replaced: usize = names.iter().map(|name| self.workloads.sizes_of(name).slots).sum();
        let kept = self.workloads.sizes().slots - replaced;
        let asked: usize = specs.iter().map(|spec| self.slots_with(spec)).sum();
        if kept + asked > SLOTS_MAX {
            return Err(reject(
                RejectionReason::TooManyInstances,
                rejections::TOO_MANY_INSTANCES.with(&[&SLOTS_MAX]),
            ));
        }
        if self.has(Feature::SpecSizeLimit) { self.check_specs_bytes(specs) } else { Ok(()) }
    }

    /// Checks that the specifications of all workloads together stay within `SPECS_BYTES`. `apply` checks this from
    /// feature level 2 on, so the leader also checks it before it writes. If they are larger already, they may be
    /// changed but not grow.
    ///
    /// # Errors
    /// They would grow beyond the limit.
    pub fn check_specs_bytes(&self, specs: &[WorkloadSpec]) -> Result<(), Rejection> {
        let before = self.workloads.sizes().spec_bytes;
        let replaced: usize = specs.iter().map(|spec| self.workloads.sizes_of(&spec.name).spec_bytes).sum();
        // A name that is given twice is rejected elsewhere. It must not cause an overflow here.
        let after = before.saturating_sub(replaced) + specs.iter().map(WorkloadSpec::bytes).sum::<usize>();
        if after <= SPECS_BYTES || after <= before {
            return Ok(());
        }
        let message = rejections::WORKLOADS_TOO_LARGE.with(&[&after, &SPECS_BYTES]);
        Err(reject(RejectionReason::WorkloadsTooLarge, message))
    }

    /// Number of slots that the workload would have, including surplus ones that are still in use.
    fn slots_with(&self, spec: &WorkloadSpec) -> usize {
        let known = self.workloads.get(&spec.name).map_or(0, |workload| workload.slots.len());
        let wanted = if spec.kind == Kind::Daemon { self.nodes.len() } else { spec.replicas as usize };
        known.max(wanted)
    }

    fn check_version(&self, specs: &[WorkloadSpec], if_version: Option<u64>) -> Result<(), Rejection> {
        let Some(wanted) = if_version else { return Ok(()) };
        let [spec] = specs else {
            let message = rejections::VERSION_OF_SEVERAL.text();
            return Err(reject(RejectionReason::Invalid, message));
        };
        let known = self.workloads.get(&spec.name).filter(|workload| !workload.deleted);
        let current = known.map_or(0, |workload| workload.version);
        if current == wanted {
            return Ok(());
        }
        let name = &spec.name;
        let message = rejections::VERSION_MISMATCH.with(&[&name, &current, &wanted]);
        Err(reject(RejectionReason::VersionMismatch, message))
    }

    /// Retries the unrecoverable instances of a workload, because an operator changed its specification or asks for a
    /// start. The number of moves starts at zero. The failure stays the same, and ends when the instance runs.
    ///
    /// From feature level 4 on, the moves are also forgotten while a try is under way. If that try fails for the old
    /// cause, the corrected workload would otherwise wait for the whole pause that the earlier tries have built up.
    pub(in crate::ledger) fn retry_unrecoverable(&mut self, name: &str) {
        let slots = self.workloads.get(name).into_iter().flat_map(|workload| &workload.slots);
        let failed: Vec<(u32, FailureId)> = slots
            .filter(|(_, slot)| !slot.run.has_failed)
            .filter_map(|(index, slot)| Some((*index, slot.failure?)))
            .collect();
        for (index, id) in failed {
            let is_unrecoverable =
                self.failures.get(&id).is_some_and(|failure| failure.state == FailureState::Unrecoverable);
            if is_unrecoverable && let Some(failure) = self.failures.get_mut(&id) {
                failure.state = FailureState::Open;
            }
            if (is_unrecoverable || self.has(Feature::RetryReset))
                && let Some(slot) = self.slot_mut(name, index)
            {
                slot.forget_moves();
            }
        }
    }

    /// Retries all unrecoverable instances at once: a node that joined, returned or was undrained may be able to run
    /// them. The node that an instance failed on last is still avoided.
    pub(in crate::ledger) fn retry_all_unrecoverable(&mut self) {
        if !self.has(Feature::RetryOnOtherNodes) {
            return;
        }
        let is_unrecoverable = |slot: &Slot| {
            let failure = slot.failure.and_then(|id| self.failures.get(&id));
            let is_given_up = failure.is_some_and(|f| f.state == FailureState::Unrecoverable);
            slot.placement.is_none() && is_given_up && !slot.run.has_failed
        };
        let unsettled = self.workloads.marked(Mark::Unsettled).filter(|(_, workload)| workload.desired() > 0);
        let unrecoverable: Vec<(String, u32)> = unsettled
            .flat_map(|(name, workload)| workload.slots.iter().map(move |(index, slot)| (name, *index, slot)))
            .filter(|(_, _, slot)| is_unrecoverable(slot))
            .map(|(name, index, _)| (name.to_owned(), index))
            .collect();
        for (name, index) in unrecoverable {
            let Some(slot) = self.workloads.get_mut(&name).and_then(|w| w.slots.get_mut(&index)) else {
                continue;
            };
            (slot.moves, slot.last) = (0, InstanceState::Pending);
            if let Some(failure) = slot.failure.and_then(|id| self.failures.get_mut(&id)) {
                failure.state = FailureState::Open;
            }
        }
    }

    /// Starts what should run but doesn't, because an operator asks for it: unrecoverable instances are retried, and
    /// those that wait for a restart on their node are started now.
    fn start_failed(&mut self, entry: &Entry<'_>, name: &str) {
        if self.has(Feature::JobAttempts) {
            let slots =
                self.workloads.get_mut(name).into_iter().flat_map(|workload| workload.slots.values_mut());
            slots.for_each(|slot| slot.start_run_again(entry.now));
        }
        self.retry_unrecoverable(name);
        let Some(workload) = self.workloads.get_mut(name) else { return };
        let is_outdated = |slot: &Slot| slot.placement.as_ref().is_some_and(|p| workload.is_outdated(p));
        let outdated: BTreeSet<u32> =
            workload.slots.iter().filter(|(_, slot)| is_outdated(slot)).map(|(index, _)| *index).collect();
        for (index, slot) in &mut workload.slots {
            if core::mem::take(&mut slot.idle) {
                slot.last = InstanceState::Pending;
            }
            match &mut slot.placement {
                // A new version makes the node start the instance at once, without the back-off.
                Some(p)
                    if p.state == InstanceState::Failed
                        && p.evicted.is_none()
                        && (!outdated.contains(index) || p.halted_version.is_some()) =>
                {
                    if outdated.contains(index) {
                        // The present version may need other ports, so it is placed again.
                        p.evict(&records::RESTARTED_BY_OPERATOR.text());
                    } else {
                        p.version = entry.id;
                    }
                }
                Some(_) => continue,
                None => {}
            }
            slot.ordered_at = entry.now;
        }
    }

    /// The time of an order that makes instances start. For a while after it they are shown as starting, not as down.
    /// `None` at feature level 1.
    fn ordered_at(&self, entry: &Entry<'_>) -> Option<WallTime> {
        self.has(Feature::OrderTimes).then_some(entry.now)
    }

    pub(in crate::ledger) fn workload_mut(&mut self, name: &str) -> Result<&mut Workload, Rejection> {
        let known = self.workloads.get_mut(name).filter(|workload| !workload.deleted);
        known.ok_or_else(|| reject(RejectionReason::NotFound, rejections::NO_WORKLOAD.with(&[&name])))
    }

    pub(in crate::ledger) fn workload_stopped(&mut self, entry: &Entry<'_>, name: &str) -> Outcome {
        self.check_not_volume(name)?;
        self.exclude_from_cluster_start(name);
        self.stop_workload(entry, name)
    }

    /// Stops a workload. Its placements stay until their nodes confirm that the instances have ended.
    pub(in crate::ledger) fn stop_workload(&mut self, entry: &Entry<'_>, name: &str) -> Outcome {
        let ends = self.has(Feature::EvictionAtStop);
        let workload = self.workload_mut(name)?;
        if workload.stopped {
            return Ok(Reply::Done);
        }
        (workload.stopped, workload.overdue) = (true, None);
        workload.version = entry.id;
        if workload.pauses.len() >= PAUSES_MAX {
            workload.pauses.remove(0);
        }
        workload.pauses.push(Pause { from: entry.now, to: None });
        workload.end_instances(ends.then_some(&records::STOPPED_BY_OPERATOR.text()));
        self.evict_unwanted_away(name, &records::STOPPED_BY_OPERATOR.text());
        self.close_failures(entry, name, "stopped");
        self.operator_event(entry, name, events::WORKLOAD_STOPPED.with(&[&name]));
        Ok(Reply::Done)
    }

    pub(in crate::ledger) fn workload_started(&mut self, entry: &Entry<'_>, name: &str) -> Outcome {
        let (ordered_at, keeps_backup) = (self.ordered_at(entry), self.has(Feature::BackupAttempts));
        let workload = self.workload_mut(name)?;
        if !workload.stopped {
            workload.slots.values_mut().for_each(Slot::end_consent);
            if ordered_at.is_some() {
                self.start_failed(entry, name);
            }
            return Ok(Reply::Done);
        }
        workload.lift_stop(entry.now);
        workload.version = entry.id;
        if ordered_at.is_some() {
            workload.scheduled_through = entry.now;
            workload.update.iter_mut().for_each(|update| update.since = entry.now);
        }
        workload.start_instances(ordered_at, keeps_backup);
        self.operator_event(entry, name, events::WORKLOAD_STARTED.with(&[&name]));
        Ok(Reply::Done)
    }

    /// Restarts a workload. The leader replaces running instances one at a time; those that don't run are started at
    /// once.
    pub(in crate::ledger) fn workload_restarted(&mut self, entry: &Entry<'_>, name: &str) -> Outcome {
        self.check_no_maintenance(name)?;
        let (newest, counts_attempts) = (self.generation, self.has(Feature::JobAttempts));
        let workload = self.workload_mut(name)?;
        if workload.stopped {
            let message = rejections::RESTART_OF_STOPPED.with(&[&name]);
            return Err(reject(RejectionReason::NotWanted, message));
        }
        if counts_attempts && !workload.spec.is_service() {
            // Only `workload start` repeats a run that is over.
            if workload.slots.values().all(|slot| slot.idle || slot.run.has_failed) {
                return Ok(Reply::Done);
            }
            workload.slots.values_mut().for_each(|slot| slot.begin_run(entry.now));
        }
        workload.restart_through = newest;
        self.start_failed(entry, name);
        self.operator_event(entry, name, events::WORKLOAD_RESTARTED.with(&[&name]));
        Ok(Reply::Done)
    }

    pub(in crate::ledger) fn instance_restart_ordered(
        &mut self,
        entry: &Entry<'_>,
        name: &str,
        generation: crate::ids::Generation,
    ) -> Outcome {
        self.check_no_maintenance(name)?;
        let workload = self.workload_mut(name)?;
        let mut placed =
            workload.slots.iter_mut().filter_map(|(index, slot)| Some((*index, slot.placement.as_mut()?)));
        let found = placed.find(|(_, placement)| placement.generation == generation);
        let Some((index, placement)) = found.filter(|_| workload.spec.is_service()) else {
            let message = rejections::NO_SERVICE_INSTANCE.with(&[&name, &generation.0]);
            return Err(reject(RejectionReason::NotFound, message));
        };
        placement.restart_ordered = true;
        self.operator_event(entry, name, events::INSTANCE_RESTART_ORDERED.with(&[&name, &index]));
        Ok(Reply::Done)
    }

    pub(in crate::ledger) fn workload_deleted(&mut self, entry: &Entry<'_>, name: &str) -> Outcome {
        self.check_not_volume(name)?;
        let spec = self.workload_mut(name)?.spec.clone();
        self.check_no_user_of_volume(name)?;
        self.note_backup_passwords(&spec);
        self.mark_deleted(entry, name);
        self.retire_copies(name);
        self.maintenance.workloads.remove(name);
        self.operator_event(entry, name, events::WORKLOAD_DELETED.with(&[&name]));
        self.remove_free_slots(entry, name);
        Ok(Reply::Done)
    }

    /// Stops the instances. `remove_free_slots` removes the workload after the last one.
    pub(in crate::ledger) fn mark_deleted(&mut self, entry: &Entry<'_>, name: &str) {
        self.exclude_from_cluster_start(name);
        let ends = self.has(Feature::EvictionAtStop);
        let Some(workload) = self.workloads.get_mut(name) else { return };
        workload.deleted = true;
        workload.version = entry.id;
        workload.end_instances(ends.then_some(&records::DELETED_BY_OPERATOR.text()));
        self.evict_unwanted_away(name, &records::DELETED_BY_OPERATOR.text());
        self.close_failures(entry, name, "deleted");
    }

    /// Closes the open failures of a workload that was stopped or deleted.
    fn close_failures(&mut self, entry: &Entry<'_>, name: &str, why: &str) {
        let slots = self.workloads.get(name).into_iter().flat_map(|workload| workload.slots.values());
        let open: Vec<FailureId> = slots.filter_map(|slot| slot.failure).collect();
        for failure in open {
            self.close_failure(entry, failure, why);
        }
        self.roles_mut(name).into_iter().for_each(|roles| roles.outages.end(entry.now));
        self.remove_safe_revocations();
    }
}

impl Workload {
    pub(in crate::ledger) fn lift_stop(&mut self, now: WallTime) {
        self.stopped = false;
        if let Some(pause) = self.pauses.last_mut() {
            pause.to = Some(now);
        }
    }
}

impl WorkloadSpec {
    fn texts_of_level_2(&self) -> Vec<&String> {
        let mut texts = vec![&self.placement.require];
        texts.extend(Some(&self.placement.reserve).filter(|reserve| !reserve.is_empty()));
        texts.extend(self.driver.texts());
        let hooks = &self.hooks;
        let hooks = [&hooks.pre_start, &hooks.post_start, &hooks.pre_stop, &hooks.post_stop];
        texts.extend(hooks.into_iter().flatten().flat_map(|hook| &hook.command));
        texts.extend(self.schedule.iter().flat_map(|schedule| [&schedule.cron, &schedule.timezone]));
        let commands = self.addresses.iter().filter_map(|address| address.command.as_ref());
        texts.extend(commands.flat_map(|hook| &hook.command));
        let secrets = self.exec.secrets.values();
        texts.extend(secrets.map(|secret| match secret {
            Secret::File(text) | Secret::Env(text) | Secret::Cluster(text) => text,
        }));
        if let Some(data) = self.storage.snapshots() {
            texts.extend([&data.path, &data.backup.to]);
            let hooks = data.backup.before.iter().chain(&data.backup.after);
            texts.extend(hooks.flat_map(|hook| &hook.command));
        }
        texts
    }

    fn texts_of_level_4(&self) -> impl Iterator<Item = &String> {
        let commands = self.reload.iter().flat_map(|reload| reload.check.iter().chain(&reload.command));
        let related = self.after.iter().chain(&self.placement.with).chain(&self.placement.apart);
        self.files.keys().chain(commands).chain(related).chain(self.port_protocols.keys())
    }

    /// Approximate size in a snapshot.
    pub(in crate::ledger) fn bytes(&self) -> usize {
        /// Size of the numbers and field names.
        const FIXED_BYTES: usize = 512;
        /// Size of the length that precedes a string, or of the number that follows a port's name.
        const AROUND_BYTES: usize = 8;
        /// Size of a health check without its target.
        const CHECK_BYTES: usize = 128;
        /// Size of an address without its command.
        const ADDRESS_BYTES: usize = 96;
        let exec = &self.exec;
        let texts = exec.command.iter().chain(&exec.user).chain(&exec.group).chain(&exec.working_dir);
        let texts = texts.chain(exec.env.keys()).chain(exec.env.values()).chain(self.ports.keys());
        let texts =
            texts.chain(exec.secrets.keys()).chain(self.texts_of_level_2()).chain(self.texts_of_level_4());
        let texts: usize = texts.chain(&self.ignored_paths).map(|text| text.len() + AROUND_BYTES).sum();
        let checks = self.all_checks().map(|CheckSpec { probe, .. }| {
            CHECK_BYTES
                + probe.target().len()
                + probe.host().map_or(0, str::len)
                + probe.contains().map_or(0, str::len)
        });
        FIXED_BYTES
            + 2 * self.name.len()
            + texts
            + checks.sum::<usize>()
            + self.files.values().map(FileSpec::bytes).sum::<usize>()
            + self.addresses.len() * ADDRESS_BYTES
            + self.further_directories().iter().map(|path| path.len() + AROUND_BYTES).sum::<usize>()
            + match &self.storage {
                Storage::Volume { volume, .. } => volume.path.len(),
                Storage::Servers(ServerSpec::Volume(servers)) => servers.volume.path.len(),
                Storage::Servers(ServerSpec::Postgresql(database)) => database.bytes(),
                Storage::None | Storage::Snapshots(_) | Storage::Conflicting(_) => 0,
            }
    }
}
