//! What `workload start`, `restart` and `apply --wait` say about a workload: how many instances run, which don't, and
//! why.
//!
//! `Workload::desired` and `running` aren't enough for that. They leave out the instances of a daemon on nodes that are
//! away, and count those that fail their checks, or that no agent watches.

use crate::{client::CliClient, node, text::or_dash};
use cluster_core::text::{Part, catalogue::instances};
use holdfast_language::facts;
use holdfast_proto::v1::{
    AgentState, Condition, Instance, InstanceState, Node, NodeState, Scheduling, Workload, WorkloadKind,
};

/// The most instances that are named.
const NAMED_MAX: usize = 10;

/// The nodes that explain the state of instances. The change was made, so an error isn't worth failing for.
pub async fn nodes(client: &CliClient) -> Vec<Node> {
    node::all(client).await.unwrap_or_default()
}

/// The answer of `workload start`.
pub fn started(workload: &Workload, nodes: &[Node]) -> String {
    let name = or_dash(&workload.name);
    let is_job = matches!(workload.kind(), WorkloadKind::Once | WorkloadKind::Cron);
    let is_next = |instance: &Instance| instance.state() == InstanceState::Pending;
    if is_job
        && workload.desired > 0
        && workload.placement.is_empty()
        && workload.instances.iter().all(is_next)
    {
        return format!("{name} begins its run. Its output: holdfast workload logs -f {name}\n");
    }
    if let Some(missing) = missing(workload, nodes) {
        return format!("{missing}\n");
    }
    let runs = workload.instances.iter().any(|instance| instance.state() == InstanceState::Running);
    match workload.kind() {
        _ if runs => format!("{name} runs.\n"),
        _ if workload.instances.iter().any(|instance| instance.run_failed) => {
            format!("The last run of {name} has failed; holdfast workload show {name} says why.\n")
        }
        WorkloadKind::Cron => format!("{name} runs at its next time.\n"),
        WorkloadKind::Once => format!("{name} has completed.\n"),
        _ => format!("{name} has no instance to run.\n"),
    }
}

/// Says that the workload is stopped, and how to start it.
pub fn stopped(workload: &Workload) -> String {
    let name = or_dash(&workload.name);
    if workload.cluster_stopped {
        return format!("{name} can't run until `holdfast cluster start`, because the cluster is stopped");
    }
    format!("{name} is stopped, and stays stopped until `holdfast workload start {name}`")
}

/// Says that an operator has stopped or deleted a workload that a command waits for. `None` if neither happened.
pub fn interruption(workload: &Workload) -> Option<&'static str> {
    match workload {
        Workload { deleted: true, .. } => Some("was deleted meanwhile"),
        Workload { stopped: true, .. } => Some("was stopped meanwhile"),
        _ => None,
    }
}

/// The answer of `workload restart` for a job whose run is over.
pub fn not_restarted(workload: &Workload) -> Option<String> {
    let is_job = matches!(workload.kind(), WorkloadKind::Once | WorkloadKind::Cron);
    let name = or_dash(&workload.name);
    (is_job && workload.desired == 0).then(|| {
        format!(
            "{name} doesn't run now, so nothing is restarted. To run it: holdfast workload start {name}\n"
        )
    })
}

/// How many instances run, and a line for each other one. `None` if all run that should.
pub fn missing(workload: &Workload, nodes: &[Node]) -> Option<String> {
    let wanted: Vec<&Instance> = workload.instances.iter().filter(|i| is_wanted(workload, i)).collect();
    let line = |i: &&Instance| Some(format!("\n  instance {} {}", i.index, trouble(workload, i, nodes)?));
    let lines: Vec<String> = wanted.iter().filter_map(line).collect();
    if lines.is_empty() {
        return None;
    }
    let (name, all) = (or_dash(&workload.name), wanted.len());
    let mut text = format!("{name}: {} of {all} instances run.", all - lines.len());
    text.extend(lines.iter().take(NAMED_MAX).map(String::as_str));
    if lines.len() > NAMED_MAX {
        text.push_str(&format!(
            "\n  and {} more; see holdfast workload show {name}",
            lines.len() - NAMED_MAX
        ));
    }
    Some(text)
}

/// Whether the instance should run now, if its node were there.
fn is_wanted(workload: &Workload, instance: &Instance) -> bool {
    let has_surplus =
        workload.spec.as_ref().is_some_and(|spec| workload.instances.len() > spec.replicas.max(1) as usize);
    let is_surplus =
        has_surplus && matches!(instance.state(), InstanceState::Stopping | InstanceState::Stopped);
    match workload.kind() {
        _ if workload.stopped => false,
        WorkloadKind::Daemon => true,
        WorkloadKind::Cron => workload.desired > 0,
        _ => !is_surplus && workload.desired > 0 && instance.state() != InstanceState::Completed,
    }
}

