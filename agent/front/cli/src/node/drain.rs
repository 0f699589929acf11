//! `holdfast node drain`: waits until the workloads have moved, and says which ones can't.

use super::{all, departure::Departure, get, majority, successors::Successors, unsaved, workload_names};
use crate::{
    client::{CliClient, ClientError},
    error::{CliError, Reason, failure},
    session::Session,
    text::{or_dash, span},
    workload,
};
use holdfast_proto::v1::{
    DatabaseServer, DrainNodeRequest, GetNodeRequest, GetWorkloadRequest, Instance, Node, NodeState, Role,
    Scheduling, ServerRole, Workload,
};
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

/// How often the command polls the node.
pub(super) const POLL: Duration = Duration::from_millis(500);
/// How often it asks why workloads are still there.
const ASK_WHY: Duration = Duration::from_secs(2);
/// How long the command waits. A drain that takes longer continues without it.
pub(super) const LIMIT: Duration = Duration::from_secs(600);
/// How many polls in a row may fail. When the leader itself is drained, another one is elected meanwhile.
const FAILED_POLLS: u32 = 20;

/// A warning if no other node can run the workloads of the drained node.
fn workloads_warning(nodes: &[Node], drained: &Node) -> Option<String> {
    let takes_work = |node: &Node| {
        node.id != drained.id
            && node.state() == NodeState::Alive
            && node.scheduling() == Scheduling::Eligible
            && node.role() != Role::Witness
    };
    (!drained.workloads.is_empty() && !nodes.iter().any(takes_work)).then(|| {
        format!(
            "no other node can run the workloads of {}; these stop until a node can (holdfast node undrain): {}",
            or_dash(&drained.name),
            workload_names(&drained.workloads)
        )
    })
}

/// A note if a volume can't do without the copy on the drained node.
fn copies_warning(workload: &Workload, node: &str) -> Option<String> {
    let servers = &workload.volume.as_ref()?.copies.as_ref()?.servers;
    let stays = |server: &&DatabaseServer| server.node != node && server.role() != ServerRole::Absent;
    let is_strict = workload.spec.as_ref()?.data.as_ref()?.strict();
    let otherwise = if is_strict { "its writes wait, because it is strict" } else { "it has only one copy" };
    (servers.iter().any(|server| server.node == node) && servers.iter().filter(stays).count() < 2).then(
        || {
            format!(
                "{} first gets a new copy on another host; if none can take it, {otherwise}",
                or_dash(&workload.name)
            )
        },
    )
}

/// Whether a volume's server stays on the node until its replacement is complete.
async fn waits_for_copy(client: &CliClient, node: &Node) -> bool {
    let workloads = workload::all(client).await.unwrap_or_default();
    let moving =
        workloads.iter().filter_map(|workload| workload.volume.as_ref()).filter(|volume| volume.transferring);
    moving
        .filter_map(|volume| volume.copies.as_ref())
        .flat_map(|copies| &copies.servers)
        .any(|server| server.node == node.name)
}

pub async fn drain(
    session: &Session,
    client: &CliClient,
    request: DrainNodeRequest,
    no_wait: bool,
) -> Result<(), CliError> {
    let (name, job_limit_ms) = (request.node.clone(), request.stop_jobs_after_ms);
    let (drained, nodes) = (get(client, &name).await?, all(client).await?);
    for warning in
        workloads_warning(&nodes, &drained).into_iter().chain(majority::warning(&nodes, &drained.id))
    {
        eprintln!("holdfast: {warning}");
    }
    let workloads = workload::all(client).await?;
    for warning in workloads.iter().filter_map(|workload| copies_warning(workload, &drained.name)) {
        eprintln!("holdfast: {warning}");
    }
    let (successors, jobs) =
        (Successors::of(&workloads, &drained.name), running_jobs(&workloads, &drained.name));
    let answer = client.drain_node(request).await?;
    if !jobs.is_empty() {
        eprintln!("{}", describe_wait(&name, &jobs, job_limit_ms));
    }
    let (action, mut node) = (answer.action(), answer.node.unwrap_or_default());
    if no_wait {
        let text = |n: &Node| format!("{} is draining; see holdfast node show {0}\n", or_dash(&n.name));
        return session.changed(&node, action, text);
    }
    let mut began = Instant::now();
    let (mut shown_workloads, mut unreachable) = (usize::MAX, None);
    let (mut failed_polls, mut remaining, mut asked_at) = (0, Remaining::default(), began);
    // The workloads of a node that gets no commands run until its lease has expired.
    while node.scheduling() != Scheduling::Drained || node.safe_to_start_in_ms > 0 {
        if !matches!(node.scheduling(), Scheduling::Draining | Scheduling::Drained) {
            return Err(failure!(
                Superseded,
                "{name} is no longer draining: it was undrained, or it left; see holdfast node show {name}"
            ));
        }
        if node.workloads.iter().any(|name| jobs.contains(name))
            || (began.elapsed() > LIMIT && waits_for_copy(client, &node).await)
        {
            // A job or a copy takes as long as it needs.
            began = Instant::now();
        }
        if began.elapsed() > LIMIT {
            return Err(failure!(
                Unfinished,
                "{name} is still draining after {}: {} can't be moved; add capacity elsewhere, the drain continues",
                span(LIMIT.as_secs() * 1_000),
                workload_names(&node.workloads)
            ));
        }
        if node.workloads.len() != shown_workloads && !session.json() {
            shown_workloads = node.workloads.len();
            eprintln!("{name} is draining, still running: {}", workload_names(&node.workloads));
        }
        if node.unreachable != unreachable {
            unreachable.clone_from(&node.unreachable);
            if let Some(why) = &unreachable {
                eprintln!(
                    "{name} gets no commands ({}): its workloads move once its lease has expired",
                    or_dash(why)
                );
            }
        }
        if asked_at.elapsed() >= ASK_WHY && node.unreachable.is_none() {
            remaining.ask(client, &node).await;
            asked_at = Instant::now();
            if node.workloads.is_empty()
                && let Ok(workloads) = workload::all(client).await
                && let Some(what) = unsaved::keeps_draining(&workloads, &node.name)
            {
                return Err(CliError::Failed(Reason::DataAtRisk, what));
            }
            if remaining.all_stay(&node) {
                return Err(CliError::Failed(Reason::DataAtRisk, remaining.advice(&name)));
            }
        }
        tokio::time::sleep(POLL).await;
        match client.get_node(GetNodeRequest { node: name.clone() }).await {
            Ok(answer) => (node, failed_polls) = (answer.node.unwrap_or_default(), 0),
            Err(e @ (ClientError::NoAnswer { .. } | ClientError::Refused { .. })) => {
                failed_polls += 1;
                if failed_polls >= FAILED_POLLS {
                    return Err(e.into());
                }
            }
            Err(e) => return Err(e.into()),
        }
    }
    successors.wait(client).await?;
    // The drain is done, so an error isn't worth failing for.
    let workloads = workload::all(client).await.unwrap_or_default();
    session.changed(&node, action, |node| describe_drained(&node.name, &workloads))
}

