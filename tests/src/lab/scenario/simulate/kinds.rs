//! Compares the prediction with a real loss for each kind of workload. The host of the workload `main` is lost.

use super::simulate_loss;
use crate::lab::{
    Lab, LabError,
    network::installed,
    report::{Report, Run},
    scenario::{SETTLES, in_empty_lab, of},
    state::Status,
};
use std::{
    fs,
    time::{Duration, Instant},
};

const HOSTS: usize = 3;
/// A cron workload needs up to a minute.
const STARTS_WITHIN: Duration = Duration::from_secs(90);
/// Allows for a restore or a mount, which predictions leave out.
const TOLERANCE: Duration = Duration::from_secs(8);
/// The shortest wait that is allowed.
const MOVE_AFTER: &str = "recovery.move_after = '1m'";

struct Kind {
    name: &'static str,
    is_slow: bool,
    /// Another program that must be installed.
    peer: Option<&'static str>,
    prepare: fn(&Lab) -> Result<(), LabError>,
}

const KINDS: &[Kind] = &[
    Kind { name: "replicas, daemon and relations", is_slow: false, peer: None, prepare: services },
    Kind { name: "once", is_slow: true, peer: None, prepare: once },
    Kind { name: "cron", is_slow: true, peer: None, prepare: cron },
    Kind { name: "snapshots", is_slow: true, peer: None, prepare: snapshots },
    Kind { name: "copies", is_slow: true, peer: Some("mke2fs"), prepare: copies },
    Kind { name: "maintenance", is_slow: true, peer: None, prepare: maintenance },
];

pub fn run(report: &mut Report) -> Result<(), LabError> {
    for kind in KINDS {
        if is_selected(report, kind.name, kind.is_slow, kind.peer) {
            in_empty_lab(of(HOSTS), |lab| {
                lab.give_disks()?;
                lab.found()?;
                (kind.prepare)(lab)?;
                compare(lab, report, kind.name)
            })?;
        }
    }
    if is_selected(report, "postgresql", true, Some("pg_basebackup")) {
        in_empty_lab(of(HOSTS), |lab| compare_primary(lab, report))?;
    }
    Ok(())
}

fn is_selected(report: &mut Report, name: &str, is_slow: bool, peer: Option<&str>) -> bool {
    if !name.contains(&report.ask.only) || (is_slow && report.ask.short) {
        return false;
    }
    let Some(missing) = peer.filter(|peer| !installed(peer)) else { return true };
    report.note(format!("{name} is skipped: {missing} isn't installed"));
    false
}

/// Applies workloads with these names and keys, and waits until all run.
fn start(lab: &Lab, workloads: &[(&str, &str)]) -> Result<(), LabError> {
    let section = |(name, keys): &(&str, &str)| {
        format!("[workload.{name}]\nexec.command = ['/bin/sleep', '3600']\n{keys}\n")
    };
    lab.apply(0, "kinds.toml", &workloads.iter().map(section).collect::<String>())?;
    let all_run = |status: &Status| {
        status.running("main").is_some() && status.workloads.iter().all(|one| one.running >= one.desired)
    };
    lab.until(0, "all workloads to run", STARTS_WITHIN, all_run)?;
    lab.until_healthy(STARTS_WITHIN).map(drop)
}

fn services(lab: &Lab) -> Result<(), LabError> {
    let workloads = [
        ("main", ""),
        ("follower", "after = ['main']\nplacement.with = 'main'"),
        ("rival", "placement.apart = ['main']"),
        ("web", "kind = 'replicas'\nreplicas = 3"),
        ("logs", "kind = 'daemon'"),
    ];
    start(lab, &workloads)
}

fn once(lab: &Lab) -> Result<(), LabError> {
    start(lab, &[("main", &format!("kind = 'once'\nrecovery.restart.attempts = 3\n{MOVE_AFTER}"))])
}

fn cron(lab: &Lab) -> Result<(), LabError> {
    start(
        lab,
        &[(
            "main",
            &format!("kind = 'cron'\nrecovery.restart.attempts = 3\nschedule = '* * * * *'\n{MOVE_AFTER}"),
        )],
    )
}

