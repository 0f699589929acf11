//! Instances that have no slot but may still run, such as those on an unreachable node.

mod apply;
pub(super) mod state;
