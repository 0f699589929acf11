//! What has happened since a drill began, by the ledger, beside what was predicted.

use crate::{Begun, NodeFault};
use cluster_core::{
    ids::NodeId,
    ledger::{AgentState, Event, EventType, Failure, Ledger, NodeState, Subject, service_of_volume},
    recovery::what_if::Fault,
    time::span,
};
use holdfast_node::snapshot::{ClusterSnapshot, LiveState};
use holdfast_proto::v1;
use std::collections::BTreeMap;

/// A prediction that is off by less than this, and by less than half, counts as right.
const TOLERATED_MS: u64 = 1_000;

#[must_use]
pub fn report(begun: &Begun, running: bool, ledger: &Ledger, live: &ClusterSnapshot) -> v1::Drill {
    let nodes = begun.faults.iter().map(|fault| node(begun, fault, ledger, live)).collect();
    let instances = instances(begun, ledger);
    let differences = if running { Vec::new() } else { instances.iter().filter_map(difference).collect() };
    v1::Drill {
        id: format!("{:016x}", begun.id),
        state: if running { v1::DrillState::Running } else { v1::DrillState::Ended }.into(),
        started_at: Some(holdfast_proto::timestamp(begun.started_at.0)),
        ends_at: Some(holdfast_proto::timestamp(begun.ends_at.0)),
        nodes,
        instances,
        differences,
    }
}

/// The failures that were opened since the beginning, oldest first.
fn failures<'l>(begun: &Begun, ledger: &'l Ledger) -> impl Iterator<Item = &'l Failure> + use<'l> {
    let after = begun.after.index;
    ledger.failures.iter().filter(move |(id, _)| id.0 > after).map(|(_, failure)| failure)
}

fn node(begun: &Begun, fault: &NodeFault, ledger: &Ledger, live: &ClusterSnapshot) -> v1::DrilledNode {
    let died = failures(begun, ledger).find(|failure| failure.subject == Subject::Node(fault.node));
    let heard = live.members.get(&fault.node).is_some_and(|member| member.state == LiveState::Alive);
    let works = ledger.nodes.get(&fault.node).is_some_and(|node| {
        node.state == NodeState::Alive && node.agent.state == AgentState::Up && !node.scheduling.is_drained()
    });
    let kind = if fault.fault == Fault::Drained { v1::FaultKind::Drained } else { v1::FaultKind::Lost };
    v1::DrilledNode {
        node: ledger.node_name(fault.node),
        kind: kind.into(),
        detected_after_ms: died.map(|failure| failure.declared_at.since_ms(failure.last_seen_at)),
        back: heard && works,
    }
}

/// An interruption, as the ledger has it.
struct Actual {
    to: Option<NodeId>,
    /// `None` while it doesn't serve.
    away_ms: Option<u64>,
}

/// By workload, index, and the node on which the instance was interrupted.
type Key = (String, u32, NodeId);

fn instances(begun: &Begun, ledger: &Ledger) -> Vec<v1::DrilledInstance> {
    let mut actual: BTreeMap<Key, Actual> = BTreeMap::new();
    for (id, failure) in &ledger.failures {
        let Subject::Workload(name, index) = &failure.subject else { continue };
        if service_of_volume(name).is_some() {
            continue;
        }
        let steps = failure.steps.iter().filter(|step| step.started_at >= begun.started_at);
        let Some(from) = steps.filter_map(|step| step.from).next() else { continue };
        // A failure that had begun before goes on. Then the instance was away since its node was.
        let is_new = id.0 > begun.after.index;
        let lost = || failures(begun, ledger).find(|failure| failure.subject == Subject::Node(from));
        let Some(last_seen_at) = (if is_new { Some(failure) } else { lost() }).map(|f| f.last_seen_at) else {
            continue;
        };
        // The failure ends as of the moment at which the instance served again.
        let serves = failure.started_at.or(failure.recovered_at);
        let one = Actual {
            to: failure.steps.iter().rev().find_map(|step| step.to),
            away_ms: serves.map(|at| at.since_ms(last_seen_at)),
        };
        actual.entry((name.clone(), *index, from)).or_insert(one);
    }
    for predicted in begun.predicted.iter().filter(|predicted| predicted.planned) {
        let key = (predicted.workload.clone(), predicted.index, predicted.from);
        if let Some(moved) = planned_move(begun, ledger, &key) {
            actual.entry(key).or_insert(moved);
        }
    }
    let name = |node: NodeId| ledger.node_name(node);
    let predicted = begun.predicted.iter().map(|predicted| {
        let key = (predicted.workload.clone(), predicted.index, predicted.from);
        let one = actual.remove(&key);
        v1::DrilledInstance {
            workload: key.0,
            index: key.1,
            from: name(key.2),
            to: one.as_ref().and_then(|one| one.to).map(name),
            away_ms: one.and_then(|one| one.away_ms),
            predicted_to: predicted.placed.map(|(node, _)| name(node)),
            predicted_away_ms: predicted.away_ms(),
        }
    });
    let mut instances: Vec<v1::DrilledInstance> = predicted.collect();
    instances.extend(actual.into_iter().map(|((workload, index, from), one)| v1::DrilledInstance {
        workload,
        index,
        from: name(from),
        to: one.to.map(name),
        away_ms: one.away_ms,
        predicted_to: None,
        predicted_away_ms: None,
    }));
    instances
}

