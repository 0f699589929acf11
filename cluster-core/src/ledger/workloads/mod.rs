//! Workloads: their specifications and versions, and operators' commands to them.

mod apply;
pub(super) mod bind_mount;
mod changes;
pub(super) mod container_options;
mod encoding;
pub(super) mod index;
pub(super) mod recovery_spec;
pub(super) mod spec;
pub(super) mod start_waits;
pub(super) mod state;
pub(super) mod storage;
#[cfg(test)]
mod tests;
pub(super) mod validate_runtime;
mod versions;
