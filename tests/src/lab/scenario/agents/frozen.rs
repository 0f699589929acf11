//! An agent is stopped or killed on a live host. Its workloads must not notice, an alert must be sent, and the
//! workloads must move only after `agent_timeout`. If the host goes silent in the meantime, they must move as fast as
//! usual.

use super::agent::check_unchanged;
use crate::lab::{
    Lab, LabError,
    event_watchers::EventWatchers,
    report::{Report, Run},
    scenario::{AGENT_TIMEOUT, FIVE, SETTLES, check_at_most_once, gap, in_lab, start_stampers},
    state::Status,
    wait::{stays_true, wait_until},
};
use std::time::{Duration, Instant, SystemTime};

const STOPPED: Duration = Duration::from_secs(30);
const KILLED: Duration = Duration::from_secs(20);
/// Both durations in the short form. `AgentDown` is sent after 10 s.
const SHORT: Duration = Duration::from_secs(14);
/// How often the status is checked. Each check starts a process.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// How long the agent is stopped before its host goes silent.
const STOPPED_BEFORE: Duration = Duration::from_secs(5);
/// The maximum time between the agent's last sign of life and the moment at which it was stopped.
const COUNTED_FROM: Duration = Duration::from_secs(2);
/// The time limit for moving the host's workloads, on a busy machine.
const MOVED_WITHIN: Duration = Duration::from_secs(8);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Stopped,
    Killed,
}

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    in_lab(FIVE, |lab| {
        lab.route_alerts(0)?;
        let workloads = start_stampers(lab, FIVE.hosts)?;
        let mut event_watchers = EventWatchers::on(lab, 0..FIVE.hosts)?;
        let short = report.ask.short;
        for round in 0..count {
            let host = with_work(lab, round, &workloads)?;
            let done = away(
                lab,
                &event_watchers,
                host,
                Fault::Stopped,
                if short { SHORT } else { STOPPED },
                &workloads,
            )?;
            report.add(done);
            let host = with_work(lab, round + 1, &workloads)?;
            let done = away(
                lab,
                &event_watchers,
                host,
                Fault::Killed,
                if short { SHORT } else { KILLED },
                &workloads,
            )?;
            report.add(done);
            event_watchers.restart_ended(lab)?;
            let host = with_work(lab, round + 2, &workloads)?;
            let done = silent_while_stopped(lab, host, short, &workloads)?;
            report.add(done);
            if !short {
                let host = with_work(lab, round + 3, &workloads)?;
                let done = stopped_for_good(lab, host, &workloads)?;
                report.add(done);
            }
        }
        Ok(())
    })
}

/// The next host in turn that runs a workload.
fn with_work(lab: &Lab, round: usize, workloads: &[String]) -> Result<usize, LabError> {
    let status = lab.until_healthy(SETTLES)?;
    let hosts = lab.hosts.len();
    (0..hosts)
        .map(|h| (h + round) % hosts)
        .find(|h| !on(&status, &lab.hosts[*h].name, workloads).is_empty())
        .ok_or_else(|| LabError::Failed(format!("no host has work: {}", status.brief())))
}

fn on<'a>(status: &Status, node: &str, workloads: &'a [String]) -> Vec<&'a String> {
    let runs = |w: &&String| status.running(w).is_some_and(|i| i.node.as_deref() == Some(node));
    workloads.iter().filter(runs).collect()
}

