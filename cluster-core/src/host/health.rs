//! Which instances are healthy. One whose check fails is stopped, and its exit counts as a failure.

use super::{CheckResult, ClientNews, Effect, Host, Notice, Turn, instance::Instance};
use crate::text::redaction::check_without_credentials;
use crate::{
    ids::InstanceId,
    instance::Event as SlotEvent,
    ledger::{READY_CHECK, Report, Workload, WorkloadSpec},
    text::catalogue::records,
};
use std::collections::BTreeSet;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Verdict {
    #[default]
    Starting,
    /// It stays so while it is stopped by plan.
    Healthy,
    /// This is final.
    Unhealthy,
}

#[derive(Debug, Default)]
pub(super) struct Health {
    verdict: Verdict,
    /// The checks that have passed at least once.
    passed: BTreeSet<String>,
    /// A check has failed during maintenance or a reload.
    pub was_excused: bool,
    /// It is a unit in maintenance.
    pub is_unchecked: bool,
}

impl Health {
    pub const fn is_healthy(&self) -> bool {
        matches!(self.verdict, Verdict::Healthy)
    }

    pub fn note_healthy(&mut self) {
        if self.verdict == Verdict::Starting {
            self.verdict = Verdict::Healthy;
        }
    }

    pub fn has_passed_checks_of(&self, spec: &WorkloadSpec) -> bool {
        spec.checks.iter().all(|check| self.passed.contains(&check.probe.to_string()))
    }
}

impl Host {
    pub(super) fn checked(&mut self, turn: &mut Turn<'_>, id: InstanceId, result: CheckResult) {
        let CheckResult { check, passing, output, starting, passed_ms_ago } = result;
        let is_excused = !passing && !starting && self.is_excused(turn.now, id);
        let Some(instance) = self.instances.get_mut(&id).filter(|instance| instance.paused_since().is_none())
        else {
            return;
        };
        instance.health.was_excused |= is_excused;
        if passing && instance.running().is_some() {
            instance.health.passed.insert(check.clone());
            turn.has_changes |= !instance.health.is_healthy();
        }
        let wanted = self.wanted_of(id);
        // A mistake in a new check would otherwise stop all instances at once. If it keeps failing, the change is rolled back.
        let is_on_trial = !passing && wanted.is_some_and(|wanted| wanted.tried.contains(&check));
        let restarts = check == READY_CHECK
            || wanted
                .is_none_or(|wanted| wanted.spec.checks.iter().any(|known| known.probe.to_string() == check));
        let starting = starting || is_excused || is_on_trial;
        let why = records::CHECK_FAILED.with(&[&check_without_credentials(&check), &output]);
        self.report_of(turn, id, Report::Checked { check, passing, output, starting, passed_ms_ago });

        let is_failure = !passing && !starting && restarts && self.generation_of(id).is_some();
        if let Some(key) = self.key_of(id).filter(|_| is_failure).cloned() {
            turn.note(Some(&key), id, Notice::Unhealthy(why.clone()));
            turn.emit(Effect::Investigate(key.clone()));
            turn.has_changes = true;
            self.instance_mut(id).health.verdict = Verdict::Unhealthy;
            self.step_slot(turn, &key, SlotEvent::Unhealthy { instance: id, why });
        }
    }

    /// The client of an instance that doesn't run yet is asked again after the start.
    pub(super) fn client_news(&mut self, turn: &mut Turn<'_>, id: InstanceId, news: ClientNews) {
        let Some(process) = self.instances.get(&id).and_then(Instance::running) else { return };
        match news {
            ClientNews::Readiness(result) => self.checked(turn, id, result),
            ClientNews::Started { excused } => {
                // The checks of the workload's file may have counted failed probes during a long start.
                let age_ms = turn.now.wall.since_ms(process.started_at);
                let mut checks = self.wanted_of(id).into_iter().flat_map(|wanted| &wanted.spec.checks);
                if excused || checks.any(|check| age_ms >= check.start_period_ms) {
                    turn.emit(Effect::ResetChecks(id));
                    turn.has_changes = true;
                }
            }
        }
    }

    /// Notes the instances that have passed all checks. The ledger says the same, but not without a leader.
    pub(super) fn update_health(&mut self) {
        let is_starting = |instance: &&mut Instance| {
            instance.running().is_some() && instance.health.verdict == Verdict::Starting
        };
        for Instance { key, health, .. } in self.instances.values_mut().filter(is_starting) {
            let Some(spec) = key.as_ref().and_then(|key| self.wanted.get(key)).map(|wanted| &wanted.spec)
            else {
                continue;
            };
            let is_ready = spec.driver.awaited(spec).is_none() || health.passed.contains(READY_CHECK);
            if is_ready && health.has_passed_checks_of(spec) {
                health.note_healthy();
            }
        }
    }

    /// Notes an instance that serves according to the ledger.
    pub(super) fn note_serving(&mut self, workload: &Workload, index: u32) {
        if let Some(placement) = workload.slots.get(&index).and_then(|slot| slot.placement.as_ref())
            && let Some(instance) = self.instances.get_mut(&placement.instance)
            && instance.running().is_some()
            && placement.serves_since(workload.spec_of(placement)).is_some()
        {
            instance.health.note_healthy();
        }
    }
}
