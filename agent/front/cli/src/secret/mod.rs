//! The commands `holdfast secret …`.

pub mod keys;
mod value;

use crate::{
    action::IfExists,
    client::CliClient,
    error::{CliError, Reason, failure},
    session::{Session, print_bytes},
    table::Table,
    text::{RenderContext, ago, clean, or_dash},
    workload::refresh,
};
use clap::{Args, Subcommand};
use cluster_core::{ledger::is_secret_name, text::catalogue::secrets};
use holdfast_proto::v1::{
    ClusterSecret, DeleteSecretRequest, GetSecretRequest, ListSecretsRequest, PlanAction, RepositoryName,
    SetSecretRequest, SetSecretResponse,
};
use std::{io::IsTerminal as _, path::PathBuf};

#[derive(Clone, Debug, Subcommand, PartialEq, Eq)]
pub enum SecretCommand {
    /// Store a value from standard input or from a prompt
    Set(SetArgs),
    /// All secrets, who uses them, and which instances have an old value
    List,
    /// Print a value; needs the role admin, and is audited
    Get { name: String },
    /// Delete a secret that nothing uses
    Delete {
        name: String,
        /// Delete it although it has been the password of backups
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        if_exists: IfExists,
    },
    /// Save the keys, without which a restored ledger has no values
    ExportKey {
        /// A new file; - writes to standard output
        file: PathBuf,
    },
    /// Give a restored cluster the keys of the old one
    ImportKey {
        /// A file that export-key has written; - reads standard input
        file: PathBuf,
    },
}

#[derive(Clone, Debug, Args, PartialEq, Eq)]
pub struct SetArgs {
    name: String,
    /// Catches a value, which the parser's own error would print.
    #[arg(hide = true)]
    value: Option<String>,
    /// Store 32 random letters and digits
    #[arg(long)]
    generate: bool,
    /// Reload or restart the instances that have an old value, one at a time, and wait for them
    #[arg(long)]
    restart: bool,
    /// Keep the value if the secret exists
    #[arg(long)]
    if_missing: bool,
    /// If it is the password of snapshots, change it together with their repositories
    #[arg(long)]
    force: bool,
}

pub async fn run(session: &Session, command: SecretCommand) -> Result<u8, CliError> {
    match command {
        SecretCommand::Set(args) => set(session, args).await?,
        SecretCommand::List => {
            let secrets = all(&session.connect().await?).await?;
            session.answer_list("secrets", &secrets, |secrets| table(secrets, session.view))?;
        }
        SecretCommand::Get { name } => get(session, name).await?,
        SecretCommand::Delete { name, force, if_exists } => {
            let deleted = session
                .connect()
                .await?
                .delete_secret(DeleteSecretRequest { name: name.clone(), force })
                .await;
            match deleted.map_err(CliError::from) {
                Err(error) if if_exists.excuses(&error) => session.absent("secret", &name)?,
                Err(error) => return Err(error),
                Ok(_) => {
                    session.acted(PlanAction::Delete, &format!("Secret {} is deleted.", or_dash(&name)))?
                }
            }
        }
        SecretCommand::ExportKey { file } => keys::export(session, &file).await?,
        SecretCommand::ImportKey { file } => {
            let text = crate::input_files::read(&file)?;
            keys::import(&session.connect().await?, text).await?;
            session.done("The keys are imported.")?;
        }
    }
    Ok(0)
}

pub async fn all(client: &CliClient) -> Result<Vec<ClusterSecret>, CliError> {
    Ok(client.list_secrets(ListSecretsRequest {}).await?.secrets)
}

/// A sentence about the values that a departing host takes along. Empty if there are none, or they can't be listed.
pub async fn known_to_host(client: &CliClient) -> String {
    let names: Vec<String> =
        all(client).await.unwrap_or_default().iter().map(|secret| or_dash(&secret.name)).collect();
    if names.is_empty() {
        return String::new();
    }
    format!(
        "\nThe host knew these secrets: {}. Change them if anyone else could read its disks. New values get a new key.",
        names.join(", ")
    )
}

async fn set(session: &Session, args: SetArgs) -> Result<(), CliError> {
    let SetArgs { name, value, generate, restart, if_missing, force } = args;
    if value.is_some() || name.contains('=') {
        return Err(CliError::Usage("other users can see arguments, so the value comes from standard input or a prompt: holdfast secret set NAME < FILE".into()));
    }
    if !is_secret_name(&name) {
        return Err(CliError::Usage(secrets::INVALID_NAME.with(&[&or_dash(&name)]).into()));
    }
    let value = if generate { value::generate() } else { value::read(&name)? };
    let client = session.connect().await?;
    let is_backup_password = name == cluster_core::ledger::BACKUP_PASSWORD;
    let answer = client.set_secret(SetSecretRequest { name, value, restart, if_missing, force }).await?;
    session.answer(&answer, |answer| describe(answer, restart))?;
    if answer.insecure {
        eprintln!("Warning: this cluster has no TLS, so anyone who reaches an agent can read the value.");
    }
    if answer.key_needs_export {
        eprintln!(
            "A backup of the ledger can't restore it until you save its key: holdfast secret export-key FILE"
        );
    }
    if is_backup_password && answer.action() != PlanAction::Unchanged {
        eprintln!(
            "Keep a copy of this password outside the cluster: if you lose it, you lose the backups. `holdfast secret get \
             backup-password` prints it."
        );
    }
    change_repositories(&client, &answer.repositories_to_change).await?;
    match answer.secret.filter(|_| restart) {
        Some(secret) => wait_for_users(&client, &secret).await,
        None => Ok(()),
    }
}

