//! The commands `holdfast cluster …`. The leader carries the orders out, and the commands only follow them.

mod profile;

use crate::{
    client::CliClient,
    confirm,
    error::{CliError, failure},
    interruption,
    session::Session,
    text::or_dash,
    workload::{
        self,
        stop::{out_of_reach, unsaved, wait_until_saved},
        wait::wait_for_start,
    },
};
use clap::Subcommand;
use holdfast_proto::v1::{
    GetStatusRequest, GetStatusResponse, Node, NodeState, StartClusterRequest, StopClusterRequest,
    WorkloadKind,
};
use std::time::{Duration, Instant};

const POLL: Duration = Duration::from_millis(250);
/// How long the commands wait for an agent and a leader that answer.
const LEADER_WITHIN: Duration = Duration::from_secs(20);
/// How much longer than its time-out a stop may take. It also covers the unmounting of a volume.
const STOP_GRACE: Duration = Duration::from_secs(60);
/// How long the start waits for hosts that may still be booting.
const HOSTS_RETURN_WITHIN: Duration = Duration::from_secs(20);
/// Agents that have just started take a host for alive until they have tried to reach it.
const ABSENCE_NOTICED_WITHIN: Duration = Duration::from_secs(6);
/// Maximum number of names in a message.
const NAMED: usize = 8;

#[derive(Clone, Debug, Subcommand, PartialEq, Eq)]
pub enum ClusterCommand {
    /// Stop all workloads in order, so that the hosts can be shut down without failovers or alerts
    Stop {
        /// Don't ask for confirmation
        #[arg(long)]
        yes: bool,
    },
    /// Start the workloads that were stopped with the cluster, and wait until the services are healthy
    Start,
    /// Show the timing profile, or change it and wait until it applies; workloads keep running
    Profile {
        /// lan fails over sooner; wan tolerates distant sites and short pauses of machines
        #[arg(value_parser = ["lan", "wan"])]
        profile: Option<String>,
    },
}

pub async fn run(session: &Session, command: ClusterCommand) -> Result<u8, CliError> {
    let client = match command {
        ClusterCommand::Profile { .. } => profile::connect(session).await?,
        ClusterCommand::Stop { .. } | ClusterCommand::Start => session.connect().await?,
    };
    match command {
        ClusterCommand::Stop { yes } => {
            if !yes {
                ask(&client).await?;
            }
            stop(session, &client).await?;
        }
        ClusterCommand::Start => start(session, &client).await?,
        ClusterCommand::Profile { profile: None } => profile::show(session, &client).await?,
        ClusterCommand::Profile { profile: Some(target) } => {
            profile::change(session, &client, &target).await?
        }
    }
    Ok(0)
}

async fn ask(client: &CliClient) -> Result<(), CliError> {
    let cluster = client.get_status(GetStatusRequest {}).await?.cluster;
    let question = "All workloads will stop until `holdfast cluster start`.";
    let is_confirmed = confirm::type_name(question, &cluster, "this stops all workloads").await?;
    if is_confirmed { Ok(()) } else { Err(CliError::Declined("the cluster wasn't stopped".into())) }
}

async fn stop(session: &Session, client: &CliClient) -> Result<(), CliError> {
    let action = client.stop_cluster(StopClusterRequest {}).await?.action();
    interruption::announce("The stop continues; `holdfast cluster start` reverses it.".to_owned());
    wait_until_stopped(client).await?;
    let mut problems = Vec::new();
    for workload in workload::all(client).await? {
        let workload = wait_until_saved(client, workload).await?;
        if let Some(warning) = unsaved(&workload) {
            eprintln!("holdfast: {warning}");
        }
        let lost = out_of_reach(&workload);
        if !lost.is_empty() {
            problems.push(format!("{} may still be running: {}", or_dash(&workload.name), names(&lost)));
        }
    }
    if !problems.is_empty() {
        return Err(failure!(
            PartlyDone,
            "the reachable hosts have stopped their workloads, but {}",
            problems.join("; ")
        ));
    }
    session.acted(
        action,
        "The cluster is stopped. Shut the hosts down in any order; `holdfast cluster start` starts it again.",
    )
}

