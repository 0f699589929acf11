//! A host is cut off, and its agent, keeper or guard is stopped by SIGSTOP around the deadline. They continue once the
//! singleton runs elsewhere. The old instance must never write again.

use super::keeper::keeper_of;
use crate::lab::{
    Lab, LabError,
    process::{is_alive, parent, signal},
    report::{Report, Run},
    scenario::{SETTLES, check_at_most_once, gap, in_lab, of, start_stampers},
    wait::wait_until,
};
use std::time::Duration;

/// When the processes are stopped, after the cut. The guard freezes its workload after 1.15 to 1.75 s.
const MOMENTS_MS: [u64; 3] = [300, 1_450, 2_100];
const PROCESSES: [&str; 3] = ["guard", "keeper", "agent"];

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    in_lab(of(3), |lab| {
        let workloads = start_stampers(lab, 1)?;
        for round in 0..count {
            // 7 sets of processes and 3 moments: each pair comes once in 21 rounds.
            let mut run = stop(lab, &workloads[0], 7 - round % 7, MOMENTS_MS[(round + 1) % 3])?;
            check_at_most_once(lab, &mut run, &workloads)?;
            report.add(run);
        }
        Ok(())
    })
}

fn parent_of(pid: i32) -> Result<i32, LabError> {
    parent(pid).ok_or_else(|| LabError::Failed(format!("process {pid} is gone")))
}

/// `set`: one bit for each of `PROCESSES`.
fn stop(lab: &mut Lab, workload: &String, set: usize, after_ms: u64) -> Result<Run, LabError> {
    let found = lab.until_healthy(SETTLES)?.processes().pop_first();
    let (pid, (_, name)) = found.ok_or_else(|| LabError::Failed("nothing runs".into()))?;
    let host = lab.number(&name)?;
    let all = PROCESSES.into_iter().zip([parent_of(pid)?, keeper_of(lab, host)?, lab.agent_pid(host)?]);
    let (names, pids): (Vec<_>, Vec<_>) =
        all.enumerate().filter(|(at, _)| set >> at & 1 == 1).map(|(_, one)| one).unzip();
    let mut run = Run::new(format!("{} stopped after {after_ms} ms", names.join(", ")));
    lab.net().silence(host)?;
    std::thread::sleep(Duration::from_millis(after_ms));
    pids.iter().for_each(|pid| signal(*pid, libc::SIGSTOP));
    let other = (host + 1) % 3;
    let moved = lab.until(other, "the singleton elsewhere", SETTLES, |s| {
        s.running(workload).is_some_and(|i| i.node.as_ref() != Some(&name))
    });
    pids.iter().for_each(|pid| signal(*pid, libc::SIGCONT));
    moved?;
    lab.net().heal()?;
    // A host that was stopped while it was cut off may count as half connected, and waits for 30 s.
    lab.wait_until_back(other, &name, 2 * SETTLES)?;
    wait_until("the old instance to end", SETTLES, || {
        if is_alive(pid) { Err("it lives".to_owned()) } else { Ok(()) }
    })?;
    run.took("gap", gap(lab, &[workload])?);
    Ok(run)
}
