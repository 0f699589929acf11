//! What all services do with a request: forward a change to the leader, confirm a read, and split a list into pages.

pub(super) mod action;
#[cfg(test)]
mod action_tests;
pub(super) mod call;
mod certificates;
pub(super) mod change;
mod founding;
pub(super) mod leader;
pub(super) mod page;
pub(super) mod read;
mod warnings;