fn describe_drained(node: &str, workloads: &[Workload]) -> String {
    let is_there =
        |workload: &&Workload| workload.away.iter().any(|away| away.node == node && !away.reachable);
    let away: Vec<String> =
        workloads.iter().filter(is_there).map(|workload| or_dash(&workload.name)).collect();
    let node = or_dash(node);
    match away.is_empty() {
        true => format!("{node} is drained: nothing runs on it.\n"),
        false => format!(
            "{node} is drained, but can't be reached. These may still run there: {}.\n",
            away.join(", ")
        ),
    }
}

/// The jobs that the drain of the node waits for. Only jobs have attempts.
fn running_jobs(workloads: &[Workload], node: &str) -> Vec<String> {
    let is_there = |i: &Instance| i.node.as_deref() == Some(node) && i.attempts > 0;
    workloads.iter().filter(|w| w.instances.iter().any(is_there)).map(|w| w.name.clone()).collect()
}

fn describe_wait(node: &str, jobs: &[String], limit_ms: Option<u64>) -> String {
    let (node, jobs) = (or_dash(node), workload_names(jobs));
    match limit_ms {
        Some(ms) => format!("These jobs are ended if they still run after {}: {jobs}", span(ms)),
        None => format!(
            "The drain waits for the end of these jobs: {jobs}. To end them: holdfast node drain {node} --stop-jobs-after 0s"
        ),
    }
}

/// The workloads that are still on a drained node.
#[derive(Default)]
struct Remaining {
    departures: BTreeMap<String, Departure>,
    /// Those that can't leave, and why.
    stay: BTreeMap<String, String>,
}

impl Remaining {
    /// Finds out which workloads can't leave the node. Says so once for each reason.
    async fn ask(&mut self, client: &CliClient, node: &Node) {
        self.stay.retain(|name, _| node.workloads.contains(name));
        for name in &node.workloads {
            // Whether this works or not, the drain goes on.
            let Ok(answer) = client.get_workload(GetWorkloadRequest { name: name.clone() }).await else {
                continue;
            };
            let departure = self.departures.entry(name.clone()).or_default();
            let is_here = |instance: &Instance| instance.node.as_ref() == Some(&node.name);
            let why = departure.why_it_stays(&answer.workload.unwrap_or_default(), is_here, Instant::now());
            // The leader tries again from time to time. Until that works, the last reason holds.
            let Some(why) = why.map(|why| why.to_string()) else { continue };
            if self.stay.get(name) != Some(&why) {
                eprintln!("{} stays on {}: {why}", or_dash(name), or_dash(&node.name));
                self.stay.insert(name.clone(), why);
            }
        }
    }

    fn all_stay(&self, node: &Node) -> bool {
        !node.workloads.is_empty() && node.workloads.iter().all(|name| self.stay.contains_key(name))
    }

    fn advice(&self, node: &str) -> String {
        let names: Vec<String> = self.stay.keys().cloned().collect();
        let (node, names) = (or_dash(node), workload_names(&names));
        format!(
            "{node} is still draining: {names} can't leave it. The drain continues, and ends once that works. To move them \
             without what was written after their newest snapshots: holdfast node drain {node} --accept-loss"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_ends_when_everything_that_is_left_stays() {
        let node = |workloads: &[&str]| Node {
            workloads: workloads.iter().map(|name| (*name).to_owned()).collect(),
            ..Node::default()
        };
        let stay = BTreeMap::from([("shop".to_owned(), "its data can't be saved".to_owned())]);
        let remaining = Remaining { stay, ..Remaining::default() };
        assert!(!remaining.all_stay(&node(&["shop", "wiki"])), "wiki still moves");
        assert!(remaining.all_stay(&node(&["shop"])));
        assert!(!Remaining::default().all_stay(&node(&[])), "the ledger only has to say that it is drained");
        assert_eq!(
            remaining.advice("n1"),
            "n1 is still draining: shop can't leave it. The drain continues, and ends once that works. To move them \
             without what was written after their newest snapshots: holdfast node drain n1 --accept-loss"
        );
    }
}
