//! Imports a configuration of Alertmanager. For the same alerts, both programs must notify the same receivers.

use super::{check, cluster};
use holdfast_tests::{
    lab::{
        Lab, LabError,
        receiver::{Received, Receiver},
        wait::{stays_true, wait_until},
    },
    peers::{alertmanager::Alertmanager, http, installed::program},
};
use libtest_mimic::Failed;
use serde_json::{Value, json};
use std::{collections::BTreeSet, fs, process::Command, time::Duration};

const CONFIG: &str = include_str!("alertmanager-import.yml");
const WITHIN: Duration = Duration::from_secs(40);
/// How long to wait for further notifications, which must not come.
const QUIET: Duration = Duration::from_secs(4);

/// An alert's name, its other labels, and the receivers that are notified of it.
type Case = (&'static str, &'static [(&'static str, &'static str)], &'static [&'static str]);

const CASES: [Case; 16] = [
    ("case01x", &[], &["ops"]),
    ("case02x", &[("env", "prod")], &["ops"]),
    ("case03x", &[("env", "prod"), ("severity", "critical")], &["ops", "pager"]),
    ("case04x", &[("team", "db"), ("severity", "page")], &["pager"]),
    ("case05x", &[("team", "db"), ("severity", "critical"), ("env", "test")], &["database"]),
    ("case06x", &[("team", "db"), ("severity", "info")], &["chat"]),
    ("case07x", &[("team", "db"), ("env", "staging"), ("severity", "warning")], &["database", "ops"]),
    ("case08x", &[("team", "shop")], &["chat"]),
    ("case09x", &[("team", "shop"), ("severity", "critical")], &["pager"]),
    (
        "case10x",
        &[("team", "shop"), ("severity", "critical"), ("service", "payments")],
        &["database", "pager"],
    ),
    ("case11x", &[("team", "shop"), ("service", "cart")], &["database"]),
    ("case12x", &[("severity", "critical"), ("env", "dev")], &["ops"]),
    ("case13x", &[("severity", "critical"), ("instance", "a")], &["pager"]),
    ("case14x", &[("severity", "none"), ("team", "other")], &["ops"]),
    ("case15x", &[("severity", "Critical"), ("team", "db")], &["database"]),
    ("Watchdog", &[("severity", "none")], &[]),
];

