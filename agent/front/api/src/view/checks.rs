//! The results of health checks, as answers show them.

use super::timestamp;
use cluster_core::ledger::{AgentState, InstanceState, Ledger, Placement, READY_CHECK, Workload};
use holdfast_config::convert::ToWire as _;
use holdfast_proto::v1;

/// The checks of all running instances. An agent that is down checks nothing.
#[must_use]
pub fn results(ledger: &Ledger, workload: &Workload) -> Vec<v1::Check> {
    let placed = workload.slots.iter().filter_map(|(index, slot)| Some((*index, slot.placement.as_ref()?)));
    let running = placed.filter(|(_, placement)| placement.state == InstanceState::Running);
    running
        .flat_map(|(index, placement)| {
            let node = ledger.nodes.get(&placement.node).filter(|node| node.agent.state != AgentState::Up);
            let note = node.map(|node| {
                format!("; nothing is known since then, as the agent of {} is down", node.profile.name)
            });
            of_instance(workload, index, placement).map(move |check| v1::Check {
                output: check.output.map(|output| output + note.as_deref().unwrap_or_default()),
                ..check
            })
        })
        .collect()
}

fn of_instance(workload: &Workload, index: u32, placement: &Placement) -> impl Iterator<Item = v1::Check> {
    // Its kind is unspecified, because no file declares it.
    let readiness = placement.checks.get(READY_CHECK);
    let readiness =
        readiness.map(|result| (v1::CheckKind::Unspecified.into(), READY_CHECK.to_owned(), Some(result)));
    let declared = workload.spec_of(placement).checks.iter().map(|check| {
        (check.probe.to_wire(), check.probe.target(), placement.checks.get(&check.probe.to_string()))
    });
    readiness.into_iter().chain(declared).map(move |(kind, target, result)| {
        let state = match result {
            Some(result) if result.passing => v1::CheckState::Passing,
            Some(result) if !result.starting => v1::CheckState::Failing,
            _ => v1::CheckState::Starting,
        };
        v1::Check {
            kind,
            target,
            state: state.into(),
            last_at: result.map(|result| timestamp(result.since)),
            output: result.map(|result| result.output.clone()),
            index,
        }
    })
}

/// What the unit or the container of a running instance waits for.
#[must_use]
pub fn why_not_ready(placement: &Placement) -> Option<String> {
    let waits = placement.checks.get(READY_CHECK).filter(|result| result.starting);
    waits.filter(|_| placement.state == InstanceState::Running).map(|result| result.output.clone())
}

/// Why a running instance is unhealthy.
#[must_use]
pub fn why_unhealthy(placement: &Placement) -> Option<String> {
    let failing = placement.checks.iter().find(|(_, result)| !result.passing && !result.starting);
    let (check, result) = failing.filter(|_| placement.state == InstanceState::Running)?;
    Some(format!("{check} failed: {}", result.output))
}
