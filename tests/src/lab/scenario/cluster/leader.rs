//! The leader's process, or its whole host, is lost. Measures how long it takes until a write is accepted again.

use crate::lab::{
    Lab, LabError,
    report::{Report, Run},
    scenario::{FIVE, SETTLES, THREE_OF_FIVE, in_lab},
    state::Status,
    wait::wait_until,
};
use std::{
    sync::Mutex,
    time::{Duration, Instant},
};

/// Generous upper bounds for a busy machine of two cores; the targets are a tenth of them.
const KILLED_LIMIT: Duration = Duration::from_secs(4);
const SILENT_LIMIT: Duration = Duration::from_secs(6);

/// How soon an agent without a vote must know a new leader. One that waits for its voter's next status needs ten seconds.
const KNOWN_LIMIT: Duration = Duration::from_secs(8);

/// How often a new client starts.
const ASK_EVERY: Duration = Duration::from_millis(100);
/// The maximum number of clients.
const MOST_CLIENTS: usize = 100;

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    let short = report.ask.short;
    in_lab(FIVE, |lab| {
        for round in 0..count {
            let done = lose(lab, round, short)?;
            report.add(done);
        }
        Ok(())
    })
}

/// Kills the leader's agent, and measures how long the agents without a vote know no other leader. The voter that feeds
/// them may be the new one.
pub fn followers(report: &mut Report, count: usize) -> Result<(), LabError> {
    in_lab(THREE_OF_FIVE, |lab| {
        for _ in 0..count {
            let status = lab.until_healthy(SETTLES)?;
            let followers = status.nodes.iter().filter(|node| !node.voter).map(|node| lab.number(&node.name));
            let followers = followers.collect::<Result<Vec<usize>, _>>()?;
            let leader = lab.leader(0)?;
            let name = lab.hosts[leader].name.clone();
            let mut run = Run::new(format!("kill the agent of {name}"));
            let lost = Instant::now();
            lab.hosts[leader].kill();
            for host in followers {
                let is_new = |s: &Status| s.leader.as_ref().is_some_and(|leader| *leader != name);
                lab.until(host, "a new leader", SETTLES, is_new)?;
            }
            let known = lost.elapsed();
            run.took("known", Some(known));
            run.check_time_limit(known < KNOWN_LIMIT, || {
                format!("an agent without a vote knew no leader for {known:?}")
            });
            lab.start(leader)?;
            report.add(run);
        }
        lab.until_healthy(SETTLES).map(drop)
    })
}

fn lose(lab: &mut Lab, round: usize, short: bool) -> Result<Run, LabError> {
    lab.until_healthy(SETTLES)?;
    let leader = lab.leader(0)?;
    let asked = (leader + 1) % lab.hosts.len();
    let killed = round.is_multiple_of(2);
    let name = lab.hosts[leader].name.clone();
    let mut run = Run::new(format!("{} {name}", if killed { "kill the agent of" } else { "silence" }));
    let lost = Instant::now();
    if killed {
        lab.hosts[leader].kill();
    } else {
        lab.net().silence(leader)?;
    }
    let accepted = write_until_accepted(lab, asked, round, lost)?;
    run.took("accepted", Some(accepted.newest));
    run.took("first asked", accepted.first);
    let accepted = accepted.newest;
    let limit = if killed { KILLED_LIMIT } else { SILENT_LIMIT };
    run.check_time_limit(short || accepted < limit, || format!("{accepted:?} without a leader"));
    if killed {
        lab.start(leader)?;
    } else {
        lab.net().heal()?;
    }
    lab.until_healthy(SETTLES)?;
    Ok(run)
}

/// The times from the loss to the first accepted write.
struct Accepted {
    /// The time of the first client that succeeded. A new one starts every tenth of a second.
    newest: Duration,
    /// The time of the client that started at the moment of the loss, if it succeeded at all.
    first: Option<Duration>,
}

/// Starts one client after the other. None waits for the previous one, so a request that hangs delays only its own
/// client.
fn write_until_accepted(lab: &Lab, asked: usize, round: usize, lost: Instant) -> Result<Accepted, LabError> {
    let answers = Mutex::new(Vec::new());
    let ask = |attempt: usize| {
        // A job that isn't due: starting a process for each client would delay the election that is measured.
        let text = format!(
            "[workload.write]\nkind = 'cron'\nschedule = '0 0 29 2 *'\nexec.command = ['/bin/true', '{attempt}']\n"
        );
        let done = lab.apply(asked, &format!("write-{round}-{attempt}.toml"), &text).map(|()| lost.elapsed());
        answers.lock().expect("no holder panics").push((attempt, done));
    };
    let accepted = || {
        let answers = answers.lock().expect("no holder panics");
        answers
            .iter()
            .filter_map(|(attempt, done)| Some((*attempt, *done.as_ref().ok()?)))
            .collect::<Vec<_>>()
    };
    std::thread::scope(|scope| {
        for attempt in 0..MOST_CLIENTS {
            scope.spawn({
                let ask = &ask;
                move || ask(attempt)
            });
            let done = wait_until("a client's answer", ASK_EVERY, || match accepted().is_empty() {
                false => Ok(()),
                true => Err(String::new()),
            });
            if done.is_ok() {
                break;
            }
        }
    });
    let all = accepted();
    let Some(newest) = all.iter().map(|(_, time)| *time).min() else {
        return Err(LabError::Failed(format!(
            "no write was accepted: {:?}",
            answers.lock().map(|a| a.len())
        )));
    };
    lab.ask(asked, &["workload", "delete", "write"])?;
    Ok(Accepted { newest, first: all.iter().find(|(attempt, _)| *attempt == 0).map(|(_, time)| *time) })
}
