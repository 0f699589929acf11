//! Instances: their slots, their placement on nodes, and what the nodes report about them.

pub(super) mod apply;
mod keep;
mod placement;
mod prepare;
pub(super) mod report;
mod slots;
#[cfg(test)]
mod tests;
