//! The containers of a Compose project, as answers show them.

use cluster_core::ledger::{InstanceState, Placement, ServiceProblem, ServiceState, ServiceStatus, Workload};
use holdfast_language::facts;
use holdfast_proto::v1::{ProjectService, ProjectServiceState};

/// Empty unless the instance runs.
pub(super) fn of(workload: &Workload, placement: &Placement) -> Vec<ProjectService> {
    // During an update, the services already have the new version.
    let spec = if placement.is_reloading() { &workload.spec } else { workload.spec_of(placement) };
    let Some(images) = spec.driver.services().filter(|_| placement.state == InstanceState::Running) else {
        return Vec::new();
    };
    let service = |status: &ServiceStatus| ProjectService {
        name: status.name.clone(),
        number: status.number,
        state: state(status).into(),
        image: images.get(&status.name).map(|image| image.name.clone()).unwrap_or_default(),
        restarts: status.restarts,
        last_failure_fact: status.last_failure.as_ref().and_then(facts::of),
        last_failure: status.last_failure.clone().map(String::from),
        problem_fact: status.problem.and_then(|_| facts::of(&status.describe_problem())),
        problem: status.problem.map(|_| status.describe_problem().into()),
    };
    placement.services.iter().map(service).collect()
}

const fn state(status: &ServiceStatus) -> ProjectServiceState {
    match status.problem {
        Some(ServiceProblem::Unhealthy) => ProjectServiceState::Unhealthy,
        Some(ServiceProblem::Exited) => ProjectServiceState::Exited,
        Some(ServiceProblem::Stopped) => ProjectServiceState::Stopped,
        Some(ServiceProblem::CrashLoop) | None => without_problem(status.state),
    }
}

const fn without_problem(state: ServiceState) -> ProjectServiceState {
    match state {
        ServiceState::Waiting => ProjectServiceState::Waiting,
        ServiceState::Starting => ProjectServiceState::Starting,
        ServiceState::Running => ProjectServiceState::Running,
        ServiceState::Healthy => ProjectServiceState::Healthy,
        ServiceState::Completed => ProjectServiceState::Completed,
        ServiceState::Restarting => ProjectServiceState::Restarting,
    }
}
