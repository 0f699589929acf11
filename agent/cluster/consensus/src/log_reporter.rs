//! Reports all changes of the log to the observer, in order. Appends and truncations are reported before they are
//! written, and a snapshot once it is on disk. If a truncation removes the newest voter configuration, the previous one
//! is reported again.
//!
//! The only state here is the list of voter configurations in the log.

use super::{
    LogObserver,
    types::{Entry, RaftLogId, StoredMembership, log_id, voters},
};
use cluster_core::{ids::LogId, lease::Groups};
use openraft::{EntryPayload, entry::RaftEntry};
use std::sync::{Arc, Mutex};

#[derive(Clone)]
struct Voters {
    at: LogId,
    groups: Groups,
}

#[derive(Clone)]
pub(crate) struct LogReporter {
    observer: Arc<dyn LogObserver>,
    /// The voter configurations of the snapshot and of the log, oldest first. A compacted log has few.
    history: Arc<Mutex<Vec<Voters>>>,
}

impl LogReporter {
    pub(crate) fn new(observer: Arc<dyn LogObserver>) -> Self {
        Self { observer, history: Arc::default() }
    }

    pub(crate) fn opened(&self, snapshot: Option<(&RaftLogId, &StoredMembership, &[u8])>) {
        let mut history = self.lock();
        self.observer.opened(snapshot.map(|s| log_id(s.0)), snapshot.map(|s| s.2));
        if let Some((_, membership, _)) = snapshot {
            self.restart_history(&mut history, membership);
        }
    }

    pub(crate) fn appended(&self, entry: &Entry) {
        let at = log_id(&entry.log_id());
        match &entry.payload {
            EntryPayload::Blank => {}
            EntryPayload::Normal(command) => self.observer.appended(at, &command.0),
            EntryPayload::Membership(membership) => {
                let now = Voters { at, groups: voters(membership) };
                let mut history = self.lock();
                self.observer.voters_appended(at, &now.groups);
                history.push(now);
            }
        }
    }

    pub(crate) fn durable(&self, upto: u64) {
        self.observer.durable(upto);
    }

    pub(crate) fn truncated(&self, from_index: u64) {
        let mut history = self.lock();
        let before = history.len();
        history.retain(|voters| voters.at.index < from_index);
        self.observer.truncated(from_index);
        if history.len() < before
            && let Some(now) = history.last()
        {
            self.observer.voters_appended(now.at, &now.groups);
        }
    }

    /// Configurations in entries after the snapshot stay.
    pub(crate) fn snapshot_installed(&self, at: &RaftLogId, membership: &StoredMembership, bytes: &[u8]) {
        let mut history = self.lock();
        self.observer.snapshot_installed(log_id(at), bytes);
        let newer: Vec<_> = history.iter().filter(|v| v.at.index > at.index()).cloned().collect();
        self.restart_history(&mut history, membership);
        for voters in newer {
            self.observer.voters_appended(voters.at, &voters.groups);
            history.push(voters);
        }
    }

    fn restart_history(&self, history: &mut Vec<Voters>, membership: &StoredMembership) {
        history.clear();
        if let Some(at) = membership.log_id().as_ref().map(log_id) {
            let config = membership.membership();
            let now = Voters { at, groups: voters(config) };
            self.observer.voters_appended(at, &now.groups);
            history.push(now);
        }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Vec<Voters>> {
        self.history.lock().expect("a panic of the observer ends consensus")
    }
}
