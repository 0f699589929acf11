//! Random faults for a long time, one or two at once, while singletons run and a client writes. After each round all
//! faults end, and the invariants are checked. One seed determines the order of the faults.

use super::{
    FIVE, check_at_most_once,
    hosts::disk::{Disk, Stop},
    in_empty_lab, start_stampers, start_stampers_of_each_lease,
};
use crate::{
    lab::{
        Lab, LabError,
        command::Output,
        report::{Report, Run},
        state::Status,
        wait::wait_until,
        writer::Writer,
    },
    sim::rng::Rng,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

const SHORT: Duration = Duration::from_secs(45);
const USUAL: Duration = Duration::from_secs(600);
/// The time limit for the cluster to be healthy again. A node that was half connected waits for 30 s.
const RECOVERS_WITHIN: Duration = Duration::from_secs(120);
const WRITES_EVERY: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    AgentKilled,
    AgentPaused,
    PowerCut,
    Silent,
    /// Two hosts are cut off from the other three.
    Split,
    OneWayCut,
    Loss,
    DiskFull,
    DiskFrozen,
    Restart,
    /// A new machine takes the host's place, so the voters change.
    Replaced,
    /// Another voter leads.
    Transfer,
    /// A drained voter loses its vote.
    Drained,
}

const FAULTS: [Fault; 13] = [
    Fault::AgentKilled,
    Fault::AgentPaused,
    Fault::PowerCut,
    Fault::Silent,
    Fault::Split,
    Fault::OneWayCut,
    Fault::Loss,
    Fault::DiskFull,
    Fault::DiskFrozen,
    Fault::Restart,
    Fault::Replaced,
    Fault::Transfer,
    Fault::Drained,
];

pub fn run(report: &mut Report, _: usize) -> Result<(), LabError> {
    let seed = report.ask.seed();
    let time = report.ask.watch(SHORT, USUAL);
    in_empty_lab(FIVE.on_disk(), |lab| {
        let disks: Vec<Disk> =
            lab.hosts.iter().map(|host| Disk::new(&host.directory)).collect::<Result<_, _>>()?;
        lab.found()?;
        lab.ask(0, &["raft", "voters", "3"])?;
        lab.route_alerts(0)?;
        let workloads = [start_stampers(lab, 3)?, start_stampers_of_each_lease(lab)?].concat();
        let mut campaign = Campaign { rng: Rng::new(seed), counts: BTreeMap::new(), disks, workloads };
        let writer = Writer::start(lab, WRITES_EVERY);
        let began = Instant::now();
        while began.elapsed() < time {
            let round = campaign.round(lab, &writer)?;
            let failed = !round.problems.is_empty();
            report.add(round);
            if failed {
                lab.keep_files();
            }
        }
        let written = writer.stop().len();
        report.note(format!("seed {seed}: {written} writes, {}", campaign.describe()));
        lab.hosts.iter_mut().for_each(crate::lab::Host::kill);
        lab.end_helpers();
        Ok(())
    })
}

struct Campaign {
    rng: Rng,
    counts: BTreeMap<Fault, usize>,
    disks: Vec<Disk>,
    workloads: Vec<String>,
}

impl Campaign {
    fn round(&mut self, lab: &mut Lab, writer: &Writer) -> Result<Run, LabError> {
        let mut faults = vec![(self.pick(), self.rng.below(lab.hosts.len()))];
        if self.rng.percent(40) {
            let second = (self.pick(), self.rng.below(lab.hosts.len()));
            // Two faults on one host would hide each other. Two replaced hosts may be a majority of the voters.
            let is_possible =
                second.1 != faults[0].1 && (second.0, faults[0].0) != (Fault::Replaced, Fault::Replaced);
            faults.extend(is_possible.then_some(second));
        }
        let label: Vec<String> =
            faults.iter().map(|(fault, host)| format!("{fault:?} {}", lab.hosts[*host].name)).collect();
        let mut run = Run::new(label.join(", "));
        for (fault, host) in &faults {
            *self.counts.entry(*fault).or_default() += 1;
            self.begin(lab, *fault, *host)?;
        }
        std::thread::sleep(self.rng.ms(1_000, 15_000));
        self.end(lab, &faults)?;
        let healed = Instant::now();
        // Writes continue concurrently, so only those acknowledged before the status request must appear in it.
        let written = writer.acknowledged();
        match recover(lab) {
            Ok(status) => {
                run.took("healthy", Some(healed.elapsed()));
                let there: BTreeSet<&str> = status.workloads.iter().map(|w| w.name.as_str()).collect();
                let lost: Vec<&String> =
                    written.iter().filter(|name| !there.contains(name.as_str())).collect();
                run.check(lost.is_empty(), || {
                    format!("these acknowledged writes are missing: {lost:?}, in {}", status.brief())
                });
            }
            Err(error) => run.problems.push(format!("it doesn't recover: {error}")),
        }
        check_at_most_once(lab, &mut run, &self.workloads)?;
        Ok(run)
    }

    fn pick(&mut self) -> Fault {
        self.rng.pick(&FAULTS).expect("there are faults")
    }

