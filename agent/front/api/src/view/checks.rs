//! The results of health checks, as answers show them.

use super::timestamp;
use cluster_core::text::redaction::check_without_credentials;
use cluster_core::{
    ledger::{AgentState, InstanceState, Ledger, Placement, READY_CHECK, Workload},
    text::{
        Text,
        catalogue::{checks, records},
    },
};
use holdfast_config::convert::ToWire as _;
use holdfast_language::facts;
use holdfast_proto::v1;

/// The checks of all running instances. An agent that is down checks nothing.
#[must_use]
pub fn results(ledger: &Ledger, workload: &Workload) -> Vec<v1::Check> {
    let placed = workload.slots.iter().filter_map(|(index, slot)| Some((*index, slot.placement.as_ref()?)));
    let running = placed.filter(|(_, placement)| placement.state == InstanceState::Running);
    running
        .flat_map(|(index, placement)| {
            let node = ledger.nodes.get(&placement.node).filter(|node| node.agent.state != AgentState::Up);
            of_instance(workload, index, placement, node.map(|node| node.profile.name.as_str()))
        })
        .collect()
}

/// `without_agent`: the name of the instance's node, if its agent is down.
fn of_instance(
    workload: &Workload,
    index: u32,
    placement: &Placement,
    without_agent: Option<&str>,
) -> impl Iterator<Item = v1::Check> {
    // Its kind is unspecified, because no file declares it.
    let readiness = placement.checks.get(READY_CHECK);
    let readiness =
        readiness.map(|result| (v1::CheckKind::Unspecified.into(), READY_CHECK.to_owned(), Some(result)));
    let declared = workload.spec_of(placement).all_checks().map(|check| {
        let name = check.probe.to_string();
        (
            check.probe.to_wire(),
            check.probe.target(),
            placement.checks.get(&name).or(placement.alert_checks.get(&name)),
        )
    });
    readiness.into_iter().chain(declared).map(move |(kind, target, result)| {
        let state = match result {
            Some(result) if result.passing => v1::CheckState::Passing,
            Some(result) if !result.starting => v1::CheckState::Failing,
            _ => v1::CheckState::Starting,
        };
        let output = result.map(|result| match without_agent {
            Some(node) => checks::OUTDATED.with(&[&result.output, &node]),
            None => result.output.clone(),
        });
        v1::Check {
            kind,
            target,
            state: state.into(),
            last_at: result.map(|result| timestamp(result.since)),
            output_fact: output.as_ref().and_then(facts::of),
            output: output.map(String::from),
            index,
        }
    })
}

/// What the unit or the container of a running instance waits for.
#[must_use]
pub fn why_not_ready(placement: &Placement) -> Option<Text> {
    let waits = placement.checks.get(READY_CHECK).filter(|result| result.starting);
    waits.filter(|_| placement.state == InstanceState::Running).map(|result| result.output.clone())
}

/// Why a running instance is unhealthy.
#[must_use]
pub fn why_unhealthy(placement: &Placement) -> Option<Text> {
    let failing = placement.checks.iter().find(|(_, result)| !result.passing && !result.starting);
    let (check, result) = failing.filter(|_| placement.state == InstanceState::Running)?;
    Some(records::CHECK_FAILED.with(&[&check_without_credentials(check), &result.output]))
}
