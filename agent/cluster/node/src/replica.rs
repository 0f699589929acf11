//! This agent's copy of the ledger: applies entries in order, and notifies everything that waits for them.
//!
//! The entries come from consensus on a voter, and from the stream of a voter on a follower. A voter's lease
//! acknowledgements (`Acknowledgements`) receive everything that its log holds, in the same order. The rules are in
//! `cluster_core::ledger` and `cluster_core::lease`.

use crate::raft::Actor;
use cluster_core::{
    ids::{LogId, RequestId},
    lease::{Acknowledgements, Fact, Groups, affects_leases},
    ledger::{Body, Command, FEATURE_LEVEL, LEDGER_FORMAT, Ledger},
    time::WallTime,
    time_source::SET_BACK_MS,
};
use holdfast_common::{clock, ledger_lock::LedgerLock, limits::FEED_ENTRIES};
use holdfast_consensus::{LogObserver, Machine, MachineError};
use holdfast_ledger_file::{codec, migrate};
use std::{
    collections::VecDeque,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicU16, Ordering},
    },
};
use tokio::sync::{broadcast, watch};

/// Decoded commands that wait to be applied: at most this many, which were encoded in at most this many bytes.
const DECODED_MAX: usize = 1_024;
const DECODED_BYTES: usize = 8 << 20;

/// A change of the replica, for followers.
#[derive(Clone, Debug)]
pub enum ReplicaChange {
    Applied {
        at: LogId,
        command: Arc<Vec<u8>>,
        /// The entry added a member, and followers may receive it a little later.
        joins: bool,
    },
    /// A snapshot replaced the ledger, and followers must start again.
    Replaced,
}

/// Commands of the log that were decoded when they were appended, and aren't applied yet. So each is decoded once.
#[derive(Default)]
struct Decoded {
    /// In the order of the log, each with its encoded size.
    commands: VecDeque<(LogId, usize, Command)>,
    bytes: usize,
}

impl Decoded {
    /// Keeps a command, unless too many wait. Those are decoded again.
    fn keep(&mut self, at: LogId, size: usize, command: Command) {
        if self.commands.len() < DECODED_MAX && self.bytes + size <= DECODED_BYTES {
            self.bytes += size;
            self.commands.push_back((at, size, command));
        }
    }

    /// The command at this position. Those before it aren't needed any more.
    fn take(&mut self, at: LogId) -> Option<Command> {
        while let Some((known, size, command)) =
            self.commands.pop_front_if(|(known, ..)| known.index <= at.index)
        {
            self.bytes -= size;
            if known == at {
                return Some(command);
            }
        }
        None
    }

    fn truncate(&mut self, from_index: u64) {
        while let Some((_, size, _)) = self.commands.pop_back_if(|(known, ..)| known.index >= from_index) {
            self.bytes -= size;
        }
    }
}

pub struct Replica {
    pub ledger: Arc<LedgerLock>,
    /// `Ledger::next_level`, for callers that hold the ledger's lock already.
    next_level: AtomicU16,
    acknowledgements: Mutex<Acknowledgements>,
    decoded: Mutex<Decoded>,
    applied: watch::Sender<u64>,
    feed: broadcast::Sender<ReplicaChange>,
}

impl Replica {
    #[must_use]
    pub fn new() -> Arc<Self> {
        Arc::new(Self {
            ledger: Arc::new(LedgerLock::new(Ledger::new())),
            next_level: AtomicU16::new(Ledger::new().next_level()),
            acknowledgements: Mutex::new(Acknowledgements::new(clock::raw())),
            decoded: Mutex::default(),
            applied: watch::Sender::new(0),
            feed: broadcast::Sender::new(FEED_ENTRIES),
        })
    }

    pub fn read<R>(&self, f: impl FnOnce(&Ledger) -> R) -> R {
        self.ledger.read(f)
    }

