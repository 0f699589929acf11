//! Injects faults of many kinds, each at random strength, and judges the first cause that an operator is told: whether
//! it is right, how sure it is, and how long after the fault it comes.
//!
//! Hosts lose power, the network, their agent's process and processor time for real, and workloads fail for real. What
//! the kernel measures for the whole machine is doubled (`host_files`): memory, the speed of disks, and the kernel's
//! messages. A host's clock is doubled by `faketime`. Its disk is an image, which fills and fails for real.

mod hosts;
mod table;
mod workloads;

use super::{FIVE, SETTLES, in_empty_lab};
use crate::lab::{
    Lab, LabError,
    host_files::HostFiles,
    network::installed,
    report::{Report, Run},
    state::{Alert, Alerts, Failure},
    wait::wait_until,
};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::SliceRandom as _};
use std::{
    any::Any,
    path::PathBuf,
    time::{Duration, Instant},
};
use table::{Row, Table};

/// After this time without a verdict, there is none.
const VERDICT_WITHIN: Duration = Duration::from_secs(20);
/// `NodeTrouble` reports these causes only once they have lasted for `BURST`.
const BURSTY_CAUSES: [&str; 2] = ["network_lossy", "cpu_starved"];
const BURST: Duration = Duration::from_secs(30);
/// How long other subjects are watched after the verdict: they may be given a cause that isn't theirs.
const OTHERS_WATCHED: Duration = Duration::from_secs(3);

/// A kind of fault.
struct Kind {
    name: &'static str,
    /// The word of the right cause.
    cause: &'static str,
    /// Whether `cargo test` runs it.
    short: bool,
    inject: fn(&mut Field<'_>) -> Result<Fault, LabError>,
}

/// Faults that are injected one after another in one cluster. Each host that dies leaves fewer for the next one.
struct Group {
    kinds: &'static [Kind],
    prepare: fn(&mut Field<'_>) -> Result<(), LabError>,
}

const GROUPS: [&[Group]; 2] = [hosts::GROUPS, workloads::GROUPS];

/// The cluster in which faults are injected.
struct Field<'a> {
    lab: &'a mut Lab,
    files: Vec<HostFiles>,
    /// The hosts that have had no fault yet, in random order.
    fresh: Vec<usize>,
    random: StdRng,
}

/// Where an operator finds the cause.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Shown {
    /// In the record of a failure.
    Failure,
    /// In an alert, as nothing has failed.
    Alert,
}

/// An injected fault.
struct Fault {
    /// The nodes or workloads that have it.
    subjects: Vec<String>,
    /// What the fault of another one began with. It has a cause of its own.
    first: Option<&'static str>,
    began: Instant,
    shown: Shown,
    /// Dropping it ends the fault.
    ends: Option<Box<dyn Any>>,
}

/// A cause that is stated about a node or workload.
#[derive(Clone, Debug, PartialEq)]
struct Claim {
    subject: String,
    cause: String,
    /// In percent. An alert has no number; it states its cause as a fact.
    confidence: u32,
    text: String,
}

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    let (mut table, short, only) = (Table::default(), report.ask.short, report.ask.only.clone());
    let first_seed = report.ask.seed.unwrap_or(0);
    for seed in (first_seed..).take(count) {
        for (number, group) in GROUPS.iter().copied().flatten().enumerate() {
            let is_asked = |kind: &&Kind| (kind.short || !short) && kind.name.contains(&only);
            let kinds: Vec<&Kind> = group.kinds.iter().filter(is_asked).collect();
            if kinds.is_empty() {
                continue;
            }
            in_empty_lab(FIVE.on_disk(), |lab| {
                let mut field = Field::new(lab, seed << 8 | number as u64)?;
                (group.prepare)(&mut field)?;
                for kind in kinds {
                    let row = field.judge(kind)?;
                    report.add(row.run(short));
                    table.0.push(row);
                }
                Ok(())
            })?;
        }
    }
    for line in table.lines() {
        report.note(line);
    }
    if !short {
        let mut run = Run::new("all kinds together");
        run.problems = table.missed_targets();
        report.add(run);
    }
    Ok(())
}

impl<'a> Field<'a> {
    fn new(lab: &'a mut Lab, seed: u64) -> Result<Self, LabError> {
        let mut random = StdRng::seed_from_u64(seed);
        let mut fresh: Vec<usize> = (0..lab.hosts.len()).collect();
        fresh.shuffle(&mut random);
        let files = lab.hosts.iter_mut().map(|host| HostFiles::give(host, random.random()));
        let files = files.collect::<Result<_, _>>()?;
        Ok(Self { lab, files, fresh, random })
    }

    /// A host that had no fault yet.
    fn next_host(&mut self) -> Result<usize, LabError> {
        self.fresh.pop().ok_or_else(|| LabError::Failed("each host has had a fault already".to_owned()))
    }

    fn name(&self, host: usize) -> String {
        self.lab.hosts[host].name.clone()
    }

    /// Where the hosts see their own disks.
    fn disk_of(&self, host: usize) -> Result<PathBuf, LabError> {
        let pid = self.lab.agent_pid(host)?;
        let disk = self.lab.disk();
        Ok(PathBuf::from(format!("/proc/{pid}/root")).join(disk.strip_prefix("/").unwrap_or(&disk)))
    }

    /// A random time of this many milliseconds.
    fn wait(&mut self, ms: core::ops::Range<u64>) {
        std::thread::sleep(Duration::from_millis(self.random.random_range(ms)));
    }

