//! What the ledger wants of one slot on this host.

use super::{Provision, WantedAddress, reloads::ReloadOrder};
use crate::{
    ids::{Generation, NodeId},
    instance::{Placement, Policy},
    ledger::{self, AddressRoute, AddressStatus, Handover, Ledger, Restoring, Workload, WorkloadSpec},
    recovery::relations::successors,
    time::WallTime,
};
use core::{net::IpAddr, time::Duration};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, PartialEq)]
pub struct Wanted {
    pub generation: Generation,
    /// `None`: its instance is to stop.
    pub placement: Option<Placement>,
    /// When its workload was created.
    pub created_at: WallTime,
    pub spec: WorkloadSpec,
    /// The checks that a change has added since the instance started.
    pub tried: BTreeSet<String>,
    pub ports: BTreeMap<String, u16>,
    /// The snapshot that is restored first.
    pub restore: Option<Restoring>,
    /// If it is stopped, its successor starts here with the same data.
    pub stays: bool,
    /// When an operator ordered a snapshot of its data.
    pub order: Option<WallTime>,
    pub addresses: Vec<WantedAddress>,
    pub maintenance_until: Option<WallTime>,
    /// Its instance has exited during the maintenance.
    pub is_halted: bool,
    pub provision: Provision,
    pub current: Current,
}

/// What is only true of a current ledger. It isn't stored for the next agent.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Current {
    /// Another instance of the workload serves.
    pub(super) others_serve: bool,
    /// A start waits until the host has examined this version, and has the secrets up to that one.
    pub(super) examined_through: u64,
    pub(super) secrets_through: u64,
    pub(super) reload: Option<Box<ReloadOrder>>,
    /// It is stopped together with a workload that starts after it, which still runs.
    pub(super) awaits_successors: bool,
    /// What the ledger knows of its addresses on this host. `None`: it has none.
    pub(super) reported_addresses: Option<Vec<AddressStatus>>,
    /// The addresses at which this host must serve until clients have arrived at their next owner.
    pub(super) handovers: BTreeMap<IpAddr, Handover>,
    /// An address in `handovers` still leads to this host, because the calls of other hosts fail.
    pub(super) keeps_clients: bool,
}

/// An instance that is placed on this host, or is away here.
#[derive(Clone, Copy)]
pub(super) struct Placed<'l> {
    pub ledger: &'l Ledger,
    pub workload: &'l Workload,
    pub index: u32,
    pub placement: &'l ledger::Placement,
    pub is_to_stop: bool,
}

impl Wanted {
    pub(super) fn of(placed: Placed<'_>, me: NodeId) -> Self {
        let Placed { ledger, workload, index, placement, is_to_stop } = placed;
        let spec = workload.spec_of(placement);
        let backup = workload.slots.get(&index).and_then(|slot| slot.backup.as_ref());
        // The leader repeats jobs, and a service needs the servers of its volume.
        let may_halt = spec.is_service() && !spec.is_volume();
        Self {
            generation: placement.generation,
            placement: (!is_to_stop).then(|| Placement {
                generation: placement.generation,
                epoch: placement.epoch,
                version: placement.version,
                restart: restart_policy(placed),
                completes: spec.completes(),
            }),
            created_at: workload.created_at,
            spec: spec.clone(),
            tried: workload.tried_checks(placement),
            ports: workload.ports_of(placement).clone(),
            restore: placement.restore.clone(),
            stays: placement.stays || !is_to_stop,
            order: backup.and_then(|backup| backup.ordered_at),
            addresses: WantedAddress::all(ledger, workload, me),
            maintenance_until: ledger.maintenance.until(&spec.name).filter(|_| may_halt),
            is_halted: placement.halted_version == Some(placement.version),
            provision: Provision::of(ledger, workload),
            current: Current::of(placed),
        }
    }

    /// With its ports, and without secrets.
    #[must_use]
    pub fn environment(&self) -> BTreeMap<String, String> {
        self.spec.environment(&self.ports)
    }
}

impl WorkloadSpec {
    /// That of an instance with these ports, without secrets.
    #[must_use]
    pub fn environment(&self, ports: &BTreeMap<String, u16>) -> BTreeMap<String, String> {
        let variable = |name: &str| format!("HOLDFAST_PORT_{}", name.to_ascii_uppercase().replace('-', "_"));
        let ports = ports.iter().map(|(name, port)| (variable(name), port.to_string()));
        self.exec.env.clone().into_iter().chain(ports).collect()
    }
}

impl Current {
    fn of(Placed { ledger, workload, index, placement, is_to_stop }: Placed<'_>) -> Self {
        let serves = |(other, slot): (&u32, &ledger::Slot)| {
            let placed = slot.placement.as_ref().filter(|_| *other != index && workload.wants(*other));
            placed.is_some_and(|placed| placed.serves_since(workload.spec_of(placed)).is_some())
        };
        let still_stops = |other: &Workload| other.desired() == 0 && other.placed().next().is_some();
        let has_addresses = !workload.spec.addresses.is_empty() || !placement.addresses.is_empty();
        let handovers = workload
            .spec
            .addresses
            .iter()
            .map(|address| (address.ip, ledger.address_handover(workload, address, placement.node)));
        let handovers: BTreeMap<_, _> =
            handovers.filter(|(_, handover)| *handover != Handover::Done).collect();
        let stays_here = |route: &AddressRoute| {
            handovers.contains_key(&route.ip) && route.fallback() == Some(placement.node)
        };
        Self {
            others_serve: workload.slots.iter().any(serves),
            examined_through: workload.version,
            secrets_through: newest_secret(ledger, workload.spec_of(placement)),
            reload: ReloadOrder::of(ledger, workload, placement).filter(|_| !is_to_stop),
            awaits_successors: workload.desired() == 0
                && successors(ledger, &workload.spec.name).any(still_stops),
            reported_addresses: has_addresses.then(|| placement.addresses.clone()),
            keeps_clients: workload.address_routes.iter().any(stays_here),
            handovers,
        }
    }
}

/// The highest version of the workload's secrets in the ledger.
pub(super) fn newest_secret(ledger: &Ledger, spec: &WorkloadSpec) -> u64 {
    let secrets = spec.secret_names().filter_map(|name| ledger.secrets.values.get(name));
    secrets.map(|secret| secret.version).max().unwrap_or_default()
}

fn restart_policy(Placed { ledger, workload, placement, .. }: Placed<'_>) -> Policy {
    let spec = workload.spec_of(placement);
    Policy {
        // The leader repeats a job, so this node doesn't.
        attempts: if ledger.counts_attempts(workload) { 0 } else { spec.recovery.restart_attempts },
        window: Duration::from_millis(spec.restart_window_ms()),
        backoff_min: Duration::from_millis(spec.recovery.backoff_min_ms),
        backoff_max: Duration::from_millis(spec.recovery.backoff_max_ms),
    }
}
