//! An agent is restarted with another address. It must still be the same node, with its vote, its lease and its
//! workloads.

use crate::lab::{
    Lab, LabError, free_ports,
    report::{Report, Run},
    scenario::{
        SETTLES, THREE_HERE, agents::agent::check_unchanged, check_at_most_once, in_lab, start_stampers,
    },
};
use std::time::Instant;

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    in_lab(THREE_HERE, |lab| {
        let mut workloads = start_stampers(lab, THREE_HERE.hosts)?;
        for round in 0..count {
            let done = readdress(lab, round, &mut workloads)?;
            report.add(done);
        }
        Ok(())
    })
}

fn readdress(lab: &mut Lab, round: usize, workloads: &mut Vec<String>) -> Result<Run, LabError> {
    let before = lab.until_healthy(SETTLES)?;
    let hosts = lab.hosts.len();
    let (moved, lost, asked) = (round % hosts, (round + 1) % hosts, (round + 2) % hosts);
    let name = lab.hosts[moved].name.clone();
    let mut run = Run::new(format!("{name} gets another port"));
    lab.hosts[moved].terminate()?;
    lab.hosts[moved].address = format!("127.0.0.1:{}", free_ports(1)?[0]);
    let files = lab.authority.issue(&[&name, "127.0.0.1"])?;
    lab.reconfigure_tls(moved, &files)?;
    let began = Instant::now();
    lab.start(moved)?;
    lab.until(moved, "the agent to know the cluster again", SETTLES, |s| s.consistent)?;
    run.took("back", Some(began.elapsed()));
    let after = lab.until_healthy(SETTLES)?;
    run.check(after.nodes.len() == hosts, || format!("another node: {}", after.brief()));
    check_unchanged(&before, &after, workloads).unwrap_or_else(|e| run.problems.push(e));

    // Two voters are left, and the moved agent is one of them. So writes succeed only if its vote counts.
    lab.hosts[lost].kill();
    let counted = Instant::now();
    let another = format!("counter-of-round-{round}");
    lab.until(asked, "a leader without the third", SETTLES, |s| s.leader.is_some() && s.consistent)?;
    lab.apply_stampers(asked, std::slice::from_ref(&another))?;
    run.took("votes", Some(counted.elapsed()));
    workloads.push(another);
    lab.start(lost)?;
    lab.until(asked, "all to run", SETTLES, |s| workloads.iter().all(|w| s.running(w).is_some()))?;
    lab.until_healthy(SETTLES)?;
    check_at_most_once(lab, &mut run, workloads)?;
    Ok(run)
}
