//! `holdfast workload apply`: makes the cluster's workloads those of the files.

use super::{
    all, changes,
    compose::{self, ComposeArgs},
    files, order,
    prune::Prune,
    stop, transfers, wait,
};
use crate::{
    client::{CliClient, request_ids},
    error::{CliError, failure},
    session::{Session, print},
    text::{clean, or_dash},
};
use clap::Args;
use holdfast_proto::v1::{
    ApplyWorkloadsRequest, ApplyWorkloadsResponse, GetWorkloadRequest, PlanAction, PlannedChange,
    WorkloadSpec,
};
use std::{collections::BTreeSet, path::PathBuf};

#[derive(Clone, Debug, Args, PartialEq, Eq)]
pub struct ApplyArgs {
    /// Workload files, directories with *.toml files, the *.yaml files of one Compose project, or - for standard input
    #[arg(required = true, value_name = "FILE")]
    pub files: Vec<PathBuf>,
    /// Only show what would change; fail if no node can run a workload
    #[arg(long)]
    pub dry_run: bool,
    /// Apply only if this is the workload's current version; 0: only if the workload is new
    #[arg(long, value_name = "VERSION")]
    pub if_version: Option<u64>,
    /// Wait until all instances are healthy and `once` jobs have completed; fail on a timeout, a failed job or a rollback
    #[arg(long, conflicts_with = "dry_run")]
    pub wait: bool,
    #[command(flatten)]
    pub pruning: PruneArgs,
    #[command(flatten)]
    pub compose: Box<ComposeArgs>,
}

#[derive(Clone, Copy, Debug, Args, PartialEq, Eq)]
pub struct PruneArgs {
    /// Then delete all workloads of the cluster that these files don't have; shows them and asks first
    #[arg(long)]
    pub prune: bool,
    /// Don't ask for confirmation of --prune
    #[arg(long, short)]
    pub yes: bool,
}

pub async fn apply(session: &Session, args: ApplyArgs) -> Result<u8, CliError> {
    let ApplyArgs { files, dry_run, if_version, wait, pruning, compose } = args;
    // The files are read before connecting, so that mistakes in them are reported without an agent.
    let (compose_files, files): (Vec<PathBuf>, Vec<PathBuf>) =
        files.into_iter().partition(|file| compose::is_compose_file(file));
    compose.check(&compose_files)?;
    let mut specs = files::read_all(&files)?;
    let count = specs.len() + usize::from(!compose_files.is_empty());
    if if_version.is_some() && count != 1 {
        let what = format!("--if-version is for one workload, but the files have {count}");
        return Err(CliError::Usage(what));
    }
    files::warn_of_commands(&specs);
    let client = session.connect().await?;
    let projects = compose::complete(&client, &compose_files, &compose, dry_run, &mut specs).await?;
    let prune = if pruning.prune { Prune::new(all(&client).await?, &specs) } else { Prune::default() };
    if !prune.is_empty() {
        if let Some(skipped) = files::skipped(&files) {
            return Err(CliError::Usage(format!(
                "nothing was applied or deleted, as --prune would delete the workloads in {}; name that directory too, or \
                 move it away",
                skipped.display()
            )));
        }
        eprint!("{}", prune.warning(files.iter().any(|path| path.is_dir())));
        if !pruning.yes && !dry_run {
            prune.confirm().await?;
        }
    }
    let request = ApplyWorkloadsRequest {
        specs: specs.clone(),
        if_version,
        dry_run,
        request_id: request_ids::next(),
        replace_data: compose.replace_data,
        projects_with_unproven_imports: projects.with_unproven_imports(),
    };
    projects.store(&client).await?;
    let mut answer = client.apply_workloads(request).await?;
    projects.add_notes(&mut answer.changes);
    if dry_run {
        add_differences(&client, &specs, &mut answer.changes).await?;
        answer.changes.extend(prune.changes());
    }
    // The one JSON object must list the deletions, so it waits for them.
    let is_json_late = session.json() && !dry_run && !prune.is_empty();
    if !is_json_late {
        session.answer(&answer, |answer| plan(answer, dry_run))?;
    }
    if !dry_run {
        files::warn_of_dropped_settings(&client, &specs).await;
        projects.delete_unused_secrets(&client).await;
    }
    warn_of_lost_nodes(&client, &answer.changes).await;
    if dry_run {
        return check_start(&answer.changes).map(|()| 0);
    }

    let mut deleted = Vec::new();
    // The time limit of a workload must not run while it waits for an earlier one.
    let ranks = order::ranks(&specs);
    let mut in_order = answer.changes.clone();
    in_order.sort_by_key(|change| ranks.get(&change.workload).copied());
    let waited = if wait { wait::wait(&client, &in_order).await } else { Ok(()) };
    if waited.is_err() && !prune.is_empty() {
        eprintln!("holdfast: --prune has deleted nothing, because --wait has failed");
    }
    let outcome = match waited {
        Ok(()) => prune.delete(&client, &mut deleted).await,
        failed => failed,
    };
    if is_json_late {
        answer.changes.append(&mut deleted);
        session.answer(&answer, |_| String::new())?;
    }
    for change in &deleted {
        print(&planned(change, false))?;
    }
    outcome.map(|()| 0)
}

