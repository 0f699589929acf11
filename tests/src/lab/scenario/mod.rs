//! The scenarios of the lab, one file for each kind of fault. Each scenario checks what must hold, and measures times.

mod agents;
mod campaign;
mod causes;
mod cluster;
mod databases;
mod detect;
mod doctor;
mod drill;
mod ending;
mod footprint;
mod hosts;
mod idle;
mod list;
mod many;
mod network;
mod providers;
mod simulate;
mod teller;
mod volumes;
mod workloads;

pub use list::ALL;

use super::{
    Lab, LabError, Plan,
    network::{Missing, installed, missing},
    options::ScenarioOptions,
    random,
    report::{self, Report, Run},
    stamp::Stamps,
    turns::Load,
};
use std::time::Duration;

/// The workloads of a node move when its agent has been gone or stalled for this long.
const AGENT_TIMEOUT: Duration = Duration::from_secs(60);
/// The time limit for everything that the cluster does by itself, on a busy machine, too.
const SETTLES: Duration = Duration::from_secs(30);

pub struct Scenario {
    pub name: &'static str,
    pub about: &'static str,
    /// The number of runs in `cargo test`. 0 if it can't run there, or needs too long.
    pub short: usize,
    /// The default number of runs.
    pub usual: usize,
    /// Decides which scenarios `cargo test` runs beside it.
    pub load: Load,
    pub namespaces: bool,
    /// Another program that must be installed.
    pub peer: Option<&'static str>,
    run: fn(&mut Report, usize) -> Result<(), LabError>,
}

impl Scenario {
    /// Why the scenario can't run on this machine, if it can't.
    #[must_use]
    pub fn missing(&self) -> Option<Missing> {
        let peer = || self.peer.filter(|p| !installed(p)).map(Missing::Peer);
        self.namespaces.then(missing).flatten().or_else(peer)
    }

    /// Runs the scenario `count` times. After an error, the report still contains what was measured before.
    #[must_use]
    pub fn run(&self, count: usize, ask: ScenarioOptions) -> Report {
        let mut report = Report::new(self.name, ask);
        random::start(report.ask.seed());
        if let Err(error) = (self.run)(&mut report, count) {
            report.add_error(&error);
        }
        report
    }
}

/// Five hosts, all founders: the usual cluster.
const FIVE: Plan = Plan::in_namespaces(5);
/// Five hosts, three of them voters.
const THREE_OF_FIVE: Plan = Plan::in_namespaces(5).with_founders(3);

/// Three founders on loopback, without namespaces.
const THREE_HERE: Plan = Plan::on_loopback(3);

/// This number of hosts, all founders.
const fn of(hosts: usize) -> Plan {
    Plan::in_namespaces(hosts)
}

/// This number of hosts, of which `expect` found the cluster.
const fn of_founders(hosts: usize, expect: usize) -> Plan {
    of(hosts).with_founders(expect)
}

/// Founds a cluster and runs `body` in it. If that fails, the lab's files are kept.
fn in_lab(plan: Plan, body: impl FnOnce(&mut Lab) -> Result<(), LabError>) -> Result<(), LabError> {
    in_empty_lab(plan, |lab| lab.found().and_then(|()| body(lab)))
}

/// Like `in_lab`, but no agent is started.
fn in_empty_lab(plan: Plan, body: impl FnOnce(&mut Lab) -> Result<(), LabError>) -> Result<(), LabError> {
    let mut lab = Lab::new(plan)?;
    let failed_runs = report::failed_runs();
    let mut done = body(&mut lab).and_then(|()| ending::restart_if_due(&mut lab));
    // After an error, too: it may have come before the scenario's own check.
    if let Some(overlap) = find_overlap(&lab) {
        let error = done.err().map_or_else(String::new, |error| format!("; {error}"));
        done = Err(LabError::Failed(overlap + &error));
    }
    if done.is_err() || report::failed_runs() > failed_runs {
        lab.keep_files();
    }
    done
}

/// Two instances of a singleton that ran at the same time, by all stamps in the lab's directory.
fn find_overlap(lab: &Lab) -> Option<String> {
    let files = std::fs::read_dir(lab.directory()).ok()?.flatten().map(|entry| entry.path());
    files.filter(|path| path.extension().is_some_and(|end| end == "stamps")).find_map(|path| {
        let (one, other, both) = Stamps::read(&path).ok()?.overlap()?;
        Some(format!("{path:?}: generations {one} and {other} both ran for {both:?}"))
    })
}

fn names(stem: &str, count: usize) -> Vec<String> {
    (1..=count).map(|n| format!("{stem}-{n}")).collect()
}

/// Applies `count` singletons that write stamps, and waits until all run.
fn start_stampers(lab: &Lab, count: usize) -> Result<Vec<String>, LabError> {
    let workloads = names("counter", count);
    lab.apply_stampers(0, &workloads)?;
    lab.until(0, "all singletons to run", SETTLES, |s| workloads.iter().all(|w| s.running(w).is_some()))?;
    for workload in &workloads {
        super::wait::wait_until("the first stamp", SETTLES, || {
            Stamps::read(&lab.stamps(workload)).map_err(|e| e.to_string())
        })?;
    }
    Ok(workloads)
}

/// Applies a singleton that writes stamps for each kind of lease, and waits until all run. Their names are `short`,
/// `long` and `none`.
fn start_stampers_of_each_lease(lab: &Lab) -> Result<Vec<String>, LabError> {
    let stamper = std::env::current_exe().map_err(LabError::io("find this program"))?;
    let kinds = [("short", "0s"), ("long", "1m"), ("none", "confirmed")];
    let workload = |(name, after): (&str, &str)| {
        let file = lab.stamps(name);
        format!(
            "[workload.{name}]\nexec.command = [{stamper:?}, \"stamp\", {file:?}]\nrecovery.move_after = \"{after}\"\n"
        )
    };
    lab.apply(0, "leases.toml", &kinds.map(workload).concat())?;
    lab.until(0, "all singletons to run", SETTLES, |s| {
        kinds.iter().all(|(name, _)| s.running(name).is_some())
    })?;
    Ok(kinds.map(|(name, _)| name.to_owned()).to_vec())
}

/// The longest time without stamps at the newest move of each workload.
fn gap(lab: &Lab, work: &[&String]) -> Result<Option<Duration>, LabError> {
    let mut longest = None;
    for workload in work {
        longest = longest.max(Stamps::read(&lab.stamps(workload))?.last_gap());
    }
    Ok(longest)
}

/// Checks promise 1, at most one running instance, by the workloads' stamps.
fn check_at_most_once(lab: &Lab, run: &mut Run, workloads: &[String]) -> Result<(), LabError> {
    for workload in workloads {
        if let Some((one, other, both)) = Stamps::read(&lab.stamps(workload))?.overlap() {
            run.problems.push(format!("{workload}: generations {one} and {other} both ran for {both:?}"));
        }
    }
    Ok(())
}