fn snapshots(lab: &Lab) -> Result<(), LabError> {
    let (path, to) = (lab.disk().join("main"), lab.directory().join("backups"));
    fs::create_dir_all(&to).map_err(LabError::io("create a backup repository"))?;
    let keys = format!(
        "{MOVE_AFTER}\ndata.path = {path:?}\ndata.backup = {{ every = '1h', to = {to:?}, password = 'none' }}\ndata.may_lose = '2h'"
    );
    start(lab, &[("main", &keys)])?;
    let host = lab.number(&host_of_main(&lab.until_healthy(SETTLES)?))?;
    fs::write(lab.disk_of(host).join("main/rows"), "1").map_err(LabError::io("write data"))?;
    lab.ask(0, &["backup", "now", "main"]).map(drop)
}

fn copies(lab: &Lab) -> Result<(), LabError> {
    let path = lab.disk().join("main");
    start(lab, &[("main", &format!("data = {{ path = {path:?}, copies = 3, size = '64MiB' }}"))])
}

fn maintenance(lab: &Lab) -> Result<(), LabError> {
    start(lab, &[("main", "")])?;
    lab.ask(0, &["maintenance", "on", "main", "--for", "20s"]).map(drop)
}

fn host_of_main(status: &Status) -> String {
    status.running("main").and_then(|one| one.node.clone()).unwrap_or_default()
}

/// The workload and the node of each running instance, sorted.
fn places(status: &Status) -> Vec<(String, String)> {
    let mut places = Vec::new();
    for workload in &status.workloads {
        let running = workload.instances.iter().filter(|one| one.state == "running");
        places.extend(running.filter_map(|one| Some((workload.name.clone(), one.node.clone()?))));
    }
    places.sort();
    places
}

fn compare(lab: &mut Lab, report: &mut Report, kind: &str) -> Result<(), LabError> {
    let before = lab.until_healthy(SETTLES)?;
    let name = host_of_main(&before);
    let victim = lab.number(&name)?;
    let asked = (victim + 1) % HOSTS;
    let simulated = simulate_loss(lab, asked, &name)?;
    let mut expected = places(&before);
    expected.retain(|(_, node)| *node != name);
    expected.extend(
        simulated.interruptions.iter().filter_map(|one| Some((one.workload.clone(), one.to.clone()?))),
    );
    expected.sort();
    let main = simulated.interruptions.iter().find(|one| one.workload == "main");
    let predicted = main.and_then(|one| one.away_ms).map(Duration::from_millis);
    let predicted = predicted.ok_or_else(|| LabError::Failed(format!("{kind}: no move in {simulated:?}")))?;

    let lost_at = Instant::now();
    lab.power_off(victim)?;
    lab.until(asked, &format!("{kind}: {expected:?}"), predicted + SETTLES, |status| {
        places(status) == expected
    })?;
    let real = lost_at.elapsed();
    let mut run = Run::new(kind);
    run.took("predicted", Some(predicted));
    run.took("real", Some(real));
    run.check_time_limit(real.abs_diff(predicted) < TOLERANCE, || {
        format!("it took {real:?}, not {predicted:?}")
    });
    simulated.notes.into_iter().for_each(|note| report.note(note));
    report.add(run);
    Ok(())
}

fn compare_primary(lab: &mut Lab, report: &mut Report) -> Result<(), LabError> {
    lab.install_postgresql()?;
    lab.found()?;
    lab.apply_database("")?;
    let victim = lab.until_whole()?.primary;
    let (asked, name) = ((victim + 1) % HOSTS, lab.hosts[victim].name.clone());
    let notes = simulate_loss(lab, asked, &name)?.notes.join(" ");
    let lost_at = Instant::now();
    lab.power_off(victim)?;
    let state = lab.until_database(asked, "another primary", |state| {
        state.primary.as_ref().is_some_and(|primary| *primary != name)
    })?;
    let moved = format!("from {name} to {}.", state.primary.unwrap_or_default());
    let mut run = Run::new("postgresql");
    run.took("real", Some(lost_at.elapsed()));
    run.check(notes.contains(&moved), || format!("the primary moved {moved} Predicted: {notes}"));
    report.note(notes);
    report.add(run);
    Ok(())
}
