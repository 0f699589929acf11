//! Agents, keepers and guards that are killed, frozen or upgraded while their host runs.

pub(super) mod agent;
pub(super) mod frozen;
pub(super) mod keeper;
pub(super) mod restart;
pub(super) mod stopped;
pub(super) mod unproven;
pub(super) mod upgrade;
pub mod upgrade_data;
pub(super) mod upgrade_stopped;
