//! The processes that outlive the agent, and what they exchange with it.
//!
//! - A guard is the parent of one workload instance. It kills the instance when the lease ends.
//! - The keeper renews the node's lease, writes the deadline page that guards read, and answers probes of other nodes.
//! - The address holder sets, renews and announces the addresses of workloads.
//!
//! So a crash, freeze or upgrade of the agent doesn't affect the workloads. All are small: this crate uses neither
//! tokio nor gRPC. `cluster_core::lease` decides how long a lease lasts, and `holdfast_workload` and
//! `holdfast_keeper_client` are the agent's side.

pub mod address;
pub mod cgroup;
pub mod client_files;
pub mod disk_process;
pub mod guard;
pub mod host;
pub mod keeper;
pub mod logs;
pub mod memory;
mod migrate;
pub mod outside;
pub mod page;
pub mod program;
pub mod role_lease;
pub mod sandbox;
pub mod spec;
pub mod state;
pub mod sys;
