//! From firing alerts to sent messages: suppression, grouping, rate limits and retries.

pub(super) mod channels;
pub(crate) mod delivery_state;
mod groups;
mod incidents;
pub(super) mod keep;
pub mod outbox;
pub(super) mod pipeline;
mod rate_limit;
mod suppression;
pub(super) mod watchdog;
