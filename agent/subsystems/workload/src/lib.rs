//! The agent's side of workloads: `supervisor` starts a guard for each instance and follows it, and `health_checks`
//! asks the services whether they serve.
//!
//! `cluster_core::instance` decides what runs.

pub mod abilities;
pub mod addresses;
mod archive_access;
pub mod backups;
mod child;
pub mod data;
pub mod databases;
pub mod debian_clusters;
pub mod deleted_logs;
pub mod drivers;
pub mod exec_check;
pub mod exported;
pub mod files;
pub mod health_checks;
pub mod host_shutdown;
pub mod known_messages;
pub mod last_words;
pub mod preparations;
mod probe;
pub mod readiness;
pub mod supervisor;
pub mod timer_runs;
pub mod units;
pub mod unsaved_data;
mod weaknesses;
