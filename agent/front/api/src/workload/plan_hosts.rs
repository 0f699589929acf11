//! Asks nodes whether their hosts have what workloads need: for a dry run, and before a database is adopted.

use super::plan_abilities::why_unable;
use crate::{
    errors,
    request::{
        call::Call,
        leader::{Api, client},
    },
};
use cluster_core::{
    any_error::format_err,
    database::{Database, volume::last_node_of},
    ids::NodeId,
    ledger::{Hooks, Ledger, NodeState, ServerSpec, Storage, WorkloadSpec},
    recovery::{placement::is_candidate, places::fulfils},
    time::span_of,
};
use holdfast_config::workload::message::to_wire;
use holdfast_probes::start_problems;
use holdfast_proto::v1::{self, workload_service_client::WorkloadServiceClient};
use std::{collections::BTreeMap, time::Duration};
use tokio::time::timeout;
use tonic::{Code, Status, transport::Channel};

/// The most nodes that are asked about one workload.
const NODES_ASKED: usize = 16;
const ANSWER_WITHIN: Duration = Duration::from_secs(3);
/// The examination for a database may start a server, and read a repository.
const DATABASE_WITHIN: Duration = Duration::from_secs(30);

/// The problems that a node has found, or why it hasn't answered.
type Answer = Result<Vec<v1::StartProblem>, String>;

/// Examines the host of this agent.
pub async fn examine(api: &Api, specs: Vec<WorkloadSpec>) -> Result<Vec<v1::StartProblem>, Status> {
    let found =
        timeout(time_for(&specs), start_problems::find(specs, api.backend.identity.name.clone())).await;
    let found =
        found.unwrap_or_else(|_| Err(format_err!("a file system or the user database doesn't answer")));
    let found = found.map_err(|why| errors::status(Code::Unavailable, "HOST_NOT_EXAMINED", why))?;
    let message =
        |start_problems::Problem { workload, text, certain }| v1::StartProblem { workload, text, certain };
    Ok(found.into_iter().map(message).collect())
}

fn time_for(specs: &[WorkloadSpec]) -> Duration {
    if specs.iter().any(|spec| spec.storage.has_servers()) { DATABASE_WITHIN } else { ANSWER_WITHIN }
}

fn adopted_from(spec: &WorkloadSpec) -> Option<&str> {
    spec.storage.roles()?.from
}

/// Takes `from` out of a database that has had a primary, where it means nothing any more. A volume gets the node on
/// which its service has last run, because only that one needs to have the directory.
pub fn without_past_adoption(ledger: &Ledger, spec: &WorkloadSpec) -> WorkloadSpec {
    let mut spec = spec.clone();
    let has_begun = Database::named(ledger, &spec.name)
        .is_some_and(|known| known.roles.primary.is_some() || known.roles.system.is_some());
    let last_node = ledger.workloads.get(&spec.name).and_then(last_node_of);
    match (&mut spec.storage, last_node) {
        (Storage::Servers(ServerSpec::Postgresql(database)), _) if has_begun => database.from = None,
        (Storage::Volume { volume, .. }, Some(node)) => volume.from = Some(ledger.node_name(node)),
        _ => {}
    }
    spec
}

/// Fails if a database can't be adopted. Otherwise returns the warnings, as notes. A host that doesn't answer in time
/// makes the same checks later, before it stops the old server.
pub async fn check_adoptions(
    api: &Api,
    call: &Call,
    specs: &[WorkloadSpec],
) -> Result<Vec<v1::PlannedChange>, Status> {
    let is_adopted = |spec: &&WorkloadSpec| {
        adopted_from(spec).is_some()
            && api.backend.read(|ledger| adopted_from(&without_past_adoption(ledger, spec)).is_some())
    };
    let specs: Vec<WorkloadSpec> = specs.iter().filter(is_adopted).cloned().collect();
    let change =
        |spec: &WorkloadSpec| v1::PlannedChange { workload: spec.name.clone(), ..Default::default() };
    let mut planned: Vec<_> = specs.iter().map(change).collect();
    // The rest of the time is for the change itself.
    add_problems_within(api, call, &specs, &mut planned, call.remaining() / 2).await;
    match planned.iter().find(|change| change.cannot_start) {
        Some(v1::PlannedChange { workload, notes, .. }) => {
            let text = format!(
                "workload {workload} can't adopt its database, and nothing was changed: {}",
                notes.join("; ")
            );
            Err(errors::status(Code::FailedPrecondition, "ADOPTION_REFUSED", text))
        }
        None => Ok(planned),
    }
}

