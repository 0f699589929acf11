//! Mixed faults, one after the other: no confirmed row is missing or there twice, and no two primaries accept a write.

use super::{
    Trial,
    disks::{self, SmallDisks},
    print_story, restart_under, try_out,
};
use crate::lab::{
    Lab, LabError,
    database::{Roles, WHOLE_WITHIN, client::Client, server},
    process, random,
    report::{Report, Run},
    scenario::{FIVE, in_empty_lab},
    wait::wait_until,
};
use std::{fs, thread::sleep, time::Duration};

/// Longer than all waits before a decision.
pub const LASTS: Duration = Duration::from_secs(7);

const FAULTS: [(&str, Trial); 21] = [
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
    ("disk full", disks::full),
    ("disk of primary hangs", disks::primary_hangs),
    ("disk of standby hangs", disks::standby_hangs),
    ("disks all hang", disks::all_hang),
    ("disk returns with old data", disks::old_data_returns),
    ("reader on standby", reader_on_standby),
    ("setting mistyped", setting_mistyped),
    ("setting lowers a limit", limit_lowered),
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
        let _disks = SmallDisks::mount(lab)?;
        lab.found()?;
        lab.apply_database("settings = { wal_keep_size = \"64MB\", max_wal_size = \"128MB\" }")?;
        let client = lab.open_database()?;
        faults
            .into_iter()
            .try_for_each(|fault| try_out(lab, &client, report, fault))
            .and_then(|()| restart_under(lab, &client))
            .inspect_err(|_| print_story(lab))?;
        report.note(format!("{} rows were confirmed, and none is missing", client.confirmed().len()));
        Ok(())
    })
}

fn lasts() -> Result<(), LabError> {
    sleep(LASTS);
    Ok(())
}

pub fn writes(client: &Client) -> Result<(), LabError> {
    // A process that was just killed may still have confirmed one.
    sleep(Duration::from_millis(200));
    client.until_it_writes(None, WHOLE_WITHIN).map(drop)
}

pub fn takes_over(client: &Client, roles: Roles) -> Result<(), LabError> {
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

/// The replay waits for a reader's lock when the primary is lost, and would do so for ever.
pub fn reader_on_standby(lab: &mut Lab, client: &Client, roles: Roles, _: &mut Run) -> Result<(), LabError> {
    lab.sql(roles.confirming, "alter system set max_standby_streaming_delay = -1")?;
    lab.sql(roles.confirming, "select pg_reload_conf()")?;
    lab.sql(roles.primary, "set role lab; create table if not exists sales ()")?;
    until_found(lab, roles.confirming, "select 1 from pg_tables where tablename = 'sales'")?;
    let _reader = lab.open_transaction(roles.confirming, "select * from sales")?;
    lab.sql(roles.primary, "truncate sales")?;
    until_found(lab, roles.confirming, "select 1 from pg_locks where not granted")?;
    lab.power_off(roles.primary)?;
    takes_over(client, roles)
}

fn until_found(lab: &Lab, host: usize, sql: &str) -> Result<(), LabError> {
    wait_until(sql, WHOLE_WITHIN, || match lab.sql(host, sql) {
        Ok(rows) if !rows.is_empty() => Ok(()),
        other => Err(format!("{other:?}")),
    })
}

/// PostgreSQL would ignore each reload, and with it the promotion.
fn setting_mistyped(lab: &mut Lab, client: &Client, roles: Roles, _: &mut Run) -> Result<(), LabError> {
    let file = lab.data_of(roles.confirming).join("postgresql.conf");
    let before = fs::read(&file).map_err(LabError::io("read settings"))?;
    lab.add_setting(roles.confirming, "wrok_mem = 16MB")?;
    lab.until_database(roles.primary, "the mistake to be named", |state| {
        state.problems.concat().contains("wrok_mem")
    })?;
    lab.power_off(roles.primary)?;
    takes_over(client, roles)?;
    fs::write(file, before).map_err(LabError::io("correct settings"))
}

/// The primary is switched for its restart, and then needs its successor's higher limit.
fn limit_lowered(lab: &mut Lab, client: &Client, roles: Roles, _: &mut Run) -> Result<(), LabError> {
    lab.sql(roles.primary, "alter system set max_connections = 50")?;
    takes_over(client, roles)?;
    lab.until_whole()?;
    lab.sql(roles.primary, "alter system reset max_connections").map(drop)
}
