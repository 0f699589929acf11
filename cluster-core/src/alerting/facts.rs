//! Facts: the variables of nodes and workloads for users' rules, from the ledger and from what the leader hears of the
//! nodes.
//!
//! Not here: the variables of alerts (`condition`), and the evaluation of rules (`user_rules`).

use super::{condition::Facts, expression, measured};
use crate::{
    ids::NodeId,
    ledger::{
        AgentState, InstanceState, Kind, Ledger, Node, NodeState, Over, Placement, Role, Scheduling, Workload,
    },
    membership::Vitals,
    metrics::{Metric, Scope},
    recovery::{Heard, RecoveryView},
};
use cel::Value;
use std::collections::BTreeMap;

/// The variables of a node. The percentages and `health_score` are its vitals. They aren't known for a node that isn't
/// heard or hasn't sent any.
pub const NODE_VARIABLES: [&str; 16] = [
    "name",
    "zone",
    "role",
    "labels",
    "state",
    "scheduling",
    "agent",
    "sick",
    "instances",
    "load_percent",
    "memory_percent",
    "disk_percent",
    "cpu_pressure_percent",
    "memory_pressure_percent",
    "io_pressure_percent",
    "health_score",
];
/// The variables of `placement.require`.
pub const PLACE_VARIABLES: [&str; 3] = ["name", "zone", "labels"];
/// The variables of a workload.
pub const WORKLOAD_VARIABLES: [&str; 7] =
    ["name", "kind", "desired", "running", "healthy", "restarts", "stopped"];

/// The number of instances placed on each node, counted once for all nodes.
#[must_use]
pub fn placed(ledger: &Ledger) -> BTreeMap<NodeId, i64> {
    let mut placed = BTreeMap::new();
    for (_, _, placement) in ledger.placements() {
        *placed.entry(placement.node).or_default() += 1;
    }
    placed
}

#[must_use]
pub fn of_node(view: &RecoveryView<'_>, id: NodeId, node: &Node, instances: i64) -> Facts {
    let heard = view.live.heard.get(&id).copied();
    let vitals = heard.and_then(|_| view.live.vitals.get(&id));
    let mut facts = node_facts(node, heard, vitals, instances);
    let measured = view.live.facts.get(&id).into_iter().flatten();
    let own = measured
        .filter(|((workload, name), _)| workload.is_empty() && !NODE_VARIABLES.contains(&name.as_str()));
    for ((_, name), value) in own {
        facts.context.add_variable_from_value(name.clone(), Value::Float(*value));
    }
    facts
}

/// The variables of a node for `placement.require`: those that stay the same while its agent runs.
#[must_use]
pub fn of_place(node: &Node) -> Facts {
    let profile = &node.profile;
    let mut context = expression::context();
    context.add_variable_from_value("name", profile.name.clone());
    context.add_variable_from_value("zone", profile.zone.clone());
    context.add_variable("labels", &profile.labels).expect("a map of strings always becomes a value");
    Facts { context, variables: &PLACE_VARIABLES }
}

/// The variables of a node that don't depend on its state.
pub(super) fn fixed_of_node(node: &Node) -> Facts {
    let mut context = of_place(node).context;
    context.add_variable_from_value("role", role(node.profile.role).to_owned());
    Facts { context, variables: measured::NODE.as_slice() }
}

/// The variables of a workload that don't depend on its state.
pub(super) fn fixed_of_workload(name: &str, workload: &Workload) -> Facts {
    let mut context = expression::context();
    context.add_variable_from_value("name", name.to_owned());
    context.add_variable_from_value("kind", workload.spec.kind.word().to_owned());
    Facts { context, variables: measured::WORKLOAD.as_slice() }
}

const fn role(role: Role) -> &'static str {
    match role {
        Role::Member => "member",
        Role::Witness => "witness",
    }
}

fn node_facts(node: &Node, heard: Option<Heard>, vitals: Option<&Vitals>, instances: i64) -> Facts {
    let profile = &node.profile;
    let mut context = expression::context();
    let scheduling = match node.scheduling {
        Scheduling::Eligible => "eligible",
        Scheduling::Draining => "draining",
        Scheduling::Drained => "drained",
        Scheduling::Quarantined => "quarantined",
    };
    let (state, agent) = match (node.state, heard) {
        (NodeState::Dead, _) => ("dead", "gone"),
        (NodeState::Left, _) => ("left", "gone"),
        (NodeState::Alive, Some(Heard::Suspect) | None) => ("suspect", agent(node.agent.state)),
        (NodeState::Alive, _) => ("alive", agent(node.agent.state)),
    };
    let texts = [
        ("name", profile.name.as_str()),
        ("zone", &profile.zone),
        ("role", role(profile.role)),
        ("state", state),
        ("scheduling", scheduling),
        ("agent", agent),
    ];
    for (name, text) in texts {
        context.add_variable_from_value(name, text.to_owned());
    }
    context.add_variable("labels", &profile.labels).expect("a map of strings always becomes a value");
    context.add_variable_from_value("sick", Value::Bool(heard == Some(Heard::Sick)));
    context.add_variable_from_value("instances", Value::Int(instances));
    if let Some(vitals) = vitals {
        let shares = [
            ("load_percent", vitals.load),
            ("memory_percent", vitals.memory),
            ("disk_percent", vitals.disk),
            ("cpu_pressure_percent", vitals.cpu_pressure),
            ("memory_pressure_percent", vitals.memory_pressure),
            ("io_pressure_percent", vitals.io_pressure),
        ];
        for (name, per_mille) in shares {
            context.add_variable_from_value(name, Value::Int(i64::from(per_mille / 10)));
        }
        context.add_variable_from_value("health_score", Value::Int(vitals.health.into()));
    }
    Facts { context, variables: measured::NODE.as_slice() }
}