/// Notifications: the receiver, the alert's name, and `firing` or `resolved`.
type Notifications = BTreeSet<(String, String, &'static str)>;

pub fn notifies_the_same_receivers() -> Result<(), Failed> {
    let (of_theirs, of_ours) = (
        Receiver::start(([127, 0, 0, 1], 0).into(), None)?,
        Receiver::start(([127, 0, 0, 1], 0).into(), None)?,
    );
    let config = |recorder: &Receiver| CONFIG.replace("@RECORDER@", &recorder.address.to_string());
    let theirs = Alertmanager::start_with(&config(&of_theirs))?;
    let lab = cluster("[channel.a]\ntype = \"console\"\n")?;
    let alerts = import(&lab, &config(&of_ours))?;
    lab.ask(0, &["alert", "apply", &alerts])?;

    let agents = [format!("127.0.0.1:{}", theirs.port), lab.hosts[0].http.clone()];
    let mut expected = Notifications::new();
    for status in ["firing", "resolved"] {
        let body = posts(status == "resolved");
        for agent in &agents {
            http::post_json(agent, "/api/v2/alerts", &body)?;
        }
        expected.extend(CASES.iter().flat_map(|(name, _, receivers)| {
            receivers.iter().map(move |receiver| ((*receiver).to_owned(), (*name).to_owned(), status))
        }));
        let both_sent = || {
            for (who, recorder) in [("Alertmanager", &of_theirs), ("Holdfast", &of_ours)] {
                let sent: Notifications = recorder.all().iter().flat_map(notifications).collect();
                if sent != expected {
                    let missing: Vec<_> = expected.difference(&sent).collect();
                    let besides: Vec<_> = sent.difference(&expected).collect();
                    return Err(format!("{who} didn't send {missing:?}, and sent {besides:?} as well"));
                }
            }
            Ok(())
        };
        wait_until(&format!("both to notify of what is {status}"), WITHIN, both_sent)?;
        stays_true("no further notifications", QUIET, both_sent)?;
    }
    Ok(())
}

/// Imports and checks the configuration. Returns the path of the alerting file.
fn import(lab: &Lab, config: &str) -> Result<String, LabError> {
    let path = |name: &str| lab.directory().join(name).display().to_string();
    let (from, to) = (path("alertmanager.yml"), path("imported.toml"));
    fs::write(&from, config).map_err(LabError::io("write Alertmanager's configuration"))?;
    let done = lab.cli(0, &["alert", "import", &from, "--out", &to])?;
    // The receivers of this test understand both formats of webhooks.
    let is_known =
        |line: &str| line.contains("webhooks get Holdfast's own JSON") || line == "1 difference to look at.";
    check(done.code == Some(0) && done.stderr.lines().all(is_known), || {
        format!("all else can be translated: {done:?}")
    })?;
    lab.ask(0, &["alert", "check", &to])?;
    Ok(to)
}

/// The alerts of all cases as a request, and one more alert that case13x inhibits.
fn posts(are_over: bool) -> String {
    let ends_at = jiff::Timestamp::now().as_second() + if are_over { -1 } else { 300 };
    let ends_at = jiff::Timestamp::from_second(ends_at).map(|time| time.to_string()).unwrap_or_default();
    let inhibited = ("case13x", &[("severity", "warning"), ("instance", "a"), ("team", "shop")][..]);
    let all = CASES.iter().map(|(name, labels, _)| (*name, *labels)).chain([inhibited]);
    let alert = |(name, labels): (&str, &[(&str, &str)])| {
        let mut all = json!({"alertname": name});
        labels.iter().for_each(|(label, value)| all[*label] = json!(value));
        json!({"labels": all, "annotations": {"summary": name}, "endsAt": ends_at})
    };
    Value::Array(all.map(alert).collect()).to_string()
}

/// The notifications in a request. Each group has one alert, whose name is somewhere in the body.
fn notifications(request: &Received) -> Vec<(String, String, &'static str)> {
    let receiver = match request.path.trim_matches('/') {
        "slack" => "chat",
        path => path,
    };
    let body = &request.body;
    let is_over = match receiver {
        "chat" => body["attachments"][0]["color"] == "good",
        "pager" => body["event_action"] == "resolve",
        _ => body["status"] == "resolved" || body["alerts"][0]["status"] == "resolved",
    };
    let text = body.to_string();
    let named = CASES.iter().filter(|(name, ..)| text.contains(name));
    let status = if is_over { "resolved" } else { "firing" };
    named.map(|(name, ..)| (receiver.to_owned(), (*name).to_owned(), status)).collect()
}

/// Checks the expected receivers of the cases with `amtool config routes test`, so that they don't rest on our own
/// interpretation.
pub fn routes_as_amtool() -> Result<(), Failed> {
    let directory = tempfile::tempdir()?;
    let config = directory.path().join("alertmanager.yml");
    fs::write(&config, CONFIG.replace("@RECORDER@", "127.0.0.1:9"))?;
    for (name, labels, receivers) in &CASES {
        let mut command = Command::new(program("amtool").unwrap_or_default());
        command.args(["config", "routes", "test", "--config.file"]).arg(&config);
        command.arg(format!("alertname={name}"));
        command.args(labels.iter().map(|(label, value)| format!("{label}={value}")));
        let output = command.output()?;
        let answer = String::from_utf8_lossy(&output.stdout).trim().to_owned();
        let sent: BTreeSet<&str> = answer.split(',').filter(|receiver| *receiver != "null").collect();
        let expected: BTreeSet<&str> = receivers.iter().copied().collect();
        check(sent == expected, || format!("{name}: amtool says {answer}, not {expected:?}: {output:?}"))?;
    }
    Ok(())
}
