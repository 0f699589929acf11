//! Converts a forecast of `recovery::what_if` to the message of the API.

use super::ApiView;
use cluster_core::{
    ids::NodeId,
    ledger::Ledger,
    recovery::what_if::{Blocked, Forecast, Interruption},
    text::{Text, ToText, catalogue::status},
    time::span,
};
use holdfast_language::facts;
use holdfast_proto::v1;
use std::collections::BTreeSet;

/// Nodes whose reason is named for each instance that finds none.
const NODES_EXPLAINED: usize = 10;

#[must_use]
pub fn forecast(forecast: &Forecast, view: &ApiView<'_>) -> v1::SimulateResponse {
    let ledger = view.ledger;
    let interrupted: BTreeSet<&String> = forecast.interruptions.iter().map(|one| &one.workload).collect();
    let warnings = view.protection_warnings(interrupted.into_iter());
    let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
    let interruptions =
        forecast.interruptions.iter().map(|one| interruption(forecast, one, ledger)).collect();
    v1::SimulateResponse {
        voters: count(forecast.voters),
        voters_left: count(forecast.voters_left),
        majority: forecast.keeps_majority(),
        circuit_breaker: forecast.circuit_breaker.is_some(),
        interruptions,
        detection_ms: forecast.detection.ms,
        detection_observed: forecast.detection.observed,
        lease_ms: forecast.lease_ms,
        observed_by: view.me.name.clone(),
        notes: [notes(forecast, ledger), facts::sentences(&warnings)].concat(),
    }
}

fn interruption(forecast: &Forecast, one: &Interruption, ledger: &Ledger) -> v1::Interruption {
    let start = forecast.starts.iter().find(|(name, _)| *name == one.workload).map(|(_, start)| start);
    let name = |node: NodeId| ledger.node_name(node);
    let nodes = match &one.blocked {
        Some(Blocked::NoNode { nodes, .. }) => {
            let explained = nodes.iter().take(NODES_EXPLAINED);
            explained.map(|(node, why)| format!("{}: {why}", name(*node))).collect()
        }
        _ => Vec::new(),
    };
    v1::Interruption {
        workload: one.workload.clone(),
        index: one.index,
        from: name(one.from),
        to: one.placed.map(|(node, _)| name(node)),
        planned: one.planned,
        lost_at_ms: one.lost_at,
        away_ms: one.away_ms(),
        start_ms: one.placed.zip(one.serves_at).map(|((_, placed), serves)| serves.saturating_sub(placed)),
        start_observed: start.is_some_and(|start| start.observed),
        blocked: one.blocked.as_ref().map(|why| why.to_text().into()),
        outage: one.blocked.as_ref().is_some_and(Blocked::is_outage),
        nodes,
    }
}

/// What the table of interruptions doesn't show, the worst first.
fn consequences(forecast: &Forecast, ledger: &Ledger) -> Vec<Text> {
    let losses = forecast.interruptions.iter().filter_map(|one| {
        Some(status::FORECAST_LOST_WRITES.with(&[
            &one.workload,
            &one.index,
            &Text::duration(one.lost_writes_ms?),
        ]))
    });
    let delays = forecast.interruptions.iter().filter_map(|one| {
        let (away, why) = (Text::duration(one.away_ms()?), one.delayed_by.as_ref()?);
        Some(status::FORECAST_DELAYED.with(&[&one.workload, &one.index, &away, why]))
    });
    let takeovers = forecast.takeovers.iter().map(|one| {
        let (from, to) = (ledger.node_name(one.from), ledger.node_name(one.to));
        status::FORECAST_TAKEOVER.with(&[&one.workload, &from, &to, &Text::duration(one.away_ms)])
    });
    let staying = forecast.staying.iter().map(|one| {
        status::FORECAST_STAYS.with(&[&one.workload, &one.index, &ledger.node_name(one.node), &one.why])
    });
    losses.chain(delays).chain(takeovers).chain(staying).collect()
}

fn notes(forecast: &Forecast, ledger: &Ledger) -> Vec<String> {
    let mut notes = Vec::new();
    if let Some(breaker) = &forecast.circuit_breaker {
        notes.push(format!(
            "The circuit breaker would hold back all moves: {} losses within {}, and at most {} are repaired by moves.",
            breaker.losses,
            span(cluster_core::recovery::circuit_breaker::WINDOW_MS),
            breaker.limit
        ));
    }
    if !forecast.complete {
        notes.push("The simulation was ended early, because it took too many steps.".to_owned());
    }
    notes.extend(consequences(forecast, ledger).into_iter().map(String::from));
    notes
}
