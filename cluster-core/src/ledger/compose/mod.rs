//! Compose projects in the replicated state. From feature level 4 on.
//!
//! The project itself may have passwords anywhere, so it is a secret, and one of the workload's files. An update is a
//! reload of these files. The ledger knows only what hosts need beforehand, and what the services do.

mod apply;
pub(super) mod state;
pub(super) mod validate_spec;