async fn wait_until_stopped(client: &CliClient) -> Result<(), CliError> {
    let mut remaining = Vec::new();
    let mut progressed_at = Instant::now();
    loop {
        let Some(stop) = current_status(client).await?.stop else {
            return Err(failure!(Superseded, "the cluster was started again meanwhile"));
        };
        if stop.remaining.is_empty() {
            return Ok(());
        }
        if stop.remaining != remaining {
            remaining = stop.remaining;
            progressed_at = Instant::now();
            eprintln!("Still running: {}", names(&remaining));
        }
        if progressed_at.elapsed() > STOP_GRACE + Duration::from_millis(stop.stop_timeout_ms) {
            return Err(failure!(
                Unfinished,
                "{} may still be running, and the stop continues; see `holdfast status`",
                names(&remaining)
            ));
        }
        tokio::time::sleep(POLL).await;
    }
}

async fn start(session: &Session, client: &CliClient) -> Result<(), CliError> {
    wait_for_hosts(client).await?;
    let action = client.start_cluster(StartClusterRequest {}).await?.action();
    let mut problems = Vec::new();
    for workload in workload::all(client).await? {
        let is_job = matches!(workload.kind(), WorkloadKind::Once | WorkloadKind::Cron);
        if workload.stopped {
            eprintln!("{} stays stopped", or_dash(&workload.name));
        } else if !is_job
            && !workload.deleted
            && let Err(error) = wait_for_start(client, &workload).await
        {
            problems.push(error.to_string());
        }
    }
    if !problems.is_empty() {
        return Err(failure!(
            NotHealthy,
            "the cluster is started, but not all services are healthy:\n{}",
            problems.join("\n")
        ));
    }
    session.acted(action, "The cluster is started.")
}

/// A host that is missing at the start is reported as dead, and its workloads start elsewhere.
async fn wait_for_hosts(client: &CliClient) -> Result<(), CliError> {
    let is_missing = |node: &&Node| match node.state() {
        NodeState::Left => false,
        state => state != NodeState::Alive || node.unreachable.is_some(),
    };
    let mut first_answer_at = None;
    let mut waits_since = None;
    loop {
        let status = current_status(client).await?;
        let missing: Vec<String> =
            status.nodes.iter().filter(is_missing).map(|node| node.name.clone()).collect();
        let is_settled = first_answer_at.get_or_insert_with(Instant::now).elapsed() >= ABSENCE_NOTICED_WITHIN;
        if status.stop.is_none() || status.nodes.len() == 1 || (missing.is_empty() && is_settled) {
            return Ok(());
        }
        if missing.is_empty() {
            tokio::time::sleep(POLL).await;
            continue;
        }
        if waits_since.is_none() {
            eprintln!("Waiting for {}", names(&missing));
        }
        if waits_since.get_or_insert_with(Instant::now).elapsed() >= HOSTS_RETURN_WITHIN {
            eprintln!("Starting without {}", names(&missing));
            return Ok(());
        }
        tokio::time::sleep(POLL).await;
    }
}

/// The status as the leader confirms it. Outlasts an election, and a restart of the agent.
async fn current_status(client: &CliClient) -> Result<GetStatusResponse, CliError> {
    let began = Instant::now();
    loop {
        let has_time = began.elapsed() < LEADER_WITHIN;
        match client.get_status(GetStatusRequest {}).await {
            Ok(status) if status.consistent => return Ok(status),
            Ok(_) if has_time => {}
            Ok(_) => {
                return Err(failure!(WrongState, "the cluster has no leader; see `holdfast status`"));
            }
            Err(error) if has_time && error.is_without_answer() => {}
            Err(error) => return Err(error.into()),
        }
        tokio::time::sleep(POLL).await;
    }
}

fn names(all: &[String]) -> String {
    let named = or_dash(&all[..all.len().min(NAMED)].join(", "));
    if all.len() > NAMED { format!("{named} and {} more", all.len() - NAMED) } else { named }
}