/// Stops or kills the agent for less than `agent_timeout`.
fn away(
    lab: &mut Lab,
    event_watchers: &EventWatchers,
    host: usize,
    fault: Fault,
    time: Duration,
    workloads: &[String],
) -> Result<Run, LabError> {
    let before = lab.until_healthy(SETTLES)?;
    let asked = (host + 1) % lab.hosts.len();
    let name = lab.hosts[host].name.clone();
    let leads = before.leader.as_deref() == Some(&name);
    let (how, seen_as) = if fault == Fault::Stopped { ("SIGSTOP", "stalled") } else { ("SIGKILL", "gone") };
    let mut run = Run::new(format!(
        "{how} to the agent of {name}{}, for {} s",
        if leads { " (leader)" } else { "" },
        time.as_secs()
    ));
    lab.receiver.forget();
    let (began, at) = (Instant::now(), SystemTime::now());
    match fault {
        Fault::Stopped => lab.hosts[host].signal(libc::SIGSTOP),
        Fault::Killed => lab.hosts[host].kill(),
    }
    let (mut noticed, mut moves) = (None, None);
    while began.elapsed() < time {
        let now = lab.status(asked).map_err(LabError::Failed)?;
        if noticed.is_none() && now.node(&name).is_some_and(|n| n.agent == seen_as) {
            noticed = Some(began.elapsed());
        }
        let moved = check_unchanged(&before, &now, workloads).err();
        moves = moves.or_else(|| moved.map(|what| format!("after {:?}: {what}", began.elapsed())));
        std::thread::sleep(LOOK_EVERY);
    }
    run.problems.extend(moves);
    run.took("noticed", noticed);
    run.check(noticed.is_some(), || format!("the status never reported its agent as {seen_as}"));
    let fired = wait_until("AgentDown", SETTLES, || lab.receiver.about("AgentDown", &name, "firing"));
    run.took("AgentDown", fired.as_ref().ok().and_then(|at_| at_.duration_since(at).ok()));
    fired.err().into_iter().for_each(|e| run.problems.push(e.to_string()));
    let back = SystemTime::now();
    match fault {
        Fault::Stopped => lab.hosts[host].signal(libc::SIGCONT),
        Fault::Killed => lab.start(host)?,
    }
    let resolved = wait_until("AgentDown to be resolved", SETTLES, || {
        lab.receiver.about("AgentDown", &name, "resolved")
    });
    run.took("resolved", resolved.as_ref().ok().and_then(|at| at.duration_since(back).ok()));
    resolved.err().into_iter().for_each(|e| run.problems.push(e.to_string()));
    let after = lab.until_healthy(SETTLES)?;
    check_unchanged(&before, &after, workloads).unwrap_or_else(|e| run.problems.push(e));
    let deaths = event_watchers.deaths(at);
    run.check(deaths.is_empty(), || format!("declared dead: {deaths:?}"));
    let others: Vec<_> = lab.receiver.all().into_iter().filter(|a| a.text("alert") != "AgentDown").collect();
    run.check(others.is_empty(), || {
        format!("other alerts: {:?}", others.iter().map(|a| a.text("summary")).collect::<Vec<_>>())
    });
    check_at_most_once(lab, &mut run, workloads)?;
    Ok(run)
}

fn moved(status: &Status, name: &str, work: &[&String]) -> bool {
    status.node(name).is_some_and(|n| n.state == "dead")
        && work
            .iter()
            .all(|w| status.running(w).is_some_and(|i| i.node.as_deref().is_some_and(|n| n != name)))
}

/// Stops the agent, and takes the host's link down a while later.
fn silent_while_stopped(
    lab: &mut Lab,
    host: usize,
    short: bool,
    workloads: &[String],
) -> Result<Run, LabError> {
    let before = lab.until_healthy(SETTLES)?;
    let asked = (host + 1) % lab.hosts.len();
    let name = lab.hosts[host].name.clone();
    let work = on(&before, &name, workloads);
    let mut run = Run::new(format!("silence {name} while its agent is stopped, {} moved", work.len()));
    lab.hosts[host].signal(libc::SIGSTOP);
    stays_true("every pid and generation", STOPPED_BEFORE, || {
        std::thread::sleep(LOOK_EVERY);
        check_unchanged(&before, &lab.status(asked)?, workloads)
    })
    .unwrap_or_else(|e| run.problems.push(e.to_string()));
    let silent = Instant::now();
    lab.net().plug(host, false)?;
    lab.until(asked, &format!("the work of {name} elsewhere"), SETTLES, |s| moved(s, &name, &work))?;
    let took = silent.elapsed();
    run.took("moved", Some(took));
    run.took("gap", gap(lab, &work)?);
    run.check_time_limit(short || took < MOVED_WITHIN, || format!("moved only after {took:?}"));
    lab.hosts[host].signal(libc::SIGCONT);
    lab.net().plug(host, true)?;
    lab.until_healthy(SETTLES)?;
    check_at_most_once(lab, &mut run, workloads)?;
    Ok(run)
}

/// Stops the agent for longer than `agent_timeout`.
fn stopped_for_good(lab: &mut Lab, host: usize, workloads: &[String]) -> Result<Run, LabError> {
    let before = lab.until_healthy(SETTLES)?;
    let asked = (host + 1) % lab.hosts.len();
    let name = lab.hosts[host].name.clone();
    let work = on(&before, &name, workloads);
    let mut run = Run::new(format!("SIGSTOP to the agent of {name} for good, {} moved", work.len()));
    let began = Instant::now();
    lab.hosts[host].signal(libc::SIGSTOP);
    let limit = AGENT_TIMEOUT + SETTLES;
    lab.until(asked, &format!("the work of {name} elsewhere"), limit, |s| {
        std::thread::sleep(LOOK_EVERY);
        moved(s, &name, &work)
    })?;
    let took = began.elapsed();
    run.took("moved", Some(took));
    run.took("gap", gap(lab, &work)?);
    run.check(took + COUNTED_FROM >= AGENT_TIMEOUT, || format!("moved already after {took:?}"));
    lab.hosts[host].signal(libc::SIGCONT);
    lab.until_healthy(SETTLES)?;
    check_at_most_once(lab, &mut run, workloads)?;
    Ok(run)
}
