//! Tells the address holder which addresses the instances on this node may have, and reports what it has to the ledger.

use super::{Instances, Key};
use cluster_core::{
    address::{Role, Standing},
    database::Database,
    ids::{Generation, InstanceId, LeaseEpoch, NodeId},
    ledger::{AddressSpec, AddressStatus, Hardware, Ledger, Report, Workload},
    time::Instant,
};
use holdfast_guard::address::protocol::Order;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    time::Duration,
};

/// A report that the ledger doesn't show by then is sent again.
const REPORT_AGAIN: Duration = Duration::from_secs(3);

/// What the ledger says about an address and this node. Part of the format of `stored`.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct WantedAddress {
    address: AddressSpec,
    standing: Standing,
    predecessors: BTreeSet<Hardware>,
    /// The primary of a database has the address under the lease of its role.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    role: Option<(InstanceId, Generation, LeaseEpoch)>,
}

impl WantedAddress {
    pub fn all(ledger: &Ledger, workload: &Workload, me: NodeId) -> Vec<Self> {
        let database = Database::of(ledger, workload);
        let primary = database.and_then(|database| database.leading()).map(|(primary, _)| primary);
        let role = primary
            .filter(|primary| primary.node == me)
            .map(|primary| (primary.instance, primary.generation, primary.epoch));
        if let Some(database) = database.filter(|_| role.is_none()) {
            return Self::left_by(&database, me);
        }
        let wanted = |address: &AddressSpec| {
            let candidates = ledger.address_candidates(workload, address.ip);
            let rank = candidates.iter().position(|node| *node == me).unwrap_or(candidates.len().max(1));
            let standing = match u32::try_from(rank).unwrap_or(u32::MAX) {
                _ if workload.spec.runs_once() || role.is_some() => Standing::Sole,
                0 => Standing::Owner,
                rank => Standing::Standby(rank),
            };
            Self {
                address: address.clone(),
                standing,
                predecessors: ledger.address_predecessors(workload, address.ip),
                role,
            }
        };
        workload.spec.addresses.iter().map(wanted).collect()
    }

    /// A former primary keeps an address until the next one has it, or until it may start as a standby. Meanwhile
    /// clients are refused, and try again at once. Without any answer they would wait for a second.
    fn left_by(database: &Database<'_>, me: NodeId) -> Vec<Self> {
        let Some((server, node)) = database.server(me).zip(database.ledger.nodes.get(&me)) else {
            return Vec::new();
        };
        let role = Some((server.placement.instance, server.placement.generation, node.epoch));
        let is_only_here = |address: &&AddressSpec| {
            node.epoch.is_short() && database.workload.address_holders(address.ip).into_iter().eq([me])
        };
        let left = |address: &AddressSpec| Self {
            address: address.clone(),
            standing: Standing::Leaving,
            predecessors: BTreeSet::new(),
            role,
        };
        database.workload.spec.addresses.iter().filter(is_only_here).map(left).collect()
    }
}

/// What the ledger has about the addresses of one placement on this node.
pub(super) struct Reported {
    pub generation: Generation,
    pub statuses: Vec<AddressStatus>,
}

/// The reports that are on their way, with their times.
pub(super) type Sent = BTreeMap<Key, (Vec<AddressStatus>, Instant)>;

impl Instances {
    /// Sends the orders, once it is known what this node runs.
    pub(super) fn order_addresses(&self) {
        if self.earlier.is_some() {
            return;
        }
        // Of several instances with one address, one that stays counts.
        let mut orders: BTreeMap<IpAddr, Order> = BTreeMap::new();
        for order in self.of_instance.iter().flat_map(|(instance, key)| self.orders_for(*instance, key)) {
            if orders.get(&order.address.ip).is_none_or(|known| known.role.standing == Standing::Leaving) {
                orders.insert(order.address.ip, order);
            }
        }
        self.addresses.order(orders.into_values().collect());
    }

    fn orders_for(&self, instance: InstanceId, key: &Key) -> Vec<Order> {
        let Some(wanted) = self.wanted.get(key).filter(|wanted| !wanted.addresses.is_empty()) else {
            return Vec::new();
        };
        let slot = self.slots.get(key).filter(|slot| slot.is_guarded());
        let Some(live) = slot.and_then(|slot| slot.live_placement()) else { return Vec::new() };
        let is_confirmed = self.leaderless_since.is_none();
        let order = |WantedAddress { address, standing, predecessors, role }: &WantedAddress| {
            let (owner, generation, epoch) = role.unwrap_or((instance, live.generation, live.epoch));
            if owner != instance || self.servers.gave_up_addresses(instance) {
                return None;
            }
            let is_probed = address.is_probed();
            let standing = match standing {
                _ if self.servers.has_stepped_down(instance) || *standing == Standing::Leaving => {
                    Standing::Leaving
                }
                // A singleton may listen on its address, and closes its connections from it.
                Standing::Sole => Standing::Sole,
                _ if self.serves(instance) => *standing,
                // Without a leader no other host learns of the stop. It takes the address once this one is silent.
                _ if !is_confirmed && is_probed && wanted.others_serve => return None,
                _ if self.serving.is_healthy(instance) => Standing::Leaving,
                _ => return None,
            };
            Some(Order {
                workload: key.0.clone(),
                address: address.clone(),
                role: Role { standing, is_confirmed, is_probed, predecessors: predecessors.clone() },
                generation,
                epoch,
                guard: self.supervisor.started(instance).and_then(|state| state.guard),
            })
        };
        wanted.addresses.iter().filter_map(order).collect()
    }

    /// Whether the addresses that a singleton may listen on are set, or are known to be unavailable.
    pub(super) fn has_addresses(&self, key: &Key) -> bool {
        let all = self.wanted.get(key).into_iter().flat_map(|wanted| &wanted.addresses);
        all.filter(|wanted| wanted.standing == Standing::Sole && wanted.role.is_none()).all(|wanted| {
            let statuses = self.addresses.statuses(&key.0).unwrap_or_default();
            statuses
                .iter()
                .any(|status| status.ip == wanted.address.ip && (status.is_held || status.problem.is_some()))
        })
    }

    /// Reports where the ledger differs from what this host has.
    pub(super) fn report_addresses(&mut self, now: Instant) {
        let mut before = core::mem::take(&mut self.sent_addresses);
        for (key, reported) in self.reported_addresses.iter().filter(|_| self.leaderless_since.is_none()) {
            let Some(statuses) = self.addresses.statuses(&key.0).filter(|own| *own != reported.statuses)
            else {
                continue;
            };
            let sent =
                before.remove(key).filter(|(sent, at)| *sent == statuses && now.since(*at) < REPORT_AGAIN);
            if sent.is_none() {
                let report = Report::Addresses { statuses: statuses.clone() };
                self.report(&key.0, key.1, reported.generation, InstanceId(0), report);
            }
            self.sent_addresses.insert(key.clone(), sent.unwrap_or((statuses, now)));
        }
    }
}
