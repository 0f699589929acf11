//! Voters and the view: simulates Raft, and the list of nodes in the ledger, around the real leadership of each
//! voter (`leadership`).
//!
//! One voter leads. If it reaches a majority, a proposal is committed after the time that the answers of the majority
//! take under the present packet loss. Then every node gets the new view over its connection to a voter. If the leader
//! is lost, the next voter that reaches a majority leads after the time of an election. Not here: deciding which nodes
//! are dead, and the ledger in runs with alerting (`leader_ledger`).

use super::{
    first_entries,
    node::{id, index},
    options::Declared,
    streams::{Kind, MS, Mail},
    world::{Later, What, World},
};
use cluster_core::{
    ids::{Incarnation, LeaseEpoch, NodeId},
    leadership,
    ledger::{Body, Death, Ledger, NodeState},
    membership::{self, AgentState, CommittedView, Report, Trouble, View, ViewMember},
    recovery::{
        LiveView,
        rejoin::{Rejoin, RejoinRequest},
    },
    text::ToText,
};
use core::time::Duration;
use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

const LOOK_EVERY: u64 = 50 * MS;
/// From a leader's loss to the next one's first entry.
const ELECTION: u64 = 600 * MS;
/// A node whose view is outdated for this long follows another voter.
const FOLLOW_ANOTHER: u64 = 2_000 * MS;
/// A leader repeats what isn't acknowledged at least this often, also over a new connection.
const RAFT_AGAIN_MAX: u64 = 400 * MS;
const SYNC: (u64, u64) = (200, 1_500);
const ROLLS_MAX: usize = 16;
const ASK_UP_AGAIN: u64 = 2_000 * MS;
/// After more unanswered requests than this, the connection counts as stuck.
const UNANSWERED_MAX: u32 = 2;

#[derive(Debug, Default)]
pub struct RaftModel {
    pub voters: Vec<u32>,
    pub leader: Option<u32>,
    pub view: Arc<View>,
    /// The last few views. Each is converted once, and shared by all nodes that have it.
    committed_views: VecDeque<Arc<CommittedView>>,
    lost_since: Option<u64>,
    pub led_since: u64,
    /// Changed members that the next commit includes.
    ups: Vec<ViewMember>,
    ups_under_way: bool,
    behind: bool,
    /// Counts the leaders, whose processes are also different.
    pub term: u64,
    /// The entries about agents that aren't up.
    agents_down: BTreeMap<NodeId, Body>,
    /// A ledger with nothing but these, and a leader that hears nothing: for runs without alerting.
    pub agents: Ledger,
    pub hears_nothing: LiveView,
    /// The dead nodes, and since when each wasn't heard.
    dead: BTreeMap<NodeId, u64>,
    /// Of each node that led.
    returns: BTreeMap<u32, Rejoin>,
    looks: u64,
}

#[derive(Debug)]
pub enum Proposal {
    Dead {
        leader: u32,
        deaths: Vec<Death>,
    },
    Ups {
        leader: u32,
    },
    /// `found`: the entry for the ledger.
    Agent {
        leader: u32,
        found: Box<Body>,
    },
}

impl RaftModel {
    pub fn committed_view_of(&mut self, view: &View) -> Arc<CommittedView> {
        if let Some(committed_view) = self.committed_views.iter().rev().find(|r| r.epoch() == view.epoch) {
            return Arc::clone(committed_view);
        }
        let committed_view = Arc::new(CommittedView::of(View::clone(view)));
        self.committed_views.push_back(Arc::clone(&committed_view));
        if self.committed_views.len() > ROLLS_MAX {
            self.committed_views.pop_front();
        }
        committed_view
    }
}

impl World {
    pub(super) fn found_cluster(&mut self) {
        let count = if self.options.formed { self.options.nodes } else { 1 };
        // A cluster that grows from one seed node is founded by that node, which is its only voter here.
        self.raft_model.voters = (0..self.options.voters.min(count)).collect();
        let members = self.nodes[..count as usize].iter().map(super::node::Node::view_member).collect();
        self.raft_model.view = Arc::new(View { epoch: cluster_core::ids::ViewEpoch(1), members });
        self.raft_model.leader = Some(0);
        if self.options.tells.is_some() {
            self.found_ledger();
        }
    }

