//! What `holdfast backup` does for a database with an archive, except for restores.

use crate::{
    client::CliClient,
    error::{CliError, failure},
    interruption,
    session::Session,
    table::Table,
    text::{NOTHING, RenderContext, absolute, absolute_and_ago, or_dash, span},
    workload::database_care::order,
};
use holdfast_common::size::size;
use holdfast_proto::v1::{Archive, Backup, Database, DatabaseTask, GetWorkloadRequest, Workload};
use std::time::{Duration, Instant};

/// How long a command waits for the servers of a new database to read its repository.
const READ_WITHIN: Duration = Duration::from_secs(60);

pub fn of(workload: &Workload) -> Option<&Archive> {
    workload.database.as_ref()?.archive.as_ref()
}

/// Whether the workload is a database that writes snapshots.
pub fn has_snapshots(workload: &Workload) -> bool {
    workload.spec.as_ref().and_then(|spec| spec.postgresql.as_ref()).is_some_and(|spec| spec.backup.is_some())
}

/// Gets a workload. Right after `workload apply` in a new cluster, this waits until its backups are known.
pub async fn once_read(client: &CliClient, name: String) -> Result<Workload, CliError> {
    let is_unread = |database: &Database| {
        let is_unknown = |archive: &Archive| archive.newest.is_none() && archive.problem.is_none();
        database.primary.is_none() && database.archive.as_ref().is_some_and(is_unknown)
    };
    let began = Instant::now();
    let mut workload = client.get_workload(GetWorkloadRequest { name }).await?.workload.unwrap_or_default();
    while workload.database.as_ref().is_some_and(is_unread)
        && !workload.stopped
        && began.elapsed() < READ_WITHIN
    {
        tokio::time::sleep(super::POLL).await;
        workload = client.follow_workload(&workload.name).await?;
    }
    Ok(workload)
}

/// What the recovery has found in the data that the workload runs with now.
pub fn restored(workload: &Workload) -> String {
    let state = workload.database.as_ref().and_then(|database| database.restored.clone()).unwrap_or_default();
    let last = state
        .last_transaction_at
        .map(|time| format!("The last restored transaction ended at {}.\n", absolute(&time)));
    let invalid = state.invalid_databases.map(|names| {
        format!(
            "Warning: DROP DATABASE had begun by then for {}. Only an earlier time has that data.\n",
            or_dash(&names)
        )
    });
    last.into_iter().chain(invalid).collect()
}

/// The times that can be restored, and the state of the backup.
pub fn describe(archive: &Archive, view: RenderContext) -> String {
    let mut table = Table::new(&["RESTORABLE FROM", "TO", "POSTGRESQL"]);
    for span in archive.spans.iter().rev() {
        let open_end = if archive.problem.is_some() { "the problem below" } else { "now" };
        table.row([
            span.from.as_ref().map_or(NOTHING.to_owned(), absolute).into(),
            span.to.as_ref().map_or(open_end.to_owned(), absolute).into(),
            span.version.to_string().into(),
        ]);
    }
    let mut text = match archive.spans.is_empty() {
        true => "No time can be restored yet: that needs a base backup.\n".to_owned(),
        false => table.render(0, view.color),
    };
    if let Some(newest) = &archive.newest {
        text += &format!(
            "Newest base backup: {}, {}\n",
            absolute_and_ago(newest.taken_at.as_ref(), view),
            size(newest.size_bytes)
        );
    }
    text += &format!("Last test restore: {}\n", last_test(archive, view));
    text + &archive
        .problem
        .as_ref()
        .map(|problem| format!("Problem: {}\n", or_dash(problem)))
        .unwrap_or_default()
}

pub fn last_test(archive: &Archive, view: RenderContext) -> String {
    let passed = archive.last_passed_test.as_ref().map(|test| {
        format!(
            "passed {} on {}, took {}",
            absolute_and_ago(test.finished_at.as_ref(), view),
            or_dash(&test.node),
            span(test.took_ms)
        )
    });
    match (&archive.failed_test, passed) {
        (Some(failed), passed) => {
            let earlier = passed.map(|passed| format!("; an earlier one {passed}")).unwrap_or_default();
            format!(
                "failed {} on {}{earlier}",
                absolute_and_ago(failed.finished_at.as_ref(), view),
                or_dash(&failed.node)
            )
        }
        (None, passed) => passed.unwrap_or_else(|| "none yet".to_owned()),
    }
}

/// Waits until the archive no longer shows an order.
async fn wait(
    client: &CliClient,
    mut workload: Workload,
    is_open: fn(&Archive) -> bool,
) -> Result<Archive, CliError> {
    loop {
        let name = or_dash(&workload.name);
        match of(&workload).filter(|_| !workload.stopped && !workload.deleted) {
            None => {
                return Err(failure!(Superseded, "{name} was stopped, or has no archive any more"));
            }
            Some(archive) if !is_open(archive) => return Ok(archive.clone()),
            Some(_) => tokio::time::sleep(super::POLL).await,
        }
        workload = client.follow_workload(&workload.name).await?;
    }
}

pub async fn await_backup(client: &CliClient, ordered: Workload) -> Result<Backup, CliError> {
    let name = or_dash(&ordered.name);
    let archive = wait(client, ordered, |archive| archive.backup_ordered).await?;
    match archive.backup_error {
        Some(why) => Err(failure!(NotDone, "{name} has no new base backup: {}", or_dash(&why))),
        None => Ok(archive.newest.unwrap_or_default()),
    }
}

pub fn written(backup: &Backup) -> String {
    format!(
        "Base backup {} of {} is written: {}.\n",
        or_dash(&backup.id),
        or_dash(&backup.workload),
        size(backup.size_bytes)
    )
}

pub async fn test(session: &Session, client: &CliClient, name: String) -> Result<(), CliError> {
    let ordered = order(client, &name, DatabaseTask::TestRestore).await?;
    interruption::announce(format!("The test restore of {} continues. It changes no data.", or_dash(&name)));
    let (name, archive) = (or_dash(&name), wait(client, ordered, |archive| archive.test_ordered).await?);
    if let Some(test) = archive.failed_test {
        let why = or_dash(&test.error.unwrap_or_default());
        return Err(failure!(
            NotDone,
            "the test restore of {name} has failed on {}: {why}",
            or_dash(&test.node)
        ));
    }
    session.answer(&archive.last_passed_test.unwrap_or_default(), |test| {
        format!(
            "The newest backup of {name} was restored and checked on {} in {}.\n",
            or_dash(&test.node),
            span(test.took_ms)
        )
    })
}
