//! openraft's state machine: applies committed commands to the caller's [`Machine`], takes snapshots of it, and
//! installs those of a leader. The machine is in memory, and only snapshots are on disk. At a start, the entries after
//! the newest snapshot are applied again.

use super::{
    Machine,
    error::ConsensusError,
    format::{decode, encode},
    log_reporter::LogReporter,
    types::{RaftLogId, Snapshot, SnapshotBytes, SnapshotMeta, StoredMembership, Types, log_id},
};
use crate::storage::snapshot::SnapshotFile;
use futures::{Stream, StreamExt};
use holdfast_common::StorageError;
use openraft::{
    EntryPayload, OptionalSend, RaftSnapshotBuilder,
    entry::RaftEntry,
    storage::{EntryResponder, RaftStateMachine},
};
use std::{io, path::Path, sync::Arc};
use tokio::{sync::Mutex, task::spawn_blocking};

/// Longer commands are applied on another thread, because heartbeats can't wait for them. For a short one, the way there
/// and back would take longer than the command.
const APPLIED_HERE_BYTES: usize = 16 * 1024;

struct Applied {
    machine: Box<dyn Machine>,
    last: Option<RaftLogId>,
    membership: StoredMembership,
}

enum SnapshotStore {
    File(SnapshotFile),
    Memory(Option<(SnapshotMeta, SnapshotBytes)>),
}

/// The newest snapshot. Its lock serialises building and installing, so that an old snapshot never replaces a newer
/// one.
struct Kept {
    newest: Option<RaftLogId>,
    store: SnapshotStore,
}

/// Cheap to clone; also openraft's snapshot builder.
#[derive(Clone)]
pub(crate) struct StateMachine {
    applied: Arc<Mutex<Applied>>,
    kept: Arc<Mutex<Kept>>,
    log_reporter: LogReporter,
}

impl StateMachine {
    /// Restores the newest snapshot and reports it to the observer. Blocks. `path` is `None` for the memory store.
    pub(crate) fn open(
        path: Option<&Path>,
        mut machine: Box<dyn Machine>,
        log_reporter: LogReporter,
    ) -> Result<(Self, Option<RaftLogId>), ConsensusError> {
        let Some(path) = path else {
            log_reporter.opened(None);
            return Ok((Self::with(machine, None, SnapshotStore::Memory(None), log_reporter), None));
        };
        let file = SnapshotFile::new(path);
        let Some(stored) = file.load()? else {
            log_reporter.opened(None);
            return Ok((Self::with(machine, None, SnapshotStore::File(file), log_reporter), None));
        };
        let damaged = |reason: String| StorageError::damaged(path, reason);
        let meta: SnapshotMeta = decode("description", &stored.about).map_err(|e| damaged(e.to_string()))?;
        let last = meta.last_log_id.ok_or_else(|| damaged("it covers no entry".to_owned()))?;
        machine.restore(&stored.data).map_err(|reason| ConsensusError::Restore {
            path: path.display().to_string(),
            reason: reason.to_string(),
        })?;
        log_reporter.opened(Some((&last, &meta.last_membership, &stored.data)));
        Ok((Self::with(machine, Some(meta), SnapshotStore::File(file), log_reporter), Some(last)))
    }

    fn with(
        machine: Box<dyn Machine>,
        meta: Option<SnapshotMeta>,
        store: SnapshotStore,
        log_reporter: LogReporter,
    ) -> Self {
        let meta = meta.unwrap_or_default();
        let newest = meta.last_log_id;
        let applied = Applied { machine, last: newest, membership: meta.last_membership };
        let kept = Kept { newest, store };
        Self { applied: Arc::new(Mutex::new(applied)), kept: Arc::new(Mutex::new(kept)), log_reporter }
    }

    /// A snapshot of everything applied so far. Blocks.
    pub(crate) fn encode_applied(&self) -> (SnapshotMeta, SnapshotBytes) {
        let applied = self.applied.blocking_lock();
        let meta = SnapshotMeta { last_log_id: applied.last, last_membership: applied.membership.clone() };
        (meta, Arc::new(applied.machine.snapshot()))
    }
}

