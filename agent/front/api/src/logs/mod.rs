//! Streams the output of an instance from the node that stores it. With `follow` set, the stream continues on another
//! node when the instance moves there.
//!
//! The output is read only as fast as the client takes it, so nothing is buffered for a slow client.

mod local;
mod place;
mod service;
#[cfg(test)]
mod tests;

pub(super) use place::{last_on, placed_on};

use crate::{
    errors,
    request::{
        call::{Call, MAX_HOPS},
        leader::{Api, client},
    },
    view::timestamp,
    workload::exec::check_service,
};
use cluster_core::{
    ids::NodeId,
    text::{Text, catalogue::requests},
    time::WallTime,
};
use futures::{
    future,
    stream::{self, BoxStream, StreamExt as _, TryStreamExt as _},
};
use holdfast_common::{
    clock,
    limits::{LOG_POLL, REQUEST_TIMEOUT},
};
use holdfast_proto::v1::{self, workload_service_client::WorkloadServiceClient};
use place::Target;
use std::{collections::BTreeMap, time::Duration};
use tokio::time;
use tonic::{Code, Status, transport::Channel};

/// An agent with an outdated ledger doesn't end a followed stream. Once the instance has ended there, this much silence
/// counts as the end.
const QUIET: Duration = Duration::from_secs(1);
/// How far the clock of the instance's next node may be behind this one.
const CLOCKS_DIFFER_MS: u64 = 2_000;

pub type Item = Result<v1::StreamLogsResponse, Status>;
type Items = BoxStream<'static, Item>;

/// Opens the log before it returns, so that a wrong name is an error of the call and not of the stream.
pub async fn stream(api: &Api, call: Call, request: v1::StreamLogsRequest) -> Result<Items, Status> {
    let is_plain = request.selection.is_none();
    let exact = || v1::LogSelection { exact_bytes: true, ..v1::LogSelection::default() };
    let selection = request.selection.clone().unwrap_or_else(exact);
    if selection.offset.is_some() && selection.node.is_empty() {
        return Err(errors::invalid("INVALID", "an offset belongs to one node; set selection.node"));
    }
    if !selection.service.is_empty() {
        api.backend.read(|ledger| {
            let workload = ledger.workloads.get(&request.name);
            workload.map_or(Ok(()), |workload| check_service(&workload.spec, &selection.service))
        })?;
    }
    let reader = Reader {
        service: selection.service.clone(),
        target: Target::of(api, &request, &selection)?,
        api: api.clone(),
        call,
        tail_bytes: request.tail_bytes,
    };
    let items = if selection.node.is_empty() {
        let node = reader.target.locate(api).node.unwrap_or(api.backend.identity.node);
        let first = reader.open(node, selection, request.follow).await?;
        if request.follow { Follower::new(reader, node, first).into_stream() } else { first }
    } else {
        let node = api.with_view(|view| view.find_node(&selection.node));
        let node = node.ok_or_else(|| errors::node_not_found(&selection.node))?;
        reader.open(node, selection, request.follow).await?
    };
    if !is_plain {
        return Ok(items);
    }
    // A request without a selection gets only chunks, and an error if the workload is deleted.
    let name = request.name;
    let plain = move |message: v1::StreamLogsResponse| {
        future::ready(match message.end() {
            v1::LogEnd::Removed => Err(errors::workload_not_found(&name)),
            _ => Ok((!message.chunk.is_empty()).then_some(message)),
        })
    };
    Ok(items.try_filter_map(plain).boxed())
}

/// Reads the output of one instance from any node.
struct Reader {
    api: Api,
    call: Call,
    target: Target,
    tail_bytes: u64,
    /// Empty: all output.
    service: String,
}

impl Reader {
    /// The output on one node. With `follow`, it ends once the instance has ended or is on another node.
    async fn open(&self, node: NodeId, selection: v1::LogSelection, follow: bool) -> Result<Items, Status> {
        let api = &self.api;
        if node == api.backend.identity.node {
            return local::open(api, &self.target, &selection, self.tail_bytes, follow).await;
        }
        if self.call.hops >= MAX_HOPS {
            return Err(errors::status(Code::Unavailable, "MOVING", requests::INSTANCE_MOVING.text()));
        }
        let address = api.live().address_of(node, &api.backend.ledger);
        let address = address.ok_or_else(|| errors::node_not_found(&node.to_string()))?;
        let mut client = client!(WorkloadServiceClient<Channel>, api.channel(&address)?);
        let request = self.call.forward_stream_request(v1::StreamLogsRequest {
            name: self.target.name.clone(),
            index: self.target.index,
            tail_bytes: self.tail_bytes,
            follow,
            selection: Some(v1::LogSelection { node: node.to_string(), lowest_index: false, ..selection }),
        });
        let name = api.with_view(|view| view.name(node));
        let unreachable = move |cause: &Text| {
            let text = requests::LOG_UNREACHABLE.with(&[&name, &address, &cause]);
            errors::status(Code::Unavailable, "NODE_UNREACHABLE", text)
        };
        match time::timeout(REQUEST_TIMEOUT, client.stream_logs(request)).await {
            Ok(Ok(response)) => {
                // If the node dies, the connection's keep-alive ends the stream.
                let explain = move |status: Status| match errors::reason(&status) {
                    Some(_) => status,
                    None => unreachable(&errors::text(&status)),
                };
                Ok(response.into_inner().map_err(explain).boxed())
            }
            Ok(Err(status)) if status.code() == Code::Unavailable => Err(unreachable(&errors::text(&status))),
            Ok(Err(status)) => Err(status),
            Err(_) => Err(unreachable(&requests::NO_ANSWER.text())),
        }
    }
}

