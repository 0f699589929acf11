//! nginx is updated while a client sends requests all the time. A good change replaces all instances, and a broken one
//! is rolled back. No request fails.

use crate::lab::{
    Lab, LabError, load,
    report::{Report, Run},
    scenario::{FIVE, SETTLES, in_lab},
    wait::wait_until,
};
use std::time::{Duration, Instant};

const REPLICAS: usize = 4;
const PORT: u16 = 8_080;
/// For replacing four instances one after the other, each with a pause before its stop, and for a failed update.
const UPDATED_WITHIN: Duration = Duration::from_secs(120);

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    in_lab(FIVE, |lab| {
        apply(lab, "0")?;
        let all = |version: &str| wait(lab, &format!("{REPLICAS} instances with version {version}"), version);
        all("0")?;
        for round in 1..=count {
            let version = round.to_string();
            let began = Instant::now();
            let ((), seen) =
                load::during(lab, 0, "web", PORT, || apply(lab, &version).and_then(|()| all(&version)))?;
            let mut run = Run::new(format!("update to version {version}"));
            run.took("updated", Some(began.elapsed()));
            check(&mut run, &seen);
            run.check(seen.answers.contains_key(&version), || format!("the client saw {:?}", seen.answers));
            report.add(run);

            let began = Instant::now();
            let ((), seen) = load::during(lab, 0, "web", PORT, || {
                apply(lab, "broken")?;
                wait_until("the broken version to be rolled back", UPDATED_WITHIN, || {
                    let history = lab.ask(0, &["workload", "history", "web"]).map_err(|e| e.to_string())?;
                    let back = history.contains("rolled_back") || history.contains("rolled back");
                    if back { Ok(()) } else { Err(history) }
                })?;
                all(&version)
            })?;
            let mut run = Run::new("a broken update");
            run.took("rolled back", Some(began.elapsed()));
            check(&mut run, &seen);
            report.add(run);
        }
        Ok(())
    })
}

fn check(run: &mut Run, seen: &load::Load) {
    let answered: u32 = seen.answers.values().sum();
    let failed = seen.failures.len();
    run.check(failed == 0, || format!("{failed} of {answered} requests failed, first: {}", seen.failures[0]));
    run.check(answered > 100, || format!("only {answered} requests were answered"));
}

/// Waits until all instances are healthy, and the newest version is in force.
fn wait(lab: &Lab, what: &str, version: &str) -> Result<(), LabError> {
    wait_until(what, UPDATED_WITHIN, || {
        let text = lab.ask(0, &["workload", "show", "web"]).map_err(|e| e.to_string())?;
        let settled = !text.contains("being replaced") && text.contains(&format!("VERSION={version} "));
        let healthy = format!("{REPLICAS} of {REPLICAS}, {REPLICAS} healthy");
        if settled && text.contains(&healthy) { Ok(()) } else { Err(text) }
    })?;
    lab.until(0, "a healthy cluster", SETTLES, |status| status.health == "healthy").map(drop)
}

/// nginx answers with the version. A broken one has a mistake in its configuration.
fn apply(lab: &Lab, version: &str) -> Result<(), LabError> {
    let directory = lab.directory().display().to_string();
    let config = format!("{directory}/nginx-{version}.conf");
    let answer =
        if version == "broken" { "retrun 200;".to_owned() } else { format!("return 200 \"{version}\";") };
    let text = format!(
        "daemon off;\nworker_processes 1;\npid {directory}/nginx.pid;\nerror_log stderr;\nevents {{}}\nhttp {{\n  \
         access_log off;\n  server {{ listen {PORT}; location / {{ {answer} }} }}\n}}\n"
    );
    std::fs::write(&config, text).map_err(LabError::io("write nginx's configuration"))?;
    // The pause before a stop is long enough for the client to learn of it, on a busy machine, too.
    let workload = format!(
        "[workload.web]\nkind = \"replicas\"\nreplicas = {REPLICAS}\nports = {{ http = {PORT} }}\n\
         exec.command = [\"/usr/bin/env\", \"VERSION={version}\", \"/usr/sbin/nginx\", \"-c\", \"{config}\"]\n\
         hooks.pre_stop = {{ command = [\"/bin/sleep\", \"4\"] }}\n\
         recovery.restart = {{ attempts = 3, within = \"1m\", backoff = \"100ms..1s\" }}\n\
         [[workload.web.check]]\nhttp = \"http://127.0.0.1:{PORT}/\"\ninterval = \"1s\"\n"
    );
    lab.apply(0, "web.toml", &workload)
}
