//! The commands `holdfast backup …`: snapshots of workloads' data.

pub(super) mod archive;
mod beside;
mod in_place;
pub(super) mod left;
mod point;
mod restore;

use super::{
    action::IfExists,
    error::{CliError, failure},
    session::Session,
    table::{Cell, Table},
    text::{NOTHING, RenderContext, Tone, absolute_and_ago, or_dash},
};
use crate::{client::CliClient, interruption, json};
use clap::Subcommand;
use holdfast_common::size::size;
use holdfast_proto::v1::{
    Backup, BackupWorkloadRequest, ChangeBackupPasswordRequest, GetWorkloadRequest, Instance,
    ListBackupsRequest, PlanAction, TakeOverSnapshotsRequest, Workload,
};
use restore::RestoreArgs;
use std::time::Duration;

/// How often `backup now` asks whether the snapshot is written.
const POLL: Duration = Duration::from_millis(500);

#[derive(Clone, Debug, Subcommand, PartialEq, Eq)]
pub enum BackupCommand {
    /// The snapshots of a workload's data, and the times that a database's archive can restore
    List {
        workload: String,
        /// The index of the instance
        #[arg(long, default_value_t = 0)]
        index: u32,
    },
    /// Write a snapshot, or a base backup for a database's archive, and wait until it is done
    Now {
        workload: String,
        /// The index of the instance
        #[arg(long, default_value_t = 0)]
        index: u32,
        /// The store has lost the earlier snapshots for good: write to it nevertheless
        #[arg(long)]
        start_over: bool,
        /// Don't wait for it
        #[arg(long)]
        no_wait: bool,
    },
    /// Put a snapshot in the place of a workload's data, or return a database to a point in time
    #[command(after_help = "The replaced data is kept beside the directory.")]
    Restore(RestoreArgs),
    /// End a restore, if it hasn't replaced the data yet
    Cancel { workload: String },
    /// Restore the newest backup of a database's archive on one host, start it, check it, and remove it again
    Test { workload: String },
    /// Data that a workload went on without, because its host was lost
    Left {
        workload: String,
        /// Only of the instance with this index
        #[arg(long)]
        index: Option<u32>,
    },
    /// Give up data that a workload went on without
    #[command(after_help = "Its snapshot and its directory are removed later.")]
    Discard {
        workload: String,
        /// From `backup left`
        id: String,
        /// Don't ask for confirmation
        #[arg(long, short)]
        yes: bool,
        #[command(flatten)]
        if_exists: IfExists,
    },
    /// Give an existing repository the password that the workload's file names, or the secret backup-password
    ChangePassword {
        #[arg(required_unless_present = "ledger")]
        workload: Option<String>,
        /// The repository with the ledger's backups
        #[arg(long, conflicts_with = "workload")]
        ledger: bool,
    },
    /// Use the snapshots of another cluster that is gone for good
    TakeOver {
        /// The id of that cluster, as the error about its snapshots names it
        id: String,
    },
}

/// `workload` is `None` for the ledger's backups. Returns the result, also as a sentence.
pub async fn change_password(
    client: &CliClient,
    workload: Option<String>,
) -> Result<(PlanAction, String), CliError> {
    let name = workload.as_deref().map_or_else(|| "the ledger".to_owned(), or_dash);
    let action = client.change_backup_password(ChangeBackupPasswordRequest { workload }).await?.action();
    let sentence = match action {
        PlanAction::Unchanged => format!("The backups of {name} have no former password."),
        _ => format!("The backups of {name} have the new password. The former one no longer opens them."),
    };
    Ok((action, sentence))
}

