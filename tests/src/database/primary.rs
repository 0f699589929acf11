//! A server that accepts writes: when it confirms a commit, and how it proves that a standby has all of them.

use super::data::Wal;
use cluster_core::{
    database::duty::Lead,
    ids::{Generation, NodeId},
    ledger::{Leading, Standby},
};
use std::collections::BTreeMap;

/// `synchronous_standby_names`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum CommitsWait {
    No,
    For(NodeId),
    /// The database is strict, and has no confirming standby.
    Indefinitely,
}

/// The position that the standby of a round must have stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Target {
    round: u64,
    position: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Primary {
    pub generation: Generation,
    /// What each connected standby has acknowledged. The entry of a lost standby stays until its connection times out.
    pub acknowledged: BTreeMap<NodeId, u64>,
    /// Clients of this primary wait only for records after this position.
    promoted_at: u64,
    commits_wait: CommitsWait,
    target: Option<Target>,
    proven_round: u64,
    /// It advances only with a round, the least that is safe. So it hides no mistake in the rules for ids.
    reached: u64,
}

impl Primary {
    pub const fn new(generation: Generation, promoted_at: u64) -> Self {
        Self {
            generation,
            acknowledged: BTreeMap::new(),
            promoted_at,
            commits_wait: CommitsWait::Indefinitely,
            target: None,
            proven_round: 0,
            reached: 0,
        }
    }

    pub fn carry_out(&mut self, lead: &Lead, strict: bool, flushed: u64) -> Leading {
        self.commits_wait = match lead.confirmer {
            Some(standby) => CommitsWait::For(standby),
            None if strict => CommitsWait::Indefinitely,
            None => CommitsWait::No,
        };
        if self.proven_round != lead.round {
            self.prove_round(lead, flushed);
        }
        let streaming = Standby { streams: true, ..Standby::default() };
        Leading {
            round: self.proven_round,
            reached: self.reached,
            is_source: true,
            is_prepared: true,
            standbys: self.acknowledged.keys().map(|node| (*node, streaming)).collect(),
            ..Leading::default()
        }
    }

    fn prove_round(&mut self, lead: &Lead, flushed: u64) {
        if let Some(standby) = lead.confirmer {
            let Some(stored) = self.acknowledged.get(&standby) else { return };
            self.target.take_if(|target| target.round != lead.round);
            let target = self.target.get_or_insert(Target { round: lead.round, position: flushed });
            if *stored < target.position {
                return;
            }
            self.reached = target.position;
        }
        self.target = None;
        self.proven_round = lead.round;
    }

    /// The position up to which clients may be told of success now, if that includes a commit of this primary.
    pub fn confirms_up_to(&self, wal: &Wal) -> Option<u64> {
        let position = match self.commits_wait {
            CommitsWait::No => wal.position(),
            CommitsWait::For(standby) => *self.acknowledged.get(&standby)?,
            CommitsWait::Indefinitely => return None,
        };
        (position > self.promoted_at).then_some(position)
    }
}
