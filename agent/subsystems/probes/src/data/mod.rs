//! Examines the data directories of workloads.

pub mod links;
pub mod migrations;
