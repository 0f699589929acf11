//! Rewrites the files of this node so that it is the only voter, after a majority of the voters was lost for good.
//!
//! Runs before [`Consensus::open`](super::Consensus::open). The new files are written beside the old ones and take their
//! place by two renames, so that a crash at any point leaves a state from which a repeated call continues. The old files
//! are kept.

use super::{
    LogObserver, Machine,
    error::ConsensusError,
    format::encode,
    settings::Store,
    state_machine::StateMachine,
    store::{LOG_FILE, SNAPSHOT_FILE, open_store},
    types::{Command, Entry, RaftLogId, SnapshotMeta, Vote, log_id},
};
use crate::storage::{log::LogFile, log_format::Write, snapshot::SnapshotFile};
use cluster_core::{
    ids::{LogId, NodeId},
    lease::Groups,
};
use futures::stream;
use holdfast_common::{StorageError, files};
use openraft::{
    BasicNode, Membership, RaftLogReader as _, entry::RaftEntry as _, storage::RaftStateMachine as _,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::Arc,
};
use tokio::task::spawn_blocking;

/// The directories of a recovery, all on one file system.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Paths {
    /// Where `Consensus::open` looks for the files.
    pub raft: PathBuf,
    /// The files that survived: `raft` itself on a voter, or what [`write_copy`] wrote.
    pub source: PathBuf,
    /// Where the files of `source` are kept. No other recovery may have used this name.
    pub kept: PathBuf,
}

/// Makes `node`, at `address`, the only voter. Applies all that the surviving files hold, committed or not, and then the
/// command that `last_command` returns for its log id. `machine` is only used meanwhile. Returns once the result is on
/// disk; after a crash, call it again with the same paths.
pub async fn make_only_voter(
    paths: &Paths,
    (node, address): (NodeId, String),
    machine: Box<dyn Machine>,
    last_command: impl FnOnce(LogId) -> Vec<u8>,
) -> Result<(), ConsensusError> {
    let unfinished = files::beside(&paths.raft);
    if !paths.kept.exists() {
        remove_dir(&unfinished)?;
        let survived = replay(&paths.source, machine).await?;
        let written = survived.continue_with((node, address), last_command).await?;
        write_store(&unfinished, &written).await?;
        rename(&paths.source, &paths.kept)?;
    }
    // From here on the new files are complete.
    if unfinished.exists() {
        // A node that continues from a copy may have a log that is older or empty.
        if paths.raft.exists() {
            rename(&paths.raft, &paths.kept.join("raft"))?;
        }
        rename(&unfinished, &paths.raft)?;
    }
    Ok(())
}

/// Writes the state of a node without a vote, as of entry `at`, as the files for [`make_only_voter`]. Returns once they
/// are on disk.
pub async fn write_copy(dir: &Path, at: LogId, state: Vec<u8>) -> Result<(), ConsensusError> {
    remove_dir(dir)?;
    let last = RaftLogId::new_term_index(at.term, at.index);
    let meta = SnapshotMeta { last_log_id: Some(last), ..SnapshotMeta::default() };
    write_store(dir, &Written { vote: Vote::new(at.term, 0), last, meta, state: Arc::new(state) }).await
}

/// Moves the log of a voter aside, because its cluster was recovered without it. A missing log is no error: a repeated
/// call finds none.
pub fn put_aside(raft: &Path, kept: &Path) -> Result<(), StorageError> {
    if raft.exists() { rename(raft, kept) } else { Ok(()) }
}

/// The machine with everything that the surviving files hold.
struct Survived {
    machine: StateMachine,
    last: LogId,
    term: u64,
}

/// The content of new files: a snapshot, and an empty log after it.
struct Written {
    vote: Vote,
    last: RaftLogId,
    meta: SnapshotMeta,
    state: Arc<Vec<u8>>,
}

