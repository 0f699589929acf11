//! Two of three voters are lost for good, and an operator recovers the cluster on the third one. Singletons wait until
//! the lost nodes are accounted for. A lost node that comes back is refused, until an operator has it rejoin.

use crate::lab::{
    Lab, LabError,
    report::{Report, Run},
    scenario::{SETTLES, check_at_most_once, in_lab, of_founders, start_stampers},
    stamp::Stamps,
    state::Status,
    wait::{stays_true, wait_until},
};
use std::{
    process::Command,
    time::{Duration, Instant},
};

const HOSTS: usize = 4;
const VOTERS: usize = 3;
/// Longer than a lease and an election.
const WATCHED: Duration = Duration::from_secs(6);
const WEB: &str =
    "[workload.web]\nkind = \"replicas\"\nreplicas = 2\nexec.command = [\"/bin/sleep\", \"1000\"]\n";

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    for round in 0..count {
        in_lab(of_founders(HOSTS, VOTERS), |lab| {
            let done = match round % 3 {
                0 => lose_disks(lab),
                1 => lose_for_a_while(lab),
                _ => lose_contact(lab),
            }?;
            report.add(done);
            Ok(())
        })?;
    }
    Ok(())
}

/// One surviving voter, the lost ones, and the node without a vote.
struct Cast {
    survivor: usize,
    lost: Vec<usize>,
    workloads: Vec<String>,
}

impl Cast {
    fn names(&self, lab: &Lab) -> String {
        self.lost.iter().map(|host| lab.hosts[*host].name.clone()).collect::<Vec<_>>().join(",")
    }
}

fn prepare(lab: &mut Lab) -> Result<Cast, LabError> {
    let workloads = start_stampers(lab, HOSTS)?;
    lab.apply(0, "web.toml", WEB)?;
    let status = lab.until_healthy(SETTLES)?;
    let voters = status.nodes.iter().filter(|n| n.voter).map(|n| lab.number(&n.name));
    let mut lost = voters.collect::<Result<Vec<usize>, LabError>>()?;
    let survivor = lost.remove(0);
    let early = lab.cli(survivor, &["raft", "recover", "--yes"])?;
    if early.code != Some(1) || !early.stderr.contains("needs no recovery") {
        return Err(LabError::Failed(format!("a healthy cluster was to be recovered: {early:?}")));
    }
    Ok(Cast { survivor, lost, workloads })
}

/// The lost hosts are destroyed, and the operator says so.
fn lose_disks(lab: &mut Lab) -> Result<Run, LabError> {
    let cast = prepare(lab)?;
    let mut run = Run::new("two of three voters destroyed");
    let begun = Instant::now();
    lose(lab, &cast)?;
    let off = cast.names(lab);
    lab.ask(cast.survivor, &["raft", "recover", "--yes", "--off", &off])?;
    run.took("leads", Some(begun.elapsed()));
    lab.until(cast.survivor, "all workloads", SETTLES, |s| {
        cast.workloads.iter().all(|w| s.running(w).is_some()) && runs(s, "web", 2)
    })?;
    run.took("workloads", Some(begun.elapsed()));
    let events = lab.ask(cast.survivor, &["events"])?;
    run.check(events.contains("the cluster was recovered on"), || format!("not in the events: {events}"));
    check_at_most_once(lab, &mut run, &cast.workloads)?;
    Ok(run)
}

/// The lost hosts come back.
fn lose_for_a_while(lab: &mut Lab) -> Result<Run, LabError> {
    let cast = prepare(lab)?;
    let mut run = Run::new("two of three voters lost for a while");
    lose(lab, &cast)?;
    let told = lab.ask(cast.survivor, &["raft", "recover", "--yes"])?;
    run.check(told.contains("holdfast node confirm-off"), || format!("it names no next step: {told}"));
    lab.until(cast.survivor, "the replicas", SETTLES, |s| runs(s, "web", 2))?;
    // One confirmation isn't enough.
    let first = lab.hosts[cast.lost[0]].name.clone();
    lab.ask(cast.survivor, &["node", "confirm-off", &first, "--yes"])?;
    let before = newest(lab, &cast)?;
    stays_true("no singleton starts", WATCHED, || {
        let now = newest(lab, &cast).map_err(|e| e.to_string())?;
        if now == before { Ok(()) } else { Err(format!("generations {before:?}, then {now:?}")) }
    })
    .unwrap_or_else(|e| run.problems.push(e.to_string()));

    // Together the lost voters are a majority of the old cluster.
    for host in &cast.lost {
        lab.power_on(*host)?;
    }
    for host in cast.lost.clone() {
        let refused = wait_until("a lost node to be refused", SETTLES, || refusal(lab, host))?;
        run.check(refused.contains("holdfast rejoin"), || format!("no way back is named: {refused}"));
        lab.hosts[host].wait_for_end()?;
        rejoin(lab, host)?;
        lab.start(host)?;
    }
    let back = Instant::now();
    lab.until(cast.survivor, "all to be members with their work", SETTLES, |s| {
        s.in_state("alive") == HOSTS && cast.workloads.iter().all(|w| s.running(w).is_some())
    })?;
    run.took("rejoined", Some(back.elapsed()));
    check_at_most_once(lab, &mut run, &cast.workloads)?;
    Ok(run)
}