/// A move on order leaves no failure. Its times are those of the events.
fn planned_move(begun: &Begun, ledger: &Ledger, (name, index, from): &Key) -> Option<Actual> {
    let (shown, node) = (index.to_string(), ledger.node_name(*from));
    let is_about = |event: &&Event| {
        event.index > begun.after.index && event.subject == *name && event.fields.get("index") == Some(&shown)
    };
    let on = |event: &Event| event.fields.get("node").cloned().unwrap_or_default();
    let mut events = ledger.events.iter().map(|event| &**event).filter(is_about);
    let ended = events.find(|event| event.kind == EventType::InstanceExited && on(event) == node)?;
    let started = events.find(|event| event.kind == EventType::InstanceStarted)?;
    let (to, _) = ledger.node_by_name(&on(started))?;
    // If it is still there, the ledger also knows when it passed its health checks.
    let workload = ledger.workloads.get(name)?;
    let placement = workload.slots.get(index)?.placement.as_ref().filter(|placement| placement.node == to);
    let serves = match placement {
        Some(placement) => placement.serves_since(workload.spec_of(placement)),
        None => Some(started.time),
    };
    Some(Actual { to: Some(to), away_ms: serves.map(|at| at.since_ms(ended.time)) })
}

/// Where the simulation was wrong about an instance.
fn difference(one: &v1::DrilledInstance) -> Option<String> {
    let what = format!("{} {}", one.workload, one.index);
    let place = |node: &Option<String>| node.clone().unwrap_or_else(|| "no node".to_owned());
    if one.predicted_to.is_none() && one.predicted_away_ms.is_none() && one.away_ms.is_some() {
        return Some(format!("{what} was away, which wasn't predicted."));
    }
    if one.to != one.predicted_to && one.away_ms.is_some() {
        return Some(format!("{what} moved to {}, not to {}.", place(&one.to), place(&one.predicted_to)));
    }
    match (one.away_ms, one.predicted_away_ms) {
        (None, Some(_)) => Some(format!("{what} kept running, or isn't back yet.")),
        (Some(real), Some(said)) if real.abs_diff(said) > TOLERATED_MS.max(said / 2) => {
            Some(format!("{what} was away for {}, not for {}.", span(real), span(said)))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::ledger::Body;
    use holdfast_node::testing::TestCluster;
    use std::time::Duration;

    #[test]
    fn the_times_of_an_instance_are_those_of_its_failure() {
        let mut stage = TestCluster::healthy();
        let faults = vec![NodeFault {
            node: NodeId(2),
            fault: Fault::Lost,
            begins: Duration::ZERO,
            ends: Duration::from_secs(60),
        }];
        let (started_at, after) = (stage.now, stage.ledger.applied);
        let begun = Begun { id: 1, started_at, ends_at: started_at, after, faults, predicted: Vec::new() };
        let epoch = stage.ledger.nodes[&NodeId(2)].epoch;
        stage.now.0 += 1_000;
        stage.die(2);
        stage.play(Body::FailureOpened { subject: Subject::Node(NodeId(2)), caused_by: None });
        stage.play(Body::FailureOpened { subject: Subject::Workload("counter".into(), 0), caused_by: None });
        stage.now.0 += 1_000;
        stage.play(Body::EpochSafe { epoch, promises: Vec::new() });
        stage.place("counter", 3);
        let drill = report(&begun, false, &stage.ledger, &stage.live);
        let [one] = drill.instances.as_slice() else { panic!("{drill:?}") };
        assert_eq!((one.from.as_str(), one.to.as_deref()), ("n2", Some("n3")));
        assert!(one.away_ms.is_some_and(|ms| (2_000..2_100).contains(&ms)), "{one:?}");
        assert_eq!(drill.nodes[0].detected_after_ms, Some(1_010));
        assert_eq!(drill.differences, ["counter 0 was away, which wasn't predicted."]);
    }

    #[test]
    fn differences_name_what_the_simulation_got_wrong() {
        let one = |to: Option<&str>, away_ms, predicted_to: Option<&str>, predicted_away_ms| {
            difference(&v1::DrilledInstance {
                workload: "web".into(),
                to: to.map(Into::into),
                away_ms,
                predicted_to: predicted_to.map(Into::into),
                predicted_away_ms,
                ..Default::default()
            })
        };
        assert_eq!(one(Some("n2"), Some(2_900), Some("n2"), Some(2_100)), None);
        let said = |found: Option<String>| found.unwrap_or_default();
        assert_eq!(
            said(one(Some("n2"), Some(9_000), Some("n2"), Some(2_100))),
            "web 0 was away for 9 s, not for 2.10 s."
        );
        assert_eq!(
            said(one(Some("n3"), Some(2_000), Some("n2"), Some(2_100))),
            "web 0 moved to n3, not to n2."
        );
        assert!(said(one(Some("n3"), Some(2_000), None, None)).contains("wasn't predicted"));
        assert!(said(one(None, None, Some("n2"), Some(2_100))).contains("kept running"));
    }
}
