//! Predicts what the cluster would do after a loss: the real decisions of [`Recovery`](super::Recovery) on a copy of
//! the ledger, in virtual time.
//!
//! `virtual_cluster` plays everything around these decisions: the log, the voters' promises, and the nodes that start
//! and stop instances. `servers` plays databases and volumes, and `snapshots` backups. `estimates` says how long their
//! steps take. Where instances go depends on the decisions alone; when they are back is an estimate.

mod blocked;
mod estimates;
mod primaries;
mod servers;
mod snapshots;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod tests_of_kinds;
mod virtual_cluster;

pub use blocked::{Blocked, Staying};
pub use estimates::Estimate;
pub use primaries::Takeover;

use super::{LiveView, circuit_breaker::CircuitBreaker};
use crate::{
    ids::NodeId,
    ledger::{Ledger, NodeState},
    time::WallTime,
    timing::Timing,
};
use std::collections::BTreeSet;
use virtual_cluster::VirtualCluster;

/// Steps of one scenario; more are refused.
pub const STEPS_MAX: usize = 1_000;
/// The latest step of a scenario, in milliseconds after its beginning; later ones are refused.
pub const AFTER_MAX_MS: u64 = 30 * 60 * 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// The host and everything on it fall silent.
    Lost,
    /// An operator drains the node.
    Drained,
    /// The node returns after a loss, or its drain is lifted.
    Back,
}

/// One line of a scenario.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Step {
    /// Milliseconds after the beginning.
    pub after_ms: u64,
    pub node: NodeId,
    pub fault: Fault,
}

/// The cluster before the first step.
#[derive(Clone, Debug)]
pub struct Situation {
    /// A copy, as [`copy`] makes it.
    pub ledger: Ledger,
    pub live: LiveView,
    pub voters: BTreeSet<NodeId>,
    pub timing: Timing,
    pub now: WallTime,
}

/// An instance that doesn't serve for a while. All times are milliseconds after the beginning of the scenario.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Interruption {
    pub workload: String,
    pub index: u32,
    pub from: NodeId,
    /// It was stopped on order, not lost.
    pub planned: bool,
    pub lost_at: u64,
    /// When its node was declared dead.
    pub declared_at: Option<u64>,
    /// The node that runs it next, and when it was chosen.
    pub placed: Option<(NodeId, u64)>,
    /// When it serves again.
    pub serves_at: Option<u64>,
    /// Why it doesn't serve at the end of the scenario.
    pub blocked: Option<Blocked>,
    /// What it still waited for when an ordinary failover would have been over.
    pub delayed_by: Option<Blocked>,
    /// It starts from a snapshot that lacks the writes of this many milliseconds.
    pub lost_writes_ms: Option<u64>,
}

impl Interruption {
    /// How long it is away. `None` if it is away at the end.
    #[must_use]
    pub fn away_ms(&self) -> Option<u64> {
        self.serves_at.map(|at| at.saturating_sub(self.lost_at))
    }
}

/// The result of a scenario.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Forecast {
    pub voters: usize,
    /// The fewest voters that were left at any time.
    pub voters_left: usize,
    /// The circuit breaker, if it was engaged at any time.
    pub circuit_breaker: Option<CircuitBreaker>,
    /// In the order in which the instances serve again, and then those that don't.
    pub interruptions: Vec<Interruption>,
    pub takeovers: Vec<Takeover>,
    pub staying: Vec<Staying>,
    /// From the last sign of life of a lost node until it is declared dead.
    pub detection: Estimate,
    /// How long a lost node's lease lasts at most.
    pub lease_ms: u64,
    /// How long each interrupted instance takes from its placement until it serves, by workload.
    pub starts: Vec<(String, Estimate)>,
    /// False if the scenario took too many steps to be played to its end.
    pub complete: bool,
}

impl Forecast {
    /// Whether a majority of the voters was left at all times.
    #[must_use]
    pub const fn keeps_majority(&self) -> bool {
        2 * self.voters_left > self.voters
    }

    /// Instances that should run, and that no other node takes over, or only after a long wait.
    pub fn outages(&self) -> impl Iterator<Item = &Interruption> {
        self.interruptions
            .iter()
            .filter(|one| one.blocked.iter().chain(&one.delayed_by).any(Blocked::is_outage))
    }
}

/// Copies the ledger without its alerts and its history, on which no placement depends.
#[must_use]
pub fn copy(ledger: &Ledger) -> Ledger {
    let failures = ledger.unended_failures().map(|(id, failure)| (id, failure.clone())).collect();
    let known: BTreeSet<_> = ledger.unended_failures().map(|(id, _)| id).collect();
    let mut copy = Ledger {
        failures,
        alerts: Default::default(),
        alerting: Default::default(),
        messages: Default::default(),
        events: Default::default(),
        requests: Default::default(),
        request_memory: Default::default(),
        ..ledger.clone()
    };
    for failure in copy.failures.values_mut() {
        failure.caused_by = failure.caused_by.filter(|cause| known.contains(cause));
    }
    copy
}

/// The median time from the last sign of life of recently lost nodes until they were declared dead; without such
/// losses, what the timing profile gives. Call it with the whole ledger: [`copy`] leaves out failures that have ended.
#[must_use]
pub fn detection(ledger: &Ledger, timing: &Timing) -> Estimate {
    estimates::detection(ledger, timing)
}

/// Plays the steps, and what follows from them.
#[must_use]
pub fn forecast(situation: Situation, detection: Estimate, steps: &[Step]) -> Forecast {
    VirtualCluster::new(situation, detection, steps).run()
}

/// Nodes that a scenario can be about.
pub fn candidates(ledger: &Ledger) -> impl Iterator<Item = (NodeId, &str, &str)> {
    let listed = ledger.nodes.iter().filter(|(_, node)| node.state != NodeState::Left);
    listed.map(|(id, node)| (*id, node.profile.name.as_str(), node.profile.zone.as_str()))
}
