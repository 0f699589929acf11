//! What operators do with a database: take it over, change settings, rebuild, drain, accept a loss, and give it back.

use super::{Trial, postmasters, print_story, repair, try_out};
use crate::lab::{
    Lab, LabError, command,
    database::{ADDRESS, PASSWORD, Roles, State, WHOLE_WITHIN, as_postgres, client::Client, installation},
    report::{Report, Run},
    scenario::{FIVE, ending::restart_agents, in_empty_lab},
    wait::wait_until,
};
use std::{fs, os::unix::fs::MetadataExt as _, process::Command, time::Instant};

/// The lab has a login rule for its user, so an adopted database admits that user elsewhere only by `allow`.
const FROM: &str = "from = \"n2\"\nallow = [\"10.77.0.0/16\"]\n";
const OWNER: usize = 1;
const TRIALS: [(&str, Trial); 4] =
    [("log in", log_in), ("settings", settings), ("rebuild", rebuild), ("drain", drain)];

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    (0..count).try_for_each(|_| {
        in_empty_lab(FIVE.without_tls(), |lab| life(lab, report).inspect_err(|_| print_story(lab)))
    })
}

fn life(lab: &mut Lab, report: &mut Report) -> Result<(), LabError> {
    lab.install_postgresql()?;
    lab.found()?;
    report.add(take_over(lab)?);
    let client = lab.open_database()?;
    TRIALS.into_iter().try_for_each(|trial| try_out(lab, &client, report, trial))?;
    drop(client);
    report.add(accept_loss(lab)?);
    report.add(promote_by_hand(lab)?);
    report.add(restore(lab)?);
    report.add(apply_again(lab)?);
    restart_agents(lab)?;
    report.add(give_back(lab)?);
    Ok(())
}

/// Runs a statement with a server that Holdfast knows nothing of.
pub fn alone(lab: &Lab, host: usize, database: &str, sql: &str) -> Result<String, LabError> {
    let mut server = crate::lab::database::command_of_postgres(&installation()?.0.join("bin/postgres"));
    server.arg("--single").arg("-D").arg(lab.data_of(host)).arg(database);
    command::output(server, Some(sql), WHOLE_WITHIN).map(|done| done.stdout + &done.stderr)
}

fn take_over(lab: &Lab) -> Result<Run, LabError> {
    let (mut run, data) = (Run::new("take over"), lab.data_of(OWNER));
    command::tool(&["install", "-d", "-o", "postgres", "-m", "700", &data.to_string_lossy()], None)?;
    as_postgres("initdb", &["--no-sync", "--auth-local=peer", "--auth-host=md5", &data.to_string_lossy()])?;
    alone(lab, OWNER, "postgres", "create database lab\n")?;
    alone(lab, OWNER, "lab", "create table old as select 'from before' as text\n")?;
    let inode = || data.join("base").metadata().map(|found| found.ino()).ok();
    let before = inode();
    lab.apply_database(FROM)?;
    let roles = lab.until_whole()?;
    run.check(roles.primary == OWNER && inode() == before, || {
        format!("it isn't taken over in place: {roles:?}")
    });
    let found = lab.sql(roles.other, "select text from old")?;
    run.check(found == ["from before"], || format!("a standby has {found:?}"));
    Ok(run)
}

/// With the password, at the address and by a list of hosts.
fn log_in(lab: &mut Lab, _: &Client, roles: Roles, run: &mut Run) -> Result<(), LabError> {
    let hosts = [roles.other, roles.primary].map(crate::lab::network::address).join(",");
    for (host, password, is_right) in
        [(ADDRESS, PASSWORD, true), (&hosts, PASSWORD, true), (ADDRESS, "wrong", false)]
    {
        let mut psql = Command::new(installation()?.0.join("bin/psql"));
        psql.arg(format!("host={host} user=lab dbname=postgres target_session_attrs=read-write"));
        psql.args(["-wc", "select 1"]).env("PGPASSWORD", password);
        command::enter(&mut psql, &lab.hub())?;
        let done = command::output(psql, None, WHOLE_WITHIN)?;
        run.check((done.code == Some(0)) == is_right, || {
            format!("at {host} with {password}: {}", done.stderr)
        });
    }
    Ok(())
}

