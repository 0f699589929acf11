//! Keeps the earlier value of an accepted secret until the service is known to start with the new one.
//!
//! Passing health checks don't prove that. After a signal, nginx ignores an invalid file and keeps serving. An application
//! may open its port, and exit at its first login to a database.

use super::state::{Retrial, Rotation};
use crate::{
    ledger::{Ledger, Placement, Workload, instances::apply::ReportedInstance},
    limits::{EARLIER_VALUES_MAX, SECRET_PROBATION_MS},
    time::WallTime,
};

/// Leaves room for the last good value.
const RESERVE_MAX: usize = EARLIER_VALUES_MAX - 1;

impl Rotation {
    /// The service may never have started with `version`, so the versions before it stay in reserve.
    pub(super) fn replace_last_good(&mut self, name: &str, version: u64) {
        if let Some(reserve) = self.reserve.get_mut(name) {
            reserve.remove(&version);
        }
        let earlier = [self.last_good.insert(name.to_owned(), version), self.on_probation.remove(name)];
        for version in earlier.into_iter().flatten() {
            self.keep_in_reserve(name, version);
        }
    }

    /// Beyond the limit, the oldest version stays, because it is the last one that was proven.
    pub(super) fn keep_in_reserve(&mut self, name: &str, version: u64) {
        let reserve = self.reserve.entry(name.to_owned()).or_default();
        reserve.insert(version);
        if reserve.len() > RESERVE_MAX
            && let Some(second_oldest) = reserve.iter().nth(1).copied()
        {
            reserve.remove(&second_oldest);
        }
    }

    /// A reload has succeeded with the versions up to `through`, of which some may have been replaced meanwhile.
    pub(super) fn note_reloaded_version(&mut self, name: &str, through: u64) {
        let loaded =
            self.reserve.get(name).and_then(|reserve| reserve.range(..=through).next_back()).copied();
        if let Some(loaded) =
            loaded.filter(|loaded| self.last_good.get(name).is_some_and(|good| good < loaded))
        {
            self.replace_last_good(name, loaded);
        }
    }

    /// Whether failing starts have yet to try a version before the last good one.
    pub(super) fn has_older_reserve(&self) -> bool {
        self.last_good.iter().any(|(name, good)| {
            self.reserve.get(name).and_then(|reserve| reserve.first()).is_some_and(|oldest| oldest < good)
        })
    }
}

impl Workload {
    /// Whether the service has recovered from a failed probation, so that a start would test only the new values.
    #[must_use]
    pub fn is_retrial_due(&self) -> bool {
        let is_pending = self.rotation.as_ref().is_some_and(|found| found.retrial == Some(Retrial::Pending));
        is_pending
            && self.refusal().is_some()
            && self.slots.values().all(|slot| slot.placement.is_none() || slot.failure.is_none())
            && self.placed().all(|placed| self.steady_since(placed).is_some())
    }

    fn secrets_on_probation(&self) -> impl Iterator<Item = &str> {
        self.rotation.iter().flat_map(|rotation| rotation.on_probation.keys()).map(String::as_str)
    }
}

/// How much of an instance has started with the newest value of a secret.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Started {
    Nothing,
    /// Other containers may still run with the earlier value, so serving doesn't prove the new one.
    SomeContainers,
    AllUsers,
}

impl Ledger {
    /// A reload changes only `in_files`, so `in_variables` tells which values the instance had at its start.
    /// The reload of a Compose project also recreates the containers that mount the secret.
    fn started_with(&self, workload: &Workload, placement: &Placement, name: &str) -> Started {
        let spec = workload.spec_of(placement);
        let secret = self.secrets.values.get(name).filter(|_| spec.loaded_secrets().any(|used| used == name));
        let Some(secret) = secret else { return Started::Nothing };
        if placement.secrets.in_variables >= secret.version {
            Started::AllUsers
        } else if !spec.driver.capabilities().updates_in_place || placement.secrets.in_files < secret.version
        {
            Started::Nothing
        } else if workload.is_only_passed_on(&placement.services, name) {
            Started::SomeContainers
        } else {
            Started::AllUsers
        }
    }

    /// The secrets whose probation is over once this instance has served for `SECRET_PROBATION_MS`.
    #[must_use]
    pub fn values_being_proven(&self, workload: &Workload, placement: &Placement) -> Vec<String> {
        // An update that removes a secret may still be rolled back.
        let is_settled = workload.update.is_none();
        let is_being_proven = |name: &&str| {
            self.started_with(workload, placement, name) == Started::AllUsers
                || (is_settled && workload.spec.loaded_secrets().all(|used| used != *name))
        };
        workload.secrets_on_probation().filter(is_being_proven).map(str::to_owned).collect()
    }

