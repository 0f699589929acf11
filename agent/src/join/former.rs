//! The cluster that this host belonged to before `holdfast join`: what leaving it costs, and the end of what runs for it.

use super::{agent::HostAgent, failed};
use crate::cluster::disaster_recovery::left_behind;
use holdfast_cli::CliError;
use holdfast_common::{clock, limits::LOOP_QUEUE};
use holdfast_config::AgentConfig;
use holdfast_node::contacts;
use holdfast_proto::v1::{GetStatusResponse, NodeState, PlanAlertingRequest};
use holdfast_workload::{
    supervisor::Supervisor,
    units::{disable_all, release_others},
};
use std::{collections::BTreeMap, path::Path, time::Duration};
use tokio::sync::mpsc;

/// As long as a shutdown of the host waits for workloads.
const STOP_WITHIN: Duration = Duration::from_secs(600);
const NAMED_MAX: usize = 5;
const ALERTING_STAYS: &str = "This host is a cluster of its own, with an alerting configuration. That isn't \
                              carried over: apply the alerting file in the other cluster, unless it has its own.";

/// Asks, if anything would be lost.
pub async fn ask(agent: &HostAgent, config: &AgentConfig, is_agreed: bool) -> Result<(), CliError> {
    let consequence = match agent.status(config).await {
        Some(status) if status.cluster_id.is_some() => match consequence(&status) {
            None if has_alerting(agent, config).await => Some(ALERTING_STAYS.to_owned()),
            consequence => consequence,
        },
        _ => consequence_by_files(&config.data_dir),
    };
    match consequence {
        Some(consequence) => super::ask(&consequence, is_agreed).await,
        None => Ok(()),
    }
}

/// Whether an empty configuration would change anything.
async fn has_alerting(agent: &HostAgent, config: &AgentConfig) -> bool {
    let Some(client) = agent.connect(config).await else { return false };
    let plan = client
        .plan_alerting(PlanAlertingRequest { configuration: holdfast_config::alerting::parse("", "").ok() })
        .await;
    plan.is_ok_and(|plan| plan.result.is_some_and(|result| !result.changes.is_empty()))
}

fn listed<'a>(names: impl Iterator<Item = &'a String>) -> String {
    let names: Vec<&str> = names.map(String::as_str).collect();
    match names.split_at_checked(NAMED_MAX) {
        Some((first, more @ [_, ..])) => format!("{} and {} more", first.join(", "), more.len()),
        _ => names.join(", "),
    }
}

fn others(status: &GetStatusResponse) -> impl Iterator<Item = &holdfast_proto::v1::Node> {
    status.nodes.iter().filter(|node| node.name != status.observed_by && node.state() != NodeState::Left)
}

/// Whether the node can hand its workloads and its vote to others.
fn can_leave(status: &GetStatusResponse) -> bool {
    let is_listed = status.nodes.iter().any(|node| node.name == status.observed_by);
    status.consistent && is_listed && others(status).any(|node| node.state() == NodeState::Alive)
}

fn consequence(status: &GetStatusResponse) -> Option<String> {
    let (cluster, others) = (&status.cluster, listed(others(status).map(|node| &node.name)));
    let workloads = listed(status.workloads.iter().map(|workload| &workload.name));
    if can_leave(status) {
        Some(format!(
            "This host's node is in cluster {cluster}, with {others}. It leaves, and its workloads move to those hosts."
        ))
    } else if !others.is_empty() {
        Some(format!(
            "This host's node is in cluster {cluster}, with {others}, and can't leave it in order now. What runs here \
             stops, and those hosts lose this one and its vote."
        ))
    } else if !workloads.is_empty() {
        Some(format!(
            "This host is a cluster of its own, with the workloads {workloads}. They stop, and their data stays. To run them in \
             the other cluster, apply their files there, and those of alerts."
        ))
    } else {
        None
    }
}

fn consequence_by_files(data_dir: &Path) -> Option<String> {
    let is_member = data_dir.join("raft").read_dir().is_ok_and(|mut files| files.next().is_some());
    let others = listed(contacts::load(data_dir).iter());
    let has_instances =
        holdfast_guard::state::list(&data_dir.join("guards")).is_ok_and(|all| !all.is_empty());
    if is_member && !others.is_empty() {
        Some(format!(
            "This host has belonged to a cluster with {others}, and its agent doesn't answer, so it can't leave in order. What \
             runs here stops, and those hosts lose this one and its vote."
        ))
    } else {
        has_instances.then(|| {
            "This host runs workloads of another cluster. They stop, and their data stays.".to_owned()
        })
    }
}

/// Leaves the cluster, if it has other hosts that can go on.
pub async fn leave(agent: &HostAgent, config: &AgentConfig) -> Result<(), CliError> {
    if !agent.status(config).await.is_some_and(|status| can_leave(&status)) {
        return Ok(());
    }
    let Some(client) = agent.connect(config).await else { return Ok(()) };
    eprintln!("Leaving the former cluster.");
    let left = client
        .leave(false)
        .await
        .map_err(|error| failed(format!("this host can't leave its cluster: {error}")))?;
    report_disabled(&left.enable_again);
    agent.await_end().await;
    Ok(())
}

/// Stops the instances, each with its `stop_timeout`, and then the keeper. The agent has ended.
pub async fn end_processes(data_dir: &Path) -> Result<(), CliError> {
    let dir = data_dir.join("guards");
    if !dir.exists() {
        return Ok(());
    }
    let has_instances = holdfast_guard::state::list(&dir).is_ok_and(|all| !all.is_empty());
    let (events, mut guards) = mpsc::channel(LOOP_QUEUE);
    let (boot, exe) = (clock::boot_id().map_err(failed)?, std::env::current_exe().map_err(failed)?);
    let supervisor = Supervisor::new(&dir, boot, exe, events).map_err(failed)?;
    let stopped =
        left_behind::end_all(&supervisor, &mut guards, Supervisor::stop_with_default_timeout, STOP_WITHIN);
    stopped.await.map_err(failed)?;
    holdfast_keeper_client::handle::end(supervisor.dir()).map_err(failed)?;
    if has_instances && !contacts::load(data_dir).is_empty() {
        // The former cluster may run them on other hosts.
        report_disabled(&disable_all().await);
        release_others(&BTreeMap::new()).await;
    }
    Ok(())
}

fn report_disabled(undo: &[String]) {
    for command in undo {
        eprintln!(
            "A unit of the former cluster doesn't start with this host any more. To undo this: {command}"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_proto::v1::{Node, Workload};

    #[test]
    fn only_an_empty_cluster_of_one_host_is_given_up_without_a_question() {
        let node =
            |name: &str, state: NodeState| Node { name: name.into(), state: state.into(), ..Node::default() };
        let nodes = vec![node("n2", NodeState::Alive), node("n9", NodeState::Left)];
        let mut status = GetStatusResponse {
            observed_by: "n2".into(),
            consistent: true,
            nodes,
            ..GetStatusResponse::default()
        };
        assert_eq!(consequence(&status), None);
        status.workloads =
            (1..=7).map(|n| Workload { name: format!("w{n}"), ..Workload::default() }).collect();
        assert!(consequence(&status).unwrap().contains("w1, w2, w3, w4, w5 and 2 more. They stop"));
        status.nodes.push(node("n3", NodeState::Alive));
        assert!(consequence(&status).unwrap().contains("with n3. It leaves"));
        status.consistent = false;
        assert!(consequence(&status).unwrap().contains("can't leave it in order"));
    }
}
