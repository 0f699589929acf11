//! openraft's log store. The whole log is in memory for reading. It is short, because it is compacted. Each change is
//! first reported to the observer and then queued for the log file. An append is acknowledged once the file is synced.
//!
//! The file is `storage::log`. Without a file, this is the memory store.

use super::{
    format::{decode, encode},
    log_reporter::LogReporter,
    settings::APPEND_BYTES,
    types::{Entry, RaftLogId, Types, Vote},
};
use crate::storage::{
    log::{LogFile, Recovered},
    log_format::Write,
};
use holdfast_common::StorageError;
use openraft::{
    EntryPayload, OptionalSend, RaftLogReader,
    entry::RaftEntry,
    storage::{IOFlushed, LogState, RaftLogStorage},
};
use std::{
    collections::BTreeMap,
    fmt::Debug,
    io,
    ops::RangeBounds,
    path::Path,
    sync::{Arc, Mutex, MutexGuard},
};

#[derive(Default)]
struct Mirror {
    vote: Option<Vote>,
    committed: Option<RaftLogId>,
    purged: Option<RaftLogId>,
    entries: BTreeMap<u64, Entry>,
    /// The size of all entries that were ever appended here, including removed ones.
    appended_bytes: u64,
    /// The number of truncations so far. The sync of an entry that was truncated meanwhile says nothing about the entry
    /// that replaced it.
    truncations: u64,
}

/// Cheap to clone; also openraft's reader.
#[derive(Clone)]
pub(crate) struct LogStore {
    mirror: Arc<Mutex<Mirror>>,
    file: Option<LogFile>,
    log_reporter: LogReporter,
}

impl LogStore {
    /// Decodes the recovered log. Its entries are reported to the observer by [`replay`](Self::replay).
    pub(crate) fn new(
        file: Option<LogFile>,
        recovered: Recovered,
        path: &Path,
        log_reporter: LogReporter,
    ) -> Result<Self, StorageError> {
        let damaged = |error: super::format::CodecError| StorageError::damaged(path, error.to_string());
        let mut mirror = Mirror {
            vote: recovered.vote.map(|b| decode("vote", &b)).transpose().map_err(damaged)?,
            committed: recovered
                .committed
                .map(|b| decode("committed mark", &b))
                .transpose()
                .map_err(damaged)?,
            purged: recovered.purged.map(|b| decode("purged mark", &b)).transpose().map_err(damaged)?,
            entries: BTreeMap::new(),
            appended_bytes: 0,
            truncations: 0,
        };
        for (index, bytes) in recovered.entries {
            let entry: Entry = decode("log entry", &bytes).map_err(damaged)?;
            if entry.index() != index {
                return Err(StorageError::damaged(
                    path,
                    format!("entry {index} has the index {}", entry.index()),
                ));
            }
            mirror.appended_bytes += size_of_entry(&entry) as u64;
            mirror.entries.insert(index, entry);
        }
        let next = mirror.purged.as_ref().map_or(0, |p| p.index() + 1);
        if let Some(first) = mirror.entries.keys().next()
            && *first > next
        {
            return Err(StorageError::damaged(path, format!("entries {next} to {} are missing", first - 1)));
        }
        // The committed mark may be ahead of this log, if other voters had the entry on disk first. Then this log is a
        // prefix of the committed one, because a truncation is on disk before anything is appended after it.
        mirror.committed = mirror.committed.min(mirror.last());
        Ok(Self { mirror: Arc::new(Mutex::new(mirror)), file, log_reporter })
    }

    /// Reports every entry after the snapshot to the observer.
    pub(crate) fn replay(&self, snapshot: Option<&RaftLogId>) {
        let from = snapshot.map_or(0, |s| s.index() + 1);
        for entry in self.lock().entries.range(from..).map(|(_, entry)| entry) {
            self.log_reporter.appended(entry);
        }
    }

    /// Reports the recovered entries as durable.
    pub(crate) fn replayed(&self) {
        if let Some(last) = self.last() {
            self.log_reporter.durable(last.index());
        }
    }

    pub(crate) fn len(&self) -> u64 {
        self.lock().entries.len() as u64
    }

    pub(crate) fn appended_bytes(&self) -> u64 {
        self.lock().appended_bytes
    }

    /// The index of the newest entry before the last `bytes` of the log. `None` if the log isn't longer than that.
    pub(crate) fn index_before_last(&self, bytes: u64) -> Option<u64> {
        let mut kept = 0;
        let mirror = self.lock();
        let before = mirror.entries.iter().rev().find(|(_, entry)| {
            kept += size_of_entry(entry) as u64;
            kept > bytes
        });
        before.map(|(index, _)| *index)
    }

