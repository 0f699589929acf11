//! Replicated data directories. The ledger derives a second workload from each service with `data.copies`. Its replicas
//! are the volume's servers, and have the roles of a database.

mod apply;
mod copies;
pub(super) mod encoding;
mod history;
pub(super) mod inventory;
pub(super) mod roles;
pub(super) mod state;
pub(super) mod validate_spec;
