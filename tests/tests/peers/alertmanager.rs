//! Sends alerts to a real Alertmanager.

use super::{check, cluster, refused};
use holdfast_tests::{
    lab::{
        certificates::Authority,
        receiver::{Received, Receiver},
        wait::wait_until,
    },
    peers::{
        alertmanager::{Alertmanager, PASSWORD},
        trouble,
    },
};
use libtest_mimic::Failed;
use serde_json::json;
use std::{path::Path, time::Duration};

const WITHIN: Duration = Duration::from_secs(20);

pub fn shows_firing_alerts() -> Result<(), Failed> {
    let recorder = Receiver::start(([127, 0, 0, 1], 0).into(), None)?;
    let mut theirs = Alertmanager::start(recorder.address)?;
    let url = format!("http://127.0.0.1:{}", theirs.port);
    let lab = cluster(&format!(
        "[channel.prometheus]\ntype = \"alertmanager\"\nurl = \"{url}\"\n[[route]]\nchannels = [\"prometheus\"]\n"
    ))?;

    trouble::begin(&lab)?;
    let alert = wait_until("Alertmanager to show the alert", WITHIN, || {
        theirs.alerts().map_err(|e| e.to_string())?.pop().ok_or_else(|| "none".to_owned())
    })?;
    // Neither leader nor term are labels, because the alert must stay the same under another leader.
    let labels = json!({
        "alertname": "CrashLoop", "severity": "critical", "cluster": "lab",
        "workload": trouble::WORKLOAD, "index": "0", "cause": "workload_crashed", "node": "n1",
    });
    check(alert["labels"] == labels, || format!("the labels should be {labels}, not {}", alert["labels"]))?;
    check(alert["status"]["state"] == "active", || format!("it isn't active: {alert}"))?;
    let ours: serde_json::Value = serde_json::from_str(&lab.ask(0, &["alert", "list", "--json"])?)?;
    let mut all = ours["alerts"].as_array().into_iter().flatten();
    let ours = all.find(|alert| alert["alert"] == "CrashLoop").ok_or("the alert isn't listed")?;
    let started = &ours["starts_at"];
    check(&alert["startsAt"] == started, || format!("it started at {started}: {alert}"))?;

    // Alertmanager sends no notification about an alert that ends before the first one.
    wait_until("a notification from Alertmanager", WITHIN, || match webhooks(&recorder).len() {
        0 => Err("nothing".to_owned()),
        _ => Ok(()),
    })?;
    trouble::end(&lab)?;
    wait_until("Alertmanager to forget the alert", WITHIN, || {
        let left = theirs.alerts().map_err(|e| e.to_string())?;
        if left.is_empty() { Ok(()) } else { Err(format!("{left:?}")) }
    })?;
    let notifications = wait_until("both notifications from Alertmanager", WITHIN, || {
        let notifications = webhooks(&recorder);
        if notifications.len() == 2 { Ok(notifications) } else { Err(format!("{notifications:?}")) }
    })?;
    check(
        notifications[0].text("status") == "firing" && notifications[1].text("status") == "resolved",
        || format!("{notifications:?}"),
    )?;
    check(notifications[0].body["groupKey"] == notifications[1].body["groupKey"], || {
        format!("two alerts: {notifications:?}")
    })?;
    let end = &notifications[1].body["alerts"][0];
    check(at(&end["startsAt"])? == at(started)?, || format!("it started at {started}: {end}"))?;

    lab.ask(0, &["alert", "test", "prometheus"])?;
    theirs.stop();
    refused(&lab, "prometheus", &["can't be reached"])?;
    Ok(())
}

/// Parses a time. Alertmanager's webhooks omit trailing zeros of a fraction, so times can't be compared as text.
fn at(time: &serde_json::Value) -> Result<jiff::Timestamp, Failed> {
    Ok(time.as_str().unwrap_or_default().parse()?)
}

pub fn checks_credentials() -> Result<(), Failed> {
    let directory = tempfile::tempdir()?;
    let authority = Authority::new(&directory.path().join("ours"))?;
    Authority::named("a stranger", &directory.path().join("strangers"))?;
    let stranger = directory.path().join("strangers/ca.pem");
    let files = authority.issue(&["127.0.0.1"])?;
    let recorder = Receiver::start(([127, 0, 0, 1], 0).into(), None)?;
    let theirs = Alertmanager::start_guarded(recorder.address, &files)?;
    let channel = |name: &str, password: &str, ca: &Path| {
        format!(
            "[channel.{name}]\ntype = \"alertmanager\"\nurl = \"https://127.0.0.1:{}\"\nusername = \
             \"holdfast\"\npassword = \"{password}\"\nca = {ca:?}\n",
            theirs.port
        )
    };
    let lab = cluster(
        &(channel("good", PASSWORD, &files.ca)
            + &channel("guess", "battery staple", &files.ca)
            + &channel("stranger", PASSWORD, &stranger)),
    )?;
    refused(&lab, "guess", &["401", "Unauthorized"])?;
    refused(&lab, "stranger", &["certificate", "UnknownIssuer"])?;
    lab.ask(0, &["alert", "test", "good"])?;
    wait_until("a notification of the test from Alertmanager", WITHIN, || {
        match webhooks(&recorder).as_slice() {
            [first, ..] if first.body["commonLabels"]["channel"] == "good" => Ok(()),
            notifications => Err(format!("{notifications:?}")),
        }
    })?;
    Ok(())
}

fn webhooks(recorder: &Receiver) -> Vec<Received> {
    let mut all = recorder.all();
    all.retain(|request| request.path == "/theirs/webhook");
    all
}
