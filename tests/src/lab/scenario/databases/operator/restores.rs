//! Steps that read the archive.

use super::site::{Application, Moment, Site, require, require_refusal};
use crate::lab::{
    LabError, command,
    database::{State, WHOLE_WITHIN},
    network, process, random,
    wait::wait_until,
};

const COPY_PORT: u16 = 5_440;
const WORKERS: &str = "select sum(setting::int) from pg_settings \
                       where name in ('max_worker_processes', 'max_logical_replication_workers')";

fn any_moment(site: &Site<'_>) -> Moment {
    site.moments[random::in_range(0..site.moments.len())].clone()
}

/// Restores a copy, looks for the rows in this database of it, and deletes it.
fn examine_copy(site: &mut Site<'_>, moment: &Moment, database: &'static str) -> Result<(), LabError> {
    site.run(&["backup", "restore", "db", "--at", &moment.time, "--as", "copy"])?;
    let shown: serde_json::Value = site.lab.workload(0, "copy").map_err(LabError::Failed)?;
    let host = site.lab.number(shown["database"]["primary"].as_str().unwrap_or_default())?;
    let mut copy: Application = site.application.clone();
    copy.host = network::address(host);
    copy.port = COPY_PORT;
    copy.database = database;
    copy.expect(&moment.rows)?;
    require(copy.ask(WORKERS)? == "0", "the copy may run subscriptions or jobs")?;
    site.run(&["workload", "delete", "copy"])?;
    wait_until("the copy to be gone", WHOLE_WITHIN, || {
        site.lab.ask(0, &["workload", "show", "copy"]).map_or(Ok(()), Err)
    })
}

pub fn beside(site: &mut Site<'_>) -> Result<(), LabError> {
    examine_copy(site, &any_moment(site), "lab")
}

pub fn in_place(site: &mut Site<'_>) -> Result<(), LabError> {
    let moment = any_moment(site);
    let outcome = site.run(&["backup", "restore", "db", "--at", &moment.time, "--yes"]);
    if moment.version != site.version {
        require_refusal(&outcome, "--as")?;
        return examine_copy(site, &moment, "lab");
    }
    outcome?;
    site.rows = moment.rows;
    site.back_up()
}

/// The last rows are committed while the archive is replayed.
pub fn latest(site: &mut Site<'_>) -> Result<(), LabError> {
    site.under_writes(|site| site.run(&["backup", "restore", "db", "--at", "latest", "--yes"]))?;
    site.back_up()
}

/// The primary is kept from archiving the time, so the restore can't be quicker than the next command.
pub fn cancel(site: &mut Site<'_>) -> Result<(), LabError> {
    let moment = site.last_moment();
    site.check()?;
    let archivers = site.lab.processes(site.lab.until_whole()?.primary, ": archiver");
    let signal = |signal| archivers.iter().for_each(|pid| process::signal(*pid, signal));
    signal(libc::SIGSTOP);
    site.run(&["backup", "restore", "db", "--at", &moment.time, "--yes", "--no-wait"])?;
    site.run(&["backup", "cancel", "db"])?;
    signal(libc::SIGCONT);
    require_refusal(&site.run(&["backup", "cancel", "db"]), "no restore")
}

/// The removal is the first transaction after the time.
pub fn dropped_database(site: &mut Site<'_>) -> Result<(), LabError> {
    let rows = site.rows.clone();
    site.sql("drop database if exists ledger")?;
    site.sql("create database ledger template lab")?;
    site.check()?;
    site.sql("drop database ledger")?;
    examine_copy(site, &Moment { rows, ..site.last_moment() }, "ledger")
}

fn newest_backup(state: &State) -> String {
    state
        .archive
        .iter()
        .filter_map(|archive| archive.newest.as_ref())
        .map(|backup| backup.id.clone())
        .collect()
}

/// The test finds it, a full backup follows by itself, and an older backup serves for the time in between.
pub fn damaged_backup(site: &mut Site<'_>) -> Result<(), LabError> {
    site.back_up()?;
    site.check()?;
    let damaged = newest_backup(&site.lab.database(0).map_err(LabError::Failed)?);
    let dir = format!("{}/db.archive/backup/main/{damaged}", site.repository);
    command::tool(&["find", &dir, "-type", "f", "-exec", "truncate", "--size=100", "{}", "+"], None)?;
    require_refusal(&site.run(&["backup", "test", "db"]), &damaged)?;
    site.lab.until_database(0, "a new full backup", |state| {
        newest_backup(state) != damaged && newest_backup(state).ends_with('F')
    })?;
    site.run(&["backup", "test", "db"])?;
    examine_copy(site, &site.last_moment(), "lab")
}

/// No server starts with its data any more. The last row is in a segment that isn't archived.
pub fn damaged_data(site: &mut Site<'_>) -> Result<(), LabError> {
    let hosts = 0..site.lab.hosts.len();
    hosts.clone().try_for_each(|host| site.lab.power_off(host))?;
    for host in hosts {
        std::fs::remove_dir(site.lab.data_of(host).join("pg_twophase"))
            .map_err(LabError::io("damage the data"))?;
        site.lab.power_on(host)?;
    }
    site.lab.until_database(0, "the damage to be reported", |state| {
        state.problems.concat().contains("has exited")
    })?;
    latest(site)
}
