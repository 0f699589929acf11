//! The leader's agent is killed at a random moment of a notification, either that an alert fires or that it is
//! resolved.
//!
//! Promise 4 must hold: no receiver misses a notification. One that compares ids counts it once. One that doesn't gets
//! at most one marked repetition for each crash.

use super::{SETTLES, THREE_HERE, in_lab};
use crate::lab::{
    Lab, LabError, random,
    receiver::{Received, SECRET},
    report::{Report, Run},
    wait::wait_until,
};
use std::{collections::BTreeSet, time::Duration};

/// The agent is killed within this time. A whole notification takes less, from the rule to the receiver's answer.
const MOMENTS_MS: u64 = 3_000;
/// How long a killed agent stays away.
const AWAY: Duration = Duration::from_millis(300);
/// The time limit for the attempts of two leaders, on a busy machine. The second leader waits as long as the first
/// one's attempt may take.
const TOLD_WITHIN: Duration = Duration::from_secs(40);
/// How long to wait for further repetitions.
const QUIET: Duration = Duration::from_millis(1_500);
/// The mark of a possible repetition in a chat.
const MARK: &str = "may have been told this before";

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    in_lab(THREE_HERE, |lab| {
        let receiver = lab.receiver.address;
        lab.apply_alerts(
            0,
            &format!(
                "[channel.hook]\ntype = \"webhook\"\nurl = \"http://{receiver}/hook\"\nsecret = \"{SECRET}\"\n\
                 [channel.chat]\ntype = \"slack\"\nurl = \"http://{receiver}/chat\"\n\
                 [[route]]\nchannels = [\"hook\", \"chat\"]\n"
            ),
        )?;
        for round in 0..count {
            let done = kill_in_the_middle(lab, round)?;
            report.add(done);
        }
        Ok(())
    })
}

/// Raises and resolves one alert. Kills the leader's agent during the first notification, the second one, or both.
fn kill_in_the_middle(lab: &mut Lab, round: usize) -> Result<Run, LabError> {
    lab.until_healthy(SETTLES)?;
    lab.receiver.forget();
    let workload = format!("crash-{round}");
    let (first, second) = (!round.is_multiple_of(3), round % 3 != 1);
    let mut run = Run::new(format!(
        "{workload}: killed while {}",
        match (first, second) {
            (true, true) => "it begins and ends",
            (true, false) => "it begins",
            _ => "it ends",
        }
    ));
    let restart = "restart = { attempts = 1, within = \"1m\", backoff = \"100ms..200ms\" }";
    let text = format!(
        "[workload.{workload}]\nexec.command = [\"/bin/false\"]\n[workload.{workload}.recovery]\n{restart}\nthen = []\n"
    );
    lab.apply(0, "crash.toml", &text)?;
    if first {
        kill_leader(lab)?;
    }
    check_notification(lab, &workload, "firing", usize::from(first), &mut run)?;
    let asked = (0..lab.hosts.len()).find(|host| lab.ask(*host, &["workload", "delete", &workload]).is_ok());
    run.check(asked.is_some(), || "no agent deletes the workload".to_owned());
    if second {
        kill_leader(lab)?;
    }
    check_notification(lab, &workload, "resolved", usize::from(first) + usize::from(second), &mut run)?;
    Ok(run)
}

/// Kills the leader's agent at a random moment of the next seconds, and restarts it soon.
fn kill_leader(lab: &mut Lab) -> Result<(), LabError> {
    let leader = (0..lab.hosts.len())
        .find_map(|host| lab.leader(host).ok())
        .ok_or_else(|| LabError::Failed("there is no leader".to_owned()))?;
    std::thread::sleep(Duration::from_millis(random::in_range(0..MOMENTS_MS)));
    lab.hosts[leader].kill();
    std::thread::sleep(AWAY);
    lab.start(leader)
}

fn check_notification(
    lab: &Lab,
    workload: &str,
    status: &str,
    crashes: usize,
    run: &mut Run,
) -> Result<(), LabError> {
    let word = status.to_uppercase();
    let hook =
        |r: &Received| r.path == "/hook" && r.label("workload") == workload && r.text("status") == status;
    let chat = |r: &Received| {
        let content = r.body.to_string();
        r.path == "/chat" && content.contains(&format!("{workload} ")) && content.contains(&word)
    };
    let received = || {
        let all = lab.receiver.all();
        (all.iter().filter(|r| hook(r)).cloned().collect(), all.into_iter().filter(|r| chat(r)).collect())
    };
    wait_until(&format!("the {status} notifications of {workload}"), TOLD_WITHIN, || {
        let (hooks, chats): (Vec<Received>, Vec<Received>) = received();
        let (hooks, chats) = (hooks.len(), chats.len());
        if hooks > 0 && chats > 0 { Ok(()) } else { Err(format!("{hooks} hooks, {chats} in the chat")) }
    })?;
    // By now, the next leader has repeated what it had to.
    std::thread::sleep(QUIET);
    let (hooks, chats): (Vec<Received>, Vec<Received>) = received();
    let ids: BTreeSet<&str> = hooks.iter().map(|r| r.webhook_id.as_str()).collect();
    run.check(ids.len() == 1, || format!("{status}: the hook counts {}: {ids:?}", ids.len()));
    run.check(hooks.iter().all(|r| r.signed), || format!("{status}: a hook isn't signed"));
    let repeated = chats.len() - 1;
    run.check(repeated <= crashes, || format!("{status}: {repeated} repetitions after {crashes} crashes"));
    let unmarked = chats.iter().skip(1).filter(|r| !r.body.to_string().contains(MARK)).count();
    run.check(unmarked == 0, || format!("{status}: {unmarked} repetitions without a mark: {chats:?}"));
    Ok(())
}
