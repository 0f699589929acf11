//! Lets the rotation of secrets see the containers of a Compose project.
//!
//! Containers restart inside one instance, which stays ready and keeps its values. So the failure of a container that
//! mounts a changed secret is judged like the exit of an instance. The project is restarted if that changes the values for
//! its next start.

use super::state::Retrial;
use crate::{
    ledger::{
        Feature, Ledger, Placement, ServiceState, ServiceStatus, Workload, apply::Entry,
        instances::apply::ReportedInstance,
    },
    time::WallTime,
};
use std::collections::BTreeMap;

/// For this long after the start of a project, its containers may exit because they wait for each other.
const START_GRACE_MS: u64 = 30_000;

impl Workload {
    /// Since when the instance serves, with all containers up that mount a changed secret.
    /// Only this time shows that new values work.
    #[must_use]
    pub fn steady_since(&self, placement: &Placement) -> Option<WallTime> {
        let since = placement.serves_since(self.spec_of(placement))?;
        let Some(changed_at) = self.rotation.as_ref().and_then(|rotation| rotation.containers_changed_at)
        else {
            return self.are_affected_containers_up(placement).then_some(since);
        };
        let awaits_fallback = placement.restart_ordered && self.refusal().is_some();
        (self.are_affected_containers_up(placement) && !awaits_fallback).then_some(since.max(changed_at))
    }

    /// The earlier versions that the next start uses. `None` if it tries the newest values.
    fn fallback_versions(&self) -> Option<BTreeMap<String, u64>> {
        let rotation = self.rotation.as_ref()?;
        self.refusal()?.starts_with_last_good.then(|| rotation.last_good.clone())
    }

    /// Whether the failure of a container at this time says something about the values of the secrets.
    fn may_blame_secrets(&self, placement: &Placement, now: WallTime) -> bool {
        let Some(started_at) = placement.started_at else { return false };
        // The host judges the containers of a reload by itself.
        let is_changing =
            placement.is_reloading() || placement.evicted.is_some() || self.awaits_restart(placement);
        // The failed container may need one that is still starting, such as a database in crash recovery.
        let is_starting = placement.services.iter().any(|service| service.state == ServiceState::Starting);
        if is_changing || is_starting {
            return false;
        }
        let spec = self.spec_of(placement);
        let age_ms = now.since_ms(started_at);
        // The project has served with the new values, so the earlier ones may be revoked by now.
        let tests_earlier_values = self.fallback_versions().is_some()
            && self.rotation.as_ref().is_some_and(|rotation| rotation.retrial == Some(Retrial::Pending));
        if self.refusal().is_some() && !tests_earlier_values {
            // A slow project would never finish a start if the values alternated sooner than its own limits allow.
            let patience_ms = spec.update.healthy_within_ms.saturating_add(spec.restart_window_ms());
            return placement.serves_since(spec).is_none() && age_ms >= patience_ms;
        }
        placement.services.len() == 1 || age_ms >= START_GRACE_MS
    }

    fn are_affected_containers_up(&self, placement: &Placement) -> bool {
        self.affected_containers(&placement.services).all(|service| match service.state {
            ServiceState::Running | ServiceState::Healthy | ServiceState::Completed => true,
            ServiceState::Waiting | ServiceState::Starting | ServiceState::Restarting => false,
        })
    }

    /// Those of the containers that mount a secret whose new value isn't proven yet. If each of them has completed, it
    /// may have written the value into the configuration of any other container, so all are affected.
    fn affected_containers<'w>(
        &'w self,
        containers: &'w [ServiceStatus],
    ) -> impl Iterator<Item = &'w ServiceStatus> {
        let mut users =
            containers.iter().filter(|container| self.mounts_changed_secret(&container.name)).peekable();
        let is_passed_on = users.peek().is_some() && users.all(|user| user.state == ServiceState::Completed);
        containers.iter().filter(move |container| is_passed_on || self.mounts_changed_secret(&container.name))
    }

    /// A project installs the secrets of each service in a directory with the service's name.
    fn mounts_changed_secret(&self, service: &str) -> bool {
        let Some(rotation) = &self.rotation else { return false };
        let files = self.spec.files.iter().filter(|(path, _)| path.rsplit('/').nth(1) == Some(service));
        files
            .flat_map(|(_, file)| file.secret_names())
            .any(|name| rotation.last_good.contains_key(name) || rotation.on_probation.contains_key(name))
    }
}

impl Ledger {
    /// Comes after a report has replaced the states `before`.
    pub(in crate::ledger) fn note_containers_in_rotation(
        &mut self,
        entry: &Entry<'_>,
        reported: ReportedInstance<'_>,
        before: &[ServiceStatus],
        restarted: &[ServiceStatus],
    ) {
        let Some(workload) = self.workloads.get(reported.workload) else { return };
        let placement = workload.slots.get(&reported.index).and_then(|slot| slot.placement.as_ref());
        let Some(placement) = placement else { return };
        let has_changed =
            workload.affected_containers(before).ne(workload.affected_containers(&placement.services));
        let failed = workload
            .affected_containers(&placement.services)
            .filter(|container| restarted.contains(container))
            .max_by_key(|container| container.restarts)
            .cloned();
        let may_blame_secrets =
            !self.maintenance.covers(reported.workload) && workload.may_blame_secrets(placement, entry.now);
        if has_changed {
            self.note_changed_containers(entry, reported.workload);
        }
        if let Some(failed) = failed.filter(|_| may_blame_secrets) {
            self.note_failed_container(entry, reported, &failed);
        }
    }

    fn note_changed_containers(&mut self, entry: &Entry<'_>, name: &str) {
        if let Some(rotation) = self.rotation_mut(name) {
            rotation.containers_changed_at = Some(entry.now);
        }
    }

    /// The reload of a project recreates the affected containers, so it is a start with the new values.
    pub(super) fn note_recreated_containers(&mut self, entry: &Entry<'_>, reported: ReportedInstance<'_>) {
        let Some(workload) = self.workloads.get(reported.workload) else { return };
        if workload.spec.compose().is_none() || !self.has(Feature::LastGoodSecrets) {
            return;
        }
        if let Some(placement) = self.placement_mut(reported) {
            placement.secrets.in_variables = placement.secrets.in_files;
        }
        self.note_changed_containers(entry, reported.workload);
    }

    fn note_failed_container(
        &mut self,
        entry: &Entry<'_>,
        reported: ReportedInstance<'_>,
        failed: &ServiceStatus,
    ) {
        let name = reported.workload;
        let Some(reason) = &failed.last_failure else { return };
        let versions_before = self.workloads.get(name).and_then(Workload::fallback_versions);
        let Some(rotation) = self.rotation_mut(name) else { return };
        rotation.container_failures = rotation.container_failures.saturating_add(1);
        // A container's own count may be older than the values, and a restart of the engine fails each container once.
        let restarts = rotation.container_failures.min(failed.restarts);
        self.judge_failure(entry, reported, restarts, reason);
        if self.workloads.get(name).and_then(Workload::fallback_versions) != versions_before
            && let Some(placement) = self.placement_mut(reported)
        {
            placement.restart_ordered = true;
        }
    }
}
