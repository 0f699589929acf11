//! The newest data of a service is on one host. A cable is out for some seconds, the store fails during a drain, and
//! the host is lost. `journal` appends a number to its file every 50 ms, and goes on from the last one.

use crate::lab::{
    Lab, LabError,
    report::{Report, Run},
    scenario::{SETTLES, in_empty_lab, of},
    wait::wait_until,
};
use std::{
    fs,
    path::{Path, PathBuf},
    thread::sleep,
    time::{Duration, Instant},
};

const HOSTS: usize = 3;
/// Longer than a lease.
const CUT_FOR: Duration = Duration::from_secs(5);

/// What is written after the last snapshot.
const WRITES: Duration = Duration::from_secs(2);
const MOVES_WITHIN: Duration = Duration::from_secs(60);

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    for _ in 0..count {
        in_empty_lab(of(HOSTS).without_tls(), |lab| {
            lab.give_disks()?;
            lab.found()?;
            apply(lab, "5m")?;
            report.add(cut(lab)?);
            // The instance gets the short lease when the drain has moved it.
            apply(lab, "0s")?;
            report.add(drain_without_store(lab)?);
            report.add(lose_the_host(lab)?);
            Ok(())
        })?;
    }
    Ok(())
}

fn store(lab: &Lab) -> PathBuf {
    lab.directory().join("store")
}

fn apply(lab: &Lab, move_after: &str) -> Result<(), LabError> {
    fs::create_dir_all(store(lab)).map_err(LabError::io("make a store"))?;
    let (data, store) = (lab.disk().join("journal"), store(lab));
    let (data, store) = (data.display(), store.display());
    let script =
        format!("cd {data}; n=$(tail -n 1 rows); while :; do n=$((n + 1)); echo $n >>rows; sleep 0.05; done");
    let text = format!(
        "[workload.journal]\nexec.command = [\"/bin/sh\", \"-c\", \"{script}\"]\n\
         recovery.move_after = \"{move_after}\"\n\
         [workload.journal.data]\npath = \"{data}\"\nbackup = {{ every = \"1h\", to = \"{store}\", password = 'none' }}\nmay_lose = '2h'\n"
    );
    lab.apply(0, "journal.toml", &text)?;
    lab.until(0, "the journal to run", SETTLES, |status| status.running("journal").is_some()).map(drop)
}

fn host(lab: &Lab, asked: usize) -> Result<usize, LabError> {
    let status = lab.until(asked, "the journal to run", MOVES_WITHIN, |s| s.running("journal").is_some())?;
    lab.number(status.running("journal").and_then(|i| i.node.as_deref()).unwrap_or_default())
}

fn rows(lab: &Lab, host: usize) -> Vec<u64> {
    let text = fs::read_to_string(lab.disk_of(host).join("journal/rows")).unwrap_or_default();
    text.lines().filter_map(|line| line.parse().ok()).collect()
}

/// Whether each number is there once, from the first one on.
fn check_complete(run: &mut Run, rows: &[u64], at_least: usize) {
    let is_complete = rows.iter().zip(1..).all(|(row, number)| *row == number) && rows.len() > at_least;
    run.check(is_complete, || {
        let gap = rows.iter().zip(1..).find(|(row, number)| **row != *number);
        format!("there are {} rows, and there were {at_least}; the first wrong one is {gap:?}", rows.len())
    });
}

fn cut(lab: &mut Lab) -> Result<Run, LabError> {
    let mut run = Run::new("a cable is out for 5 s");
    let home = host(lab, 0)?;
    lab.ask(home, &["backup", "now", "journal"])?;
    sleep(WRITES);
    let began = Instant::now();
    lab.net().plug(home, false)?;
    sleep(CUT_FOR);
    lab.net().plug(home, true)?;
    let name = lab.hosts[home].name.clone();
    lab.wait_until_back((home + 1) % HOSTS, &name, SETTLES)?;
    let written = rows(lab, home).len();
    let back = host(lab, home)?;
    wait_until("more rows", SETTLES, || {
        (rows(lab, back).len() > written).then_some(()).ok_or_else(|| "there are none".to_owned())
    })?;
    run.took("back", Some(began.elapsed()));
    run.check(back == home, || format!("it went from {home} to {back}"));
    check_complete(&mut run, &rows(lab, back), written);
    Ok(run)
}

