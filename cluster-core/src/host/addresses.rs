//! Decides which addresses the instances on this host may have, and reports what the host has to the ledger.

use super::{
    Effect, Host, Key, Turn, Wanted,
    instance::{Instance, State},
};
use crate::{
    address::{Role, Standing},
    database::Database,
    ids::{Generation, InstanceId, LeaseEpoch, NodeId},
    ledger::{AddressSpec, AddressStatus, Handover, Hardware, Ledger, Report, Workload},
    time::Instant,
};
use core::{net::IpAddr, time::Duration};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A report that the ledger doesn't show by then is sent again.
const REPORT_AGAIN: Duration = Duration::from_secs(3);

/// What the ledger says about an address and this node. It is stored for the next agent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct WantedAddress {
    address: AddressSpec,
    standing: Standing,
    predecessors: BTreeSet<Hardware>,
    /// The primary of a database has the address under the lease of its role.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    role: Option<(InstanceId, Generation, LeaseEpoch)>,
}

impl WantedAddress {
    pub(super) fn all(ledger: &Ledger, workload: &Workload, me: NodeId) -> Vec<Self> {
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

    /// Set if the instance has it from its start on.
    pub(super) fn needed_for_start(&self) -> Option<IpAddr> {
        (self.standing == Standing::Sole && self.role.is_none()).then_some(self.address.ip)
    }
}

/// The address is removed when this instance exits, or when this lease expires.
#[derive(Clone, Debug)]
pub struct AddressOrder {
    pub instance: InstanceId,
    pub workload: String,
    pub address: AddressSpec,
    pub role: Role,
    /// This host hands the address over, and the balancer hasn't accepted the next owner yet.
    pub keeps_port: bool,
    pub generation: Generation,
    pub epoch: LeaseEpoch,
}

/// The reports that are on their way, with their times.
pub(super) type SentReports = BTreeMap<Key, (Vec<AddressStatus>, Instant)>;

impl Host {
    /// The holder of an earlier agent continues until it is known what this node runs.
    pub(super) fn order_addresses(&self, turn: &mut Turn<'_>) {
        if self.earlier.is_some() {
            return;
        }
        let mut orders: BTreeMap<IpAddr, AddressOrder> = BTreeMap::new();
        for id in self.instances.keys() {
            let Some(wanted) = self.wanted_of(*id) else { continue };
            for order in
                wanted.addresses.iter().filter_map(|address| self.address_order(*id, wanted, address))
            {
                // Of several instances with one address, one that stays counts.
                if orders.get(&order.address.ip).is_none_or(|known| known.role.standing == Standing::Leaving)
                {
                    orders.insert(order.address.ip, order);
                }
            }
        }
        turn.emit(Effect::Addresses(orders.into_values().collect()));
    }

    fn address_order(
        &self,
        id: InstanceId,
        wanted: &Wanted,
        address: &WantedAddress,
    ) -> Option<AddressOrder> {
        let instance = &self.instances[&id];
        let live = self.live_placement(instance.key.as_ref()?)?;
        let (owner, generation, epoch) = address.role.unwrap_or((id, live.generation, live.epoch));
        if owner != id
            || instance.server.gave_up_addresses()
            || matches!(instance.state(), State::Unproven { .. })
        {
            return None;
        }
        let role = Role {
            standing: self.standing(instance, wanted, address)?,
            is_confirmed: self.leaderless_since.is_none() && self.catch_up.is_none(),
            is_probed: address.address.is_probed(),
            predecessors: address.predecessors.clone(),
        };
        let workload = wanted.spec.name.clone();
        Some(AddressOrder {
            instance: id,
            workload,
            address: address.address.clone(),
            role,
            keeps_port: wanted.current.handovers.get(&address.address.ip) == Some(&Handover::Begun),
            generation,
            epoch,
        })
    }

    /// The ledger's choice, corrected by what only this host knows yet.
    fn standing(&self, instance: &Instance, wanted: &Wanted, address: &WantedAddress) -> Option<Standing> {
        // Without a leader no other host learns of a stop. It takes the address once this one is silent.
        let must_be_silent =
            self.leaderless_since.is_some() && address.address.is_probed() && wanted.current.others_serve;
        let hands_over = wanted.current.handovers.contains_key(&address.address.ip);
        match address.standing {
            _ if instance.server.has_stepped_down() => Some(Standing::Leaving),
            // A singleton may listen on its address, and closes its connections from it.
            standing @ (Standing::Sole | Standing::Leaving) => Some(standing),
            standing if instance.serves() && !hands_over => Some(standing),
            _ => (instance.health.is_healthy() && !must_be_silent).then_some(Standing::Leaving),
        }
    }

    /// Reports where the ledger differs from what this host has.
    pub(super) fn report_addresses(&mut self, turn: &mut Turn<'_>) {
        let mut before = core::mem::take(&mut self.address_reports);
        if self.leaderless_since.is_some() || self.around.addresses.is_none() {
            return;
        }
        let now = turn.now.raw;
        for (key, wanted) in &self.wanted {
            let statuses = self.around.addresses_of(&key.0).to_vec();
            if wanted.current.reported_addresses.as_ref().is_none_or(|reported| *reported == statuses) {
                continue;
            }
            let sent =
                before.remove(key).filter(|(sent, at)| *sent == statuses && now.since(*at) < REPORT_AGAIN);
            if sent.is_none() {
                self.report(
                    turn,
                    key,
                    wanted.generation,
                    InstanceId(0),
                    Report::Addresses { statuses: statuses.clone() },
                );
            }
            self.address_reports.insert(key.clone(), sent.unwrap_or((statuses, now)));
        }
    }
}
