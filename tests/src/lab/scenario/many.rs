//! Two hundred real agents on one machine. They must soon have one view, detect a lost node, and stay stable.
//!
//! Five agents found the cluster. The others join them in waves, because two cores can't start two hundred processes at
//! once. Their state is read through `/metrics`, which needs no process for each request.

use super::of_founders;
use crate::lab::{
    Lab, LabError,
    cost::Cost,
    event_watchers::EventWatchers,
    metrics::Metrics,
    report::{Report, Run},
    wait::wait_until,
};
use std::{
    collections::BTreeSet,
    time::{Duration, Instant, SystemTime},
};

const USUAL_AGENTS: usize = 200;
const SHORT_AGENTS: usize = 12;
const FOUNDERS: usize = 5;
/// The number of agents that start at once. The next wave starts when all of these answer, or after `WAVE_WAITS`.
const WAVE: usize = 65;
const WAVE_WAITS: Duration = Duration::from_secs(3);
const USUAL: Duration = Duration::from_secs(600);
const SHORT: Duration = Duration::from_secs(5);
/// The target for one view, counted from the first start.
const ONE_VIEW_WITHIN: Duration = Duration::from_secs(15);
/// The time limit of each wait.
const GIVES_UP: Duration = Duration::from_secs(180);
/// The pause after the start, which keeps the cores busy. Agents that saw pressure in the last ten seconds doubt
/// themselves instead of others.
const SETTLES: Duration = Duration::from_secs(20);
const CHECK_EVERY: Duration = Duration::from_millis(100);
const ASKED_AT_ONCE: usize = 20;
/// How long a check of all agents takes. A suspicion that the same agent reports in two checks in a row is a lasting
/// one. The requests are spread over this time, because two hundred answers at once raise this machine's load, and each
/// agent then reports that load to the others for a minute.
const CALM_CHECK: Duration = Duration::from_secs(5);
/// The maximum time without requests, so that only the agents' own cost is measured. It is at most half of the observed
/// time.
const UNASKED: Duration = Duration::from_secs(60);

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    let watched = report.ask.watch(SHORT, USUAL);
    for agents in report.ask.sizes(&[SHORT_AGENTS], &[USUAL_AGENTS]) {
        for _ in 0..count {
            super::in_empty_lab(of_founders(agents, FOUNDERS.min(agents)), |lab| {
                let done = bootstrap(lab, report.ask.short)?;
                report.add(done);
                if !report.ask.short {
                    std::thread::sleep(SETTLES);
                }
                let done = lose_one(lab)?;
                report.add(done);
                let done = stay_calm(lab, watched, report)?;
                report.add(done);
                Ok(())
            })?;
        }
    }
    Ok(())
}

fn bootstrap(lab: &mut Lab, short: bool) -> Result<Run, LabError> {
    let agents = lab.hosts.len();
    let mut run = Run::new(format!("{agents} agents, {FOUNDERS} founders"));
    let began = Instant::now();
    let mut next = 0;
    while next < agents {
        // The founders are the first wave.
        let mut wave: Vec<usize> = (next..agents).take(if next == 0 { FOUNDERS } else { WAVE }).collect();
        for host in &wave {
            lab.start(*host)?;
        }
        next += wave.len();
        let wait_until = Instant::now() + WAVE_WAITS;
        while !wave.is_empty() && Instant::now() < wait_until {
            std::thread::sleep(CHECK_EVERY);
            let mut answers = lab.metrics(&wave)?.into_iter();
            wave.retain(|_| answers.next().flatten().is_none());
        }
    }
    let started = Instant::now();
    run.took("all started", Some(started - began));
    until_one_view(lab, &(0..agents).collect::<Vec<_>>(), agents, 0)?;
    run.took("one view", Some(began.elapsed()));
    run.took("after the last start", Some(started.elapsed()));
    let took = began.elapsed();
    run.check_time_limit(short || took <= ONE_VIEW_WITHIN, || format!("one view only after {took:?}"));
    Ok(run)
}

/// Waits until all these hosts have the same view, with the given numbers of live and dead nodes. A host with the right
/// numbers isn't asked again until all have them, so that the requests don't keep the agents busy.
fn until_one_view(lab: &Lab, hosts: &[usize], alive: usize, dead: usize) -> Result<(), LabError> {
    let what = format!("{} agents to see one view of {alive} alive and {dead} dead", hosts.len());
    let mut waiting = hosts.to_vec();
    wait_until(&what, GIVES_UP, || {
        let last_check = waiting.is_empty();
        let asked: Vec<usize> =
            if last_check { hosts.to_vec() } else { waiting.iter().copied().take(ASKED_AT_ONCE).collect() };
        let seen = lab.metrics(&asked).map_err(|e| e.to_string())?;
        let fits = |m: &Metrics| m.has_leader() && m.nodes("alive") == alive && m.nodes("dead") == dead;
        let unfit = |(host, m): (&usize, &Option<Metrics>)| (!m.as_ref().is_some_and(fits)).then_some(*host);
        let late: Vec<usize> = asked.iter().zip(&seen).filter_map(unfit).collect();
        let views: BTreeSet<u64> = seen.iter().flatten().map(Metrics::view).collect();
        if last_check && late.is_empty() && views.len() == 1 {
            return Ok(());
        }
        waiting.retain(|host| late.contains(host) || !asked.contains(host));
        if !late.is_empty() {
            std::thread::sleep(CHECK_EVERY);
        }
        let silent = seen.iter().filter(|m| m.is_none()).count();
        let (asked, late) = (asked.len(), late.len());
        Err(format!(
            "{late} of {asked} asked don't, {silent} don't answer, views {views:?}; {} left",
            waiting.len()
        ))
    })
}

