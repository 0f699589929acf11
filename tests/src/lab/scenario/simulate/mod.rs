//! The prediction of `holdfast simulate` must be what happens when the host is then lost.

mod kinds;

use super::{FIVE, SETTLES, in_lab, start_stampers};
use crate::lab::{
    Lab, LabError,
    report::{Report, Run},
    state::Status,
};
use serde::Deserialize;
use std::{collections::BTreeMap, time::Duration};

#[derive(Debug, Deserialize)]
struct Simulated {
    majority: bool,
    notes: Vec<String>,
    interruptions: Vec<Interruption>,
}

#[derive(Debug, Deserialize)]
struct Interruption {
    workload: String,
    to: Option<String>,
    away_ms: Option<u64>,
}

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    if "singletons".contains(&report.ask.only) {
        singletons(report, count)?;
    }
    kinds::run(report)
}

fn simulate_loss(lab: &Lab, asked: usize, name: &str) -> Result<Simulated, LabError> {
    let file = lab.write("loss.txt", &format!("# one host\nnode {name} lost\n"))?;
    let text = lab.ask(asked, &["simulate", "--json", &file.to_string_lossy()])?;
    serde_json::from_str(&text).map_err(|error| LabError::Failed(format!("simulate: {error}: {text}")))
}

fn singletons(report: &mut Report, count: usize) -> Result<(), LabError> {
    in_lab(FIVE, |lab| {
        // More than one for each host, so that the lost work is spread.
        let workloads = start_stampers(lab, 2 * FIVE.hosts)?;
        for round in 0..count {
            let done = compare(lab, round, &workloads)?;
            report.add(done);
        }
        Ok(())
    })
}

fn places(status: &Status, workloads: &[String]) -> BTreeMap<String, Option<String>> {
    let place = |name: &String| (name.clone(), status.running(name).and_then(|one| one.node.clone()));
    workloads.iter().map(place).collect()
}

fn compare(lab: &mut Lab, round: usize, workloads: &[String]) -> Result<Run, LabError> {
    let before = lab.until_healthy(SETTLES)?;
    let busy = |host: &usize| {
        before
            .workloads
            .iter()
            .flat_map(|w| &w.instances)
            .any(|one| one.node.as_deref() == Some(lab.hosts[*host].name.as_str()))
    };
    let hosts = lab.hosts.len();
    let victim = (round..round + hosts).map(|host| host % hosts).find(busy);
    let victim = victim.ok_or_else(|| LabError::Failed("no host has work".into()))?;
    let (asked, name) = ((victim + 1) % hosts, lab.hosts[victim].name.clone());
    let simulated = simulate_loss(lab, asked, &name)?;
    let mut run = Run::new(format!("simulate the loss of {name}, then lose it"));
    run.check(simulated.majority, || "four of five voters are a majority".into());
    let mut predicted = places(&before, workloads);
    for one in &simulated.interruptions {
        predicted.insert(one.workload.clone(), one.to.clone());
    }
    let now = places(&lab.status(asked).map_err(LabError::Failed)?, workloads);
    run.check(now == places(&before, workloads), || format!("the simulation changed something: {now:?}"));
    let longest = simulated.interruptions.iter().filter_map(|one| one.away_ms).max();
    run.took("predicted", longest.map(Duration::from_millis));

    lab.power_off(victim)?;
    let moved = lab.until(asked, &format!("the work of {name} elsewhere"), SETTLES, |status| {
        let places = places(status, workloads);
        places.values().all(|node| node.as_ref().is_some_and(|node| *node != name))
    })?;
    let happened = places(&moved, workloads);
    run.check(happened == predicted, || format!("predicted {predicted:?}, but it became {happened:?}"));
    lab.power_on(victim)?;
    lab.wait_until_back(asked, &name, SETTLES)?;
    Ok(run)
}
