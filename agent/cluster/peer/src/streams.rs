//! Sends lease renewals to a voter over a long-lived stream. A task opens the stream, and opens it again whenever it
//! ends, until its handle is dropped.
//!
//! Renewals that can't be sent at once are dropped, as a late renewal is useless.

use crate::{
    calls::{check_responder, client},
    convert::{answer_from_wire, renewal_to_wire},
};
use cluster_core::{
    ids::{ClusterId, NodeId},
    lease::{Renewal, RenewalAnswer},
};
use holdfast_proto::internal as pb;
use holdfast_transport::client::Peers;
use std::{sync::Arc, time::Duration};
use tokio::{sync::mpsc, task::JoinHandle};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming, transport::Channel};

/// Capacity of a stream's outbox. Further messages are dropped.
const OUTBOX: usize = 16;
/// Delay between attempts to open a stream.
const REDIAL: Duration = Duration::from_millis(200);
/// Time limit for opening a stream.
const OPEN_TIMEOUT: Duration = Duration::from_millis(1_000);

/// The sending side of a stream. Dropping it ends the stream and its task.
pub struct Stream<T> {
    outbox: mpsc::Sender<T>,
    task: JoinHandle<()>,
    pub address: String,
}

impl<T> Stream<T> {
    /// Sends a message. Drops it if the outbox is full or the stream can't be opened.
    pub fn send(&self, message: T) {
        let _full = self.outbox.try_send(message);
    }
}

impl<T> Drop for Stream<T> {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn await_stream<T>(
    open: impl Future<Output = Result<tonic::Response<Streaming<T>>, Status>>,
) -> Option<Streaming<T>> {
    let answer = tokio::time::timeout(OPEN_TIMEOUT, open).await.ok()?;
    answer.ok().map(tonic::Response::into_inner)
}

/// Opens a stream for renewals to `voter`, whose answers go to `answers`. Answers of another node, which may have the
/// voter's address now, are discarded.
pub fn renewals(
    peers: Arc<Peers>,
    cluster: ClusterId,
    voter: NodeId,
    address: String,
    answers: mpsc::Sender<RenewalAnswer>,
) -> Stream<Renewal> {
    let (outbox, mut queued) = mpsc::channel(OUTBOX);
    let dial = address.clone();
    let task = tokio::spawn(async move {
        loop {
            if let Ok(channel) = peers.channel(&dial) {
                let _never_opened = renew_once(channel, cluster, voter, &mut queued, &answers).await;
            }
            while queued.try_recv().is_ok() {}
            tokio::time::sleep(REDIAL).await;
        }
    });
    Stream { outbox, task, address }
}

async fn renew_once(
    channel: Channel,
    cluster: ClusterId,
    voter: NodeId,
    queued: &mut mpsc::Receiver<Renewal>,
    answers: &mpsc::Sender<RenewalAnswer>,
) -> Option<()> {
    let (into, outbound) = mpsc::channel::<pb::Renewal>(OUTBOX);
    let mut client = client(channel);
    let mut inbound = await_stream(client.renew(ReceiverStream::new(outbound))).await?;
    loop {
        tokio::select! {
            renewal = queued.recv() => {
                let _full = into.try_send(renewal_to_wire(cluster, &renewal?));
            }
            answer = inbound.message() => {
                if let Ok(answer) = answer_from_wire(&answer.ok()??) {
                    check_responder(voter, answer.voter).ok()?;
                    answers.send(answer).await.ok()?;
                }
            }
        }
    }
}