async fn replay(source: &Path, machine: Box<dyn Machine>) -> Result<Survived, ConsensusError> {
    let store = Store::Directory { path: source.to_owned(), must_exist: true };
    let opened = spawn_blocking(move || open_store(&store, machine, Arc::new(Unobserved))).await;
    let (mut log, file, mut machine) = opened.map_err(|error| stopped(&error))??;
    let (snapshot, _) = machine.applied_state().await.map_err(|error| stopped(&error))?;
    let last = log.last().max(snapshot).as_ref().map(log_id).unwrap_or_default();
    let voted = log.read_vote().await.map_err(|error| stopped(&error))?;
    let term = voted.map_or(0, |vote| vote.leader_id().term).max(last.term);
    let next = snapshot.map_or(0, |at| at.index() + 1);
    let entries = log.try_get_log_entries(next..).await.map_err(|error| stopped(&error))?;
    apply(&mut machine, entries).await?;
    if let Some(file) = file {
        file.close().await;
    }
    Ok(Survived { machine, last, term })
}

impl Survived {
    /// Adds the entry of the recovery, and the configuration with this node as its only voter.
    async fn continue_with(
        mut self,
        (node, address): (NodeId, String),
        last_command: impl FnOnce(LogId) -> Vec<u8>,
    ) -> Result<Written, ConsensusError> {
        let term = self.term + 1;
        let index = LogId::index_after_recovery(self.last.index);
        let command = Command(last_command(LogId { term, index }).into());
        let recovered = Entry::new_normal(RaftLogId::new_term_index(term, index), command);
        let last = RaftLogId::new_term_index(term, index + 1);
        let nodes = BTreeMap::from([(node.0, BasicNode::new(address))]);
        let voters = Membership::new(vec![BTreeSet::from([node.0])], nodes).expect("the voter is listed");
        apply(&mut self.machine, vec![recovered, Entry::new_membership(last, voters)]).await?;
        let machine = self.machine;
        let (meta, state) =
            spawn_blocking(move || machine.encode_applied()).await.map_err(|error| stopped(&error))?;
        Ok(Written { vote: Vote::new(term, node.0), last, meta, state })
    }
}

async fn apply(machine: &mut StateMachine, entries: Vec<Entry>) -> Result<(), ConsensusError> {
    let entries = stream::iter(entries.into_iter().map(|entry| Ok((entry, None))));
    machine.apply(entries).await.map_err(|error| stopped(&error))
}

/// Returns once both files are on disk.
async fn write_store(dir: &Path, written: &Written) -> Result<(), ConsensusError> {
    files::create_dir(dir)?;
    SnapshotFile::new(dir.join(SNAPSHOT_FILE)).save(&encode(&written.meta), &written.state)?;
    let (log, _) = LogFile::open(&dir.join(LOG_FILE), false)?;
    log.write(Write::Vote(encode(&written.vote))).await?;
    log.write(Write::Purge { upto: written.last.index(), mark: encode(&written.last) }).await?;
    log.close().await;
    Ok(())
}

fn rename(from: &Path, to: &Path) -> Result<(), StorageError> {
    std::fs::rename(from, to).map_err(|source| StorageError::io("rename", from, source))?;
    files::sync_parent(to)?;
    files::sync_parent(from)
}

fn remove_dir(dir: &Path) -> Result<(), StorageError> {
    match std::fs::remove_dir_all(dir) {
        Err(source) if source.kind() != std::io::ErrorKind::NotFound => {
            Err(StorageError::io("remove the unfinished", dir, source))
        }
        _ => Ok(()),
    }
}

fn stopped(error: &impl std::error::Error) -> ConsensusError {
    ConsensusError::Stopped(error.to_string())
}

/// Nobody depends on the old log any more.
struct Unobserved;

impl LogObserver for Unobserved {
    fn opened(&self, _: Option<LogId>, _: Option<&[u8]>) {}
    fn appended(&self, _: LogId, _: &[u8]) {}
    fn voters_appended(&self, _: LogId, _: &Groups) {}
    fn durable(&self, _: u64) {}
    fn truncated(&self, _: u64) {}
    fn snapshot_installed(&self, _: LogId, _: &[u8]) {}
}
