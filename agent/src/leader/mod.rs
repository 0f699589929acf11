//! Carries out what the leader decides: writes entries, asks voters and observers, sends alerts, and does the work that
//! needs this host.
//!
//! The decisions are in `cluster_core::leadership`.

mod fencing;
mod ledger_backups;
mod notifier;
mod voter_changes;

use crate::{context::LoopContext, input::Input};
use cluster_core::{
    ids::{ClusterId, LeaseEpoch, LogId, NodeId, RequestId},
    leadership::{Effect, Event, Note},
    ledger::{Body, Ledger, Reply},
    time::{Instant, WallTime, span},
};
use fencing::FencingTasks;
use futures::StreamExt as _;
use holdfast_common::clock;
use holdfast_consensus::Consensus;
use holdfast_ledger_file::codec;
use holdfast_peer::calls;
use ledger_backups::LedgerBackups;
use std::{
    fmt::{self, Write as _},
    sync::Arc,
    time::Duration,
};
use tokio::sync::mpsc;
use voter_changes::VoterChanges;

/// The tasks of one term as leader.
pub struct LeaderTasks {
    pub(super) context: Arc<LoopContext>,
    cluster: ClusterId,
    pub(super) term: u64,
    voter_changes: VoterChanges,
    ledger_backups: LedgerBackups,
    fencing: FencingTasks,
}

impl LeaderTasks {
    #[must_use]
    pub fn new(context: Arc<LoopContext>, cluster: ClusterId, term: u64, now: Instant) -> Self {
        tracing::info!(term, "this agent is the leader now");
        Self {
            cluster,
            term,
            voter_changes: VoterChanges::new(context.clone()),
            ledger_backups: LedgerBackups::default(),
            fencing: FencingTasks::new(context.clone(), now),
            context,
        }
    }

    /// Whether a host is being switched off.
    #[must_use]
    pub fn is_fencing(&self) -> bool {
        self.fencing.is_busy()
    }

    /// Takes the results of attempts to switch hosts off, and begins those that are due.
    pub fn fence(&mut self, now: Instant, ledger: &Ledger) {
        self.fencing.evaluate(now, ledger);
    }

    /// Carries out an effect. Returns the next event, if it follows at once.
    pub fn carry_out(&mut self, now: Instant, ledger: &Ledger, effect: Effect) -> Option<Event> {
        match effect {
            Effect::Propose { body, at } => self.propose(at, RequestId(0), body),
            Effect::Found => {
                let (name, settings) =
                    (self.context.identity.cluster_name.clone(), self.context.settings.clone());
                let founded = Body::Founded { cluster: self.cluster, name, settings };
                self.propose(WallTime::default(), RequestId(self.cluster.0), founded);
            }
            Effect::Confirm { term, request } => self.confirm(term, request),
            Effect::AskPromises { epoch, at, config, voters } => {
                for voter in voters {
                    self.request_promise(ledger, voter, epoch, at, config);
                }
            }
            Effect::Fetch { node } => self.fetch_recording(node),
            Effect::Send { message, attempt, deadline } => self.send(now, ledger, message, attempt, deadline),
            Effect::Keep { channel, alerts } => self.keep(ledger, &channel, &alerts),
            Effect::PingWatchdog(watchdog) => self.sign_of_life(watchdog),
            Effect::Maintain => {
                self.fence(now, ledger);
                self.ledger_backups.step(&self.context, ledger);
                return self.voter_changes.raft().map(Event::Raft);
            }
            Effect::ChangeVoters(step) => self.voter_changes.begin(ledger, step),
            Effect::Note(note) => log(note),
            Effect::Poll { .. } => unreachable!("the event loop asks the observers"),
        }
        None
    }

    /// Proposes an entry with the time `at`, or with the current time if that is later.
    fn propose(&self, at: WallTime, request: RequestId, body: Body) {
        let kind = name_of(&body);
        let command = self.context.command(at, request, body);
        let consensus = self.context.consensus.clone();
        // Bounded by consensus' limit of proposals in flight, and ended by its timeout.
        tokio::spawn(async move { write(&consensus, command, &kind).await });
    }

