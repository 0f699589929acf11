//! A major upgrade under a client: what is refused beforehand, the upgrade itself, and the way back.

use super::print_story;
use crate::lab::{
    Lab, LabError,
    database::{WHOLE_WITHIN, installation, later_installation, service},
    report::{Report, Run},
    scenario::{in_empty_lab, of},
};
use std::{fs, time::Instant};

/// Part of PostgreSQL up to version 16.
const REMOVED_EXTENSION: &str = "adminpack";
/// PostgreSQL 15.20 gives each column an option that 18.6 refuses. The tests can meet this pair, because version 15 comes
/// from Debian and version 18 from conda-forge, which may get a fix later.
const REMOVE_COLUMN_OPTIONS: &str =
    "update pg_attribute set attoptions = null where attrelid = 'numbers'::regclass";

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    (0..count)
        .try_for_each(|_| in_empty_lab(of(3), |lab| life(lab, report).inspect_err(|_| print_story(lab))))
}

fn life(lab: &mut Lab, report: &mut Report) -> Result<(), LabError> {
    let (old, (home, new)) = (installation()?.1, later_installation()?);
    lab.install_postgresql()?;
    lab.install_second_postgresql(&home, new)?;
    lab.found()?;
    lab.apply_database("")?;
    let client = lab.open_database()?;
    let file = fs::read_to_string(lab.directory().join("db.toml"))
        .map_err(LabError::io("read the workload's file"))?;
    let file =
        lab.write("later.toml", &file.replace(&format!("version = {old}"), &format!("version = {new}")))?;
    let upgrade =
        || lab.ask_within(0, &["workload", "apply", "--wait", &file.to_string_lossy()], WHOLE_WITHIN);
    let versions = || -> Result<Vec<String>, LabError> {
        lab.until_whole()?;
        (0..3)
            .map(|host| {
                Ok(lab.sql(host, "select current_setting('server_version_num')::int / 10000")?.concat())
            })
            .collect()
    };

    let (mut run, before) = (Run::new("a missing extension"), lab.until_whole()?);
    lab.sql(before.primary, &format!("create extension {REMOVED_EXTENSION}"))?;
    let refusal = upgrade().err().map(|error| error.to_string()).unwrap_or_default();
    run.check(refusal.contains(REMOVED_EXTENSION), || format!("it isn't refused for its cause: {refusal}"));
    let now = lab.until_whole()?;
    run.check(now.generation == before.generation, || format!("{before:?} has become {now:?}"));
    lab.sql(now.primary, &format!("drop extension {REMOVED_EXTENSION}"))?;
    lab.sql(now.primary, REMOVE_COLUMN_OPTIONS)?;
    report.add(run);

    let (mut run, began) = (Run::new(format!("from {old} to {new}")), Instant::now());
    upgrade()?;
    client.until_it_writes(Some(service()), WHOLE_WITHIN)?;
    super::times::note_pause(&client, began, &mut run)?;
    let found = versions()?;
    run.check(found == vec![new.to_string(); 3], || format!("the servers run {found:?}"));
    let primary = lab.until_whole()?.primary;
    lab.check_rows(&client, primary)?;
    drop(client);
    report.add(run);

    let mut run = Run::new("the way back");
    lab.sql(primary, "create table later ()")?;
    run.check(lab.apply_database("").is_err(), || "the old version is applied without consent".to_owned());
    lab.ask_within(0, &["workload", "rollback", "db", "--accept-loss"], WHOLE_WITHIN)?;
    let found = versions()?;
    run.check(found == vec![old.to_string(); 3], || format!("the servers run {found:?}"));
    let found = lab.sql(
        lab.until_whole()?.primary,
        "select to_regclass('later') is null and exists (select from numbers)",
    )?;
    run.check(found == ["t"], || "it hasn't the data from before the upgrade".to_owned());
    report.add(run);
    Ok(())
}
