//! A cluster of an older build is upgraded host by host, while clients write and instances fail. The upgrade must end
//! no process of a workload and lose no acknowledged write, and afterwards all agents must have the same ledger.

use super::agent::check_unchanged;
use crate::lab::{
    FOUNDED_WITHIN, Lab, LabError, process,
    report::{Report, Run},
    scenario::{SETTLES, THREE_OF_FIVE, check_at_most_once, in_empty_lab, start_stampers},
    state::Status,
    wait::wait_until,
};
use cluster_core::ledger::FEATURE_LEVEL;
use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

/// Each of these commands must print the same on every host.
const SAME_EVERYWHERE: &[&[&str]] =
    &[&["workload", "list"], &["failure", "list"], &["events"], &["alert", "list"], &["alert", "silences"]];
/// The number of writes after each upgraded agent.
const WRITES: usize = 5;

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    let older = older_build(report)?;
    for round in 0..count {
        in_empty_lab(THREE_OF_FIVE, |lab| {
            let run = upgrade(lab, &older, round)?;
            report.add(run);
            Ok(())
        })?;
    }
    Ok(())
}

pub(super) fn older_build(report: &Report) -> Result<PathBuf, LabError> {
    let missing = || LabError::Failed("name the build to upgrade from: --from COMMIT".to_owned());
    report.ask.from.clone().ok_or_else(missing)
}

/// The hosts in the order of their upgrades. From round to round, the leader goes last, first, or in the middle.
pub(super) fn order(lab: &Lab, round: usize) -> Result<Vec<usize>, LabError> {
    let leader = lab.leader(0)?;
    let mut order: Vec<usize> = (0..lab.hosts.len()).filter(|host| *host != leader).collect();
    order.insert([order.len(), 0, order.len() / 2][round % 3], leader);
    Ok(order)
}

/// Founds a cluster of the older build. Returns the workloads that must never run twice.
pub(super) fn start_older(lab: &mut Lab, older: &Path) -> Result<Vec<String>, LabError> {
    for host in 0..lab.hosts.len() {
        lab.start_build(host, older)?;
    }
    lab.until_healthy(FOUNDED_WITHIN)?;
    lab.route_alerts(0)?;
    let workloads = start_stampers(lab, lab.hosts.len())?;
    let victim = "[workload.victim]\nkind = \"singleton\"\nexec.command = [\"/bin/sleep\", \"1000000\"]\n\
                  recovery.restart = { attempts = 100, within = \"1m\", backoff = \"100ms..200ms\" }\n";
    lab.apply(0, "victim.toml", victim)?;
    Ok(workloads)
}

fn upgrade(lab: &mut Lab, older: &Path, round: usize) -> Result<Run, LabError> {
    let workloads = start_older(lab, older)?;
    let before = lab.until(0, "the victim to run", SETTLES, |s| s.running("victim").is_some())?;

    let mut run = Run::new(format!("order {round}"));
    let mut acknowledged = BTreeSet::new();
    let began = Instant::now();
    for host in order(lab, round)? {
        lab.hosts[host].terminate()?;
        lab.start(host)?;
        write(lab, host, &mut acknowledged)?;
        kill_victim(lab)?;
        let after = alive(lab)?;
        check_unchanged(&before, &after, &workloads)
            .unwrap_or_else(|e| run.problems.push(format!("host {host}: {e}")));
    }
    run.took("upgraded", Some(began.elapsed()));
    check_upgraded(lab, &mut run, &workloads, acknowledged)?;
    Ok(run)
}

/// Checks that the upgraded cluster works, and has the `acknowledged` workloads.
pub(super) fn check_upgraded(
    lab: &mut Lab,
    run: &mut Run,
    workloads: &[String],
    mut acknowledged: BTreeSet<String>,
) -> Result<(), LabError> {
    await_newest_level(lab)?;
    write(lab, 0, &mut acknowledged)?;
    kill_victim(lab)?;
    let status = alive(lab)?;
    let there: BTreeSet<&str> = status.workloads.iter().map(|w| w.name.as_str()).collect();
    let lost: Vec<&String> = acknowledged.iter().filter(|w| !there.contains(w.as_str())).collect();
    run.check(lost.is_empty(), || format!("acknowledged and lost: {lost:?}"));
    check_at_most_once(lab, run, workloads)?;
    for command in SAME_EVERYWHERE {
        agree(lab, command).unwrap_or_else(|e| run.problems.push(e.to_string()));
    }
    fail_over_and_back(lab, run)?;
    check_at_most_once(lab, run, workloads)
}

