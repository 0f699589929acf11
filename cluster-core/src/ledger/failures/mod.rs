//! Failure records and events.

mod apply;
pub(super) mod interruptions;
pub(super) mod state;
#[cfg(test)]
mod tests;
