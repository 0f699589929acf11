//! The checkers: one file for each promise. They can read all state, and change nothing.

mod acknowledged;
mod at_most_once;
mod confirmed;
mod database_recovers;
mod group;
mod honest_health;
mod it_ends;
mod quorum;

pub use acknowledged::Acknowledged;
pub use at_most_once::AtMostOnce;
pub use confirmed::Confirmed;
pub use database_recovers::database_recovers;
pub use group::{follower_starts_with_its_group, group_is_together};
pub use honest_health::{HonestHealth, NOTICED_WITHIN, looks_healthy};
pub use it_ends::{has_wanted_voters, it_ends, nothing_is_left};
pub use quorum::committed_by_quorum;

/// A broken promise.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{promise}: {what}")]
pub struct Violation {
    pub promise: &'static str,
    pub what: String,
}
