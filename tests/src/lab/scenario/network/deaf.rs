//! A host loses or rejects incoming packets, while the others still hear all or some of what it sends: one-way faults,
//! firewalls that reject, no TCP, no large packets. What it can't keep running must run elsewhere, and the cluster must
//! report that the host gets no commands.

use super::partition::{runs_on, voters_and_others};
use crate::lab::{
    Lab, LabError,
    network::address,
    report::{Report, Run},
    scenario::{SETTLES, THREE_OF_FIVE, check_at_most_once, gap, in_lab, start_stampers},
};
use std::time::{Duration, Instant};

/// The time limit for moving the host's workloads, on a busy machine.
const SERVES_WITHIN: Duration = Duration::from_secs(12);
/// The time limit for moving the workloads of a host that gets no commands. They move when its agent has been away for
/// `agent_timeout`, or after the deadline of a stop.
const DRAINED_WITHIN: Duration = Duration::from_secs(90);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// Packets from the voters are dropped.
    NoVoters,
    /// A firewall rejects all incoming packets.
    Rejects,
    /// TCP is dropped, UDP isn't.
    NoTcp,
    /// Packets of more than 600 bytes are dropped.
    NoLarge,
}

const FAULTS: [Fault; 4] = [Fault::NoVoters, Fault::Rejects, Fault::NoTcp, Fault::NoLarge];

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    for fault in FAULTS.into_iter().cycle().take(count) {
        // A new cluster each time, because a node that returns has no workloads that could move again.
        in_lab(THREE_OF_FIVE, |lab| {
            let workloads = start_stampers(lab, 8)?;
            let done = inject_fault(lab, fault, &workloads)?;
            report.add(done);
            Ok(())
        })?;
    }
    Ok(())
}

fn inject_fault(lab: &mut Lab, fault: Fault, workloads: &[String]) -> Result<Run, LabError> {
    let status = lab.until_healthy(SETTLES)?;
    let (voters, others) = voters_and_others(lab, &status)?;
    let runs_one = |h: &&usize| workloads.iter().any(|w| runs_on(&status, w, &lab.hosts[**h].name));
    let Some(node) = others.iter().find(runs_one).copied() else {
        return Err(LabError::Failed(format!("no work outside the voters: {}", status.brief())));
    };
    let name = lab.hosts[node].name.clone();
    let work: Vec<&String> = workloads.iter().filter(|w| runs_on(&status, w, &name)).collect();
    let mut run = Run::new(format!("{name}: {fault:?}, with {} singletons", work.len()));
    let began = Instant::now();
    let rules: Vec<String> = match fault {
        Fault::NoVoters => voters.iter().map(|v| format!("ip saddr {} drop", address(*v))).collect(),
        Fault::Rejects => {
            vec!["iif eth0 meta l4proto tcp reject with tcp reset".to_owned(), "iif eth0 reject".to_owned()]
        }
        Fault::NoTcp => vec!["iif eth0 meta l4proto tcp drop".to_owned()],
        Fault::NoLarge => vec!["iif eth0 meta length > 600 drop".to_owned()],
    };
    lab.net().filter(node, &rules)?;
    if fault == Fault::NoTcp {
        lab.until(voters[0], "the host to be reported", SETTLES, |s| {
            s.health != "healthy" && s.node(&name).is_some_and(|n| n.agent != "up")
        })?;
        run.took("told", Some(began.elapsed()));
    }
    if matches!(fault, Fault::NoTcp | Fault::NoLarge) {
        lab.ask(voters[0], &["node", "drain", &name, "--no-wait"])?;
    }
    let within =
        if matches!(fault, Fault::NoVoters | Fault::Rejects) { SERVES_WITHIN } else { DRAINED_WITHIN };
    lab.until(voters[0], "its work elsewhere", within, |s| {
        work.iter().all(|w| s.running(w).is_some_and(|i| i.node.as_deref().is_some_and(|n| n != name)))
    })?;
    run.took("moved", Some(began.elapsed()));
    run.took("gap", gap(lab, &work)?);
    lab.net().heal()?;
    if matches!(fault, Fault::NoTcp | Fault::NoLarge) {
        lab.ask(voters[0], &["node", "undrain", &name])?;
    }
    let healed = Instant::now();
    lab.until_healthy(DRAINED_WITHIN)?;
    run.took("healed", Some(healed.elapsed()));
    check_at_most_once(lab, &mut run, workloads)?;
    Ok(run)
}