fn lose_one(lab: &mut Lab) -> Result<Run, LabError> {
    let agents = lab.hosts.len();
    let victim = agents - 1;
    let name = lab.hosts[victim].name.clone();
    let rest: Vec<usize> = (0..victim).collect();
    let event_watchers = EventWatchers::on(lab, 0..FOUNDERS.min(victim))?;
    wait_until("events from the ledger", GIVES_UP, || {
        if event_watchers.since(SystemTime::UNIX_EPOCH).is_empty() {
            Err("nothing yet".into())
        } else {
            Ok(())
        }
    })?;
    let mut run = Run::new(format!("silence {name}"));
    let (lost, at) = (Instant::now(), SystemTime::now());
    lab.net().plug(victim, false)?;
    let dead = wait_until("a node to declare it dead", GIVES_UP, || {
        let found = event_watchers.of_kind(at, "node_dead").into_iter().find(|h| h.event.subject == name);
        found.ok_or_else(|| "none has".into())
    })?;
    run.took("first dead", dead.at.duration_since(at).ok());
    until_one_view(lab, &rest, agents - 1, 1)?;
    run.took("all looked at", Some(lost.elapsed()));
    let deaths = event_watchers.deaths(at);
    run.check(deaths.len() == 1, || format!("declared dead: {deaths:?}"));
    lab.net().plug(victim, true)?;
    let back = Instant::now();
    until_one_view(lab, &(0..agents).collect::<Vec<_>>(), agents, 0)?;
    run.took("back", Some(back.elapsed()));
    Ok(run)
}

fn stay_calm(lab: &mut Lab, watched: Duration, report: &mut Report) -> Result<Run, LabError> {
    let agents = lab.hosts.len();
    let all: Vec<usize> = (0..agents).collect();
    let seen = lab.metrics(&all)?;
    let leader = seen.iter().position(|m| m.as_ref().is_some_and(Metrics::leads));
    let first = seen.iter().flatten().map(|m| (m.view(), m.term())).max().unwrap_or_default();
    let (began, unasked) = (Instant::now(), UNASKED.min(watched / 2));
    let (mut suspecting, mut checks, mut moments) = (vec![false; agents], 0, 0);
    let mut problems = Vec::new();
    let mut last = first;
    let mut last_check = false;
    while !last_check {
        last_check = began.elapsed() + unasked >= watched;
        if last_check {
            // By now the effects of the start are over.
            note_costs(lab, leader, unasked, report)?;
        }
        checks += 1;
        let mut seen = Vec::with_capacity(agents);
        for some in all.chunks(ASKED_AT_ONCE) {
            seen.extend(lab.metrics(some)?);
            std::thread::sleep(CALM_CHECK.mul_f64(some.len() as f64 / agents as f64));
        }
        for (host, metrics) in seen.into_iter().enumerate() {
            let name = &lab.hosts[host].name;
            let Some(metrics) = metrics else {
                problems.push(format!("{name} didn't answer after {:?}", began.elapsed()));
                continue;
            };
            let suspects = metrics.nodes("suspect") > 0;
            moments += usize::from(suspects);
            if suspects && suspecting[host] {
                problems.push(format!("{name} suspects a node for longer than one check"));
            }
            suspecting[host] = suspects;
            if metrics.nodes("dead") > 0 {
                problems.push(format!("{name} sees {} dead", metrics.nodes("dead")));
            }
            last = last.max((metrics.view(), metrics.term()));
        }
    }
    let mut run = Run::new(format!(
        "calm for {} s: {checks} checks of {agents} agents, {moments} saw a suspicion, {} views, {} elections",
        watched.as_secs(),
        last.0 - first.0,
        last.1 - first.1
    ));
    run.check(last.0 == first.0, || format!("the view changed {} times", last.0 - first.0));
    // The first ten are enough to see what is wrong.
    let more = problems.len().saturating_sub(10);
    run.problems.extend(problems.into_iter().take(10));
    run.check(more == 0, || format!("and {more} more problems"));
    Ok(run)
}

/// Measures the cost of the agents while there are no requests.
fn note_costs(
    lab: &Lab,
    leader: Option<usize>,
    unasked: Duration,
    report: &mut Report,
) -> Result<(), LabError> {
    let before = lab.meters()?;
    std::thread::sleep(unasked);
    let costs: Vec<Cost> = before.iter().zip(&lab.meters()?).map(|(was, is)| was.until(is)).collect();
    let role = |which: &dyn Fn(usize) -> bool| {
        Cost::median(&(0..costs.len()).filter(|h| which(*h)).map(|h| costs[h]).collect::<Vec<_>>()).brief()
    };
    let agents = costs.len();
    report.note(format!("{agents} agents, median of those that don't vote: {}", role(&|h| h >= FOUNDERS)));
    report.note(format!("voters that follow: {}", role(&|h| h < FOUNDERS && Some(h) != leader)));
    report.note(format!("leader: {}", role(&|h| Some(h) == leader)));
    let whole: f64 = costs.iter().map(|c| c.cpu).sum();
    report.note(format!("all together: {whole:.0} % of a core"));
    Ok(())
}
