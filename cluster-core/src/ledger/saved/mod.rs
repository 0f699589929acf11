//! Backups of the ledger itself, and their restore into an empty cluster.

mod backups;
mod content;
mod restore;
pub(super) mod state;
#[cfg(test)]
mod tests;
