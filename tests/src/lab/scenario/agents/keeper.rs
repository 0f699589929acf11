//! A keeper is killed, alone or together with its agent. (The modules `frozen` and `agent` stop or kill agents.)

use super::agent::check_unchanged;
use crate::lab::{
    Lab, LabError,
    process::{is_alive, signal},
    report::{Report, Run},
    scenario::{FIVE, SETTLES, check_at_most_once, in_lab, start_stampers},
    stamp::{Stamps, boot_time_ns},
    state::Status,
    wait::{stays_true, wait_until},
};
use std::time::{Duration, Instant};

/// Longer than lease and detection, so that any effect would have happened.
const WATCHED: Duration = Duration::from_secs(4);
/// The lease of the profile `lan`.
const LEASE: Duration = Duration::from_secs(2);
/// How long a busy machine may take to kill a process tree at the end of the lease.
const KILLED_WITHIN: Duration = Duration::from_millis(500);

/// Kills a keeper. Its agent must start another one well within the lease.
pub fn killed(report: &mut Report, count: usize) -> Result<(), LabError> {
    rounds(report, count, |lab, host, before| {
        let mut run = Run::new(format!("kill the keeper of {}", lab.hosts[host].name));
        let keeper = keeper_of(lab, host)?;
        signal(keeper, libc::SIGKILL);
        let began = Instant::now();
        wait_until("another keeper", SETTLES, || match keeper_of(lab, host) {
            Ok(pid) if pid != keeper && is_alive(pid) => Ok(()),
            found => Err(format!("{found:?}")),
        })?;
        run.took("again", Some(began.elapsed()));
        before.watch(lab, host, WATCHED, &mut run);
        Ok(run)
    })
}

/// The state before the fault.
struct Before {
    status: Status,
    workloads: Vec<String>,
}

impl Before {
    /// Checks for `time` that no instance changes, as another host reports them.
    fn watch(&self, lab: &Lab, host: usize, time: Duration, run: &mut Run) {
        let watched = stays_true("every pid and generation", time, || {
            check_unchanged(&self.status, &lab.status((host + 1) % lab.hosts.len())?, &self.workloads)
        });
        watched.unwrap_or_else(|e| run.problems.push(e.to_string()));
    }
}

/// Injects a fault into one host in each round. No instance may change, and no failure may be opened.
fn rounds(
    report: &mut Report,
    count: usize,
    inject_fault: impl Fn(&mut Lab, usize, &Before) -> Result<Run, LabError>,
) -> Result<(), LabError> {
    in_lab(FIVE, |lab| {
        let workloads = start_stampers(lab, FIVE.hosts)?;
        for round in 0..count {
            let before = Before { status: lab.until_healthy(SETTLES)?, workloads: workloads.clone() };
            let failures = lab.failures(0).map_err(LabError::Failed)?.len();
            let mut run = inject_fault(lab, round % FIVE.hosts, &before)?;
            let after = lab.until_healthy(SETTLES)?;
            check_unchanged(&before.status, &after, &workloads).unwrap_or_else(|e| run.problems.push(e));
            let now = lab.failures(0).map_err(LabError::Failed)?;
            run.check(now.len() == failures, || format!("a failure was opened: {:?}", now.first()));
            check_at_most_once(lab, &mut run, &workloads)?;
            report.add(run);
        }
        Ok(())
    })
}

/// Kills the agent and the keeper of a host for longer than the lease. The guards must end its workloads by the
/// deadline. Only then may they start elsewhere.
pub fn both(report: &mut Report, count: usize) -> Result<(), LabError> {
    in_lab(FIVE, |lab| {
        let workloads = start_stampers(lab, FIVE.hosts)?;
        for round in 0..count {
            let before = lab.until_healthy(SETTLES)?;
            let host = round % lab.hosts.len();
            let done = kill_both(lab, host, &before, &workloads)?;
            report.add(done);
        }
        Ok(())
    })
}

fn kill_both(lab: &mut Lab, host: usize, before: &Status, workloads: &[String]) -> Result<Run, LabError> {
    let name = lab.hosts[host].name.clone();
    let here: Vec<&String> = workloads
        .iter()
        .filter(|w| before.running(w).is_some_and(|i| i.node.as_deref() == Some(name.as_str())))
        .collect();
    let pid = |w: &&String| before.running(w).and_then(|i| i32::try_from(i.pid?).ok());
    let pids: Vec<i32> = here.iter().filter_map(pid).collect();
    let mut run = Run::new(format!("kill agent and keeper of {name}, {} on it", pids.len()));
    let keeper = keeper_of(lab, host)?;
    // So that the agent doesn't start another keeper.
    lab.hosts[host].signal(libc::SIGSTOP);
    signal(keeper, libc::SIGKILL);
    lab.hosts[host].kill();
    let (killed, killed_ns) = (Instant::now(), boot_time_ns());
    lab.until((host + 1) % lab.hosts.len(), "its work elsewhere", SETTLES, |s| {
        let on = |w: &&String| s.running(w).and_then(|i| i.node.clone());
        here.iter().all(|w| on(w).is_some_and(|node| node != name))
    })?;
    run.took("moved", Some(killed.elapsed()));
    lab.start(host)?;
    // Paused instances end once their node knows that they have moved.
    wait_until("what ran there to end", SETTLES, || {
        let left: Vec<&i32> = pids.iter().filter(|pid| is_alive(**pid)).collect();
        if left.is_empty() { Ok(()) } else { Err(format!("{left:?} live")) }
    })?;
    for workload in &here {
        // The last stamp, because this program may notice the end late.
        let generation = before.running(workload).map_or(0, |i| i.generation);
        let span = Stamps::read(&lab.stamps(workload))?.generations.get(&generation).copied();
        let ran = span.map(|span| Duration::from_nanos(span.last_ns.saturating_sub(killed_ns)));
        run.check(ran.is_some_and(|ran| ran < LEASE + KILLED_WITHIN), || {
            format!("{workload} ran for {ran:?} without a keeper")
        });
    }
    lab.until_healthy(SETTLES)?;
    check_at_most_once(lab, &mut run, workloads)?;
    Ok(run)
}

/// The process id of a host's keeper.
pub fn keeper_of(lab: &Lab, host: usize) -> Result<i32, LabError> {
    let path = lab.hosts[host].directory.join("data/guards/keeper.json");
    let text = std::fs::read_to_string(&path).map_err(LabError::io(format!("read {path:?}")))?;
    let state: serde_json::Value =
        serde_json::from_str(&text).map_err(|e| LabError::Failed(format!("{path:?}: {e}")))?;
    let pid = state["process"]["pid"].as_i64().and_then(|pid| i32::try_from(pid).ok());
    pid.ok_or_else(|| LabError::Failed(format!("{path:?} names no process: {text}")))
}
