//! The rehearsals of a workload.

use super::{ApiView, timestamp};
use cluster_core::{
    ledger::{Rehearsal, RehearsalVerdict, Workload},
    rehearsal,
};
use holdfast_language::facts;
use holdfast_proto::v1;

impl ApiView<'_> {
    pub(super) fn rehearsals(&self, workload: &Workload) -> Option<v1::Rehearsals> {
        let known = workload.rehearsals.as_ref()?;
        let waiting = known.order.iter().flat_map(|order| &order.hosts);
        let has_copy = |result: &&Rehearsal| rehearsal::could_move_to(self.ledger, workload, result.node);
        let mut results: Vec<v1::Rehearsal> =
            known.results.values().filter(has_copy).map(|result| self.rehearsal(result)).collect();
        results.sort_by(|one, other| one.node.cmp(&other.node));
        results.extend(known.of_snapshot.iter().map(|result| self.rehearsal(result)));
        Some(v1::Rehearsals {
            order: known.order.as_ref().map(|order| order.id),
            waiting_nodes: waiting.map(|node| self.ledger.node_name(*node)).collect(),
            results,
        })
    }

    fn rehearsal(&self, known: &Rehearsal) -> v1::Rehearsal {
        let result = match known.verdict {
            RehearsalVerdict::Passed => v1::RehearsalResult::Passed,
            RehearsalVerdict::Failed => v1::RehearsalResult::Failed,
            RehearsalVerdict::Inconclusive | RehearsalVerdict::NotTried => v1::RehearsalResult::Inconclusive,
            RehearsalVerdict::Refused => v1::RehearsalResult::Refused,
        };
        v1::Rehearsal {
            order: known.order,
            node: self.ledger.node_name(known.node),
            result: result.into(),
            ended_at: Some(timestamp(known.ended_at)),
            snapshot: known.snapshot.clone(),
            healthy_after_ms: known.healthy_after_ms,
            data_at: known.data_at.map(timestamp),
            reason: (!known.reason.is_empty()).then(|| known.reason.to_string()),
            reason_fact: facts::of(&known.reason),
            last_lines: facts::sentences(&known.lines),
        }
    }
}
