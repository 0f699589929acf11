//! All hosts of a cluster lose their data. A new cluster gets the saved ledger, from a file or from the regular backups.

use crate::lab::{
    Lab, LabError,
    receiver::Received,
    report::{Report, Run},
    scenario::{SETTLES, check_at_most_once, ending::restart_agents, in_lab, of, start_stampers},
    state::Failure,
    wait::{stays_true, wait_until},
};
use std::{
    path::Path,
    time::{Duration, Instant},
};

const HOSTS: usize = 3;
/// Ids after a restore are higher.
const FIRST_NEW_ID: u64 = 1_000_000_000;
/// How long no alert about the old cluster may arrive.
const QUIET: Duration = Duration::from_secs(2);

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    for round in 0..count {
        in_lab(of(HOSTS), |lab| {
            let done = found_again(lab, round.is_multiple_of(2))?;
            report.add(done);
            restart_agents(lab)
        })?;
    }
    Ok(())
}

fn found_again(lab: &mut Lab, by_file: bool) -> Result<Run, LabError> {
    let mut run = Run::new(if by_file { "restored from a file" } else { "restored from the store" });
    lab.route_alerts(0)?;
    let workloads = start_stampers(lab, HOSTS)?;
    let failures = lose_host(lab, &workloads)?;
    let (file, store) = (lab.directory().join("lab.ledger"), lab.directory().join("store"));
    let (file, store) = (file.to_string_lossy().into_owned(), store.to_string_lossy().into_owned());
    let password = lab.directory().join("password").to_string_lossy().into_owned();
    let restore = if by_file {
        lab.ask(0, &["raft", "snapshot", "save", &file])?;
        vec!["raft", "snapshot", "restore", &file]
    } else {
        back_up(lab, &store, &password)?;
        vec![
            "raft",
            "snapshot",
            "restore",
            "--from",
            &store,
            "--cluster",
            "lab",
            "--password-file",
            &password,
        ]
    };
    let confirmed: Vec<&str> = restore.iter().copied().chain(["--yes"]).collect();
    let refused = lab.cli(0, &confirmed)?;
    run.check(refused.code == Some(1) && refused.stderr.contains("isn't empty"), || {
        format!("a cluster with workloads took a ledger: {refused:?}")
    });
    let status = lab.status(0).map_err(LabError::Failed)?;
    let newest = workloads.iter().filter_map(|w| status.running(w)).map(|i| i.generation).max();

    for host in 0..HOSTS {
        lab.power_off(host)?;
        let data = lab.hosts[host].directory.join("data");
        std::fs::remove_dir_all(&data).map_err(LabError::io(format!("remove {data:?}")))?;
    }
    lab.receiver.forget();
    for host in 0..HOSTS {
        lab.power_on(host)?;
    }
    lab.until_healthy(SETTLES)?;
    let asked = lab.cli(1, &restore)?;
    run.check(asked.code == Some(64), || format!("nobody confirmed the restore: {asked:?}"));
    let began = Instant::now();
    lab.ask(1, &confirmed)?;
    run.took("restored", Some(began.elapsed()));
    lab.until(1, "all singletons to run again, with higher generations", SETTLES, |status| {
        workloads.iter().all(|w| status.running(w).is_some_and(|i| Some(i.generation) > newest))
    })?;
    run.took("running", Some(began.elapsed()));
    let now = lab.failures(2).map_err(LabError::Failed)?;
    for failure in &failures {
        let found = now.iter().find(|found| found.id == failure.id);
        run.check(found.is_some_and(|found| ["recovered", "closed"].contains(&found.state.as_str())), || {
            format!("failure {} is missing or open: {found:?}", failure.id)
        });
    }
    stays_true("that no old alert is sent", QUIET, || {
        let is_old = |alert: &&Received| alert.text("id").parse::<u64>().is_ok_and(|id| id < FIRST_NEW_ID);
        let all = lab.receiver.all();
        all.iter().find(is_old).map_or(Ok(()), |alert| Err(format!("{:?}", alert.body)))
    })
    .unwrap_or_else(|error| run.problems.push(error.to_string()));
    check_at_most_once(lab, &mut run, &workloads)?;
    Ok(run)
}

/// Loses the host that runs the first workload, and brings it back. Returns the failures.
fn lose_host(lab: &mut Lab, workloads: &[String]) -> Result<Vec<Failure>, LabError> {
    let status = lab.until_healthy(SETTLES)?;
    let node = status.running(&workloads[0]).and_then(|i| i.node.clone()).unwrap_or_default();
    let lost = lab.number(&node)?;
    let asked = (lost + 1) % HOSTS;
    lab.power_off(lost)?;
    lab.until(asked, "the lost work to run elsewhere", SETTLES, |status| {
        status.node(&node).is_some_and(|n| n.state == "dead")
            && workloads.iter().all(|w| status.running(w).is_some_and(|i| i.node.as_ref() != Some(&node)))
    })?;
    wait_until("an alert", SETTLES, || lab.receiver.about("NodeDead", &node, "firing"))?;
    lab.power_on(lost)?;
    lab.until_healthy(SETTLES)?;
    lab.failures(asked).map_err(LabError::Failed)
}

/// Sets up regular backups, and waits for the first one. The file `password` gets their password.
fn back_up(lab: &Lab, store: &str, password: &str) -> Result<(), LabError> {
    std::fs::create_dir(Path::new(store)).map_err(LabError::io("make a store"))?;
    std::fs::write(password, "plum-pear").map_err(LabError::io("write the password"))?;
    lab.ask(
        0,
        &["raft", "snapshot", "schedule", "--to", store, "--every", "1h", "--password-file", password],
    )?;
    wait_until("a backup of the ledger", SETTLES, || {
        let list = lab.ask(0, &["raft", "snapshot", "list", "--json"]).map_err(|error| error.to_string())?;
        if list.contains("\"verified\": true") { Ok(()) } else { Err(list) }
    })
}
