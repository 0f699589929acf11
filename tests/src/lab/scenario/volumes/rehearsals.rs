//! Rehearsals of a process with a volume: they find a fault, and leave no trace.

use super::{HEALS, NAME, Roles, await_whole};
use crate::lab::{
    Lab, LabError, command, process,
    report::{Report, Run},
    scenario::{SETTLES, in_empty_lab, of},
    wait::wait_until,
};
use std::{fs, os::unix::net::UnixListener, process::Stdio};

const SCRIPT: &str = "rehearsed.py";

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    in_empty_lab(of(3).on_disk(), |lab| {
        lab.give_disks()?;
        lab.found()?;
        let _listener = UnixListener::bind(lab.directory().join("socket")).map_err(LabError::io("listen"))?;
        let roles = start_service(lab)?;
        for _ in 0..count {
            report.add(finds_a_fault(lab, roles)?);
            report.add(ends_with_its_agent(lab, roles)?);
            report.add(is_isolated(lab, roles)?);
        }
        Ok(())
    })
}

fn start_service(lab: &Lab) -> Result<Roles, LabError> {
    let (script, data) = (lab.write(SCRIPT, include_str!("rehearsed.py"))?, lab.disk().join(NAME));
    let (outside, agent) = (lab.directory(), lab.hosts[0].address.to_string());
    let text = format!(
        "[workload.{NAME}]\nexec.command = [\"/usr/bin/python3\", {script:?}, {data:?}, {outside:?}, {agent:?}]\n\
         data = {{ path = {data:?}, copies = 3, size = \"64MiB\", from = {:?} }}\n",
        lab.hosts[0].name
    );
    fs::create_dir(lab.disk_of(0).join(NAME)).map_err(LabError::io("create the data directory"))?;
    lab.apply(0, "store.toml", &text)?;
    let roles = await_whole(lab, 3)?;
    wait_until("the service to start", HEALS, || starts(lab).map_err(|error| error.to_string()))?;
    for standby in [roles.confirming, roles.third()] {
        fs::write(lab.disk_of(standby).join("standby"), "").map_err(LabError::io("mark a standby"))?;
    }
    Ok(roles)
}

/// How often the service has written to the real file outside its data.
fn starts(lab: &Lab) -> Result<usize, LabError> {
    let text =
        fs::read_to_string(lab.directory().join("starts")).map_err(LabError::io("count the starts"))?;
    Ok(text.lines().count())
}

/// Rehearses on the copy that doesn't confirm at first.
fn expect_result(lab: &Lab, roles: Roles, parts: &[&str]) -> Result<(), LabError> {
    let said =
        lab.cli(roles.primary, &["workload", "rehearse", NAME, "--on", &lab.hosts[roles.third()].name])?;
    if parts.iter().all(|part| said.stdout.contains(part)) {
        return Ok(());
    }
    Err(LabError::Failed(format!("the result lacks {parts:?}: {}{}", said.stdout, said.stderr)))
}

fn await_alert(lab: &Lab, fires: bool) -> Result<(), LabError> {
    wait_until("RehearsalFailed to change", SETTLES, || {
        let listed = lab.cli(0, &["alert", "list"]).map_err(|error| error.to_string())?.stdout;
        let is_listed =
            listed.lines().any(|line| line.starts_with("RehearsalFailed") && line.contains(" firing "));
        if is_listed == fires { Ok(()) } else { Err(listed) }
    })
}

fn await_agent(lab: &Lab, roles: Roles, state: &str) -> Result<(), LabError> {
    let name = &lab.hosts[roles.third()].name;
    let what = format!("the agent of {name} to be {state}");
    lab.until(roles.primary, &what, SETTLES, |status| {
        status.node(name).is_some_and(|node| node.agent == state)
    })
    .map(drop)
}

fn finds_a_fault(lab: &Lab, roles: Roles) -> Result<Run, LabError> {
    let broken = lab.disk_of(roles.third()).join("broken");
    fs::write(&broken, "").map_err(LabError::io("plant a fault"))?;
    expect_result(lab, roles, &["failed: ", "unknown option 'sise'"])?;
    await_alert(lab, true)?;
    fs::remove_file(&broken).map_err(LabError::io("remove the fault"))?;
    Ok(Run::new("a standby has a fault"))
}

fn ends_with_its_agent(lab: &mut Lab, roles: Roles) -> Result<Run, LabError> {
    let script = lab.directory().join(SCRIPT);
    let await_copies = |count: usize| {
        wait_until("the number of the service's processes", SETTLES, || {
            let found = process::naming(&script);
            if found.len() == count { Ok(()) } else { Err(format!("{found:?}")) }
        })
    };
    let arguments = ["workload", "rehearse", NAME, "--on", &lab.hosts[roles.third()].name];
    let mut command = lab.client_command(roles.primary, &arguments)?;
    let mut client = command.stdout(Stdio::null()).spawn().map_err(LabError::io("start a rehearsal"))?;
    let began = await_copies(2);
    command::end(&mut client);
    began?;

    lab.hosts[roles.third()].kill();
    await_copies(1)?;
    let namespace = lab.net().namespace(roles.third());
    wait_until("the rehearsal's processes to exit", SETTLES, || {
        let left = ["rehearsal", "volume-view"].map(|command| process::running(&namespace, command)).concat();
        if left.is_empty() { Ok(()) } else { Err(format!("{left:?}")) }
    })?;
    await_agent(lab, roles, "gone")?;
    lab.start(roles.third())?;
    await_agent(lab, roles, "up")?;
    await_whole(lab, 3)?;
    Ok(Run::new("the agent is killed during a rehearsal"))
}

fn is_isolated(lab: &Lab, roles: Roles) -> Result<Run, LabError> {
    let mut run = Run::new("the service tries to reach the outside");
    expect_result(lab, roles, &["passed: "])?;
    await_alert(lab, false)?;
    let starts = starts(lab)?;
    run.check(starts == 1, || format!("the host's file has {starts} starts"));
    let verified = lab.cli(roles.primary, &["data", "verify", NAME])?;
    run.check(verified.code == Some(0), || verified.stdout.clone() + &verified.stderr);
    Ok(run)
}
