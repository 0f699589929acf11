//! The built-in rule about instances that take long to stop. A unit may have no time limit, and `WorkloadDown`
//! notices a stop that hangs only if it keeps a service down.

use super::{Draft, Evaluation, SLOW_STOP};
use crate::{
    ledger::{AgentState, InstanceState, Mark, NodeState, Placement, Severity, Workload},
    text::catalogue::alerts,
};
use core::time::Duration;
use std::collections::BTreeMap;

const SLOW_STOP_AFTER: Duration = Duration::from_mins(1);

impl Evaluation<'_> {
    pub(super) fn slow_stops(&mut self) {
        for (_, workload) in self.view.ledger.workloads.marked(Mark::Unsettled) {
            for (index, slot) in &workload.slots {
                if let Some(placement) = &slot.placement
                    && (placement.state == InstanceState::Stopping || !workload.wants(*index))
                {
                    self.slow_stop(workload, *index, placement);
                }
            }
        }
    }

    fn slow_stop(&mut self, workload: &Workload, index: u32, placement: &Placement) {
        let ledger = self.view.ledger;
        let name = &workload.spec.name;
        let key = format!("{SLOW_STOP}/{name}/{index}/{}", placement.generation);
        // NodeDead or AgentDown explains why a node doesn't confirm the stop.
        let node = ledger.nodes.get(&placement.node);
        let can_confirm =
            node.is_some_and(|node| node.state == NodeState::Alive && node.agent.state == AgentState::Up);
        let is_explained = !can_confirm || self.is_reported_as_overdue(name, index);
        if is_explained && !self.firing.contains_key(key.as_str()) {
            return;
        }
        // The ledger doesn't record when a stop began, so each leader counts from when it first sees the stop.
        let stopping_for = self.held_since(key.clone(), ledger.clock);
        if stopping_for >= SLOW_STOP_AFTER && stopping_for >= expected_time(workload, index, placement) {
            self.drafts.push((key, draft(name, index, &ledger.node_name(placement.node))));
        }
    }
}

/// A long `stop_timeout` says that long stops are normal. That doesn't apply while the service is down because of one.
fn expected_time(workload: &Workload, index: u32, placement: &Placement) -> Duration {
    let mut placements = workload.slots.values().filter_map(|slot| slot.placement.as_ref());
    let is_down = workload.wants(index) && !placements.any(|other| other.state == InstanceState::Running);
    if is_down {
        Duration::ZERO
    } else {
        let spec = workload.spec_of(placement);
        Duration::from_millis(spec.hands_over_within_ms() + spec.planned_stop_ms())
    }
}

fn draft(workload: &str, index: u32, node: &str) -> Draft {
    Draft {
        name: SLOW_STOP,
        severity: Severity::Warning,
        failure: None,
        labels: BTreeMap::from([
            ("workload".to_owned(), workload.to_owned()),
            ("index".to_owned(), index.to_string()),
            ("node".to_owned(), node.to_owned()),
        ]),
        summary: alerts::SLOW_STOP.with(&[&workload, &node]),
        description: vec![alerts::SLOW_STOP_ADVICE.with(&[&workload])],
    }
}