    fn judge(&mut self, kind: &Kind) -> Result<Row, LabError> {
        // On a busy machine, a host may have the same trouble without this fault.
        let before = wait_until("alerts with the same cause to end", SETTLES, || {
            let (claims, _) = self.claims(Shown::Alert).map_err(|error| error.to_string())?;
            let same = claims.iter().find(|claim| claim.confidence == 100 && claim.cause == kind.cause);
            same.map_or(Ok(()), |claim| Err(format!("{claim:?}"))).map(|()| claims.clone())
        })?;
        let is_known =
            |claim: &Claim| before.iter().any(|b| (&b.subject, &b.cause) == (&claim.subject, &claim.cause));
        let fault = (kind.inject)(self)?;
        let mut row = Row::new(kind.name, kind.cause);
        let mut others: Vec<Claim> = Vec::new();
        let is_delayed = fault.shown == Shown::Alert && BURSTY_CAUSES.contains(&kind.cause);
        let deadline = if is_delayed { VERDICT_WITHIN + BURST } else { VERDICT_WITHIN };
        let mut told_at = None;
        loop {
            // An agent that is asked may be the one that has just lost the leader.
            let claims = self.claims(fault.shown);
            let now = fault.began.elapsed();
            if let Ok((claims, unexplained)) = claims {
                let (own, other): (Vec<Claim>, Vec<Claim>) = claims
                    .into_iter()
                    .filter(|claim| !is_known(claim) && Some(&*claim.subject) != fault.first)
                    .partition(|claim| fault.subjects.contains(&claim.subject));
                others.extend(other.into_iter().filter(|claim| claim.cause != kind.cause));
                let found = |subject: &String| own.iter().find(|claim| claim.subject == *subject);
                if told_at.is_none() && fault.subjects.iter().all(|subject| found(subject).is_some()) {
                    told_at = Some(now);
                    let wrong = own.iter().find(|claim| claim.cause != kind.cause);
                    row.tell(wrong.unwrap_or(&own[0]), now);
                }
                if told_at.is_none() && now >= deadline {
                    row.text = unexplained.join(", ");
                    break;
                }
                if let Some(last) = own.iter().find(|claim| claim.cause != row.found) {
                    row.later = format!("{} {} %", last.cause, last.confidence);
                }
            }
            if told_at.is_some_and(|at| now >= at + OTHERS_WATCHED) || now >= deadline + VERDICT_WITHIN {
                break;
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        if !row.is_right() {
            self.print_recordings(&fault.subjects);
        }
        others.sort_by(|a, b| (&a.subject, &a.cause).cmp(&(&b.subject, &b.cause)));
        others.dedup_by(|a, b| (&a.subject, &a.cause) == (&b.subject, &b.cause));
        row.others = others;
        drop(fault.ends);
        self.lab.net().heal()?;
        Ok(row)
    }

    /// What the nodes recorded before a wrong verdict.
    fn print_recordings(&self, subjects: &[String]) {
        for name in subjects.iter().filter(|name| self.lab.number(name).is_ok()) {
            let asked = self.fresh.first().copied().unwrap_or_default();
            match self.lab.ask(asked, &["node", "recording", name]) {
                Ok(text) => println!("{text}"),
                Err(error) => println!("no recording of {name}: {error}"),
            }
        }
    }

    /// The causes that are stated now, and what has failed without one.
    fn claims(&self, shown: Shown) -> Result<(Vec<Claim>, Vec<String>), LabError> {
        let asked = self.fresh.iter().chain(&[0, 1, 2, 3, 4]);
        let mut last = LabError::Failed("no agent runs".to_owned());
        for host in asked.copied().filter(|host| self.lab.hosts[*host].pid().is_some()) {
            match self.claims_of(host, shown) {
                Ok(found) => return Ok(found),
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    fn claims_of(&self, host: usize, shown: Shown) -> Result<(Vec<Claim>, Vec<String>), LabError> {
        let (mut claims, mut unexplained) = (Vec::new(), Vec::new());
        let failures: Vec<Failure> = self.lab.failures(host).map_err(LabError::Failed)?;
        for failure in failures.into_iter().filter(|failure| failure.caused_by.is_none()) {
            let subject = failure.subject.name;
            match failure.diagnosis.filter(|found| found.confidence > 0.0) {
                Some(found) => claims.push(Claim {
                    subject,
                    cause: found.cause,
                    confidence: (found.confidence * 100.0).round() as u32,
                    text: found.summary,
                }),
                None => unexplained.push(subject),
            }
        }
        let text = self.lab.ask(host, &["alert", "list", "--json"])?;
        let alerts: Alerts = serde_json::from_str(&text)
            .map_err(|e| LabError::Failed(format!("alert list: {e} in {text}")))?;
        for Alert { alert, labels, summary } in alerts.alerts {
            let Some((node, cause)) = labels.get("node").zip(labels.get("cause")) else { continue };
            // What precedes the death of a node isn't yet its record.
            if shown == Shown::Alert && ["NodeTrouble", "AgentDown"].contains(&&*alert) {
                let (subject, cause) = (node.clone(), cause.clone());
                claims.push(Claim { subject, cause, confidence: 100, text: summary });
            }
        }
        Ok((claims, unexplained))
    }
}

/// Whether the clock of a host can be changed here.
fn clock_library() -> Option<PathBuf> {
    let directory = PathBuf::from("/usr/lib").join(format!("{}-linux-gnu", std::env::consts::ARCH));
    installed("faketime").then(|| directory.join("faketime/libfaketime.so.1")).filter(|path| path.exists())
}

/// Waits until all workloads run.
fn until_running(lab: &Lab, workloads: &[&str]) -> Result<(), LabError> {
    let all = |s: &crate::lab::state::Status| {
        let healthy = |name: &&str| s.workloads.iter().any(|w| w.name == **name && w.healthy == w.desired);
        workloads.iter().all(healthy)
    };
    lab.until(0, "all workloads to be healthy", SETTLES, all).map(drop)
}