    /// Asks a quorum whether this agent still leads in this term. Without a quorum there is no answer.
    fn confirm(&self, term: u64, request: u64) {
        let (consensus, inputs) = (self.context.consensus.clone(), self.context.inputs.clone());
        let within = self.context.timing.answer_within;
        tokio::spawn(async move {
            let confirmed = tokio::time::timeout(within, consensus.confirm_leader()).await;
            if matches!(confirmed, Ok(Ok(confirmed)) if confirmed == term) {
                let _stopping = inputs.send(Input::Confirmed { term, request }).await;
            } else {
                tracing::info!(
                    term,
                    ?within,
                    "no majority confirmed this leader in time, so a decision is postponed"
                );
            }
        });
    }

    /// Asks the observers of a node for its last minutes. Ends with the time limits of the calls.
    fn fetch_recording(&self, node: NodeId) {
        let (archive, inputs, cluster) =
            (self.context.archive.clone(), self.context.inputs.clone(), self.cluster);
        tokio::spawn(async move {
            let mut answers = archive.ask(cluster, node);
            while let Some((_, frames)) = answers.next().await {
                let _stopping =
                    inputs.send(Input::Recorded(node, holdfast_recording::summary(&frames))).await;
            }
        });
    }

    fn request_promise(&self, ledger: &Ledger, voter: NodeId, epoch: LeaseEpoch, at: LogId, config: LogId) {
        let inputs = self.context.inputs.clone();
        if voter == self.context.identity.node {
            let remaining = self.context.replica.acknowledgements().promise(clock::raw(), epoch, at, config);
            tokio::spawn(async move { queue_promise(&inputs, voter, epoch, config, remaining).await });
            return;
        }
        // A node that was removed from the ledger keeps its vote, and its promise may be needed.
        let founded = || {
            let status = self.context.consensus.status();
            status.voters.iter().find(|(id, _)| *id == voter).map(|(_, address)| address.clone())
        };
        let listed = ledger.nodes.get(&voter).map(|n| n.profile.address.clone());
        let Some(address) = listed.or_else(founded) else { return };
        let Ok(channel) = self.context.peers.channel(&address) else { return };
        let (cluster, within) = (self.cluster, self.context.timing.answer_within);
        // Ends with its timeout. At most one for each voter and revocation every 200 ms.
        tokio::spawn(async move {
            match calls::promise(channel, cluster, voter, epoch, at, config, within).await {
                Ok(remaining) => queue_promise(&inputs, voter, epoch, config, remaining).await,
                Err(error) => tracing::debug!(%voter, address, %error, "a voter gave no promise"),
            }
        });
    }
}

fn log(note: Note) {
    match note {
        Note::Suspected { node, observers } => {
            tracing::info!(%node, observers = observers.len(), "several observers find a node gone");
        }
        Note::ClockSetBack { ahead_ms } => {
            tracing::warn!("the ledger's clock was {} ahead of cluster time and is set back", span(ahead_ms));
        }
        Note::Alerting(what) => tracing::warn!("alerting: {what}"),
    }
}

/// The name of an entry's variant. The rest isn't formatted, as it may be large.
fn name_of(body: &Body) -> String {
    struct Name(String);
    impl fmt::Write for Name {
        fn write_str(&mut self, text: &str) -> fmt::Result {
            let end = text.find(|c: char| !c.is_alphanumeric());
            self.0.push_str(&text[..end.unwrap_or(text.len())]);
            if end.is_some() { Err(fmt::Error) } else { Ok(()) }
        }
    }
    let mut name = Name(String::new());
    let _ends_early = write!(name, "{body:?}");
    name.0
}

pub(super) async fn write(consensus: &Consensus, command: Vec<u8>, kind: &str) {
    match consensus.propose(command).await {
        Ok((at, reply)) => match codec::decode_reply(&reply) {
            Ok(Reply::Rejected(why)) => {
                tracing::debug!(index = at.index, kind, %why, "the ledger rejected the command")
            }
            Ok(_) => tracing::debug!(index = at.index, kind, "committed"),
            Err(error) => tracing::error!(%error, kind, "can't decode the ledger's reply"),
        },
        Err(error) => tracing::debug!(%error, kind, "not committed"),
    }
}

async fn queue_promise(
    inputs: &mpsc::Sender<Input>,
    voter: NodeId,
    epoch: LeaseEpoch,
    config: LogId,
    remaining: Option<Duration>,
) {
    if let Some(remaining) = remaining {
        let _stopping = inputs.send(Input::Promise { voter, epoch, config, remaining }).await;
    }
}

#[cfg(test)]
mod tests;