/// Follows an instance from node to node.
struct Follower {
    reader: Reader,
    began_at: WallTime,
    /// The node that is read, or was read last.
    node: NodeId,
    items: Option<Items>,
    /// Where to continue on each node that was read.
    offsets: BTreeMap<NodeId, u64>,
    /// Set once `items` has the rest of the output.
    end: Option<v1::LogEnd>,
}

impl Follower {
    fn new(reader: Reader, node: NodeId, items: Items) -> Self {
        Self {
            reader,
            began_at: clock::wall(),
            node,
            items: Some(items),
            offsets: BTreeMap::new(),
            end: None,
        }
    }

    fn into_stream(self) -> Items {
        let next = |follower: Option<Self>| async move {
            let Some(mut follower) = follower else { return Ok(None) };
            let message = follower.next().await?;
            let goes_on = message.end() == v1::LogEnd::Unspecified;
            Ok(Some((message, goes_on.then_some(follower))))
        };
        stream::try_unfold(Some(self), next).boxed()
    }

    async fn next(&mut self) -> Item {
        loop {
            if let Some(message) = self.next_of_node().await? {
                return Ok(message);
            }
            self.items = None;
            if let Some(end) = self.end {
                let node = self.reader.api.with_view(|view| view.name(self.node));
                return Ok(v1::StreamLogsResponse { node, end: end.into(), ..Default::default() });
            }
            time::sleep(LOG_POLL).await;
            self.reopen().await?;
        }
    }

    /// `None`: this node has no more.
    async fn next_of_node(&mut self) -> Result<Option<v1::StreamLogsResponse>, Status> {
        let Some(items) = &mut self.items else { return Ok(None) };
        let mut was_over = false;
        loop {
            match time::timeout(QUIET, items.next()).await {
                // The node's copy of the ledger may be older than this one, so `reopen` decides about the end.
                Ok(Some(Ok(message))) if message.end() != v1::LogEnd::Unspecified => return Ok(None),
                Ok(Some(Ok(message))) => {
                    self.offsets.insert(self.node, message.next_offset);
                    return Ok(Some(message));
                }
                Ok(Some(Err(status))) if self.end.is_some() || !may_pass(&status) => return Err(status),
                Ok(Some(Err(_)) | None) => return Ok(None),
                Err(_) if self.end.is_some() => {}
                Err(_) => {
                    let place = self.reader.target.locate(&self.reader.api);
                    let has_moved = place.node.is_some_and(|node| node != self.node);
                    let is_over = place.end.is_some() || has_moved;
                    if is_over && was_over {
                        return Ok(None);
                    }
                    was_over = is_over;
                }
            }
        }
    }

    /// Opens the output on the instance's present node. Does nothing if that node can't be read yet.
    async fn reopen(&mut self) -> Result<(), Status> {
        let place = self.reader.target.locate(&self.reader.api);
        let node = place.node.unwrap_or(self.node);
        let offset = self.offsets.get(&node).copied();
        let since = WallTime(self.began_at.0.saturating_sub(CLOCKS_DIFFER_MS));
        let since = offset.is_none().then(|| timestamp(since));
        let selection = v1::LogSelection {
            since,
            offset,
            service: self.reader.service.clone(),
            ..v1::LogSelection::default()
        };
        match self.reader.open(node, selection, place.end.is_none()).await {
            Ok(items) => (self.node, self.items, self.end) = (node, Some(items), place.end),
            Err(status) if place.end.is_none() && may_pass(&status) => {}
            Err(status) => return Err(status),
        }
        Ok(())
    }
}

/// Whether the node may be back soon, or doesn't know the instance yet.
fn may_pass(status: &Status) -> bool {
    let is_unreadable = errors::reason(status).is_some_and(|reason| reason == local::UNREADABLE);
    matches!(status.code(), Code::Unavailable | Code::NotFound) && !is_unreadable
}
