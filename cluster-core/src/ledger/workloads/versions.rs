//! Creates workloads, and replaces their specifications. Keeps the earlier ones, and goes back to them.
//!
//! From feature level 2 on a change only records what should run. An instance that runs by an earlier specification is
//! outdated (`Workload::is_outdated`), and the leader replaces it. A singleton that can stay on its node is restarted
//! there by the node itself. From level 3 on, an instance whose process isn't touched is kept (instances/keep.rs).

use super::{
    spec::{Kind, WorkloadSpec},
    state::{InstanceState, Placement, RolledBack, Update, Version, Workload},
};
use crate::{
    ledger::{
        EventType, FailedUpdate, Feature, Ledger, RejectionReason, Reply, Secret, VersionPlace,
        apply::{Entry, Outcome, reject},
    },
    limits::{SENTENCE_BYTES, SPECS_BYTES, VERSIONS_MAX},
    text::{
        Text,
        catalogue::{databases, events, records, rejections},
    },
};

impl Ledger {
    pub(in crate::ledger) fn apply_spec(&mut self, entry: &Entry<'_>, spec: &WorkloadSpec) -> u64 {
        let name = &spec.name;
        let in_maintenance = self.maintenance.covers(name);
        let place = self.place_of_database(name);
        self.note_backup_passwords(spec);
        let mut known = self.workloads.get_mut(name);
        known.iter_mut().for_each(|known| known.has_old_defaults = false);
        match known {
            Some(known) if known.spec == *spec && !known.deleted => {
                // The operator has the version that runs in the file again.
                known.rolled_back = None;
                return known.version;
            }
            Some(known) if !Feature::WorkloadVersions.is_in(self.level) => {
                known.replace_spec_at_level_1(entry, spec)
            }
            Some(known) => {
                known.rolled_back = None;
                known.replace_spec(entry, spec, &Text::default(), in_maintenance);
            }
            None => {
                let version = entry.id;
                let mut workload = Workload::new(spec.clone(), version, entry.now);
                if Feature::WorkloadVersions.is_in(self.level) {
                    workload.begin_version(entry, &Text::default());
                    workload.update = spec.is_service().then_some(Update { version, since: entry.now });
                    workload.scheduled_through = entry.now;
                }
                self.secrets.continue_rotation(&mut workload);
                self.workloads.insert(name.clone(), workload);
                if spec.storage.has_snapshots() {
                    self.keep_at_directory(name);
                }
            }
        }
        self.fit_upgrade(entry, name, place);
        self.settle_change(entry, name);
        // One entry may apply a thousand specifications, and each looks up the sizes of all.
        self.record_interruptions(entry);
        self.record_start_waits();
        self.workloads.update_index(entry.at.index);
        entry.id
    }

    fn place_of_database(&self, name: &str) -> Option<VersionPlace> {
        Some(self.workloads.get(name)?.spec.storage.postgresql()?.place())
    }

    /// Puts `spec` in the place of the version that asked for an upgrade. `failure`: why, unless an operator wants it.
    pub(in crate::ledger) fn take_back_spec(
        &mut self,
        entry: &Entry<'_>,
        spec: &WorkloadSpec,
        version: u64,
        failure: Option<&Text>,
    ) {
        let Some(workload) = self.workloads.get_mut(&spec.name) else { return };
        let note = databases::UPGRADE_TAKEN_BACK.with(&[&version]);
        workload.replace_spec(entry, spec, &note, false);
        workload.update = None;
        let reason = failure.map(|failure| failure.clipped(SENTENCE_BYTES));
        if let Some(known) = workload.versions.iter_mut().find(|known| known.version == version) {
            known.failed = true;
            known.note = reason.clone().unwrap_or(note);
        }
        workload.rolled_back = reason.map(|reason| RolledBack { version, at: entry.now, reason });
        self.settle_change(entry, &spec.name);
    }

