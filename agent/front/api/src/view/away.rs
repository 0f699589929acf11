//! Instances that may run although they aren't placed, and instances whose lease isn't the one that they would get now.

use super::{
    ApiView,
    status::{Verdict, listed},
};
use cluster_core::{
    ids::LeaseEpoch,
    lease::LeaseKind,
    ledger::{Away, service_of_volume},
    recovery::lease_for,
    text::catalogue::status,
};
use holdfast_proto::v1;
use std::collections::{BTreeMap, BTreeSet};

pub(super) const fn lease_kind(epoch: LeaseEpoch) -> v1::LeaseKind {
    lease_to_wire(LeaseKind::of(epoch))
}

pub(super) const fn lease_to_wire(kind: LeaseKind) -> v1::LeaseKind {
    match kind {
        LeaseKind::Short => v1::LeaseKind::Short,
        LeaseKind::Long => v1::LeaseKind::Long,
        LeaseKind::None => v1::LeaseKind::None,
    }
}

impl ApiView<'_> {
    pub(super) fn away_instances(&self, workload: &str) -> Vec<v1::AwayInstance> {
        let shown = |away: &Away| v1::AwayInstance {
            index: away.index,
            node: self.name(away.placement.node),
            generation: away.placement.generation.0,
            lease: lease_kind(away.placement.epoch).into(),
            reachable: self.ledger.is_back(away.placement.node)
                && self.unreachable(away.placement.node).is_none(),
            ends_because: away.placement.evicted.clone().map(String::from),
        };
        self.ledger.away.get(workload).into_iter().flatten().map(shown).collect()
    }

    /// Names what may run on nodes that can't be reached. Those nodes have reasons of their own, which set the health.
    /// The servers of volumes are left out: without a lease, they can't write.
    pub(super) fn check_away(&self, verdict: &mut Verdict) {
        let mut by_node: BTreeMap<_, BTreeSet<String>> = BTreeMap::new();
        for (name, away) in self.ledger.all_away().filter(|(name, away)| {
            service_of_volume(name).is_none() && !self.ledger.is_back(away.placement.node)
        }) {
            by_node
                .entry((away.placement.node, away.placement.evicted.is_some()))
                .or_default()
                .insert(name.to_owned());
        }
        for ((node, is_to_end), names) in by_node {
            let (node, names) = (self.name(node), listed(&Vec::from_iter(names)));
            verdict.reasons.push(match is_to_end {
                true => status::AWAY_UNWANTED.with(&[&names, &node]),
                false => status::AWAY.with(&[&names, &node]),
            });
        }
    }

    /// Names the workloads with an instance that was started with another lease than it would get now.
    pub(super) fn check_leases(&self, verdict: &mut Verdict) {
        let has_other_lease = |workload: &cluster_core::ledger::Workload| {
            let kind = lease_for(self.ledger, &workload.spec);
            let mut placed = workload.slots.values().filter_map(|slot| slot.placement.as_ref());
            workload.spec.is_service()
                && placed.any(|p| p.evicted.is_none() && LeaseKind::of(p.epoch) != kind)
        };
        let workloads = self.ledger.listed_workloads().filter(|(_, workload)| has_other_lease(workload));
        let names: Vec<String> = workloads.map(|(name, _)| name.clone()).collect();
        if !names.is_empty() {
            verdict.reasons.push(status::OLD_LEASE_KIND.with(&[&listed(&names)]));
        }
    }
}