/// The level must come into force without a further change.
fn await_newest_level(lab: &Lab) -> Result<(), LabError> {
    let file = lab.directory().join("upgraded.ledger");
    wait_until("the newest feature level", SETTLES, || {
        let _absent = fs::remove_file(&file);
        lab.ask(0, &["raft", "snapshot", "save", &file.to_string_lossy()]).map_err(|e| e.to_string())?;
        let saved = holdfast_ledger_file::decode(&fs::read(&file).map_err(|e| e.to_string())?);
        match saved.map_err(|e| e.to_string())?.ledger.level {
            FEATURE_LEVEL => Ok(()),
            level => Err(format!("level {level} is in force")),
        }
    })
}

/// The leader's host loses power, and comes back. What the older version has stored must not matter any more.
fn fail_over_and_back(lab: &mut Lab, run: &mut Run) -> Result<(), LabError> {
    let leader = lab.leader(0)?;
    let (asked, name) = ((leader + 1) % lab.hosts.len(), lab.hosts[leader].name.clone());
    let lost = Instant::now();
    lab.power_off(leader)?;
    let moved = |s: &Status| {
        s.node(&name).is_some_and(|n| n.state == "dead") && s.workloads.iter().all(|w| w.running == w.desired)
    };
    lab.until(asked, "everything to run elsewhere", SETTLES, moved)?;
    run.took("moved", Some(lost.elapsed()));
    lab.power_on(leader)?;
    alive(lab).map(drop)
}

/// Waits until all nodes live, all agents are up, and all workloads run.
pub(super) fn alive(lab: &Lab) -> Result<Status, LabError> {
    let mut found = None;
    for host in 0..lab.hosts.len() {
        found = Some(lab.until(host, "all nodes to be alive and all workloads to run", SETTLES, |s| {
            s.leader.is_some()
                && s.consistent
                && s.nodes.iter().all(|n| n.state == "alive" && n.agent == "up")
                && s.workloads.iter().all(|w| w.running == w.desired)
        })?);
    }
    found.ok_or_else(|| LabError::Failed("a lab without hosts".to_owned()))
}

pub(super) fn write(lab: &Lab, host: usize, acknowledged: &mut BTreeSet<String>) -> Result<(), LabError> {
    for _ in 0..WRITES {
        let name = format!("w{}", acknowledged.len());
        let text = format!("[workload.{name}]\nexec.command = [\"/bin/sleep\", \"1000000\"]\n");
        wait_until("a write to be accepted", SETTLES, || {
            lab.apply(host, &format!("{name}.toml"), &text).map_err(|e| e.to_string())
        })?;
        acknowledged.insert(name);
    }
    Ok(())
}

/// Makes an instance fail and waits for its restart, so that two versions apply the same entries of the ledger.
fn kill_victim(lab: &Lab) -> Result<(), LabError> {
    let status = lab.until(0, "the victim to run", SETTLES, |s| s.running("victim").is_some())?;
    let was = status.running("victim").cloned();
    let pid = was.as_ref().and_then(|i| i.pid).and_then(|pid| i32::try_from(pid).ok());
    let pid = pid.ok_or_else(|| LabError::Failed("the victim has no pid".to_owned()))?;
    process::signal(pid, libc::SIGKILL);
    lab.until(0, "the victim to run again", SETTLES, |s| {
        s.running("victim")
            .is_some_and(|now| now.pid.is_some() && now.pid != was.as_ref().and_then(|w| w.pid))
    })
    .map(drop)
}

/// Waits until every host prints the same for this command.
fn agree(lab: &Lab, command: &[&str]) -> Result<(), LabError> {
    let arguments: Vec<&str> = command.iter().copied().chain(["--json"]).collect();
    wait_until(&format!("all hosts to print the same {}", command.join(" ")), Duration::from_secs(10), || {
        let ask = |host| lab.ask(host, &arguments).map_err(|e| e.to_string());
        let first = ask(0)?;
        for (index, host) in lab.hosts.iter().enumerate().skip(1) {
            let other = ask(index)?;
            if other != first {
                let differ = first.lines().zip(other.lines()).find(|(one, two)| one != two);
                return Err(format!("{} differs: {differ:?}", host.name));
            }
        }
        Ok(())
    })
}
