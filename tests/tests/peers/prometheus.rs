//! A real Prometheus sends the same alerts to three agents repeatedly. Each alert must be notified once.

use super::check;
use holdfast_tests::{
    lab::{
        Lab, LabError, Plan,
        receiver::Received,
        wait::{stays_true, wait_until},
    },
    peers::prometheus::Prometheus,
};
use libtest_mimic::Failed;
use serde_json::Value;
use std::time::Duration;

/// Prometheus looks for its receivers every five seconds.
const WITHIN: Duration = Duration::from_secs(60);
/// How many requests each agent must get about the firing alerts, and again after one has ended.
const REPEATED_REQUESTS: f64 = 2.0;
/// How long to wait for a second message, which must not come.
const QUIET: Duration = Duration::from_secs(2);

pub fn notifies_once() -> Result<(), Failed> {
    let mut lab = Lab::new(Plan::on_loopback(3))?;
    lab.found()?;
    lab.route_alerts(0)?;
    let agents: Vec<&str> = lab.hosts.iter().map(|host| host.http.as_str()).collect();
    let theirs = Prometheus::start(&agents)?;

    wait_for_repeated_requests(&theirs, &agents)?;
    check_notifications(&lab, &["Always firing", "UntilMended firing"])?;
    theirs.repair()?;
    wait_for_repeated_requests(&theirs, &agents)?;
    let all = check_notifications(&lab, &["Always firing", "UntilMended firing", "UntilMended resolved"])?;

    let of_mended: Vec<&Received> = all.iter().filter(|sent| sent.text("alert") == "UntilMended").collect();
    check(["id", "dedup_key"].iter().all(|key| of_mended[0].text(key) == of_mended[1].text(key)), || {
        format!("two alerts: {of_mended:?}")
    })?;
    let said = ["severity", "summary"].map(|key| of_mended[0].text(key));
    check(said == ["critical", "the till shop is shut"] && of_mended[0].label("team") == "shop", || {
        format!("{:?}", of_mended[0])
    })?;
    let list: Value = serde_json::from_str(&lab.ask(0, &["alert", "list", "--json"])?)?;
    let all = list["alerts"].as_array().into_iter().flatten();
    // This machine may be in trouble itself.
    let posted = all.filter(|alert| alert["alert"] != "NodeTrouble").count();
    check(posted == 2, || format!("{list}"))?;
    Ok(())
}

/// Waits until each agent has got `REPEATED_REQUESTS` further requests, and checks that none was refused.
fn wait_for_repeated_requests(theirs: &Prometheus, agents: &[&str]) -> Result<(), LabError> {
    let all = || agents.iter().map(|agent| theirs.posts(agent)).collect::<Result<Vec<_>, _>>();
    // Prometheus has no counters for agents that it hasn't found yet.
    let before: Vec<f64> = all()?.iter().map(|posts| posts.made.max(0.0)).collect();
    wait_until("further requests to each agent", WITHIN, || {
        let posts = all().map_err(|e| e.to_string())?;
        let sent = posts.iter().zip(&before).all(|(posts, before)| posts.made - before >= REPEATED_REQUESTS);
        if sent { Ok(()) } else { Err(format!("{posts:?}, {before:?} before")) }
    })?;
    let posts = all()?;
    check(posts.iter().all(|posts| posts.refused == 0.0), || format!("an agent refused some: {posts:?}"))
}

/// Checks that exactly these notifications are sent, each once and in any order.
fn check_notifications(lab: &Lab, expected: &[&str]) -> Result<Vec<Received>, LabError> {
    let all_sent = || {
        let sent = sent_notifications(lab);
        if sent == expected { Ok(()) } else { Err(format!("{sent:?}")) }
    };
    wait_until(&format!("the notifications {expected:?}"), WITHIN, all_sent)?;
    stays_true(&format!("only the notifications {expected:?}"), QUIET, all_sent)?;
    let all = lab.receiver.all();
    check(all.iter().all(|sent| sent.signed), || format!("not all are signed: {all:?}"))?;
    Ok(all)
}

fn sent_notifications(lab: &Lab) -> Vec<String> {
    let line = |sent: &Received| format!("{} {}", sent.text("alert"), sent.text("status"));
    let mut sent: Vec<String> = lab.receiver.all().iter().map(line).collect();
    sent.sort();
    sent
}