fn drain_without_store(lab: &mut Lab) -> Result<Run, LabError> {
    let mut run = Run::new("a drain while the store is away");
    let home = host(lab, 0)?;
    let asked = (home + 1) % HOSTS;
    let name = lab.hosts[home].name.clone();
    let (store, away) = (store(lab), lab.directory().join("away"));
    let rename = |from: &Path, to: &Path| fs::rename(from, to).map_err(LabError::io("move the store"));
    rename(&store, &away)?;
    let refused = lab.cli(asked, &["node", "drain", &name])?;
    run.check(refused.code == Some(1) && refused.stderr.contains("--accept-loss"), || {
        format!("the drain doesn't say why it can't end: {refused:?}")
    });
    let written = rows(lab, home).len();
    sleep(WRITES);
    run.check(rows(lab, home).len() > written, || "the journal doesn't run on".to_owned());
    rename(&away, &store)?;
    let began = Instant::now();
    lab.ask(home, &["backup", "now", "journal"])?;
    lab.ask(asked, &["node", "drain", &name])?;
    let written = rows(lab, home).len();
    let new = host(lab, asked)?;
    wait_until("more rows", SETTLES, || {
        (rows(lab, new).len() > written).then_some(()).ok_or_else(|| "there are none".to_owned())
    })?;
    run.took("moved", Some(began.elapsed()));
    run.check(new != home, || "it still runs there".to_owned());
    check_complete(&mut run, &rows(lab, new), written);
    lab.ask(asked, &["node", "undrain", &name])?;
    Ok(run)
}

fn lose_the_host(lab: &mut Lab) -> Result<Run, LabError> {
    let mut run = Run::new("the host is lost");
    let home = host(lab, 0)?;
    let asked = (home + 1) % HOSTS;
    let name = lab.hosts[home].name.clone();
    lab.ask(asked, &["backup", "now", "journal"])?;
    let saved = rows(lab, home).len();
    sleep(WRITES);
    let began = Instant::now();
    lab.power_off(home)?;
    let lost = rows(lab, home).len();
    lab.until(asked, "the journal to run elsewhere", MOVES_WITHIN, |status| {
        status.running("journal").is_some_and(|i| i.node.as_ref() != Some(&name))
    })?;
    run.took("runs elsewhere", Some(began.elapsed()));
    let status = lab.cli(asked, &["status"])?.stdout;
    let told = format!("are missing; they are on {name} in {}", lab.disk().join("journal").display());
    run.check(status.contains(&told), || format!("the loss isn't named: {status}"));
    lab.power_on(home)?;
    let left = wait_until("the missing rows to be saved", MOVES_WITHIN, || {
        let left = lab.ask(asked, &["backup", "left", "journal"]).map_err(|error| error.to_string())?;
        let id = left.split_whitespace().find(|word| word.starts_with("left-")).map(str::to_owned);
        let status = lab.cli(asked, &["status"]).map_err(|error| error.to_string())?.stdout;
        id.filter(|_| status.contains("they are in the snapshot")).ok_or(left)
    })?;
    lab.ask(asked, &["backup", "restore", "journal", "--snapshot", &left])?;
    let new = host(lab, asked)?;
    let found = wait_until("the missing rows", MOVES_WITHIN, || {
        let found = rows(lab, new);
        if found.len() > lost { Ok(found) } else { Err(format!("{} of {lost}, {saved} saved", found.len())) }
    })?;
    check_complete(&mut run, &found, lost);
    Ok(run)
}
