//! Health checks of workloads, and their results.

mod apply;
pub(super) mod state;
#[cfg(test)]
mod tests;
