//! The data of workloads: snapshots, and where the newest data of each instance is.

mod apply;
pub(super) mod backup_spec;
pub(super) mod directory;
#[cfg(test)]
mod links_tests;
mod orders;
pub(super) mod passwords;
#[cfg(test)]
mod passwords_tests;
pub(super) mod place;
mod retired;
mod snapshots;
pub(super) mod state;
