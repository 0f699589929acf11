//! Finds the newest data of a service among the images and directories on all hosts
//! (`docs/internals/adr/0026-lineage.md`).
//!
//! `brief` tells a host what to look for. `question` collects what the ledger and the hosts know, and `decide` is the
//! one function that concludes from it. `obstacles` tells people why a volume doesn't start, and `listing` is behind
//! `holdfast data list`. `abandoned` checks workload files.

pub mod abandoned;
mod brief;
mod decide;
pub mod listing;
mod obstacles;
mod question;
#[cfg(test)]
mod tests;

pub use brief::{Brief, Novelty, Search};
pub use decide::{Candidate, Decision, Doubt, Wait};
pub use question::{Host, Presence, Question, known_lineages};
