//! Events, failures and alerts: the leader sends them from the ledger.
//!
//! The ledger also has how far each export has come, so that the next leader continues there. The last second before
//! the sudden end of a leader may be sent again, with the same ids.

use crate::{Parts, records};
use cluster_core::{
    any_error::AnyError,
    ids::RequestId,
    ledger::{Body, Event, Ledger, Reply},
    time::WallTime,
};
use holdfast_common::clock;
use holdfast_consensus::Role;
use holdfast_export::{Batch, Counters, Export, Reason, Record, Source};
use holdfast_ledger_file::codec;
use holdfast_node::replica::Replica;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};
use tokio::{
    sync::{Notify, watch},
    time::{sleep, timeout},
};

/// The least time between two entries with positions.
const WRITE_EVERY: Duration = Duration::from_secs(1);
/// So many events that an export doesn't want may pass before its position is written nevertheless.
const SKIPPED_MAX: u64 = 1_000;
/// The most records that are made at once: nothing else can use the ledger meanwhile.
const RECORDS_AT_ONCE: usize = 100;
/// How long a quorum may take to confirm the leader. Then it is asked again after as long.
const CONFIRM_WITHIN: Duration = Duration::from_secs(5);

pub struct ClusterSource {
    export: Arc<Export>,
    parts: Arc<Parts>,
    progress: Arc<Progress>,
    counters: Arc<Counters>,
    applied: watch::Receiver<u64>,
    position: Option<Position>,
}

/// Where this export is in the events, in one term of this leader.
#[derive(Clone, Copy)]
struct Position {
    term: u64,
    /// Those of the ledger. A restored ledger has other events before this one's, and so other numbers.
    recoveries: u64,
    /// The number of the next event.
    next: u64,
    /// The same as last written to the ledger.
    written: u64,
}

impl ClusterSource {
    pub fn new(
        export: Arc<Export>,
        parts: Arc<Parts>,
        progress: Arc<Progress>,
        counters: Arc<Counters>,
    ) -> Self {
        let applied = parts.replica.applied();
        Self { export, parts, progress, counters, applied, position: None }
    }

    /// The oldest events that aren't sent yet. `None` if there are none, or if this agent doesn't lead.
    async fn collect(&mut self, most: usize) -> Option<Batch<u64>> {
        let status = self.parts.consensus.status();
        if status.role != Role::Leader {
            self.position = None;
            self.counters.set_waiting(0);
            return None;
        }
        let (end, recoveries) = self.parts.replica.read(|ledger| (ledger.next_event(), ledger.recoveries));
        let is_of_now =
            |position: &Position| (position.term, position.recoveries) == (status.term, recoveries);
        let known = self.position.filter(is_of_now);
        if known.is_some_and(|position| position.next >= end) {
            return None;
        }
        // Only a leader with a quorum sends. Its ledger then has everything that the leaders before it wrote.
        match timeout(CONFIRM_WITHIN, self.parts.consensus.read_index()).await {
            Ok(Ok(_)) if self.parts.consensus.status().term == status.term => {}
            _ => {
                // Without a quorum there is no new entry that would end the wait.
                sleep(CONFIRM_WITHIN).await;
                self.applied.mark_changed();
                return None;
            }
        }
        let Self { export, parts, progress, counters, .. } = self;
        parts.replica.read(|ledger| {
            let mut position = known.unwrap_or_else(|| begin(ledger, status.term, &export.name, progress));
            let lost = ledger.forgotten_events.saturating_sub(position.next);
            if lost > 0 {
                let why =
                    "the ledger keeps the newest 10,000 events, and they waited for too long".to_owned();
                counters.add_loss(clock::wall(), Reason::Overwritten, lost, why.into());
                position.next = ledger.forgotten_events;
            }
            let is_wanted = |event: &Event| export.records.contains(&records::group(event.kind));
            let mut waiting = ledger.events_from(position.next).filter(|(_, event)| is_wanted(event));
            let batch: Vec<(u64, Record)> = waiting
                .by_ref()
                .take(most.min(RECORDS_AT_ONCE))
                .map(|(number, event)| (number, records::record(ledger, number, event, parts)))
                .collect();
            counters.set_waiting((batch.len() + waiting.count()) as u64);
            let Some((last, _)) = batch.last() else {
                position.next = ledger.next_event();
                if position.next - position.written >= SKIPPED_MAX {
                    progress.add(&export.name, position.next);
                    position.written = position.next;
                }
                self.position = Some(position);
                return None;
            };
            let mark = last + 1;
            self.position = Some(position);
            Some(Batch { records: batch.into_iter().map(|(_, record)| record).collect(), mark })
        })
    }
}

/// Continues where the last leader stopped. A new export begins with the next event.
fn begin(ledger: &Ledger, term: u64, name: &str, progress: &Progress) -> Position {
    let next = ledger.exports.get(name).copied().unwrap_or_else(|| {
        let next = ledger.next_event();
        progress.add(name, next);
        next
    });
    Position { term, recoveries: ledger.recoveries, next, written: next }
}

impl Source for ClusterSource {
    type Mark = u64;

    async fn next(&mut self, most: usize) -> Batch<u64> {
        loop {
            self.applied.mark_unchanged();
            if let Some(batch) = self.collect(most).await {
                return batch;
            }
            if self.applied.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    fn done(&mut self, mark: u64) {
        if let Some(position) = &mut self.position {
            (position.next, position.written) = (mark, mark);
            let waiting = self.parts.replica.read(Ledger::next_event).saturating_sub(mark);
            self.counters.change(|numbers| numbers.waiting = numbers.waiting.min(waiting));
        }
        self.progress.add(&self.export.name, mark);
    }
}

/// The positions that the ledger doesn't have yet.
#[derive(Default)]
pub struct Progress {
    next: Mutex<BTreeMap<String, u64>>,
    added: Notify,
}

impl Progress {
    fn add(&self, name: &str, next: u64) {
        self.next.lock().unwrap_or_else(PoisonError::into_inner).insert(name.to_owned(), next);
        self.added.notify_one();
    }

    /// Writes new positions to the ledger: of all exports in one entry, and none while nothing is sent.
    pub async fn write(self: Arc<Self>, parts: Arc<Parts>) {
        loop {
            self.added.notified().await;
            let next = core::mem::take(&mut *self.next.lock().unwrap_or_else(PoisonError::into_inner));
            if !next.is_empty()
                && let Err(why) = write(&parts, &next).await
            {
                tracing::debug!(%why, "how far the exports are isn't written");
                if parts.consensus.status().role == Role::Leader {
                    self.restore(next);
                }
            }
            sleep(WRITE_EVERY).await;
        }
    }

    /// Tries these again, unless there are newer ones.
    fn restore(&self, failed: BTreeMap<String, u64>) {
        let mut next = self.next.lock().unwrap_or_else(PoisonError::into_inner);
        for (name, number) in failed {
            next.entry(name).or_insert(number);
        }
        self.added.notify_one();
    }
}

async fn write(parts: &Parts, next: &BTreeMap<String, u64>) -> Result<(), AnyError> {
    let Parts { replica, consensus, local, .. } = parts;
    let name = &local.identity.name;
    let actor = format!("node:{name}").into();
    let body = Body::ExportsAdvanced { next: next.clone() };
    let command = Replica::command_at(replica, WallTime::default(), actor, RequestId(0), body);
    let (_, reply) = consensus.propose(command).await?;
    match codec::decode_reply(&reply) {
        Ok(Reply::Rejected(why)) => Err(AnyError::msg(why)),
        Ok(_) => Ok(()),
        Err(error) => Err(error.into()),
    }
}
