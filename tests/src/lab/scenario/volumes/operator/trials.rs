//! Faults that only the health and the protection of a workload show, because no process exits.

use super::{
    super::HEALS,
    HOSTS, Step,
    claims::{self, NOTICED_WITHIN, Protection},
    desk::Desk,
    directory::file_text,
};
use crate::lab::{
    LabError, random,
    wait::{stays_true, wait_until},
};
use std::{fs, os::unix::fs::PermissionsExt as _, time::Duration};

pub const ALL: &[(&str, Step)] =
    &[("hang in a restart", hang_in_restart), ("remove the program on standbys", spoil_standbys)];

/// A standby checks itself within this time.
const EXAMINED_WITHIN: Duration = Duration::from_secs(25);
/// The service's program on the disk of each host.
const PROGRAM: &str = "interpreter";

/// Also ends the quarantine that earlier steps may have caused, which would hide a wrong claim.
fn prepare(desk: &mut Desk<'_>, interpreter: &str, further_keys: &str) -> Result<(), LabError> {
    for host in 0..HOSTS {
        let node = desk.lab.hosts[host].name.clone();
        desk.run(&["node", "undrain", &node])?;
    }
    desk.copies = HOSTS;
    let text = file_text(desk, interpreter, Some("")) + further_keys;
    let file = desk.write("app.toml", &text)?;
    desk.run(&["workload", "apply", &file, "--wait"])?;
    desk.await_service()?;
    await_protection(desk, HEALS, |found| found.state == "protected")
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

fn hang_in_restart(desk: &mut Desk<'_>) -> Result<(), LabError> {
    let hang = desk.lab.directory().join("hang");
    let check =
        format!("check = [{{ exec = [\"test\", \"!\", \"-e\", {hang:?}], start_period = \"10m\" }}]\n");
    prepare(desk, "python3", &check)?;
    desk.write("hang", "")?;
    let name = desk.name.clone();
    desk.run(&["workload", "restart", &name])?;
    stays_true("the start hangs", NOTICED_WITHIN + Duration::from_secs(10), || {
        desk.observe_health();
        Ok(())
    })?;
    fs::remove_file(hang).map_err(LabError::io("let the start continue"))
}

/// No standby has the program, then one has, and that one must take over.
fn spoil_standbys(desk: &mut Desk<'_>) -> Result<(), LabError> {
    (0..HOSTS).try_for_each(|host| install(desk, host))?;
    let program = desk.lab.disk().join(PROGRAM).display().to_string();
    prepare(desk, &program, "")?;
    let running = desk.service_host()?;
    let mut standbys: Vec<usize> = (0..HOSTS).filter(|host| *host != running).collect();
    random::shuffle(&mut standbys);
    desk.note("# the program is removed on the standbys");
    for host in &standbys {
        fs::remove_file(desk.lab.disk_of(*host).join(PROGRAM)).map_err(LabError::io("remove the program"))?;
    }
    await_protection(desk, EXAMINED_WITHIN, |found| found.state == "at_risk" && found.successors.is_empty())?;

    install(desk, standbys[0])?;
    let repaired = [desk.lab.hosts[standbys[0]].name.clone()];
    await_protection(desk, EXAMINED_WITHIN, |found| {
        found.state == "protected" && found.successors == repaired
    })?;
    claims::expect_failover(desk, running)?;
    install(desk, standbys[1])
}

fn install(desk: &mut Desk<'_>, host: usize) -> Result<(), LabError> {
    desk.note(&format!("# the program is installed on {}", desk.lab.hosts[host].name));
    let path = desk.lab.disk_of(host).join(PROGRAM);
    fs::write(&path, "#!/bin/sh\nexec python3 \"$@\"\n")
        .and_then(|()| fs::set_permissions(&path, fs::Permissions::from_mode(0o755)))
        .map_err(LabError::io("install the program"))
}
