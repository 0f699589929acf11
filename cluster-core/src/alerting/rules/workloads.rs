//! The built-in rules about workloads: instances that are down, changes that were taken back, and data without a new
//! snapshot.

use super::{BACKUPS_MISSED, CRASH_LOOP_RUNS, Evaluation, START_LATE_AFTER, WORKLOAD_DOWN_AFTER};
use crate::{
    alerting::text,
    ids::FailureId,
    ledger::{
        Action, Cause, Failure, FailureState, InstanceState, Ledger, Mark, Placement, Slot, Subject, Workload,
    },
    recovery,
};
use core::time::Duration;
use std::collections::BTreeMap;

/// How long `CrashLoop` waits for the leader to move the instance or to give it up, so that it can say which.
const DECIDED_WITHIN: Duration = Duration::from_secs(1);
/// A script that has set a certificate gets this time to set the key, before the refusal raises an alert.
const REFUSAL_LASTS: Duration = Duration::from_secs(5);
/// The end of the key of a `CrashLoop` alert that says that the instance is given up.
const GIVEN_UP: &str = "/given-up";

impl<'a> Evaluation<'a> {
    pub(super) fn instances(&mut self) {
        let ledger = self.view.ledger;
        let crash_loops = self.crash_loops();
        let looping = crash_loops.keys().filter_map(|(name, _)| ledger.workloads.get_key_value(name));
        let looping = looping.map(|(name, workload)| (name.as_str(), workload));
        let examined: BTreeMap<&str, &Workload> =
            ledger.workloads.marked(Mark::Unsettled).chain(looping).collect();
        for (name, workload) in examined {
            for (index, slot) in &workload.slots {
                // Its failure has lost its meaning.
                if recovery::places::is_excluded(ledger, workload, slot) {
                    continue;
                }
                if let Some(keys) = crash_loops.get(&(name, *index))
                    && self.is_in_crash_loop(keys[0], workload, *index, slot)
                {
                    self.holding.extend(keys.iter().map(|key| (*key).to_owned()));
                    if !keys.iter().any(|key| key.ends_with(GIVEN_UP)) {
                        self.follow_up_if_given_up(name, *index, slot);
                    }
                    continue;
                }
                let Some(id) = slot.failure else { continue };
                let Some(failure) = ledger.failures.get(&id) else { continue };
                if failure.has_ended() || self.is_reported_as_overdue(name, *index) {
                    continue;
                }
                if ledger.counts_attempts(workload) {
                    self.job(workload, slot, id, failure);
                } else {
                    let is_unplaceable = self.unplaceable.contains(name, *index);
                    self.instance(name, *index, slot, id, failure, is_unplaceable);
                }
            }
        }
    }

