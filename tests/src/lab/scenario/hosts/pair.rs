//! One of two hosts loses power. The other one has no leader, and keeps its work.

use crate::lab::{
    Lab, LabError,
    process::{is_alive, signal},
    report::{Report, Run},
    scenario::{SETTLES, in_lab, of_founders, start_stampers},
    stamp::{Stamps, boot_time_ns},
    wait::wait_until,
};
use std::time::{Duration, Instant};

/// Longer than a short lease.
const WATCHED: Duration = Duration::from_secs(4);

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    for round in 0..count {
        in_lab(of_founders(2, 2), |lab| {
            lab.until(0, "both hosts to vote", SETTLES, |s| s.voters == 2)?;
            report.add(lose(lab, round % 2)?);
            Ok(())
        })?;
    }
    Ok(())
}

fn lose(lab: &mut Lab, lost: usize) -> Result<Run, LabError> {
    let workloads = start_stampers(lab, 4)?;
    let left = 1 - lost;
    let mut run = Run::new(format!("{} loses power", lab.hosts[lost].name));
    let mut own = lab.until_healthy(SETTLES)?.processes();
    own.retain(|_, (_, node)| *node == lab.hosts[left].name);
    lab.power_off(lost)?;
    std::thread::sleep(WATCHED);

    // Also an agent that has never reached a leader restarts what crashes.
    lab.hosts[left].kill();
    lab.start(left)?;
    let (pid, (crashed, _)) =
        own.pop_first().ok_or_else(|| LabError::Failed("nothing runs on the other host".into()))?;
    signal(pid, libc::SIGKILL);
    wait_until("the process to end", SETTLES, || {
        if is_alive(pid) { Err("it lives".to_owned()) } else { Ok(()) }
    })?;
    let (killed, killed_ns) = (Instant::now(), boot_time_ns());
    wait_until("the restart", SETTLES, || {
        let stamps = Stamps::read(&lab.stamps(&crashed)).map_err(|e| e.to_string())?;
        stamps.newest().filter(|(_, span)| span.last_ns > killed_ns).ok_or_else(|| "no new stamp".to_owned())
    })?;
    run.took("restarted", Some(killed.elapsed()));

    let began = Instant::now();
    lab.ask(left, &["raft", "recover", "--yes", "--off", &lab.hosts[lost].name])?;
    let after = lab.until(left, "all singletons to run", SETTLES, |s| {
        workloads.iter().all(|w| s.running(w).is_some())
    })?;
    run.took("taken over", Some(began.elapsed()));
    let after = after.processes();
    run.check(own.keys().all(|pid| is_alive(*pid) && after.contains_key(pid)), || {
        format!("{own:?} have become {after:?}")
    });
    Ok(run)
}