/// Fails if a host of a database lacks what a new archive or a later version needs, or can't use new login rules.
/// A host that doesn't answer in time makes the same checks later.
pub async fn check_programs(api: &Api, call: &Call, specs: &[WorkloadSpec]) -> Result<(), Status> {
    for spec in specs {
        let Some(Check { spec, nodes, needs_all }) = api.backend.read(|ledger| Check::of(ledger, spec))
        else {
            continue;
        };
        let limit = DATABASE_WITHIN.min(call.remaining() / 2);
        let refusal = async |node: NodeId| {
            let problems =
                timeout(limit, ask(api, call, node, vec![without_values(&spec)])).await.ok()?.ok()?;
            let problem = problems.into_iter().find(|problem| problem.certain)?;
            Some(format!("on {}: {}", api.with_view(|view| view.name(node)), problem.text))
        };
        let refusals: Vec<String> = futures::future::join_all(nodes.iter().copied().map(refusal))
            .await
            .into_iter()
            .flatten()
            .collect();
        if !refusals.is_empty() && (needs_all || refusals.len() == nodes.len()) {
            let text = format!("workload {} wasn't changed: {}", spec.name, refusals.join("; "));
            return Err(errors::status(Code::FailedPrecondition, "HOST_UNABLE", text));
        }
    }
    Ok(())
}

/// What `check_programs` asks for one database.
struct Check {
    spec: WorkloadSpec,
    nodes: Vec<NodeId>,
    /// Otherwise the change is refused only if it works on none of the nodes.
    needs_all: bool,
}

impl Check {
    /// `None`: the change needs nothing new, or is an adoption.
    fn of(ledger: &Ledger, spec: &WorkloadSpec) -> Option<Self> {
        let mut spec = without_past_adoption(ledger, spec);
        let new = spec.storage.postgresql_mut().filter(|new| new.from.is_none())?;
        let Some(known) = Database::named(ledger, &spec.name) else {
            let has_needs = new.archive.is_some() || new.origin.is_some() || !new.logins.is_empty();
            let nodes = nodes_for(ledger, &spec, &v1::PlannedChange::default());
            return has_needs.then_some(Self { spec, nodes, needs_all: false });
        };
        let old = known.postgresql()?;
        let has_new_archive = new.archive.as_ref().is_some_and(|archive| {
            old.archive.as_ref().is_none_or(|old| old.to != archive.to || old.password != archive.password)
        });
        let needs_all = new.version > old.version || has_new_archive;
        // A repository that is away must not prevent a change of the rules.
        new.archive.take_if(|_| !needs_all);
        if new.logins == old.logins {
            new.logins.clear();
        }
        (needs_all || !new.logins.is_empty()).then(|| Self {
            spec,
            nodes: known.nodes().collect(),
            needs_all,
        })
    }
}

/// Adds a note for each problem, with the nodes that have it.
pub async fn add_problems(api: &Api, call: &Call, specs: &[WorkloadSpec], planned: &mut [v1::PlannedChange]) {
    // The rest of the time is for the answer to the client.
    add_problems_within(api, call, specs, planned, call.remaining() * 9 / 10).await;
}

