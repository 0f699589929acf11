//! Every host is replaced by a new machine with an empty disk, one after the other. Singletons run and a client writes
//! all the time. At the end, none of the first voters is left.

use crate::lab::{
    Lab, LabError,
    report::{Report, Run},
    scenario::{FIVE, SETTLES, check_at_most_once, in_lab, start_stampers},
    wait::wait_until,
    writer::Writer,
};
use serde::Deserialize;
use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

const WRITES_EVERY: Duration = Duration::from_millis(300);

#[derive(Deserialize)]
pub(super) struct RaftStatus {
    pub(crate) voters: Vec<Voter>,
}

#[derive(Deserialize)]
pub(super) struct Voter {
    id: String,
    online: bool,
}

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    for _ in 0..count {
        in_lab(FIVE, |lab| {
            let done = replace_all(lab)?;
            report.add(done);
            Ok(())
        })?;
    }
    Ok(())
}

fn replace_all(lab: &mut Lab) -> Result<Run, LabError> {
    lab.until_healthy(SETTLES)?;
    lab.ask(0, &["raft", "voters", "3"])?;
    let first = wait_for_voters(lab, 0, &BTreeSet::new())?;
    let workloads = start_stampers(lab, 3)?;
    let writer = Writer::start(lab, WRITES_EVERY);
    let mut run = Run::new("five hosts replaced, one after the other");
    let began = Instant::now();
    let mut replaced = BTreeSet::new();
    for host in 0..lab.hosts.len() {
        let asked = (host + 1) % lab.hosts.len();
        let name = lab.hosts[host].name.clone();
        replaced.insert(node_id(lab, asked, &name)?);
        lab.power_off(host)?;
        lab.until(asked, "it to be dead", SETTLES, |s| s.node(&name).is_some_and(|n| n.state == "dead"))?;
        lab.ask(asked, &["node", "remove", &name])?;
        lab.hosts[host].replace_disk()?;
        lab.power_on(host)?;
        lab.until(asked, "the new machine to join", SETTLES, |s| s.in_state("alive") == 5)?;
        wait_for_voters(lab, asked, &replaced)?;
    }
    run.took("all replaced", Some(began.elapsed()));
    let last = wait_for_voters(lab, 0, &first)?;
    run.check(last.is_disjoint(&first), || format!("still voting: {:?}", last.intersection(&first)));
    let written = writer.stop();
    run.check(written.len() > 20, || format!("only {} writes were acknowledged", written.len()));
    let end = lab.until(0, "all singletons to run", SETTLES, |s| {
        s.consistent && workloads.iter().all(|w| s.running(w).is_some())
    })?;
    let there: BTreeSet<&str> = end.workloads.iter().map(|w| w.name.as_str()).collect();
    let lost: Vec<&String> = written.iter().filter(|name| !there.contains(name.as_str())).collect();
    if !lost.is_empty() {
        return Err(LabError::Failed(format!("acknowledged and lost: {lost:?}")));
    }
    check_at_most_once(lab, &mut run, &workloads)?;
    Ok(run)
}

pub(super) fn raft_status(lab: &Lab, asked: usize) -> Result<RaftStatus, String> {
    let text = lab.ask(asked, &["raft", "status", "--json"]).map_err(|e| e.to_string())?;
    serde_json::from_str(&text).map_err(|e| format!("{e} in {text}"))
}

/// Waits until three voters are online and none of them is in `gone`. Returns their ids.
fn wait_for_voters(lab: &Lab, asked: usize, gone: &BTreeSet<String>) -> Result<BTreeSet<String>, LabError> {
    let mut ids = BTreeSet::new();
    wait_until("three voters", SETTLES * 2, || {
        let status = raft_status(lab, asked)?;
        ids = status.voters.iter().map(|voter| voter.id.clone()).collect();
        let online = status.voters.iter().all(|voter| voter.online);
        if ids.len() == 3 && online && ids.is_disjoint(gone) { Ok(()) } else { Err(format!("{ids:?}")) }
    })?;
    Ok(ids)
}

fn node_id(lab: &Lab, asked: usize, name: &str) -> Result<String, LabError> {
    #[derive(Deserialize)]
    struct Node {
        id: String,
    }
    let text = lab.ask(asked, &["node", "show", name, "--json"])?;
    serde_json::from_str::<Node>(&text)
        .map(|node| node.id)
        .map_err(|e| LabError::Failed(format!("{e} in {text}")))
}