    /// A deliberate bug: the report of one observer is enough to declare a node dead.
    pub(super) fn believe_one(&mut self, observer: u32, report: &Report) {
        let Some(leader) = self.raft_model.leader else { return };
        let gone = report.findings.iter().filter(|f| f.trouble == Trouble::HostGone);
        let death = |f: &membership::Finding| Death {
            node: f.node,
            epoch: LeaseEpoch(0),
            incarnation: f.incarnation,
            last_seen_at: self.ago(leader, f.silence),
            suspected_at: self.ago(leader, f.suspected),
            observers: vec![id(observer)],
            evidence: vec!["one observer said so".into()],
        };
        let deaths: Vec<Death> = gone.map(death).collect();
        if !deaths.is_empty() && self.commit_time(leader).is_some() {
            self.later(2 * MS, Later::Commit(Proposal::Dead { leader, deaths }));
        }
    }

    fn reaches_majority(&self, leader: u32) -> bool {
        if !self.nodes[leader as usize].runs() {
            return false;
        }
        let votes =
            |v: &&u32| **v == leader || self.nodes[**v as usize].runs() && self.net.connects(leader, **v);
        self.raft_model.voters.iter().filter(votes).count() > self.raft_model.voters.len() / 2
    }

    /// How long a commit takes, if this leader reaches a majority.
    pub(super) fn commit_time(&mut self, leader: u32) -> Option<u64> {
        if !self.reaches_majority(leader) {
            return None;
        }
        let mut answers = Vec::new();
        for voter in self.raft_model.voters.clone() {
            let sync = self.rng.between(SYNC.0, SYNC.1) * 1_000;
            if voter == leader {
                answers.push(sync);
            } else if self.nodes[voter as usize].runs() && self.net.connects(leader, voter) {
                let path = self.net.path(leader, voter);
                let (mut takes, mut wait) = (0, 200 * MS);
                while !path.and_back(&mut self.rng) {
                    takes += wait;
                    wait = (2 * wait).min(RAFT_AGAIN_MAX);
                }
                answers.push(takes + sync + path.delay(&mut self.rng) + path.delay(&mut self.rng));
            }
        }
        answers.sort_unstable();
        answers.get(self.raft_model.voters.len() / 2).copied()
    }

    pub(super) fn commit(&mut self, proposal: Proposal) {
        match proposal {
            Proposal::Dead { leader, deaths } => self.commit_dead(leader, deaths),
            Proposal::Ups { leader } => {
                self.raft_model.ups_under_way = false;
                let ups = core::mem::take(&mut self.raft_model.ups);
                if self.raft_model.leader == Some(leader) && self.nodes[leader as usize].runs() {
                    self.commit_ups(leader, ups);
                }
            }
            Proposal::Agent { leader, found } => {
                self.counts.agent_states += 1;
                if let Body::AgentState { node, state, .. } = &*found {
                    match state {
                        AgentState::Up => self.raft_model.agents_down.remove(node),
                        _ => self.raft_model.agents_down.insert(*node, Body::clone(&found)),
                    };
                }
                self.write_agent(leader, *found);
                self.tell_voters_of_agents();
            }
        }
    }

    /// Lets all voters know which agents are down, by the ledger. Runs without one have a small ledger for that.
    fn tell_voters_of_agents(&mut self) {
        if self.leader_ledger.is_none() {
            let index = self.raft_model.agents.applied.index;
            self.raft_model.agents = first_entries::agents(index, &self.nodes, &self.raft_model.agents_down);
        }
        for voter in self.raft_model.voters.clone() {
            if self.nodes[voter as usize].runs() {
                self.step_leadership(voter, leadership::Event::Changed);
            }
        }
    }

    fn commit_dead(&mut self, leader: u32, deaths: Vec<Death>) {
        if self.raft_model.leader != Some(leader) || !self.nodes[leader as usize].runs() {
            return;
        }
        let mut view = View::clone(&self.raft_model.view);
        let mut nodes = Vec::new();
        for death in &deaths {
            let Ok(i) = view.members.binary_search_by_key(&death.node, |m| m.node) else { continue };
            let member = &mut view.members[i];
            if member.state != NodeState::Alive || member.incarnation != death.incarnation {
                continue;
            }
            member.state = NodeState::Dead;
            let unheard = self.wall(leader).since_ms(death.last_seen_at) * MS;
            self.raft_model.dead.insert(death.node, self.now.saturating_sub(unheard));
            nodes.push(death.node);
        }
        if nodes.is_empty() {
            return;
        }
        view.epoch.0 += 1;
        self.trace(|| format!("view {}: {} dead", view.epoch.0, Self::ids_of(&nodes)));
        for node in &nodes {
            self.raft_model.agents_down.remove(node);
            self.found.declared(index(*node), self.now);
            let checked = self.calm.declared(*node, self.nodes[index(*node) as usize].faulty, &deaths);
            self.fail(checked);
        }
        let at = Duration::from_nanos(self.now);
        self.declared.push(Declared { at, epoch: view.epoch.0, nodes, known: at });
        self.publish(view);
        self.write_deaths(leader, deaths);
    }

