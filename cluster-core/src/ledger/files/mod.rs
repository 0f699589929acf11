//! Files that belong to the version of a workload, and reloads of its instances.

mod access;
pub(super) mod placeholders;
mod reloads;
pub(super) mod state;
pub(super) mod validate_spec;
