//! Streams the output of an instance from the node that stores it. With `follow` set, the stream continues on another
//! node when the instance moves there.
//!
//! The output is read only as fast as the client takes it, so nothing is buffered for a slow client.

use crate::{
    call::{Call, MAX_HOPS},
    errors,
    leader::{Api, client},
};
use cluster_core::{
    ids::NodeId,
    ledger::{Ledger, NodeState},
};
use futures::stream::{BoxStream, StreamExt as _, unfold};
use holdfast_common::limits::{LOG_CHUNK_BYTES, LOG_POLL, LOG_TAIL_BYTES, LOG_TAIL_BYTES_MAX};
use holdfast_proto::v1::{self, workload_service_client::WorkloadServiceClient};
use std::collections::VecDeque;
use tokio::time;
use tonic::{Code, Status, Streaming, transport::Channel};

pub type Item = Result<v1::StreamLogsResponse, Status>;

/// Where the output is read now.
enum Source {
    Local { offset: u64 },
    Remote(Box<Streaming<v1::StreamLogsResponse>>),
}

struct LogStream {
    api: Api,
    call: Call,
    name: String,
    index: u32,
    follow: bool,
    node: NodeId,
    source: Source,
    ready: VecDeque<v1::StreamLogsResponse>,
    ended: bool,
}

/// Opens the log before it returns, so that a wrong name is an error of the call and not of the stream.
pub async fn stream(
    api: &Api,
    call: Call,
    request: v1::StreamLogsRequest,
) -> Result<BoxStream<'static, Item>, Status> {
    let tail = match request.tail_bytes {
        0 => LOG_TAIL_BYTES,
        bytes => bytes.min(LOG_TAIL_BYTES_MAX),
    };
    let node = placed_on(api, &request.name, request.index)?;
    // If the instance runs nowhere, the node that ran it last has the log.
    let last = || api.backend.read(|ledger| last_on(ledger, &request.name, request.index));
    let from = node.or_else(last).unwrap_or(api.backend.identity.node);
    let mut log = LogStream {
        api: api.clone(),
        call,
        name: request.name,
        index: request.index,
        follow: request.follow,
        node: from,
        source: Source::Local { offset: 0 },
        ready: VecDeque::new(),
        ended: false,
    };
    log.open(from, tail).await?;
    let items = unfold(log, |mut log| async move { log.next().await.map(|item| (item, log)) });
    Ok(items.boxed())
}

/// The node that runs the instance now, if any. Fails if there is no such workload or instance.
pub(super) fn placed_on(api: &Api, name: &str, index: u32) -> Result<Option<NodeId>, Status> {
    api.backend.read(|ledger| {
        let workload = ledger.workloads.get(name).ok_or_else(|| errors::workload_not_found(name))?;
        let slot = workload.slots.get(&index);
        if slot.is_none() && !workload.has_index(index) {
            let text = format!(
                "workload {name} has no instance {index}; `holdfast workload show {name}` lists them"
            );
            return Err(errors::status(Code::NotFound, "INSTANCE_NOT_FOUND", text));
        }
        Ok(slot.and_then(|slot| slot.placement.as_ref()).map(|p| p.node))
    })
}

/// The node that last ran an instance that now runs nowhere, if the node is alive.
pub(super) fn last_on(ledger: &Ledger, name: &str, index: u32) -> Option<NodeId> {
    let slot = ledger.slot(name, index)?;
    let steps = slot.failure.and_then(|id| ledger.failures.get(&id)).map(|failure| &failure.steps);
    let tried = steps.and_then(|steps| steps.iter().rev().find_map(|step| step.to));
    let last = slot.home.or(slot.avoid).or(tried)?;
    ledger.nodes.get(&last).filter(|node| node.state == NodeState::Alive).map(|_| last)
}

