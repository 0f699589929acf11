//! Health checks of workloads, and their results.

pub(super) mod alert_only;
mod apply;
pub(super) mod state;
#[cfg(test)]
mod tests;
