//! A database with the settings and the mistakes of a real administrator: it is adopted, changed, failed over and restored.

use super::{
    Trial,
    care::{alone, delete},
    faults, postmasters, print_story, try_out,
};
use crate::lab::{
    Lab, LabError, command,
    database::{Roles, WHOLE_WITHIN, as_postgres, client::Client},
    report::{Report, Run},
    scenario::{in_empty_lab, of},
    wait::wait_until,
};
use std::{fs, path::PathBuf};

const FROM: &str = "from = \"n1\"\n";
const OWNER: usize = 0;
/// The name of a segment begins with its timeline.
const TIMELINE_DIGITS: usize = 8;
const TRIALS: [(&str, Trial); 2] = [("mistakes", mistakes), ("failover", failover)];

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    (0..count)
        .try_for_each(|_| in_empty_lab(of(3), |lab| life(lab, report).inspect_err(|_| print_story(lab))))
}

fn life(lab: &mut Lab, report: &mut Report) -> Result<(), LabError> {
    lab.install_postgresql()?;
    lab.found()?;
    install(lab)?;
    report.add(roll_back(lab)?);
    report.add(adopt(lab)?);
    let client = lab.open_database()?;
    lab.ask(0, &["backup", "now", "db"])?;
    TRIALS.into_iter().try_for_each(|trial| try_out(lab, &client, report, trial))?;
    drop(client);
    report.add(restore(lab)?);
    report.add(hidden_needs(lab)?);
    Ok(())
}

fn archive(lab: &Lab) -> PathBuf {
    lab.directory().join("archive")
}

fn install(lab: &Lab) -> Result<(), LabError> {
    let (data, archive) = (lab.data_of(OWNER).display().to_string(), archive(lab).display().to_string());
    command::tool(&["install", "-d", "-o", "postgres", "-m", "700", &data, &archive], None)?;
    as_postgres("initdb", &["--no-sync", "--wal-segsize=1", "--auth-local=peer", "--auth-host=md5", &data])?;
    alone(lab, OWNER, "postgres", "create database lab\ncreate role holdfast\n")?;
    alone(lab, OWNER, "lab", "create unlogged table baskets as select 'kept' as text\n")?;
    let tuning = format!(
        "work_mem = 24MB\nlog_error_verbosity = verbose\nrecovery_target_name = 'long ago'\n\
         shared_preload_libraries = 'pg_stat_statements'\narchive_mode = on\n\
         archive_command = 'test ! -e {archive}/away && test ! -e {archive}/%f && cp %p {archive}/%f'\n"
    );
    fs::write(lab.disk_of(OWNER).join("tuning.conf"), tuning).map_err(LabError::io("write settings"))?;
    lab.add_setting(OWNER, "include '../tuning.conf'")
}

/// Only the start of the stopped server shows that the name of a role is in the way.
fn roll_back(lab: &Lab) -> Result<Run, LabError> {
    let mut run = Run::new("refuse and roll back");
    let settings =
        || fs::read(lab.data_of(OWNER).join("postgresql.conf")).map_err(LabError::io("read settings"));
    let before = settings()?;
    let refused = lab.apply_database(&format!("{FROM}settings.max_replication_slots = 1"));
    run.check(refused.as_ref().is_err_and(|why| why.to_string().contains("at least 2")), || {
        format!("with too few slots: {refused:?}")
    });
    lab.apply_database(FROM)?;
    lab.until_database(0, "the adoption to be rolled back", |state| {
        state.problems.concat().contains("rename that role")
    })?;
    run.check(settings()? == before, || "postgresql.conf wasn't put back".to_owned());
    delete(lab)?;
    alone(lab, OWNER, "postgres", "drop role holdfast\n")?;
    Ok(run)
}

fn adopt(lab: &Lab) -> Result<Run, LabError> {
    let mut run = Run::new("adopt");
    let (password, store) = (lab.directory().join("password"), lab.directory().join("store"));
    fs::create_dir(&store).map_err(LabError::io("make a store"))?;
    lab.apply_database(&format!(
        "{FROM}users.locked.password.file = {password:?}\nbackup = {{ to = {store:?}, password = 'none' }}"
    ))?;
    let roles = lab.until_whole()?;
    expect(lab, roles.primary, "select text from baskets", "kept", &mut run)?;
    expect(lab, roles.other, "show work_mem", "24MB", &mut run)?;
    let open_rules =
        "select count(*) from pg_hba_file_rules where address = 'samenet' and user_name = '{all}'";
    expect(lab, roles.other, open_rules, "0", &mut run)?;
    lab.sql(roles.primary, "create extension pg_stat_statements")?;
    let only_verifiers =
        "select bool_and(query ~ 'SCRAM-SHA-256') from pg_stat_statements where query ~ 'role .* password'";
    expect(lab, roles.primary, only_verifiers, "t", &mut run)?;
    Ok(run)
}

