//! Replaces instances after a change of their workload or a restart, and follows the change: it is finished once all
//! instances are healthy, and has failed if one of them isn't in time, or keeps failing. The ledger then goes back to
//! the last good version.

use super::{
    Key, Round, Wait,
    choices::Choices,
    obstacles, placement, planned_stops,
    slot_needs::{Need, need},
};
use crate::text::redaction::check_without_credentials;
use crate::{
    database::volume::Volume,
    ledger::{
        Action, Body, Cause, Concern, FailedUpdate, Feature, InstanceState, Ledger, Mark, Placement,
        Preparation, READY_CHECK, Readiness, SecretChange, Slot, Update, Workload,
    },
    limits::SECRET_PROBATION_MS,
    text::{
        Text, ToText,
        catalogue::{files, general, instances, records},
    },
    time::WallTime,
};
use core::time::Duration;
use std::collections::BTreeSet;

/// How long all instances must be healthy before a change counts as finished.
const SETTLED_AFTER: Duration = Duration::from_secs(5);
/// An instance that is restarted this often after a change makes it fail, without waiting longer.
const RESTARTS: usize = 2;

#[derive(Clone, Debug, PartialEq, Eq)]
enum Progress {
    /// Instances are still to be replaced, or start.
    Waits,
    /// All instances have been healthy since this time.
    Healthy(WallTime),
    /// An instance hasn't been healthy since this time. `reason` tells which one, if the time is over.
    Unhealthy {
        since: WallTime,
        reason: Text,
    },
    Failed(Text),
}

impl Round<'_, '_> {
    /// Finishes the changes of workloads whose instances are all healthy, and takes back those that failed.
    pub(super) fn decide_updates(&mut self) {
        let ledger = self.view.ledger;
        for (name, workload) in ledger.workloads.marked(Mark::Unsettled) {
            let Some(update) = workload.update.filter(|_| workload.desired() > 0) else { continue };
            let version = update.version;
            let key = Key::Update(name.to_owned(), version);
            let within = Duration::from_millis(workload.spec.update.healthy_within_ms);
            let is_late = self.has_lasted(Wait::Unhealthy(version, update.since), update.since, within);
            if self.refused.contains(name) || ledger.maintenance.covers(name) {
                continue;
            }
            let reason = match progress(self.choices, workload, update, is_late) {
                Progress::Waits => continue,
                Progress::Healthy(since) => {
                    if self.has_lasted(Wait::Settle(version, since), since, SETTLED_AFTER) {
                        self.propose(key, Body::UpdateFinished { name: name.to_owned(), version });
                    }
                    continue;
                }
                Progress::Failed(reason) => reason,
                Progress::Unhealthy { since, reason } => {
                    if !self.has_lasted(Wait::Unhealthy(version, since), since, within) {
                        continue;
                    }
                    reason
                }
            };
            if workload.spec.update.rollback
                && workload.good_version != 0
                && !has_suspect_data(ledger, workload, update)
            {
                let (name, to) = (name.to_owned(), Some(workload.good_version));
                let failed = Some(FailedUpdate { version, reason });
                self.propose(key, Body::WorkloadRolledBack { name, to, failed });
            }
        }
    }

    /// Records that a service has accepted or proven new values of its secrets, once an instance serves with them.
    pub(super) fn decide_rotations(&mut self) {
        let ledger = self.view.ledger;
        for (name, workload) in ledger.workloads.marked(Mark::Rotating) {
            let serving = workload.placed().filter_map(|placed| {
                let needed = time_to_confirm_values(ledger, workload, placed)?;
                Some((needed, workload.steady_since(placed)?, placed.generation))
            });
            let Some((needed, serves_since, generation)) = serving.min() else { continue };
            if self.has_lasted(Wait::Trial(generation, serves_since), serves_since, needed) {
                let change = SecretChange::Accepted { workload: name.to_owned(), generation, serves_since };
                self.propose(Key::AcceptSecrets(name.to_owned(), generation), Body::SecretChanged(change));
            }
        }
    }