/// What is wrong with an instance, as the rest of a sentence. `None` if it runs.
fn trouble(workload: &Workload, instance: &Instance, nodes: &[Node]) -> Option<String> {
    let named = |name: &str| nodes.iter().find(|node| node.name == name);
    let on = instance.node.as_ref().map_or_else(String::new, |node| format!(" on {}", or_dash(node)));
    let detail = instance.detail.as_deref().unwrap_or_default();
    let state = match instance.assess() {
        Condition::KeepsFailing => "keeps failing".to_owned(),
        Condition::Running => {
            let agent = instance.node.as_deref().and_then(named)?.agent();
            let is_down = matches!(agent, AgentState::Gone | AgentState::Stalled);
            return is_down.then(|| format!("may not run{on}: the agent there is down, and reports nothing"));
        }
        Condition::Failed => "has failed".to_owned(),
        condition => format!("is {}", condition.word_and_tone().0),
    };
    let waits = instance.newest_data.as_ref().and_then(|newest| newest.waits.as_deref());
    let unplaced = workload.placement.iter().filter(|unplaced| unplaced.index == instance.index);
    let unplaced: Vec<String> =
        unplaced.take(NAMED_MAX).map(|unplaced| format!("{}: {}", unplaced.node, unplaced.reason)).collect();
    // The instance of a daemon belongs to one node.
    let own = awaited_node(instance).and_then(|name| named(&name)).and_then(why_away);
    let why = match (waits, own) {
        (Some(waits), _) => waits.to_owned(),
        (None, Some(away)) => format!("{detail}, which {away}"),
        _ if !unplaced.is_empty() => format!("no node can run it ({})", unplaced.join("; ")),
        _ => detail.to_owned(),
    };
    Some(if why.is_empty() { format!("{state}{on}") } else { format!("{state}{on}: {}", or_dash(&why)) })
}

fn awaited_node(instance: &Instance) -> Option<String> {
    match facts::detail(instance).parts()? {
        Part::Template(id, values)
            if id == instances::WAITS_FOR_NODE.id
                && let [Part::Literal(node)] = values[..] =>
        {
            Some(node.to_owned())
        }
        _ => None,
    }
}

fn why_away(node: &Node) -> Option<&'static str> {
    match (node.state(), node.scheduling()) {
        (NodeState::Dead, _) => Some("is dead"),
        (_, Scheduling::Draining | Scheduling::Drained) => Some("is drained"),
        (_, Scheduling::Quarantined) => Some("is quarantined"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn running(index: u32) -> Instance {
        let node = Some(format!("n{}", index + 1));
        Instance { index, node, state: InstanceState::Running.into(), ..Instance::default() }
    }

    /// The counts say that nothing is missing.
    fn web(kind: WorkloadKind, instances: Vec<Instance>) -> Workload {
        Workload {
            name: "web".into(),
            kind: kind.into(),
            desired: 1,
            running: 1,
            instances,
            ..Workload::default()
        }
    }

    #[test]
    fn a_daemon_that_is_down_on_one_host_does_not_just_run() {
        let waits = instances::WAITS_FOR_NODE.with(&[&"n2"]);
        let down = Instance {
            index: 1,
            state: InstanceState::Stopped.into(),
            detail: Some(waits.to_string()),
            detail_fact: facts::of(&waits),
            ..Instance::default()
        };
        let dead = Node { name: "n2".into(), state: NodeState::Dead.into(), ..Node::default() };
        assert_eq!(
            started(&web(WorkloadKind::Daemon, vec![running(0), down]), &[dead]),
            "web: 1 of 2 instances run.\n  instance 1 is stopped: waits for n2, which is dead\n"
        );
        assert_eq!(started(&web(WorkloadKind::Daemon, vec![running(0), running(1)]), &[]), "web runs.\n");
    }

    #[test]
    fn instances_that_fail_or_that_no_agent_watches_do_not_count() {
        let detail = Some("its check fails".to_owned());
        let unhealthy = Instance { state: InstanceState::Unhealthy.into(), detail, ..running(0) };
        let instances =
            vec![unhealthy, Instance { keeps_failing: true, ..running(1) }, running(2), running(3)];
        let unwatched = Node { name: "n3".into(), agent: AgentState::Gone.into(), ..Node::default() };
        assert_eq!(
            started(&web(WorkloadKind::Replicas, instances), &[unwatched]),
            "web: 1 of 4 instances run.\n  instance 0 is unhealthy on n1: its check fails\n  instance 1 keeps failing on \
             n2\n  instance 2 may not run on n3: the agent there is down, and reports nothing\n"
        );
    }

    #[test]
    fn a_job_that_is_over_neither_runs_nor_is_missing() {
        let over = |kind| {
            let completed = Instance { state: InstanceState::Completed.into(), ..Instance::default() };
            started(&Workload { desired: 0, running: 0, ..web(kind, vec![completed]) }, &[])
        };
        assert_eq!(over(WorkloadKind::Once), "web has completed.\n");
        assert_eq!(over(WorkloadKind::Cron), "web runs at its next time.\n");
    }
}
