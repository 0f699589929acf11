//! Changes of the voters, and disaster recovery after the loss of their majority.

mod apply;
pub(super) mod disaster_recovery;
#[cfg(test)]
mod disaster_recovery_tests;
