//! What a volume's server needs to know beside its duty.

use super::Volume;
use crate::{
    ids::NodeId,
    ledger::{Driver, Revocation, VOLUME_PORT, VolumeSpec, VolumeUsage},
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A volume without `size` grows by half when it is this full.
const GROWS_AT_PERCENT: u32 = 60;

/// A server outlives the agent that started it, so this format is stable.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeOrders {
    pub task: Task,
    /// Identifies the images of this volume. `None` until the adoption is recorded.
    pub system: Option<u64>,
    /// The primary was promoted in order to adopt its host's directory.
    pub adopts: bool,
    /// It is proven that the service doesn't run on this host.
    pub service_is_stopped: bool,
    /// Who owns a new directory.
    pub user: Option<String>,
    /// The service knows users by their numbers, as in a container, and not by the host's names.
    pub has_numeric_owners: bool,
    pub peers: BTreeMap<NodeId, PeerAddress>,
    /// Each image should have at least this capacity.
    pub allocate_bytes: u64,
    /// Each running server has this capacity, so the file system may grow to it.
    pub usable_bytes: u64,
    /// The newest order to compare the copies. Zero: none.
    pub verification: u64,
    /// The comparison runs at a low rate.
    #[serde(default)]
    pub verifies_slowly: bool,
    /// A rebuild sets this host's image aside instead of deleting it, because its content is in doubt.
    #[serde(default)]
    pub keeps_image: bool,
    /// The service's systemd unit.
    #[serde(default)]
    pub unit: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Task {
    Serve,
    /// Replace the mount by a plain directory with the same content.
    GiveBack,
    /// The volume is being removed.
    Retire,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerAddress {
    /// Those of its agent, as `HOST:PORT`.
    pub addresses: Vec<String>,
    pub port: u16,
}

impl Volume<'_> {
    pub(in crate::database) fn orders(&self, me: NodeId) -> VolumeOrders {
        let service = self.service().map(|service| &service.spec);
        let others = self.copies.nodes().filter(|node| *node != me);
        let integrity = &self.copies.roles.volume.integrity;
        VolumeOrders {
            task: match service {
                Some(service) if service.volume.is_some() => Task::Serve,
                Some(_) => Task::GiveBack,
                None => Task::Retire,
            },
            system: self.copies.roles.system,
            adopts: self.copies.roles.adopts,
            service_is_stopped: self.service_is_stopped_on(me),
            user: service
                .filter(|service| service.driver == Driver::Exec)
                .and_then(|service| service.exec.user.clone()),
            has_numeric_owners: service.is_some_and(|service| service.driver.uses_containers()),
            peers: others.filter_map(|node| Some((node, self.address_of(node)?))).collect(),
            allocate_bytes: self.wanted_bytes(),
            usable_bytes: self.usable_bytes(),
            verification: self.copies.roles.verification,
            verifies_slowly: integrity.is_routine,
            keeps_image: !integrity.damaged.is_empty() || integrity.undecided_blocks > 0,
            unit: service.and_then(|service| match &service.driver {
                Driver::Systemd { unit } => Some(unit.clone()),
                Driver::Exec | Driver::Docker(_) | Driver::Compose(_) => None,
            }),
        }
    }

    fn address_of(&self, node: NodeId) -> Option<PeerAddress> {
        let profile = &self.copies.ledger.nodes.get(&node)?.profile;
        let addresses =
            [&profile.address, &profile.second_address].into_iter().filter(|address| !address.is_empty());
        let port = *self.copies.server(node)?.placement.ports.get(VOLUME_PORT)?;
        Some(PeerAddress { addresses: addresses.cloned().collect(), port })
    }

    fn service_is_stopped_on(&self, node: NodeId) -> bool {
        let ledger = self.copies.ledger;
        let Some((service, slot)) = self.service().zip(self.service_slot()) else { return false };
        let may_hold_it = |revocation: &Revocation| {
            revocation.node == node
                && revocation.safe_at.is_none()
                && revocation.held.iter().any(|held| held.workload == self.service_name)
        };
        let unit_is_stopped = match &service.spec.driver {
            Driver::Systemd { unit } => {
                ledger.nodes.get(&node).is_some_and(|node| node.profile.units.get(unit) == Some(&false))
            }
            Driver::Exec | Driver::Docker(_) | Driver::Compose(_) => true,
        };
        // An adoption that was overtaken by a move of the service must not finish.
        let has_data_here = self.is_adopted() || super::last_node_of(service).is_none_or(|last| last == node);
        slot.placement.is_none()
            && unit_is_stopped
            && has_data_here
            && !ledger.away_on(node).any(|(name, _)| name == self.service_name)
            && !ledger.revocations.values().any(may_hold_it)
    }

    /// The size to which the file system may grow: what is wanted now, as far as each running server has the capacity. An
    /// image may be larger, from a `size` that was withdrawn.
    #[must_use]
    pub fn usable_bytes(&self) -> u64 {
        let wanted = match (self.spec.size_bytes, self.usage()) {
            (Some(size), None) => size,
            _ => self.wanted_bytes(),
        };
        self.capacities().min().unwrap_or(0).min(wanted.next_multiple_of(VolumeSpec::SIZE_STEP))
    }

    /// A new primary reports none before its mount.
    fn usage(&self) -> Option<VolumeUsage> {
        self.report_of_primary().and_then(|report| report.usage).or(self.copies.roles.volume.usage)
    }

    fn capacities(&self) -> impl Iterator<Item = u64> {
        let reports = self.copies.nodes().filter_map(|node| self.report_of(node));
        reports.map(|report| report.capacity_bytes).filter(|bytes| *bytes > 0)
    }

    fn wanted_bytes(&self) -> u64 {
        let usage = self.usage();
        let filling = usage.filter(|usage| usage.used_percent >= GROWS_AT_PERCENT);
        let grown = filling.map(|usage| usage.size_bytes.saturating_add(usage.size_bytes / 2));
        let asked = self.spec.size_bytes.or(grown);
        // Space that the file system doesn't use yet obliges nobody, so a size that doesn't fit can be withdrawn.
        let capacity = || self.report_of_primary().map(|report| report.capacity_bytes);
        let in_use = usage.map(|usage| usage.size_bytes).or_else(capacity);
        asked.max(in_use).unwrap_or(0).min(*VolumeSpec::SIZE_BYTES.end())
    }
}
