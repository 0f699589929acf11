//! For how long writes pause after each common fault, and what must not happen then.

use super::{Trial, postmasters, repair, switch_off, try_out, with_database};
use crate::lab::{
    Lab, LabError,
    database::{Roles, WHOLE_WITHIN, client::Client, service},
    process::signal,
    report::{Report, Run},
    scenario::of,
    wait::wait_until,
};
use std::{
    os::unix::fs::MetadataExt as _,
    thread::{self, sleep},
    time::{Duration, Instant},
};

/// Each with the limit for the median of its pauses, in milliseconds.
const TIMED: [((&str, Trial), u64); 4] = [
    (("primary off", primary_off), 3_000),
    (("primary cut", primary_cut), 3_000),
    (("planned switch", planned_switch), 1_000),
    (("standby off", standby_off), 2_000),
];

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    // A host that is lost again and again is kept out for longer each time, so each round has new hosts.
    for round in 1..=count {
        with_database(of(3), "", |lab, client| {
            TIMED.into_iter().try_for_each(|(trial, _)| try_out(lab, client, report, trial))?;
            if round < count {
                return Ok(());
            }
            try_out(lab, client, report, ("switch, late address", switch_with_late_address))?;
            try_out(lab, client, report, ("short absence", short_absence))?;
            try_out(
                lab,
                client,
                report,
                ("outage of 5 s", |lab, client, roles, run| outage(lab, client, roles, run, 5)),
            )?;
            if report.ask.short {
                return Ok(());
            }
            try_out(
                lab,
                client,
                report,
                ("outage of 30 s", |lab, client, roles, run| outage(lab, client, roles, run, 30)),
            )
        })?;
    }
    if !report.ask.short {
        TIMED
            .into_iter()
            .for_each(|((name, _), limit)| check_median(report, name, Duration::from_millis(limit)));
    }
    Ok(())
}

fn check_median(report: &mut Report, name: &str, limit: Duration) {
    let mut medians = Run::new(format!("median: {name}"));
    for (at, what) in ["median", "median at the address"].into_iter().enumerate() {
        let of_trial = report.runs.iter().filter(|run| run.label == name);
        let mut pauses: Vec<Duration> = of_trial.filter_map(|run| run.took.get(at)?.1).collect();
        pauses.sort_unstable();
        let Some(median) = pauses.get(pauses.len() / 2) else { return };
        medians.took(what, Some(*median));
        medians.check_time_limit(at > 0 || *median <= limit, || {
            format!("writes paused for more than {limit:?}")
        });
    }
    report.add(medians);
}

/// Notes the pause of a client that knows all hosts, and of one that knows the address.
pub(super) fn note_pause(client: &Client, began: Instant, run: &mut Run) -> Result<(), LabError> {
    client.until_it_writes(Some(service()), WHOLE_WITHIN)?;
    run.took("pause", client.longest_pause(began, None));
    run.took("at the address", client.longest_pause(began, Some(service())));
    Ok(())
}

fn note_leader(lab: &Lab, host: usize, run: &mut Run) -> Result<(), LabError> {
    if lab.leader(host)? == host {
        println!("{:<19} the host of the next line is the leader's, too: {}", "", run.label);
    }
    Ok(())
}

fn primary_off(lab: &mut Lab, client: &Client, roles: Roles, run: &mut Run) -> Result<(), LabError> {
    note_leader(lab, roles.primary, run)?;
    let began = Instant::now();
    lab.power_off(roles.primary)?;
    note_pause(client, began, run)
}

fn primary_cut(lab: &mut Lab, client: &Client, roles: Roles, run: &mut Run) -> Result<(), LabError> {
    note_leader(lab, roles.primary, run)?;
    let began = Instant::now();
    lab.net().silence(roles.primary)?;
    client.until_it_writes(Some(crate::lab::database::server(roles.confirming)), WHOLE_WITHIN)?;
    note_pause(client, began, run)
}

fn planned_switch(lab: &mut Lab, client: &Client, roles: Roles, run: &mut Run) -> Result<(), LabError> {
    let (began, before) = (Instant::now(), lab.postmaster(roles.confirming));
    lab.ask(roles.other, &["workload", "switch", "db"])?;
    note_pause(client, began, run)?;
    client.check_one_retry_suffices(began, run);
    let after = lab.postmaster(roles.confirming);
    run.check(before.is_some() && after == before, || {
        format!("the new primary was restarted: its process was {before:?}, and is {after:?}")
    });
    Ok(())
}

/// The new primary gets the address so late that the old one is a standby by then. No client may reach that standby.
fn switch_with_late_address(
    lab: &mut Lab,
    client: &Client,
    roles: Roles,
    run: &mut Run,
) -> Result<(), LabError> {
    let (lab, began) = (&*lab, Instant::now());
    thread::scope(|scope| {
        let switch = scope.spawn(|| lab.ask(roles.other, &["workload", "switch", "db"]));
        let holder = wait_until("the new primary's address holder", WHOLE_WITHIN, || {
            lab.processes(roles.confirming, "address-holder").pop().ok_or_else(|| "none".to_owned())
        })?;
        signal(holder, libc::SIGSTOP);
        sleep(Duration::from_millis(2_500));
        signal(holder, libc::SIGCONT);
        switch.join().expect("the command doesn't panic")
    })?;
    note_pause(client, began, run)?;
    client.check_one_retry_suffices(began, run);
    Ok(())
}

fn standby_off(lab: &mut Lab, client: &Client, roles: Roles, run: &mut Run) -> Result<(), LabError> {
    note_leader(lab, roles.confirming, run)?;
    let began = Instant::now();
    lab.power_off(roles.confirming)?;
    note_pause(client, began, run)?;
    let now = lab.database(roles.primary).map_err(LabError::Failed)?;
    run.check(now.generation == roles.generation, || "another server was promoted".to_owned());
    Ok(())
}

/// The file of a table that nobody changes is neither replaced nor written, on a standby or on a former primary.
fn short_absence(lab: &mut Lab, client: &Client, roles: Roles, run: &mut Run) -> Result<(), LabError> {
    let create =
        "create table large as select generate_series(1, 500000); select pg_relation_filepath('large')";
    let file = lab.sql(roles.primary, create)?.concat();
    lab.sql(roles.primary, "vacuum freeze large")?;
    lab.sql(roles.primary, "checkpoint")?;
    for host in [roles.other, roles.primary] {
        sleep(Duration::from_secs(1));
        lab.sql(host, "checkpoint")?;
        let file = lab.data_of(host).join(&file);
        let identity = || {
            file.metadata()
                .map(|found| (found.ino(), found.modified().ok()))
                .map_err(LabError::io("find the table"))
        };
        let before = identity()?;
        lab.power_off(host)?;
        client.until_it_writes(Some(service()), WHOLE_WITHIN)?;
        sleep(Duration::from_secs(2));
        repair(lab, client)?;
        run.check(identity()? == before, || format!("{} has got the table again", lab.hosts[host].name));
    }
    Ok(())
}

fn outage(lab: &mut Lab, client: &Client, roles: Roles, run: &mut Run, seconds: u64) -> Result<(), LabError> {
    let (began, before) = (Instant::now(), postmasters(lab));
    switch_off(lab)?;
    sleep(Duration::from_secs(seconds));
    let now = repair(lab, client)?;
    note_pause(client, began, run)?;
    run.check(now.generation == roles.generation, || {
        format!("a server was promoted: {roles:?}, then {now:?}")
    });
    let after = postmasters(lab);
    run.check(after == before, || {
        format!("a server was restarted: the processes {before:?} became {after:?}")
    });
    Ok(())
}
