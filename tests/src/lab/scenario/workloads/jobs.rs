//! Jobs run as often as their files say, and services that end by plan are left in peace.

use crate::lab::{
    Lab, LabError,
    report::{Report, Run},
    scenario::{SETTLES, in_lab, of},
    wait::{stays_true, wait_until},
};
use std::time::Duration;

/// Longer than the first pauses between attempts.
const WATCHED_FOR: Duration = Duration::from_secs(3);

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    in_lab(of(3), |lab| {
        lab.route_alerts(0)?;
        for round in 1..=count {
            report.add(ends_by_plan(lab, &format!("worker-{round}"))?);
            report.add(ignores_its_stop(lab, &format!("deaf-{round}"))?);
            report.add(is_drained(lab, &format!("payout-{round}"))?);
            report.add(fails(lab, &format!("migration-{round}"))?);
            report.add(fails_without_agent(lab, &format!("letters-{round}"))?);
        }
        Ok(())
    })
}

/// A workload whose script adds a line to the file `$LOG` whenever it begins.
fn file(lab: &Lab, name: &str, script: &str, more: &str) -> Result<String, LabError> {
    let (log, script) = (lab.directory().join(name), format!("echo begun >>$LOG; {script}"));
    let text = format!(
        "[workload.{name}]\nexec.command = [\"/bin/sh\", \"-c\", {script:?}]\nexec.env.LOG = {log:?}\n{more}"
    );
    Ok(lab.write("jobs.toml", &text)?.to_string_lossy().into_owned())
}

fn starts(lab: &Lab, name: &str) -> usize {
    std::fs::read_to_string(lab.directory().join(name)).unwrap_or_default().lines().count()
}

fn has_begun(lab: &Lab, name: &str, times: usize) -> Result<(), String> {
    let seen = starts(lab, name);
    if seen == times { Ok(()) } else { Err(format!("{name} began {seen} times, not {times}")) }
}

/// Applies a job that runs until `let_end`, and then exits with this code. Returns its node.
fn begin_job(lab: &Lab, name: &str, code: u8) -> Result<String, LabError> {
    let script = format!("until [ -e $LOG.end ]; do sleep 0.1; done; exit {code}");
    let path = file(lab, name, &script, "kind = \"once\"\nrecovery.restart.attempts = 0")?;
    lab.ask(0, &["workload", "apply", &path])?;
    let status = lab.until(0, "the job to run", SETTLES, |status| status.running(name).is_some())?;
    Ok(status.running(name).and_then(|instance| instance.node.clone()).unwrap_or_default())
}

fn let_end(lab: &Lab, name: &str) -> Result<(), LabError> {
    lab.write(&format!("{name}.end"), "").map(drop)
}

fn await_alert(lab: &Lab, name: &str) -> Result<(), LabError> {
    wait_until("the alert JobFailed", SETTLES, || {
        let all = lab.receiver.all();
        let is_it =
            all.iter().any(|got| got.label("workload") == name && got.body.to_string().contains("JobFailed"));
        if is_it { Ok(()) } else { Err(format!("{all:?}")) }
    })
}