    fn commit_ups(&mut self, leader: u32, ups: Vec<ViewMember>) {
        let mut view = View::clone(&self.raft_model.view);
        let mut changed = Vec::new();
        for up in ups {
            let node = up.node;
            match view.members.binary_search_by_key(&up.node, |m| m.node) {
                Ok(i) if view.members[i].session > up.session || view.members[i] == up => {}
                Ok(i) => {
                    self.raft_model.dead.remove(&up.node);
                    view.members[i] = up;
                    changed.push(node);
                }
                Err(i) => {
                    view.members.insert(i, up);
                    changed.push(node);
                }
            }
        }
        if !changed.is_empty() {
            view.epoch.0 += 1;
            self.trace(|| format!("view {}: {} members", view.epoch.0, view.members.len()));
            self.publish(view);
            self.write_ups(leader, &changed);
        }
    }

    fn publish(&mut self, view: View) {
        self.counts.views += 1;
        self.raft_model.view = Arc::new(view);
        self.raft_model.behind = true;
    }

    /// Adds the member to the next commit of the leader, which takes all that came by then.
    pub(super) fn propose_up(
        &mut self,
        at: u32,
        member: ViewMember,
        silences: Vec<Duration>,
        answered: bool,
    ) {
        if self.raft_model.leader != Some(at) || self.is_held(at, &member, silences, answered) {
            return;
        }
        self.raft_model.ups.retain(|m| m.node != member.node);
        self.raft_model.ups.push(member);
        if !self.raft_model.ups_under_way
            && let Some(after) = self.commit_time(at)
        {
            self.raft_model.ups_under_way = true;
            self.later(after, Later::Commit(Proposal::Ups { leader: at }));
        }
    }

    /// Whether the member is dead and must wait. If so, its node is told.
    fn is_held(&mut self, leader: u32, member: &ViewMember, silences: Vec<Duration>, answered: bool) -> bool {
        let raft_model = &mut self.raft_model;
        let found = raft_model.view.members.binary_search_by_key(&member.node, |m| m.node);
        let was = found.ok().map(|i| &raft_model.view.members[i]).filter(|m| m.state == NodeState::Dead);
        let (Some(was), Some(since)) = (was, raft_model.dead.get(&member.node)) else { return false };
        let asker = index(member.node);
        if asker == leader {
            return false;
        }
        let unheard = Duration::from_nanos(self.now - since);
        let (node, session) = (member.node, member.session);
        let ask = RejoinRequest { node, session, died: was.session, unheard, silences, answered };
        let (now, timing) = (self.nodes[leader as usize].clock(self.now), self.options.timing);
        let returns = raft_model.returns.entry(leader).or_insert_with(|| Rejoin::new(&timing));
        let Err(held) = returns.ask(now, &ask) else { return false };
        let RejoinRequest { unheard, silences, .. } = ask;
        self.trace(|| {
            format!(
                "n{} has to wait: {}; unheard for {unheard:?}, silent for {silences:?}",
                node.0,
                held.to_text()
            )
        });
        self.call(leader, asker, Mail::Held);
        true
    }

