//! The commands `holdfast workload …`.

use super::{
    error::CliError,
    session::{Session, pages},
    text::or_dash,
    workload_changes, workload_files,
    workload_logs::{self, LogsArgs},
    workload_move::{self, MigrateArgs},
    workload_state,
    workload_stop::{self, StopArgs},
    workload_text::{history, show, table, workload_row},
    workload_wait,
};
use crate::client::CliClient;
use clap::Subcommand;
use holdfast_proto::v1::{
    ApplyWorkloadsRequest, ApplyWorkloadsResponse, DeleteWorkloadRequest, GetWorkloadRequest,
    ListWorkloadsRequest, PlanAction, PlannedChange, RestartWorkloadRequest, RollbackWorkloadRequest,
    StartWorkloadRequest, Workload, WorkloadKind,
};
use std::{collections::BTreeSet, path::PathBuf};

#[derive(Clone, Debug, Subcommand, PartialEq, Eq)]
pub enum WorkloadCommand {
    /// Create or update the workloads in the files
    Apply {
        #[arg(required = true, value_name = "FILE")]
        files: Vec<PathBuf>,
        /// Only show what would change; fail if no node has the user, program or directory of a workload
        #[arg(long)]
        dry_run: bool,
        /// Apply only if this is the workload's current version; 0: only if the workload is new
        #[arg(long, value_name = "VERSION")]
        if_version: Option<u64>,
        /// Wait until all instances are healthy and `once` jobs have completed; fail if one fails or a change is taken back
        #[arg(long, conflicts_with = "dry_run")]
        wait: bool,
    },
    /// All workloads and where they run
    List,
    /// Everything about one workload
    Show { workload: String },
    /// Print the output of an instance
    Logs(LogsArgs),
    /// Stop all instances, wait until they have ended, and keep the workload
    Stop(StopArgs),
    /// Start a stopped workload, and retry at once what failed or was given up
    Start {
        workload: String,
        /// Start from the newest snapshot now, without what was written after it, although its host may return
        #[arg(long)]
        accept_loss: bool,
        /// Wait until it is healthy, or until a `once` job has ended; then the exit code is the job's
        #[arg(long)]
        wait: bool,
    },
    /// Replace the instances one at a time, which also spreads them over the nodes again
    Restart { workload: String },
    /// Move the instances to other nodes, one at a time
    Migrate(MigrateArgs),
    /// The versions that were applied
    History { workload: String },
    /// Go back to an earlier version
    Rollback {
        workload: String,
        /// The version to go back to; the last one that differs from the current one if it isn't given
        #[arg(long, value_name = "VERSION")]
        to: Option<u64>,
    },
    /// Stop all instances and delete the workload
    Delete { workload: String },
}

pub async fn run(session: &Session, command: WorkloadCommand) -> Result<u8, CliError> {
    // The files are read before connecting, so that mistakes in them are reported without an agent.
    if let WorkloadCommand::Apply { files, dry_run, if_version, wait } = command {
        return apply(session, &files, dry_run, if_version, wait).await;
    }
    let client = session.connect().await?;
    match command {
        WorkloadCommand::List => list(session, &client).await?,
        WorkloadCommand::Show { workload } => {
            let answer = client.get_workload(GetWorkloadRequest { name: workload }).await?;
            session.answer(&answer.workload.unwrap_or_default(), |w| show(w, session.view))?;
        }
        WorkloadCommand::Logs(args) => workload_logs::print(session, &client, args).await?,
        WorkloadCommand::Stop(args) => return workload_stop::stop(session, &client, args).await,
        WorkloadCommand::Start { workload, accept_loss, wait } => {
            let answer = client.start_workload(StartWorkloadRequest { name: workload, accept_loss }).await?;
            let nodes = workload_state::nodes(&client).await;
            let workload = answer.workload.unwrap_or_default();
            session.answer(&workload, |w| workload_state::started(w, &nodes))?;
            if wait {
                for sentence in workload_wait::wait_for_start(&client, &workload).await? {
                    eprintln!("{sentence}");
                }
            }
        }
        WorkloadCommand::Restart { workload } => {
            let answer = client.restart_workload(RestartWorkloadRequest { name: workload }).await?;
            let nodes = workload_state::nodes(&client).await;
            let text = |w: &Workload| {
                if let Some(text) = workload_state::not_restarted(w) {
                    return text;
                }
                let missing = workload_state::missing(w, &nodes).map_or_else(String::new, |text| text + "\n");
                let place = match w.kind() {
                    WorkloadKind::Daemon => "each stays on its node",
                    _ => "each may move to another node",
                };
                format!("{} is restarting, one instance at a time; {place}.\n{missing}", or_dash(&w.name))
            };
            answer.workload.iter().for_each(workload_stop::warn_of_lost_nodes);
            session.answer(&answer.workload.unwrap_or_default(), text)?;
        }
        WorkloadCommand::Migrate(args) => return workload_move::migrate(session, &client, args).await,
        WorkloadCommand::History { workload } => {
            let answer = client.get_workload(GetWorkloadRequest { name: workload }).await?;
            let versions = answer.workload.unwrap_or_default().versions;
            session.answer_list("versions", &versions, |versions| history(versions, session.view))?;
        }
        WorkloadCommand::Rollback { workload, to } => {
            let request = RollbackWorkloadRequest { name: workload, version: to };
            let answer = client.rollback_workload(request).await?;
            let text = |w: &Workload| {
                let note = w.versions.last().and_then(|version| version.note.clone()).unwrap_or_default();
                format!("{} goes {}, as version {}.\n", or_dash(&w.name), or_dash(&note), w.version)
            };
            answer.workload.iter().for_each(workload_stop::warn_of_lost_nodes);
            session.answer(&answer.workload.unwrap_or_default(), text)?;
        }
        WorkloadCommand::Delete { workload } => {
            let known = client.get_workload(GetWorkloadRequest { name: workload.clone() }).await;
            client.delete_workload(DeleteWorkloadRequest { name: workload.clone() }).await?;
            let known = known.ok().and_then(|known| known.workload).unwrap_or_default();
            workload_stop::warn_of_lost_nodes(&known);
            let instances = known.instances;
            if instances.iter().any(|instance| !instance.left.is_empty()) {
                eprintln!(
                    "holdfast: data that {} left behind is kept, and is listed again if it is applied again",
                    or_dash(&workload)
                );
            }
            session.done(&format!("{} is deleted; its instances stop.", or_dash(&workload)))?;
        }
        WorkloadCommand::Apply { .. } => {
            unreachable!("handled above, or rejected by the parser")
        }
    }
    Ok(0)
}

