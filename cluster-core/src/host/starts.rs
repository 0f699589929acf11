//! Takes an instance from the decision of its slot to its running process.

use super::{
    Effect, Host, Installed, Key, Launch, Notice, Process, StartFacts, Turn,
    conditions::{self, Start},
    instance::{Instance, Provenance, State},
};
use crate::{
    ids::InstanceId,
    instance::{Event as SlotEvent, Outcome},
    lease::LONG_LEASE_MS,
    ledger::Report,
    text::{Text, catalogue::starts},
};
use std::collections::BTreeMap;

impl Host {
    pub(super) fn begin_start(&mut self, turn: &mut Turn<'_>, key: &Key, id: InstanceId) {
        let state = State::Waiting { since: turn.now.raw, has_proposed_ports: false };
        let earlier = self
            .instances
            .insert(id, Instance::new(Some(key.clone()), Provenance::Started { data_path: None }, state));
        assert!(earlier.is_none(), "each instance has an id of its own");
        self.slot_mut(key).has_lost_lease = false;
        turn.emit(Effect::Examine { instance: id, ports: self.assigned_ports(id) });
    }

    pub(super) fn examine_waiting_starts(&self, turn: &mut Turn<'_>) {
        for (id, instance) in &self.instances {
            if matches!(instance.state(), State::Waiting { .. }) {
                turn.emit(Effect::Examine { instance: *id, ports: self.assigned_ports(*id) });
            }
        }
    }

    pub(super) fn examined(&mut self, turn: &mut Turn<'_>, id: InstanceId, facts: &StartFacts) {
        let Some(&State::Waiting { since, has_proposed_ports }) =
            self.instances.get(&id).map(Instance::state)
        else {
            return;
        };
        let Some((key, wanted)) = self.key_of(id).zip(self.wanted_of(id)) else {
            return self.fail_start(turn, id, starts::SPECIFICATION_UNKNOWN.text());
        };
        let slot = &self.slots[key];
        let placement = slot.machine.live_placement().expect("an instance holds its slot");
        if !facts.taken_ports.is_empty() && !has_proposed_ports {
            self.propose_ports(turn, id, facts);
            self.instance_mut(id).enter(State::Waiting { since, has_proposed_ports: true });
        } else if conditions::are_met(
            &Start { host: self, slot, wanted, placement, facts },
            turn.now.raw.since(since),
        ) {
            turn.emit(Effect::Install { instance: id, spec: Box::new(slot.spec_of_files(wanted).clone()) });
            self.instance_mut(id).enter(State::Installing);
        }
    }

    /// The ports that the ledger has assigned for port 0, if it can replace them.
    fn assigned_ports(&self, id: InstanceId) -> BTreeMap<String, u16> {
        let Some(wanted) = self.wanted_of(id) else {
            return BTreeMap::new();
        };
        let assigned = wanted.ports.iter().filter(|(name, _)| wanted.spec.ports.get(*name) == Some(&0));
        assigned.map(|(name, port)| (name.clone(), *port)).collect()
    }

    fn propose_ports(&self, turn: &mut Turn<'_>, id: InstanceId, facts: &StartFacts) {
        let ports: BTreeMap<String, u16> =
            facts.taken_ports.iter().filter_map(|(name, free)| Some((name.clone(), (*free)?))).collect();
        turn.note(self.key_of(id), id, Notice::PortsTaken { proposed: ports.clone() });
        self.report_of(turn, id, Report::PortsChosen { ports });
    }

    /// Reports the assigned ports with which an instance starts. A port may have become free while the proposal of another
    /// one is still on its way to the ledger. Reports keep their order, so this one corrects it.
    fn confirm_ports(&self, turn: &mut Turn<'_>, id: InstanceId) {
        let ports = self.assigned_ports(id);
        if !ports.is_empty() {
            self.report_of(turn, id, Report::PortsChosen { ports });
        }
    }

