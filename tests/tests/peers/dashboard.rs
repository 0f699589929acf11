//! Uses the dashboard with Chromium while a host is lost.

use super::{check, missing_for_namespaces};
use holdfast_tests::{
    lab::{Lab, Plan},
    peers::browser,
};
use libtest_mimic::Failed;
use serde_json::Value;
use std::{
    io::{BufRead as _, BufReader},
    process::{Command, Stdio},
    time::Duration,
};

/// On an idle machine it takes a quarter of a second. Here the browser and three agents share the cores.
const APPEARS_WITHIN: Duration = Duration::from_secs(10);

pub fn missing() -> Option<String> {
    missing_for_namespaces().or_else(|| browser::find().err())
}

pub fn follows_a_failure() -> Result<(), Failed> {
    let (browser, python) = browser::find()?;
    let mut lab = Lab::new(Plan::in_namespaces(3))?;
    lab.found()?;
    // A long name must not make pages wider than a telephone.
    let name = "w".repeat(60);
    let work = format!("[workload.{name}]\nkind = \"daemon\"\nexec.command = [\"/bin/sleep\", \"600\"]\n");
    lab.apply(0, "work.toml", &work)?;
    lab.route_alerts(0)?;
    lab.until_healthy(Duration::from_secs(30))?;
    let victim = (lab.leader(0)? + 1) % 3;
    let shown_by = (victim + 1) % 3;
    let link = lab.ask(shown_by, &["web", "login"])?;
    let link = link.lines().next().unwrap_or_default();
    let token = lab.ask(shown_by, &["token", "create", "--role", "viewer"])?;
    let namespace = lab.net().namespace(shown_by);
    let mut script = Command::new("nsenter");
    script.arg(format!("--net={}", namespace.display())).arg(python).arg(browser::script());
    script.arg(browser).arg(link).arg(token.lines().next().unwrap_or_default());
    let mut script = script.stdin(Stdio::null()).stdout(Stdio::piped()).spawn()?;
    let mut lines = BufReader::new(script.stdout.take().ok_or("no output")?).lines();
    let first = lines.next().transpose()?.unwrap_or_default();
    check(first == "open", || format!("the browser didn't open the overview: {first}"))?;
    lab.power_off(victim)?;
    let result: Value = serde_json::from_str(&lines.next().transpose()?.unwrap_or_default())?;
    check(script.wait()?.success(), || format!("{:#}", result["wrong"]))?;
    let failures = lab.failures(shown_by)?;
    let failure = failures.iter().find(|failure| Some(failure.id) == result["failure"].as_u64());
    let declared =
        failure.and_then(|failure| failure.declared_at.as_ref()).ok_or("the failure has no time")?;
    let declared: jiff::Timestamp = declared.parse()?;
    let appeared = Duration::from_secs_f64(result["appeared_at"].as_f64().unwrap_or_default());
    let took = appeared.saturating_sub(Duration::from_millis(u64::try_from(declared.as_millisecond())?));
    check(took < APPEARS_WITHIN, || format!("the failure appeared {took:?} after it was declared"))?;
    Ok(())
}
