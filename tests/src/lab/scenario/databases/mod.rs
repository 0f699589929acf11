//! PostgreSQL with standbys, under a client that notes each confirmed row.

pub mod archive;
pub mod care;
mod disks;
pub mod faults;
pub mod image;
pub mod lessons;
pub mod operator;
pub mod times;
pub mod tuned;
pub mod upgrade;
pub mod versus;

use super::{Plan, ending::restart_agents, in_empty_lab};
use crate::lab::{
    Lab, LabError,
    database::{Roles, WHOLE_WITHIN, client::Client, service},
    report::{Report, Run},
    wait::wait_until,
};
use std::time::Duration;

/// One thing that happens to a database that is whole.
type Trial = fn(&mut Lab, &Client, Roles, &mut Run) -> Result<(), LabError>;

fn with_database(
    plan: Plan,
    keys: &str,
    body: impl FnOnce(&mut Lab, &Client) -> Result<(), LabError>,
) -> Result<(), LabError> {
    in_empty_lab(plan, |lab| {
        lab.install_postgresql()?;
        lab.found()?;
        lab.apply_database(keys)?;
        let client = lab.open_database()?;
        body(lab, &client).inspect_err(|_| print_story(lab))
    })
}

/// Restarts all agents. The client must then write again, and miss no row.
fn restart_under(lab: &mut Lab, client: &Client) -> Result<(), LabError> {
    restart_agents(lab)?;
    let primary = repair(lab, client)?.primary;
    lab.check_rows(client, primary)
}

/// What the cluster says after an error.
fn print_story(lab: &Lab) {
    for arguments in [&["workload", "show", "db"][..], &["events"]] {
        println!("{}", lab.ask(lab.running_host(), arguments).unwrap_or_else(|error| error.to_string()));
    }
}

/// Runs a trial unless `--only` names another, repairs what it has broken, and checks the rows.
fn try_out(
    lab: &mut Lab,
    client: &Client,
    report: &mut Report,
    (name, trial): (&str, Trial),
) -> Result<(), LabError> {
    if !name.contains(&report.ask.only) {
        return Ok(());
    }
    let (mut run, roles) = (Run::new(name), lab.until_whole()?);
    trial(lab, client, roles, &mut run).inspect_err(|_| println!("{name}: {roles:?}"))?;
    let now = repair(lab, client).inspect_err(|_| println!("after {name}: {roles:?}"))?;
    lab.check_rows(client, now.primary)?;
    report.add(run);
    Ok(())
}

/// Ends all faults, and waits until the database is whole.
fn repair(lab: &mut Lab, client: &Client) -> Result<Roles, LabError> {
    lab.net().heal()?;
    for host in 0..lab.hosts.len() {
        if lab.hosts[host].pid().is_none() {
            lab.power_on(host)?;
        }
    }
    wait_until("the cluster to be healthy", WHOLE_WITHIN, || {
        // Asking takes processor time from the servers.
        std::thread::sleep(Duration::from_millis(200));
        let status = lab.status(0)?;
        for node in status.nodes.iter().filter(|node| node.scheduling == "quarantined") {
            lab.ask(0, &["node", "undrain", &node.name]).map_err(|error| error.to_string())?;
        }
        let is_healthy =
            status.consistent && status.in_state("alive") == lab.hosts.len() && status.health == "healthy";
        if is_healthy { Ok(()) } else { Err(status.brief()) }
    })?;
    client.until_it_writes(Some(service()), WHOLE_WITHIN)?;
    lab.until_whole()
}

/// Cuts all hosts off from each other.
fn switch_off(lab: &mut Lab) -> Result<(), LabError> {
    let all: Vec<usize> = (0..lab.hosts.len()).collect();
    lab.net().drop_between(&all, &all)
}

fn postmasters(lab: &Lab) -> Vec<Option<i32>> {
    (0..lab.hosts.len()).map(|host| lab.postmaster(host)).collect()
}
