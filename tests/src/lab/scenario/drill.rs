//! `holdfast drill` makes a host silent for a while. Its work must move as after a real loss, never two instances at
//! once, and the host must return whatever is killed meanwhile.

use super::{SETTLES, THREE_HERE, check_at_most_once, in_lab, start_stampers};
use crate::lab::{
    Lab, LabError, command, process,
    report::{Report, Run},
    state::Status,
    wait::wait_until,
};
use serde::Deserialize;
use std::{
    path::Path,
    process::Stdio,
    time::{Duration, Instant},
};

#[derive(Debug, Deserialize)]
struct Drill {
    state: String,
    nodes: Vec<Node>,
    instances: Vec<Instance>,
    differences: Vec<String>,
}

#[derive(Debug, Deserialize)]
struct Node {
    detected_after_ms: Option<u64>,
    back: bool,
}

#[derive(Debug, Deserialize)]
struct Instance {
    workload: String,
    to: Option<String>,
    away_ms: Option<u64>,
}

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    in_lab(THREE_HERE, |lab| {
        lab.route_alerts(0)?;
        let workloads = start_stampers(lab, 2 * THREE_HERE.hosts)?;
        for round in 0..count {
            let done = whole(lab, round, &workloads)?;
            report.add(done);
            let done = interrupted(lab, round + 1, &workloads)?;
            report.add(done);
        }
        let done = refused(lab)?;
        report.add(done);
        Ok(())
    })
}

/// A host with work, and another one that is asked.
fn choose(lab: &Lab, round: usize) -> Result<(usize, usize, Status), LabError> {
    let status = lab.until_healthy(SETTLES)?;
    let hosts = lab.hosts.len();
    let busy = |host: &usize| {
        status
            .workloads
            .iter()
            .flat_map(|w| &w.instances)
            .any(|one| one.node.as_deref() == Some(lab.hosts[*host].name.as_str()))
    };
    let victim = (round..round + hosts).map(|host| host % hosts).find(busy);
    let victim = victim.ok_or_else(|| LabError::Failed("no host has work".into()))?;
    Ok((victim, (victim + 1) % hosts, status))
}

/// A drill that lasts until its time limit.
fn whole(lab: &mut Lab, round: usize, workloads: &[String]) -> Result<Run, LabError> {
    let (victim, asked, _) = choose(lab, round)?;
    let name = lab.hosts[victim].name.clone();
    let mut run = Run::new(format!("make {name} silent for 8 s"));
    lab.receiver.forget();
    let file = lab.write("drill.txt", &format!("node {name} lost\n"))?;
    let began = Instant::now();
    let text = lab.ask(asked, &["drill", "--json", "--yes", "--for", "8s", &file.to_string_lossy()])?;
    run.took("whole", Some(began.elapsed()));
    let drill: Drill =
        serde_json::from_str(&text).map_err(|error| LabError::Failed(format!("drill: {error}: {text}")))?;
    let detected = drill.nodes.first().and_then(|node| node.detected_after_ms);
    run.took("detected", detected.map(Duration::from_millis));
    let away = drill.instances.iter().filter_map(|one| one.away_ms).max();
    run.took("away", away.map(Duration::from_millis));
    run.check(drill.state == "ended" && drill.nodes.iter().all(|node| node.back), || format!("{drill:?}"));
    run.check(detected.is_some(), || "the host wasn't declared dead".into());
    let moved =
        |one: &Instance| one.to.as_ref().is_some_and(|to| *to != name) && workloads.contains(&one.workload);
    run.check(!drill.instances.is_empty() && drill.instances.iter().all(moved), || format!("{drill:?}"));
    // Times depend on how busy this machine is. The places don't.
    let wrong: Vec<&String> =
        drill.differences.iter().filter(|one| !one.contains(" was away for ")).collect();
    run.check(wrong.is_empty(), || format!("the simulation was wrong: {wrong:?}"));
    let told = lab.receiver.all().iter().any(|alert| alert.text("description").contains("this is a drill"));
    run.check(told, || "no alert says that this is a drill".into());
    lab.until_healthy(SETTLES)?;
    check_at_most_once(lab, &mut run, workloads)?;
    Ok(run)
}

/// The command line and the process that stops the agent are killed. Then the host must return long before the limit.
fn interrupted(lab: &mut Lab, round: usize, workloads: &[String]) -> Result<Run, LabError> {
    let (victim, asked, _) = choose(lab, round)?;
    let name = lab.hosts[victim].name.clone();
    let mut run = Run::new(format!("kill what makes {name} silent, then undo another drill"));
    let file = lab.write("drill.txt", &format!("node {name} lost\n"))?;
    for undo in [false, true] {
        let mut client =
            lab.client_command(asked, &["drill", "--yes", "--for", "10m", &file.to_string_lossy()])?;
        let client = client.stdin(Stdio::null()).stdout(Stdio::null()).spawn();
        let mut client = client.map_err(LabError::io("start a drill"))?;
        lab.until(asked, &format!("{name} to be dead"), SETTLES, |status| {
            status.node(&name).is_some_and(|node| node.state == "dead")
        })?;
        command::end(&mut client);
        let ended = Instant::now();
        if undo {
            lab.ask(asked, &["drill", "--undo"])?;
        } else {
            let found = freezers(lab.directory());
            run.check(found.len() == 1, || format!("one freezer was expected: {found:?}"));
            found.into_iter().for_each(|pid| process::signal(pid, libc::SIGKILL));
        }
        lab.wait_until_back(asked, &name, SETTLES)?;
        run.took(if undo { "undone" } else { "released" }, Some(ended.elapsed()));
        if !undo {
            // The voters still know this drill.
            lab.ask(asked, &["drill", "--undo"])?;
        }
        lab.until_healthy(SETTLES)?;
    }
    wait_until("the freezers to end", SETTLES, || match freezers(lab.directory()) {
        left if left.is_empty() => Ok(()),
        left => Err(format!("{left:?}")),
    })?;
    check_at_most_once(lab, &mut run, workloads)?;
    Ok(run)
}

fn freezers(directory: &Path) -> Vec<i32> {
    let is_one = |pid: &i32| {
        let line = std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        line.split(|byte| *byte == 0).nth(1) == Some(b"drill-freezer")
    };
    process::naming(directory).into_iter().filter(is_one).collect()
}

/// The loss of two of three voters is refused, whatever is asked for.
fn refused(lab: &mut Lab) -> Result<Run, LabError> {
    let before = lab.until_healthy(SETTLES)?;
    let mut run = Run::new("ask for the loss of the majority");
    let file = lab.write("drill.txt", "node n2 lost\nnode n3 lost\n")?;
    let done = lab.cli(0, &["drill", "--yes", "--force", &file.to_string_lossy()])?;
    run.check(done.code == Some(1) && done.stderr.contains("no majority"), || format!("{done:?}"));
    let after = lab.until_healthy(SETTLES)?;
    run.check(after.view_epoch == before.view_epoch, || "the view has changed".into());
    Ok(run)
}
