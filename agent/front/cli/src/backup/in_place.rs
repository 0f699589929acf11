//! Orders or cancels a restore that replaces a workload's data, and waits for that of a database.

use super::archive;
use crate::{
    client::CliClient,
    error::{CliError, failure},
    interruption,
    session::Session,
    text::or_dash,
    workload::{
        database::{has_primary, wait},
        database_care::order,
    },
};
use holdfast_proto::v1::{DatabaseTask, PlanAction, RestoreWorkloadRequest, Workload};

/// Returns the workload with the order.
pub async fn begin(
    client: &CliClient,
    workload: &Workload,
    request: RestoreWorkloadRequest,
) -> Result<Workload, CliError> {
    let name = or_dash(&workload.name);
    interruption::announce(format!(
        "The restore continues, and will replace the data of {name}. To keep the present data, run `holdfast backup \
         cancel {name}` now."
    ));
    Ok(client.restore_workload(request).await?.workload.unwrap_or_default())
}

/// `which` describes the data for people.
pub async fn finish(
    session: &Session,
    client: &CliClient,
    ordered: &Workload,
    which: &str,
    source: Source,
) -> Result<(), CliError> {
    let name = or_dash(&ordered.name);
    let id = ordered.database.as_ref().and_then(|database| database.restore_id);
    let done = wait(client, &ordered.name, |now| now.restoring_on.is_none() || now.restore_id != id).await?;
    let now = done.database.clone().unwrap_or_default();
    if now.restore_id.is_some() && now.restore_id != id {
        return Err(failure!(Superseded, "another restore of {name} has taken the place of this one"));
    }
    if let Some(why) = now.restore_error {
        return Err(failure!(NotDone, "{name} wasn't restored, and is unchanged: {}", or_dash(&why)));
    }
    // Restored data always gets a new primary.
    if done.deleted || ordered.database.as_ref().is_some_and(|before| now.generation <= before.generation) {
        return Err(failure!(
            Superseded,
            "{name} wasn't restored: another command has ended the restore; see `holdfast events`"
        ));
    }
    let findings = if source == Source::Archive { archive::restored(&done) } else { String::new() };
    let rest = format!(
        "It has the data of {which}. Each server keeps the replaced data, with any later commits, beside its directory.\n"
    );
    session.answer(&done, |workload| has_primary(workload) + &rest + &findings)
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Source {
    Archive,
    Snapshot,
}

pub async fn cancel(session: &Session, client: &CliClient, name: &str) -> Result<(), CliError> {
    let workload = order(client, name, DatabaseTask::CancelRestore).await?;
    let name = or_dash(name);
    let result = if workload.database.is_some() {
        format!("{name} keeps its data.")
    } else if workload.stopped {
        format!("The next start of {name} uses the data that it has now.")
    } else {
        format!(
            "{name} keeps its data, unless its host had just finished: `holdfast workload logs {name}` shows that."
        )
    };
    session.changed(&workload, PlanAction::Update, |_| format!("The restore is cancelled. {result}\n"))
}
