//! Hosts that lose power, or have a failing disk or too little CPU time.

pub(super) mod disk;
pub(super) mod fencing;
pub(super) mod lost_host;
pub(super) mod pair;
pub(super) mod power_cut;
pub(super) mod sick;
pub(super) mod starved;
