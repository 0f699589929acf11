//! `holdfast agent`: its start, and the steps of a package upgrade.

pub(super) mod start;
pub(super) mod upgrade;
