//! Reads the output that this node stores, one chunk at a time.

use super::{Items, place::Target, service::ServiceFilter};
use crate::{errors, request::leader::Api, view::wall_time};
use cluster_core::{
    text::{ToText, catalogue::requests},
    time::WallTime,
};
use futures::stream::{self, StreamExt as _};
use holdfast_common::{
    clock,
    limits::{LOG_CHUNK_BYTES, LOG_POLL, LOG_TAIL_BYTES, LOG_TAIL_BYTES_MAX, REQUEST_TIMEOUT},
};
use holdfast_guard::logs::{
    self,
    select::{Selection, select},
};
use holdfast_proto::v1;
use std::{io, mem, path::PathBuf};
use tokio::{task, time};
use tonic::{Code, Status};

/// The reason of an error of this node's disk.
pub const UNREADABLE: &str = "LOG_NOT_FOUND";

struct LocalLog {
    api: Api,
    target: Target,
    dir: PathBuf,
    offset: u64,
    /// Where the stream ends. `None` while it follows.
    until: Option<u64>,
    /// Why following has ended, until the last message has said it.
    end: Option<v1::LogEnd>,
    /// Until the first message has it.
    start: Option<v1::LogStart>,
    /// Bytes that were rotated away unread, until a message has said it.
    skipped_bytes: u64,
    filter: Option<ServiceFilter>,
}

pub async fn open(
    api: &Api,
    target: &Target,
    wanted: &v1::LogSelection,
    tail_bytes: u64,
    follow: bool,
) -> Result<Items, Status> {
    let dir = logs::slot_dir(&api.backend.guards, &target.name, target.index);
    let (path, created_at, selection) = (dir.clone(), target.created_at, selection(wanted, tail_bytes));
    let filter = ServiceFilter::of(&wanted.service);
    let narrowing = filter.clone();
    let selected = on_disk(move || match (narrowing, selection) {
        (Some(filter), Selection::Lines { count, since }) => {
            let all = select(&path, created_at, Selection::Lines { count: None, since })?;
            filter.narrow(&path, created_at, all, count.unwrap_or(u64::MAX), u64::MAX)
        }
        (Some(filter), Selection::LinesWithin(bytes) | Selection::Bytes(bytes)) => {
            let all = select(&path, created_at, Selection::Lines { count: None, since: None })?;
            filter.narrow(&path, created_at, all, u64::MAX, bytes)
        }
        (None, _) | (_, Selection::Offset(_)) => select(&path, created_at, selection),
    })
    .await?;
    let offset = if follow { selected.follow_from } else { selected.range.start };
    let mut start = target.start(api);
    if wanted.offset.is_none() {
        start.omitted_bytes = selected.omitted_bytes.saturating_sub(selected.range.start - offset);
        (start.dropped, start.begins_early) = (selected.dropped, selected.begins_early);
    }
    let log = LocalLog {
        api: api.clone(),
        target: target.clone(),
        dir,
        // If the output at `wanted.offset` is gone, the first read finds the gap.
        offset: wanted.offset.filter(|_| selected.dropped).unwrap_or(offset),
        until: (!follow).then_some(selected.range.end),
        end: None,
        start: Some(start),
        skipped_bytes: 0,
        filter,
    };
    let next = |mut log: LocalLog| async move { Ok(log.next().await?.map(|message| (message, log))) };
    Ok(stream::try_unfold(log, next).boxed())
}

fn selection(wanted: &v1::LogSelection, tail_bytes: u64) -> Selection {
    let bytes = if tail_bytes == 0 { LOG_TAIL_BYTES } else { tail_bytes.min(LOG_TAIL_BYTES_MAX) };
    let by_host = |at: WallTime| WallTime(at.0.saturating_add_signed(clock::host_ahead_ms()));
    let since = wanted.since.as_ref().map(wall_time).map(by_host);
    match wanted.offset {
        Some(offset) => Selection::Offset(offset),
        None if wanted.all || wanted.lines.is_some() || since.is_some() => {
            Selection::Lines { count: wanted.lines, since }
        }
        None if wanted.exact_bytes => Selection::Bytes(bytes),
        None => Selection::LinesWithin(bytes),
    }
}