/// The lost hosts are only cut off, and go on as the old cluster. Neither side takes the other's singletons.
fn lose_contact(lab: &mut Lab) -> Result<Run, LabError> {
    let cast = prepare(lab)?;
    let mut run = Run::new("two of three voters cut off");
    let others: Vec<usize> = (0..HOSTS).filter(|host| !cast.lost.contains(host)).collect();
    lab.net().drop_between(&cast.lost, &others)?;
    lab.net().drop_between(&others, &cast.lost)?;
    let advises = |s: &Status| s.reasons.iter().any(|reason| reason.contains("holdfast raft recover"));
    lab.until(cast.survivor, "the advice", SETTLES, advises)?;
    lab.ask(cast.survivor, &["raft", "recover", "--yes"])?;
    lab.until(cast.survivor, "the replicas", SETTLES, |s| runs(s, "web", 2))?;
    lab.net().heal()?;
    lab.until(cast.survivor, "a word about the old cluster", SETTLES, |s| {
        s.reasons.iter().any(|reason| reason.contains("two clusters run side by side"))
    })?;
    for host in cast.lost.clone() {
        let name = lab.hosts[host].name.clone();
        let refused = lab.cli(cast.survivor, &["node", "confirm-off", &name, "--yes"])?;
        run.check(refused.code == Some(1) && refused.stderr.contains("answers"), || format!("{refused:?}"));
        let status = lab.status(host).map_err(LabError::Failed)?;
        run.check(status.leader.is_some(), || format!("the old cluster lost its leader: {}", status.brief()));
    }
    for host in &cast.lost {
        rejoin(lab, *host)?;
    }
    for host in cast.lost.clone() {
        lab.hosts[host].kill();
        lab.start(host)?;
    }
    lab.until(cast.survivor, "all to be members with their work", SETTLES, |s| {
        s.in_state("alive") == HOSTS && cast.workloads.iter().all(|w| s.running(w).is_some())
    })?;
    check_at_most_once(lab, &mut run, &cast.workloads)?;
    Ok(run)
}

/// Cuts the power of the lost hosts, and waits until the status advises a recovery.
fn lose(lab: &mut Lab, cast: &Cast) -> Result<(), LabError> {
    for host in &cast.lost {
        lab.power_off(*host)?;
    }
    let advises = |s: &Status| s.reasons.iter().any(|reason| reason.contains("holdfast raft recover"));
    lab.until(cast.survivor, "the advice", SETTLES, advises).map(drop)
}

fn runs(status: &Status, workload: &str, count: u32) -> bool {
    status.workloads.iter().any(|w| w.name == workload && w.running == count)
}

/// The newest generation of each singleton that has run.
fn newest(lab: &Lab, cast: &Cast) -> Result<Vec<Option<u64>>, LabError> {
    let of = |workload: &String| Ok(Stamps::read(&lab.stamps(workload))?.newest().map(|(number, _)| number));
    cast.workloads.iter().map(of).collect()
}

/// The line of the agent's log that says why it ended.
fn refusal(lab: &Lab, host: usize) -> Result<String, String> {
    let log = std::fs::read_to_string(lab.hosts[host].log()).map_err(|e| e.to_string())?;
    let line = log.lines().rev().find(|line| line.contains("the cluster was recovered on"));
    line.map(ToOwned::to_owned).ok_or_else(|| "nothing is in its log".to_owned())
}

fn rejoin(lab: &Lab, host: usize) -> Result<(), LabError> {
    let mut command = Command::new(lab.binary());
    command.args(["rejoin", "--config"]).arg(lab.hosts[host].config());
    let done = crate::lab::command::output(command, None, SETTLES)?;
    if done.code == Some(0) {
        Ok(())
    } else {
        Err(LabError::Failed(format!("`holdfast rejoin` failed: {done:?}")))
    }
}