    /// A node that the view doesn't list as alive asks the leader for that, once it knows any other node.
    pub(super) fn come_up(&mut self, node: u32) {
        let n = &mut self.nodes[node as usize];
        if n.listed || n.machine.as_ref().is_none_or(|m| m.members().nth(1).is_none()) {
            return;
        }
        let (asked, now) = (n.up_asked_at, self.now);
        let Some(leader) = self.raft_model.leader else { return };
        if asked > 0 && now - asked < ASK_UP_AGAIN {
            return;
        }
        let clock = n.clock(now);
        let silences = n.machine.as_ref().expect("checked above").silences(clock);
        let answered = core::mem::take(&mut n.up_answered);
        n.up_unanswered = if answered { 0 } else { n.up_unanswered + 1 };
        let stuck = n.up_unanswered > UNANSWERED_MAX;
        n.up_asked_at = now;
        n.incarnation = n.incarnation.max(n.machine.as_ref().map_or(0, |m| m.me().incarnation.0));
        let member = ViewMember { incarnation: Incarnation(n.incarnation), ..n.view_member() };
        // Agents do the same after a time-out, since a connection may wait for a minute before it sends again.
        if stuck && let Some(slot) = self.streams.between(node, leader, Kind::Call) {
            self.drop_stream(slot);
        }
        if leader == node {
            self.propose_up(node, member, silences, answered);
        } else {
            self.call(node, leader, Mail::NodeUp(Box::new(member), silences, answered));
        }
    }

    pub(super) fn on_raft_model(&mut self) {
        self.queue.push(self.now + LOOK_EVERY, What::RaftModel);
        self.raft_model.looks += 1;
        self.elect();
        if self.raft_model.behind {
            self.raft_model.behind = false;
            self.broadcast();
        } else if self.raft_model.looks.is_multiple_of(10) {
            self.follow_up();
        }
        self.step_leader();
    }

    fn elect(&mut self) {
        if self.raft_model.leader.is_some_and(|leader| self.reaches_majority(leader)) {
            let leader = self.raft_model.leader.expect("checked above");
            self.raft_model.lost_since = None;
            // Repeated each time, since a restarted process must learn it, too.
            self.lead(leader);
            return;
        }
        let since = *self.raft_model.lost_since.get_or_insert(self.now);
        if self.now - since < ELECTION {
            return;
        }
        let next = self.raft_model.voters.iter().copied().find(|v| self.reaches_majority(*v));
        if let Some(old) = self.raft_model.leader.take()
            && self.nodes[old as usize].machine.is_some()
        {
            self.step_leadership(old, leadership::Event::Deposed);
        }
        let Some(next) = next else { return };
        self.counts.elections += 1;
        self.trace(|| format!("{} leads", Self::name(next)));
        (self.raft_model.leader, self.raft_model.led_since) = (Some(next), self.now);
        self.raft_model.lost_since = None;
        (self.raft_model.ups_under_way, self.raft_model.ups) = (false, Vec::new());
        self.take_view(next, Arc::clone(&self.raft_model.view));
        self.lead(next);
    }

    fn broadcast(&mut self) {
        let Some(leader) = self.raft_model.leader else { return };
        let view = Arc::clone(&self.raft_model.view);
        self.take_view(leader, Arc::clone(&view));
        for node in 0..self.options.nodes {
            self.send_view(node, node as usize);
        }
    }

    /// Sends the view to a node over its connection to the voter that it follows.
    fn send_view(&mut self, node: u32, turn: usize) {
        let voters = &self.raft_model.voters;
        let n = &self.nodes[node as usize];
        let knows = n.listed || n.machine.as_ref().is_some_and(|m| m.members().nth(1).is_some());
        if n.machine.is_none() || n.view.epoch >= self.raft_model.view.epoch || !knows {
            return;
        }
        let voter = (0..voters.len()).map(|i| voters[(turn + i) % voters.len()]);
        let Some(voter) = voter.filter(|v| *v != node).find(|v| self.nodes[*v as usize].runs()) else {
            return;
        };
        self.nodes[node as usize].view_asked_at = self.now;
        let view = Arc::clone(&self.raft_model.view);
        self.call(voter, node, Mail::View(view));
    }

    fn follow_up(&mut self) {
        for node in 0..self.options.nodes {
            let n = &self.nodes[node as usize];
            if n.view.epoch < self.raft_model.view.epoch && self.now - n.view_asked_at > FOLLOW_ANOTHER {
                let turn = self.rng.below(self.raft_model.voters.len());
                self.send_view(node, turn);
            }
        }
    }

    /// Records when all running nodes first have the newest view, and the view has all of them.
    pub(super) fn note_agreement(&mut self) {
        let view = &self.raft_model.view;
        let all = view.members.len() == self.nodes.len();
        let mut nodes = self.nodes.iter().filter(|n| n.machine.is_some());
        if self.agreed_at.is_none() && all && nodes.all(|n| n.view.epoch == view.epoch && n.listed) {
            self.agreed_at = Some(self.now);
        }
    }
}