    pub(super) fn proven_values(
        &self,
        workload: &Workload,
        placement: &Placement,
        now: WallTime,
    ) -> Vec<String> {
        match workload.steady_since(placement) {
            Some(since) if now.since_ms(since) >= SECRET_PROBATION_MS => {
                self.values_being_proven(workload, placement)
            }
            _ => Vec::new(),
        }
    }

    /// Withdraws the acceptance of the values on probation with which this instance keeps failing.
    pub(super) fn fail_probation(&mut self, reported: ReportedInstance<'_>) {
        let Some(workload) = self.workloads.get(reported.workload) else { return };
        let placement = workload.slots.get(&reported.index).and_then(|slot| slot.placement.as_ref());
        let Some(placement) = placement.filter(|placed| placed.evicted.is_none()) else { return };
        // Another version of the workload is the more likely cause, and is rolled back first.
        let is_updated =
            workload.update.is_some() && workload.good_version != 0 && workload.rolled_back.is_none();
        if is_updated || workload.is_outdated(placement) {
            return;
        }
        let Some(rotation) = workload.rotation.as_deref() else { return };
        let may_be_cause = |name: &&str| match self.started_with(workload, placement, name) {
            Started::Nothing => false,
            // The earlier value may be kept for weeks, and be revoked meanwhile. Only the next start tests the new one again.
            Started::SomeContainers => !rotation.containers_have_settled,
            Started::AllUsers => true,
        };
        let mut failed: Vec<(String, u64)> = workload
            .secrets_on_probation()
            .filter(may_be_cause)
            .map(|name| (name.to_owned(), self.secrets.values[name].version))
            .collect();
        // The latest change is undone first. What earlier changes have replaced may be revoked, or no longer fit the files.
        let is_latest = |name: &String| !rotation.accepted_earlier.contains(name);
        if rotation.has_older_reserve() || failed.iter().any(|(name, _)| is_latest(name)) {
            failed.retain(|(name, _)| is_latest(name));
        }
        let is_first_failure = rotation.retrial.is_none();
        for (name, version) in failed {
            let Some(workload) = self.workloads.get_mut(reported.workload) else { return };
            let Some(rotation) = workload.rotation.as_deref_mut() else { return };
            rotation.last_good.extend(rotation.on_probation.remove_entry(&name));
            if is_first_failure {
                rotation.retrial = Some(Retrial::Pending);
                rotation.ordered.insert(name);
            }
            // A project has one instance, which has just failed with the value.
            if workload.spec.driver.capabilities().updates_in_place {
                continue;
            }
            // Instances that were only reloaded may have ignored the value, and must not accept it again.
            for reloaded in workload.placed_mut().filter(|placed| placed.secrets.in_variables < version) {
                reloaded.secrets.in_files = reloaded.secrets.in_files.min(version - 1);
            }
        }
    }

    /// Failing starts cycle through the new values, the previous ones, and the older ones in reserve.
    pub(super) fn fail_last_good_values(&mut self, name: &str) {
        let Some(workload) = self.workloads.get_mut(name) else { return };
        let Some(rotation) = workload.rotation.as_deref_mut() else { return };
        for (secret, versions) in &mut rotation.reserve {
            let stored = self.secrets.values.get(secret).map_or(&[][..], |found| &found.earlier);
            versions.retain(|version| stored.iter().any(|kept| kept.version == *version));
        }
        let has_older = rotation.has_older_reserve();
        let Some(refusal) = rotation.refusal.as_mut().filter(|refusal| refusal.starts_with_last_good) else {
            return;
        };
        refusal.starts_with_last_good = has_older;
        for (secret, failed) in &mut rotation.last_good {
            let Some(reserve) = rotation.reserve.get_mut(secret) else { continue };
            // All secrets move in the same direction, so that a certificate stays with its key.
            let mut candidates = if has_older { reserve.range(..*failed) } else { reserve.range(*failed..) };
            if let Some(next) = candidates.next_back().copied() {
                reserve.remove(&next);
                reserve.insert(core::mem::replace(failed, next));
            }
        }
    }

    /// Restarts the instances with the new values. A reload wouldn't show whether the service can start with them.
    pub(super) fn begin_retrial(&mut self, name: &str) {
        let Some(rotation) = self.rotation_mut(name) else { return };
        rotation.retrial = Some(Retrial::Ordered);
        rotation.refusal = None;
        rotation.ordered = rotation.last_good.keys().cloned().collect();
        for secret in rotation.ordered.clone() {
            self.change_instances_with_old_value(name, &secret, |placement| placement.restart_ordered = true);
        }
    }
}
