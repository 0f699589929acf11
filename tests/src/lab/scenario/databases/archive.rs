//! The continuous backup: each restore has exactly the rows that were committed by its time, whatever happened to the
//! primaries and to the repository in between.

use super::{repair, with_database};
use crate::lab::{
    Lab, LabError,
    database::{State, WHOLE_WITHIN, as_postgres, client::Client},
    report::{Report, Run},
    scenario::of,
    wait::wait_until,
};
use std::{fs, path::PathBuf};

/// The port that the first copy gets.
const COPY_PORT: &str = "5440";

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    (0..count).try_for_each(|_| {
        with_database(of(3), ARCHIVE, |lab, client| {
            report.add(first_backup(lab)?);
            let moments = outage_and_failover(lab, client)?;
            report.add(restore_beside(lab, "unarchived", &moments.during_outage, "before,outage")?);
            report.add(restore_in_place(lab, &moments)?);
            report.add(restore_beside(lab, "abandoned", &moments.after_failover, "after,before,outage")?);
            Ok(())
        })
    })
}

const ARCHIVE: &str = "archive = { to = \"@/repository\", password.file = \"@/password\" }";

struct Moments {
    before: String,
    during_outage: String,
    after_failover: String,
}

fn repository(lab: &Lab) -> PathBuf {
    lab.directory().join("repository")
}

/// Commits a row, and returns a time after that commit, as the server prints it.
fn commit(lab: &Lab, host: usize, word: &str) -> Result<String, LabError> {
    lab.sql(host, &format!("insert into words values ('{word}')"))?;
    Ok(lab.sql(host, "select clock_timestamp() + interval '1 ms'")?.concat())
}

fn newest_backup(state: &State) -> Option<&str> {
    Some(&state.archive.as_ref()?.newest.as_ref()?.id)
}

/// Waits until the present can be restored, from another backup than `earlier`.
fn until_archive_works(lab: &Lab, earlier: Option<&str>) -> Result<State, LabError> {
    lab.until_database(lab.running_host(), "the archive to reach the present", |state| {
        let is_open = state
            .archive
            .as_ref()
            .and_then(|archive| archive.spans.last())
            .is_some_and(|span| span.to.is_none());
        is_open && newest_backup(state) != earlier && state.problems.is_empty()
    })
}

fn first_backup(lab: &Lab) -> Result<Run, LabError> {
    let mut run = Run::new("the first backup is encrypted, and tested");
    until_archive_works(lab, None)?;
    lab.until_database(0, "a test restore", |state| {
        state.archive.as_ref().is_some_and(|archive| archive.last_passed_test.is_some())
    })?;
    let info = fs::read(repository(lab).join("db.archive/backup/main/backup.info"))
        .map_err(LabError::io("read the repository"))?;
    run.check(info.starts_with(b"Salted__"), || "the repository isn't encrypted".to_owned());
    Ok(run)
}

/// The lost primary has segments that it couldn't archive, and its standbys have marked them as archived.
fn outage_and_failover(lab: &mut Lab, client: &Client) -> Result<Moments, LabError> {
    let old = lab.until_whole()?.primary;
    lab.sql(old, "create table words (word text)")?;
    lab.sql(
        old,
        "create subscription news connection 'dbname=news' publication news with (connect = false)",
    )?;
    let before = commit(lab, old, "before")?;
    let (place, away) = (repository(lab), lab.directory().join("away"));
    fs::rename(&place, &away).map_err(LabError::io("take the repository away"))?;
    lab.sql(old, "select pg_switch_wal()")?;
    let during_outage = commit(lab, old, "outage")?;
    lab.sql(old, "select pg_switch_wal()")?;
    lab.until_database(old, "the outage to be reported", |state| {
        state.problems.concat().contains("archiving fails")
    })?;
    lab.power_off(old)?;
    let name = lab.hosts[old].name.clone();
    lab.until_database(lab.running_host(), "another primary", |state| {
        state.primary.as_ref().is_some_and(|primary| *primary != name)
    })?;
    fs::rename(&away, &place).map_err(LabError::io("bring the repository back"))?;
    let primary = repair(lab, client)?.primary;
    until_archive_works(lab, None)?;
    Ok(Moments { before, during_outage, after_failover: commit(lab, primary, "after")? })
}

const WORDS: &str = "select string_agg(word, ',' order by word) from words";

fn restore_beside(lab: &Lab, name: &str, time: &str, expected: &str) -> Result<Run, LabError> {
    let (mut run, before) = (Run::new(format!("restore beside it: {name}")), lab.until_whole()?);
    lab.ask_within(0, &["backup", "restore", "db", "--at", time, "--as", name], WHOLE_WITHIN)?;
    let sockets = lab.hosts.iter().map(|host| host.directory.join("run-postgresql"));
    let sockets =
        sockets.filter(|dir| dir.join(format!(".s.PGSQL.{COPY_PORT}")).exists()).collect::<Vec<_>>();
    let sockets = sockets
        .first()
        .ok_or_else(|| LabError::Failed("the copy has no socket".to_owned()))?
        .to_string_lossy();
    let ask = |sql| {
        as_postgres(
            "psql",
            &["--host", &sockets, "--port", COPY_PORT, "-qAtX", "--dbname=lab", "--command", sql],
        )
    };
    let (found, mode) = (ask(WORDS)?, ask("show archive_mode")?);
    run.check(found.trim() == expected, || format!("at {time} it has {found}"));
    run.check(mode.trim() == "off", || "the copy writes into the archive".to_owned());
    // With the original's slot, this would connect to the publisher.
    let dropped = ask("drop subscription news");
    run.check(dropped.is_ok(), || {
        format!("the copy has the slot of the original's subscription: {dropped:?}")
    });
    let now = lab.until_whole()?;
    run.check(now.generation == before.generation, || format!("{before:?} has become {now:?}"));
    lab.ask(0, &["workload", "delete", name])?;
    wait_until("the copy to be gone", WHOLE_WITHIN, || {
        lab.ask(0, &["workload", "show", name]).map_or(Ok(()), Err)
    })?;
    Ok(run)
}

/// Afterwards the archive accepts the new timeline, and each server keeps the replaced data.
fn restore_in_place(lab: &Lab, moments: &Moments) -> Result<Run, LabError> {
    let mut run = Run::new("restore in place");
    let before = until_archive_works(lab, None)?;
    let too_early = lab.ask(0, &["backup", "restore", "db", "--at", "2020-01-01 00:00 UTC", "--yes"]);
    run.check(too_early.is_err(), || "a time before the first backup is accepted".to_owned());
    lab.ask_within(0, &["backup", "restore", "db", "--at", &moments.before, "--yes"], WHOLE_WITHIN)?;
    let roles = lab.until_whole()?;
    for host in [roles.primary, roles.confirming, roles.other] {
        let found = lab.sql(host, WORDS)?;
        run.check(found == ["before"], || format!("a server has {found:?}"));
    }
    let state = until_archive_works(lab, newest_backup(&before))?;
    run.check(state.servers.iter().all(|server| server.kept_path.is_some()), || {
        format!("data wasn't kept: {state:?}")
    });
    Ok(run)
}
