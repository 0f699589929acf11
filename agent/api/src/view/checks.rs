//! The results of health checks, as answers show them.

use super::timestamp;
use cluster_core::ledger::{AgentState, InstanceState, Ledger, Placement, Workload};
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
    workload.spec_of(placement).checks.iter().map(move |check| {
        let result = placement.checks.get(&check.probe.to_string());
        let state = match result {
            Some(result) if result.passing => v1::CheckState::Passing,
            Some(result) if !result.starting => v1::CheckState::Failing,
            _ => v1::CheckState::Starting,
        };
        v1::Check {
            kind: check.probe.to_wire(),
            target: check.probe.target(),
            state: state.into(),
            last_at: result.map(|result| timestamp(result.since)),
            output: result.map(|result| result.output.clone()),
            index,
        }
    })
}

/// Why a running instance is unhealthy.
#[must_use]
pub fn why_unhealthy(placement: &Placement) -> Option<String> {
    let failing = placement.checks.iter().find(|(_, result)| !result.passing && !result.starting);
    let (check, result) = failing.filter(|_| placement.state == InstanceState::Running)?;
    Some(format!("{check} failed: {}", result.output))
}