    /// Whether a change or a restart may replace this instance now. It may if the others are healthy, and if those that
    /// were replaced have stayed so for a while. So a bad change harms no more instances than may be missing. An
    /// instance that doesn't serve anyway can't be harmed.
    ///
    /// `under_way`: other instances that are about to be changed.
    /// `unhealthy`: the instances that aren't healthy, once they were asked for.
    pub(super) fn may_change_next(
        &mut self,
        workload: &Workload,
        index: u32,
        under_way: &BTreeSet<u32>,
        unhealthy: &mut Option<BTreeSet<u32>>,
    ) -> bool {
        let slot = workload.slots.get(&index);
        let Some(placement) = slot.and_then(|slot| slot.placement.as_ref()) else { return true };
        let works =
            slot.is_some_and(Slot::cycles) || placement.serves_since(workload.spec_of(placement)).is_some();
        if !is_old(workload, placement) || !works {
            return true;
        }
        let find = || workload.indexes().filter(|index| !self.is_healthy(workload, *index)).collect();
        let unhealthy = unhealthy.get_or_insert_with(find);
        let others = unhealthy.len() - usize::from(unhealthy.contains(&index))
            + under_way.difference(unhealthy).count();
        others < usize::try_from(workload.spec.update.max_unavailable).unwrap_or(usize::MAX)
    }

    fn is_healthy(&mut self, workload: &Workload, index: u32) -> bool {
        let Some(slot) = workload.slots.get(&index).filter(|slot| !ended_early(workload, slot)) else {
            return false;
        };
        let Some(placement) = &slot.placement else {
            return planned_stops::is_skipped(self.choices, workload, index);
        };
        if placement.is_reloading() || placement.reload_error().is_some() {
            return false;
        }
        let spec = workload.spec_of(placement);
        let Some(since) = placement.serves_since(spec) else { return false };
        // Without a check, only time shows whether it works.
        is_old(workload, placement)
            || slot.cycles()
            || !spec.checks.is_empty()
            || self.has_lasted(Wait::Healthy(placement.generation), since, SETTLED_AFTER)
    }
}

/// Whether the version of the present update has failed itself, and may have changed the data. What hosts say about the
/// data may still refer to a former update.
#[must_use]
pub fn may_hold_rollback(ledger: &Ledger, workload: &Workload) -> bool {
    let Some(update) = workload.update.filter(|_| workload.may_migrate_data()) else { return false };
    let has_failed = |slot: &Slot| {
        let failure = slot.failure.and_then(|id| ledger.failures.get(&id));
        let is_new = failure.is_some_and(|failure| failure.declared_at >= update.since);
        match &slot.placement {
            Some(placement) if workload.is_outdated(placement) => false,
            Some(placement) if placement.restarts > 0 || workload.failing_services().next().is_some() => true,
            Some(_) => is_new || ended_early(workload, slot),
            // The failure may have been open since an earlier version.
            None => {
                let mut steps = failure.into_iter().flat_map(|failure| &failure.steps);
                let gave_up =
                    slot.last == InstanceState::Failed && steps.any(|step| step.started_at >= update.since);
                is_new || gave_up || ended_early(workload, slot)
            }
        }
    };
    workload.slots.values().any(has_failed)
}

/// Whether new code has been started on data, and its host doesn't say that the data is unchanged.
fn has_suspect_data(ledger: &Ledger, workload: &Workload, update: Update) -> bool {
    let has_started = |slot: &&Slot| match &slot.placement {
        Some(placement) => !workload.is_outdated(placement),
        None => slot.failure.is_some() || ended_early(workload, slot),
    };
    let is_unchanged = |slot: &Slot| {
        let node = slot.placement.as_ref().map(|placement| placement.node).or(slot.home);
        let said =
            node.and_then(|id| ledger.nodes.get(&id)?.observed(&workload.spec.name, Concern::UnchangedData));
        said.is_some_and(|version| version.as_str() == update.version.to_string())
    };
    let may_be_migrated =
        workload.may_migrate_data() && !workload.slots.values().filter(has_started).all(is_unchanged);
    // The update is from a restored ledger, and may have been finished long before the loss of that cluster.
    let is_restored = update.version < ledger.id_offset && workload.spec.data_directory().is_some();
    ledger.has(Feature::SafeDefaults) && (may_be_migrated || is_restored)
}

