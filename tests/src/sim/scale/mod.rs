//! The large-scale simulator: membership and leadership with up to 10,000 nodes, in a network whose streams behave like
//! TCP.
//!
//! Real: the membership state machine of every node, and the leadership of every voter (`leadership`); in runs with
//! alerting also the ledger (`leader_ledger`). Simulated: the network (`net`, `tcp`, `streams`), hosts and processes
//! (`node`, `process`), Raft (`raft_model`), providers (`provider`). The seed determines everything. `faults` has the plan
//! of faults, and `check` one checker for each promise. Not here: leases, the processes of workloads and the log of
//! Raft, which the five-node simulator in the parent module has; sockets, real time and load, which the lab has.

pub mod alerts;
pub mod calibrate;
mod carry;
mod check;
pub mod command;
mod faults;
mod first_entries;
mod leader_ledger;
mod leadership;
mod net;
mod node;
mod options;
mod process;
mod provider;
pub mod put_back;
mod queue;
mod raft_model;
pub mod scenario;
mod sizes;
mod streams;
mod tcp;
#[cfg(feature = "comparisons")]
pub mod versus;
mod world;

pub use faults::{Fault, Plan};
pub use options::{Break, Counts, Crash, Declared, Options, Outage, Outcome};
pub use provider::Got;
pub use world::run;
