//! Runs the real leadership of each voter, and carries out its effects.
//!
//! Not here: consensus and the view (`raft_model`), the ledger (`leader_ledger`), and messages (`provider`).

use super::{
    leader_ledger::DelayedEvent,
    node::{id, index},
    raft_model::Proposal,
    streams::Mail,
    world::{Later, World},
};
use crate::sim::check::Violation;
use cluster_core::{
    diagnosis::Recording,
    ids::{LeaseEpoch, NodeId},
    leadership::{Effect, Event, Inputs, Note},
    ledger::{Body, Death},
    membership,
    recovery::RecoveryView,
    time::WallTime,
};
use std::collections::BTreeMap;

impl World {
    pub(super) fn step_leadership(&mut self, node: u32, event: Event) {
        let (now, wall) = (self.now, self.wall(node));
        let n = &mut self.nodes[node as usize];
        // A paused process may be told that it no longer leads, and then be stepped through the time of its pause
        // (`catch_up`). The clock must not run backwards for that.
        n.leadership_stepped = n.leadership_stepped.max(now);
        let clock = n.clock(n.leadership_stepped);
        let Some(mut leadership) = n.leadership.take() else { return };
        let (ledger, live) = match &self.leader_ledger {
            Some(leader_ledger) => (&leader_ledger.ledger, &leader_ledger.hears),
            None => (&self.raft_model.agents, &self.raft_model.hears_nothing),
        };
        let inputs = Inputs { view: RecoveryView { ledger, live }, wall, is_in_drill: &|_| false };
        let mut effects = Vec::new();
        leadership.step(clock, &inputs, event, &mut effects);
        self.nodes[node as usize].leadership = Some(leadership);
        self.carry_out_decisions(node, effects);
    }

    fn carry_out_decisions(&mut self, node: u32, effects: Vec<Effect>) {
        let mut proposed = Vec::new();
        let mut asked: BTreeMap<NodeId, Vec<LeaseEpoch>> = BTreeMap::new();
        for effect in effects {
            match effect {
                Effect::Propose { body: Body::NodesDead { deaths }, .. } => self.propose_dead(node, deaths),
                Effect::Propose { body: found @ Body::AgentState { .. }, .. } => {
                    self.propose_agent(node, found)
                }
                Effect::Propose { body, at } => proposed.push((body, at)),
                Effect::Confirm { term, request } => {
                    // Without a majority there is no answer.
                    if let Some(after) = self.commit_time(node) {
                        let life = self.nodes[node as usize].life;
                        self.later(after, Later::Confirmed { node, life, term, request });
                    }
                }
                Effect::Poll { subject, observers } => self.poll(node, subject, observers),
                Effect::AskPromises { epoch, voters, .. } => {
                    voters.into_iter().for_each(|voter| asked.entry(voter).or_default().push(epoch));
                }
                Effect::Fetch { node: dead } => {
                    // Observers have the recording of a dead node at once, and there is nothing unusual in it.
                    let through = self
                        .leader_ledger
                        .as_ref()
                        .map_or(WallTime(0), |leader_ledger| leader_ledger.ledger.clock);
                    let recording = Recording { through, ..Recording::default() };
                    self.step_leadership(node, Event::Recording { node: dead, recording });
                }
                Effect::Send { message, attempt, .. } => self.send(node, message, attempt),
                Effect::Note(Note::Suspected { node: subject, observers }) => {
                    self.trace(|| format!("suspected: n{} by {}", subject.0, Self::ids_of(&observers)));
                }
                Effect::Note(note) => self.trace(|| format!("{} notes {note:?}", Self::name(node))),
                // The voters stay the same, and their hosts have no other work.
                Effect::Found | Effect::Maintain | Effect::ChangeVoters(_) => {}
                Effect::Keep { .. } | Effect::PingWatchdog(_) => {
                    unreachable!("no such channel, and no watchdog, is configured")
                }
            }
        }
        for (voter, epochs) in asked {
            self.ask_promises(node, voter, epochs);
        }
        if let Some(leader_ledger) = &self.leader_ledger
            && !proposed.is_empty()
        {
            let term = leader_ledger.term;
            if let Some(after) = self.commit_time(node)
                && let Some(leader_ledger) = &mut self.leader_ledger
            {
                leader_ledger.under_way.push_back(proposed);
                self.later(after, Later::LeaderLedger(DelayedEvent::Committed { term }));
            }
        }
    }

    fn poll(&mut self, node: u32, subject: NodeId, observers: Vec<NodeId>) {
        self.counts.polls += 1;
        self.trace(|| format!("asks {} about n{}", Self::ids_of(&observers), subject.0));
        for observer in observers {
            if index(observer) == node {
                self.step(node, membership::Event::Polled { by: observer, subject });
            } else {
                self.call(node, index(observer), Mail::Poll(subject));
            }
        }
    }

    fn propose_dead(&mut self, node: u32, deaths: Vec<Death>) {
        if self.raft_model.leader != Some(node) {
            self.fail(Err(Violation {
                promise: "no decision without a quorum",
                what: format!("{} declares without leading", Self::name(node)),
            }));
            return;
        }
        self.trace(|| {
            let nodes: Vec<NodeId> = deaths.iter().map(|death| death.node).collect();
            format!("{} declares {} dead: {:?}", Self::name(node), Self::ids_of(&nodes), deaths[0].evidence)
        });
        if let Some(after) = self.commit_time(node) {
            self.later(after, Later::Commit(Proposal::Dead { leader: node, deaths }));
        }
    }

    fn propose_agent(&mut self, leader: u32, found: Body) {
        self.trace(|| format!("{} finds {found:?}", Self::name(leader)));
        if let Some(after) = self.commit_time(leader) {
            self.later(after, Later::Commit(Proposal::Agent { leader, found: Box::new(found) }));
        }
    }

    /// Makes this process the leader of a new term, unless it leads already.
    pub(super) fn lead(&mut self, node: u32) {
        let leads = |leadership: &cluster_core::leadership::Leadership| leadership.leader().is_some();
        if self.nodes[node as usize].leadership.as_deref().is_none_or(leads) {
            return;
        }
        self.raft_model.term += 1;
        let term = self.raft_model.term;
        self.change_leader(node, term);
        self.step_leadership(node, Event::Elected { term });
    }

    /// The leader of this term, if its process still leads. It may be paused.
    pub(super) fn leads_in(&self, term: u64) -> Option<u32> {
        let node = self.raft_model.leader?;
        let leader = self.nodes[node as usize].leadership.as_ref()?.leader()?;
        (leader.term() == term).then_some(node)
    }

    /// Lets the leader evaluate everything: the ledger has changed, or what the leader hears.
    pub(super) fn step_leader(&mut self) {
        let leader = self.raft_model.leader.filter(|leader| self.nodes[*leader as usize].runs());
        if let Some(leader) = leader {
            self.update_hears(leader);
            self.step_leadership(leader, Event::Changed);
        }
    }

    /// All voters, as their reports and polls name them.
    pub(super) fn voter_groups(&self) -> cluster_core::lease::Groups {
        vec![self.raft_model.voters.iter().copied().map(id).collect()]
    }
}