fn agent(state: AgentState) -> &'static str {
    match state {
        AgentState::Up => "up",
        AgentState::Stalled => "stalled",
        AgentState::Gone => "gone",
    }
}

#[must_use]
pub fn of_workload(view: &RecoveryView<'_>, name: &str, workload: &Workload) -> Facts {
    let ledger = view.ledger;
    let dead = |id: NodeId| ledger.nodes.get(&id).is_some_and(|node| node.state == NodeState::Dead);
    let runs = |p: &&Placement| p.state == InstanceState::Running && p.evicted.is_none() && !dead(p.node);
    let placements = || workload.slots.values().filter_map(|slot| slot.placement.as_ref());
    let serves = |p: &&Placement| runs(p) && p.serves_since(workload.spec_of(p)).is_some();
    let number = |n: usize| i64::try_from(n).unwrap_or(i64::MAX);
    let running = [number(placements().filter(runs).count()), number(placements().filter(serves).count())];
    let restarts: i64 = placements().map(|placement| i64::from(placement.restarts)).sum();
    // A run that is over, or not due, isn't missing.
    let idle = workload.slots.values().filter(|slot| slot.idle).count();
    let desired = workload.desired().saturating_sub(u32::try_from(idle).unwrap_or(u32::MAX));
    let mut facts = workload_facts(name, workload.spec.kind, desired, running, restarts, workload.stopped);
    for (name, value) in worst_of_instances(view, name) {
        facts.context.add_variable_from_value(name, Value::Float(value));
    }
    facts
}

/// The nodes that run instances of a workload, if they are heard.
pub(super) fn heard_hosts<'a>(
    view: &'a RecoveryView<'_>,
    workload: &'a Workload,
) -> impl Iterator<Item = NodeId> + 'a {
    let placements = workload.slots.values().filter_map(|slot| slot.placement.as_ref());
    placements.map(|placement| placement.node).filter(|node| view.live.heard.contains_key(node))
}

/// Whether every node that runs instances of a workload has reported measurements of it.
pub(super) fn is_measured(view: &RecoveryView<'_>, name: &str, workload: &Workload) -> bool {
    heard_hosts(view, workload).all(|node| {
        let facts = view.live.facts.get(&node);
        facts.is_some_and(|facts| facts.keys().any(|(of, _)| of == name))
    })
}

/// What is measured of a workload, by variable. The instance with the worst value counts.
fn worst_of_instances(view: &RecoveryView<'_>, workload: &str) -> BTreeMap<String, f64> {
    let mut worst: BTreeMap<String, f64> = BTreeMap::new();
    let from = (workload.to_owned(), String::new());
    for facts in view.live.facts.values() {
        let own = facts.range(from.clone()..).take_while(|((of, _), _)| of == workload);
        for ((_, name), value) in own {
            let is_worse = |known: &f64| match Metric::find(Scope::Instance, name) {
                Some(metric) => metric.is_worse(*value, *known),
                None => value > known,
            };
            if worst.get(name).is_none_or(is_worse) {
                worst.insert(name.clone(), *value);
            }
        }
    }
    worst
}

fn workload_facts(
    name: &str,
    kind: Kind,
    desired: u32,
    [running, healthy]: [i64; 2],
    restarts: i64,
    stopped: bool,
) -> Facts {
    let mut context = expression::context();
    context.add_variable_from_value("name", name.to_owned());
    context.add_variable_from_value("kind", kind.word().to_owned());
    let numbers =
        [("desired", i64::from(desired)), ("running", running), ("healthy", healthy), ("restarts", restarts)];
    for (name, number) in numbers {
        context.add_variable_from_value(name, Value::Int(number));
    }
    context.add_variable_from_value("stopped", Value::Bool(stopped));
    Facts { context, variables: measured::WORKLOAD.as_slice() }
}

/// The subject that a new rule's condition is evaluated with. All its variables are known.
#[must_use]
pub fn sample(over: Over) -> Facts {
    let (scope, known, mut facts) = match over {
        Over::Nodes => {
            let facts = node_facts(&sample_node(), Some(Heard::Alive), Some(&Vitals::default()), 0);
            (Scope::Host, &NODE_VARIABLES[..], facts)
        }
        Over::Workloads => {
            let facts = workload_facts("counter", Kind::Singleton, 1, [1, 1], 0, false);
            (Scope::Instance, &WORKLOAD_VARIABLES[..], facts)
        }
    };
    for metric in
        Metric::ALL.iter().filter(|metric| metric.scope() == scope && !known.contains(&metric.name()))
    {
        facts.context.add_variable_from_value(metric.name(), Value::Float(0.0));
    }
    facts
}

#[must_use]
pub(super) fn sample_node() -> Node {
    Node {
        stops: false,
        job_limit: None,
        examination: None,
        outdated: Vec::new(),
        inventory: None,
        profile: crate::ledger::NodeProfile {
            name: "n1".to_owned(),
            zone: "a".to_owned(),
            ..Default::default()
        },
        state: NodeState::Alive,
        scheduling: Scheduling::Eligible,
        incarnation: Default::default(),
        boot: Default::default(),
        session: Default::default(),
        epoch: Default::default(),
        long_epoch: Default::default(),
        joined_at: Default::default(),
        changed_at: Default::default(),
        failure: None,
        death: None,
        agent: Default::default(),
        deaths: Vec::new(),
        held_back: None,
        off: None,
        fence_failure: None,
    }
}