    pub fn acknowledgements(&self) -> MutexGuard<'_, Acknowledgements> {
        self.acknowledgements.lock().expect("no holder of the book panics")
    }

    fn decoded(&self) -> MutexGuard<'_, Decoded> {
        self.decoded.lock().expect("no holder of this lock panics")
    }

    /// As [`command`](Self::command), encoded.
    #[must_use]
    pub fn command_at(&self, at: WallTime, actor: Actor, request: RequestId, body: Body) -> Vec<u8> {
        codec::encode_command(&self.command(at, actor, request, body))
    }

    /// A command with the leader's stamps.
    #[must_use]
    pub fn command(&self, at: WallTime, actor: Actor, request: RequestId, body: Body) -> Command {
        let Actor { name: actor, caller, content } = actor;
        let mut command = Command { level: 1, actor, request, proposed_at: at, caller, content, body };
        self.stamp(&mut command);
        command
    }

    /// Gives a command the feature level that the cluster writes, and its own time or this moment, whichever is later. If
    /// its time is far ahead, it is from before cluster time was set back, and doesn't count.
    pub fn stamp(&self, command: &mut Command) {
        let (level, now) = (self.next_level.load(Ordering::Relaxed), clock::wall());
        let at = command.proposed_at;
        command.proposed_at = if at.since_ms(now) > SET_BACK_MS { now } else { now.max(at) };
        // All founders run the same release.
        command.level = if matches!(command.body, Body::Founded { .. }) { FEATURE_LEVEL } else { level };
    }

    /// The index of the newest entry applied.
    #[must_use]
    pub fn applied(&self) -> watch::Receiver<u64> {
        self.applied.subscribe()
    }

    /// The whole ledger, encoded, and every entry after it.
    #[must_use]
    pub fn feed(&self) -> (LogId, Vec<u8>, broadcast::Receiver<ReplicaChange>) {
        // Subscribed first: an entry applied in between comes twice, and the second time is skipped.
        let entries = self.feed.subscribe();
        let ledger = self.ledger.copy();
        (ledger.applied, codec::encode_ledger(&ledger), entries)
    }

    /// Applies one committed entry and returns the encoded reply.
    ///
    /// # Errors
    /// This build can't read or apply the entry. The agent must end, since a replica that skipped an entry would answer
    /// and decide differently from the others. A newer build continues where this one stopped.
    pub fn apply(&self, at: LogId, bytes: &[u8]) -> Result<Vec<u8>, String> {
        // A follower acknowledges no lease.
        self.apply_and(at, bytes, |_, _| ())
    }

    /// As [`apply`](Self::apply), and calls `then` before any reader can see the ledger with this entry.
    fn apply_and(
        &self,
        at: LogId,
        bytes: &[u8],
        then: impl FnOnce(&Ledger, &Body),
    ) -> Result<Vec<u8>, String> {
        let command = match self.decoded().take(at) {
            Some(command) => command,
            None => codec::decode_command(bytes)
                .map_err(|e| format!("entry {} of the log can't be applied: {e}", at.index))?,
        };
        let (reply, joins) = {
            let mut ledger = self.ledger.write();
            if at.index <= ledger.applied.index {
                // This node followed a voter before it got the log itself, and the ledger is ahead of its log.
                then(&ledger, &command.body);
                return Ok(Vec::new());
            }
            migrate::before_entry(&mut ledger, &command).map_err(|e| e.to_string())?;
            let members = ledger.nodes.len();
            let reply = ledger.apply(at, &command).map_err(|e| e.to_string())?;
            self.next_level.store(ledger.next_level(), Ordering::Relaxed);
            then(&ledger, &command.body);
            (reply, ledger.nodes.len() > members)
        };
        // A follower that subscribes after this check begins with a ledger that has this entry.
        if self.feed.receiver_count() > 0 {
            let command = Arc::new(bytes.to_vec());
            let _nobody_follows = self.feed.send(ReplicaChange::Applied { at, command, joins });
        }
        self.applied.send_replace(at.index);
        Ok(codec::encode_reply(&reply))
    }

    /// As [`restore`](Self::restore), with the ledger of another agent, which may be behind. An older ledger is
    /// refused: placements that have ended would seem to be here again, and newer ones would seem to be gone.
    pub fn follow(&self, bytes: &[u8]) -> Result<(), FollowError> {
        let ledger = decode(bytes).map_err(FollowError::Unreadable)?;
        let (there, here) = (ledger.applied.index, self.read(|ledger| ledger.applied.index));
        if there < here {
            return Err(FollowError::Behind { there, here });
        }
        self.replace(ledger);
        Ok(())
    }

    /// Replaces the whole ledger, unless it is newer already. An error leaves it as it was.
    pub fn restore(&self, bytes: &[u8]) -> Result<(), String> {
        match self.follow(bytes) {
            Ok(()) | Err(FollowError::Behind { .. }) => Ok(()),
            Err(FollowError::Unreadable(error)) => Err(error),
        }
    }

    fn replace(&self, ledger: Ledger) {
        let index = ledger.applied.index;
        self.next_level.store(ledger.next_level(), Ordering::Relaxed);
        *self.ledger.write() = ledger;
        let _nobody_follows = self.feed.send(ReplicaChange::Replaced);
        self.applied.send_replace(index);
    }
}

/// Why another agent's ledger didn't replace this one.
#[derive(Debug, thiserror::Error)]
pub enum FollowError {
    #[error("it is behind: entry {there} there, {here} here")]
    Behind { there: u64, here: u64 },
    #[error("its ledger can't be read: {0}")]
    Unreadable(String),
}

fn decode(bytes: &[u8]) -> Result<Ledger, String> {
    let ledger = codec::decode_ledger(bytes).map_err(|e| e.to_string())?;
    if ledger.format > LEDGER_FORMAT {
        let format = ledger.format;
        return Err(format!(
            "ledger format {format} is newer than this build's {LEDGER_FORMAT}: install the version that the other \
             nodes run"
        ));
    }
    Ok(ledger)
}