/// A repository that can't be changed keeps working with its former password, so the others are still tried.
async fn change_repositories(client: &CliClient, repositories: &[RepositoryName]) -> Result<(), CliError> {
    let mut failures = Vec::new();
    for repository in repositories {
        match crate::backup::change_password(client, repository.workload.clone()).await {
            Ok((_, sentence)) => eprintln!("{sentence}"),
            Err(error) => failures.push(error.to_string()),
        }
    }
    if failures.is_empty() {
        return Ok(());
    }
    let failures = failures.join("; ");
    Err(failure!(
        PartlyDone,
        "{failures}. Backups continue with the former password until `holdfast backup change-password` succeeds"
    ))
}

/// A service that has returned to the last good value is healthy, but the command has failed.
async fn wait_for_users(client: &CliClient, secret: &ClusterSecret) -> Result<(), CliError> {
    for workload in &secret.workloads {
        let waited = refresh::wait(client, workload).await;
        if let Some(refusal) = describe_refusal(&all(client).await?, &secret.name, workload) {
            return Err(CliError::Failed(Reason::NotDone, refusal));
        }
        waited?;
    }
    Ok(())
}

/// A service gets all its new values together, so the cause may be another secret than `name`.
fn describe_refusal(listed: &[ClusterSecret], name: &str, workload: &str) -> Option<String> {
    let reason = or_dash(listed.iter().find(|secret| secret.name == name)?.refused_by.get(workload)?);
    let others: Vec<String> = listed
        .iter()
        .filter(|secret| secret.name != name && secret.refused_by.contains_key(workload))
        .map(|secret| or_dash(&secret.name))
        .collect();
    let refusal =
        format!("{} has refused the new value, and keeps the last good one: {reason}", or_dash(workload));
    if others.is_empty() {
        return Some(refusal);
    }
    Some(format!(
        "{refusal}. The value was tried together with the new value of {}, which may be the cause. All are installed once all are valid.",
        others.join(", ")
    ))
}

fn describe(answer: &SetSecretResponse, restart: bool) -> String {
    let secret = answer.secret.clone().unwrap_or_default();
    let done = match answer.action() {
        PlanAction::Create => "created",
        PlanAction::Unchanged => "unchanged",
        _ => "updated",
    };
    let outdated = or_dash(&secret.outdated_instances.join(", "));
    let users = match (secret.outdated_instances.is_empty(), restart) {
        (true, _) => String::new(),
        (false, true) => format!(" A reload or restart is ordered for {outdated}."),
        (false, false) => {
            format!(
                " These instances keep the old value until they restart, or reload the file that has it: {outdated}."
            )
        }
    };
    format!("Secret {} {done}.{users}\n", or_dash(&secret.name))
}

/// A pipe gets the value byte for byte. A terminal gets no control characters.
async fn get(session: &Session, name: String) -> Result<(), CliError> {
    let answer = session.connect().await?.get_secret(GetSecretRequest { name }).await?;
    if !session.json() && !std::io::stdout().is_terminal() {
        return print_bytes(&answer.value);
    }
    session.answer(&answer, |answer| {
        String::from_utf8_lossy(&answer.value).lines().map(|line| clean(line).into_owned() + "\n").collect()
    })
}

fn table(secrets: &[ClusterSecret], view: RenderContext) -> String {
    if secrets.is_empty() {
        return "No secret yet; add one with holdfast secret set NAME.\n".to_owned();
    }
    let mut table = Table::new(&["NAME", "SET", "USED BY", "OLD VALUE IN", "NOTE"]);
    for secret in secrets {
        let refusing: Vec<&str> = secret.refused_by.keys().map(String::as_str).collect();
        let refused = format!("refused by {}", or_dash(&refusing.join(", ")));
        let note = match (secret.key_holders, secret.known_to_former_host) {
            (0, _) => "no host has its key",
            _ if !refusing.is_empty() => refused.as_str(),
            (_, true) => "a former host knew it",
            (_, false) => "",
        };
        table.row([
            or_dash(&secret.name).into(),
            ago(secret.set_at.as_ref(), view).into(),
            or_dash(&[&secret.workloads[..], &secret.alerting].concat().join(", ")).into(),
            or_dash(&secret.outdated_instances.join(", ")).into(),
            note.to_owned().into(),
        ]);
    }
    table.render(0, view.color)
}
