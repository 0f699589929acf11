//! The commands `holdfast raft snapshot …`: saves and restores the whole ledger, and sets up its regular backups.

use super::ledger_file::{self, STANDARD, Store, Summary};
use crate::{
    backup::backup_rows,
    client::{error::ClientError, request_ids},
    confirm,
    error::CliError,
    input_files,
    secret::keys,
    session::{Session, print_bytes},
    text::{RenderContext, Tone, count, or_dash, span},
};
use clap::{Args, Subcommand};
use cluster_core::{any_error::Context as _, ledger::Secret};
use holdfast_backup::Snapshot;
use holdfast_common::{size::size, store::is_store};
use holdfast_config::duration::milliseconds;
use holdfast_proto::{
    timestamp,
    v1::{
        Backup, BackupSpec, CancelLedgerRestoreRequest, GetStatusRequest, ListLedgerBackupsRequest,
        ListLedgerBackupsResponse, RestoreLedgerResponse, SecretSource, SetLedgerBackupRequest,
        TakeSnapshotRequest, secret_source::Source as SecretFrom,
    },
};
use std::path::{Path, PathBuf};

const CLEAR_TEXT: &str = "A saved ledger has the passwords that are typed into workload and alerting files in clear \
                          text. Protect it like a password file.";

#[derive(Clone, Debug, Args, PartialEq, Eq)]
pub struct SnapshotArgs {
    #[command(subcommand)]
    pub command: Option<SnapshotCommand>,
}

#[derive(Clone, Debug, Subcommand, PartialEq, Eq)]
pub enum SnapshotCommand {
    /// Write the whole ledger to a file
    #[command(after_help = CLEAR_TEXT)]
    Save {
        /// The file; - writes to standard output
        file: PathBuf,
        /// Replace the file even if it is no saved ledger
        #[arg(long)]
        force: bool,
        /// Save what the answering agent has, which may be old; this needs no leader
        #[arg(long)]
        local: bool,
    },
    /// Say what a saved ledger holds
    Show(SourceArgs),
    /// Restore a saved ledger into a new cluster, and start its workloads
    #[command(after_help = "The old cluster must be off: otherwise its singletons would run twice.")]
    Restore(RestoreArgs),
    /// Have the leader back the ledger up regularly
    Schedule(ScheduleArgs),
    /// The regular backups of the ledger, the newest first
    List(StoreArgs),
}

/// A store with backups of a ledger. The agent reads it, because its environment has the credentials.
#[derive(Clone, Debug, Default, Args, PartialEq, Eq)]
pub struct StoreArgs {
    /// The store of regular backups, as the old cluster's `schedule --to` had it
    #[arg(long, value_name = "STORE")]
    pub from: Option<String>,
    /// The name of the cluster that wrote them (default: that of the agent's cluster)
    #[arg(long, value_name = "NAME", requires = "from")]
    pub cluster: Option<String>,
    /// A file on the agent's host with the password of the store
    #[arg(long, value_name = "FILE", requires = "from")]
    pub password_file: Option<PathBuf>,
}

#[derive(Clone, Debug, Args, PartialEq, Eq)]
pub struct SourceArgs {
    /// A file that `save` has written; - reads standard input
    #[arg(value_name = "FILE", required_unless_present = "from", conflicts_with = "from")]
    pub file: Option<PathBuf>,
    #[command(flatten)]
    pub store: StoreArgs,
    /// The id of a backup, from `list`; the newest one if it's left out
    #[arg(long, value_name = "ID", requires = "from")]
    pub id: Option<String>,
}