async fn add_problems_within(
    api: &Api,
    call: &Call,
    specs: &[WorkloadSpec],
    planned: &mut [v1::PlannedChange],
    limit: Duration,
) {
    let specs: Vec<WorkloadSpec> =
        api.backend.read(|ledger| specs.iter().map(|spec| without_past_adoption(ledger, spec)).collect());
    let mut questions: BTreeMap<NodeId, Vec<WorkloadSpec>> = BTreeMap::new();
    let mut asked = Vec::new();
    for change in planned.iter() {
        let spec = specs.iter().find(|spec| spec.name == change.workload).filter(|spec| needs_host(spec));
        let nodes = spec.map(|spec| api.backend.read(|ledger| nodes_for(ledger, spec, change)));
        for node in nodes.iter().flatten() {
            questions.entry(*node).or_default().extend(spec.map(without_values));
        }
        asked.push((nodes.unwrap_or_default(), spec.and_then(adopted_from)));
    }
    let within = time_for(&specs).min(limit);
    let answers = questions.into_iter().map(|(node, specs)| async move {
        let answer = timeout(within, ask(api, call, node, specs)).await;
        (node, answer.unwrap_or_else(|_| Err(format!("no answer within {}", span_of(within)))))
    });
    let answers: BTreeMap<NodeId, Answer> = futures::future::join_all(answers).await.into_iter().collect();
    for (change, (nodes, needed)) in planned.iter_mut().zip(asked) {
        let named = |node: &NodeId| (api.with_view(|view| view.name(*node)), &answers[node]);
        add_answers(change, &nodes.iter().map(named).collect(), needed);
        if let Some(from) =
            needed.filter(|from| api.backend.read(|ledger| ledger.node_by_name(from).is_none()))
        {
            change.notes.push(format!(
                "warning: `from` names no node ({from}), so only a restore can give the database its data"
            ));
        }
    }
}

fn needs_host(spec: &WorkloadSpec) -> bool {
    spec.driver.capabilities().runs_host_command
        || spec.hooks != Hooks::default()
        || !spec.exec.secrets.is_empty()
        || !spec.files.is_empty()
        || spec.data_directory().is_some()
}

/// Values of variables may be secret, and only `PATH` matters here.
pub fn without_values(spec: &WorkloadSpec) -> WorkloadSpec {
    let mut spec = spec.clone();
    spec.exec.env.retain(|name, _| name == "PATH");
    spec
}

/// First the nodes that would run the workload, or run it now. Then those to which it could move.
pub fn nodes_for(ledger: &Ledger, spec: &WorkloadSpec, change: &v1::PlannedChange) -> Vec<NodeId> {
    let planned = adopted_from(spec)
        .into_iter()
        .chain(change.nodes.iter().map(String::as_str))
        .filter_map(|name| ledger.node_by_name(name).map(|(id, _)| id));
    let slots = ledger.workloads.get(&spec.name).into_iter().flat_map(|workload| workload.slots.values());
    let present = slots.filter_map(|slot| slot.placement.as_ref().map(|placement| placement.node));
    let others = ledger.nodes.iter().filter(|(_, node)| is_candidate(node)).map(|(id, _)| *id);
    // An unable node mustn't pass for one on which the start succeeds. If all are unable, their other problems are named too.
    let asks_unable = change.cannot_start || adopted_from(spec).is_some();
    let may_run = |id: &NodeId| {
        let node = ledger.nodes.get(id).filter(|node| asks_unable || why_unable(spec, node).is_none());
        node.is_some_and(|node| node.state == NodeState::Alive && fulfils(&spec.placement.require, node))
    };
    let mut nodes = Vec::new();
    for node in planned.chain(present).chain(others).filter(may_run) {
        if !nodes.contains(&node) {
            nodes.push(node);
        }
        if nodes.len() == NODES_ASKED {
            break;
        }
    }
    nodes
}

pub async fn ask(api: &Api, call: &Call, node: NodeId, specs: Vec<WorkloadSpec>) -> Answer {
    let cause = |status: Status| status.message().to_owned();
    if node == api.backend.identity.node {
        return examine(api, specs).await.map_err(cause);
    }
    let address = api.live().address_of(node, &api.backend.ledger).ok_or("no address is known")?;
    let mut service = client!(WorkloadServiceClient<Channel>, api.channel(&address).map_err(cause)?);
    let request =
        call.forward_request(v1::ExamineWorkloadsRequest { specs: specs.iter().map(to_wire).collect() });
    let answer = service.examine_workloads(request).await.map_err(cause)?.into_inner();
    if answer.node != api.with_view(|view| view.name(node)) {
        return Err(format!("{} answers at its address", answer.node));
    }
    Ok(answer.problems)
}

