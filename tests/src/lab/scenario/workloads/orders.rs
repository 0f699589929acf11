//! An operator, or a script, gives many orders in a row. None of them is a failure, and nobody is alerted.

use crate::lab::{
    Lab, LabError, random,
    report::{Report, Run},
    scenario::{SETTLES, in_lab, of},
    stamp::Stamps,
};
use std::time::Duration;

const ORDERS: usize = 12;
const HOSTS: usize = 4;
const WORKLOADS: [&str; 2] = ["counter", "web"];
const LONGEST_PAUSE_MS: u64 = 700;

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    in_lab(of(HOSTS), |lab| {
        lab.route_alerts(0)?;
        apply(lab, 0)?;
        for round in 1..=count {
            let done = give_orders(lab, round)?;
            report.add(done);
        }
        Ok(())
    })
}

/// A singleton that writes stamps, and replicas. The version is part of their environment.
fn apply(lab: &Lab, version: u32) -> Result<(), LabError> {
    let stamper = std::env::current_exe().map_err(LabError::io("find this program"))?;
    let file = lab.stamps("counter");
    let text = format!(
        "[workload.counter]\nexec.command = [{stamper:?}, \"stamp\", {file:?}]\nexec.env = {{ V = \"{version}\" }}\n\
         [workload.web]\nkind = \"replicas\"\nreplicas = 3\nports = {{ http = 8080 }}\n\
         exec.command = [\"/bin/sleep\", \"100000\"]\nexec.env = {{ V = \"{version}\" }}\n"
    );
    lab.apply(0, "orders.toml", &text)
}

fn give_orders(lab: &Lab, round: usize) -> Result<Run, LabError> {
    let mut run = Run::new(format!("{ORDERS} quick orders"));
    let mut given = Vec::new();
    for _ in 0..ORDERS {
        let host = format!("n{}", random::in_range(1..=HOSTS));
        let workload = WORKLOADS[random::in_range(0..WORKLOADS.len())];
        let words: Vec<&str> = match random::in_range(0..8) {
            0 => vec!["workload", "stop", workload, "--no-wait"],
            1 => vec!["workload", "start", workload],
            2 => vec!["workload", "restart", workload],
            3 => vec!["workload", "migrate", "counter"],
            4 => vec!["workload", "rollback", workload],
            5 => vec!["node", "drain", &host, "--no-wait"],
            6 => vec!["node", "undrain", &host],
            _ => {
                apply(lab, random::in_range(0..4))?;
                vec!["status"]
            }
        };
        // An order may be refused, such as a migration of a stopped workload.
        let done = lab.cli(0, &words)?;
        given.push(format!("{} ({:?})", words.join(" "), done.code));
        std::thread::sleep(Duration::from_millis(random::in_range(0..LONGEST_PAUSE_MS)));
    }
    for host in &lab.hosts {
        lab.ask(0, &["node", "undrain", &host.name])?;
    }
    for workload in WORKLOADS {
        lab.ask(0, &["workload", "start", workload])?;
    }
    let all_run = |status: &crate::lab::state::Status| {
        status.health == "healthy" && status.workloads.iter().all(|w| w.running == w.desired)
    };
    lab.until(0, "all to run", SETTLES, all_run)?;
    let failures = lab.failures(0).map_err(LabError::Failed)?;
    let orders = given.join("; ");
    run.check(failures.is_empty(), || format!("round {round} opened {failures:?} after {orders}"));
    let alerts = lab.receiver.all();
    run.check(alerts.is_empty(), || format!("round {round} caused {alerts:?} after {orders}"));
    let overlap = Stamps::read(&lab.stamps("counter"))?.overlap();
    run.check(overlap.is_none(), || format!("two instances ran at once: {overlap:?} after {orders}"));
    Ok(run)
}
