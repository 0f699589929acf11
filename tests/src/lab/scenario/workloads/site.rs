//! A service whose files and secret come from the cluster, through reloads, a rotation and maintenance.

use crate::lab::{
    Lab, LabError,
    command::{Output, output},
    report::{Report, Run},
    scenario::{SETTLES, in_empty_lab, of},
    wait::{stays_true, wait_until},
};
use std::{fs, os::unix::fs::symlink, process::Command, time::Duration};

/// Longer than the pause before a restart.
const WATCHED_FOR: Duration = Duration::from_secs(2);
/// The only host that has the program.
const HOST: usize = 2;

/// Notes each start, and copies its settings whenever it loads them.
const SERVICE: &str = "echo >>starts; trap 'cp settings loaded' HUP; cp settings loaded; until rm quit 2>/dev/null; do sleep 0.1; done";

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    for _ in 0..count {
        in_empty_lab(of(3), |lab| {
            lab.give_disks()?;
            symlink("/bin/sh", lab.disk_of(HOST).join("sh")).map_err(LabError::io("install the program"))?;
            lab.found()?;
            report.add(starts_where_it_can(lab)?);
            report.add(reloads(lab)?);
            report.add(is_left_alone(lab)?);
            Ok(())
        })?;
    }
    Ok(())
}

fn apply(lab: &Lab, setting: &str) -> Result<Output, LabError> {
    let disk = lab.disk().display().to_string();
    let text = format!(
        r#"[workload.app]
        exec = {{ command = ["{disk}/sh", "-c", "{SERVICE}"], working_dir = "{disk}" }}
        files."{disk}/settings" = {{ text = "{setting} ${{secret:db}}", substitute = true }}
        reload = {{ check = ["/bin/sh", "-c", "! grep refused settings"], signal = "SIGHUP" }}
        [[workload.app.check]]
        exec = ["/bin/grep", "-qv", "harmful", "loaded"]
        interval = "1s"
        failures = 2
        on_failure = "alert"
        "#
    );
    let file = lab.write("site.toml", &text)?;
    output(lab.client_command(0, &["workload", "apply", "--wait", &file.to_string_lossy()])?, None, SETTLES)
}

fn read(lab: &Lab, name: &str) -> String {
    fs::read_to_string(lab.disk_of(HOST).join(name)).unwrap_or_default()
}

fn has_started(lab: &Lab, times: usize) -> Result<(), String> {
    let starts = read(lab, "starts").len();
    if starts == times { Ok(()) } else { Err(format!("{starts} starts")) }
}

/// Returns the secret's value.
fn await_loaded(lab: &Lab, setting: &str) -> Result<String, LabError> {
    let value = lab.ask(1, &["secret", "get", "db"])?;
    wait_until(setting, SETTLES, || {
        let loaded = read(lab, "loaded");
        if loaded == format!("{setting} {value}") { Ok(value.clone()) } else { Err(loaded) }
    })
}

fn starts_where_it_can(lab: &Lab) -> Result<Run, LabError> {
    let mut run = Run::new("two hosts lack the program");
    let early = lab.cli(0, &["secret", "set", "db", "--generate"])?;
    run.check(early.stderr.contains("access enforce"), || format!("any client could read it: {early:?}"));
    lab.enforce_roles(0)?;
    lab.ask(0, &["secret", "set", "db", "--generate"])?;
    let applied = apply(lab, "first")?;
    if applied.code != Some(0) {
        return Err(LabError::Failed(format!("the first version failed: {applied:?}")));
    }
    await_loaded(lab, "first")?;
    lab.until(0, "the hosts to be named", SETTLES, |status| {
        status.health == "degraded"
            && status.reasons.iter().any(|reason| reason.contains("no other host could take over"))
    })?;
    Ok(run)
}

fn reloads(lab: &Lab) -> Result<Run, LabError> {
    let mut run = Run::new("two bad changes and a new secret");
    for (setting, cause) in [("refused", "reload.check refused"), ("harmful", "exec /bin/grep")] {
        let applied = apply(lab, setting)?;
        run.check(applied.code == Some(1) && applied.stderr.contains(cause), || format!("{applied:?}"));
        await_loaded(lab, "first")?;
    }
    let old = await_loaded(lab, "first")?;
    lab.ask(0, &["secret", "set", "db", "--generate", "--restart"])?;
    let new = await_loaded(lab, "first")?;
    run.check(old != new, || "the secret is unchanged".to_owned());
    has_started(lab, 1).map_err(LabError::Failed)?;

    let mut search = Command::new("grep");
    search
        .args(["-rlsF", "--exclude=settings", "--exclude=loaded", "-e", &old, "-e", &new])
        .arg(lab.directory());
    let found = output(search, None, SETTLES)?.stdout;
    run.check(found.is_empty(), || format!("the secret is in {found}"));
    Ok(run)
}

fn is_left_alone(lab: &Lab) -> Result<Run, LabError> {
    let write = |name: &str| {
        fs::write(lab.disk_of(HOST).join(name), "harmful").map_err(LabError::io("disturb the service"))
    };
    write("loaded")?;
    lab.until(0, "the failing check to be shown", SETTLES, |status| status.health == "critical")?;
    lab.ask(0, &["maintenance", "on", "app"])?;
    write("quit")?;
    lab.until(0, "its exit", SETTLES, |status| status.running("app").is_none())?;
    stays_true("it isn't restarted", WATCHED_FOR, || has_started(lab, 1))?;
    lab.ask(0, &["maintenance", "off", "app"])?;
    wait_until("its restart", SETTLES, || has_started(lab, 2))?;
    // The cluster is healthy only once another host could take over.
    symlink("/bin/sh", lab.disk_of(0).join("sh")).map_err(LabError::io("install the program"))?;
    lab.until_healthy(SETTLES)?;
    Ok(Run::new("a check that only alerts, and an exit during maintenance"))
}