#[derive(Clone, Debug, Args, PartialEq, Eq)]
pub struct RestoreArgs {
    /// A file that `save` has written; - reads standard input
    #[arg(value_name = "FILE", required_unless_present_any = ["from", "cancel"], conflicts_with = "from")]
    pub file: Option<PathBuf>,
    #[command(flatten)]
    pub store: StoreArgs,
    /// The id of a backup, from `list`; the newest one if it's left out
    #[arg(long, value_name = "ID", requires = "from")]
    pub id: Option<String>,
    /// The file from `holdfast secret export-key`; without it, workloads wait for the values of their secrets
    #[arg(long, value_name = "FILE")]
    pub secret_key: Option<PathBuf>,
    /// Only check whether it can be restored
    #[arg(long)]
    pub dry_run: bool,
    /// Don't ask for confirmation
    #[arg(long, short)]
    pub yes: bool,
    /// Give up a restore that was interrupted
    #[arg(long, conflicts_with_all = ["file", "from", "dry_run", "yes"])]
    pub cancel: bool,
}

#[derive(Clone, Debug, Args, PartialEq, Eq)]
pub struct ScheduleArgs {
    /// A directory that all voters can reach, or a store such as s3://BUCKET/PREFIX
    #[arg(long, value_name = "STORE", required_unless_present = "off")]
    pub to: Option<String>,
    /// The time between two backups (default: as before, or 1h)
    #[arg(long, value_name = "TIME")]
    pub every: Option<String>,
    /// How many of the newest backups stay, beside 7 daily, 5 weekly and 6 monthly ones (default: as before, or 48)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub keep: Option<u32>,
    /// A file on each voter with the password of the store (default: as before, or the secret backup-password)
    #[arg(long, value_name = "FILE")]
    pub password_file: Option<String>,
    /// Let anyone who can read the store read the backups
    #[arg(long, conflicts_with = "password_file")]
    pub no_password: bool,
    /// Write no more backups
    #[arg(long, conflicts_with_all = ["to", "password_file", "no_password"])]
    pub off: bool,
}

pub async fn run(session: &Session, args: SnapshotArgs) -> Result<(), CliError> {
    match args.command {
        None => {
            let answer = session.connect().await?.take_snapshot(TakeSnapshotRequest {}).await?;
            session.answer(&answer, |a| format!("Snapshot taken up to entry {}.\n", a.snapshot_index))
        }
        Some(SnapshotCommand::Save { file, force, local }) => save(session, &file, force, local).await,
        Some(SnapshotCommand::Show(SourceArgs { file, store, id })) => {
            let (saved, name) = read(session, file, store, id).await?;
            session.report(&Summary::of(&saved, &name)?, |summary| {
                let written_by = or_dash(&summary.version);
                let (origin, content) = (summary.origin(session.view), summary.content());
                format!("The ledger of {origin} by holdfast {written_by}: {content}.\n")
            })
        }
        Some(SnapshotCommand::Restore(args)) => restore(session, args).await,
        Some(SnapshotCommand::Schedule(args)) => schedule(session, args).await,
        Some(SnapshotCommand::List(args)) => list(session, args).await,
    }
}

async fn save(session: &Session, path: &Path, force: bool, local: bool) -> Result<(), CliError> {
    let to_stdout = path == Path::new(STANDARD);
    if !to_stdout {
        ledger_file::check_replaceable(path, force)?;
    }
    let saved = session.connect().await?.save_ledger(local).await?;
    let summary = Summary::of(&saved, "the agent's answer")?;
    if to_stdout {
        return print_bytes(&saved);
    }
    ledger_file::write(path, &saved)?;
    session.report(&summary, |summary| {
        let (file, bytes) = (path.display(), size(saved.len() as u64));
        let (cluster, content) = (or_dash(&summary.cluster), summary.content());
        format!("Saved the ledger of cluster {cluster} to {file}, {bytes}: {content}.\n")
    })
}