    pub(super) fn installed(&mut self, turn: &mut Turn<'_>, id: InstanceId, result: Result<Installed, Text>) {
        let is_awaited = self.instances.get(&id).map(Instance::state) == Some(&State::Installing);
        if is_awaited && let Err(reason) = result.and_then(|installed| self.launch(turn, id, installed)) {
            self.fail_start(turn, id, reason);
        }
    }

    fn launch(&mut self, turn: &mut Turn<'_>, id: InstanceId, installed: Installed) -> Result<(), Text> {
        let (key, wanted) =
            self.key_of(id).zip(self.wanted_of(id)).ok_or(starts::SPECIFICATION_UNKNOWN.text())?;
        let placement = self.live_placement(key).expect("an instance holds its slot");
        assert!(!self.is_stopping && !self.has_unidentified(), "nothing may start on this host");
        let may_pause = placement.epoch.is_short();
        let launch = Launch {
            instance: id,
            key: key.clone(),
            placement,
            lease_ms: if placement.epoch.is_long() { LONG_LEASE_MS } else { self.rules.lease_ms },
            freeze_for_ms: if may_pause { wanted.spec.freeze_for_ms() } else { 0 },
            has_new_files: installed.has_changed_files,
            earlier_secrets: installed.earlier_secrets,
        };
        let data_path = wanted.spec.storage.snapshots().map(|data| data.path.clone());
        let instance = self.instance_mut(id);
        instance.enter(State::Launched);
        instance.origin = Provenance::Started { data_path };
        instance.pauses_without = launch.pauses_without();
        self.confirm_ports(turn, id);
        turn.emit(Effect::Launch(launch));
        if installed.secrets_through > 0 {
            self.report_of(turn, id, Report::SecretsLoaded { through: installed.secrets_through });
        }
        if let Some(reason) = installed.refusal {
            self.report_of(turn, id, Report::SecretsRefused { reason });
        }
        turn.has_changes = true;
        Ok(())
    }

    pub(super) fn fail_start(&mut self, turn: &mut Turn<'_>, id: InstanceId, reason: Text) {
        turn.note(self.key_of(id), id, Notice::StartFailed(reason.clone()));
        self.end_start(turn, id, reason);
    }

    /// For an instance that has no guard.
    pub(super) fn end_start(&mut self, turn: &mut Turn<'_>, id: InstanceId, reason: Text) {
        if let Some(key) = self.key_of(id).cloned() {
            let outcome = Outcome::StartFailed(reason);
            self.step_slot(turn, &key, SlotEvent::GuardEnded { instance: id, outcome, confirmed: true });
        }
    }

    /// A guard that has replaced another one reports the same process again.
    pub(super) fn started(&mut self, turn: &mut Turn<'_>, id: InstanceId, process: Process) {
        let Some(instance) = self.instances.get_mut(&id) else { return };
        instance.enter(match *instance.state() {
            State::Launched | State::Running { .. } => {
                State::Running { process, paused_since: instance.paused_since() }
            }
            State::Draining { until, .. } => State::Draining { process, until },
            State::Stopping { .. } => State::Stopping { process: Some(process) },
            State::Waiting { .. } | State::Installing | State::Unproven { .. } => return,
        });
        turn.has_changes = true;
        // A server waits for its orders.
        self.review.servers_ordered_at = None;
        self.report_running(turn, id, process);
    }

    pub(super) fn report_running(&mut self, turn: &mut Turn<'_>, id: InstanceId, process: Process) {
        if let Some(key) = self.key_of(id).cloned() {
            let Process { pid, started_at, .. } = process;
            self.step_slot(turn, &key, SlotEvent::GuardStarted { instance: id, pid, started_at });
        }
    }

    pub(super) fn instance_mut(&mut self, id: InstanceId) -> &mut Instance {
        self.instances.get_mut(&id).expect("an instance has its record until it is forgotten")
    }
}