/// How long the instance must serve to advance the rotation of its secrets. `None` if its serving shows nothing.
fn time_to_confirm_values(ledger: &Ledger, workload: &Workload, placement: &Placement) -> Option<Duration> {
    if !ledger.values_on_trial(workload, placement).is_empty() {
        let has_checks = !workload.spec_of(placement).checks.is_empty();
        return Some(if has_checks { Duration::ZERO } else { SETTLED_AFTER });
    }
    if workload.is_retrial_due() {
        return Some(SETTLED_AFTER);
    }
    let is_proving = !ledger.values_being_proven(workload, placement).is_empty();
    is_proving.then_some(Duration::from_millis(SECRET_PROBATION_MS))
}

/// Whether a change, a restart or a reload is still to reach the instance.
fn is_old(workload: &Workload, placement: &Placement) -> bool {
    workload.is_outdated(placement) || workload.awaits_restart(placement) || placement.reload.is_some()
}

/// Whether a new instance of the present change has ended with exit code 0 before it proved to work.
fn ended_early(workload: &Workload, slot: &Slot) -> bool {
    workload.update.is_some_and(|update| slot.ended_early_at >= Some(update.since))
}

/// `is_late`: the change began so long ago that it isn't to wait for nodes that are ill.
fn progress(choices: &Choices<'_, '_>, workload: &Workload, update: Update, is_late: bool) -> Progress {
    let ledger = choices.view.ledger;
    if let Some(why) =
        Volume::of_service(ledger, &workload.spec.name).and_then(|volume| volume.why_transfer_fails())
    {
        return Progress::Failed(why);
    }
    if Volume::of_service(ledger, &workload.spec.name).is_some_and(|volume| volume.is_moving()) {
        // New copies take as long as they need.
        return Progress::Waits;
    }
    let mut healthy = Some(update.since);
    let mut serving = 0;
    let mut longest: Option<(WallTime, Text)> = None;
    for index in workload.indexes() {
        let Some(slot) = workload.slots.get(&index) else { return Progress::Waits };
        let placement = slot.placement.as_ref();
        if ended_early(workload, slot) {
            return Progress::Failed(instances::EXITED_BEFORE_HEALTHY.with(&[&index]));
        }
        if let Some(why) = why_host_refuses(choices, workload, index, update) {
            return Progress::Failed(why);
        }
        if matches!(need(ledger, workload, index), Need::AwaitWorkload(_)) {
            healthy = None;
            continue;
        }
        // It has done its work.
        serving += usize::from(slot.idle);
        // Such as the instance of a node that is away.
        if placement.is_none() && planned_stops::is_skipped(choices, workload, index) {
            continue;
        }
        if placement.is_some_and(|placement| workload.is_outdated(placement) || placement.evicted.is_some()) {
            if let Some(Preparation { node, version, state: Readiness::Failed(why), .. }) = &slot.preparation
                && *version == update.version
            {
                return Progress::Failed(instances::NODE_UNABLE.with(&[&ledger.node_name(*node), &why]));
            }
            // It runs on by the earlier version.
            let next = choices.next(workload, index);
            // Its node may be ill for days. It gets the change when it is well.
            if is_late && slot.pinned.is_some() && next.as_ref().is_err_and(placement::WhyNot::is_unwell) {
                continue;
            }
            healthy = None;
            if choices.ends_here(workload, slot) {
                continue;
            }
            if let Err(why) = next
                && !why.may_pass()
            {
                let lack = placement::lack(ledger, &workload.spec);
                let why = lack.map_or_else(|| why.to_text(), |lack| general::REMARK.with(&[&why, &lack]));
                longest.get_or_insert((update.since, instances::NOT_REPLACEABLE.with(&[&index, &why])));
            }
            continue;
        }
        // An instance that ends by plan may never serve for long at a time.
        let cycles = placement.filter(|p| slot.cycles() && p.finished_at >= Some(update.since));
        let serves_since = placement.and_then(|placement| placement.serves_since(&workload.spec));
        if let Some(since) = cycles.map(|placement| placement.placed_at).or(serves_since) {
            healthy = healthy.map(|before| before.max(since));
            serving += 1;
            continue;
        }
        healthy = None;
        if let Some(why) = failed(ledger, workload, slot, update) {
            return Progress::Failed(instances::KEEPS_FAILING.with(&[&index, &why]));
        }
        // The stop has its own time limit, and says nothing about the new version.
        if placement.is_some_and(|placement| placement.former_is_stopping) {
            continue;
        }
        let mut since = slot.ordered_at.max(update.since);
        if workload.spec.driver.migrates_at_start() {
            // Its services may be migrating their data, so only the workload's own checks have a time limit.
            let running = placement.filter(|placement| placement.state == InstanceState::Running);
            let readiness = running.and_then(|placement| placement.checks.get(READY_CHECK));
            let Some(ready) = readiness.filter(|result| result.passing) else { continue };
            since = since.max(ready.since);
        }
        if longest.as_ref().is_none_or(|(before, _)| since < *before) {
            let within = Text::duration(workload.spec.update.healthy_within_ms);
            let check =
                placement.and_then(|placement| placement.checks.iter().find(|(_, check)| !check.passing));
            let why = check.map(|(check, result)| {
                records::CHECK_FAILED.with(&[&check_without_credentials(check), &result.output])
            });
            let late = instances::NOT_HEALTHY_IN_TIME.with(&[&index, &within]);
            longest = Some((since, late.with_detail(&why.unwrap_or_default())));
        }
    }
    match (healthy, longest) {
        (Some(_), _) if serving == 0 => Progress::Waits,
        (Some(since), _) => Progress::Healthy(since),
        (None, Some((since, reason))) => Progress::Unhealthy { since, reason },
        (None, None) => Progress::Waits,
    }
}