    /// The keys of the `CrashLoop` alerts that fire, by workload and index.
    fn crash_loops(&self) -> BTreeMap<(&'a str, u32), Vec<&'a str>> {
        let firing = self.firing.iter().filter(|(key, _)| key.starts_with("CrashLoop/"));
        let by_instance = firing.filter_map(|(key, alert)| {
            let index = alert.labels.get("index")?.parse().ok()?;
            Some(((alert.labels.get("workload")?.as_str(), index), *key))
        });
        let mut keys: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (instance, key) in by_instance {
            keys.entry(instance).or_default().push(key);
        }
        keys
    }

    /// The first alert of the crash loop said that other nodes would be tried. This one says that they didn't help.
    fn follow_up_if_given_up(&mut self, workload: &str, index: u32, slot: &Slot) {
        let ledger = self.view.ledger;
        let Some((id, failure)) = slot.failure.and_then(|id| ledger.failures.get_key_value(&id)) else {
            return;
        };
        if failure.state == FailureState::Unrecoverable {
            let mut draft = text::instance(ledger, "CrashLoop", workload, index, slot, *id, failure);
            // Alertmanager would merge two alerts with the same labels.
            draft.labels.insert("follow_up".to_owned(), "given_up".to_owned());
            self.drafts.push((format!("CrashLoop/{workload}/{index}/{id}{GIVEN_UP}"), draft));
        }
    }

    /// Whether the instance whose alert `key` fires is still in its crash loop. Between two crashes its failure may
    /// recover, and the next crash opens another one.
    fn is_in_crash_loop(&mut self, key: &str, workload: &Workload, index: u32, slot: &Slot) -> bool {
        if !workload.wants(index) || slot.idle {
            return false;
        }
        let placement = slot.placement.as_ref().filter(|_| slot.failure.is_none());
        let serves_since =
            placement.and_then(|placement| placement.serves_since(workload.spec_of(placement)));
        let Some(since) = serves_since else { return true };
        let window = Duration::from_millis(workload.spec.restart_window_ms());
        let ran = longest_run(self.view.ledger, workload, index, slot, window);
        self.held_since(format!("{key}/{}", since.0), since) < (CRASH_LOOP_RUNS * ran).min(window)
    }

    fn instance(
        &mut self,
        workload: &str,
        index: u32,
        slot: &Slot,
        id: FailureId,
        failure: &Failure,
        is_unplaceable: bool,
    ) {
        let down = format!("WorkloadDown/{workload}/{index}/{id}");
        let crash_loop = format!("CrashLoop/{workload}/{index}/{id}");
        let fires = |key: &String| self.firing.contains_key(key.as_str());
        if fires(&down) || fires(&crash_loop) {
            // The first of the two alerts stays until the failure closes.
            self.holding.extend([down, crash_loop]);
            return;
        }
        let ledger = self.view.ledger;
        // NodeDead or DataWaits reports an instance that waits for its host.
        let waits = text::waits_for_host(ledger, failure);
        let age = self.age_ms(failure.declared_at);
        let late = self.holds_for(&down, WORKLOAD_DOWN_AFTER, Some(age));
        let pending = slot.placement.as_ref().filter(|placement| placement.state == InstanceState::Pending);
        let starts_late = pending.is_some_and(|placement| {
            let key = format!("{down}/{}", placement.generation);
            self.holds_for(&key, START_LATE_AFTER, Some(self.age_ms(placement.placed_at)))
        });
        // What was lost with a node that is back begins to start now.
        let cause = failure.caused_by.and_then(|id| ledger.failures.get(&id));
        let back = cause.and_then(|cause| cause.recovered_at).map(|at| self.age_ms(at));
        let alone_for = back.map_or(age, |back| back.min(age));
        let is_excused = is_unplaceable || is_explained(ledger, failure) || waits;
        let is_alone = self.is_down_by_itself(&down, alone_for, is_excused) || starts_late;
        // Otherwise the alert about the change that was taken back says it all.
        let by_change = ledger.workloads.get(workload).is_some_and(|workload| {
            let taken_back =
                workload.rolled_back.as_ref().is_some_and(|change| failure.declared_at <= change.at);
            taken_back || (workload.update.is_some() && workload.good_version != 0)
        });
        if gave_up(slot, failure) && !waits && (late || !by_change) {
            if !self.has_cause(&crash_loop, failure) {
                return;
            }
            let is_given_up = failure.state == FailureState::Unrecoverable;
            let is_undecided = !is_given_up && slot.placement.is_none();
            if is_undecided && !self.holds_for(&format!("{crash_loop}/decision"), DECIDED_WITHIN, None) {
                return;
            }
            let key = if is_given_up { format!("{crash_loop}{GIVEN_UP}") } else { crash_loop };
            self.holding.insert(key.clone());
            self.drafts.push((key, text::instance(ledger, "CrashLoop", workload, index, slot, id, failure)));
        } else if is_alone && late && ledger.runs_again_since(id).is_none() {
            self.drafts
                .push((down, text::instance(ledger, "WorkloadDown", workload, index, slot, id, failure)));
        }
    }

    /// Whether nothing else has explained for long enough why the instance is down. One that couldn't run before gets
    /// time to start: its node is just back. `age`: for how long nothing else has, as far as the ledger says.
    pub(super) fn is_down_by_itself(&mut self, down: &str, age: u64, is_excused: bool) -> bool {
        let excused = format!("{down}/excused");
        let was_excused = self.since.contains_key(&excused);
        if is_excused || was_excused {
            self.holds_for(&excused, Duration::ZERO, None);
        }
        let age = (!was_excused).then_some(age);
        !is_excused && self.holds_for(&format!("{down}/alone"), WORKLOAD_DOWN_AFTER, age)
    }

    /// Changes that were rolled back, and refused values of secrets. The next change resolves the alert.
    pub(super) fn updates(&mut self) {
        for (name, workload) in self.view.ledger.workloads.marked(Mark::RolledBack) {
            if let Some(taken_back) = workload.rolled_back.as_ref().filter(|_| !workload.deleted) {
                let key = format!("UpdateRolledBack/{name}/{}", taken_back.version);
                self.holding.insert(key.clone());
                self.drafts.push((key, text::rolled_back(workload, taken_back)));
            }
        }
        for (name, workload) in self.view.ledger.workloads.marked(Mark::Rotating) {
            let Some(refusal) = workload.describe_refusal().filter(|_| workload.desired() > 0) else {
                continue;
            };
            let key = format!("UpdateRolledBack/{name}/secrets");
            if self.holds_for(&key, REFUSAL_LASTS, None) {
                self.drafts.push((key, text::refused_secrets(name, refusal)));
            }
        }
    }

    /// Data of running instances without a new snapshot for too long.
    pub(super) fn backups(&mut self) {
        for (name, workload) in self.view.ledger.workloads.marked(Mark::Data) {
            let Some(data) = workload.spec.storage.snapshots() else { continue };
            let most = BACKUPS_MISSED * Duration::from_millis(data.backup.every_ms);
            for (index, slot) in &workload.slots {
                let runs = |p: &&Placement| p.evicted.is_none() && p.state == InstanceState::Running;
                let Some(placement) = slot.placement.as_ref().filter(runs) else { continue };
                let backup = slot.backup.clone().unwrap_or_default();
                let taken_at = backup.newest.as_ref().map(|newest| newest.taken_at);
                // A new placement begins with a snapshot if it is due. A change may have asked for the first ones.
                let changed_at =
                    workload.versions.last().map(|version| version.applied_at).unwrap_or_default();
                let since = taken_at.unwrap_or(changed_at).max(placement.placed_at);
                let key = format!("BackupOverdue/{name}/{index}/{}", since.0);
                if self.held_since(key.clone(), since) >= most {
                    self.drafts.push((key, text::backup_overdue(name, *index, &backup, most)));
                }
            }
        }
    }

    /// The ledger without a new backup for too long.
    pub(super) fn ledger_backup(&mut self) {
        let Some(backup) = &self.view.ledger.backup else { return };
        let most = BACKUPS_MISSED * Duration::from_millis(backup.spec.every_ms);
        let taken_at = backup.status.newest.as_ref().map(|newest| newest.taken_at);
        let since = taken_at.unwrap_or_default().max(backup.since);
        let key = format!("LedgerBackupOverdue/{}", since.0);
        if self.held_since(key.clone(), since) >= most {
            self.drafts.push((key, text::ledger_backup_overdue(&backup.status, most)));
        }
    }
}

/// The longest time that the instance ran between two of its latest failures, or before the first one. A run of a whole
/// `window` separates failures that have nothing to do with each other.
fn longest_run(ledger: &Ledger, workload: &Workload, index: u32, slot: &Slot, window: Duration) -> Duration {
    let subject = Subject::Workload(workload.spec.name.clone(), index);
    let mut longest = Duration::ZERO;
    let mut failures = ledger.failures.values().rev().filter(|failure| failure.subject == subject).peekable();
    while let Some(failure) = failures.next() {
        let began = failures.peek().map_or(Some(slot.ordered_at), |earlier| earlier.recovered_at);
        let ran = began.map(|began| Duration::from_millis(failure.detected_at.since_ms(began)));
        match ran.filter(|ran| *ran < window) {
            Some(ran) => longest = longest.max(ran),
            None => break,
        }
    }
    longest
}

/// Whether the open failure of a node caused this one. Then the node's alert covers it.
fn is_explained(ledger: &Ledger, failure: &Failure) -> bool {
    let cause = failure.caused_by.and_then(|id| ledger.failures.get(&id));
    cause.is_some_and(|cause| matches!(cause.subject, Subject::Node(_)) && cause.is_open())
}

/// Whether a node used up its restarts of the instance, or the leader its moves. This stays true while the failure is
/// open: an instance that was given up once and then moved is still in a crash loop, until it runs.
fn gave_up(slot: &Slot, failure: &Failure) -> bool {
    let given_up_by_node = slot.placement.is_none() && slot.last == InstanceState::Failed;
    let count = |action: Action| failure.steps.iter().filter(|step| step.action == action).count();
    let moved_on_exit = failure.method.is_of_instance() && count(Action::Migrate) > 0;
    // It left a full disk at once. That is no crash loop unless it fails elsewhere, too.
    let is_disk = failure
        .words
        .clue
        .as_ref()
        .is_some_and(|clue| matches!(clue.cause, Cause::DiskFull | Cause::DiskFailing));
    let left_at_once = is_disk && count(Action::Restart) == 0 && count(Action::Migrate) < 2;
    failure.state == FailureState::Unrecoverable || !left_at_once && (given_up_by_node || moved_on_exit)
}