impl LocalLog {
    async fn next(&mut self) -> Result<Option<v1::StreamLogsResponse>, Status> {
        loop {
            if self.until.is_some_and(|until| self.offset >= until) {
                let has_news = self.start.is_some() || self.skipped_bytes > 0;
                let end = if has_news { None } else { self.end.take() };
                let last =
                    |message| v1::StreamLogsResponse { end: end.unwrap_or_default().into(), ..message };
                return Ok((has_news || end.is_some()).then(|| last(self.message(Vec::new()))));
            }
            // The ledger comes first: all output is stored before the end of an instance is reported.
            let end = if self.until.is_none() { self.why_ended() } else { None };
            let read_from = self.offset;
            let (bytes, stream_end) = self.read().await?;
            if end.is_some() {
                (self.end, self.until) = (end, Some(stream_end));
            }
            if !bytes.is_empty() || self.start.is_some() {
                return Ok(Some(self.message(bytes)));
            }
            if self.offset >= stream_end {
                // Output that was removed meanwhile ends the stream, too.
                self.until = self.until.map(|until| until.min(self.offset));
            }
            if self.offset == read_from && self.until.is_none_or(|until| self.offset < until) {
                time::sleep(LOG_POLL).await;
            }
        }
    }

    fn why_ended(&self) -> Option<v1::LogEnd> {
        let place = self.target.locate(&self.api);
        let is_elsewhere = place.node.is_some_and(|node| node != self.api.backend.identity.node);
        place.end.or(is_elsewhere.then_some(v1::LogEnd::Moved))
    }

    /// Returns the next bytes, and the present end of the output. After a gap they begin with a line.
    async fn read(&mut self) -> Result<(Vec<u8>, u64), Status> {
        let (dir, created_at, offset) = (self.dir.clone(), self.target.created_at, self.offset);
        let rest = self.until.and_then(|until| usize::try_from(until - offset).ok());
        let most = rest.map_or(LOG_CHUNK_BYTES, |rest| rest.min(LOG_CHUNK_BYTES));
        let mut chunk =
            on_disk(move || logs::read_of(&dir, created_at, logs::From::Offset(offset), most)).await?;
        if chunk.bytes.is_empty() {
            // Output of an earlier workload with this name is passed over.
            self.offset = if chunk.offset == chunk.end { chunk.end } else { offset };
            return Ok((Vec::new(), chunk.end));
        }
        self.offset = chunk.offset + chunk.bytes.len() as u64;
        if chunk.offset > offset {
            let cut = chunk.bytes.iter().position(|byte| *byte == b'\n').map_or(0, |at| at + 1);
            chunk.bytes.drain(..cut);
            self.skipped_bytes += chunk.offset - offset + cut as u64;
            self.filter.iter_mut().for_each(ServiceFilter::reset);
        }
        let filtered = self.filter.as_mut().map(|filter| filter.apply(&chunk.bytes));
        Ok((filtered.unwrap_or(chunk.bytes), chunk.end))
    }

    fn message(&mut self, chunk: Vec<u8>) -> v1::StreamLogsResponse {
        v1::StreamLogsResponse {
            chunk,
            node: self.api.backend.identity.name.clone(),
            start: self.start.take(),
            next_offset: self.offset - self.filter.as_ref().map_or(0, ServiceFilter::pending_bytes),
            skipped_bytes: mem::take(&mut self.skipped_bytes),
            ..v1::StreamLogsResponse::default()
        }
    }
}

async fn on_disk<T: Send + 'static>(
    read: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, Status> {
    let cause = match time::timeout(REQUEST_TIMEOUT, task::spawn_blocking(read)).await {
        Ok(Ok(Ok(found))) => return Ok(found),
        Ok(Ok(Err(error))) => error.to_text(),
        Ok(Err(error)) => error.to_string().into(),
        Err(_) => requests::LOG_TIMEOUT.text(),
    };
    let text = requests::LOG_UNREADABLE.with(&[&cause]);
    Err(errors::status(Code::NotFound, UNREADABLE, text))
}