impl Kept {
    /// Saves a snapshot. It is synced to disk when this returns. Blocks.
    fn save(&mut self, meta: &SnapshotMeta, data: &SnapshotBytes) -> io::Result<()> {
        match &mut self.store {
            SnapshotStore::File(file) => file.save(&encode(meta), data).map_err(io::Error::other)?,
            SnapshotStore::Memory(slot) => *slot = Some((meta.clone(), data.clone())),
        }
        self.newest = meta.last_log_id;
        Ok(())
    }

    /// Blocks.
    fn load(&self) -> io::Result<Option<Snapshot>> {
        match &self.store {
            SnapshotStore::Memory(slot) => {
                Ok(slot.clone().map(|(meta, snapshot)| openraft::Snapshot { meta, snapshot }))
            }
            SnapshotStore::File(file) => {
                let Some(stored) = file.load().map_err(io::Error::other)? else { return Ok(None) };
                let meta = decode("snapshot's description", &stored.about)?;
                Ok(Some(openraft::Snapshot { meta, snapshot: Arc::new(stored.data) }))
            }
        }
    }
}

impl RaftSnapshotBuilder<Types> for StateMachine {
    type SnapshotData = SnapshotBytes;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let this = self.clone();
        let build = move || {
            let (meta, data) = this.encode_applied();
            let mut kept = this.kept.blocking_lock();
            if kept.newest > meta.last_log_id
                && let Some(newer) = kept.load()?
            {
                return Ok(newer);
            }
            kept.save(&meta, &data)?;
            Ok(openraft::Snapshot { meta, snapshot: data })
        };
        spawn_blocking(build).await.map_err(io::Error::other)?
    }
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotData = SnapshotBytes;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<RaftLogId>, StoredMembership)> {
        let applied = self.applied.lock().await;
        Ok((applied.last, applied.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + OptionalSend,
    {
        while let Some(item) = entries.next().await {
            let (entry, responder) = item?;
            let at = entry.log_id();
            let mut applied = self.applied.clone().lock_owned().await;
            let reply = match entry.payload {
                EntryPayload::Blank => Vec::new(),
                EntryPayload::Normal(command) if command.0.len() > APPLIED_HERE_BYTES => {
                    let apply = move || (applied.machine.apply(log_id(&at), &command.0), applied);
                    let reply;
                    (reply, applied) = spawn_blocking(apply).await.map_err(io::Error::other)?;
                    reply.map_err(io::Error::other)?
                }
                EntryPayload::Normal(command) => {
                    applied.machine.apply(log_id(&at), &command.0).map_err(io::Error::other)?
                }
                EntryPayload::Membership(membership) => {
                    applied.membership = StoredMembership::new(Some(at), membership);
                    Vec::new()
                }
            };
            applied.last = Some(at);
            drop(applied);
            if let Some(responder) = responder {
                responder.send(reply);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: SnapshotBytes) -> io::Result<()> {
        let (this, meta) = (self.clone(), meta.clone());
        let install = move || {
            let at =
                meta.last_log_id.ok_or_else(|| io::Error::other("the leader's snapshot covers no entry"))?;
            let mut kept = this.kept.blocking_lock();
            let mut applied = this.applied.blocking_lock();
            // Restored first, because a snapshot that this program can't read must not replace one that it can read.
            applied.machine.restore(&snapshot).map_err(io::Error::other)?;
            kept.save(&meta, &snapshot)?;
            // The observer learns of the snapshot only once it is on disk. From then on, this voter may promise to
            // refuse the leases that the snapshot revokes, and a crash must not undo that promise. Renewals that it
            // acknowledged until now count as acknowledged.
            this.log_reporter.snapshot_installed(&at, &meta.last_membership, &snapshot);
            applied.last = Some(at);
            applied.membership = meta.last_membership;
            Ok(())
        };
        spawn_blocking(install).await.map_err(io::Error::other)?
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        let kept = self.kept.clone();
        spawn_blocking(move || kept.blocking_lock().load()).await.map_err(io::Error::other)?
    }
}