/// The replica as the state machine of consensus.
pub struct ReplicaMachine(pub Arc<Replica>);

impl Machine for ReplicaMachine {
    fn apply(&mut self, at: LogId, command: &[u8]) -> Result<Vec<u8>, MachineError> {
        let replica = &self.0;
        let reply = replica.apply_and(at, command, |ledger, body| {
            if affects_leases(body) {
                replica.acknowledgements().step(clock::raw(), Fact::Applied { ledger });
            }
        })?;
        Ok(reply)
    }

    fn snapshot(&self) -> Vec<u8> {
        codec::encode_ledger(&self.0.read(Ledger::clone))
    }

    fn restore(&mut self, bytes: &[u8]) -> Result<(), MachineError> {
        Ok(self.0.restore(bytes)?)
    }
}

/// Updates the lease acknowledgements (`Acknowledgements`) with everything that this voter's log holds, committed or not, before
/// any other node can know of it.
pub struct BookKeeper(pub Arc<Replica>);

impl BookKeeper {
    fn update(&self, fact: Fact<'_>) {
        self.0.acknowledgements().step(clock::raw(), fact);
    }

    fn installed(&self, bytes: &[u8]) {
        // `restore` refuses a ledger that can't be read, so no acknowledgement rests on it.
        if let Ok(ledger) = codec::decode_ledger(bytes) {
            self.update(Fact::Installed { ledger: &ledger });
        }
    }
}

impl LogObserver for BookKeeper {
    fn opened(&self, _snapshot: Option<LogId>, bytes: Option<&[u8]>) {
        if let Some(bytes) = bytes {
            self.installed(bytes);
        }
    }

    fn appended(&self, at: LogId, command: &[u8]) {
        match codec::decode_command(command) {
            Ok(decoded) => {
                self.update(Fact::Appended { at, body: &decoded.body });
                self.0.decoded().keep(at, command.len(), decoded);
            }
            // The entry may end an epoch. Applying it will end this agent, unless the leader truncates it before.
            Err(error) => {
                tracing::error!(index = at.index, %error, "an entry of the log can't be read");
                self.update(Fact::Unreadable { at });
            }
        }
    }

    fn voters_appended(&self, at: LogId, voters: &Groups) {
        self.update(Fact::Configured { at, voters });
    }

    fn durable(&self, upto: u64) {
        self.update(Fact::Durable { upto });
    }

    fn truncated(&self, from_index: u64) {
        self.update(Fact::Truncated { from: from_index });
        self.0.decoded().truncate(from_index);
    }

    fn snapshot_installed(&self, _at: LogId, bytes: &[u8]) {
        self.installed(bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::{
        ids::{BootId, ClusterId, Incarnation, NodeId, SessionId},
        ledger::{NodeProfile, Settings},
    };

    fn apply(replica: &Replica, index: u64, level: u16, body: Body) {
        let command = Command {
            level,
            actor: "test".into(),
            request: RequestId(index),
            proposed_at: WallTime(index),
            caller: None,
            content: 0,
            body,
        };
        replica.apply(LogId { term: 1, index }, &codec::encode_command(&command)).unwrap();
    }

    fn node_up(id: u64) -> Body {
        Body::NodeUp {
            node: NodeId(id),
            profile: NodeProfile { name: format!("n{id}"), feature_level: 4, ..NodeProfile::default() },
            boot: BootId(id),
            session: SessionId(id),
            incarnation: Incarnation(1),
            replaces: None,
            returning: None,
        }
    }

    #[test]
    fn a_cluster_is_founded_at_the_newest_level() {
        let replica = Replica::new();
        let level_of = |body| replica.command(WallTime(0), Actor::default(), RequestId(0), body).level;
        let founded =
            Body::Founded { cluster: ClusterId(7), name: "shop".into(), settings: Settings::default() };
        assert_eq!(level_of(founded), FEATURE_LEVEL);
        // A voter that has restarted may not have applied its log yet, and its cluster may have older agents.
        assert_eq!(level_of(node_up(1)), cluster_core::ledger::OLDEST_LEVEL);
    }

    #[test]
    fn the_log_and_a_snapshot_of_level_3_give_the_same_ledger_at_level_4() {
        let replayed = Replica::new();
        apply(
            &replayed,
            1,
            1,
            Body::Founded { cluster: ClusterId(7), name: "shop".into(), settings: Settings::default() },
        );
        apply(&replayed, 2, 3, node_up(1));
        let restored = Replica::new();
        restored.restore(&replayed.read(codec::encode_ledger)).unwrap();
        for replica in [&replayed, &restored] {
            apply(replica, 3, 4, node_up(2));
            assert_eq!(replica.read(|ledger| (ledger.level, ledger.nodes.len())), (4, 2));
        }
        assert_eq!(replayed.read(codec::encode_ledger), restored.read(codec::encode_ledger));
    }
}
