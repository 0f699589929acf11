//! All hosts lose power, and two of the three voters come back last. Until then there is no majority, so the return of
//! the others can't be written to the ledger. Each of them must become a full member again.

use crate::lab::{
    Lab, LabError,
    report::{Report, Run},
    scenario::{SETTLES, THREE_OF_FIVE, check_at_most_once, in_lab, start_stampers},
};
use std::time::{Duration, Instant};

/// Longer than gossip remembers the nodes' earlier sessions.
const LATE: Duration = Duration::from_secs(10);

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    for _ in 0..count {
        in_lab(THREE_OF_FIVE, |lab| {
            let workloads = start_stampers(lab, THREE_OF_FIVE.hosts)?;
            let done = all_hosts(lab, &workloads)?;
            report.add(done);
            Ok(())
        })?;
    }
    Ok(())
}

fn all_hosts(lab: &mut Lab, workloads: &[String]) -> Result<Run, LabError> {
    let before = lab.until_healthy(SETTLES)?;
    let voters = before.nodes.iter().filter(|n| n.voter).map(|n| lab.number(&n.name));
    let voters = voters.collect::<Result<Vec<usize>, LabError>>()?;
    let mut run = Run::new("power cut of all hosts, two voters late");
    for host in 0..lab.hosts.len() {
        lab.power_off(host)?;
    }
    let late = &voters[1..];
    for host in (0..lab.hosts.len()).filter(|h| !late.contains(h)) {
        lab.power_on(host)?;
    }
    std::thread::sleep(LATE);
    let began = Instant::now();
    for host in late {
        lab.power_on(*host)?;
    }
    let back = lab.until(voters[0], "all nodes to hold a lease", SETTLES, |s| {
        s.consistent
            && s.nodes.iter().filter(|n| n.state == "alive" && n.lease_epoch > 0).count()
                == THREE_OF_FIVE.hosts
    });
    back.err().into_iter().for_each(|e| run.problems.push(e.to_string()));
    run.took("members again", Some(began.elapsed()));
    check_at_most_once(lab, &mut run, workloads)?;
    Ok(run)
}
