//! One agent gets a tenth of a core. It must not be declared dead, and must not suspect others, although it is slow.

use crate::lab::{
    Lab, LabError,
    event_watchers::EventWatchers,
    report::{Report, Run},
    scenario::{SETTLES, agents::agent::check_unchanged, check_at_most_once, in_lab, of, start_stampers},
    throttle::Throttle,
};
use std::time::{Duration, Instant, SystemTime};

const PERCENT: u32 = 10;
const USUAL: Duration = Duration::from_secs(60);
const SHORT: Duration = Duration::from_secs(8);

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    let watched = report.ask.watch(SHORT, USUAL);
    for hosts in report.ask.sizes(&[5], &[10]) {
        in_lab(of(hosts), |lab| {
            let workloads = start_stampers(lab, hosts)?;
            let mut event_watchers = EventWatchers::on(lab, 0..hosts)?;
            for round in 0..count {
                event_watchers.restart_ended(lab)?;
                let leader = lab.leader(0)?;
                // Every other round, the agent is the leader.
                let host = if round % 2 == 1 { leader } else { (leader + 1 + round) % hosts };
                let done = starve(lab, &event_watchers, host, watched, &workloads)?;
                report.add(done);
            }
            Ok(())
        })?;
    }
    Ok(())
}

fn starve(
    lab: &mut Lab,
    event_watchers: &EventWatchers,
    host: usize,
    watched: Duration,
    workloads: &[String],
) -> Result<Run, LabError> {
    let before = lab.until_healthy(SETTLES)?;
    let (name, pid) = (lab.hosts[host].name.clone(), lab.agent_pid(host)?);
    let leads = before.leader.as_deref() == Some(&name);
    let began = SystemTime::now();
    let throttle = Throttle::new(pid, PERCENT)?;
    let how = throttle.how();
    std::thread::sleep(watched);
    drop(throttle);
    let unlimited_at = Instant::now();
    let after = lab.until_healthy(SETTLES)?;
    let suspicions = event_watchers.of_kind(began, "node_suspected");
    let its_own = suspicions.iter().filter(|h| h.event.subject == name).count();
    let mut run = Run::new(format!(
        "{name}{} at {PERCENT} % of a core for {} s ({how}): suspected {its_own} times, {} elections",
        if leads { " (leader)" } else { "" },
        watched.as_secs(),
        after.term - before.term
    ));
    run.took("healthy", Some(unlimited_at.elapsed()));
    let deaths = event_watchers.deaths(began);
    run.check(deaths.is_empty(), || format!("declared dead: {deaths:?}"));
    // On a busy machine, the other agents may rightly suspect each other.
    let by_it: Vec<&str> =
        suspicions.iter().filter(|h| h.by == host).map(|h| h.event.subject.as_str()).collect();
    run.check(by_it.is_empty(), || format!("it suspected {}", by_it.join(", ")));
    check_unchanged(&before, &after, workloads).unwrap_or_else(|e| run.problems.push(e));
    check_at_most_once(lab, &mut run, workloads)?;
    Ok(run)
}
