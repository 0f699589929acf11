//! The agents of a majority of voters are killed or frozen. The one that is left must not report them as online.

use crate::lab::{
    Lab, LabError,
    report::{Report, Run},
    scenario::{SETTLES, THREE_HERE, in_lab},
    state::Status,
};
use std::time::Instant;

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    in_lab(THREE_HERE, |lab| {
        for round in 0..count {
            let done = without_a_majority(lab, round)?;
            report.add(done);
        }
        Ok(())
    })
}

fn without_a_majority(lab: &mut Lab, round: usize) -> Result<Run, LabError> {
    lab.until_healthy(SETTLES)?;
    let left = round % 3;
    let lost = [(left + 1) % 3, (left + 2) % 3];
    let (signal, agent, how) = match round % 2 {
        0 => (libc::SIGKILL, "gone", "killed"),
        _ => (libc::SIGSTOP, "stalled", "frozen"),
    };
    let name = lab.hosts[left].name.clone();
    let mut run = Run::new(format!("{name} alone, the others {how}"));
    lost.iter().for_each(|host| lab.hosts[*host].signal(signal));
    let began = Instant::now();
    let status = lab.until(left, "the other agents to be reported as failed", SETTLES, |s| {
        s.leader.is_none()
            && lost.iter().all(|h| s.node(&lab.hosts[*h].name).is_some_and(|n| n.agent == agent))
    })?;
    run.took("told", Some(began.elapsed()));
    check_status(lab, left, &status, &mut run)?;
    for host in lost {
        if signal == libc::SIGSTOP {
            lab.hosts[host].signal(libc::SIGCONT);
        } else {
            lab.hosts[host].wait_for_end()?;
            lab.start(host)?;
        }
    }
    let back = Instant::now();
    let healed = lab.until_healthy(SETTLES)?;
    run.took("healthy", Some(back.elapsed()));
    run.check(healed.voters_online == 3, || format!("not all voters are back: {}", healed.brief()));
    Ok(run)
}

/// Checks the reasons that a person reads, and the exit code that a script gets.
fn check_status(lab: &Lab, left: usize, status: &Status, run: &mut Run) -> Result<(), LabError> {
    let reasons = status.reasons.join("\n");
    run.check(status.voters_online == 1 && reasons.contains("hears 1 of 3 voters and 2 are needed"), || {
        format!("{} of 3 voters online: {reasons}", status.voters_online)
    });
    run.check(!reasons.contains("within seconds"), || format!("it promises an election: {reasons}"));
    let done = lab.cli(left, &["status"])?;
    run.check(done.code == Some(2) && done.stdout.starts_with("CRITICAL"), || {
        format!("exit code {:?}: {}", done.code, done.stdout)
    });
    Ok(())
}
