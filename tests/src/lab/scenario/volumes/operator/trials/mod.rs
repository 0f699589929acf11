//! Faults that only the health and the protection of a workload show, because no process exits.

pub mod directory;
pub mod project;

use super::{
    super::HEALS,
    HOSTS,
    claims::{self, Protection},
    desk::Desk,
};
use crate::lab::{LabError, random, wait::wait_until};
use std::time::Duration;

/// A standby checks itself within this time.
const EXAMINED_WITHIN: Duration = Duration::from_secs(25);

/// Whether a host has something that the service needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Need {
    Met,
    Unmet,
}

/// Also ends the quarantine that earlier steps may have caused, which would hide a wrong claim.
fn await_all_standbys(desk: &mut Desk<'_>) -> Result<(), LabError> {
    desk.await_service()?;
    for host in 0..HOSTS {
        let node = desk.lab.hosts[host].name.clone();
        desk.run(&["node", "undrain", &node])?;
    }
    await_protection(desk, HEALS, |found| found.state == "protected" && found.successors.len() == HOSTS - 1)
}

fn await_protection(
    desk: &Desk<'_>,
    within: Duration,
    is_expected: impl Fn(&Protection) -> bool,
) -> Result<(), LabError> {
    wait_until("the expected protection", within, || {
        let found = claims::protection(desk)?;
        if is_expected(&found) { Ok(()) } else { Err(format!("{found:?}")) }
    })
}

/// No standby meets a need of the service, then one does, and that one must take over.
fn spoil_standbys(
    desk: &mut Desk<'_>,
    mut change: impl FnMut(&mut Desk<'_>, usize, Need) -> Result<(), LabError>,
) -> Result<(), LabError> {
    let mut set = |desk: &mut Desk<'_>, host: usize, need| {
        desk.note(&format!("# the need on {}: {need:?}", desk.lab.hosts[host].name));
        change(desk, host, need)
    };
    await_all_standbys(desk)?;
    let running = desk.service_host()?;
    let mut standbys: Vec<usize> = (0..HOSTS).filter(|host| *host != running).collect();
    random::shuffle(&mut standbys);
    standbys.iter().try_for_each(|host| set(desk, *host, Need::Unmet))?;
    await_protection(desk, EXAMINED_WITHIN, |found| found.state == "at_risk" && found.successors.is_empty())?;

    set(desk, standbys[0], Need::Met)?;
    let repaired = [desk.lab.hosts[standbys[0]].name.clone()];
    await_protection(desk, EXAMINED_WITHIN, |found| {
        found.state == "protected" && found.successors == repaired
    })?;
    claims::expect_failover(desk, running)?;
    set(desk, standbys[1], Need::Met)
}