async fn restore(session: &Session, args: RestoreArgs) -> Result<(), CliError> {
    if args.cancel {
        let request = CancelLedgerRestoreRequest { request_id: request_ids::next() };
        session.connect().await?.cancel_ledger_restore(request).await?;
        return session.done("The restore is given up. The cluster is empty again.");
    }
    let (saved, name) = read(session, args.file, args.store, args.id).await?;
    let summary = Summary::of(&saved, &name)?;
    let client = session.connect().await?;
    let secret_keys = args.secret_key.as_deref().map(input_files::read).transpose()?;
    if let Some(text) = &secret_keys {
        keys::check(&client, text.clone()).await?;
    }
    // A restore that is refused needs no confirmation.
    let planned = client.restore_ledger(&saved, true).await?;
    if args.dry_run {
        return session.answer(&planned, |planned| {
            let content = summary.content();
            format!("{} It holds {content}. Nothing was changed.\n", intent(planned, &summary, session.view))
        });
    }
    if !args.yes {
        let old = or_dash(&planned.saved_cluster);
        let question = format!(
            "{}\nIf the old cluster {old} still runs, its singletons run twice, and write to the same data. Confirm \
             that its hosts or agents are off.",
            intent(&planned, &summary, session.view)
        );
        let danger = "a restore starts workloads that may still run in the old cluster";
        if !confirm::type_name(&question, &planned.cluster, danger).await? {
            return Err(CliError::Declined("nothing was restored".into()));
        }
    }
    let restored = client.restore_ledger(&saved, false).await?;
    session.answer(&restored, |restored| {
        let workloads = count(restored.workloads, "workload");
        let access = if restored.roles_enforced {
            " Certificates of other authorities have only the roles that are granted to them: see holdfast access show."
        } else {
            ""
        };
        format!(
            "The ledger of cluster {} is restored into cluster {}, with {workloads}. Those that weren't stopped start \
             now: see holdfast status.{access}\n",
            or_dash(&restored.saved_cluster),
            or_dash(&restored.cluster)
        )
    })?;
    match secret_keys {
        Some(text) => keys::import(&client, text).await?,
        None => keys::warn_of_unreadable(&client).await,
    }
    Ok(())
}

/// What a restore will do, in a sentence.
fn intent(planned: &RestoreLedgerResponse, summary: &Summary, view: RenderContext) -> String {
    format!(
        "The ledger of {} will be restored into cluster {}: {}, which start at once unless they were stopped.",
        summary.origin(view),
        or_dash(&planned.cluster),
        count(planned.workloads, "workload")
    )
}

/// The saved ledger, and how messages call it.
async fn read(
    session: &Session,
    file: Option<PathBuf>,
    store: StoreArgs,
    id: Option<String>,
) -> Result<(Vec<u8>, String), CliError> {
    let Some(store) = store_of(session, store).await? else {
        let file = file.unwrap_or_else(|| STANDARD.into());
        let name =
            if file == Path::new(STANDARD) { "standard input".into() } else { file.display().to_string() };
        return Ok((blocking(move || ledger_file::read(&file)).await?, name));
    };
    let name = id.clone().map_or("the newest backup".to_owned(), |id| format!("backup {}", or_dash(&id)));
    let by_agent = match session.connect().await {
        Ok(client) => client.read_stored_ledger(store.message(), id.clone()).await.map_err(CliError::from),
        Err(error) => Err(error),
    };
    Ok((or_here(by_agent, move || store.read(id.as_deref())).await?, name))
}

/// The agent's answer about a store. If it can't read the store, this command tries to, with its own environment.
async fn or_here<T: Send + 'static>(
    by_agent: Result<T, CliError>,
    read: impl FnOnce() -> Result<T, CliError> + Send + 'static,
) -> Result<T, CliError> {
    let Err(refused) = by_agent else { return by_agent };
    let was_tried = matches!(refused, CliError::Client(ClientError::Refused { .. }));
    blocking(read).await.map_err(|why| if was_tried { refused } else { why })
}

/// The store that the arguments name, if any.
async fn store_of(session: &Session, args: StoreArgs) -> Result<Option<Store>, CliError> {
    let Some(to) = args.from else { return Ok(None) };
    let cluster = match args.cluster {
        Some(name) => name,
        None => session.connect().await?.get_status(GetStatusRequest {}).await?.cluster,
    };
    let password = args.password_file.map(|file| {
        let file = std::path::absolute(&file).unwrap_or(file);
        Secret::File(file.to_string_lossy().into_owned())
    });
    Ok(Some(Store { to, cluster, password }))
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, CliError> + Send + 'static,
) -> Result<T, CliError> {
    let done = tokio::task::spawn_blocking(work).await;
    done.context("the ledger can't be read")?
}

