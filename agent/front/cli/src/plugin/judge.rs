//! Turns answers of an agent into the states of a monitoring plugin. What warns and what is critical follows `holdfast
//! status`, unless ranges say otherwise.

use super::{
    range::Range,
    report::{Report, State, Value},
};
use crate::{
    failure,
    node::{agent_trouble, scheduling_word},
    text::{RenderContext, ago, count, word},
    workload::protection,
};
use holdfast_language::facts;
use holdfast_proto::v1::{
    AgentState, Condition, Failure, GetStatusResponse, Health, InstanceState, Node, NodeState,
    ProtectionState, Scheduling, Workload,
};

/// `--warning` and `--critical`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Limits {
    pub warning: Option<Range>,
    pub critical: Option<Range>,
}

impl Limits {
    /// `warns` and `is_critical` count where there is no range.
    fn judge(&self, value: u64, warns: bool, is_critical: bool) -> State {
        let is_violated = |range: &Option<Range>, otherwise: bool| {
            range.as_ref().map_or(otherwise, |range| range.is_violated(value))
        };
        if is_violated(&self.critical, is_critical) {
            State::Critical
        } else if is_violated(&self.warning, warns) {
            State::Warning
        } else {
            State::Ok
        }
    }

    fn value(&self, value: Value) -> Value {
        Value { warning: self.warning.clone(), critical: self.critical.clone(), ..value }
    }
}

/// `critical` is for the number of lost nodes.
pub fn cluster(status: &GetStatusResponse, critical: Option<Range>) -> Report {
    let in_state = |state| status.nodes.iter().filter(|node| node.state() == state).count() as u64;
    let (alive, dead) = (in_state(NodeState::Alive), in_state(NodeState::Dead));
    let all = alive + dead + in_state(NodeState::Suspect);
    let limits = Limits { warning: None, critical };
    let (state, health) = match status.health() {
        _ if status.leader.is_none() => (State::Critical, "has no leader"),
        Health::Healthy => (State::Ok, "is healthy"),
        Health::Degraded => (State::Warning, "is degraded"),
        Health::Critical | Health::Unspecified => (State::Critical, "is in a critical state"),
    };
    let too_many = limits.judge(dead, false, false) == State::Critical;
    let state = if too_many { State::Critical } else { state };
    let cause = match status.reasons.first() {
        _ if too_many => format!(", {} lost", count(dead, "node")),
        Some(reason) if state != State::Ok => format!(": {reason}"),
        _ => format!(", {}", count(all, "node")),
    };
    let voters = u64::from(status.voters);
    Report {
        state,
        summary: format!("cluster {} {health}{cause}", status.cluster),
        details: status.reasons.clone(),
        values: vec![
            Value::of("nodes_alive", alive, all),
            limits.value(Value::of("nodes_dead", dead, all)),
            Value::of("voters_online", status.voters_online.into(), voters),
            Value::new("failures", status.open_failures.into()),
            Value::new("alerts", status.alerts_firing.into()),
        ],
    }
}

/// A dead node is critical, so that Nagios can use this check for hosts: there, critical and unknown mean down.
pub fn node(node: &Node, view: RenderContext) -> Report {
    let name = &node.name;
    let since = ago(node.changed_at.as_ref(), view);
    let trouble = agent_trouble(node).or_else(|| node.unreachable.clone());
    let (state, text) = match (node.state(), trouble) {
        (NodeState::Dead, _) => (State::Critical, format!("node {name} is dead (since {since})")),
        (NodeState::Left | NodeState::Unspecified, _) => {
            (State::Unknown, format!("node {name} has left the cluster; remove this check"))
        }
        (NodeState::Suspect, _) => {
            (State::Warning, format!("node {name} is suspect, as its heartbeats are missing"))
        }
        (NodeState::Alive, Some(trouble)) => (State::Warning, format!("node {name} is alive, but {trouble}")),
        (NodeState::Alive, None) if node.scheduling() == Scheduling::Quarantined => {
            (State::Warning, format!("node {name} is quarantined and gets no new instances"))
        }
        (NodeState::Alive, None) if node.scheduling() == Scheduling::Eligible => {
            (State::Ok, format!("node {name} is alive"))
        }
        (NodeState::Alive, None) => {
            (State::Ok, format!("node {name} is alive and {}", scheduling_word(node)))
        }
    };
    let details = node.workloads.iter().map(|workload| format!("workload {workload}")).collect();
    let agent = u64::from(node.agent() == AgentState::Up);
    let values = vec![Value::new("workloads", node.workloads.len() as u64), Value::of("agent_up", agent, 1)];
    Report { state, summary: text, details, values }
}

