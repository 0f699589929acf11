//! Services, jobs and containers, with their data and addresses.

pub(super) mod compose;
pub(super) mod compose_group;
pub(super) mod containers;
pub(super) mod data;
pub(super) mod hung;
pub(super) mod jobs;
pub(super) mod orders;
pub(super) mod rungs;
pub(super) mod service_address;
pub(super) mod shop;
pub(super) mod site;
pub(super) mod stores;
pub(super) mod update;