async fn schedule(session: &Session, args: ScheduleArgs) -> Result<(), CliError> {
    let every = args.every.as_deref().map(milliseconds).transpose();
    let every_ms = match every.map_err(|error| CliError::Usage(format!("--every: {error}")))? {
        Some(0) => return Err(CliError::Usage("--every: write at least 10s".to_owned())),
        given => given.unwrap_or_default(),
    };
    let (keep, no_password) = (args.keep.unwrap_or_default(), args.no_password);
    let password = args.password_file.map(|file| SecretSource { source: Some(SecretFrom::File(file)) });
    let spec = |to: String| BackupSpec { every_ms, keep, to, password, no_password, ..BackupSpec::default() };
    if let Some(to) = args.to.as_ref().filter(|to| !is_store(to)) {
        let what =
            format!("--to {to}: write an absolute path that all voters can reach, or s3://BUCKET/PREFIX");
        return Err(CliError::Usage(what));
    }
    let backup = args.to.filter(|_| !args.off).map(spec);
    let sentence = match &backup {
        Some(backup) => format!(
            "The leader backs the ledger up to {}. holdfast raft snapshot list shows the schedule and the backups.",
            or_dash(&backup.to)
        ),
        None => "The ledger isn't backed up any more. The backups in the store stay.".to_owned(),
    };
    let request = SetLedgerBackupRequest { request_id: request_ids::next(), backup };
    let answer = session.connect().await?.set_ledger_backup(request).await?;
    session.acted(answer.action(), &sentence)
}

async fn list(session: &Session, args: StoreArgs) -> Result<(), CliError> {
    let answer = match store_of(session, args).await? {
        None => session.connect().await?.list_ledger_backups(ListLedgerBackupsRequest {}).await?,
        Some(store) => {
            let to = store.to.clone();
            let by_agent = match session.connect().await {
                Ok(client) => client.list_stored_ledgers(store.message()).await.map_err(CliError::from),
                Err(error) => Err(error),
            };
            let by_agent = by_agent.map(|answer| answer.backups);
            let here = move || Ok(store.list_any()?.iter().map(backup).collect());
            let backups = or_here(by_agent, here).await?;
            ListLedgerBackupsResponse { to, backups, ..ListLedgerBackupsResponse::default() }
        }
    };
    session.answer(&answer, |answer| backups(answer, session.view))
}

fn backup(found: &Snapshot) -> Backup {
    Backup {
        id: found.short_id().to_owned(),
        workload: String::new(),
        taken_at: Some(timestamp(found.time.0)),
        size_bytes: found.size.unwrap_or(0),
        verified: found.verified,
        index: 0,
        node: found.node.clone(),
        former_ids: Vec::new(),
    }
}

fn backups(answer: &ListLedgerBackupsResponse, view: RenderContext) -> String {
    if answer.to.is_empty() {
        return "The ledger isn't backed up; holdfast raft snapshot schedule changes that.\n".into();
    }
    let mut out = String::new();
    if answer.every_ms > 0 {
        let (to, every) = (or_dash(&answer.to), span(answer.every_ms));
        out.push_str(&format!(
            "To {to} every {every}; the last {} stay, and some older ones.\n",
            answer.keep
        ));
    }
    if let Some(why) = &answer.error {
        let text = format!("The last attempt failed: {}", or_dash(why));
        out.push_str(&format!("{}\n", Tone::Bad.paint(&text, view.color)));
    }
    if answer.backups.is_empty() {
        out.push_str("There are no backups yet.\n");
        return out;
    }
    out.push_str(&backup_rows(&answer.backups, view));
    out
}