/// `limits` are for the number of healthy instances. In a healthy cluster, an instance that isn't healthy yet counts as
/// starting.
pub fn workload(workload: &Workload, status: &GetStatusResponse, limits: &Limits) -> Report {
    let Workload { name, desired, running, healthy, .. } = workload;
    let counts = format!("{running} of {} running, {healthy} healthy", count(*desired, "instance"));
    let (state, text) = if status.leader.is_none() {
        (State::Critical, "may not run, as the cluster has no leader".to_owned())
    } else if workload.stopped {
        (State::Ok, "is stopped by an operator".to_owned())
    } else {
        let misses = running.min(healthy) < desired;
        let fails = misses && !workload.starting && status.health() != Health::Healthy;
        let has = |condition| workload.instances.iter().any(|instance| instance.assess() == condition);
        let is_down =
            workload.steadily_running() == 0 || (has(Condition::Unhealthy) && !has(Condition::Running));
        let state = limits.judge((*healthy).into(), fails, fails && is_down);
        let is_starting = misses && !fails;
        (state, if is_starting { format!("is starting, {counts}") } else { counts })
    };
    let risk = workload.protection.as_ref().filter(|found| found.state() == ProtectionState::AtRisk);
    let problems =
        facts::texts(&status.reasons, &status.reasons_facts).into_iter().take(status.problem_count as usize);
    let problem = risk
        .map(protection::summary)
        .or_else(|| problems.filter(|why| why.is_about(name)).map(String::from).next());
    let (state, text) = match problem.filter(|_| state == State::Ok && limits.warning.is_none()) {
        Some(problem) => (State::Warning, format!("{text}; {problem}")),
        None if workload.maintenance_until.is_some() => (state, format!("{text}; it is in maintenance mode")),
        None => (state, text),
    };
    let details = workload.instances.iter().map(|instance| {
        let node = instance.node.as_ref().map_or_else(String::new, |node| format!(" on {node}"));
        let state = word(instance.state().as_str_name(), "INSTANCE_STATE_");
        let detail = instance.detail.as_ref().filter(|_| instance.state() != InstanceState::Running);
        let detail = detail.map_or_else(String::new, |detail| format!(": {detail}"));
        format!("instance {}{node} is {state}{detail}", instance.index)
    });
    let desired = u64::from(*desired);
    Report {
        state,
        summary: format!("workload {name}: {text}"),
        details: details.collect(),
        values: vec![
            Value::of("running", (*running).into(), desired),
            limits.value(Value::of("healthy", (*healthy).into(), desired)),
        ],
    }
}

/// `limits` are for the number of failures that haven't ended. By default, one is a warning.
pub fn failures(failures: &[Failure], limits: Limits, view: RenderContext) -> Report {
    let limits = Limits { warning: limits.warning.or_else(|| Some(Range::up_to(0))), ..limits };
    let number = failures.len() as u64;
    let describe = |failure: &Failure| {
        let cause = failure.diagnosis.as_ref().map_or("", |diagnosis| &diagnosis.summary);
        let cause = if cause.is_empty() { String::new() } else { format!(": {cause}") };
        let (subject, state) = (failure::subject(failure), failure::state_word(failure));
        format!(
            "failure {} of {subject}, {state}, {}{cause}",
            failure.id,
            ago(failure.detected_at.as_ref(), view)
        )
    };
    let newest = failures.first().map(describe);
    Report {
        state: limits.judge(number, false, false),
        summary: match newest {
            None => "no open failures".to_owned(),
            Some(newest) => format!("{}, the newest: {newest}", count(number, "open failure")),
        },
        details: failures.iter().map(describe).collect(),
        values: vec![limits.value(Value::new("failures", number))],
    }
}

#[cfg(test)]
#[path = "judge_tests.rs"]
mod tests;
