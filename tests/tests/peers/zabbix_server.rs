//! A real Zabbix server discovers a cluster by the shipped template, and shows a lost host and its return.

use super::{check, missing_for_namespaces};
use holdfast_tests::{
    lab::{Lab, LabError, Plan, wait::wait_until},
    peers::zabbix_server::{self, Database, Server},
};
use libtest_mimic::Failed;
use std::{fs, os::unix::fs::PermissionsExt as _, path::Path, thread, time::Duration};

/// Where the agent has its socket for users of the host.
const SOCKETS: &str = "/run/holdfast";
/// The cluster is asked each second. Zabbix needs some seconds until it knows new items.
const SHOWN_WITHIN: Duration = Duration::from_secs(60);
const WORKLOAD: &str = "till";

pub fn missing() -> Option<String> {
    missing_for_namespaces().or_else(zabbix_server::missing)
}

pub fn shows_a_lost_host() -> Result<(), Failed> {
    let creating = thread::spawn(Database::start);
    let lab = cluster();
    let database = creating.join().expect("it returns its errors")?;
    let mut lab = lab?;
    let zabbix = database.watch("n1", lab.binary(), &lab.disk_of(0).join("7400.sock"))?;

    for host in &lab.hosts {
        shows(&zabbix, &format!("holdfast.node.state[\"{}\"]", host.name), "alive")?;
    }
    shows(&zabbix, &format!("holdfast.workload.running[\"{WORKLOAD}\"]"), "100")?;
    shows(&zabbix, "holdfast.health", "healthy")?;
    let leader = lab.leader(0)?;
    let lost = if leader == 1 { 2 } else { 1 };
    let name = lab.hosts[lost].name.clone();
    let (state, problem) =
        (format!("holdfast.node.state[\"{name}\"]"), format!("Holdfast: Node {name} is dead"));

    lab.power_off(lost)?;
    shows(&zabbix, &state, "dead")?;
    let problems = wait_until("Zabbix's problem", SHOWN_WITHIN, || {
        let problems = zabbix.problems().map_err(|error| error.to_string())?;
        if problems.contains(&problem) { Ok(problems) } else { Err(format!("{problems:?}")) }
    })?;
    // The problem with the cluster quotes the reason.
    let is_explained = |text: &String| text.starts_with("Holdfast: The cluster is ") && text.contains(&name);
    check(problems.iter().any(is_explained), || format!("{problems:?}"))?;

    lab.power_on(lost)?;
    shows(&zabbix, &state, "alive")?;
    wait_until("the end of all of Zabbix's problems", SHOWN_WITHIN, || {
        let problems = zabbix.problems().map_err(|error| error.to_string())?;
        if problems.is_empty() { Ok(()) } else { Err(format!("{problems:?}")) }
    })?;
    Ok(())
}

/// Founds a cluster that runs one workload. The sockets of the first host are in its own disk.
fn cluster() -> Result<Lab, LabError> {
    let mut lab = Lab::new(Plan::in_namespaces(3))?;
    fs::create_dir_all(SOCKETS).map_err(LabError::io("make a directory"))?;
    // Zabbix's user must reach the socket.
    fs::set_permissions(lab.directory(), fs::Permissions::from_mode(0o755))
        .map_err(LabError::io("open the lab"))?;
    lab.hosts[0].add_disk(Path::new(SOCKETS).to_owned())?;
    lab.found()?;
    lab.apply_stampers(0, &[WORKLOAD.to_owned()])?;
    Ok(lab)
}

/// Waits until the newest value of this item is as expected.
fn shows(zabbix: &Server, key: &str, expected: &str) -> Result<(), LabError> {
    wait_until(&format!("Zabbix's {key} to be {expected}"), SHOWN_WITHIN, || {
        let value = zabbix.value(key).map_err(|error| error.to_string())?;
        if value.as_deref() == Some(expected) { Ok(()) } else { Err(format!("{value:?}")) }
    })
}
