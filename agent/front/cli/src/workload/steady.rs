//! When a command that waits may call a service healthy.
//!
//! An instance without a check counts as healthy as soon as its process runs, also if that exits a moment later. So the
//! commands wait for as long as the leader does during an update.

use crate::text::or_dash;
use cluster_core::time::{WallTime, span_of};
use holdfast_proto::v1::{InstanceState, Workload, WorkloadKind};
use std::{collections::BTreeMap, time::Duration};

/// How long an instance must stay healthy after its start. Without a check, only time shows that it works.
pub(super) const STEADY_FOR: Duration = Duration::from_secs(5);

/// Follows the processes of one workload during one wait. All durations count from the beginning of the wait.
#[derive(Default)]
pub(super) struct Steadiness {
    /// When each run will have lasted long enough.
    steady_after: BTreeMap<Run, Duration>,
    /// The runs of the first answer, once there is one. The command itself may end them.
    earlier: Option<Vec<Run>>,
    /// The index of the instance that last ended too early, until one of its runs lasts.
    ended_early: Option<u32>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Run {
    index: u32,
    /// In milliseconds, on the clock of the instance's host.
    started_at: u64,
}

impl Steadiness {
    /// Says which instance has only just started, without anything that shows whether it works.
    pub fn observe(&mut self, workload: &Workload, elapsed: Duration, now: WallTime) -> Option<String> {
        let runs = unchecked_runs(workload);
        let earlier = self.earlier.get_or_insert_with(|| runs.clone());
        let mut previous = std::mem::take(&mut self.steady_after);
        for run in runs {
            // The host's clock may differ from this one, so they are compared only for a run that began before the wait.
            let age = if earlier.contains(&run) { now.0.abs_diff(run.started_at) } else { 0 };
            let time_left = STEADY_FOR.saturating_sub(Duration::from_millis(age));
            let steady_after = previous.remove(&run).unwrap_or(elapsed + time_left);
            self.steady_after.insert(run, steady_after);
            if elapsed >= steady_after {
                self.ended_early.take_if(|index| *index == run.index);
            }
        }
        for (ended, steady_after) in previous {
            if elapsed < steady_after && !earlier.contains(&ended) && !is_lost(workload, ended.index) {
                self.ended_early = Some(ended.index);
            }
        }

        let (young, _) = self.steady_after.iter().find(|(_, after)| elapsed < **after)?;
        let name = or_dash(&workload.name);
        Some(format!("instance {} of {name} hasn't run for {} yet", young.index, span_of(STEADY_FOR)))
    }

    /// Says which instance has ended too early during the wait, also if that was a normal exit.
    pub fn early_end(&self, name: &str) -> Option<String> {
        let index = self.ended_early?;
        Some(format!(
            "instance {index} of {} has exited within {} of its start",
            or_dash(name),
            span_of(STEADY_FOR)
        ))
    }
}

fn is_lost(workload: &Workload, index: u32) -> bool {
    let mut instances = workload.instances.iter();
    instances.any(|instance| instance.index == index && instance.state() == InstanceState::Lost)
}

fn unchecked_runs(workload: &Workload) -> Vec<Run> {
    let is_checked =
        workload.database.is_some() || workload.spec.as_ref().is_some_and(|spec| !spec.checks.is_empty());
    if is_checked || matches!(workload.kind(), WorkloadKind::Once | WorkloadKind::Cron) {
        return Vec::new();
    }
    let running = workload.instances.iter().filter(|instance| instance.state() == InstanceState::Running);
    running
        .filter_map(|instance| {
            let started_at = holdfast_proto::milliseconds(instance.started_at.as_ref()?);
            Some(Run { index: instance.index, started_at })
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_proto::v1::{Instance, WorkloadSpec};

    const NOW: u64 = 1_000_000;

    fn running_since(started_at: u64) -> Workload {
        let instance = Instance {
            state: InstanceState::Running.into(),
            started_at: Some(holdfast_proto::timestamp(started_at)),
            ..Instance::default()
        };
        Workload { name: "web".into(), instances: vec![instance], ..Workload::default() }
    }

    fn is_steady(steadiness: &mut Steadiness, workload: &Workload, elapsed_ms: u64) -> bool {
        steadiness.observe(workload, Duration::from_millis(elapsed_ms), WallTime(NOW + elapsed_ms)).is_none()
    }

    #[test]
    fn a_new_process_must_keep_running_whatever_its_clock_says() {
        for started_at in [NOW - 60_000, NOW - 4_000, NOW + 500, NOW + 60_000] {
            let (mut steadiness, workload) = (Steadiness::default(), running_since(started_at));
            is_steady(&mut steadiness, &Workload::default(), 0);
            let answers = [500, 5_499, 5_500].map(|elapsed| is_steady(&mut steadiness, &workload, elapsed));
            assert_eq!(answers, [false, false, true], "{started_at}");
        }
    }

    #[test]
    fn the_time_before_the_wait_counts() {
        assert!(is_steady(&mut Steadiness::default(), &running_since(NOW - 5_000), 0));
        let (mut steadiness, workload) = (Steadiness::default(), running_since(NOW - 4_000));
        let answers = [0, 999, 1_000].map(|elapsed| is_steady(&mut steadiness, &workload, elapsed));
        assert_eq!(answers, [false, false, true]);
    }

    #[test]
    fn a_start_in_the_future_doesnt_prolong_the_wait() {
        assert!(!is_steady(&mut Steadiness::default(), &running_since(NOW + 1_000), 0));
        assert!(is_steady(&mut Steadiness::default(), &running_since(NOW + 60_000), 0));
    }

    #[test]
    fn a_passed_check_needs_no_wait() {
        let spec = WorkloadSpec { checks: vec![Default::default()], ..WorkloadSpec::default() };
        assert!(is_steady(
            &mut Steadiness::default(),
            &Workload { spec: Some(spec), ..running_since(NOW) },
            0
        ));
    }

    #[test]
    fn an_early_exit_is_named_unless_the_process_is_older_than_the_wait() {
        let mut steadiness = Steadiness::default();
        is_steady(&mut steadiness, &running_since(NOW), 0);
        is_steady(&mut steadiness, &running_since(NOW + 400), 500);
        assert_eq!(steadiness.early_end("web"), None, "the command has restarted it");
        assert!(!is_steady(&mut steadiness, &running_since(NOW + 5_000), 5_400));
        assert_eq!(
            steadiness.early_end("web").unwrap(),
            "instance 0 of web has exited within 5 s of its start"
        );
        assert!(is_steady(&mut steadiness, &running_since(NOW + 5_000), 10_400));
        assert_eq!(steadiness.early_end("web"), None, "the next run has lasted");
    }

    #[test]
    fn a_lost_host_is_no_early_exit() {
        let (mut steadiness, mut workload) = (Steadiness::default(), running_since(NOW));
        is_steady(&mut steadiness, &Workload::default(), 0);
        is_steady(&mut steadiness, &workload, 500);
        workload.instances[0].set_state(InstanceState::Lost);
        is_steady(&mut steadiness, &workload, 1_000);
        assert_eq!(steadiness.early_end("web"), None);
    }
}