/// `answers`: by the name of the node. `needed`: a node without which the workload can't begin.
fn add_answers(change: &mut v1::PlannedChange, answers: &BTreeMap<String, &Answer>, needed: Option<&str>) {
    let mut problems: BTreeMap<(bool, &str), Vec<&str>> = BTreeMap::new();
    let mut silent: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    let mut fails_everywhere = !answers.is_empty();
    let mut fails_where_needed = false;
    for (node, answer) in answers {
        let own = || answer.iter().flatten().filter(|problem| problem.workload == change.workload);
        fails_everywhere &= own().any(|problem| problem.certain);
        fails_where_needed |= needed == Some(node) && own().any(|problem| problem.certain);
        for problem in own() {
            problems.entry((!problem.certain, &problem.text)).or_default().push(node);
        }
        if let Err(why) = answer {
            silent.entry(why).or_default().push(node);
        }
    }
    change.cannot_start |= fails_everywhere || fails_where_needed;
    for ((is_in_doubt, text), nodes) in problems {
        let level = if change.cannot_start && !is_in_doubt { "error" } else { "warning" };
        change.notes.push(format!("{level}: on {}: {text}", nodes.join(", ")));
    }
    let subject =
        if needed.is_some() { "warning: the database and its settings" } else { "users and programs" };
    for (why, nodes) in silent {
        change.notes.push(format!("{subject} weren't checked on {}: {why}", nodes.join(", ")));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Agents as _;
    use cluster_core::ledger::Kind;
    use holdfast_node::{
        snapshot::ClusterSnapshot,
        testing::{SharedLedger, TestCluster},
    };
    use holdfast_transport::client::endpoint;
    use std::sync::Arc;

    #[test]
    fn only_a_certain_problem_on_each_node_is_an_error() {
        let has = |workload: &str, certain| -> Answer {
            Ok(vec![v1::StartProblem { workload: workload.into(), text: "no user".into(), certain }])
        };
        let judged = |second: Answer| {
            let mut change = v1::PlannedChange { workload: "web".into(), ..Default::default() };
            add_answers(
                &mut change,
                &[("n1".to_owned(), &has("web", true)), ("n2".to_owned(), &second)].into(),
                None,
            );
            (change.cannot_start, change.notes.join("; "))
        };
        assert_eq!(judged(has("web", true)), (true, "error: on n1, n2: no user".into()));
        assert_eq!(judged(has("db", true)), (false, "warning: on n1: no user".into()));
        assert!(!judged(has("web", false)).0);
        let silent = "warning: on n1: no user; users and programs weren't checked on n2: old";
        assert_eq!(judged(Err("old".into())), (false, silent.into()));
    }

    #[tokio::test]
    async fn a_dry_run_asks_the_nodes_that_may_run_the_workload() {
        let stage = TestCluster::founded();
        let (shared, mut live, mut address) = (SharedLedger::of(&stage), stage.live.clone(), String::new());
        for id in [3, 2, 1] {
            address = shared.agent(id, ClusterSnapshot { is_leader: id == 1, ..live.clone() }).serve().await;
            let member = Arc::make_mut(&mut live.members).get_mut(&NodeId(id)).unwrap();
            Arc::make_mut(member).address.clone_from(&address);
        }
        let mut client =
            WorkloadServiceClient::new(endpoint(&address, None).unwrap().connect().await.unwrap());
        let mut wrong = WorkloadSpec::new("wrong", Kind::Singleton, &["/no/such/program"]);
        wrong.placement.require = "name != 'n2'".into();
        let specs = vec![to_wire(&WorkloadSpec::new("right", Kind::Singleton, &["sh"])), to_wire(&wrong)];
        let request = v1::ApplyWorkloadsRequest { specs, dry_run: true, ..Default::default() };
        let changes = client.apply_workloads(request).await.unwrap().into_inner().changes;
        assert!(!changes[0].cannot_start && changes[0].notes.is_empty(), "{changes:?}");
        assert!(changes[1].cannot_start);
        assert_eq!(changes[1].notes, ["error: on n1, n3: exec.command: /no/such/program doesn't exist"]);
    }
}
