//! What a volume's server needs to know beside its duty.

use super::Volume;
use crate::{
    ids::NodeId,
    ledger::{Revocation, VOLUME_PORT},
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A server outlives the agent that started it, so this format is stable.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeOrders {
    pub task: Task,
    /// Identifies the images of this volume. `None` until the adoption is recorded.
    pub system: Option<u64>,
    /// The primary was promoted in order to adopt its host's directory.
    pub adopts: bool,
    /// It is proven that the service doesn't run on this host. The other users of its files have stopped, too.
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
    /// A restore or an import may ask for space.
    #[serde(default)]
    pub grows_on_request: bool,
    /// The service doesn't wait for the copies on these nodes.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub reserves: BTreeSet<NodeId>,
    /// The further directories that the volume should have.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub also: Vec<String>,
    /// Those that it lacks may be copied from this host.
    #[serde(default)]
    pub has_newest_directories: bool,
    /// The copy stays usable while it catches up.
    #[serde(default)]
    pub keeps_undo_log: bool,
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
                Some(_) if self.is_wanted() => Task::Serve,
                Some(_) => Task::GiveBack,
                None => Task::Retire,
            },
            system: self.copies.roles.system,
            adopts: self.copies.roles.adopts,
            service_is_stopped: self.service_is_stopped_on(me),
            user: service
                .filter(|service| service.driver.capabilities().runs_host_command)
                .and_then(|service| service.exec.user.clone()),
            has_numeric_owners: service.is_some_and(|service| service.driver.capabilities().uses_containers),
            peers: others.filter_map(|node| Some((node, self.address_of(node)?))).collect(),
            allocate_bytes: self.wanted_bytes(),
            usable_bytes: self.usable_bytes(),
            verification: self.copies.roles.verification,
            grows_on_request: self.grows_on_request(),
            reserves: self.copies.nodes().filter(|node| self.copies.is_reserve(*node)).collect(),
            verifies_slowly: integrity.is_routine,
            keeps_image: !integrity.damaged.is_empty() || integrity.undecided_blocks > 0,
            unit: service.and_then(|service| service.driver.unit()).map(str::to_owned),
            also: self.spec.also.clone(),
            has_newest_directories: self.has_newest_directories(me),
            keeps_undo_log: self.keeps_undo_log(me),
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
        let unit_is_stopped = service.spec.driver.unit().is_none_or(|unit| {
            ledger.nodes.get(&node).is_some_and(|node| node.profile.units.get(unit) == Some(&false))
        });
        // An adoption that was overtaken by a move of the service must not finish.
        let has_data_here = self.is_adopted() || super::last_node_of(service).is_none_or(|last| last == node);
        slot.placement.is_none()
            && unit_is_stopped
            && has_data_here
            && !self.has_users_on(node)
            && !ledger.away_on(node).any(|(name, _)| name == self.service_name)
            && !ledger.revocations.values().any(may_hold_it)
    }
}
