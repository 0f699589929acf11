//! The containers of a Compose project, as answers show them.

use cluster_core::ledger::{InstanceState, Placement, ServiceState, ServiceStatus, Workload};
use holdfast_language::facts;
use holdfast_proto::v1::{ProjectService, ProjectServiceState};

/// Empty unless the instance runs.
pub(super) fn of(workload: &Workload, placement: &Placement) -> Vec<ProjectService> {
    // During an update, the services already have the new version.
    let spec = if placement.is_reloading() { &workload.spec } else { workload.spec_of(placement) };
    let Some(project) = spec.compose().filter(|_| placement.state == InstanceState::Running) else {
        return Vec::new();
    };
    let service = |status: &ServiceStatus| ProjectService {
        name: status.name.clone(),
        number: status.number,
        state: state(status.state).into(),
        image: project.images.get(&status.name).map(|image| image.name.clone()).unwrap_or_default(),
        restarts: status.restarts,
        last_failure_fact: status.last_failure.as_ref().and_then(facts::of),
        last_failure: status.last_failure.clone().map(String::from),
    };
    placement.services.iter().map(service).collect()
}

const fn state(state: ServiceState) -> ProjectServiceState {
    match state {
        ServiceState::Waiting => ProjectServiceState::Waiting,
        ServiceState::Starting => ProjectServiceState::Starting,
        ServiceState::Running => ProjectServiceState::Running,
        ServiceState::Healthy => ProjectServiceState::Healthy,
        ServiceState::Completed => ProjectServiceState::Completed,
        ServiceState::Restarting => ProjectServiceState::Restarting,
    }
}
