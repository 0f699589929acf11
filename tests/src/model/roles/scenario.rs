//! The clusters and the sequences of faults that are checked.

use super::{
    Mistake, RoleModel,
    faults::Fault::{self, ConnectionLost, Crash, DeclaredDead, LateMessage, OtherDisk, Switch},
};
use crate::model::search::search;
use cluster_core::ids::NodeId;

/// The nodes, by their roles at the start.
const PRIMARY: NodeId = NodeId(1);
const CONFIRMING: NodeId = NodeId(2);
const THIRD: NodeId = NodeId(3);

#[derive(Clone, Copy, Debug)]
pub struct Scenario {
    pub name: &'static str,
    pub(super) servers: u32,
    pub(super) strict: bool,
    pub(super) writes: u8,
    pub(super) faults: &'static [Fault],
}

const PAIR: Scenario = Scenario { name: "", servers: 2, strict: false, writes: 1, faults: &[] };

/// Quick enough for a build without optimisation.
pub const SMALL: [Scenario; 3] = [
    Scenario { name: "the primary is partitioned", faults: &[DeclaredDead(PRIMARY)], ..PAIR },
    Scenario {
        name: "the primary crashes during a switch",
        faults: &[Switch(CONFIRMING), Crash(PRIMARY)],
        ..PAIR
    },
    Scenario {
        name: "the standby's disk vanishes, and returns after a power failure",
        faults: &[OtherDisk(CONFIRMING), OtherDisk(CONFIRMING), Crash(PRIMARY)],
        ..PAIR
    },
];

pub const LARGE: [Scenario; 8] = [
    Scenario {
        name: "the primary's disk vanishes and returns",
        faults: &[OtherDisk(PRIMARY), OtherDisk(PRIMARY), Crash(CONFIRMING)],
        ..PAIR
    },
    Scenario {
        name: "a strict database loses a disk and its primary",
        faults: &[OtherDisk(CONFIRMING), DeclaredDead(PRIMARY), OtherDisk(CONFIRMING)],
        strict: true,
        ..PAIR
    },
    Scenario {
        name: "replication breaks before a partition",
        faults: &[ConnectionLost(CONFIRMING), LateMessage, DeclaredDead(PRIMARY)],
        writes: 2,
        ..PAIR
    },
    Scenario {
        name: "two failovers follow each other",
        faults: &[DeclaredDead(PRIMARY), DeclaredDead(CONFIRMING)],
        ..PAIR
    },
    Scenario {
        name: "a message is late while a disk returns",
        faults: &[OtherDisk(CONFIRMING), LateMessage, OtherDisk(CONFIRMING), Crash(PRIMARY)],
        ..PAIR
    },
    Scenario {
        name: "another standby begins to confirm",
        faults: &[ConnectionLost(CONFIRMING), DeclaredDead(PRIMARY)],
        servers: 3,
        ..PAIR
    },
    Scenario { name: "a switch goes to the third server", faults: &[Switch(THIRD)], servers: 3, ..PAIR },
    Scenario {
        name: "one of three disks vanishes and returns",
        faults: &[OtherDisk(CONFIRMING), OtherDisk(CONFIRMING), Crash(PRIMARY)],
        servers: 3,
        ..PAIR
    },
];

#[derive(Clone, Debug)]
pub struct Checked {
    pub states: usize,
    /// The states in which another server than the first primary accepts writes.
    pub failed_over: usize,
    /// The steps to the first broken promise, and that promise.
    pub fault: Option<Vec<String>>,
}

impl Scenario {
    #[must_use]
    pub fn check(self, mistake: Option<Mistake>) -> Checked {
        let mut failed_over = 0;
        let found = search(&RoleModel::new(self, mistake), |state| {
            let is_new_primary = |node| node != PRIMARY && state.host(node).server.primary().is_some();
            failed_over += usize::from(state.nodes().any(is_new_primary));
        });
        let fault = found
            .fault
            .map(|trace| trace.steps.iter().map(|(step, _)| step.to_string()).chain([trace.fault]).collect());
        Checked { states: found.states, failed_over, fault }
    }
}