    /// Adapts the slots to a new specification.
    fn settle_change(&mut self, entry: &Entry<'_>, name: &str) {
        if self.workloads.get(name).is_some_and(|workload| !workload.spec.storage.has_snapshots()) {
            self.keep_at_directory(name);
        }
        self.fit_slots(entry, name);
        self.retry_unrecoverable(name);
        self.update_waits_for(name);
        self.limit_versions(name);
        let version = entry.id;
        let summary = events::WORKLOAD_APPLIED.with(&[&name, &version]);
        let fields = [("version", version.to_string()), ("actor", entry.actor.to_owned())];
        self.event(entry, EventType::WorkloadApplied, name, summary, &fields);
        self.fit_volume(entry, name);
    }

    /// Forgets the oldest specifications while there are too many, or while all earlier ones together are too large.
    fn limit_versions(&mut self, name: &str) {
        let mut all = self.workloads.sizes().version_bytes;
        let is_over = |workload: &Workload, all: usize| {
            workload.versions.len() > VERSIONS_MAX || (all > SPECS_BYTES && workload.versions.len() > 2)
        };
        if !self.workloads.get(name).is_some_and(|workload| is_over(workload, all)) {
            return;
        }
        let Some(workload) = self.workloads.get_mut(name) else { return };
        while is_over(workload, all) {
            let good = workload.good_version;
            let Some(at) = workload.versions.iter().position(|known| known.version != good) else { return };
            all -= workload.versions.remove(at).spec.map_or(0, |spec| spec.bytes());
        }
    }

    /// Goes back to an earlier version. Its specification is applied again, as a new version.
    pub(in crate::ledger) fn workload_rolled_back(
        &mut self,
        entry: &Entry<'_>,
        name: &str,
        to: Option<u64>,
        failed: Option<&FailedUpdate>,
    ) -> Outcome {
        self.check_not_volume(name)?;
        self.workload_mut(name)?;
        let workload = &self.workloads[name];
        let current = workload.version;
        if let Some(failed) = failed
            && workload.update.is_none_or(|update| update.version != failed.version)
        {
            return Err(reject(
                RejectionReason::Stale,
                format!("version {} of {name} isn't being applied", failed.version),
            ));
        }
        let Some(found) = workload.earlier(to) else {
            let message = match to {
                Some(to) => rejections::NO_VERSION.with(&[&name, &to]),
                None => rejections::NO_EARLIER_VERSION.with(&[&name]),
            };
            return Err(reject(RejectionReason::NotFound, message));
        };
        if !workload.differs(found) {
            let message = rejections::SAME_VERSION.with(&[&name, &current, &found.version]);
            return Err(reject(RejectionReason::Unchanged, message));
        }
        let (version, mut spec) = (found.version, found.spec.as_deref().expect("it differs").clone());
        if Feature::BackupPasswords.is_in(entry.level) {
            if failed.is_none() {
                let stored = |secret: &Secret| self.secrets.values.get(secret.name()?);
                let has_changed =
                    |secret: &Secret| stored(secret).is_some_and(|stored| stored.version > version);
                spec.storage.keep_repositories_of(&workload.spec.storage, has_changed);
            }
            spec.storage.keep_backups_of(&workload.spec.storage);
        }
        // The leader's rollback isn't refused. The hosts find out if two workloads have one address then.
        self.check_database(&spec)?;
        self.check_volume(&spec)?;
        if failed.is_none() {
            self.check_addresses(core::slice::from_ref(&spec))?;
            self.check_relations(core::slice::from_ref(&spec))?;
        }
        let in_maintenance = self.maintenance.covers(name);
        let place = self.place_of_database(name);
        let workload = self.workload_mut(name)?;
        let note = match failed {
            Some(failed) => {
                records::ROLLED_BACK_AFTER_FAILURE.with(&[&version, &failed.version, &failed.reason])
            }
            None => records::ROLLED_BACK.with(&[&version]),
        };
        workload.replace_spec(entry, &spec, &note, in_maintenance);
        if let Some(failed) = failed
            && let Some(known) = workload.versions.iter_mut().find(|known| known.version == failed.version)
        {
            (known.failed, known.note) = (true, failed.reason.clipped(SENTENCE_BYTES));
        }
        workload.rolled_back = failed.map(|failed| {
            // The instances of the good version still run. If it fails now, it fails for another reason.
            workload.update = None;
            let reason = failed.reason.clipped(SENTENCE_BYTES);
            RolledBack { version: failed.version, at: entry.now, reason }
        });
        self.fit_upgrade(entry, name, place);
        self.settle_change(entry, name);
        self.operator_event(entry, name, events::WORKLOAD_ROLLED_BACK.with(&[&name, &note]));
        Ok(Reply::Versions(vec![(name.to_owned(), entry.id)]))
    }

