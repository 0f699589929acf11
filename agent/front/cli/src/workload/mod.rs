//! The commands `holdfast workload …`.

pub(super) mod addresses;
mod apply;
pub(super) mod arrival;
mod changes;
mod compose;
mod confirmation;
pub(super) mod database;
pub(super) mod database_care;
mod exec;
mod files;
mod generate;
mod logs;
mod migrate;
mod order;
mod outdated;
mod partition_text;
pub(super) mod progress;
pub(crate) mod protection;
mod prune;
pub(super) mod refresh;
mod rehearse;
pub(super) mod show;
mod spec_text;
pub(super) mod state;
mod steady;
pub(super) mod stop;
pub(super) mod transfers;
mod volume;
pub(super) mod wait;
mod warnings;

use super::{
    action::IfExists,
    error::CliError,
    session::{Session, pages},
    text::or_dash,
};
use crate::client::CliClient;
use apply::ApplyArgs;
use clap::Subcommand;
use database::{PromoteArgs, RebuildArgs, SwitchArgs};
use holdfast_proto::v1::{
    DeleteWorkloadRequest, GetWorkloadRequest, ListWorkloadsRequest, PlanAction, RollbackWorkloadRequest,
    StartWorkloadRequest, Workload,
};
use logs::LogsArgs;
use migrate::MigrateArgs;
use show::{history, show, table, workload_row};
use stop::StopArgs;

#[derive(Clone, Debug, Subcommand, PartialEq, Eq)]
pub enum WorkloadCommand {
    /// Create or update the workloads in the files
    Apply(ApplyArgs),
    /// Print a workload file for systemd units that run on this host, so that they move together. Changes nothing
    Generate(generate::GenerateArgs),
    /// All workloads and where they run
    List,
    /// Everything about one workload
    Show { workload: String },
    /// Print the output of an instance
    Logs(LogsArgs),
    /// Run a command in a container of a workload, from any host
    Exec(exec::ExecArgs),
    /// Stop all instances, wait until they have ended, and keep the workload
    Stop(StopArgs),
    /// Start a stopped workload, and retry at once what failed or was given up
    Start {
        workload: String,
        /// Start with the newest snapshot or the best copy now, without later writes, although their host may return
        #[arg(long)]
        accept_loss: bool,
        /// Wait until it is healthy, or until a `once` job has ended; then the exit code is the job's
        #[arg(long)]
        wait: bool,
    },
    /// Replace the instances one at a time, which also spreads replicas over the nodes again
    Restart {
        #[arg(required_unless_present = "outdated")]
        workload: Option<String>,
        /// Restart the instances of all services that still run replaced programs or libraries, and wait for each
        #[arg(long, conflicts_with = "workload")]
        outdated: bool,
        /// With --outdated: only list the instances, in the order of their restarts
        #[arg(long, conflicts_with = "workload")]
        dry_run: bool,
        /// Wait until all instances are replaced and healthy
        #[arg(long)]
        wait: bool,
    },
    /// Have the instances install their files and secrets again and reload them, one at a time, and wait for that
    Reload {
        workload: String,
        /// It always waits. Accepted, because the other commands have it.
        #[arg(long, hide = true)]
        wait: bool,
    },
    /// Move the instances to other nodes, one at a time
    Migrate(MigrateArgs),
    /// Start the service on each standby in a sandbox, to find out whether a failover would work. Clients notice nothing
    Rehearse(rehearse::RehearseArgs),
    /// Make a standby of a database its primary, without a loss, and wait until it accepts writes
    Switch(SwitchArgs),
    /// Make a standby of a database or a volume copy the primary's data from scratch
    Rebuild(RebuildArgs),
    /// Let a database or a volume continue with a copy that may lack confirmed writes
    Promote(PromoteArgs),
    /// Replace the password with which the standbys of a database log in
    RotatePassword { workload: String },
    /// Give up the way back from a database's major upgrade, and remove the old data
    FinishUpgrade { workload: String },
    /// Stop a Compose project, copy its data into Docker's volumes on this host, and start it with Docker Compose
    GiveBack(compose::give_back::GiveBackArgs),
    /// The versions that were applied
    History { workload: String },
    /// Go back to an earlier version
    Rollback {
        workload: String,
        /// The version to go back to; the last one that differs from the current one if it isn't given
        #[arg(long, value_name = "VERSION")]
        to: Option<u64>,
        /// Undo the major upgrade of a database, without the writes since then
        #[arg(long, conflicts_with = "to")]
        accept_loss: bool,
        /// Wait until all instances are healthy in that version
        #[arg(long)]
        wait: bool,
    },
    /// Stop all instances and delete the workload
    Delete {
        workload: String,
        #[command(flatten)]
        if_exists: IfExists,
    },
}