fn ends_by_plan(lab: &mut Lab, name: &str) -> Result<Run, LabError> {
    let mut run = Run::new("a worker exits with code 0");
    let failures = lab.failures(0).map_err(LabError::Failed)?.len();
    let once = format!("{name}-once");
    lab.ask(0, &["workload", "apply", &file(lab, &once, "sleep 1.2", "recovery.restart.on = \"failure\"")?])?;
    lab.ask(0, &["workload", "apply", &file(lab, name, "sleep 1.5", "")?])?;
    wait_until("five starts", SETTLES, || {
        if starts(lab, name) >= 5 { Ok(()) } else { has_begun(lab, name, 5) }
    })?;
    // Its next end happens while its agent is away.
    let status = lab.until(0, "the worker to run", SETTLES, |status| status.running(name).is_some())?;
    let host =
        lab.number(status.running(name).and_then(|instance| instance.node.as_deref()).unwrap_or_default())?;
    lab.hosts[host].kill();
    std::thread::sleep(Duration::from_secs(2));
    let before = starts(lab, name);
    lab.start(host)?;
    wait_until("two more starts", SETTLES, || {
        if starts(lab, name) > before + 1 { Ok(()) } else { has_begun(lab, name, before + 2) }
    })?;
    lab.until_healthy(SETTLES)?;
    let now = lab.failures(0).map_err(LabError::Failed)?;
    run.check(now.len() == failures, || format!("a failure was opened: {now:?}"));
    run.problems.extend(has_begun(lab, &once, 1).err());
    lab.ask(0, &["workload", "delete", name])?;
    Ok(run)
}

fn is_drained(lab: &Lab, name: &str) -> Result<Run, LabError> {
    let mut run = Run::new("the host of a job is drained");
    let node = begin_job(lab, name, 0)?;
    lab.ask(0, &["node", "drain", &node, "--no-wait"])?;
    stays_true("that the job runs", WATCHED_FOR, || {
        lab.status(0)?.running(name).map(drop).ok_or_else(|| "it doesn't run".to_owned())
    })?;
    let_end(lab, name)?;
    lab.ask(0, &["node", "drain", &node])?;
    lab.ask(0, &["node", "undrain", &node])?;
    let said = lab.ask(0, &["workload", "restart", name])?;
    run.check(said.contains("nothing is restarted"), || format!("restart says {said:?}"));
    run.problems.extend(has_begun(lab, name, 1).err());
    Ok(run)
}

fn fails(lab: &Lab, name: &str) -> Result<Run, LabError> {
    let mut run = Run::new("a deployment waits for a job that fails");
    let path = file(lab, name, "exit 42", "kind = \"once\"\nrecovery.restart.attempts = 2")?;
    // The second time the file is unchanged.
    for _ in 0..2 {
        let done = lab.cli(0, &["workload", "apply", "--wait", &path])?;
        run.check(done.code == Some(42), || format!("apply --wait ended with {done:?}"));
        run.problems.extend(has_begun(lab, name, 3).err());
    }
    await_alert(lab, name)?;
    let done = lab.cli(0, &["workload", "start", "--wait", name])?;
    run.check(done.code == Some(42), || format!("start --wait ended with {done:?}"));
    run.problems.extend(has_begun(lab, name, 6).err());
    lab.ask(0, &["workload", "delete", name])?;
    Ok(run)
}

fn ignores_its_stop(lab: &Lab, name: &str) -> Result<Run, LabError> {
    let mut run = Run::new("a service ignores its stop signal");
    let path =
        file(lab, name, "trap '' TERM; echo deaf >>$LOG; sleep 1000", "recovery.stop_timeout = \"200ms\"")?;
    lab.ask(0, &["workload", "apply", &path])?;
    wait_until("its trap", SETTLES, || has_begun(lab, name, 2))?;
    let done = lab.cli(0, &["workload", "stop", name])?;
    run.check(done.code == Some(1) && done.stderr.contains("killed"), || format!("stop ended with {done:?}"));
    Ok(run)
}

fn fails_without_agent(lab: &mut Lab, name: &str) -> Result<Run, LabError> {
    let mut run = Run::new("a job fails while its agent is away");
    let host = lab.number(&begin_job(lab, name, 3)?)?;
    lab.hosts[host].kill();
    let_end(lab, name)?;
    std::thread::sleep(Duration::from_secs(1));
    lab.start(host)?;
    await_alert(lab, name)?;
    run.problems.extend(
        stays_true("one start", WATCHED_FOR, || has_begun(lab, name, 1)).err().map(|e| e.to_string()),
    );
    lab.ask(0, &["workload", "delete", name])?;
    Ok(run)
}
