//! What an operator does with any kind of workload.

use super::{HOSTS, Step, claims, desk::Desk};
use crate::lab::{LabError, random};
use std::{thread::sleep, time::Duration};

pub const COMMON: &[(&str, Step)] =
    &[("roll back", roll_back), ("migrate", migrate), ("drain", drain), ("lose its host", lose_host)];

pub fn any_host() -> usize {
    random::in_range(0..HOSTS)
}

pub fn sometimes() -> bool {
    random::in_range(0..3) == 0
}

/// Sometimes a host fails while the last command is carried out.
pub fn interrupt(desk: &mut Desk<'_>) -> Result<(), LabError> {
    if !sometimes() {
        return Ok(());
    }
    sleep(Duration::from_millis(random::in_range(0..1_000)));
    desk.lose(any_host())
}

/// It is refused if there is no earlier version.
fn roll_back(desk: &mut Desk<'_>) -> Result<(), LabError> {
    let name = desk.name.clone();
    desk.attempt(&["workload", "rollback", &name])?;
    interrupt(desk)
}

/// It is refused for a service that must stay with its directory.
fn migrate(desk: &mut Desk<'_>) -> Result<(), LabError> {
    let name = desk.name.clone();
    desk.attempt(&["workload", "migrate", &name, "--no-wait"])?;
    interrupt(desk)
}

fn drain(desk: &mut Desk<'_>) -> Result<(), LabError> {
    let node = desk.lab.hosts[desk.service_host()?].name.clone();
    if sometimes() {
        desk.abort(&["node", "drain", &node])?;
    }
    let is_drained = desk.attempt(&["node", "drain", &node])?.code == Some(0);
    if !is_drained && desk.has_volume()? {
        return Err(LabError::Failed("a service with a volume hasn't left its host".to_owned()));
    }
    desk.run(&["node", "undrain", &node])
}

fn lose_host(desk: &mut Desk<'_>) -> Result<(), LabError> {
    let host = desk.service_host()?;
    if claims::protection(desk).map_err(LabError::Failed)?.state == "protected" {
        return claims::expect_failover(desk, host);
    }
    desk.lose(host)?;
    sleep(Duration::from_secs(4));
    Ok(())
}
