//! Records when a workload should have run and was waiting for its start. No failure record covers that downtime.

use super::{
    spec::Kind,
    state::{Slot, Workload},
};
use crate::{
    ledger::{Feature, InstanceState, Ledger, Placement, is_default},
    limits::START_WAITS_MAX,
    time::WallTime,
};
use serde::{Deserialize, Serialize};

/// A start that takes less time is routine, and isn't remembered.
const ROUTINE_START_MS: u64 = 5_000;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartWaits {
    /// When the present wait began.
    #[serde(default, skip_serializing_if = "is_default")]
    pub since: Option<WallTime>,
    /// Oldest first.
    #[serde(default, skip_serializing_if = "is_default")]
    pub past: Vec<StartWait>,
    /// The total of the waits that no longer fit into `past`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub folded_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartWait {
    pub from: WallTime,
    pub to: WallTime,
}

impl StartWaits {
    /// Moves the present wait, if there is one, to the past ones.
    pub(in crate::ledger) fn finish(&mut self, to: WallTime) {
        self.past.extend(self.since.take().map(|from| StartWait { from, to }));
        if self.past.len() > START_WAITS_MAX {
            let oldest = self.past.remove(0);
            self.folded_ms = self.folded_ms.saturating_add(oldest.to.since_ms(oldest.from));
        }
    }
}

impl Workload {
    /// Whether the workload should run, and none of its instances has started or failed.
    fn waits_for_start(&self) -> bool {
        let starts = |placed: &Placement| {
            matches!(placed.state, InstanceState::Pending | InstanceState::Starting)
                && placed.evicted.is_none()
                && placed.restarts == 0
                && placed.halted_version.is_none()
        };
        let waits = |slot: &Slot| {
            slot.placement.as_ref().is_none_or(starts)
                && !slot.idle
                && slot.failure.is_none()
                && slot.lost.is_none()
        };
        (self.awaits_first_primary() || self.slots.values().all(waits)) && self.desired() > 0
    }

    fn awaits_first_primary(&self) -> bool {
        self.roles.as_ref().is_some_and(|roles| roles.system.is_none())
    }

    /// Begins a wait, or ends the present one.
    fn switch_start_wait(&mut self, now: WallTime) {
        let waits = &mut self.start_waits;
        match waits.since {
            None => waits.since = Some(now),
            Some(since) if !self.stopped && now.since_ms(since) < ROUTINE_START_MS => waits.since = None,
            Some(_) => waits.finish(now),
        }
    }
}

impl Ledger {
    /// Since when the workload has been waiting for its start. `None`: it isn't waiting.
    #[must_use]
    pub fn waiting_since(&self, workload: &Workload) -> Option<WallTime> {
        if self.has(Feature::StartWaits) {
            workload.start_waits.since
        } else {
            self.estimate_waiting_since(workload)
        }
    }

    /// For a wait that began at a feature level that doesn't record it.
    fn estimate_waiting_since(&self, workload: &Workload) -> Option<WallTime> {
        if !workload.waits_for_start() || !self.has(Feature::OrderTimes) {
            return None;
        }
        // Only then has it been wanted all the time, and its slots have its whole history.
        let is_uninterrupted = workload.pauses.is_empty() && self.id_offset == 0 && self.recoveries == 0;
        let is_unused = |slot: &Slot| {
            let has_finished = slot.placement.as_ref().is_some_and(|placed| placed.finished_at.is_some());
            slot.home.is_none() && slot.completed_at.is_none() && !has_finished
        };
        let never_ran = workload.awaits_first_primary()
            || (workload.spec.kind != Kind::Cron && workload.slots.values().all(is_unused));
        if is_uninterrupted && never_ran {
            return Some(workload.created_at);
        }
        workload.slots.values().map(|slot| slot.ordered_at).max()
    }

    /// Records the waits that are under way when the feature comes into force.
    pub(in crate::ledger) fn adopt_start_waits(&mut self) {
        let waiting = self.workloads.iter().filter(|(_, workload)| workload.waits_for_start());
        let with_time = waiting.map(|(name, workload)| {
            // An instance that is placed may only be restarting, after a long run.
            let is_unplaced = workload.slots.values().all(|slot| slot.placement.is_none());
            let since = self.estimate_waiting_since(workload).filter(|_| is_unplaced);
            (name.clone(), since.unwrap_or(self.clock))
        });
        for (name, since) in with_time.collect::<Vec<_>>() {
            if let Some(workload) = self.workloads.get_mut(&name) {
                workload.start_waits.since = Some(since);
            }
        }
    }

    /// Begins and ends the waits of changed workloads. Call it before `update_index`, which forgets what has changed.
    pub(in crate::ledger) fn record_start_waits(&mut self) {
        if !self.has(Feature::StartWaits) {
            return;
        }
        let is_outdated =
            |workload: &Workload| workload.waits_for_start() != workload.start_waits.since.is_some();
        let now = self.clock;
        self.workloads.amend_changed(is_outdated, |workload| workload.switch_start_wait(now));
    }
}