    pub(in crate::ledger) fn update_finished(
        &mut self,
        entry: &Entry<'_>,
        name: &str,
        version: u64,
    ) -> Outcome {
        let workload = self.workload_mut(name)?;
        if workload.update.take_if(|update| update.version == version).is_none() {
            return Err(reject(
                RejectionReason::Stale,
                format!("version {version} of {name} isn't being applied"),
            ));
        }
        let summary = events::UPDATE_FINISHED.with(&[&name, &version]);
        let fields = [("version", version.to_string())];
        self.event(entry, EventType::WorkloadApplied, name, summary, &fields);
        Ok(Reply::Done)
    }
}

impl Workload {
    /// The version that a rollback to `to` applies again. Without `to`, the last one that was healthy, or didn't fail, and
    /// differs from the present one.
    #[must_use]
    pub fn earlier(&self, to: Option<u64>) -> Option<&Version> {
        match to {
            Some(to) => self.versions.iter().find(|known| known.version == to),
            None => {
                let good = self.good_version;
                let proven =
                    self.update.and_then(|_| self.versions.iter().find(|known| known.version == good));
                let is_earlier = |known: &&Version| self.differs(known) && !known.failed;
                proven.filter(is_earlier).or_else(|| self.versions.iter().rev().find(is_earlier))
            }
        }
    }

    fn differs(&self, known: &Version) -> bool {
        known.spec.as_deref().is_some_and(|spec| *spec != self.spec)
    }

    /// Adds the present specification to the known versions.
    fn begin_version(&mut self, entry: &Entry<'_>, note: &Text) {
        self.versions.push(Version {
            version: entry.id,
            spec: None,
            applied_at: entry.now,
            actor: entry.actor.to_owned(),
            note: note.clipped(SENTENCE_BYTES),
            failed: false,
        });
    }

    fn replace_spec(&mut self, entry: &Entry<'_>, spec: &WorkloadSpec, note: &Text, in_maintenance: bool) {
        let (version, keeps_instances) = (entry.id, Feature::KeptInstances.is_in(entry.level));
        if keeps_instances && self.deleted {
            (self.gaps, self.overdue) = Default::default();
        } else if keeps_instances {
            self.note_kept_instances();
            self.gaps = self.gaps_with(spec);
        }
        self.note_former_password(entry, spec);
        let old = core::mem::replace(&mut self.spec, spec.clone());
        if core::mem::take(&mut self.deleted) {
            self.stopped = false;
            self.created_at = entry.now;
            self.pauses.clear();
            self.start_waits = Default::default();
            self.address_waits = Default::default();
            self.rehearsals = None;
            self.versions.clear();
            (self.good_version, self.update) = (0, None);
            self.start_instances(Some(entry.now), Feature::BackupAttempts.is_in(entry.level));
        } else {
            if self.versions.is_empty() {
                // It was applied at feature level 1.
                let (version, applied_at) = (self.version, self.created_at);
                let (actor, note) = (String::new(), Text::default());
                self.versions.push(Version { version, spec: None, applied_at, actor, note, failed: false });
            }
            let last = self.versions.last_mut().expect("there is one");
            last.spec = Some(Box::new(old.clone()));
            if self.update.is_none() {
                self.good_version = last.version;
            }
        }
        self.version = version;
        self.begin_version(entry, note);
        self.placed_mut().for_each(Placement::forget_failed_reload);
        if old.schedule != spec.schedule {
            (self.scheduled_through, self.overdue) = (entry.now, None);
        }
        let new_instances = old.needs_new_instance(spec);
        if spec.is_service() && (new_instances || old.checks != spec.checks) {
            self.update = Some(Update { version, since: entry.now });
        }
        if !keeps_instances {
            for placement in self.slots.values_mut().filter_map(|slot| slot.placement.as_mut()) {
                placement.checks.retain(|check, _| spec.has_check(check));
            }
            if new_instances && matches!(spec.kind, Kind::Singleton | Kind::Once) {
                self.restart_in_place(entry, &old);
            }
            return;
        }
        match spec.kind {
            Kind::Once if old.changes_program(spec) => self.run_new_program(entry),
            Kind::Once | Kind::Cron => {}
            Kind::Singleton if old.changes_process(spec) && !in_maintenance => {
                self.restart_in_place(entry, &old)
            }
            _ if old.changes_process(spec) || !spec.completes() => {
                self.slots.values_mut().filter(|slot| slot.idle).for_each(|slot| slot.begin_run(entry.now));
            }
            _ => {}
        }
        self.forget_removed_checks();
    }