pub async fn run(session: &Session, command: WorkloadCommand) -> Result<u8, CliError> {
    let command = match command {
        WorkloadCommand::Apply(args) => return apply::apply(session, args).await,
        WorkloadCommand::Generate(args) => return generate::run(session, args).await,
        needs_agent => needs_agent,
    };
    let client = session.connect().await?;
    match command {
        WorkloadCommand::List => list(session, &client).await?,
        WorkloadCommand::Show { workload } => {
            let answer = client.get_workload(GetWorkloadRequest { name: workload }).await?;
            let workload = answer.workload.unwrap_or_default();
            let transfers =
                if session.json() { Vec::new() } else { transfers::lines(&client, &workload).await };
            let transfers =
                if transfers.is_empty() { String::new() } else { format!("\n{}\n", transfers.join("\n")) };
            session.answer(&workload, |w| show(w, session.view) + &transfers)?;
        }
        WorkloadCommand::Logs(args) => logs::print(session, &client, args).await?,
        WorkloadCommand::Exec(args) => return exec::run(session, &client, args).await,
        WorkloadCommand::GiveBack(args) => compose::give_back::run(session, &client, args).await?,
        WorkloadCommand::Stop(args) => return stop::stop(session, &client, args).await,
        WorkloadCommand::Start { workload, accept_loss, wait } => {
            let answer = client.start_workload(StartWorkloadRequest { name: workload, accept_loss }).await?;
            let (action, mut workload) = (answer.action(), answer.workload.unwrap_or_default());
            if accept_loss && workload.volume.is_some() {
                workload = database::wait(&client, &workload.name, |copies| copies.primary.is_some()).await?;
            }
            let nodes = state::nodes(&client).await;
            session.changed(&workload, action, |w| state::started(w, &nodes))?;
            if wait {
                wait::wait_for_start(&client, &workload).await?;
            }
        }
        WorkloadCommand::Restart { workload: None, dry_run, .. } => {
            outdated::restart(session, &client, dry_run).await?
        }
        WorkloadCommand::Restart { workload: Some(workload), wait, .. } => {
            refresh::restart(session, &client, workload, wait).await?
        }
        WorkloadCommand::Reload { workload, .. } => refresh::reload(session, &client, workload).await?,
        WorkloadCommand::Migrate(args) => return migrate::migrate(session, &client, args).await,
        WorkloadCommand::Rehearse(args) => return rehearse::run(session, &client, args).await,
        WorkloadCommand::Switch(args) => database::switch(session, &client, args).await?,
        WorkloadCommand::Rebuild(args) => database::rebuild(session, &client, args).await?,
        WorkloadCommand::Promote(args) => database::promote(session, &client, args).await?,
        WorkloadCommand::History { workload } => {
            let answer = client.get_workload(GetWorkloadRequest { name: workload }).await?;
            let versions = answer.workload.unwrap_or_default().versions;
            session.answer_list("versions", &versions, |versions| history(versions, session.view))?;
        }
        WorkloadCommand::RotatePassword { workload } => {
            database_care::rotate_password(session, &client, &workload).await?
        }
        WorkloadCommand::FinishUpgrade { workload } => {
            database_care::finish_upgrade(session, &client, &workload).await?
        }
        WorkloadCommand::Rollback { workload, accept_loss: true, .. } => {
            database_care::undo_upgrade(session, &client, &workload).await?
        }
        WorkloadCommand::Rollback { workload, to, wait, .. } => {
            let request = RollbackWorkloadRequest { name: workload, version: to };
            let answer = client.rollback_workload(request).await?;
            let text = |w: &Workload| {
                let note = w.versions.last().and_then(|version| version.note.clone()).unwrap_or_default();
                let stopped = if w.stopped { format!("{}.\n", state::stopped(w)) } else { String::new() };
                format!("{} goes {}, as version {}.\n{stopped}", or_dash(&w.name), or_dash(&note), w.version)
            };
            answer.workload.iter().for_each(stop::warn_of_lost_nodes);
            let workload = answer.workload.unwrap_or_default();
            session.changed(&workload, PlanAction::Update, text)?;
            volume::warn_of_give_back(&workload);
            if workload.spec.as_ref().is_some_and(|spec| spec.compose.is_some()) {
                eprintln!("holdfast: {}", compose::ROLLBACK_KEEPS_DATA);
            }
            if wait {
                wait::wait(&client, &[wait::latest_change(&workload)]).await?;
            }
        }
        WorkloadCommand::Delete { workload, if_exists } => {
            delete(session, &client, &workload, if_exists).await?
        }
        WorkloadCommand::Apply(_) | WorkloadCommand::Generate(_) => {
            unreachable!("handled above, or rejected by the parser")
        }
    }
    Ok(0)
}

async fn delete(
    session: &Session,
    client: &CliClient,
    name: &str,
    if_exists: IfExists,
) -> Result<(), CliError> {
    let known = client.get_workload(GetWorkloadRequest { name: name.to_owned() }).await;
    let deleted = client.delete_workload(DeleteWorkloadRequest { name: name.to_owned() }).await;
    match deleted.map_err(CliError::from) {
        Err(error) if if_exists.excuses(&error) => return session.absent("workload", name),
        deleted => deleted?,
    };
    let known = known.ok().and_then(|known| known.workload).unwrap_or_default();
    stop::warn_of_lost_nodes(&known);
    let name = or_dash(name);
    if known.instances.iter().any(|instance| !instance.left.is_empty()) {
        eprintln!(
            "holdfast: data that {name} left behind is kept, and is listed again if it is applied again"
        );
    }
    if known.instances.iter().any(|instance| instance.awaits_restore) {
        eprintln!(
            "holdfast: warning: the ordered restore of {name} is cancelled, so its data is still that from before"
        );
    }
    // A project doesn't run after a give-back or a failed adoption.
    if known.running > 0 && known.spec.as_ref().is_some_and(|spec| spec.compose.is_some()) {
        eprintln!(
            "holdfast: to return {name} to Compose with its present data, apply it again, and run `holdfast workload \
             give-back`. `docker compose up -d --force-recreate` starts it with the data from before its adoption"
        );
    }
    if known.volume.is_some() {
        eprintln!(
            "holdfast: the data directory of {name} is unmounted. Its data is kept, and is used again if it is applied \
             with data.copies. To free the space, delete volumes/{name}.img in the agent's data directory on each host"
        );
    }
    session.acted(PlanAction::Delete, &format!("{name} is deleted; its instances stop."))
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
