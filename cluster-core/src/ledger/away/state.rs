//! Instances that may run although no slot has them, and what must wait for them. apply.rs has the rules.
//!
//! The end of a node's short lease proves nothing about its instances under the long lease, or without one. So the ledger
//! keeps them as *away* until their end is proven, or until their node returns and they get their slots back.

use crate::{
    ids::{LeaseEpoch, NodeId},
    ledger::{Ledger, Placement, WorkloadSpec, is_default},
    time::WallTime,
};
use serde::{Deserialize, Serialize};

/// An instance on a lost node, or a surplus replica after such a node has returned. It outlives its workload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Away {
    pub index: u32,
    /// As it was last known. Once it is evicted, the instance never gets its slot back.
    pub placement: Placement,
    pub since: WallTime,
    /// `WorkloadSpec::is_exclusive` of the version that it runs by.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_exclusive: bool,
    /// Its unit of systemd.
    #[serde(default, skip_serializing_if = "is_default")]
    pub unit: Option<String>,
    /// Its data directory.
    #[serde(default, skip_serializing_if = "is_default")]
    pub path: Option<String>,
}

impl Away {
    fn has_unit_of(&self, spec: &WorkloadSpec) -> bool {
        spec.driver.unit().is_some_and(|unit| self.unit.as_deref() == Some(unit))
    }

    fn has_port_or_path_of(&self, spec: &WorkloadSpec) -> bool {
        let has_port = |port: &u16| self.placement.ports.values().any(|own| own == port);
        spec.ports.values().any(has_port)
            || spec.storage.snapshots().is_some_and(|data| self.path.as_ref() == Some(&data.path))
    }
}

impl Ledger {
    /// All instances that are away, with the names of their workloads.
    pub fn all_away(&self) -> impl Iterator<Item = (&str, &Away)> {
        self.away.iter().flat_map(|(name, all)| all.iter().map(move |away| (name.as_str(), away)))
    }

    pub fn away_on(&self, node: NodeId) -> impl Iterator<Item = (&str, &Away)> {
        self.all_away().filter(move |(_, away)| away.placement.node == node)
    }

    /// How many instances may run on the node, placed or away.
    #[must_use]
    pub fn instances_on(&self, node: NodeId) -> usize {
        self.placements_on(node).count() + self.away_on(node).count()
    }

    /// An instance that is away and must have ended before this one starts, with the name of its workload.
    ///
    /// An exclusive instance also waits for those of a deleted workload with its port or its data directory: that is the
    /// same service under another name.
    #[must_use]
    pub fn blocking_away(&self, name: &str, index: u32) -> Option<(&str, &Away)> {
        if self.away.is_empty() {
            return None;
        }
        let spec = &self.workloads.get(name)?.spec;
        let is_exclusive = spec.is_exclusive();
        let excludes =
            |away: &&Away| spec.runs_once() || (away.index == index && (is_exclusive || away.is_exclusive));
        let own = self
            .away
            .get_key_value(name)
            .and_then(|(name, all)| Some((name.as_str(), all.iter().find(excludes)?)));
        if own.is_some() || !is_exclusive {
            return own;
        }
        let is_deleted = |other: &str| self.workloads.get(other).is_none_or(|workload| workload.deleted);
        self.all_away().find(|(other, away)| {
            *other != name
                && (away.has_unit_of(spec) || (away.has_port_or_path_of(spec) && is_deleted(other)))
        })
    }

    /// Whether the node may run an exclusive instance that no lease ends. Only its host being off proves that end.
    #[must_use]
    pub fn runs_exclusive_without_lease(&self, node: NodeId) -> bool {
        let has_none = |placement: &Placement| placement.epoch == LeaseEpoch::NONE;
        self.away_on(node).any(|(_, away)| away.is_exclusive && has_none(&away.placement))
            || self
                .placements_on(node)
                .any(|(name, _, p)| has_none(p) && self.workloads[name].spec_of(p).is_exclusive())
    }
}