pub async fn run(session: &Session, command: BackupCommand) -> Result<u8, CliError> {
    let client = session.connect().await?;
    match command {
        BackupCommand::List { workload, index } => {
            list(session, &client, workload, index).await?;
        }
        BackupCommand::Cancel { workload } => in_place::cancel(session, &client, &workload).await?,
        BackupCommand::Test { workload } => archive::test(session, &client, workload).await?,
        BackupCommand::Now { workload, index, start_over, no_wait } => {
            let request = BackupWorkloadRequest { name: workload, index, start_over };
            let ordered = client.backup_workload(request).await?.workload.unwrap_or_default();
            if no_wait {
                let text = |w: &Workload| format!("A backup of {} is being written.\n", or_dash(&w.name));
                session.answer(&ordered, text)?;
                return Ok(0);
            }
            interruption::announce(format!("The backup of {} continues.", or_dash(&ordered.name)));
            if archive::of(&ordered).is_some() {
                let written = archive::await_backup(&client, ordered.clone()).await?;
                if !archive::has_snapshots(&ordered) {
                    return session.answer(&written, archive::written).map(|()| 0);
                }
                eprint!("{}", archive::written(&written));
            }
            let written = wait(&client, ordered, index).await?;
            session.answer(&written, |backup| {
                let (id, name, bytes) = (&backup.id, or_dash(&backup.workload), size(backup.size_bytes));
                let verified = if backup.verified { " and verified" } else { "" };
                format!("Snapshot {id} of {name} is written{verified}: {bytes}.\n")
            })?;
        }
        BackupCommand::Restore(args) => return restore::restore(session, &client, args).await,
        BackupCommand::Left { workload, index } => {
            return left::list(session, &client, workload, index).await;
        }
        BackupCommand::Discard { workload, id, yes, if_exists } => {
            match left::discard(session, &client, workload, &id, yes).await {
                Err(error) if if_exists.excuses(&error) => session.absent("data with the id", &id)?,
                outcome => return outcome,
            }
        }
        BackupCommand::ChangePassword { workload, ledger: _ } => {
            let (action, sentence) = change_password(&client, workload).await?;
            session.acted(action, &sentence)?;
        }
        BackupCommand::TakeOver { id } => {
            client.take_over_snapshots(TakeOverSnapshotsRequest { cluster: id.clone() }).await?;
            session
                .done(&format!("The snapshots of cluster {} belong to this cluster now.", or_dash(&id)))?;
        }
    }
    Ok(0)
}

async fn list(session: &Session, client: &CliClient, name: String, index: u32) -> Result<(), CliError> {
    let listed = client.list_backups(ListBackupsRequest { name: name.clone(), index }).await?.backups;
    let workload = archive::once_read(client, name).await?;
    let Some(found) = archive::of(&workload) else {
        return session.answer_list("backups", &listed, |backups| table(backups, session.view));
    };
    let parsed = |json: String| serde_json::from_str::<serde_json::Value>(&json).map_err(CliError::other);
    let mut both = parsed(json::list("backups", &listed))?;
    both["spans"] = parsed(json::list("spans", &found.spans))?["spans"].take();
    session.report(&both, |_| {
        let snapshots =
            archive::has_snapshots(&workload).then(|| format!("\n{}", table(&listed, session.view)));
        archive::describe(found, session.view) + &snapshots.unwrap_or_default()
    })
}

/// Waits until the ordered snapshot is written.
async fn wait(client: &CliClient, mut workload: Workload, index: u32) -> Result<Backup, CliError> {
    loop {
        let name = or_dash(&workload.name);
        let failed = |why: &str| failure!(NotDone, "{name} has no new snapshot: {why}");
        let is_database = workload.database.is_some();
        let Some(instance) =
            workload.instances.iter().find(|instance| is_database || instance.index == index)
        else {
            return Err(failed("the instance was removed"));
        };
        if instance.backup_ordered_at.is_none() {
            return match instance {
                Instance { backup_error: Some(why), .. } => Err(failed(&or_dash(why))),
                Instance { backup: Some(backup), .. } => Ok(backup.clone()),
                _ => Err(failed("its data directory is still empty")),
            };
        }
        if instance.node.is_none() && instance.newest_data.is_none() && (!is_database || workload.stopped) {
            return Err(failed("the instance doesn't run any more"));
        }
        tokio::time::sleep(POLL).await;
        let request = GetWorkloadRequest { name: workload.name.clone() };
        workload = client.get_workload(request).await?.workload.unwrap_or_default();
    }
}

fn table(backups: &[Backup], view: RenderContext) -> String {
    if backups.is_empty() {
        return "No snapshot is written yet; holdfast backup now NAME writes one.\n".into();
    }
    backup_rows(backups, view)
}

/// The backups of a workload or of the ledger, as a table.
pub fn backup_rows(backups: &[Backup], view: RenderContext) -> String {
    let mut table = Table::new(&["ID", "TAKEN", "SIZE", "VERIFIED", "NODE"]);
    for backup in backups {
        let verified = if backup.verified { ("yes", Tone::Good) } else { ("no", Tone::Warn) };
        table.row([
            or_dash(&backup.id).into(),
            absolute_and_ago(backup.taken_at.as_ref(), view).into(),
            // A backup that was interrupted after its snapshot hasn't noted the size.
            if backup.size_bytes == 0 && !backup.verified {
                NOTHING.into()
            } else {
                size(backup.size_bytes).into()
            },
            Cell::toned(verified.0.to_owned(), verified.1),
            or_dash(&backup.node).into(),
        ]);
    }
    table.render(0, view.color)
}
