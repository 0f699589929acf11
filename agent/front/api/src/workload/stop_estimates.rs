//! Asks the host with a service's files how long their adoption would stop the service.

use super::{at, plan_hosts, projects::channel_to};
use crate::{
    errors,
    request::{call::Call, leader::Api},
};
use cluster_core::{
    any_error::{AnyError, format_err},
    database::volume::Volume,
    ids::NodeId,
    ledger::{Ledger, WorkloadSpec},
    time::span_of,
};
use futures::future::join_all;
use holdfast_probes::copying;
use holdfast_proto::v1;
use std::{path::PathBuf, time::Duration};
use tokio::time::timeout;
use tonic::Status;

/// A larger tree gets only a lower bound.
const EXAMINED_FOR: Duration = Duration::from_secs(5);
/// A file system may hang.
const ANSWER_WITHIN: Duration = Duration::from_secs(8);

pub async fn answer(
    api: &Api,
    call: &Call,
    request: v1::EstimateStopRequest,
) -> Result<v1::EstimateStopResponse, Status> {
    let node = api.with_view(|view| view.find_node(&request.node));
    let node = node.ok_or_else(|| errors::node_not_found(&request.node))?;
    Ok(v1::EstimateStopResponse { estimate: estimate(api, call, node, request).await })
}

/// Empty unless the workload would adopt a directory. Only the client knows the sources of a Compose project.
pub async fn of_workload(api: &Api, call: &Call, spec: &WorkloadSpec) -> Vec<v1::StopEstimate> {
    let paths = spec.data_directories().map(str::to_owned).collect();
    let request = v1::EstimateStopRequest { paths, ..Default::default() };
    let nodes = api.backend.read(|ledger| possible_sources(ledger, spec));
    let estimates = nodes.into_iter().map(|node| estimate(api, call, node, request.clone()));
    join_all(estimates).await.into_iter().flatten().collect()
}

fn possible_sources(ledger: &Ledger, spec: &WorkloadSpec) -> Vec<NodeId> {
    let spec = plan_hosts::without_past_adoption(ledger, spec);
    let is_new = !spec.driver.capabilities().imports_data && Volume::of_service(ledger, &spec.name).is_none();
    let Some(volume) = spec.storage.volume().filter(|_| is_new) else { return Vec::new() };
    match &volume.from {
        Some(name) => ledger.node_by_name(name).map(|(id, _)| id).into_iter().collect(),
        None => plan_hosts::nodes_for(ledger, &spec, &v1::PlannedChange::default()),
    }
}

/// `None` only if the node is known to have no files there.
async fn estimate(
    api: &Api,
    call: &Call,
    node: NodeId,
    request: v1::EstimateStopRequest,
) -> Option<v1::StopEstimate> {
    let answer = async {
        if node == api.backend.identity.node {
            return estimate_here(request).await;
        }
        estimate_elsewhere(api, call, node, request)
            .await
            .map_err(|status| format_err!("{}", status.message()))
    };
    // The rest of the time is for the answer to the client.
    let limit = ANSWER_WITHIN.min(call.remaining() * 9 / 10);
    let answer = timeout(limit, answer).await;
    let estimate = match answer.unwrap_or_else(|_| Err(format_err!("no answer within {}", span_of(limit)))) {
        Ok(estimate) => estimate?,
        Err(problem) => v1::StopEstimate { problem: Some(problem.to_string()), ..Default::default() },
    };
    Some(v1::StopEstimate { node: api.with_view(|view| view.name(node)), ..estimate })
}

async fn estimate_elsewhere(
    api: &Api,
    call: &Call,
    node: NodeId,
    request: v1::EstimateStopRequest,
) -> Result<Option<v1::StopEstimate>, Status> {
    let request = call.forward_request(v1::EstimateStopRequest { node: node.to_string(), ..request });
    Ok(at(channel_to(api, call, node)?).estimate_stop(request).await?.into_inner().estimate)
}

async fn estimate_here(request: v1::EstimateStopRequest) -> Result<Option<v1::StopEstimate>, AnyError> {
    let paths = request.paths.into_iter().map(PathBuf::from).collect();
    let copying::StopEstimate { last_pass, is_lower_bound, entries, compared_bytes } =
        copying::estimate_stop(paths, &request.volumes, EXAMINED_FOR).await?;
    Ok((entries > 0 || is_lower_bound).then(|| v1::StopEstimate {
        last_pass_ms: last_pass.as_millis().try_into().ok(),
        lower_bound: is_lower_bound,
        entries,
        compared_bytes,
        ..Default::default()
    }))
}