/// A standby needs at least the primary's value of `max_connections`, so raising and lowering need different orders.
fn settings(lab: &mut Lab, client: &Client, _: Roles, run: &mut Run) -> Result<(), LabError> {
    let (began, before) = (Instant::now(), postmasters(lab));
    lab.apply_database(&format!("{FROM}settings = {{ work_mem = \"9MB\", no_such_setting = 1 }}"))?;
    lab.until_database(0, "the wrong setting to be named", |state| {
        state.problems.concat().contains("no_such_setting")
    })?;
    for (setting, value) in [("work_mem", "9MB"), ("max_connections", "150"), ("max_connections", "90")] {
        lab.apply_database(&format!("{FROM}settings.{setting} = \"{value}\""))?;
        wait_until(&format!("all servers to have {setting} = {value}"), WHOLE_WITHIN, || {
            let roles = lab.until_whole().map_err(|error| error.to_string())?;
            let values = [roles.primary, roles.confirming, roles.other]
                .map(|host| lab.sql(host, &format!("show {setting}")).ok());
            if values.iter().all(|found| found.as_ref().is_some_and(|found| *found == [value])) {
                Ok(())
            } else {
                Err(format!("{values:?}"))
            }
        })?;
        run.check(setting != "work_mem" || postmasters(lab) == before, || {
            "a server was restarted without need".to_owned()
        });
    }
    super::times::note_pause(client, began, run)
}

fn rebuild(lab: &mut Lab, client: &Client, roles: Roles, run: &mut Run) -> Result<(), LabError> {
    let (began, stray) = (Instant::now(), lab.data_of(roles.confirming).join("stray"));
    fs::write(&stray, "").map_err(LabError::io("write a file"))?;
    lab.ask(0, &["workload", "rebuild", "db", &lab.hosts[roles.confirming].name])?;
    run.check(!stray.exists(), || "the directory wasn't replaced".to_owned());
    super::times::note_pause(client, began, run)
}

fn drain(lab: &mut Lab, client: &Client, roles: Roles, run: &mut Run) -> Result<(), LabError> {
    let (began, name) = (Instant::now(), lab.hosts[roles.primary].name.clone());
    lab.ask(0, &["node", "drain", &name])?;
    wait_until("the server to end", WHOLE_WITHIN, || {
        lab.postmaster(roles.primary).map_or(Ok(()), |pid| Err(pid.to_string()))
    })?;
    super::times::note_pause(client, began, run)?;
    client.check_one_retry_suffices(began, run);
    lab.ask(0, &["node", "undrain", &name]).map(drop)
}

/// Both servers that have every commit are lost. A person decides, and the later commits are kept.
fn accept_loss(lab: &mut Lab) -> Result<Run, LabError> {
    let (mut run, roles) = (Run::new("accept a loss"), lab.until_whole()?);
    lab.net().filter(roles.other, &["tcp sport 5432 drop".to_owned()])?;
    lab.sql(roles.primary, "insert into old values ('lost')")?;
    lab.power_off(roles.primary)?;
    lab.power_off(roles.confirming)?;
    lab.until_database(roles.other, "the decision to be offered", |state| {
        state.problems.concat().contains("--accept-loss")
    })?;
    lab.ask(roles.other, &["workload", "promote", "db", "--accept-loss"])?;
    let client = lab.start_client()?;
    repair(lab, &client)?;
    for host in [roles.primary, roles.confirming] {
        let found = lab.sql(host, "select text from old")?;
        let aside = fs::read_dir(lab.disk_of(host).join("db.holdfast")).into_iter().flatten().flatten();
        let kept = aside.filter(|entry| entry.file_name().to_string_lossy().starts_with("kept-")).count();
        run.check(found == ["from before"] && kept == 1, || {
            format!("a server has {found:?}, and {kept} kept directories")
        });
    }
    Ok(run)
}

