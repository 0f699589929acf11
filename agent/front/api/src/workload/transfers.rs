//! Collects the progress of a workload's adoption, restore and catch-ups from its hosts. None of it is in the ledger.

use super::{at, known, projects::channel_to};
use crate::request::{call::Call, leader::Api};
use cluster_core::{
    database::volume::Volume,
    ids::NodeId,
    ledger::{Ledger, NodeState},
};
use futures::future::join_all;
use holdfast_common::transfer::{Kind, Progress};
use holdfast_probes::copying;
use holdfast_proto::v1;
use std::{collections::BTreeSet, time::Duration};
use tokio::time::timeout;
use tonic::Status;

/// The most nodes that are asked about one workload.
const NODES_ASKED: usize = 16;
/// A host that is away must not hold up `workload show`.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);

pub async fn list(
    api: &Api,
    call: &Call,
    request: v1::ListTransfersRequest,
) -> Result<v1::ListTransfersResponse, Status> {
    let nodes = match request.local {
        true => vec![api.backend.identity.node],
        false => api.backend.read(|ledger| hosts_of(ledger, &request.name))?,
    };
    let answers = nodes.into_iter().map(|node| timeout(ANSWER_WITHIN, ask(api, call, node, &request.name)));
    let answers = join_all(answers).await.into_iter().filter_map(|answer| answer.ok()?);
    Ok(v1::ListTransfersResponse { transfers: answers.flatten().collect() })
}

fn hosts_of(ledger: &Ledger, name: &str) -> Result<Vec<NodeId>, Status> {
    let mut nodes: BTreeSet<NodeId> = known(ledger, name)?.placed().map(|placed| placed.node).collect();
    if let Some(volume) = Volume::of_service(ledger, name) {
        nodes.extend(volume.copies.nodes());
    }
    let is_alive = |id: &NodeId| ledger.nodes.get(id).is_some_and(|node| node.state == NodeState::Alive);
    Ok(nodes.into_iter().filter(is_alive).take(NODES_ASKED).collect())
}

async fn ask(api: &Api, call: &Call, node: NodeId, name: &str) -> Option<Vec<v1::Transfer>> {
    if node == api.backend.identity.node {
        let found = copying::transfers(name.to_owned()).await.ok()?;
        return Some(found.into_iter().map(|(kind, progress)| message(api, kind, progress)).collect());
    }
    let request = call.forward_request(v1::ListTransfersRequest { name: name.to_owned(), local: true });
    let answer = at(channel_to(api, call, node).ok()?).list_transfers(request).await.ok()?;
    Some(answer.into_inner().transfers)
}

fn message(api: &Api, kind: Kind, progress: Progress) -> v1::Transfer {
    let Progress { done_bytes, total_bytes, remaining_ms } = progress;
    let kind = match kind {
        Kind::Adoption => v1::TransferKind::Adoption,
        Kind::LastPass => v1::TransferKind::LastPass,
        Kind::CatchUp => v1::TransferKind::CatchUp,
        Kind::Restore => v1::TransferKind::Restore,
    };
    let node = api.backend.identity.name.clone();
    v1::Transfer { node, kind: kind.into(), done_bytes, total_bytes, remaining_ms }
}
