//! How clients reach a workload: its addresses, its ports, and the instances that serve.

pub(super) mod apply;
pub(super) mod arrivals;
#[cfg(test)]
mod arrivals_tests;
pub(super) mod cloud;
pub(super) mod ports;
pub(super) mod serving;
pub(super) mod state;
#[cfg(test)]
mod tests;
