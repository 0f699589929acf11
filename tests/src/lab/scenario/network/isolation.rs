//! The switch restarts, or one host is cut off for some seconds. That costs no process, unless its work has moved.

use crate::lab::{
    Lab, LabError,
    process::is_alive,
    report::{Report, Run},
    scenario::{SETTLES, in_lab, of, start_stampers_of_each_lease},
    stamp::{Stamps, boot_time_ns},
    state::Status,
    wait::wait_until,
};
use std::time::{Duration, Instant};

const OUTAGE: Duration = Duration::from_secs(5);
const REPLICAS: &str =
    "[workload.web]\nkind = \"replicas\"\nreplicas = 3\nexec.command = [\"/bin/sleep\", \"infinity\"]\n";
const SINGLETON: &str = "[workload.web]\nexec.command = [\"/bin/sleep\", \"infinity\"]\n";

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    for _ in 0..count {
        in_lab(of(3), |lab| {
            start_stampers_of_each_lease(lab)?;
            lab.apply(0, "web.toml", REPLICAS)?;
            lab.until(0, "all replicas to run", SETTLES, |s| s.processes().len() == 6)?;
            for event in [switch_restarts, host_is_cut_off, replicas_become_a_singleton] {
                let before = lab.until_healthy(SETTLES)?;
                report.add(event(lab, &before)?);
            }
            Ok(())
        })?;
    }
    Ok(())
}

/// How long ago the workload last wrote a stamp.
fn idle_for(lab: &Lab, workload: &str) -> Result<Duration, LabError> {
    let last = Stamps::read(&lab.stamps(workload))?.newest().map_or(0, |(_, span)| span.last_ns);
    Ok(Duration::from_nanos(boot_time_ns().saturating_sub(last)))
}

fn switch_restarts(lab: &mut Lab, before: &Status) -> Result<Run, LabError> {
    let mut run = Run::new("the switch restarts");
    (0..3).try_for_each(|host| lab.net().silence(host))?;
    std::thread::sleep(OUTAGE);
    for (workload, works) in [("short", false), ("long", true), ("none", true)] {
        let idle = idle_for(lab, workload)?;
        run.check((idle < Duration::from_secs(2)) == works, || {
            format!("{workload} has been idle for {idle:?}")
        });
    }
    lab.net().heal()?;
    let healed = Instant::now();
    wait_until("the singleton to go on", SETTLES, || match idle_for(lab, "short") {
        Ok(idle) if idle < healed.elapsed() => Ok(()),
        other => Err(format!("{other:?}")),
    })?;
    run.took("goes on", Some(healed.elapsed()));
    // Longer than a leader takes to revoke a lease.
    std::thread::sleep(OUTAGE);
    let (mut before, mut after) = (before.processes(), lab.until_healthy(SETTLES)?.processes());
    if can_freeze() {
        let events = lab.ask(0, &["events"])?;
        run.check(events.contains("was paused for"), || format!("no pause is among the events: {events}"));
    } else {
        [&mut before, &mut after]
            .into_iter()
            .for_each(|all| all.retain(|_, (workload, _)| workload != "short"));
    }
    run.check(after == before, || format!("{before:?} have become {after:?}"));
    Ok(run)
}

/// Whether guards get control groups here. Otherwise they kill what they would freeze.
fn can_freeze() -> bool {
    let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    let mut points =
        mounts.lines().filter(|line| line.contains(" cgroup2 rw")).filter_map(|line| line.split(' ').nth(1));
    points.any(|point| {
        let Ok(group) = tempfile::tempdir_in(point).map(tempfile::TempDir::keep) else { return false };
        let can_kill = group.join("cgroup.kill").exists();
        std::fs::remove_dir(group).is_ok() && can_kill
    })
}

fn host_of(lab: &Lab, status: &Status, workload: &str) -> Result<usize, LabError> {
    lab.number(status.running(workload).and_then(|i| i.node.as_deref()).unwrap_or_default())
}

/// Cuts the host off until it is declared dead. Returns another host.
fn cut_off(lab: &mut Lab, host: usize) -> Result<usize, LabError> {
    let (other, name) = ((host + 1) % 3, lab.hosts[host].name.clone());
    lab.net().silence(host)?;
    lab.until(other, "the host to be dead", SETTLES, |s| {
        s.consistent && s.node(&name).is_some_and(|n| n.state == "dead")
    })?;
    Ok(other)
}

fn host_is_cut_off(lab: &mut Lab, before: &Status) -> Result<Run, LabError> {
    let mut run = Run::new("the host with the long lease is cut off");
    let host = host_of(lab, before, "long")?;
    let other = cut_off(lab, host)?;
    let status = lab.until(other, "a replica to be replaced", SETTLES, |s| {
        s.workloads.iter().any(|w| w.name == "web" && w.running == 3)
    })?;
    let reasons = status.reasons.join(" ");
    run.check(reasons.contains("which can't be reached"), || format!("the status says: {reasons}"));
    std::thread::sleep(OUTAGE);
    lab.net().heal()?;
    let (mut before, mut after) = (before.processes(), lab.until_healthy(SETTLES)?.processes());
    [&mut before, &mut after].into_iter().for_each(|all| all.retain(|_, (workload, _)| workload != "short"));
    run.check(after == before && before.keys().all(|pid| is_alive(*pid)), || {
        format!("{before:?} have become {after:?}")
    });
    Ok(run)
}

fn replicas_become_a_singleton(lab: &mut Lab, before: &Status) -> Result<Run, LabError> {
    let mut run = Run::new("replicas are deleted and applied as a singleton while a host is away");
    let host = host_of(lab, before, "short")?;
    let other = cut_off(lab, host)?;
    let deleted = lab.cli(other, &["workload", "delete", "web"])?;
    run.check(deleted.stderr.contains("can't be reached"), || format!("delete says: {}", deleted.stderr));
    lab.until(other, "the workload to be gone", SETTLES, |s| s.workloads.iter().all(|w| w.name != "web"))?;
    lab.apply(other, "web.toml", SINGLETON)?;
    std::thread::sleep(OUTAGE);
    let status = lab.status(other).map_err(LabError::Failed)?;
    run.check(status.running("web").is_none(), || format!("it runs beside a replica: {}", status.brief()));
    lab.net().heal()?;
    lab.until(other, "the singleton to run", SETTLES, |s| s.running("web").is_some())?;
    let replicas = before.processes().into_iter().filter(|(_, (workload, _))| workload == "web");
    let left: Vec<i32> = replicas.map(|(pid, _)| pid).filter(|pid| is_alive(*pid)).collect();
    run.check(left.is_empty(), || format!("the replicas {left:?} still run"));
    Ok(run)
}
