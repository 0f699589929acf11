//! Alerts, the alerting configuration, silences, and the queue of messages.

mod apply;
pub(super) mod config;
mod messages;
#[cfg(test)]
mod messages_tests;
pub(super) mod posted;
#[cfg(test)]
mod posted_tests;
mod recipients;
mod silences;
#[cfg(test)]
mod silences_tests;
pub(super) mod state;
mod supersede;
#[cfg(test)]
pub(super) mod tests;
pub(super) mod validate_config;
