//! Simulated providers: they accept messages, refuse one now and then, and answer after a while. The leader may be gone
//! by then.
//!
//! Not here: what is sent and how often (the real outbox), and which messages are right (`check`).

use super::{
    leader_ledger::DelayedEvent,
    streams::MS,
    world::{Later, World},
};
use cluster_core::{
    alerting::Notice,
    ledger::{Message, Phase, SendOutcome},
};
use std::collections::BTreeMap;

/// The delay of a message to a provider, or of its answer, in milliseconds: from, to.
const TAKES: (u64, u64) = (20, 700);
/// The percentage of first attempts that are refused: so few that the channel never counts as failing.
const REFUSED: u64 = 10;

/// An alert in a message: its name, the name of its node, and whether it fires.
pub type Listed = (String, String, Phase);

/// A message as the provider received it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Got {
    pub at: u64,
    pub id: u64,
    pub channel: String,
    pub incident: u64,
    /// Some alert of its incident still fires.
    pub open: bool,
    /// It is marked as a possible repetition.
    pub repeated: bool,
    pub lists: Vec<Listed>,
}

#[derive(Debug, Default)]
pub struct Providers {
    pub got: Vec<Got>,
    /// By message: how many leaders failed after they had begun to send it, and before the ledger had the result.
    pub unheard: BTreeMap<u64, u32>,
}

/// An attempt in progress.
#[derive(Debug)]
pub struct Sent {
    pub term: u64,
    attempt: u32,
    got: Box<Got>,
    progress: Progress,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    /// A majority confirms the leader, just before it sends.
    Confirming,
    Going,
    Back {
        taken: bool,
    },
}

impl Sent {
    pub fn is_for_leader(&self) -> bool {
        self.progress != Progress::Going
    }
}

impl World {
    pub(super) fn send(&mut self, leader: u32, id: u64, attempt: u32) {
        let name = Self::name(leader);
        let Some(leader_ledger) = &self.leader_ledger else { return };
        let term = leader_ledger.term;
        let message: &Message = &leader_ledger.ledger.messages[&id];
        let listed = |(alert, phase): &(u64, Phase)| {
            let notice = Notice::of(&leader_ledger.ledger, *alert, *phase, &name, term)?;
            Some((notice.alert, notice.labels.get("node").cloned().unwrap_or_default(), *phase))
        };
        let got = Got {
            at: 0,
            id,
            channel: message.channel.clone(),
            incident: message.incident,
            open: message.open,
            repeated: message.maybe_repeated,
            lists: message.told.iter().filter_map(listed).collect(),
        };
        self.trace(|| format!("{name} sends message {id} to {}, attempt {attempt}", got.channel));
        let sent = Sent { term, attempt, got: Box::new(got), progress: Progress::Confirming };
        // A leader without a majority sends nothing. Its outbox gives up the attempt at the deadline.
        if let Some(after) = self.commit_time(leader) {
            self.later(after, Later::LeaderLedger(DelayedEvent::Sent(sent)));
        }
    }

    /// The provider receives the message.
    pub(super) fn provided(&mut self, mut sent: Sent) {
        let now = self.now;
        let Some(leader_ledger) = &mut self.leader_ledger else { return };
        let taken = sent.attempt > 1 || !leader_ledger.rng.percent(REFUSED);
        if taken {
            leader_ledger.providers.got.push(Got { at: now, ..Got::clone(&sent.got) });
        }
        let after = leader_ledger.rng.between(TAKES.0, TAKES.1) * MS;
        let (id, channel, count) = (sent.got.id, sent.got.channel.clone(), sent.got.lists.len());
        self.trace(|| {
            let what = if taken { "takes" } else { "refuses" };
            format!("{channel} {what} message {id} about {count} alerts")
        });
        sent.progress = Progress::Back { taken };
        self.later(after, Later::LeaderLedger(DelayedEvent::Sent(sent)));
    }

    /// Handles a confirmation or an answer for a leader that still leads.
    pub(super) fn answered(&mut self, leader: u32, mut sent: Sent) {
        match sent.progress {
            Progress::Confirming => {
                let Some(leader_ledger) = &mut self.leader_ledger else { return };
                let after = leader_ledger.rng.between(TAKES.0, TAKES.1) * MS;
                sent.progress = Progress::Going;
                self.later(after, Later::LeaderLedger(DelayedEvent::Sent(sent)));
            }
            Progress::Going => unreachable!("only the provider handles this"),
            Progress::Back { taken: true } => {
                self.finished(leader, sent.got.id, sent.attempt, SendOutcome::Sent)
            }
            Progress::Back { taken: false } => {
                let reason = "503, try again".to_owned();
                let outcome =
                    SendOutcome::Failed { reason: reason.into(), retry: true, after_ms: None, heard: false };
                self.finished(leader, sent.got.id, sent.attempt, outcome);
            }
        }
    }
}
