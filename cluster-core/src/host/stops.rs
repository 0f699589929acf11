//! Stops instances. One that stops by plan keeps serving until its clients have noticed.

use super::{
    Effect, Host, LastSnapshot, Notice, Turn,
    desired::instances_here,
    instance::{Provenance, State},
};
use crate::{
    ids::InstanceId,
    instance::Event as SlotEvent,
    ledger::{Feature, Ledger, Report},
    text::catalogue::starts,
};
use core::time::Duration;

/// How long a stop waits for those of the workloads that start after it.
const SUCCESSORS_STOP_WITHIN: Duration = Duration::from_secs(30);

impl Host {
    /// Tells the guards of processes how they are stopped by now. A change of that restarts no instance.
    pub(super) fn update_stop_settings(&mut self, turn: &mut Turn<'_>, ledger: &Ledger) {
        for (key, placement) in instances_here(ledger, self.node) {
            // An instance that waits for its replacement keeps the settings that it has.
            if let Some(workload) =
                ledger.workloads.get(&key.0).filter(|workload| !workload.is_outdated(placement))
                && workload.spec.driver.capabilities().runs_host_command
                && let Some(live) =
                    self.live_placement(&key).filter(|live| live.generation == placement.generation)
                && let Some(instance) = self.slots[&key].machine.live_instance()
            {
                // The signal of another version may be meant for another program.
                let sets_signal = live.version == placement.version;
                self.instance_mut(instance).stop_settings = Some(workload.spec.recovery);
                turn.emit(Effect::SetStop { instance, recovery: workload.spec.recovery, sets_signal });
            }
        }
    }

    pub(super) fn stop_all(&mut self, turn: &mut Turn<'_>) {
        self.is_stopping = true;
        self.review.seen = None;
        self.step_slots(turn, |_, _, _| Some(SlotEvent::Desired(None)));
        for id in self.unidentified() {
            self.stop(turn, id);
        }
    }

    /// Stops an instance, after its `drain_wait` if it serves.
    pub(super) fn drain_and_stop(&mut self, turn: &mut Turn<'_>, id: InstanceId) {
        let instance = &self.instances[&id];
        let wanted = self.wanted_of(id).filter(|_| instance.serves());
        let wait =
            wanted.map(|wanted| wanted.spec.drain_wait(wanted.current.others_serve)).unwrap_or_default();
        let hands_over = instance.serves() && !self.handover_limit(id).is_zero();
        let Some(process) =
            instance.running().filter(|_| !wait.is_zero() || hands_over || self.awaits_successors(id))
        else {
            return self.stop(turn, id);
        };
        turn.note(self.key_of(id), id, Notice::Drains(wait));
        self.instance_mut(id).enter(State::Draining { process, until: turn.now.raw + wait });
    }

    /// Stops go in the reverse order of `after`: in the cluster, and on this host when its agent stops everything.
    fn awaits_successors(&self, id: InstanceId) -> bool {
        let Some(key) = self.key_of(id).filter(|_| self.instances[&id].health.is_healthy()) else {
            return false;
        };
        let mut beside = self.instances.keys().filter_map(|other| self.wanted_of(*other));
        self.wanted.get(key).is_some_and(|wanted| wanted.current.awaits_successors)
            || (self.is_stopping && beside.any(|other| other.spec.after.contains(&key.0)))
    }

    /// How long the instance may still be needed for the clients of an address. Without a leader, no host takes that over.
    fn handover_limit(&self, id: InstanceId) -> Duration {
        let is_stranded = self.is_stopping && self.leaderless_since.is_some();
        let wanted = self.wanted_of(id).filter(|wanted| !wanted.current.handovers.is_empty() && !is_stranded);
        Duration::from_millis(wanted.map_or(0, |wanted| wanted.spec.hands_over_within_ms()))
    }

    /// Whether a stop must wait for the cloud's API, because it would make the service unreachable. A shutdown doesn't wait.
    fn keeps_clients(&self, id: InstanceId) -> bool {
        !self.is_stopping && self.wanted_of(id).is_some_and(|wanted| wanted.current.keeps_clients)
    }

    pub(super) fn stop_drained(&mut self, turn: &mut Turn<'_>) {
        let now = turn.now.raw;
        let is_due = |id: &InstanceId| match *self.instances[id].state() {
            State::Draining { .. } if self.keeps_clients(*id) => false,
            State::Draining { until, .. } if self.awaits_successors(*id) => {
                now >= until + SUCCESSORS_STOP_WITHIN
            }
            State::Draining { until, .. } => now >= until + self.handover_limit(*id),
            _ => false,
        };
        for id in self.instances.keys().copied().filter(is_due).collect::<Vec<_>>() {
            self.stop(turn, id);
        }
    }

    pub(super) fn stop(&mut self, turn: &mut Turn<'_>, id: InstanceId) {
        turn.has_changes = true;
        let instance = self.instance_mut(id);
        match instance.state() {
            State::Waiting { .. } | State::Installing => {
                return self.end_start(turn, id, starts::START_CANCELLED.text());
            }
            State::Launched | State::Running { .. } | State::Draining { .. } => {
                instance.enter(State::Stopping { process: instance.process() });
                self.report_restart(turn, id);
            }
            State::Stopping { .. } | State::Unproven { .. } => {}
        }
        // The client process of an engine needs a little longer than the service.
        let of_process =
            self.wanted_of(id).filter(|wanted| wanted.spec.driver.capabilities().runs_host_command);
        let has_failed = self.key_of(id).is_some_and(|key| self.slots[key].machine.is_stopping_unhealthy());
        let settings = self.instances[&id].stop_settings.or(of_process.map(|wanted| wanted.spec.recovery));
        let timeout = settings.map(|settings| {
            Duration::from_millis(if has_failed {
                settings.stop_timeout_ms
            } else {
                settings.planned_stop_of_process_ms()
            })
        });
        turn.emit(Effect::Stop { instance: id, timeout, last_snapshot: self.last_snapshot(id) });
    }

    /// The ledger has the new version for an instance that restarts in place. While the former process is stopping, that
    /// version must not look healthy.
    fn report_restart(&self, turn: &mut Turn<'_>, id: InstanceId) {
        if let Some(key) = self.key_of(id)
            && let Some(live) = self.live_placement(key)
            && let Some(next) = self.wanted.get(key).and_then(|wanted| wanted.placement)
            && next.generation == live.generation
            && next.version != live.version
        {
            let is_known = Feature::SafeDefaults.is_in(self.rules.level);
            let report = if is_known { Report::StopsForUpdate } else { Report::Starting };
            self.report(turn, key, live.generation, id, report);
        }
    }

    fn last_snapshot(&self, id: InstanceId) -> LastSnapshot {
        let Some(wanted) = self.wanted_of(id) else { return LastSnapshot::AsAtStart };
        let Some(data) = wanted.spec.storage.snapshots() else { return LastSnapshot::AsAtStart };
        let keeps_path = match &self.instances[&id].origin {
            Provenance::Started { data_path: Some(path) } => *path == data.path,
            _ => true,
        };
        if wanted.stays && keeps_path { LastSnapshot::Skipped } else { LastSnapshot::WithPresentSettings }
    }
}
