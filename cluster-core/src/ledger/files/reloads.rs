//! Orders reloads, and records their results. An instance takes on new files only once its node reports success.

use super::state::{Reload, ReloadSpec};
use crate::{
    ids::Generation,
    ledger::{
        EventType, Feature, Ledger, Placement, RejectionReason, Reply, WorkloadSpec,
        apply::{Entry, Outcome, reject},
        databases::roles::stale,
        instances::apply::ReportedInstance,
        validate::ensure,
    },
    limits::SENTENCE_BYTES,
    text::{
        Text,
        catalogue::{files, rejections},
    },
};

impl WorkloadSpec {
    /// Whether changed files reach a running instance without its restart.
    #[must_use]
    pub fn reloads_files(&self) -> bool {
        self.reload.is_some() || self.driver.capabilities().updates_in_place
    }

    /// How an operator's order reloads it. A unit or a project needs no settings for that.
    #[must_use]
    pub fn reload_method(&self) -> Option<ReloadSpec> {
        let driver = self.driver.capabilities();
        let has_default = (driver.has_own_reload && self.is_service()) || driver.updates_in_place;
        self.reload.as_deref().cloned().or_else(|| has_default.then(ReloadSpec::default))
    }
}

impl Placement {
    /// Why its last reload has failed.
    #[must_use]
    pub const fn reload_error(&self) -> Option<&Text> {
        if let Some(Reload::Failed(why)) = &self.reload { Some(why) } else { None }
    }

    #[must_use]
    pub const fn is_reloading(&self) -> bool {
        matches!(self.reload, Some(Reload::Ordered { .. }))
    }

    pub(in crate::ledger) fn forget_failed_reload(&mut self) {
        self.reload.take_if(|reload| matches!(reload, Reload::Failed(_)));
    }
}

impl Ledger {
    pub(in crate::ledger) fn workload_reloaded(&mut self, entry: &Entry<'_>, name: &str) -> Outcome {
        self.check_no_maintenance(name)?;
        let workload = self.workload_mut(name)?;
        if workload.stopped {
            return Err(reject(RejectionReason::NotWanted, rejections::RESTART_OF_STOPPED.with(&[&name])));
        }
        ensure(workload.spec.reload_method().is_some(), || files::NO_RELOAD.with(&[&name]))?;
        workload.placed_mut().for_each(|placement| placement.reload = Some(Reload::Wanted));
        if self.has(Feature::LastGoodSecrets) {
            for away in self.away.get_mut(name).into_iter().flatten() {
                away.placement.reload = Some(Reload::Wanted);
            }
        }
        self.resume_rotation(name);
        self.operator_event(entry, name, files::RELOAD_ORDERED.with(&[&name]));
        Ok(Reply::Done)
    }

    pub(in crate::ledger) fn reload_ordered(
        &mut self,
        entry: &Entry<'_>,
        name: &str,
        generation: Generation,
        version: u64,
    ) -> Outcome {
        let workload = self.workload_mut(name)?;
        let is_due = |placement: &Placement| {
            let running = workload.spec_of(placement);
            let is_wanted = match placement.reload {
                None => running.files != workload.spec.files,
                Some(Reload::Wanted) => true,
                Some(Reload::Ordered { .. } | Reload::Failed(_)) => false,
            };
            placement.generation == generation && is_wanted && !running.changes_process(&workload.spec)
        };
        if workload.version != version || !workload.placed().any(is_due) {
            return Err(stale("the reload"));
        }
        for placement in workload.placed_mut().filter(|placement| placement.generation == generation) {
            placement.reload = Some(Reload::Ordered { order: entry.id, version });
        }
        Ok(Reply::Done)
    }

    /// `result`: the version up to which the new files have the secrets, or why the instance keeps the old files.
    pub(in crate::ledger) fn apply_reloaded(
        &mut self,
        entry: &Entry<'_>,
        reported: ReportedInstance<'_>,
        finished: u64,
        result: &Result<u64, Text>,
    ) {
        let (name, node) = (reported.workload, self.node_name(reported.node));
        let Some(workload) = self.workloads.get_mut(name) else { return };
        let Some(slot) = workload.slots.get_mut(&reported.index) else { return };
        let Some(placement) = &mut slot.placement else { return };
        let version = match placement.reload {
            Some(Reload::Ordered { order, version }) if order == finished => version,
            _ => return,
        };
        let summary = match result {
            Ok(secrets_through) => {
                placement.reload = None;
                placement.kept_through = version;
                placement.secrets.in_files = *secrets_through;
                // For new checks, `update.healthy_within` counts from here.
                slot.ordered_at = entry.now;
                workload.forget_removed_checks();
                workload.update_ports_in_place(reported.index, version);
                files::RELOADED.with(&[&name, &node])
            }
            Err(why) => {
                // The failure of a version that was replaced meanwhile says nothing about the present one.
                placement.reload =
                    (version == workload.version).then(|| Reload::Failed(why.clipped(SENTENCE_BYTES)));
                files::RELOAD_FAILED.with(&[&name, &node, why])
            }
        };
        let fields =
            [("node", node), ("index", reported.index.to_string()), ("version", version.to_string())];
        self.event(entry, EventType::WorkloadApplied, name, summary, &fields);
        match result {
            Ok(secrets_through) => self.note_reload_in_rotation(entry, reported, finished, *secrets_through),
            Err(why) if self.has_failed_to_load_new_values(reported) => {
                self.refuse_new_values(entry, name, why)
            }
            Err(_) => {}
        }
    }

    /// Whether the failed reload of this instance would have changed nothing but the values of secrets.
    fn has_failed_to_load_new_values(&self, reported: ReportedInstance<'_>) -> bool {
        let Some(workload) = self.workloads.get(reported.workload) else { return false };
        let placement = workload.slots.get(&reported.index).and_then(|slot| slot.placement.as_ref());
        placement.is_some_and(|placed| placed.reload_error().is_some() && !workload.is_outdated(placed))
            && workload
                .spec
                .secrets_in_files()
                .any(|used| workload.rotated_secrets().any(|name| name == used))
    }

    pub(in crate::ledger) fn apply_reload_needs_restart(
        &mut self,
        entry: &Entry<'_>,
        reported: ReportedInstance<'_>,
        finished: u64,
        path: &str,
    ) {
        let (name, node) = (reported.workload, self.node_name(reported.node));
        let present = self.workloads.get(name).map(|workload| workload.version);
        let Some(placement) = self.placement_mut(reported) else { return };
        let version = match placement.reload {
            Some(Reload::Ordered { order, version }) if order == finished => version,
            _ => return,
        };
        if Some(version) != present {
            // The present version may need no restart.
            placement.reload = Some(Reload::Wanted);
            return;
        }
        placement.reload = None;
        placement.restart_ordered = true;
        let summary = files::RESTARTED_FOR_FILE.with(&[&name, &node, &path]);
        let fields = [("node", node), ("index", reported.index.to_string())];
        self.event(entry, EventType::WorkloadApplied, name, summary, &fields);
    }
}
