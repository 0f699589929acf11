//! Streams the events of one agent: those of the ledger in order, and between them the agent's own, such as suspicions.
//!
//! Events are read only as fast as the client takes them, so nothing is buffered for a slow client. If the ledger drops
//! events before the client has read them, the stream ends with an error.

use crate::{
    backend::Backend,
    errors,
    view::{self, wall_time},
};
use cluster_core::{ledger::Event, time::WallTime};
use futures::stream::{BoxStream, StreamExt as _, unfold};
use holdfast_common::limits::EVENTS_AT_ONCE;
use holdfast_proto::{ErrorReason, v1};
use std::{collections::VecDeque, sync::Arc};
use tokio::sync::{
    broadcast::{self, error::RecvError},
    watch,
};
use tonic::{Code, Status};

type Item = Result<v1::WatchEventsResponse, Status>;

struct Watch {
    backend: Arc<Backend>,
    /// Index of the last entry whose events were sent or filtered out.
    after: u64,
    since: WallTime,
    follow: bool,
    /// Index of the oldest event in the ledger at the last read. If the oldest event is then newer than `after`, the
    /// client has missed some.
    oldest: Option<u64>,
    /// The audit trail is read instead of the events.
    audit: bool,
    batch: VecDeque<v1::Event>,
    applied: watch::Receiver<u64>,
    local: broadcast::Receiver<Event>,
    ended: bool,
}

pub fn stream(backend: &Arc<Backend>, request: &v1::WatchEventsRequest) -> BoxStream<'static, Item> {
    let watch = Watch {
        backend: Arc::clone(backend),
        after: request.after_index,
        since: request.since.as_ref().map(wall_time).unwrap_or_default(),
        follow: request.follow,
        oldest: None,
        audit: request.audit,
        batch: VecDeque::new(),
        applied: backend.applied.clone(),
        local: backend.local_events.subscribe(),
        ended: false,
    };
    unfold(watch, |mut watch| async move { watch.next().await.map(|item| (item, watch)) }).boxed()
}

impl Watch {
    async fn next(&mut self) -> Option<Item> {
        if self.ended {
            return None;
        }
        let next = self.next_event().await;
        self.ended = !matches!(next, Some(Ok(_)));
        next.map(|found| found.map(|event| v1::WatchEventsResponse { event: Some(event) }))
    }

    async fn next_event(&mut self) -> Option<Result<v1::Event, Status>> {
        loop {
            if let Some(event) = self.batch.pop_front() {
                return Some(Ok(event));
            }
            // Before reading, so that an entry that is applied just afterwards is noticed below.
            self.applied.mark_unchanged();
            if let Err(missed) = self.read_batch() {
                return Some(Err(missed));
            }
            if !self.batch.is_empty() {
                continue;
            }
            if !self.follow {
                return None;
            }
            tokio::select! {
                changed = self.applied.changed() => if changed.is_err() {
                    return Some(Err(stopping()));
                },
                event = self.local.recv() => match event {
                    Ok(event) if event.time >= self.since && !self.audit => {
                        return Some(Ok(view::event(&event)));
                    }
                    Ok(_) => {}
                    Err(RecvError::Lagged(_)) => return Some(Err(too_slow(self.after))),
                    Err(RecvError::Closed) => return Some(Err(stopping())),
                },
            }
        }
    }

    /// Copies the next events from the ledger. Copies all events of an entry together, as `after` points between
    /// entries.
    fn read_batch(&mut self) -> Result<(), Status> {
        let (oldest, batch) = self.backend.read(|ledger| match self.audit {
            false => batch(
                &ledger.events,
                self.after,
                |event| (event.index, event.time),
                |event| view::event(event),
            ),
            true => batch(
                &ledger.access.audit,
                self.after,
                |record| (record.index, record.time),
                |record| view::audit(record),
            ),
        });
        // Only a client that has read before can miss events. A new one starts with the oldest event.
        let missed =
            matches!((self.oldest, oldest), (Some(before), Some(now)) if now > before && now > self.after);
        if missed {
            return Err(too_slow(self.after));
        }
        self.oldest = oldest.or(self.oldest);
        if let Some((_, last)) = batch.last() {
            self.after = last.index;
        }
        self.batch =
            batch.into_iter().filter(|(time, _)| *time >= self.since).map(|(_, event)| event).collect();
        // If all events of this batch were filtered out, read the next one.
        if self.batch.is_empty() && self.has_more() { self.read_batch() } else { Ok(()) }
    }

    fn has_more(&self) -> bool {
        let newest = self.backend.read(|ledger| match self.audit {
            false => ledger.events.back().map(|event| event.index),
            true => ledger.access.audit.back().map(|record| record.index),
        });
        newest.is_some_and(|newest| newest > self.after)
    }
}

/// The index of the oldest item, and the next ones after `after` with their times. All items of an entry come together.
fn batch<T>(
    items: &VecDeque<T>,
    after: u64,
    at: impl Fn(&T) -> (u64, WallTime),
    convert: impl Fn(&T) -> v1::Event,
) -> (Option<u64>, Vec<(WallTime, v1::Event)>) {
    let start = items.partition_point(|item| at(item).0 <= after);
    let mut batch: Vec<(WallTime, v1::Event)> = Vec::new();
    for item in items.range(start..) {
        let (index, time) = at(item);
        let whole = batch.last().is_none_or(|(_, last)| last.index != index);
        if whole && batch.len() >= EVENTS_AT_ONCE {
            break;
        }
        batch.push((time, convert(item)));
    }
    (items.front().map(|item| at(item).0), batch)
}

fn too_slow(after: u64) -> Status {
    let text = format!(
        "this client is too slow: the ledger no longer has all events after index {after}; watch again, and read faster"
    );
    errors::status(Code::ResourceExhausted, "WATCHER_TOO_SLOW", text)
}

fn stopping() -> Status {
    errors::status(
        Code::Unavailable,
        ErrorReason::Stopping.as_str(),
        "the agent is stopping; watch through another one",
    )
}
