//! Classifies the end of an instance, from feature level 3 on. The leader repeats a job, so this node doesn't. Exit code 0
//! of a service after a healthy run is no failure. A kill at the end of a stop is reported.

use super::{Instances, Key};
use cluster_core::{
    ids::InstanceId,
    instance::{Advice, Cause, Exit, Outcome},
    ledger::{Feature, StopSignal, WorkloadSpec},
};
use holdfast_common::clock;
use holdfast_workload::last_words::went_to_background;

pub(super) const SIGKILL: i32 = 9;
/// A process without checks that ends sooner hasn't worked: it may have put itself into the background.
const PROCESS_WORKED_AFTER_MS: u64 = 1_000;
/// The same for a unit or a container, whose start takes some of that time.
const SERVICE_WORKED_AFTER_MS: u64 = 5_000;
/// A program that ends sooner and leaves processes behind has only started its service.
const DETACHES_WITHIN_MS: u64 = 60_000;

impl Instances {
    pub(super) fn note_passed(&mut self, instance: InstanceId, check: &str, is_passing: bool) {
        if is_passing && self.running.contains_key(&instance) {
            self.passed.entry(instance).or_default().insert(check.to_owned());
        }
    }

    /// What this end asks for, whatever its cause is. The instance must still be listed as running.
    pub(super) fn advice_for_end(&self, instance: InstanceId, outcome: &Outcome) -> Option<Advice> {
        let spec = self.spec_with(Feature::JobAttempts, self.of_instance.get(&instance)?)?;
        if !spec.is_service() {
            return Some(Advice::Final);
        }
        let has_succeeded = *outcome == Outcome::Ran { exit: Exit::Code(0), cause: Cause::Exited };
        (has_succeeded && (self.adopted.contains(&instance) || self.was_healthy(instance, spec)))
            .then_some(Advice::Healthy)
    }

    /// Whether it was killed although its workload asks for another signal first.
    pub(super) fn is_kill_at_stop(&self, instance: InstanceId, outcome: &Outcome) -> bool {
        // The client process of a container exits as a shell would.
        const KILLED: i32 = 128 + SIGKILL;
        let spec = self.of_instance.get(&instance).and_then(|key| self.spec_with(Feature::KillReports, key));
        let has_time = |spec: &WorkloadSpec| {
            spec.recovery.stop_signal != Some(StopSignal::Kill) && spec.recovery.stop_timeout_ms > 0
        };
        let is_killed = matches!(
            outcome,
            Outcome::Ran { exit: Exit::Signal(SIGKILL) | Exit::Code(KILLED), cause: Cause::Stopped }
        );
        is_killed && spec.is_some_and(has_time)
    }

    /// The slot's specification, if the feature is in force.
    fn spec_with(&self, feature: Feature, key: &Key) -> Option<&WorkloadSpec> {
        let level = self.earlier.as_ref().map_or(self.level, |stored| stored.level);
        self.wanted_or_stored(key).filter(|_| feature.is_in(level)).map(|wanted| &wanted.spec)
    }

    fn was_healthy(&self, instance: InstanceId, spec: &WorkloadSpec) -> bool {
        let Some(started_at) = self.running.get(&instance) else { return false };
        let ran_ms = self.ended_at.unwrap_or_else(clock::wall).since_ms(*started_at);
        if ran_ms < DETACHES_WITHIN_MS && went_to_background(&self.last_words) {
            return false;
        }
        if spec.checks.is_empty() {
            let least_ms = if spec.driver.capabilities().runs_host_command {
                PROCESS_WORKED_AFTER_MS
            } else {
                SERVICE_WORKED_AFTER_MS
            };
            return ran_ms >= least_ms;
        }
        let has_passed =
            |name: String| self.passed.get(&instance).is_some_and(|passed| passed.contains(&name));
        spec.checks.iter().all(|check| has_passed(check.probe.to_string()))
    }
}