async fn apply(
    session: &Session,
    files: &[PathBuf],
    dry_run: bool,
    if_version: Option<u64>,
    wait: bool,
) -> Result<u8, CliError> {
    let specs = workload_files::read_all(files)?;
    if if_version.is_some() && specs.len() != 1 {
        let what = format!("--if-version is for one workload, but the files have {}", specs.len());
        return Err(CliError::Usage(what));
    }
    let request = ApplyWorkloadsRequest {
        specs: specs.clone(),
        if_version,
        dry_run,
        request_id: super::request_ids::next(),
    };
    let client = session.connect().await?;
    let mut answer = client.apply_workloads(request).await?;
    if dry_run {
        for change in answer.changes.iter_mut().filter(|change| change.action() == PlanAction::Update) {
            let request = GetWorkloadRequest { name: change.workload.clone() };
            let known = client.get_workload(request).await?.workload.and_then(|workload| workload.spec);
            let wanted = specs.iter().find(|spec| spec.name == change.workload);
            if let Some((known, wanted)) = known.zip(wanted) {
                change.notes.splice(0..0, workload_changes::differences(&known, wanted));
            }
        }
    }
    session.answer(&answer, |answer| plan(answer, dry_run))?;
    if !dry_run {
        workload_files::warn_of_dropped_settings(&client, &specs).await;
    }
    let updated = answer.changes.iter().filter(|change| change.action() == PlanAction::Update);
    let updated: BTreeSet<&String> = updated.map(|change| &change.workload).collect();
    if !updated.is_empty() {
        // The change was made, so an error isn't worth failing for.
        let known = all(&client).await.unwrap_or_default();
        known
            .iter()
            .filter(|known| updated.contains(&known.name))
            .for_each(workload_stop::warn_of_lost_nodes);
    }
    let failing = answer.changes.iter().filter(|change| change.cannot_start);
    let failing: Vec<String> = failing.map(|change| or_dash(&change.workload)).collect();
    if !failing.is_empty() {
        let names = failing.join(", ");
        let what =
            format!("{names} would start on no node that was asked; correct the file, or prepare the hosts");
        return Err(CliError::Failed(what));
    }

    if wait {
        for sentence in workload_wait::wait(&client, &answer.changes).await? {
            eprintln!("{sentence}");
        }
    }
    Ok(0)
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
    out
}

pub async fn all(client: &CliClient) -> Result<Vec<Workload>, CliError> {
    pages(|page_token| async move {
        let answer = client.list_workloads(ListWorkloadsRequest { page_size: 0, page_token }).await?;
        Ok((answer.workloads, answer.next_page_token))
    })
    .await
}

async fn list(session: &Session, client: &CliClient) -> Result<(), CliError> {
    let workloads = all(client).await?;
    session.answer_list("workloads", &workloads, |workloads| {
        if workloads.is_empty() {
            return "No workload yet; add some with holdfast workload apply FILE.\n".into();
        }
        let mut table = table();
        for workload in workloads {
            workload_row(&mut table, workload, session.view);
        }
        table.render(0, session.view.color)
    })
}
