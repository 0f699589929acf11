//! A service hangs while its port stays open. Its health check must find that, and the node must start it again.

use crate::lab::{
    Lab, LabError, free_ports,
    process::signal,
    report::{Report, Run},
    scenario::{SETTLES, THREE_HERE, in_lab},
    wait::wait_until,
};
use std::time::{Duration, Instant};

/// Two probes that are a second apart, and a stop that takes a second, on a busy machine.
const LIMIT: Duration = Duration::from_secs(15);

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    in_lab(THREE_HERE, |lab| {
        let port = free_ports(1)?[0];
        let service = lab.binary().display().to_string();
        let text = format!(
            "[workload.shop]\nexec.command = [{service:?}, \"demo-service\", \"{port}\"]\n\
             recovery.stop_timeout = \"1s\"\nrecovery.restart.backoff = \"100ms..1s\"\n\
             [[workload.shop.check]]\nhttp = \"http://127.0.0.1:{port}/\"\ninterval = \"1s\"\ntimeout = \"500ms\"\n\
             failures = 2\n[[workload.shop.check]]\ntcp = \"127.0.0.1:{port}\"\n"
        );
        lab.apply(0, "shop.toml", &text)?;
        for _ in 0..count {
            let done = hang(lab, report.ask.short)?;
            report.add(done);
        }
        Ok(())
    })
}

fn hang(lab: &Lab, short: bool) -> Result<Run, LabError> {
    let pid = until_healthy(lab, None)?;
    let mut run = Run::new("stop the process of a service");
    let failures = lab.failures(0).map_err(LabError::Failed)?.len();
    let hung = Instant::now();
    signal(pid, libc::SIGSTOP);
    wait_until("a failure record", SETTLES, || match lab.failures(0)?.len() - failures {
        0 => Err("there is none".to_owned()),
        _ => Ok(()),
    })?;
    run.took("detected", Some(hung.elapsed()));
    until_healthy(lab, Some(pid))?;
    let healthy = hung.elapsed();
    run.took("healthy", Some(healthy));
    run.check_time_limit(short || healthy < LIMIT, || format!("it served again only after {healthy:?}"));
    let all = lab.failures(0).map_err(LabError::Failed)?;
    run.check(all.len() == failures + 1, || format!("one failure was expected: {all:?}"));
    wait_until("the end of the failure", SETTLES, || {
        match lab.failures(0)?.iter().find(|f| f.state != "recovered") {
            Some(open) => Err(format!("{open:?}")),
            None => Ok(()),
        }
    })?;
    Ok(run)
}

/// Waits until the service passes its checks, under another process id than `before`. Returns the id.
fn until_healthy(lab: &Lab, before: Option<i32>) -> Result<i32, LabError> {
    wait_until("the service to be healthy", SETTLES, || {
        let status = lab.status(0)?;
        let healthy = status.workloads.iter().any(|workload| workload.healthy == 1);
        let pid = status.running("shop").and_then(|instance| i32::try_from(instance.pid?).ok());
        pid.filter(|pid| healthy && Some(*pid) != before).ok_or_else(|| status.brief())
    })
}
