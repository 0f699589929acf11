//! Nodes that join, drain, leave or are unhealthy. Deaths are in `leases`.

pub(super) mod agent_process;
mod apply;
pub(super) mod examination;
mod health;
#[cfg(test)]
mod health_tests;
pub(super) mod outdated;
#[cfg(test)]
mod planned_tests;
#[cfg(test)]
mod tests;
