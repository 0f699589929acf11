//! The effects of Raft on an agent: entries that the log gains and loses, changes of leadership, and applying entries.
//!
//! Not here: Raft itself (raft.rs), and what an agent proposes (outbox.rs, leader.rs).

use super::{
    agent::{Agent, Env, Msg, Out},
    raft::{RaftEffect, log::Payload, sync_time},
};
use cluster_core::{
    ids::{LogId, RequestId},
    leadership::Event,
    lease::{Fact, VoterConfig, affects_leases},
    ledger::{Body, Command, Reply},
    membership::{self, CommittedView, View},
};
use std::{collections::VecDeque, rc::Rc, sync::Arc};

/// The number of entries between two snapshots.
const SNAPSHOT_EVERY: u64 = 16;

impl Agent {
    /// Passes the log on disk to the voter's record of leases, which answers renewals from then on.
    pub(super) fn open(&mut self, env: &mut Env<'_>) {
        let now = env.clocks.raw;
        for index in self.ledger.applied.index + 1..=self.raft.log.len() {
            self.record_entry(index, env);
        }
        self.acknowledgements.step(now, Fact::Durable { upto: self.raft.durable() });
        self.acknowledgements.step(now, Fact::Opened);
        self.replayed = true;
    }

    /// Tells the voter's record of leases that this entry is in the log.
    fn record_entry(&mut self, index: u64, env: &Env<'_>) {
        let (now, at) = (env.clocks.raw, self.raft.log.id_at(index));
        match self.payload(index) {
            Payload::Command(command) => {
                self.acknowledgements.step(now, Fact::Appended { at, body: &command.body });
            }
            Payload::Voters(groups) => {
                let voters = self.recorded_groups(index, &groups, env.put_back);
                self.acknowledgements.step(now, Fact::Configured { at, voters: &voters });
            }
        }
    }

    fn payload(&self, index: u64) -> Payload {
        self.raft.log.get(index).expect("it is in the log").payload.clone()
    }

    pub(super) fn carry_out(&mut self, did: Vec<RaftEffect>, env: &mut Env<'_>) {
        let now = env.clocks.raw;
        let mut todo = VecDeque::from(did);
        while let Some(next) = todo.pop_front() {
            match next {
                RaftEffect::Vote { term, voted_for } => {
                    (env.disk.raft.term, env.disk.raft.voted_for) = (term, voted_for);
                }
                RaftEffect::Truncated { from } => {
                    self.acknowledgements.step(now, Fact::Truncated { from });
                    let VoterConfig { at, groups } = self.raft.log.voters_at(from - 1);
                    self.acknowledgements.step(now, Fact::Configured { at, voters: &groups });
                }
                RaftEffect::Appended { index } => self.record_entry(index, env),
                RaftEffect::Sync { upto, version } => {
                    let after = sync_time(env.slow_disk, env.rng);
                    env.out.push(Out::Sync { after, upto, version });
                }
                RaftEffect::Send { to, msg } => env.out.push(Out::Send { to, msg: Msg::Raft(msg) }),
                RaftEffect::Leads => {
                    env.out.push(Out::Note(format!("leads in term {}", self.raft.term())));
                    let body = Body::LeaderElected { node: self.identity.node };
                    let command = self.command(body, RequestId(0), env);
                    let mut more = Vec::new();
                    self.raft.propose(Payload::Command(command), &mut more);
                    todo.extend(more);
                }
                RaftEffect::Follows => {
                    self.step_leadership(Event::Deposed, env);
                    self.waiting.clear();
                }
                RaftEffect::Confirmed { request } => {
                    let term = self.raft.term();
                    self.step_leadership(Event::Confirmed { term, request }, env);
                }
                RaftEffect::Committed { upto } => {
                    // The leader may begin a change of the voters in this same step.
                    let groups = self.raft.voters().groups.clone();
                    env.out.push(Out::Committed { upto, groups });
                }
            }
        }
        while self.ledger.applied.index < self.raft.commit {
            self.apply(env);
        }
    }

    fn apply(&mut self, env: &mut Env<'_>) {
        let at = self.raft.log.id_at(self.ledger.applied.index + 1);
        let payload = self.payload(at.index);
        match &payload {
            Payload::Command(command) => self.apply_command(at, command, env),
            Payload::Voters(_) => self.ledger.advance(at),
        }
        env.out.push(Out::Applied { at, payload });
        if at.index.is_multiple_of(SNAPSHOT_EVERY) && at.index <= self.raft.durable() {
            env.disk.snapshot = self.ledger.clone();
        }
        // Once its own first entry is applied, everything that was committed before is, too.
        if self.raft.leads() && at.term == self.raft.term() && self.leadership.leader().is_none() {
            self.step_leadership(Event::Elected { term: at.term }, env);
        } else {
            self.step_leadership(Event::Changed, env);
        }
    }

    fn apply_command(&mut self, at: LogId, command: &Rc<Command>, env: &mut Env<'_>) {
        let now = env.clocks.raw;
        let view_before = self.ledger.view_epoch;
        let reply = self.ledger.apply(at, command).expect("one level in all the cluster");
        super::mistakes::put_back(&mut self.ledger, env.put_back);
        if let Reply::Rejected(rejection) = &reply {
            env.out.push(Out::Note(format!("entry {} rejected: {rejection}", at.index)));
        }
        if affects_leases(&command.body) {
            self.acknowledgements.step(now, Fact::Applied { ledger: &self.ledger });
        }
        if self.ledger.view_epoch != view_before || matches!(command.body, Body::NodeUp { .. }) {
            let committed_view = Arc::new(CommittedView::of(View::from(&self.ledger)));
            self.step_leadership(Event::View(Arc::clone(&committed_view)), env);
            self.gossip(membership::Event::View(committed_view), env);
        }
        if self.raft.leads()
            && let Some(to) = self.waiting.remove(&command.request)
        {
            env.out.push(Out::Acknowledged { at });
            env.out.push(Out::Send { to, msg: Msg::Replied { request: command.request } });
        }
    }
}
