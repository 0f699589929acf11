//! A cluster of a release that can't run beside this build is upgraded with all hosts stopped. Before that, an operator
//! tries it on single hosts of the running cluster, and is refused without harm.

use super::{
    agent::check_unchanged,
    upgrade::{alive, check_upgraded, older_build, start_older, write},
};
use crate::lab::{
    Lab, LabError, process,
    report::{Report, Run},
    scenario::{SETTLES, THREE_OF_FIVE, in_empty_lab},
    wait::wait_until,
};
use std::{collections::BTreeSet, fs, path::Path};

const OLDER_MEMBERS: &str = "can't run in one cluster with this version";

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    let older = older_build(report)?;
    for round in 0..count {
        in_empty_lab(THREE_OF_FIVE, |lab| {
            report.add(upgrade(lab, &older, round)?);
            Ok(())
        })?;
    }
    Ok(())
}

fn upgrade(lab: &mut Lab, older: &Path, round: usize) -> Result<Run, LabError> {
    let mut run = Run::new(format!("round {round}"));
    let workloads = start_older(lab, older)?;
    let mut acknowledged = BTreeSet::new();
    write(lab, 0, &mut acknowledged)?;
    let host = round % lab.hosts.len();

    let before = alive(lab)?;
    lab.hosts[host].terminate()?;
    expect_refusal(lab, host, "can't run beside Holdfast from before 0.4", &mut run)?;
    lab.start_build(host, older)?;
    check_unchanged(&before, &alive(lab)?, &workloads).unwrap_or_else(|e| run.problems.push(e.to_string()));

    // After a reboot, only the other hosts run the older build.
    lab.power_off(host)?;
    lab.net().plug(host, true)?;
    expect_refusal(lab, host, OLDER_MEMBERS, &mut run)?;
    // The same if the network comes up after the agent.
    lab.power_off(host)?;
    let starts = |lab: &Lab| {
        fs::read_to_string(lab.hosts[host].log()).unwrap_or_default().matches("the agent runs").count()
    };
    let started = starts(lab);
    lab.start(host)?;
    wait_until("the agent to run", SETTLES, || {
        if starts(lab) > started { Ok(()) } else { Err("it starts".to_owned()) }
    })?;
    lab.net().plug(host, true)?;
    lab.hosts[host].wait_for_end()?;
    lab.power_off(host)?;
    lab.net().plug(host, true)?;
    lab.start_build(host, older)?;
    alive(lab)?;

    restart_all_hosts(lab)?;
    alive(lab)?;
    check_upgraded(lab, &mut run, &workloads, acknowledged)?;
    Ok(run)
}

/// Starts this build's agent, which must exit with the reason.
fn expect_refusal(lab: &mut Lab, host: usize, reason: &str, run: &mut Run) -> Result<(), LabError> {
    lab.start(host)?;
    lab.hosts[host].wait_for_end()?;
    let log = fs::read_to_string(lab.hosts[host].log()).map_err(LabError::io("read a log"))?;
    run.check(log.contains(reason), || format!("the agent's log doesn't say \"{reason}\""));
    Ok(())
}

/// Kills everything on all hosts but the container engines. The hosts return with the lab's present build.
pub(super) fn restart_all_hosts(lab: &mut Lab) -> Result<(), LabError> {
    let is_engine = |pid: &i32| {
        let name = fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
        ["dockerd", "containerd"].contains(&name.trim_end())
    };
    let hosts = 0..lab.hosts.len();
    hosts.clone().try_for_each(|host| lab.net().plug(host, false))?;
    for host in hosts.clone() {
        let namespace = lab.net().namespace(host);
        process::kill_all(|| {
            process::in_namespace(&namespace).into_iter().filter(|pid| !is_engine(pid)).collect()
        });
        lab.hosts[host].collect();
    }
    hosts.into_iter().try_for_each(|host| lab.power_on(host))
}