    fn begin(&mut self, lab: &mut Lab, fault: Fault, host: usize) -> Result<(), LabError> {
        let other = (host + 1 + self.rng.below(4)) % 5;
        let name = lab.hosts[host].name.clone();
        match fault {
            Fault::AgentKilled => {
                lab.hosts[host].signal(libc::SIGKILL);
                lab.hosts[host].wait_for_end()?;
            }
            Fault::AgentPaused => lab.hosts[host].signal(libc::SIGSTOP),
            Fault::PowerCut | Fault::Replaced => lab.power_off(host)?,
            Fault::Silent => lab.net().silence(host)?,
            Fault::Split => {
                let [two, three]: [Vec<usize>; 2] = [true, false]
                    .map(|inside| (0..5).filter(|h| (*h == host || *h == other) == inside).collect());
                lab.net().drop_between(&two, &three)?;
                lab.net().drop_between(&three, &two)?;
            }
            Fault::OneWayCut => lab.net().drop_between(&[host], &[other])?,
            Fault::Loss => {
                let percent = u8::try_from(self.rng.between(5, 31)).expect("a small number");
                lab.net().lose(percent)?;
            }
            Fault::DiskFull => self.disks[host].fill()?,
            // It thaws by itself.
            Fault::DiskFrozen => drop(self.disks[host].stop(Stop::Frozen, self.rng.ms(2_000, 9_000))?),
            Fault::Restart => {
                lab.hosts[host].terminate()?;
                lab.start(host)?;
            }
            // These fail if another fault took the leader away or the node has no vote. That is no problem.
            Fault::Transfer => _ = lab.cli(other, &["raft", "transfer", &name])?,
            Fault::Drained => _ = lab.cli(other, &["node", "drain", &name, "--no-wait"])?,
        }
        Ok(())
    }

    fn end(&mut self, lab: &mut Lab, faults: &[(Fault, usize)]) -> Result<(), LabError> {
        lab.net().heal()?;
        // The other hosts come back first: a majority must undrain a node, and remove one that is replaced.
        let needs_majority = |(fault, _): &&(Fault, usize)| matches!(fault, Fault::Replaced | Fault::Drained);
        let (last, first): (Vec<_>, Vec<_>) = faults.iter().partition(needs_majority);
        for &(fault, host) in first.into_iter().chain(last) {
            let name = lab.hosts[host].name.clone();
            match fault {
                Fault::AgentPaused => lab.hosts[host].signal(libc::SIGCONT),
                Fault::AgentKilled => lab.start(host)?,
                Fault::PowerCut => lab.power_on(host)?,
                Fault::DiskFull => self.disks[host].empty()?,
                Fault::Replaced => {
                    let removed = wait_until("the node to be removed", RECOVERS_WITHIN, || {
                        // A singleton without a lease moves only after this.
                        ask_any(lab, host, &["node", "confirm-off", &name, "--yes"])?;
                        let done = ask_any(lab, host, &["node", "remove", &name])?;
                        let gone = done.code == Some(0) || done.stderr.contains("no node");
                        if gone { Ok(()) } else { Err(done.stderr) }
                    });
                    removed?;
                    lab.hosts[host].replace_disk()?;
                    lab.power_on(host)?;
                }
                Fault::Drained => {
                    wait_until("the node to be undrained", RECOVERS_WITHIN, || {
                        let done = ask_any(lab, host, &["node", "undrain", &name])?;
                        if done.code == Some(0) { Ok(()) } else { Err(done.stderr) }
                    })?;
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn describe(&self) -> String {
        let counts: Vec<String> =
            self.counts.iter().map(|(fault, count)| format!("{fault:?} {count}")).collect();
        format!("{} faults: {}", self.counts.values().sum::<usize>(), counts.join(", "))
    }
}

/// Runs a command on the first other host whose agent answers: one of them may have no power.
fn ask_any(lab: &Lab, except: usize, arguments: &[&str]) -> Result<Output, String> {
    const NO_AGENT: Option<i32> = Some(3);
    let others = (0..lab.hosts.len()).filter(|host| *host != except);
    let mut answers = others.map(|host| lab.cli(host, arguments).map_err(|error| error.to_string()));
    let answer = answers.find(|answer| answer.as_ref().is_ok_and(|done| done.code != NO_AGENT));
    answer.unwrap_or_else(|| Err("no agent answers".to_owned()))
}

/// Waits until the cluster is healthy. A node that failed often is quarantined for ten minutes. An operator would lift
/// that.
fn recover(lab: &Lab) -> Result<Status, LabError> {
    wait_until("the cluster to be healthy", RECOVERS_WITHIN, || {
        let status = lab.status(0)?;
        for node in status.nodes.iter().filter(|node| node.scheduling == "quarantined") {
            lab.ask(0, &["node", "undrain", &node.name]).map_err(|e| e.to_string())?;
        }
        let whole = status.health == "healthy" && status.in_state("alive") == lab.hosts.len();
        if whole { Ok(status) } else { Err(status.brief()) }
    })
}
