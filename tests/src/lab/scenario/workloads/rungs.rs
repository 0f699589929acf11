//! What breaks is repaired in the order that the workload's file gives, and the failure record tells each step: a
//! failing check, a crash loop that ends when a dependency is back, corrupt data, and a lost host with the data.

use crate::lab::{
    Lab, LabError,
    process::signal,
    report::{Report, Run},
    scenario::{SETTLES, in_empty_lab, of},
    wait::wait_until,
};
use serde::Deserialize;
use std::{
    fs,
    path::PathBuf,
    time::{Duration, Instant},
};

const HOSTS: usize = 3;
/// For all restarts and moves until a person is alerted, and for the next try after that.
const CLIMBS_WITHIN: Duration = Duration::from_secs(90);

#[derive(Deserialize)]
struct Shown {
    state: String,
    steps: Vec<Step>,
}

#[derive(Deserialize)]
struct Step {
    action: String,
    outcome: Option<String>,
}

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    for _ in 0..count {
        in_empty_lab(of(HOSTS), |lab| {
            lab.give_disks()?;
            lab.found()?;
            lab.route_alerts(0)?;
            for scenario in [failing_check, dependency, corrupt_data] {
                report.add(scenario(lab)?);
            }
            report.add(lost_host(lab)?);
            Ok(())
        })?;
    }
    Ok(())
}

/// The newest failure of this workload: its state and its steps.
fn steps(lab: &Lab, workload: &str) -> Result<(String, Vec<String>), String> {
    let failures = lab.failures(0)?;
    let newest =
        failures.iter().filter(|failure| failure.subject.name.starts_with(workload)).max_by_key(|f| f.id);
    let id = newest.ok_or("there is no failure")?.id.to_string();
    let text = lab.ask(0, &["failure", "show", &id, "--json"]).map_err(|e| e.to_string())?;
    let shown: Shown = serde_json::from_str(&text).map_err(|e| format!("{e} in {text}"))?;
    let step = |step: Step| format!("{} {}", step.action, step.outcome.unwrap_or_default());
    Ok((shown.state, shown.steps.into_iter().map(step).collect()))
}

/// Waits until the newest failure of the workload is in this state. Returns the actions of its steps.
fn until_state(lab: &Lab, workload: &str, state: &str) -> Result<Vec<String>, LabError> {
    wait_until(&format!("the failure of {workload} to be {state}"), CLIMBS_WITHIN, || {
        let (now, steps) = steps(lab, workload)?;
        if now == state { Ok(steps) } else { Err(format!("{now}: {steps:?}")) }
    })
}

/// The host that runs the workload, and its process.
fn running(lab: &Lab, workload: &str) -> Result<(usize, i32), LabError> {
    let status =
        lab.until(0, &format!("{workload} to run"), CLIMBS_WITHIN, |s| s.running(workload).is_some())?;
    let instance = status.running(workload).expect("it runs");
    let host = lab.number(instance.node.as_deref().unwrap_or_default())?;
    let pid = instance.pid.and_then(|pid| i32::try_from(pid).ok());
    Ok((host, pid.ok_or_else(|| LabError::Failed(format!("{workload} has no pid")))?))
}

fn expect(run: &mut Run, steps: &[String], wanted: &[&str]) {
    let mut left = steps.iter();
    let in_order = wanted.iter().all(|wanted| left.any(|step| step.starts_with(wanted)));
    run.check(in_order, || format!("the steps are {steps:?}, and not {wanted:?}"));
}

const RESTARTS: &str = "recovery.restart = { attempts = 1, within = \"1m\", backoff = \"100ms..200ms\" }\n";

fn failing_check(lab: &mut Lab) -> Result<Run, LabError> {
    let disk = lab.disk().display().to_string();
    let text = format!(
        "[workload.till]\nexec.command = [\"/bin/sleep\", \"100000\"]\n{RESTARTS}\
         [[workload.till.check]]\nexec = [\"/usr/bin/test\", \"!\", \"-e\", \"{disk}/jam\"]\ninterval = \"1s\"\nfailures = 2\nstart_period = \"1s\"\n"
    );
    lab.apply(0, "till.toml", &text)?;
    let (host, _) = running(lab, "till")?;
    let mut run = Run::new("a check that fails on one host");
    let began = Instant::now();
    fs::write(lab.disk_of(host).join("jam"), "").map_err(LabError::io("break the check"))?;
    let steps = until_state(lab, "till", "recovered")?;
    run.took("recovered", Some(began.elapsed()));
    expect(&mut run, &steps, &["restart", "migrate"]);
    run.check(running(lab, "till")?.0 != host, || {
        "it still runs on the host with the failing check".to_owned()
    });
    Ok(run)
}

