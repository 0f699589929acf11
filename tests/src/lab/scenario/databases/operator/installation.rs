//! The hosts with Debian's own cluster: the first ones, and those that replace them after a disaster.

use super::site::{Site, require, succeed};
use crate::lab::{
    LabError, command,
    database::{WHOLE_WITHIN, earlier_installation},
    wait::wait_until,
};
use std::{fs, process::Command};

const GUIDE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/guide/postgresql.md");
const HEADING: &str = "### Recover after all hosts are lost";
const TABLE: &str =
    "create table entries (id text default gen_random_uuid()); insert into entries values ('old')";
/// Below the directory of a host.
const OWN_DIRECTORIES: [&str; 3] = ["disk", "etc-postgresql", "run-postgresql"];

fn on_host(site: &Site<'_>, host: usize, script: &str) -> Result<String, LabError> {
    let mut shell = Command::new("nsenter");
    shell.args(["--mount", "--net", "--target", &site.lab.agent_pid(host)?.to_string(), "sh", "-ec", script]);
    // With this variable, Debian's tools leave this machine's systemd alone.
    shell.env("PG_CLUSTER_CONF_ROOT", "/etc/postgresql");
    succeed(shell)
}

/// Each host gets the empty cluster of the package, with the version from before an upgrade.
fn found(site: &mut Site<'_>) -> Result<(), LabError> {
    site.lab.found()?;
    site.lab.enforce_roles(0)?;
    let (version, disk) = (earlier_installation()?.1, site.lab.disk());
    let create = format!(
        "chown postgres: /run/postgresql
         pg_createcluster --start-conf manual --port 5432 --locale C.UTF-8 -o ssl=off --datadir {0}/db --logfile {0}/log {version} main \
         -- --no-sync",
        disk.display()
    );
    (0..site.lab.hosts.len()).try_for_each(|host| on_host(site, host, &create).map(drop))
}

/// `pg_dropcluster` would remove the data of an upgraded cluster that is listed.
pub fn check_debians_list(site: &Site<'_>) -> Result<(), LabError> {
    let is_upgraded = site.version > earlier_installation()?.1;
    (0..site.lab.hosts.len()).try_for_each(|host| {
        wait_until("Debian to list only a cluster of its version", WHOLE_WITHIN, || {
            match on_host(site, host, "pg_lsclusters --no-header") {
                Ok(listed) if listed.is_empty() == is_upgraded => Ok(()),
                other => Err(format!("{other:?}")),
            }
        })
    })
}

fn open(site: &mut Site<'_>) -> Result<(), LabError> {
    site.application.password = site.run(&["secret", "get", "db"])?.trim().to_owned();
    site.back_up()?;
    check_debians_list(site)
}

pub fn adopt(site: &mut Site<'_>) -> Result<(), LabError> {
    let (home, version) = earlier_installation()?;
    site.lab.install_postgresql()?;
    site.lab.install_second_postgresql(&home, version)?;
    // For the secrets.
    site.lab.hosts.iter_mut().for_each(|host| host.add_tmpfs("/dev/shm"));
    found(site)?;
    let programs = format!("runuser -u postgres -- {}/bin", home.display());
    let fill = format!(
        "export PGDATA=/etc/postgresql/{version}/main PGHOST=/run/postgresql
         echo 'create table early as select 1' | {programs}/postgres --single template1
         {programs}/pg_ctl --log /dev/null start
         {programs}/psql -c 'create role lab login' -c 'create database lab'
         {programs}/psql template1 -c 'drop table early'
         {programs}/psql lab -c \"set role lab; {TABLE}\"
         {programs}/pg_ctl stop"
    );
    on_host(site, 0, &fill)?;
    site.rows.insert("old".to_owned());
    for secret in ["db", "backup-password"] {
        site.run(&["secret", "set", secret, "--generate"])?;
    }
    let password = site.run(&["secret", "get", "backup-password"])?;
    site.lab.write("saved-password", &password)?;
    site.apply()?;
    open(site)
}

pub fn recover(site: &mut Site<'_>) -> Result<(), LabError> {
    let segment = site.sql("select pg_walfile_name(pg_switch_wal())")?;
    let is_archived = format!("select last_archived_wal >= '{segment}' from pg_stat_archiver");
    wait_until("the last rows to be archived", WHOLE_WITHIN, || match site.application.ask(&is_archived) {
        Ok(answer) if answer == "t" => Ok(()),
        other => Err(format!("{other:?}")),
    })?;
    let hosts = 0..site.lab.hosts.len();
    hosts.clone().try_for_each(|host| site.lab.power_off(host))?;
    for host in hosts {
        site.lab.hosts[host].replace_disk()?;
        for dir in OWN_DIRECTORIES.map(|name| site.lab.hosts[host].directory.join(name)) {
            command::tool(&["find", &dir.to_string_lossy(), "-mindepth", "1", "-delete"], None)?;
        }
        site.lab.net().plug(host, true)?;
    }
    site.way_back = None;
    found(site)?;
    site.write_file()?;
    follow_guide(site)?;
    open(site)
}

fn follow_guide(site: &mut Site<'_>) -> Result<(), LabError> {
    let guide = fs::read_to_string(GUIDE).map_err(LabError::io("read the guide"))?;
    let block = || Some(guide.split_once(HEADING)?.1.split_once("```sh\n")?.1.split_once("```")?.0);
    let steps = block().unwrap_or_default();
    require(steps.contains("holdfast"), "the guide has no commands for a recovery")?;
    site.note(steps);
    let client = site.lab.client_command(0, &[])?;
    let mut shell = Command::new("bash");
    shell
        .arg("-ec")
        .arg(format!("options=(\"$@\"); holdfast() {{ \"$0\" \"$@\" \"${{options[@]}}\"; }}\n{steps}"));
    shell.arg(client.get_program()).args(client.get_args()).current_dir(site.lab.directory());
    command::enter(&mut shell, &site.lab.hub())?;
    succeed(shell).map(drop)
}