/// None of them restarts a server, and each is reported before it matters.
fn mistakes(lab: &mut Lab, _: &Client, roles: Roles, run: &mut Run) -> Result<(), LabError> {
    let before = postmasters(lab);
    let _quoted_in_log =
        lab.sql(roles.other, "select 'FATAL:  could not start WAL: has already been removed'::int");
    let mistakes = [(roles.primary, "session_preload_libraries", "none"), (roles.confirming, "ssl", "on")];
    for (host, name, value) in mistakes {
        lab.sql(host, &format!("alter system set {name} = '{value}'"))?;
    }
    lab.sql(roles.other, "alter system set default_transaction_read_only = on")?;
    lab.until_database(0, "all mistakes to be named", |state| {
        let problems = state.problems.concat();
        problems.matches("of ALTER SYSTEM").count() == mistakes.len() && problems.contains("read_only is on")
    })?;
    lab.sql(roles.other, "alter system reset all")?;
    for (host, name, _) in mistakes {
        // Holdfast's own file has `ssl`, for its own certificate.
        let altered =
            format!("select count(*) from pg_file_settings where name = '{name}' and sourcefile ~ 'auto'");
        expect(lab, host, &altered, "0", run)?;
        lab.sql(host, "alter system reset all")?;
    }
    run.check(postmasters(lab) == before, || "a server was restarted".to_owned());
    Ok(())
}

/// The primary is lost while its archive is away, and a reader keeps the standby from replaying.
fn failover(lab: &mut Lab, client: &Client, roles: Roles, run: &mut Run) -> Result<(), LabError> {
    let away = archive(lab).join("away");
    fs::write(&away, "").map_err(LabError::io("stop the archive"))?;
    lab.sql(roles.primary, "alter role locked nologin")?;
    let segment = lab.sql(roles.primary, "select pg_walfile_name(pg_switch_wal())")?.concat();
    faults::reader_on_standby(lab, client, roles, run)?;
    fs::remove_file(away).map_err(LabError::io("start the archive"))?;
    until_archived(lab, &segment)?;
    expect(lab, roles.confirming, "select rolcanlogin from pg_roles where rolname = 'locked'", "f", run)
}

/// The snapshot is from before the failover, whose timeline the archive has already.
fn restore(lab: &Lab) -> Result<Run, LabError> {
    let mut run = Run::new("archive after a restore");
    let finish_segment = || {
        let primary = lab.until_whole()?.primary;
        lab.sql(primary, "select pg_create_restore_point('so that the segment is not empty')")?;
        let segment = lab.sql(primary, "select pg_walfile_name(pg_switch_wal())")?.concat();
        until_archived(lab, &segment).map(|()| segment)
    };
    let before = finish_segment()?;
    (0..lab.hosts.len()).try_for_each(|host| lab.add_setting(host, "work_mem = 25MB"))?;
    lab.ask(0, &["backup", "restore", "db", "--yes"])?;
    let after = finish_segment()?;
    run.check(after[..TIMELINE_DIGITS] > before[..TIMELINE_DIGITS], || format!("{after} follows {before}"));
    let settings = fs::read_to_string(lab.data_of(lab.until_whole()?.primary).join("postgresql.conf"));
    run.check(settings.is_ok_and(|text| text.contains("25MB")), || "the settings went back, too".to_owned());
    Ok(run)
}

/// Replication continues with both, so they would show only in a new copy, or after a promotion.
fn hidden_needs(lab: &Lab) -> Result<Run, LabError> {
    let primary = lab.until_whole()?.primary;
    lab.sql(primary, "update pg_database set datcollate = 'xx_XX.utf8' where datname = 'template1'")?;
    fs::create_dir(lab.data_of(primary).join("pg_tblspc/99999")).map_err(LabError::io("add a tablespace"))?;
    lab.until_database(0, "the locale and the tablespace to be named", |state| {
        ["xx_XX.utf8", "tablespaces"].iter().all(|word| state.problems.concat().contains(word))
    })?;
    Ok(Run::new("locale and tablespace"))
}

fn until_archived(lab: &Lab, segment: &str) -> Result<(), LabError> {
    wait_until("a segment to be archived", WHOLE_WITHIN, || {
        archive(lab).join(segment).metadata().map(drop).map_err(|error| format!("{segment}: {error}"))
    })
}

fn expect(lab: &Lab, host: usize, sql: &str, expected: &str, run: &mut Run) -> Result<(), LabError> {
    let found = lab.sql(host, sql)?;
    run.check(found == [expected], || format!("{sql}: {found:?} instead of {expected}"));
    Ok(())
}
