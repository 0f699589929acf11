//! Channels that open incidents at an on-call service.

pub mod jsm;
pub mod opsgenie;
pub mod pagerduty;
#[cfg(test)]
mod tests;
pub mod victorops;
