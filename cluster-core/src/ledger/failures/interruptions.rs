//! Records since when an instance that should serve doesn't, and keeps a failure record once that has passed its deadline.
//! `serving` has the states and their deadlines.
//!
//! The slot doesn't refer to this record, so that it changes no decision about restarts, placement or data.

use super::state::{Failure, Method, Subject};
use crate::{
    ids::FailureId,
    ledger::{
        Feature, Ledger, Reply, Slot, Workload,
        apply::{Entry, Outcome},
        databases::roles::stale,
        is_default, listed_name,
    },
    limits::clip_evidence,
    serving::{self, Stage, State},
    text::Text,
    time::WallTime,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A time in which an instance doesn't serve. Each slot has at most one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Interruption {
    pub since: WallTime,
    /// The furthest stage so far. Only a further one renews the deadline, so repeated restarts can't put it off.
    pub reached: Stage,
    pub reached_at: WallTime,
    #[serde(default, skip_serializing_if = "is_default")]
    pub failure: Option<FailureId>,
}

impl Interruption {
    /// `stage` is the instance's present one.
    #[must_use]
    pub fn is_overdue(&self, workload: &Workload, index: u32, stage: Stage, now: WallTime) -> bool {
        self.failure.is_some() || now.since_ms(self.reached_at) >= stage.deadline_ms(workload, index)
    }
}

impl Ledger {
    #[must_use]
    pub fn interruption(&self, name: &str, index: u32) -> Option<&Interruption> {
        self.interruptions.get(name)?.get(&index)
    }

    /// Whether a missed deadline opens a failure record. It doesn't during maintenance, or if a record covers the downtime.
    #[must_use]
    pub fn enforces_deadline(&self, name: &str, index: u32) -> bool {
        self.interruption(name, index).is_some_and(|interruption| interruption.failure.is_none())
            && self.slot(name, index).is_some_and(|slot| slot.failure.is_none() && slot.lost.is_none())
            && !self.maintenance.covers(name)
    }

    pub(in crate::ledger) fn instance_overdue(
        &mut self,
        entry: &Entry<'_>,
        name: &str,
        index: u32,
        since: WallTime,
        reason: &Text,
    ) -> Outcome {
        let is_current = self.interruption(name, index).is_some_and(|known| known.since == since);
        if !is_current || !self.enforces_deadline(name, index) {
            return Err(stale("the missed deadline"));
        }
        let failure = Failure {
            last_seen_at: since,
            detected_at: entry.now,
            declared_at: entry.now,
            evidence: clip_evidence(core::slice::from_ref(reason)),
            ..Failure::new(Subject::Workload(name.to_owned(), index), name.to_owned(), Method::Deadline)
        };
        let id = self.add_failure(entry, failure);
        if let Some(interruption) = self.interruptions.get_mut(name).and_then(|all| all.get_mut(&index)) {
            interruption.failure = Some(id);
        }
        Ok(Reply::Done)
    }

    /// Lets the interruptions of this workload, or with `None` of all, begin now: the time so far was planned.
    pub(in crate::ledger) fn renew_deadlines(&mut self, workload: Option<&str>) {
        let concerned = self
            .interruptions
            .iter_mut()
            .filter(|(name, _)| workload.is_none_or(|only| only == name.as_str()));
        for interruption in concerned.flat_map(|(_, all)| all.values_mut()) {
            if interruption.failure.is_none() {
                interruption.since = self.clock;
                interruption.reached_at = self.clock;
            }
        }
    }

    /// Records the interruptions that are under way when the feature comes into force.
    pub(in crate::ledger) fn adopt_interruptions(&mut self, entry: &Entry<'_>) {
        let names: Vec<String> = self.listed_workloads().map(|(name, _)| name.clone()).collect();
        for name in names {
            self.update_interruptions(entry, name);
        }
    }

    /// Begins and ends the interruptions of changed workloads. Call it before `update_index`, which forgets what has changed.
    pub(in crate::ledger) fn record_interruptions(&mut self, entry: &Entry<'_>) {
        if !self.has(Feature::ServingDeadlines) {
            return;
        }
        let services: BTreeSet<String> =
            self.workloads.changed_names().map(|name| listed_name(name).to_owned()).collect();
        for name in services {
            self.update_interruptions(entry, name);
        }
    }

    fn update_interruptions(&mut self, entry: &Entry<'_>, name: String) {
        let states =
            self.workloads.get(&name).map(|workload| serving::states(self, workload)).unwrap_or_default();
        let mut current = BTreeMap::new();
        for (index, interruption) in self.interruptions.remove(&name).unwrap_or_default() {
            match (states.get(&index), interruption.failure) {
                (Some(State::Serving), Some(id)) if !self.may_fail_again(&name, index) => {
                    self.recover_failure(entry, id, "serving", entry.now);
                }
                (None, Some(id)) => self.close_failure(entry, id, "stopped"),
                (Some(State::Interrupted(_)), None) | (Some(_), Some(_)) => {
                    current.insert(index, interruption);
                }
                (Some(State::Serving | State::Covered) | None, None) => {}
            }
        }
        for (index, state) in states {
            let State::Interrupted(stage) = state else { continue };
            let begun =
                Interruption { since: entry.now, reached: stage, reached_at: entry.now, failure: None };
            let interruption = current.entry(index).or_insert(begun);
            if stage > interruption.reached {
                interruption.reached = stage;
                interruption.reached_at = entry.now;
            }
        }
        if !current.is_empty() {
            self.interruptions.insert(name, current);
        }
    }

    /// Whether the instance has also exited during its interruption, and hasn't run for long enough since.
    fn may_fail_again(&self, name: &str, index: u32) -> bool {
        let is_on_trial = |slot: &Slot| slot.failure.is_some_and(|id| self.runs_again_since(id).is_some());
        self.slot(name, index).is_some_and(is_on_trial)
    }
}