    pub(crate) fn last(&self) -> Option<RaftLogId> {
        self.lock().last()
    }

    pub(crate) fn purged(&self) -> Option<RaftLogId> {
        self.lock().purged
    }

    /// Reports the entries up to `last` as durable, unless the log was truncated since they were appended.
    fn synced(&self, truncations: u64, last: u64) {
        let mirror = self.lock();
        if mirror.truncations == truncations {
            self.log_reporter.durable(last);
        }
    }

    fn lock(&self) -> MutexGuard<'_, Mirror> {
        self.mirror.lock().expect("no holder of this lock panics")
    }

    async fn write(&self, write: Write) -> io::Result<()> {
        match &self.file {
            Some(file) => file.write(write).await.map_err(io::Error::other),
            None => Ok(()),
        }
    }
}

impl Mirror {
    fn last(&self) -> Option<RaftLogId> {
        self.entries.last_key_value().map(|(_, e)| e.log_id()).or(self.purged)
    }
}

impl RaftLogReader<Types> for LogStore {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<Entry>>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        Ok(self.lock().entries.range(range).map(|(_, entry)| entry.clone()).collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.lock().vote)
    }

    /// Returns at least one entry, and as many as fit into one message.
    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let mut bytes = 0;
        let mut entries = Vec::new();
        for entry in self.lock().entries.range(start..end).map(|(_, entry)| entry) {
            bytes += size_of_entry(entry);
            if bytes > APPEND_BYTES && !entries.is_empty() {
                break;
            }
            entries.push(entry.clone());
        }
        Ok(entries)
    }
}

fn size_of_entry(entry: &Entry) -> usize {
    /// The size of ids and field names around a command.
    const AROUND_BYTES: usize = 128;
    match &entry.payload {
        EntryPayload::Normal(command) => command.0.len() + AROUND_BYTES,
        EntryPayload::Blank | EntryPayload::Membership(_) => AROUND_BYTES,
    }
}

impl RaftLogStorage<Types> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let mirror = self.lock();
        Ok(LogState { last_purged_log_id: mirror.purged, last_log_id: mirror.last() })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    /// Returns after the sync, because no peer may learn of a vote that a crash could undo.
    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.write(Write::Vote(encode(vote))).await?;
        self.lock().vote = Some(*vote);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<RaftLogId>) -> io::Result<()> {
        self.lock().committed = committed;
        if let (Some(file), Some(committed)) = (&self.file, committed) {
            file.note_committed(encode(&committed));
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<RaftLogId>> {
        Ok(self.lock().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut encoded = Vec::new();
        let mut first = None;
        let mut last = 0;
        let truncations;
        {
            let mut mirror = self.lock();
            truncations = mirror.truncations;
            for entry in entries {
                // Reported before it is written, because the observer must know of an entry before any peer does.
                self.log_reporter.appended(&entry);
                first.get_or_insert(entry.index());
                last = entry.index();
                if self.file.is_some() {
                    encoded.push(encode(&entry));
                }
                mirror.appended_bytes += size_of_entry(&entry) as u64;
                mirror.entries.insert(entry.index(), entry);
            }
        }
        match (&self.file, first) {
            (Some(file), Some(first)) => {
                // Called by the writer thread after the sync that includes these entries.
                let store = self.clone();
                let done = Box::new(move |result: Result<(), StorageError>| {
                    if result.is_ok() {
                        store.synced(truncations, last);
                    }
                    callback.io_completed(result.map_err(io::Error::other));
                });
                file.submit(Write::Append { first, entries: encoded }, done).await.map_err(io::Error::other)
            }
            _ => {
                self.synced(truncations, last);
                callback.io_completed(Ok(()));
                Ok(())
            }
        }
    }

    async fn truncate_after(&mut self, last: Option<RaftLogId>) -> io::Result<()> {
        let from = last.map_or(0, |last| last.index() + 1);
        {
            let mut mirror = self.lock();
            mirror.truncations += 1;
            self.log_reporter.truncated(from);
            mirror.entries.split_off(&from);
        }
        self.write(Write::TruncateFrom(from)).await
    }

    /// Doesn't wait for the sync: entries that come back after a crash are merely purged again.
    async fn purge(&mut self, upto: RaftLogId) -> io::Result<()> {
        {
            let mut mirror = self.lock();
            let kept = mirror.entries.split_off(&(upto.index() + 1));
            mirror.entries = kept;
            mirror.purged = mirror.purged.max(Some(upto));
        }
        let Some(file) = &self.file else { return Ok(()) };
        let write = Write::Purge { upto: upto.index(), mark: encode(&upto) };
        file.submit(write, Box::new(|_| {})).await.map_err(io::Error::other)
    }
}
