//! A database server without I/O, for the simulator and the model: the real role, with an imitation of PostgreSQL.
//!
//! `primary` mirrors the engine's proof that a standby confirms. A change to that proof needs the same change here.
//!
//! Not modelled: `lose = "seconds"`, accepted losses, restores, adoption, stalled disks, and positions that are only a
//! lower bound.

mod data;
mod engine;
mod primary;
mod promises;
mod server;

pub use data::Disks;
pub use engine::{Reporting, Surroundings};
pub use promises::{Commits, one_primary};
pub use server::Server;

use crate::sim::genesis;
use cluster_core::ledger::{DATABASE_PORT, DatabaseSpec, Kind, Storage, WorkloadSpec};

/// The name of the workload.
pub const NAME: &str = "db";

pub fn workload(servers: u32, strict: bool) -> WorkloadSpec {
    let database =
        DatabaseSpec { version: 15, strict, path: "/srv/db".to_owned(), ..DatabaseSpec::default() };
    let mut spec = genesis::workload(NAME, Kind::Replicas, servers);
    spec.storage = Storage::of_postgresql(database);
    spec.exec.command.clear();
    spec.ports.insert(DATABASE_PORT.to_owned(), 5432);
    spec
}
