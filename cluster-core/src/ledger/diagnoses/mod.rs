//! The causes of failures.

mod apply;
pub(super) mod state;
