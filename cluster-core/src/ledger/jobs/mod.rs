//! Runs of `once` and `cron` workloads.

mod apply;
pub(super) mod state;
