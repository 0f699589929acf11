//! Stresses the protocol of `cluster_core::volume` alone, with orders and faults at a rate that no real cluster reaches.
//!
//! Each step lets one disk, connection, server or the ledger act. After the steps with faults, all copies must become
//! equal. The kernel, the leases and Raft aren't simulated: a former primary may write for as long as it likes.

pub(super) mod checker;
mod command;
pub(super) mod disk;
mod faults;
mod mistakes;
pub(super) mod network;
mod roles;
pub(super) mod side;
#[cfg(test)]
mod tests;
mod world;

pub use checker::Violation;
pub use command::command;
pub use mistakes::{MISTAKES, Mistake};

use cluster_core::volume::{Layout, Settings};
use core::time::Duration;
use world::World;

const HOSTS: usize = 3;
/// The last region and the last chunk of each region are short. Pieces cross the borders of regions.
pub(super) const LAYOUT: Layout = Layout { block_bytes: 8, chunk_blocks: 3, region_blocks: 4, blocks: 11 };
pub(super) const SETTINGS: Settings = Settings {
    layout: LAYOUT,
    quiet_after: Duration::from_millis(150),
    backlog_max: 12,
    buffered_max: 4,
    piece_blocks: 3,
    first_undo_id: 1,
};

/// A step takes one millisecond.
const STEPS_WITH_FAULTS: u64 = 20_000;
const STEPS_TO_RECOVER_MAX: u64 = 30_000;

pub(super) type Data = Vec<u8>;

#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    pub mistake: Option<Mistake>,
    pub trace: bool,
}

/// What runs have exercised.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub flushes: u64,
    pub promotions: u64,
    pub accepted_losses: u64,
    pub marked_catch_ups: u64,
    pub unmarked_catch_ups: u64,
    pub power_failures: u64,
    pub restored_disks: u64,
    pub io_errors: u64,
    pub views: u64,
    pub undo_logs: u64,
    pub rollbacks: u64,
    pub abandoned_side_files: u64,
}

/// Runs one seed, and adds to `counts`.
pub fn run(seed: u64, options: Options, counts: &mut Counts) -> Result<(), Violation> {
    let mut world = World::new(seed, options, counts);
    for _ in 0..STEPS_WITH_FAULTS {
        world.maybe_inject_fault()?;
        world.step()?;
    }
    world.is_calm = true;
    for _ in 0..STEPS_TO_RECOVER_MAX {
        world.step()?;
        if world.has_recovered() {
            return Ok(());
        }
    }
    Err(Violation::NoRecovery)
}