/// The second primary confirms nothing, and becomes a standby again.
fn promote_by_hand(lab: &Lab) -> Result<Run, LabError> {
    let (mut run, roles) = (Run::new("promote by hand"), lab.until_whole()?);
    let kept = |state: &State| {
        state.servers.iter().find(|server| server.node == lab.hosts[roles.other].name)?.kept_path.clone()
    };
    let before = kept(&lab.database(0).map_err(LabError::Failed)?);
    let written = lab
        .sql(roles.other, "select pg_promote()")
        .and_then(|_| lab.sql(roles.other, "insert into old values ('stray')"));
    run.check(written.is_err(), || "it has confirmed a commit".to_owned());
    lab.until_database(0, "its data to be kept", |state| kept(state) != before && kept(state).is_some())?;
    let now = lab.until_whole()?;
    run.check(now.generation == roles.generation, || format!("{roles:?} has become {now:?}"));
    Ok(run)
}

/// A standby writes the snapshot, and all servers go back to it.
fn restore(lab: &Lab) -> Result<Run, LabError> {
    let (mut run, store) = (Run::new("back up and restore"), lab.directory().join("store"));
    fs::create_dir(&store).map_err(LabError::io("make a store"))?;
    lab.apply_database(&format!(
        "{FROM}settings.max_connections = 90\nbackup = {{ to = {store:?}, password = 'none' }}"
    ))?;
    let roles = lab.until_whole()?;
    lab.ask(0, &["backup", "now", "db"])?;
    let listed = lab.ask(0, &["backup", "list", "db"])?;
    run.check(listed.contains(&format!(" {}\n", lab.hosts[roles.other].name)), || {
        format!("{roles:?}: {listed}")
    });
    let id = listed.lines().nth(1).and_then(|line| line.split(' ').next()).unwrap_or_default();
    lab.sql(roles.primary, "drop table old")?;
    lab.ask(0, &["backup", "restore", "db", "--snapshot", id, "--yes"])?;
    let now = lab.until_whole()?;
    for host in [now.primary, now.confirming, now.other] {
        let found = lab.sql(host, "select text from old")?;
        run.check(found == ["from before"], || format!("a server has {found:?}"));
    }
    Ok(run)
}

pub fn delete(lab: &Lab) -> Result<(), LabError> {
    lab.ask(0, &["workload", "delete", "db"])?;
    wait_until("the workload to be gone", WHOLE_WITHIN, || {
        lab.database(0).map_or(Ok(()), |state| Err(format!("{state:?}")))
    })
}

/// With fewer servers it goes on with the data of its last primary.
fn apply_again(lab: &Lab) -> Result<Run, LabError> {
    let (mut run, roles) = (Run::new("delete and apply again"), lab.until_whole()?);
    delete(lab)?;
    lab.apply_database("replicas = 1")?;
    let now = lab.until_whole()?;
    let found = lab.sql(now.primary, "select text from old")?;
    run.check(now.primary == roles.primary && found == ["from before"], || format!("{now:?} has {found:?}"));
    Ok(run)
}

/// After the workload is deleted, the directory of its last primary is an ordinary database.
fn give_back(lab: &Lab) -> Result<Run, LabError> {
    let (mut run, roles) = (Run::new("give back"), lab.until_whole()?);
    delete(lab)?;
    let said = alone(
        lab,
        roles.primary,
        "lab",
        "insert into old values ('later')\nselect string_agg(text, '+') from old\n",
    )?;
    run.check(said.contains("from before+later"), || format!("the server says {said}"));
    Ok(run)
}