/// Adds the settings that an update changes to its notes.
async fn add_differences(
    client: &CliClient,
    specs: &[WorkloadSpec],
    changes: &mut [PlannedChange],
) -> Result<(), CliError> {
    for change in changes.iter_mut().filter(|change| change.action() == PlanAction::Update) {
        let request = GetWorkloadRequest { name: change.workload.clone() };
        let known = client.get_workload(request).await?.workload.and_then(|workload| workload.spec);
        let wanted = specs.iter().find(|spec| spec.name == change.workload);
        if let Some((known, wanted)) = known.zip(wanted) {
            change.notes.splice(0..0, changes::differences(&known, wanted));
        }
    }
    Ok(())
}

async fn warn_of_lost_nodes(client: &CliClient, changes: &[PlannedChange]) {
    let updated = changes.iter().filter(|change| change.action() == PlanAction::Update);
    let updated: BTreeSet<&String> = updated.map(|change| &change.workload).collect();
    if !updated.is_empty() {
        // The change was made, so an error isn't worth failing for.
        let known = all(client).await.unwrap_or_default();
        known.iter().filter(|known| updated.contains(&known.name)).for_each(stop::warn_of_lost_nodes);
    }
}

/// Fails if a dry run has found a workload that no node could start.
fn check_start(changes: &[PlannedChange]) -> Result<(), CliError> {
    let failing = changes.iter().filter(|change| change.cannot_start);
    let failing: Vec<String> = failing.map(|change| or_dash(&change.workload)).collect();
    if failing.is_empty() {
        return Ok(());
    }
    let names = failing.join(", ");
    Err(failure!(
        CannotStart,
        "{names} would start on no node that was asked; correct the file, or prepare the hosts"
    ))
}

fn plan(answer: &ApplyWorkloadsResponse, dry_run: bool) -> String {
    let mut out: String = answer.changes.iter().map(|change| planned(change, dry_run)).collect();
    if dry_run {
        out.push_str("Nothing was changed: this is a dry run.\n");
    }
    out
}

fn planned(change: &PlannedChange, dry_run: bool) -> String {
    let name = or_dash(&change.workload);
    let done = match (change.action(), dry_run) {
        (PlanAction::Create, true) => format!("{name} would be created"),
        (PlanAction::Create, false) => format!("{name} created, version {}", change.version),
        (PlanAction::Update, true) => format!("{name} would be updated, now version {}", change.version),
        (PlanAction::Update, false) => format!("{name} updated, version {}", change.version),
        (PlanAction::Unchanged, _) => format!("{name} unchanged, version {}", change.version),
        (PlanAction::Delete, true) => format!("{name} would be deleted"),
        (PlanAction::Delete, false) => format!("{name} deleted; its instances stop"),
        (PlanAction::Unspecified, _) => {
            format!("{name}: the agent's answer has an unknown action; update this command")
        }
    };
    let places: Vec<String> = change
        .nodes
        .iter()
        .enumerate()
        .filter(|(_, node)| !node.is_empty())
        .map(|(index, node)| format!("{index} on {}", or_dash(node)))
        .collect();
    let mut out = match places.is_empty() {
        true => format!("{done}\n"),
        false => {
            format!("{done}; {}: {}\n", if dry_run { "would be placed" } else { "placed" }, places.join(", "))
        }
    };
    for note in &change.notes {
        out.push_str(&format!("  {}\n", or_dash(note)));
    }
    for estimate in &change.stop_estimates {
        out.push_str(&format!("  {}\n", transfers::describe_stop(estimate)));
    }
    for line in &change.diff {
        out.push_str(&format!("  {}\n", clean(&line.replace('\t', "    "))));
    }
    out
}