/// Why the change can't reach this instance: its reload has failed, or its host lacks something and no other one takes it.
fn why_host_refuses(
    choices: &Choices<'_, '_>,
    workload: &Workload,
    index: u32,
    update: Update,
) -> Option<Text> {
    let (ledger, slot) = (choices.view.ledger, workload.slots.get(&index)?);
    let host = match &slot.placement {
        Some(placement) if !workload.is_outdated(placement) => return None,
        Some(placement) if let Some(why) = placement.reload_error() => {
            return Some(files::RELOAD_FAILED.with(&[
                &workload.spec.name,
                &ledger.node_name(placement.node),
                why,
            ]));
        }
        Some(placement) => placement.node,
        // The change has stopped it before the host's report arrived.
        None => slot.home.filter(|_| slot.ordered_at >= update.since && workload.good_version != 0)?,
    };
    let node = ledger.nodes.get(&host)?;
    let obstacle =
        obstacles::obstacle(workload, node).filter(|obstacle| obstacle.version >= update.version)?;
    let is_stuck = match need(ledger, workload, index) {
        Need::Reload { .. } => true,
        Need::Evict { .. } if obstacles::is_missing_everywhere(ledger, workload) => true,
        Need::Evict { .. } | Need::Place => choices.next(workload, index).is_err_and(|why| !why.may_pass()),
        _ => false,
    };
    is_stuck.then(|| instances::NODE_UNABLE.with(&[&node.profile.name, &obstacle.text]))
}

/// Why the instance failed last, if it failed often enough since the change.
fn failed(ledger: &Ledger, workload: &Workload, slot: &Slot, update: Update) -> Option<Text> {
    let failure = ledger.failures.get(&slot.failure?)?;
    let steps = failure.steps.iter().filter(|step| step.started_at >= update.since);
    let mut restarts = steps.filter(|step| matches!(step.action, Action::Restart | Action::Migrate)).count();
    if failure.detected_at < update.since {
        // The steps also include restarts of the earlier version, and the first start of this one.
        let of_this_version = slot.placement.as_ref().map_or(0, |placement| placement.restarts);
        restarts = restarts.min(of_this_version as usize);
    }
    let blamed = failure
        .diagnosis
        .as_ref()
        .is_some_and(|diagnosis| diagnosis.cause == Cause::BadConfiguration && diagnosis.is_confident());
    let gave_up = slot.placement.is_none() && slot.last == InstanceState::Failed;
    let trusts = blamed && workload.spec.recovery.trust_diagnosis && failure.detected_at >= update.since;
    let fails = restarts >= RESTARTS || trusts || (gave_up && failure.declared_at >= update.since);
    fails.then(|| failure.last_reason().cloned().unwrap_or_else(|| instances::REASON_UNKNOWN.text()))
}
