//! The leader's part in rehearsals: orders those that are due, and doesn't wait for a host that can't answer.

use super::{Key, Round, Wait};
use crate::{
    database::volume::Volume,
    ids::NodeId,
    ledger::{Body, Mark, Node, RehearsalChange, RehearsalOrder, RehearsalVerdict, Workload},
    rehearsal,
    text::catalogue::rehearsals,
    time::WallTime,
};
use core::time::Duration;

/// Includes the restore of a snapshot, and the wait for other rehearsals on that host.
const TURN_MAX: Duration = Duration::from_hours(12);
/// A host that couldn't rehearse is asked again after this time, unless `rehearse.every` is shorter.
const RETRY_AFTER: Duration = Duration::from_hours(1);
/// The same for the time that the service must have served, so that a rehearsal doesn't compete with a recovery.
const CALM_FOR: Duration = Duration::from_mins(1);

impl Round<'_, '_> {
    pub(super) fn decide_rehearsals(&mut self) {
        let ledger = self.view.ledger;
        for (name, workload) in ledger.workloads.marked(Mark::Rehearsed).filter(|(_, one)| !one.deleted) {
            let order = workload.rehearsals.as_ref().and_then(|known| known.order.as_ref());
            let change = match order {
                Some(order) => self.skipped_turn(order),
                None => self.disproven_failure(workload).or_else(|| self.due_rehearsal(workload)),
            };
            if let Some(change) = change {
                let body = Body::RehearsalChanged { name: name.to_owned(), change };
                self.propose(Key::Rehearsal(name.to_owned()), body);
            }
        }
    }

    fn skipped_turn(&mut self, order: &RehearsalOrder) -> Option<RehearsalChange> {
        let (node, since) = (*order.hosts.first()?, order.turn_began_at);
        let reason = if !self.view.ledger.nodes.get(&node).is_some_and(Node::is_there) {
            rehearsals::HOST_AWAY.text()
        } else if self.has_lasted(Wait::Rehearsal(since), since, TURN_MAX) {
            rehearsals::NO_REPORT.with(&[&TURN_MAX])
        } else {
            return None;
        };
        Some(RehearsalChange::Skipped { order: order.id, node, reason })
    }

    /// A host that really serves needs no rehearsal as a proof.
    fn disproven_failure(&mut self, workload: &Workload) -> Option<RehearsalChange> {
        let (node, since) = serving(workload)?;
        rehearsal::failure(workload, node)?;
        let has_proven = self.has_lasted(Wait::Rehearsal(since), since, CALM_FOR);
        has_proven.then_some(RehearsalChange::Forgotten { on: Some(node) })
    }

    fn due_rehearsal(&mut self, workload: &Workload) -> Option<RehearsalChange> {
        let (ledger, name) = (self.view.ledger, &workload.spec.name);
        let every = Duration::from_millis(workload.spec.rehearse_every_ms?);
        let (volume, (_, since)) = Volume::of_service(ledger, name).zip(serving(workload))?;
        let is_calm = self.has_lasted(Wait::Rehearsal(since), since, CALM_FOR.min(every))
            && workload.update.is_none()
            && volume.copies.roles.switch.is_none()
            && ledger.cluster_stop.is_none()
            && !ledger.maintenance.covers(name);
        let mut hosts = rehearsal::standbys(ledger, workload);
        hosts.retain(|node| {
            let last = workload.rehearsals.as_ref().and_then(|known| known.results.get(node));
            let is_due = last.is_none_or(|last| {
                let pause =
                    if last.verdict == RehearsalVerdict::NotTried { every.min(RETRY_AFTER) } else { every };
                self.has_lasted(Wait::Rehearsal(last.ended_at), last.ended_at, pause)
            });
            is_due && volume.copies.is_current(*node)
        });
        (is_calm && !hosts.is_empty() && !rehearsal::is_under_way(ledger, workload))
            .then_some(RehearsalChange::Due { hosts })
    }
}

/// Where the service serves, and since when.
fn serving(workload: &Workload) -> Option<(NodeId, WallTime)> {
    workload
        .placed()
        .find_map(|placement| Some((placement.node, placement.serves_since(workload.spec_of(placement))?)))
}
