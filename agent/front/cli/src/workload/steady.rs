//! When a command that waits may call a workload healthy.
//!
//! An instance without a check counts as healthy as soon as its process runs, also if that exits a moment later. So the
//! commands wait for as long as the leader does during an update.

use cluster_core::time::WallTime;
use holdfast_proto::v1::{Instance, InstanceState, Workload};
use std::time::Duration;

/// How long an instance must stay healthy after its start. Without a check, only time shows that it works.
pub(super) const STEADY_FOR: Duration = Duration::from_secs(5);

/// Whether all instances are healthy, and none has only just started without anything that shows whether it works.
pub(super) fn is_healthy(workload: &Workload, now: WallTime) -> bool {
    let is_checked =
        workload.database.is_some() || workload.spec.as_ref().is_some_and(|spec| !spec.checks.is_empty());
    workload.healthy >= workload.desired
        && (is_checked || !workload.instances.iter().any(|instance| has_just_started(instance, now)))
}

/// The clock of the instance's host may be ahead of this one. That must not prolong the wait without a limit.
fn has_just_started(instance: &Instance, now: WallTime) -> bool {
    let started_at = instance.started_at.as_ref().filter(|_| instance.state() == InstanceState::Running);
    started_at.is_some_and(|started_at| {
        Duration::from_millis(now.0.abs_diff(holdfast_proto::milliseconds(started_at))) < STEADY_FOR
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_proto::v1::WorkloadSpec;

    const STARTED_AT: u64 = 1_000_000;

    fn running() -> Workload {
        let instance = Instance {
            state: InstanceState::Running.into(),
            started_at: Some(holdfast_proto::timestamp(STARTED_AT)),
            ..Instance::default()
        };
        Workload { desired: 1, healthy: 1, instances: vec![instance], ..Workload::default() }
    }

    #[test]
    fn a_process_without_a_check_must_keep_running() {
        assert!(!is_healthy(&running(), WallTime(STARTED_AT + 4_999)));
        assert!(is_healthy(&running(), WallTime(STARTED_AT + 5_000)));
        assert!(!is_healthy(&Workload { healthy: 0, ..running() }, WallTime(STARTED_AT + 5_000)));
    }

    #[test]
    fn a_passed_check_needs_no_wait() {
        let spec = WorkloadSpec { checks: vec![Default::default()], ..WorkloadSpec::default() };
        assert!(is_healthy(&Workload { spec: Some(spec), ..running() }, WallTime(STARTED_AT)));
    }

    #[test]
    fn a_clock_that_is_behind_prolongs_the_wait_by_seconds_at_most() {
        assert!(!is_healthy(&running(), WallTime(STARTED_AT - 1_000)));
        assert!(is_healthy(&running(), WallTime(STARTED_AT - 60_000)));
    }
}
