//! Runs a unit of systemd that is installed on the hosts, on one host at a time.
//!
//! The guard's child is a client process, `holdfast systemd-client`. It has systemd start the unit, and lives as long
//! as the unit does. systemd itself starts the unit only while the lease holds: a drop-in makes it ask `holdfast
//! unit-may-start`. The unit's processes aren't children of the guard, so the guard kills their control group
//! (`cgroup`) when the lease ends. For a timer, all this applies to the service that it starts (`timer`).

mod client;
mod control_group;
mod definition;
mod disable;
mod drop_in;
mod follow;
mod journal;
mod journal_export;
mod manager;
mod mounts;
mod outcome;
mod package_manager;
mod permission;
mod preload;
mod refusal;
mod reload;
mod report;
mod requirements;
mod sandbox;
mod settings;
mod shutdown;
mod slices;
mod stop;
mod timer;
mod triggers;
mod unit_name;

pub use client::{run, runs_unpermitted, stop_unpermitted, waits_for};
pub use control_group::cgroup;
pub use definition::{Definition, definition, unit_paths};
pub use disable::{Disabled, disable, disabled, enable_again};
pub use drop_in::{release, take_over, taken_over};
pub use manager::{SystemdError, active_units, available};
pub use permission::{Permission, is_start_permitted, may_start};
pub use refusal::Bypass;
pub use reload::{first_read_at_start, reload};
pub use settings::{ENVIRONMENT, Settings};
pub use shutdown::{stop_agent_first, stop_for_shutdown};
pub use slices::stop_unused_slices;
pub use timer::{LastRun, last_run};
pub use triggers::suspend_triggers;
pub use unit_name::UnitNameError;

/// The arguments of `holdfast` that run `run`, `may_start` and `stop_for_shutdown`.
pub const CLIENT_COMMAND: &str = "systemd-client";
pub const MAY_START_COMMAND: &str = "unit-may-start";
pub const SHUTDOWN_COMMAND: &str = "stop-for-shutdown";
