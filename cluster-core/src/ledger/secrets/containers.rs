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
    limits::SECRET_PROBATION_MS,
    time::WallTime,
};
use std::collections::BTreeMap;

/// For this long after the start of a project, its containers may exit because they wait for each other.
const START_GRACE_MS: u64 = 30_000;

impl Workload {
    /// Since when the instance serves, with all containers up that may have a changed secret.
    /// Only this time shows that new values work.
    #[must_use]
    pub fn steady_since(&self, placement: &Placement) -> Option<WallTime> {
        let since = placement.serves_since(self.spec_of(placement))?;
        let Some(changed_at) = self.rotation.as_ref().and_then(|rotation| rotation.containers_changed_at)
        else {
            return self.are_affected_containers_up(&placement.services).then_some(since);
        };
        let awaits_fallback = placement.restart_ordered && self.refusal().is_some();
        (self.are_affected_containers_up(&placement.services) && !awaits_fallback)
            .then_some(since.max(changed_at))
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
        // The project has served with the new values, so the earlier ones may be revoked by now. A value with an older
        // one in reserve was never proven.
        let tests_earlier_values = self.fallback_versions().is_some()
            && self.rotation.as_ref().is_some_and(|rotation| {
                rotation.retrial == Some(Retrial::Pending) || rotation.has_older_reserve()
            });
        if self.refusal().is_some() && !tests_earlier_values {
            // A slow project would never finish a start if the values alternated sooner than its own limits allow.
            let patience_ms = spec.update.healthy_within_ms.saturating_add(spec.restart_window_ms());
            return placement.serves_since(spec).is_none() && age_ms >= patience_ms;
        }
        placement.services.len() == 1 || age_ms >= START_GRACE_MS
    }

    fn are_affected_containers_up(&self, containers: &[ServiceStatus]) -> bool {
        self.affected_containers(containers).all(|service| match service.state {
            ServiceState::Running | ServiceState::Healthy | ServiceState::Completed => true,
            ServiceState::Waiting | ServiceState::Starting | ServiceState::Restarting => false,
        })
    }

    /// Whether the affected containers have been in these states, and up, for as long as a probation takes.
    fn have_containers_settled(&self, containers: &[ServiceStatus], now: WallTime) -> bool {
        let changed_at = self.rotation.as_ref().and_then(|rotation| rotation.containers_changed_at);
        changed_at.is_some_and(|at| now.since_ms(at) >= SECRET_PROBATION_MS)
            && self.are_affected_containers_up(containers)
    }

    /// The containers that may have a value which isn't proven yet. The earlier value is kept until they are all up.
    fn affected_containers<'w>(
        &'w self,
        containers: &'w [ServiceStatus],
    ) -> impl Iterator<Item = &'w ServiceStatus> {
        let is_passed_on = self.changed_secrets().any(|secret| self.may_have_passed_on(containers, secret));
        containers.iter().filter(move |container| {
            is_passed_on || self.changed_secrets().any(|secret| self.mounts(container, secret))
        })
    }

    /// Whether the failure of this container counts against the new values. A fallback restarts the whole project, so a
    /// container without the secret counts only if no running container could show whether the value works.
    fn counts_against_secrets(&self, container: &ServiceStatus, containers: &[ServiceStatus]) -> bool {
        self.changed_secrets()
            .any(|secret| self.mounts(container, secret) || self.is_only_passed_on(containers, secret))
    }

    /// Whether all containers that mount the secret have completed.
    pub(super) fn is_only_passed_on(&self, containers: &[ServiceStatus], secret: &str) -> bool {
        let mut users = containers.iter().filter(|one| self.mounts(one, secret)).peekable();
        users.peek().is_some() && users.all(|user| user.state == ServiceState::Completed)
    }

    /// Whether a container that has completed may have written the value where others read it at their start.
    fn may_have_passed_on(&self, containers: &[ServiceStatus], secret: &str) -> bool {
        containers.iter().any(|one| one.state == ServiceState::Completed && self.mounts(one, secret))
    }

    /// The secrets whose new values aren't proven yet.
    fn changed_secrets(&self) -> impl Iterator<Item = &String> {
        self.rotation
            .iter()
            .flat_map(|rotation| rotation.last_good.keys().chain(rotation.on_probation.keys()))
    }

    /// A project installs the secrets of each service in a directory with the service's name.
    fn mounts(&self, container: &ServiceStatus, secret: &str) -> bool {
        let service = container.name.as_str();
        let mut files = self.spec.files.iter().filter(|(path, _)| path.rsplit('/').nth(1) == Some(service));
        files.any(|(_, file)| file.secret_names().contains(&secret))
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
        let had_settled = workload.have_containers_settled(before, entry.now);
        let failed = restarted
            .iter()
            .filter(|container| workload.counts_against_secrets(container, &placement.services))
            .max_by_key(|container| container.restarts)
            .cloned();
        let may_blame_secrets =
            !self.maintenance.covers(reported.workload) && workload.may_blame_secrets(placement, entry.now);
        if has_changed && let Some(rotation) = self.rotation_mut(reported.workload) {
            rotation.containers_changed_at = Some(entry.now);
            rotation.containers_have_settled |= had_settled;
        }
        if let Some(failed) = failed.filter(|_| may_blame_secrets) {
            self.note_failed_container(entry, reported, &failed);
        }
    }

    /// The reload of a project recreates the affected containers, so their probation begins again.
    pub(super) fn note_recreated_containers(&mut self, entry: &Entry<'_>, reported: ReportedInstance<'_>) {
        let Some(workload) = self.workloads.get(reported.workload) else { return };
        if !workload.spec.driver.capabilities().updates_in_place || !self.has(Feature::LastGoodSecrets) {
            return;
        }
        if let Some(rotation) = self.rotation_mut(reported.workload) {
            rotation.containers_changed_at = Some(entry.now);
            rotation.containers_have_settled = false;
        }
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
