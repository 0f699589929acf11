//! Compares what the cluster claims with what the service's client sees.

use super::{super::HEALS, desk::Desk};
use crate::lab::{LabError, state::Status};
use serde::Deserialize;
use std::{
    cell::Cell,
    time::{Duration, Instant},
};

/// The cluster must not be healthy for this long while no row is confirmed.
pub const NOTICED_WITHIN: Duration = Duration::from_secs(60);

#[derive(Default)]
pub struct HealthWatch {
    confirmed_bytes: Cell<u64>,
    /// Since when the cluster has been healthy without a new row.
    unnoticed_since: Cell<Option<Instant>>,
    longest: Cell<Duration>,
}

impl HealthWatch {
    pub fn observe(&self, is_healthy: bool, confirmed_bytes: u64) {
        let has_answered = self.confirmed_bytes.replace(confirmed_bytes) != confirmed_bytes;
        let since = self.unnoticed_since.take().unwrap_or_else(Instant::now);
        if is_healthy && !has_answered {
            self.unnoticed_since.set(Some(since));
            self.longest.set(self.longest.get().max(since.elapsed()));
        }
    }

    pub fn verdict(&self) -> Result<(), LabError> {
        let longest = self.longest.get();
        if longest < NOTICED_WITHIN {
            return Ok(());
        }
        Err(LabError::Failed(format!("the cluster was healthy for {longest:.0?} without a confirmed row")))
    }
}

#[derive(Deserialize)]
struct Shown {
    protection: Protection,
}

#[derive(Debug, Deserialize)]
pub struct Protection {
    pub state: String,
    pub successors: Vec<String>,
}

pub fn protection(desk: &Desk<'_>) -> Result<Protection, String> {
    desk.lab.workload(desk.asked(), &desk.name).map(|shown: Shown| shown.protection)
}

/// Expects further rows from another host while this one is lost. The service itself reports missing rows.
pub fn expect_failover(desk: &mut Desk<'_>, host: usize) -> Result<(), LabError> {
    desk.lose(host)?;
    let lost = &desk.lab.hosts[host].name;
    let has_moved = |status: &Status| {
        status.running(&desk.name).is_some_and(|instance| instance.node.as_ref() != Some(lost))
    };
    desk.lab.until(desk.asked(), "the protected service to fail over", HEALS, has_moved)?;
    desk.await_rows()
}