    /// Begins a new run of a `once` workload. An attempt of the earlier program is ended, and doesn't count.
    fn run_new_program(&mut self, entry: &Entry<'_>) {
        let reason = records::REPLACED_BY_VERSION.with(&[&self.version]);
        for slot in self.slots.values_mut() {
            // That attempt may complete before it gets the order.
            slot.run_again = !slot.idle;
            slot.begin_run(entry.now);
            slot.placement.iter_mut().for_each(|placement| placement.evict(&reason));
        }
    }

    /// Makes the node restart the only instance with the new specification, if it can stay there. A completed run
    /// begins again.
    fn restart_in_place(&mut self, entry: &Entry<'_>, old: &WorkloadSpec) {
        // The data is saved before it goes to another directory.
        let path = |spec: &WorkloadSpec| spec.storage.snapshots().map(|data| data.path.clone());
        let keeps_path = !Feature::NewestData.is_in(entry.level) || path(old) == path(&self.spec);
        // An earlier change may still wait for the adoption or the give-back of a volume, or of one of its directories.
        let mut placements = self.slots.values().filter_map(|slot| slot.placement.as_ref());
        let keeps_volume = placements.all(|placed| self.spec_of(placed).has_same_mounts(&self.spec));
        // The leader stops the instance only once the host has the new files and secrets, and it is the workload's turn.
        let is_prepared = |placed: &Placement| {
            let running = self.spec_of(placed);
            running.files == self.spec.files
                && running.secret_names().eq(self.spec.secret_names())
                && !placed.is_reloading()
        };
        let must_wait = !self.spec.after.is_empty() || !self.placed().all(is_prepared);
        let is_spared = Feature::SparedInstances.is_in(entry.level)
            && self.placed().all(|placed| !self.spec_of(placed).changes_process(&self.spec));
        let stays =
            keeps_path && keeps_volume && !must_wait && !is_spared && !old.needs_new_place(&self.spec);
        for slot in self.slots.values_mut() {
            if core::mem::take(&mut slot.idle) {
                slot.last = InstanceState::Pending;
            }
            if let Some(placement) = slot.placement.as_mut().filter(|_| stays) {
                (placement.version, placement.finished_at) = (self.version, None);
                slot.ordered_at = entry.now;
            }
        }
    }

    /// Feature level 1 restarts all instances at once, each on its node.
    fn replace_spec_at_level_1(&mut self, entry: &Entry<'_>, spec: &WorkloadSpec) {
        let rerun = self.spec.exec != spec.exec
            || self.spec.ports != spec.ports
            || self.spec.recovery != spec.recovery;
        self.spec = spec.clone();
        self.version = entry.id;
        if core::mem::take(&mut self.deleted) {
            self.stopped = false;
            self.created_at = entry.now;
            self.pauses.clear();
            self.start_instances(None, false);
        }
        for placement in self.slots.values_mut().filter_map(|slot| slot.placement.as_mut()).filter(|_| rerun)
        {
            placement.version = self.version;
        }
    }
}
