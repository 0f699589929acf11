//! What has gone wrong with other systems, as far as it needs a real server. `cluster_core::database` has the tests of
//! the decisions, and `faults` those of hosts that return or are cut off.

use super::{Trial, repair, try_out, with_database};
use crate::lab::{
    Lab, LabError, command,
    database::{Roles, WHOLE_WITHIN, client::Client, connection::Connection, server, service},
    process,
    report::{Report, Run},
    scenario::of,
    wait::wait_until,
};
use std::{os::unix::fs::MetadataExt as _, thread::sleep, time::Duration};

const LESSONS: [(&str, Trial); 6] = [
    ("cancelled commit", cancelled_commit),
    ("stuck primary", stuck_primary),
    ("standby stops following", standby_stops_following),
    ("stop hangs", stop_hangs),
    ("slot is limited", slot_is_limited),
    ("many subtransactions", many_subtransactions),
];

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    let keys = "settings = { max_slot_wal_keep_size = \"64MB\", wal_keep_size = \"32MB\", max_wal_size = \"64MB\", \
         log_error_verbosity = \"verbose\" }";
    with_database(of(3).without_tls(), keys, |lab, client| {
        (0..count).flat_map(|_| LESSONS).try_for_each(|lesson| try_out(lab, client, report, lesson))?;
        super::restart_under(lab, client)
    })
}

/// PostgreSQL reports success with a warning, and the promotion loses the row.
fn cancelled_commit(lab: &mut Lab, client: &Client, roles: Roles, run: &mut Run) -> Result<(), LabError> {
    for standby in [roles.confirming, roles.other] {
        lab.net().filter(standby, &["tcp sport 5432 drop".to_owned()])?;
    }
    let hub = lab.hub();
    let commit = || {
        command::move_thread(&hub).map_err(std::io::Error::other)?;
        let mut connection = Connection::open(server(roles.primary), WHOLE_WITHIN)?;
        connection.begin("insert into numbers values (-1)")?;
        sleep(Duration::from_millis(500));
        connection.cancel()?;
        connection.answer()
    };
    let answer = std::thread::scope(|scope| scope.spawn(commit).join().expect("it doesn't panic"));
    let answer = answer.map_err(LabError::io("cancel a commit"))?;
    run.check(answer.error.is_none() && answer.warning.is_some(), || format!("the client got {answer:?}"));
    lab.power_off(roles.primary)?;
    lab.net().heal()?;
    client.until_it_writes(Some(service()), WHOLE_WITHIN)?;
    return_to_busy_primary(lab, client, roles, run)?;
    for host in 0..lab.hosts.len() {
        let found = lab.sql(host, "select n from numbers where n = -1")?;
        run.check(found.is_empty(), || format!("{} has a row that no standby had", lab.hosts[host].name));
    }
    Ok(())
}

/// The former primary waits for a free connection. Then it is rewound instead of copied, and keeps its own settings.
fn return_to_busy_primary(
    lab: &mut Lab,
    client: &Client,
    roles: Roles,
    run: &mut Run,
) -> Result<(), LabError> {
    let base = lab.data_of(roles.primary).join("base");
    let inode = || base.metadata().map(|found| found.ino()).ok();
    let before = inode();
    lab.add_setting(roles.primary, "work_mem = 7MB")?;
    lab.sql(roles.confirming, "alter database postgres connection limit 0")?;
    lab.power_on(roles.primary)?;
    lab.until_database(roles.confirming, "the refusal to be named", |state| {
        state.problems.concat().contains("too many connections")
    })?;
    lab.sql(roles.confirming, "alter database postgres connection limit -1")?;
    repair(lab, client)?;
    run.check(inode() == before, || "the former primary has made a new copy".to_owned());
    let found = lab.sql(roles.primary, "show work_mem")?;
    run.check(found == ["7MB"], || format!("after the rewind, work_mem is {found:?}"));
    Ok(())
}

/// The host is well, and the server does nothing, as without memory. It is ended from outside.
fn stuck_primary(lab: &mut Lab, client: &Client, roles: Roles, run: &mut Run) -> Result<(), LabError> {
    let stuck =
        [lab.processes(roles.primary, "postgres: "), lab.postmaster(roles.primary).into_iter().collect()]
            .concat();
    stuck.iter().for_each(|pid| process::signal(*pid, libc::SIGSTOP));
    client.until_it_writes(Some(server(roles.confirming)), WHOLE_WITHIN)?;
    run.check(!stuck.into_iter().any(process::is_alive), || {
        "a process of the old primary is left".to_owned()
    });
    Ok(())
}

fn standby_stops_following(
    lab: &mut Lab,
    client: &Client,
    roles: Roles,
    _: &mut Run,
) -> Result<(), LabError> {
    let name = lab.hosts[roles.confirming].name.clone();
    lab.net().filter(roles.confirming, &["tcp sport 5432 drop".to_owned()])?;
    lab.until_database(roles.primary, "the standby to be reported, and replaced", |state| {
        state.problems.iter().any(|problem| problem.contains(&name))
            && state.confirming.as_ref().is_some_and(|now| *now != name)
    })?;
    client.until_it_writes(Some(server(roles.primary)), WHOLE_WITHIN).map(drop)
}

/// A process that sends records doesn't end, as that of a subscriber who confirms nothing.
fn stop_hangs(lab: &mut Lab, client: &Client, roles: Roles, run: &mut Run) -> Result<(), LabError> {
    let (began, peer) = (std::time::Instant::now(), format!(" {}(", server(roles.other).ip()));
    let senders = lab.processes(roles.primary, &peer);
    run.check(senders.len() == 1, || format!("the senders are {senders:?}"));
    senders.iter().for_each(|pid| process::signal(*pid, libc::SIGSTOP));
    lab.ask(roles.primary, &["workload", "switch", "db", "--to", &lab.hosts[roles.confirming].name])?;
    super::times::note_pause(client, began, run)
}

/// The primary gives up the records of an absent standby, which then makes a new copy by itself.
fn slot_is_limited(lab: &mut Lab, client: &Client, roles: Roles, run: &mut Run) -> Result<(), LabError> {
    lab.power_off(roles.other)?;
    client.until_it_writes(None, WHOLE_WITHIN)?;
    for _ in 0..16 {
        lab.sql(roles.primary, "select pg_switch_wal(), pg_logical_emit_message(true, '', '')")?;
    }
    wait_until("the primary to remove old records", WHOLE_WITHIN, || {
        let files = lab
            .sql(roles.primary, "checkpoint")
            .and_then(|_| lab.sql(roles.primary, "select name from pg_ls_waldir()"));
        let count = files.map_err(|error| error.to_string())?.iter().filter(|name| name.len() == 24).count();
        if count < 12 { Ok(()) } else { Err(format!("{count} files")) }
    })?;
    repair(lab, client)?;
    run.check(lab.disk_of(roles.other).join("db.holdfast/former").exists(), || {
        "no new copy was made".to_owned()
    });
    Ok(())
}

/// All hosts lose power during a transaction with many subtransactions. No standby lets anybody in then.
fn many_subtransactions(lab: &mut Lab, _: &Client, roles: Roles, _: &mut Run) -> Result<(), LabError> {
    let _open =
        lab.open_transaction(roles.primary, &"savepoint one; insert into numbers values (-2);".repeat(200))?;
    for host in [roles.primary, roles.confirming, roles.other] {
        lab.sql(host, "checkpoint")?;
        sleep(Duration::from_millis(500));
    }
    (0..lab.hosts.len()).try_for_each(|host| lab.power_off(host))
}
