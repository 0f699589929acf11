//! Reports the processes of running instances that the kernel has killed for lack of memory, and names such a kill as the
//! cause of a failure that follows. `holdfast_observation` finds them.

use super::{Instances, Key};
use cluster_core::{
    ids::InstanceId,
    instance::{self, Exit, Outcome},
    ledger::{Cause, Clue, Feature, Report},
    text::catalogue::signs,
    time::Instant,
};
use holdfast_common::clock;
use holdfast_guard::{
    cgroup::Cgroup,
    state::{Phase, State},
};
use holdfast_observation::KillCounter;
use std::{collections::BTreeMap, path::PathBuf, time::Duration};

/// The least time between two reports about one instance. The second one has all kills since the first.
const REPORTS_APART: Duration = Duration::from_secs(30);
/// How long a kill explains a failure, beside the time that a check needs to notice it.
const EXPLAINS_FOR: Duration = Duration::from_secs(60);
/// The kills of an instance that is older when this agent finds it were reported by an earlier agent.
const NEW_FOR_MS: u64 = 5_000;
/// How sure a kill makes the cause, in percent.
const CONFIDENCE: u8 = 96;

#[derive(Default)]
pub(super) struct MemoryKills {
    instances: BTreeMap<InstanceId, Kills>,
}

#[derive(Default)]
struct Kills {
    counter: KillCounter,
    seen: u32,
    seen_at: Option<Instant>,
    reported: u32,
    reported_at: Option<Instant>,
}

impl MemoryKills {
    /// `state` is that of the instance's guard.
    pub(super) fn counter(&mut self, instance: InstanceId, state: Option<&State>) -> KillCounter {
        let new = || Kills { counter: state.map(counter_of).unwrap_or_default(), ..Kills::default() };
        self.instances.entry(instance).or_insert_with(new).counter.clone()
    }

    pub(super) fn forget(&mut self, instance: InstanceId) {
        self.instances.remove(&instance);
    }
}

impl Kills {
    fn update(&mut self, now: Instant) {
        let total = self.counter.total();
        if total > self.seen {
            (self.seen, self.seen_at) = (total, Some(now));
        }
    }

    /// The number of kills to report now, if any.
    fn take_report(&mut self, now: Instant) -> Option<u32> {
        if self.seen == self.reported || self.reported_at.is_some_and(|at| now.since(at) < REPORTS_APART) {
            return None;
        }
        self.reported_at = Some(now);
        Some(self.seen - core::mem::replace(&mut self.reported, self.seen))
    }
}

fn counter_of(State { spec, confinement, phase, .. }: &State) -> KillCounter {
    let cgroups = if spec.outside.is_empty() {
        confinement
            .iter()
            .flat_map(|tree| tree.cgroup.iter().chain(&tree.limits))
            .map(PathBuf::from)
            .collect()
    } else {
        let both =
            spec.outside.iter().flat_map(|path| [Cgroup::below_root(path), Cgroup::of_memory_v1(path)]);
        both.flatten().map(|cgroup| cgroup.path().to_owned()).collect()
    };
    let is_young = matches!(phase, Phase::Running { started_at, .. } if clock::host_wall().since_ms(*started_at) < NEW_FOR_MS);
    // A unit that is taken over has an older cgroup.
    KillCounter::new(cgroups, is_young && !spec.origin.in_journal)
}

impl Instances {
    pub(super) fn report_memory_kills(&mut self, now: Instant) {
        let mut due = Vec::new();
        for (instance, kills) in &mut self.memory_kills.instances {
            kills.update(now);
            due.extend(kills.take_report(now).map(|count| (*instance, count)));
        }
        for (instance, count) in due {
            let Some((workload, index)) = self.of_instance.get(&instance) else { continue };
            tracing::warn!(workload, index, %instance, count, "the kernel killed processes for lack of memory");
            if Feature::KillReports.is_in(self.level) {
                self.report_of(instance, Report::MemoryKills { count });
            }
        }
    }

    /// The cause of this end of the slot's instance, if the kernel has killed one of its processes shortly before.
    pub(super) fn memory_clue(&mut self, now: Instant, key: &Key, outcome: &Outcome) -> Option<Clue> {
        let spec = &self.wanted.get(key)?.spec;
        let noticed_within_ms = match outcome {
            Outcome::Ran { cause: instance::Cause::Exited, exit } if *exit != Exit::Code(0) => 0,
            // Last words are reported only if a failed check was the reason for the stop.
            Outcome::Ran { cause: instance::Cause::Stopped, .. } => {
                let checks = spec.checks.iter();
                let failing =
                    checks.map(|c| u64::from(c.failures) * c.interval_ms.max(c.timeout_ms)).max()?;
                failing.saturating_add(spec.recovery.stop_timeout_ms)
            }
            _ => return None,
        };
        let mut instances = self.memory_kills.instances.iter_mut();
        let (_, kills) = instances.find(|(instance, _)| self.of_instance.get(instance) == Some(key))?;
        kills.update(now);
        (now.since(kills.seen_at?) < EXPLAINS_FOR + Duration::from_millis(noticed_within_ms)).then(|| Clue {
            cause: Cause::OutOfMemory,
            confidence: CONFIDENCE,
            summary: signs::INSTANCE_MEMORY_KILL.with(&[&format!("{}/{}", key.0, key.1)]),
            target: None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kills_that_follow_each_other_are_reported_together() {
        let mut kills = Kills::default();
        let mut report = |seen, ms| {
            kills.seen = seen;
            kills.take_report(Instant::from_millis(ms))
        };
        let reports =
            [report(0, 0), report(1, 1_000), report(2, 2_000), report(5, 31_000), report(5, 99_000)];
        assert_eq!(reports, [None, Some(1), None, Some(4), None]);
    }
}