impl LogStream {
    async fn open(&mut self, node: NodeId, tail: u64) -> Result<(), Status> {
        self.node = node;
        let me = self.api.backend.identity.node;
        if node == me {
            let read = time::timeout(
                self.call.remaining().max(LOG_POLL),
                self.api.backend.logs.tail(&self.name, self.index, tail),
            );
            let (bytes, offset) = read
                .await
                .map_err(|_| unreadable("reading it took too long"))?
                .map_err(|cause| unreadable(&cause))?;
            self.queue(&bytes);
            self.source = Source::Local { offset };
            return Ok(());
        }
        if self.call.hops >= MAX_HOPS {
            return Err(errors::status(Code::Unavailable, "MOVING", "the instance is moving; try again"));
        }
        let address = self.api.live().address_of(node, &self.api.backend.ledger);
        let address = address.ok_or_else(|| errors::node_not_found(&node.to_string()))?;
        let mut client = client!(WorkloadServiceClient<Channel>, self.api.channel(&address)?);
        let request = self.call.forward_stream_request(v1::StreamLogsRequest {
            name: self.name.clone(),
            index: self.index,
            tail_bytes: tail,
            follow: self.follow,
        });
        let name = self.api.with_view(|view| view.name(node));
        let open = time::timeout(holdfast_common::limits::REQUEST_TIMEOUT, client.stream_logs(request));
        let unreachable = |cause: &str| {
            let text =
                format!("{name} at {address} stores this log, but can't be reached: {cause}; try again");
            errors::status(Code::Unavailable, "NODE_UNREACHABLE", text)
        };
        match open.await {
            Ok(Ok(response)) => {
                self.source = Source::Remote(Box::new(response.into_inner()));
                Ok(())
            }
            Ok(Err(status)) if status.code() == Code::Unavailable => Err(unreachable(status.message())),
            Ok(Err(status)) => Err(status),
            Err(_) => Err(unreachable("no answer")),
        }
    }

    async fn next(&mut self) -> Option<Item> {
        if self.ended {
            return None;
        }
        let next = self.next_chunk().await.transpose();
        self.ended = !matches!(next, Some(Ok(_)));
        next
    }

    async fn next_chunk(&mut self) -> Result<Option<v1::StreamLogsResponse>, Status> {
        loop {
            if let Some(chunk) = self.ready.pop_front() {
                return Ok(Some(chunk));
            }
            match &mut self.source {
                Source::Remote(stream) => {
                    // If the node dies, the connection's keep-alive ends the stream.
                    if let Ok(Some(chunk)) = stream.message().await {
                        return Ok(Some(chunk));
                    }
                    if !self.follow {
                        return Ok(None);
                    }
                    time::sleep(LOG_POLL).await;
                    self.reopen_if_moved().await?;
                }
                Source::Local { offset } if self.follow => {
                    let after = self.api.backend.logs.after(&self.name, self.index, *offset).await;
                    let (bytes, next) = after.map_err(|cause| unreadable(&cause))?;
                    *offset = next;
                    self.queue(&bytes);
                    if !self.ready.is_empty() {
                        continue;
                    }
                    time::sleep(LOG_POLL).await;
                    self.reopen_if_moved().await?;
                }
                Source::Local { .. } => return Ok(None),
            }
        }
    }

    /// Opens the log again if the instance has moved to another node, or the stream has ended. Does nothing while the
    /// instance runs nowhere.
    async fn reopen_if_moved(&mut self) -> Result<(), Status> {
        let Some(node) = placed_on(&self.api, &self.name, self.index)? else {
            return Ok(());
        };
        let ended = matches!(self.source, Source::Remote(_));
        if node == self.node && !ended {
            return Ok(());
        }
        match self.open(node, LOG_TAIL_BYTES).await {
            // The node may not have started the instance yet. The next poll tries again.
            Err(status) if status.code() == Code::Unavailable || status.code() == Code::NotFound => Ok(()),
            opened => opened,
        }
    }

    fn queue(&mut self, bytes: &[u8]) {
        let node = self.api.backend.identity.name.clone();
        let chunks = bytes.chunks(LOG_CHUNK_BYTES);
        self.ready
            .extend(chunks.map(|chunk| v1::StreamLogsResponse { chunk: chunk.to_vec(), node: node.clone() }));
    }
}

fn unreadable(cause: &str) -> Status {
    let text = format!("this instance's log can't be read here: {cause}");
    errors::status(Code::NotFound, "LOG_NOT_FOUND", text)
}
