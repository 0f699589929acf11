//! The reasons for which a node is ruled out, and what they mean for an instance that has no node.

use crate::text::{
    Text, ToText,
    catalogue::{general, placement},
};
use std::collections::BTreeMap;

/// Why a node can't run an instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    /// Dead or left.
    Gone,
    Witness,
    Draining,
    Quarantined,
    /// It reports itself sick.
    Sick,
    WithoutLease,
    /// Its host is alive, but its agent is down and would start nothing.
    WithoutAgent,
    /// Alive in the ledger, but gossip suspects it or doesn't hear it.
    NotHeard,
    /// It has as many starts under way as it may.
    Busy,
    /// The instance belongs to another node.
    OtherNode,
    /// Its newest data is on another node.
    WithoutData,
    /// Another instance on the node has the same data directory, or one inside or around it.
    PathTaken,
    /// `placement.require` isn't fulfilled.
    Require,
    /// It hasn't said yet whether the unit is installed and runs there.
    Unexamined,
    /// Another node hasn't said that.
    OtherUnexamined,
    /// The unit runs on another node, where its data is.
    RunsElsewhere,
    /// The unit runs on several nodes, and nobody knows which one has the right data.
    RunsOnSeveral,
    /// Another instance of the workload runs the unit of this node.
    UnitTaken,
    /// It lacks what the workload needs, such as a Docker engine.
    Unable,
    /// It lacks a secret, a file, a program or a user of the workload.
    Missing,
    /// It still examines the workload, or downloads its files.
    Preparing,
    /// The workload of `placement.with` isn't there.
    With,
    /// A workload is there that it must be apart from.
    Apart,
    /// The workload is in maintenance, and didn't last run there.
    Maintenance,
    PortTaken(u16),
    Cpu,
    Memory,
}

impl Reason {
    /// Says that this reason applies to `count` nodes.
    pub(super) fn counted(self, count: &dyn ToText) -> Text {
        let template = match self {
            Self::Gone => placement::COUNT_GONE,
            Self::Witness => placement::COUNT_WITNESS,
            Self::Draining => placement::COUNT_DRAINING,
            Self::Quarantined => placement::COUNT_QUARANTINED,
            Self::Sick => placement::COUNT_SICK,
            Self::WithoutLease => placement::COUNT_WITHOUT_LEASE,
            Self::WithoutAgent => placement::COUNT_WITHOUT_AGENT,
            Self::NotHeard => placement::COUNT_NOT_HEARD,
            Self::Busy => placement::COUNT_BUSY,
            Self::OtherNode => placement::COUNT_OTHER_NODE,
            Self::WithoutData => placement::COUNT_WITHOUT_DATA,
            Self::PathTaken => placement::COUNT_PATH_TAKEN,
            Self::Require => placement::COUNT_REQUIRE,
            Self::Unexamined => placement::COUNT_UNEXAMINED,
            Self::OtherUnexamined => placement::COUNT_OTHER_UNEXAMINED,
            Self::RunsElsewhere => placement::COUNT_RUNS_ELSEWHERE,
            Self::RunsOnSeveral => placement::COUNT_RUNS_ON_SEVERAL,
            Self::UnitTaken => placement::COUNT_UNIT_TAKEN,
            Self::Unable => placement::COUNT_UNABLE,
            Self::Missing => placement::COUNT_MISSING,
            Self::Preparing => placement::COUNT_PREPARING,
            Self::With => placement::COUNT_WITH,
            Self::Apart => placement::COUNT_APART,
            Self::Maintenance => placement::COUNT_MAINTENANCE,
            Self::Cpu => placement::COUNT_CPU,
            Self::Memory => placement::COUNT_MEMORY,
            Self::PortTaken(port) => return placement::COUNT_PORT_TAKEN.with(&[count, &port]),
        };
        template.with(&[count])
    }
}

/// Nodes that were ruled out, counted by the first reason that applied to each.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WhyNot(BTreeMap<Reason, u32>);

impl WhyNot {
    /// The only node in question is ruled out.
    pub(super) fn only(reason: Reason) -> Self {
        Self(BTreeMap::from([(reason, 1)]))
    }

    pub(super) fn count(&mut self, reason: Reason) {
        *self.0.entry(reason).or_default() += 1;
    }

    /// Whether the instance only waits for its turn.
    #[must_use]
    pub fn is_busy(&self) -> bool {
        self.0.contains_key(&Reason::Busy) || self.is_unexamined()
    }

    /// Whether a node hasn't looked for the unit of the workload yet, or still prepares for it.
    #[must_use]
    pub fn is_unexamined(&self) -> bool {
        [Reason::Unexamined, Reason::OtherUnexamined, Reason::Preparing]
            .iter()
            .any(|reason| self.0.contains_key(reason))
    }

    /// Whether a node lacks something that must be installed or set.
    #[must_use]
    pub fn is_unequipped(&self) -> bool {
        self.0.contains_key(&Reason::Unable) || self.0.contains_key(&Reason::Missing)
    }

    /// Whether a running instance stays, even against an order, because it couldn't start again.
    #[must_use]
    pub fn forbids_stop(&self) -> bool {
        [Reason::Missing, Reason::Preparing, Reason::With, Reason::Apart]
            .iter()
            .any(|reason| self.0.contains_key(reason))
    }

    /// Whether a node can't run it until somebody repairs the node or starts its agent.
    #[must_use]
    pub fn is_unwell(&self) -> bool {
        self.0.contains_key(&Reason::Sick) || self.0.contains_key(&Reason::WithoutAgent)
    }

    /// Whether an operator has drained a node that could run it.
    #[must_use]
    pub fn is_planned(&self) -> bool {
        self.0.contains_key(&Reason::Draining)
    }

    /// Whether some node is only unfit for the moment.
    #[must_use]
    pub fn may_pass(&self) -> bool {
        let passing =
            [Reason::Sick, Reason::WithoutLease, Reason::WithoutAgent, Reason::NotHeard, Reason::Busy];
        self.is_unexamined() || passing.iter().any(|reason| self.0.contains_key(reason))
    }
}

impl ToText for WhyNot {
    fn to_text(&self) -> Text {
        let said: Vec<Text> = self.0.iter().map(|(reason, count)| reason.counted(count)).collect();
        if said.is_empty() {
            return placement::NO_NODES.text();
        }
        placement::NO_SUITABLE_NODE.with(&[&general::CLAUSES.join(&said)])
    }
}
