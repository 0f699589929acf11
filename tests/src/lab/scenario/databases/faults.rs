//! Mixed faults, one after the other: no confirmed row is missing or there twice, and no two primaries accept a write.

use super::{Trial, print_story, try_out};
use crate::lab::{
    Lab, LabError, command,
    database::{Roles, WHOLE_WITHIN, client::Client, server},
    process, random,
    report::{Report, Run},
    scenario::{FIVE, in_empty_lab},
};
use std::{fs, io::Write as _, path::PathBuf, thread::sleep, time::Duration};

const DISK: &str = "size=1g";
/// Longer than all waits before a decision.
const LASTS: Duration = Duration::from_secs(7);

const FAULTS: [(&str, Trial); 14] = [
    ("host off", |lab, client, roles, _| lab.power_off(roles.primary).and_then(|()| writes(client))),
    ("host cut", |lab, client, roles, _| {
        lab.net().silence(roles.primary).and_then(|()| takes_over(client, roles))
    }),
    ("host frozen", frozen),
    ("agent killed", |lab, _, roles, _| {
        lab.hosts[roles.primary].kill();
        lasts()
    }),
    ("guard killed", |lab, client, roles, _| {
        kill(lab.processes(roles.primary, "\0guard\0")).and_then(|()| writes(client))
    }),
    ("postmaster killed", |lab, client, roles, _| {
        kill(lab.postmaster(roles.primary)).and_then(|()| writes(client))
    }),
    ("standby killed", |lab, client, roles, _| {
        kill(lab.postmaster(roles.confirming)).and_then(|()| writes(client))
    }),
    ("disk full", disk_full),
    ("two hosts at once", two_hosts),
    ("both standbys off", |lab, client, roles, _| {
        lab.power_off(roles.confirming)
            .and_then(|()| lab.power_off(roles.other))
            .and_then(|()| writes(client))
    }),
    ("standby away before", standby_away_before),
    ("leader lost in promotion", leader_lost),
    ("two promotions in a row", two_promotions),
    ("all hosts off", |lab, _, _, _| (0..lab.hosts.len()).try_for_each(|host| lab.power_off(host))),
];

/// File systems in memory, which can be filled.
struct SmallDisks(Vec<PathBuf>);

impl Drop for SmallDisks {
    fn drop(&mut self) {
        for disk in &self.0 {
            let _gone = command::tool(&["umount", "--lazy", &disk.to_string_lossy()], None);
        }
    }
}

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    report.note(format!("seed {}", report.ask.seed()));
    let chosen: Vec<_> = FAULTS.into_iter().filter(|(name, _)| name.contains(&report.ask.only)).collect();
    let round = |_| {
        let mut faults = chosen.clone();
        random::shuffle(&mut faults);
        faults
    };
    let faults: Vec<_> = (0..count).flat_map(round).take(count).collect();
    in_empty_lab(FIVE, |lab| {
        lab.install_postgresql()?;
        let disks = SmallDisks(lab.hosts.iter().map(|host| host.disk()).collect());
        for disk in &disks.0 {
            command::tool(&["mount", "-t", "tmpfs", "-o", DISK, "tmpfs", &disk.to_string_lossy()], None)?;
        }
        lab.found()?;
        lab.apply_database("settings = { wal_keep_size = \"64MB\", max_wal_size = \"128MB\" }")?;
        let client = lab.open_database()?;
        faults
            .into_iter()
            .try_for_each(|fault| try_out(lab, &client, report, fault))
            .inspect_err(|_| print_story(lab))?;
        report.note(format!("{} rows were confirmed, and none is missing", client.confirmed().len()));
        Ok(())
    })
}

fn lasts() -> Result<(), LabError> {
    sleep(LASTS);
    Ok(())
}

fn writes(client: &Client) -> Result<(), LabError> {
    // A process that was just killed may still have confirmed one.
    sleep(Duration::from_millis(200));
    client.until_it_writes(None, WHOLE_WITHIN).map(drop)
}

fn takes_over(client: &Client, roles: Roles) -> Result<(), LabError> {
    client.until_it_writes(Some(server(roles.confirming)), WHOLE_WITHIN).map(drop)
}

fn kill(processes: impl IntoIterator<Item = i32>) -> Result<(), LabError> {
    match processes.into_iter().map(|pid| process::signal(pid, libc::SIGKILL)).count() {
        0 => Err(LabError::Failed("the process that is to be killed doesn't run".to_owned())),
        _ => Ok(()),
    }
}

/// As a virtual machine that is paused, while its clock runs on.
fn frozen(lab: &mut Lab, client: &Client, roles: Roles, _: &mut Run) -> Result<(), LabError> {
    let all = lab.processes(roles.primary, "");
    lab.net().plug(roles.primary, false)?;
    all.iter().for_each(|pid| process::signal(*pid, libc::SIGSTOP));
    let taken_over = takes_over(client, roles);
    all.iter().for_each(|pid| process::signal(*pid, libc::SIGCONT));
    lab.net().plug(roles.primary, true).and(taken_over)
}

fn disk_full(lab: &mut Lab, client: &Client, roles: Roles, _: &mut Run) -> Result<(), LabError> {
    let filler = lab.disk_of(roles.primary).join("filler");
    let mut file = fs::File::create(&filler).map_err(LabError::io("fill a disk"))?;
    while file.write_all(&[1; 1 << 16]).is_ok() {}
    // The server ends when it needs another file for its records.
    let needs_file = "select pg_switch_wal(), pg_logical_emit_message(true, '', '')";
    let has_ended = (0..32).any(|_| lab.sql(roles.primary, needs_file).is_err());
    let written = if has_ended {
        takes_over(client, roles)
    } else {
        Err(LabError::Failed("the disk isn't full".into()))
    };
    drop(file);
    fs::remove_file(filler).map_err(LabError::io("empty a disk")).and(written)
}

/// The third server may lack commits, so nobody is promoted until one of both is back.
fn two_hosts(lab: &mut Lab, client: &Client, roles: Roles, run: &mut Run) -> Result<(), LabError> {
    lab.power_off(roles.primary)?;
    lab.power_off(roles.confirming)?;
    sleep(LASTS);
    let state = lab.database(roles.other).map_err(LabError::Failed)?;
    run.check(state.generation == roles.generation, || format!("a server was promoted: {state:?}"));
    lab.power_on(roles.confirming)?;
    writes(client)
}

/// The standby that has confirmed commits is away, and returns when the primary is lost.
fn standby_away_before(lab: &mut Lab, client: &Client, roles: Roles, _: &mut Run) -> Result<(), LabError> {
    lab.power_off(roles.confirming)?;
    writes(client)?;
    sleep(Duration::from_secs(1));
    lab.power_off(roles.primary)?;
    lab.power_on(roles.confirming)?;
    lasts()
}

fn leader_lost(lab: &mut Lab, _: &Client, roles: Roles, _: &mut Run) -> Result<(), LabError> {
    lab.power_off(roles.primary)?;
    // Around the end of the lease.
    sleep(Duration::from_millis(random::in_range(1_500..2_800)));
    let leader = lab.leader(roles.other)?;
    lab.power_off(leader)?;
    lasts()
}

fn two_promotions(lab: &mut Lab, client: &Client, roles: Roles, _: &mut Run) -> Result<(), LabError> {
    lab.power_off(roles.primary)?;
    takes_over(client, roles)?;
    sleep(Duration::from_millis(random::in_range(0..1_500)));
    lab.power_off(roles.confirming)?;
    lab.power_on(roles.primary)?;
    lasts()
}
