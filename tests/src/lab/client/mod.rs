//! The lab as a client of its agents.

mod command_line;
mod polls;

pub(super) use polls::Connections;
