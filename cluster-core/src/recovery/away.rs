//! The leader's decisions about instances that are away (`ledger::Away`): when a surplus replica ends, and when a long
//! lease is revoked. Also which lease a new placement gets.

use super::{Key, Round, Wait};
use crate::{
    ids::{LeaseEpoch, NodeId},
    lease::{LONG_LEASE, LeaseKind},
    ledger::{Away, Body, Ledger, NodeState, WorkloadSpec},
    text::{
        Text,
        catalogue::{evidence, records},
    },
    voters,
};
use core::time::Duration;
use std::collections::BTreeSet;

/// How long the instance that stays must serve before the surplus one ends. By then a node that has returned has
/// reported what happened meanwhile.
const SURPLUS_AFTER: Duration = Duration::from_secs(5);
/// A host that has booted reports within this time that its instances have ended. That needs no revocation.
const REPORTS_WITHIN: Duration = Duration::from_secs(3);

/// The lease that an instance with this specification gets if it is placed now.
///
/// Of two hosts, neither can take over the other's work by itself. So the short lease would only end processes.
#[must_use]
pub fn lease_for(ledger: &Ledger, spec: &WorkloadSpec) -> LeaseKind {
    match spec.lease() {
        LeaseKind::Short if voters::is_pair(ledger) => LeaseKind::Long,
        kind => kind,
    }
}

impl Round<'_, '_> {
    /// `awaited`: the epochs whose end is all that some slot still waits for.
    pub(super) fn decide_away(&mut self, awaited: &BTreeSet<LeaseEpoch>) {
        let ledger = self.view.ledger;
        for (name, away) in ledger.all_away() {
            let epoch = away.placement.epoch;
            if epoch.is_long() && !ledger.revocations.contains_key(&epoch) {
                self.decide_long_lease(away, awaited.contains(&epoch));
            } else if away.placement.evicted.is_none() && ledger.is_back(away.placement.node) {
                self.decide_surplus(name, away);
            }
        }
        // Its keeper renews, but its agent is gone. Only a person's order takes its work away.
        for (id, node) in ledger.nodes.iter().filter(|(_, node)| node.state == NodeState::Dead) {
            let is_given_up =
                |(name, index, _)| ledger.slot(name, index).is_some_and(|slot| slot.loss_accepted.is_some());
            if ledger.placements_on(*id).any(is_given_up) {
                self.revoke_long(*id, node.long_epoch, &evidence::INSTANCES_ABANDONED.text());
            }
        }
    }

    fn decide_surplus(&mut self, name: &str, away: &Away) {
        let ledger = self.view.ledger;
        let Some(workload) = ledger.workloads.get(name).filter(|_| !ledger.maintenance.covers(name)) else {
            return;
        };
        let placement = workload.slots.get(&away.index).and_then(|slot| slot.placement.as_ref());
        let serves_since =
            placement.and_then(|p| p.serves_since(workload.spec_of(p))).map(|since| since.max(away.since));
        let generation = away.placement.generation;
        let must_leave =
            ledger.nodes.get(&away.placement.node).is_some_and(|node| node.scheduling.is_drained());
        let is_needless = serves_since
            .is_some_and(|since| self.has_lasted(Wait::Surplus(generation, since), since, SURPLUS_AFTER));
        if is_needless || must_leave {
            let (workload, index, reason) = (name.to_owned(), away.index, records::RUNS_ELSEWHERE.text());
            let body = Body::Evicted { workload, index, generation, reason, stays: false };
            self.propose(Key::Evict(name.to_owned(), index, generation), body);
        }
    }

    /// A revocation ends all instances under the lease. So it waits until a host that hears nobody has lost the lease
    /// anyway. That delays nothing, since the voters would promise the same time.
    fn decide_long_lease(&mut self, away: &Away, is_awaited: bool) {
        let ledger = self.view.ledger;
        let (id, epoch) = (away.placement.node, away.placement.epoch);
        let wait = Wait::Lease(away.placement.generation, away.since);
        if ledger.nodes.get(&id).is_none_or(|node| node.long_epoch != epoch) {
            if self.has_lasted(wait, away.since, REPORTS_WITHIN) {
                self.revoke_long(id, epoch, &evidence::LEASE_NOT_HELD.text());
            }
            return;
        }
        let has_expired = self.has_lasted(wait, away.since, LONG_LEASE);
        let is_in_use = ledger.is_back(id) || ledger.placements_on(id).any(|(_, _, p)| p.epoch == epoch);
        if has_expired && !is_in_use && (is_awaited || away.placement.evicted.is_some()) {
            self.revoke_long(id, epoch, &evidence::HOST_LOST.text());
        }
    }

    fn revoke_long(&mut self, node: NodeId, epoch: LeaseEpoch, why: &Text) {
        self.propose(
            Key::EndLease(epoch),
            Body::LongLeaseRevoked { node, epoch, evidence: vec![why.to_owned()] },
        );
    }
}