fn dependency(lab: &mut Lab) -> Result<Run, LabError> {
    let needed = lab.directory().join("dependency");
    let script = format!("test -e {} || exit 3; exec sleep 100000", needed.display());
    let text = format!("[workload.batch]\nexec.command = [\"/bin/sh\", \"-c\", \"{script}\"]\n{RESTARTS}");
    lab.apply(0, "batch.toml", &text)?;
    let mut run = Run::new("a dependency that is away");
    let began = Instant::now();
    let steps = until_state(lab, "batch", "unrecoverable")?;
    run.took("given up", Some(began.elapsed()));
    expect(&mut run, &steps, &["restart", "migrate", "restart", "migrate"]);
    let alerted = |lab: &Lab| lab.receiver.all().iter().filter(|r| r.label("workload") == "batch").count();
    wait_until("an alert about batch", SETTLES, || {
        if alerted(lab) > 0 { Ok(()) } else { Err("none".to_owned()) }
    })?;
    fs::write(&needed, "").map_err(LabError::io("bring the dependency back"))?;
    let back = Instant::now();
    running(lab, "batch")?;
    run.took("runs again", Some(back.elapsed()));
    Ok(run)
}

/// The workload `books` runs only if its data is good.
fn corrupt_data(lab: &mut Lab) -> Result<Run, LabError> {
    let (data, backup) = (lab.disk().join("books"), lab.directory().join("backup"));
    fs::create_dir_all(&backup).map_err(LabError::io("make a directory for backups"))?;
    let (data, backup) = (data.display(), backup.display());
    let script = format!(
        "cd {data}; test -e page || echo good > page; grep -q good page && exec sleep 100000; exit 4"
    );
    let text = format!(
        "[workload.books]\nexec.command = [\"/bin/sh\", \"-c\", \"{script}\"]\n{RESTARTS}\
         recovery.then = [\"restore\", \"migrate\"]\nrecovery.move_after = \"0s\"\n\
         [workload.books.data]\npath = \"{data}\"\nbackup = {{ every = \"1h\", to = \"{backup}\", password = 'none' }}\nmay_lose = '2h'\n"
    );
    lab.apply(0, "books.toml", &text)?;
    let (host, pid) = running(lab, "books")?;
    lab.ask(0, &["backup", "now", "books"])?;
    let listed = lab.ask(0, &["backup", "list", "books"])?;
    let mut run = Run::new("corrupt data");
    run.check(listed.lines().count() == 2, || format!("there should be one snapshot: {listed}"));
    let began = Instant::now();
    let page = lab.disk_of(host).join("books/page");
    fs::write(&page, "torn").map_err(LabError::io("corrupt the data"))?;
    signal(pid, libc::SIGKILL);
    let steps = until_state(lab, "books", "recovered")?;
    run.took("recovered", Some(began.elapsed()));
    expect(&mut run, &steps, &["restart", "restore"]);
    run.check(running(lab, "books")?.0 == host, || "it runs on another host".to_owned());
    let kept: Vec<PathBuf> = fs::read_dir(lab.disk_of(host))
        .map_err(LabError::io("list the disk"))?
        .filter_map(|entry| Some(entry.ok()?.path()))
        .filter(|path| path.display().to_string().contains("books.replaced-"))
        .collect();
    let torn = |path: &PathBuf| fs::read_to_string(path.join("page")).is_ok_and(|text| text == "torn");
    run.check(kept.iter().any(torn), || format!("the replaced data isn't kept: {kept:?}"));
    Ok(run)
}

fn lost_host(lab: &mut Lab) -> Result<Run, LabError> {
    let (host, _) = running(lab, "books")?;
    let page = lab.disk_of(host).join("books/page");
    fs::write(page, "good, page 2").map_err(LabError::io("write data"))?;
    let asked = (host + 1) % HOSTS;
    lab.ask(asked, &["backup", "now", "books"])?;
    let mut run = Run::new("a lost host with data");
    let began = Instant::now();
    lab.power_off(host)?;
    let moved = lab.until(asked, "books to run elsewhere", CLIMBS_WITHIN, |status| {
        status.running("books").is_some_and(|i| i.node.as_deref() != Some(lab.hosts[host].name.as_str()))
    })?;
    run.took("runs elsewhere", Some(began.elapsed()));
    let to = lab.number(moved.running("books").and_then(|i| i.node.as_deref()).unwrap_or_default())?;
    let text = fs::read_to_string(lab.disk_of(to).join("books/page")).unwrap_or_default();
    run.check(text == "good, page 2", || format!("the data on the new host is {text:?}"));
    Ok(run)
}
