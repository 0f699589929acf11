//! Drills: hosts fall silent, or are drained, for a limited time, so that detection, leases and moves are the real
//! ones.
//!
//! - `start` checks a drill, registers it and begins it. `report` says what has happened since.
//! - `register` is what a voter knows of the drill that is under way. A drill lasts only while a majority of the voters
//!   confirms it (`confirmation`). So it ends when it is undone, and when the cluster is about to lose its majority.
//! - `silence` makes the sockets of this agent deaf, and `freezer` is the process that stops the agent and its keeper,
//!   and lets them continue. `peer_calls::fault` in `holdfast` is the agent's side of both.

mod confirmation;
pub mod freezer;
mod register;
mod report;
pub mod silence;
pub mod start;

pub use confirmation::Confirmation;
pub use register::Register;
pub use report::report;

use cluster_core::{
    ids::{LogId, NodeId},
    recovery::what_if::{Fault, Interruption},
    time::WallTime,
};
use std::{
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

/// How long a drill lasts unless the operator says otherwise.
pub const USUAL_DURATION: Duration = Duration::from_secs(2 * 60);

/// What happens to one node in a drill. Times count from the beginning of the drill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeFault {
    pub node: NodeId,
    /// `Lost` or `Drained`.
    pub fault: Fault,
    pub begins: Duration,
    pub ends: Duration,
}

/// A drill that this agent has begun.
#[derive(Clone, Debug)]
pub struct Begun {
    pub id: u64,
    pub started_at: WallTime,
    pub ends_at: WallTime,
    /// The newest entry of the ledger at the beginning.
    pub after: LogId,
    pub faults: Vec<NodeFault>,
    pub predicted: Vec<Interruption>,
}

/// What this agent knows of drills: as a voter, and as the agent that began one.
#[derive(Default)]
pub struct Drills {
    register: Mutex<Register>,
    /// The newest one.
    begun: Mutex<Option<Arc<Begun>>>,
}

impl Drills {
    pub fn register(&self) -> MutexGuard<'_, Register> {
        self.register.lock().expect("no holder of the register panics")
    }

    fn begun(&self) -> MutexGuard<'_, Option<Arc<Begun>>> {
        self.begun.lock().expect("no holder of the drill panics")
    }

    /// The drill with this id, if this agent began it and no other one since.
    pub fn find(&self, id: u64) -> Option<Arc<Begun>> {
        self.begun().clone().filter(|begun| begun.id == id)
    }
}
