//! If a workload's host were lost now, which hosts would take over, with all its data?
//!
//! The answer is a pure function of the ledger, the voters, and the nodes that aren't heard. It applies the leader's own
//! rules of placement and succession. `allowed` finds the candidates, `hosts` judges one host, `room` distributes all
//! workloads of a lost host, `verdict` judges one workload, `zones` does so for the loss of a zone, and `messages` words
//! the results.

mod allowed;
mod groups;
mod hosts;
pub mod messages;
pub mod moves;
mod room;
#[cfg(test)]
mod tests;
mod verdict;
mod zones;

pub use zones::ZoneLoss;

use crate::{
    ids::NodeId,
    ledger::{AgentState, Ledger, Node, NodeState},
    recovery::{self, LiveView, RecoveryView, circuit_breaker, node_loads::NodeLoads},
    text::Text,
};
use core::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};

/// The search for successors ends with this many.
pub const SUCCESSORS_MAX: usize = 8;
/// A survey assesses no further workload once it has found this many hosts unsuitable.
const REJECTIONS_MAX: usize = 20_000;
/// A plan compares each waiting instance with each host, so a survey of more hosts makes none.
const PLANNED_HOSTS_MAX: usize = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    /// The workload is meant to survive the loss of its host, but wouldn't.
    AtRisk,
    /// By planned work.
    Suspended,
    /// By the operator's choice.
    None,
    Protected,
}

/// Who tells people of the reasons. One cause must lead to one message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reporting {
    /// Only the protection shows the cause.
    Own,
    /// The cause has a status reason or an alert of its own, as a dead node has.
    Elsewhere,
    /// Nothing is to be protected yet, or at all.
    Needless,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Protection {
    pub state: State,
    /// The host of the confirming copy comes first.
    pub successors: Vec<NodeId>,
    /// Why the state isn't `Protected`.
    pub reasons: Vec<Text>,
    pub reporting: Reporting,
}

impl Protection {
    /// Whether it is at risk for a cause that nothing else reports.
    #[must_use]
    pub fn needs_attention(&self) -> bool {
        self.state == State::AtRisk && self.reporting == Reporting::Own
    }
}

/// By workload.
pub type Protections = BTreeMap<String, Protection>;

/// What a host is to a workload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Standing {
    Runs,
    /// It could take over, and its copy confirms each write.
    Confirms,
    Successor,
    Excluded(Text),
}

/// Assesses the workloads of one state of the cluster. Creating it reads every workload once.
#[derive(Debug)]
pub struct Survey<'l> {
    ledger: &'l Ledger,
    silent: BTreeSet<NodeId>,
    /// The nodes that haven't left, with witnesses, sorted by name.
    hosts: Vec<(NodeId, &'l Node)>,
    zones: Vec<&'l str>,
    has_drained_host: bool,
    voters: Vec<BTreeSet<NodeId>>,
    are_moves_held: bool,
    loads: NodeLoads,
    forecasts: room::Forecasts<'l>,
    /// By the condition of `placement.require`.
    searches: RefCell<BTreeMap<String, allowed::Search>>,
    rejections: Cell<usize>,
}

impl<'l> Survey<'l> {
    /// `silent`: the nodes that are alive in the ledger, but suspect or sick.
    #[must_use]
    pub fn new(ledger: &'l Ledger, silent: BTreeSet<NodeId>) -> Self {
        let listed = ledger.nodes.iter().filter(|(_, node)| node.state != NodeState::Left);
        let mut hosts: Vec<(NodeId, &Node)> = listed.map(|(id, node)| (*id, node)).collect();
        hosts.sort_unstable_by_key(|&(_, node)| &node.profile.name);
        Self {
            ledger,
            silent,
            has_drained_host: hosts.iter().any(|(_, node)| node.scheduling.is_drained()),
            zones: zones::zones_of(&hosts),
            hosts,
            voters: Vec::new(),
            are_moves_held: circuit_breaker::state(ledger).engaged,
            loads: NodeLoads::of(ledger),
            forecasts: room::Forecasts::default(),
            searches: RefCell::default(),
            rejections: Cell::default(),
        }
    }

    /// One set of voters, or both during a change. Without them, the cluster is assumed to keep its majority.
    #[must_use]
    pub fn with_voters(self, voters: Vec<BTreeSet<NodeId>>) -> Self {
        Self { voters, ..self }
    }

    /// The protection of each workload, until the survey is exhausted.
    #[must_use]
    pub fn all(&self) -> Protections {
        let workloads = self.ledger.listed_workloads().take_while(|_| !self.is_exhausted());
        workloads.map(|(name, workload)| (name.clone(), self.protection(workload))).collect()
    }

    /// As [`Survey::all`], once the instances that wait for a host have taken their ports and resources.
    #[must_use]
    pub fn all_after_placements(mut self, live: &LiveView) -> Protections {
        let ledger = self.ledger;
        let mut all = self.all();
        if self.hosts.len() > PLANNED_HOSTS_MAX {
            return all;
        }
        let mut planned = BTreeSet::new();
        for ((name, _), host) in recovery::plan(&RecoveryView { ledger, live }) {
            if let Ok(host) = host {
                self.loads.reserve(&ledger.workloads[&name], host);
                planned.insert(name);
            }
        }
        if !planned.is_empty() {
            self.forecasts = room::Forecasts::default();
            self.rejections.set(0);
            // A planned workload would seem to be in its own way.
            let is_planned = |name: &String| {
                self.with_partners(&ledger.workloads[name]).any(|one| planned.contains(&one.spec.name))
            };
            all.extend(self.all().into_iter().filter(|(name, _)| !is_planned(name)));
        }
        all
    }

    /// Whether further workloads need another survey.
    #[must_use]
    pub fn is_exhausted(&self) -> bool {
        self.rejections.get() >= REJECTIONS_MAX
    }

    fn count_rejection(&self) {
        self.rejections.set(self.rejections.get() + 1);
    }

    fn is_online(&self, id: NodeId) -> bool {
        let node = self.ledger.nodes.get(&id).filter(|_| !self.silent.contains(&id));
        node.is_some_and(|node| node.state == NodeState::Alive && node.agent.state == AgentState::Up)
    }
}
