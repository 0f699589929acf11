//! Where the workloads of a lost host would go. They compete for the CPU and the memory of the other hosts, and followers
//! must go with their partners.
//!
//! The leader compares all hosts for each instance. This forecast compares only the first few suitable ones.

use super::{SUCCESSORS_MAX, Survey};
use crate::{
    ids::NodeId,
    ledger::{Kind, MoveAfter, Workload},
    recovery::{placement::tie, relations::partner, reservations::Reservations},
};
use core::{
    cell::{OnceCell, RefCell},
    cmp::Reverse,
};
use std::collections::BTreeMap;

/// Computed on demand, for each host that may be lost.
#[derive(Debug, Default)]
pub(super) struct Forecasts<'l> {
    instances: OnceCell<BTreeMap<NodeId, Vec<Instance<'l>>>>,
    takeovers: RefCell<BTreeMap<NodeId, Takeover<'l>>>,
}

#[derive(Clone, Copy, Debug)]
struct Instance<'l> {
    workload: &'l Workload,
    index: u32,
}

/// The result of the loss of one host.
#[derive(Debug, Default)]
struct Takeover<'l> {
    /// A workload that finds no host is missing.
    next_hosts: BTreeMap<&'l str, NodeId>,
    taken: BTreeMap<NodeId, Taken>,
}

/// What a host has taken over so far.
#[derive(Clone, Copy, Debug, Default)]
struct Taken {
    instances: u32,
    cpu_millis: u64,
    memory_bytes: u64,
}

impl Takeover<'_> {
    /// What the host would have taken over with one more instance.
    fn taken_with(&self, workload: &Workload, id: NodeId) -> Taken {
        let taken = self.taken.get(&id).copied().unwrap_or_default();
        // The standby of a database runs already.
        if workload.spec.storage.has_servers() {
            return taken;
        }
        let asked = &workload.spec.resources;
        Taken {
            instances: taken.instances + 1,
            cpu_millis: taken.cpu_millis + u64::from(asked.cpu_millis),
            memory_bytes: taken.memory_bytes.saturating_add(asked.memory_bytes),
        }
    }
}

/// What an instance waits for after the loss, the shortest wait first. `priority` decides only between equal waits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Wait {
    Nothing,
    Lease,
    Promotion,
    TimeOrPerson,
}

fn competes(workload: &Workload) -> bool {
    let spec = &workload.spec;
    !spec.storage.has_servers() && (spec.resources.cpu_millis > 0 || spec.resources.memory_bytes > 0)
}

impl<'l> Survey<'l> {
    pub(super) fn is_crowded_out(&self, workload: &Workload, lost: NodeId, successors: &[NodeId]) -> bool {
        let has_room_for_all = |id: &NodeId| {
            self.ledger.nodes.get(id).is_some_and(|node| self.loads.has_room_for_all_of(lost, *id, node))
        };
        self.with_partners(workload).any(competes)
            && !successors.iter().all(has_room_for_all)
            && self.with_partners(workload).all(|one| self.hosts_of(one).any(|host| host == lost))
            && self.next_host(workload, lost).is_none()
    }

    /// Where the workload would go from the host `lost`.
    pub(super) fn next_host(&self, workload: &Workload, lost: NodeId) -> Option<NodeId> {
        let mut takeovers = self.forecasts.takeovers.borrow_mut();
        let takeover = takeovers.entry(lost).or_insert_with(|| self.take_over(lost));
        takeover.next_hosts.get(workload.spec.name.as_str()).copied()
    }

    /// The instances that move after a loss, by host. Of a database, that is only the primary.
    fn moving_instances(&self) -> BTreeMap<NodeId, Vec<Instance<'l>>> {
        let mut by_host: BTreeMap<NodeId, Vec<Instance<'l>>> = BTreeMap::new();
        let workloads = self.ledger.listed_workloads().map(|(_, workload)| workload);
        for workload in workloads.filter(|one| matches!(one.spec.kind, Kind::Singleton | Kind::Replicas)) {
            for (index, slot) in workload.slots.iter().filter(|(index, _)| workload.wants(**index)) {
                let Some(placed) = &slot.placement else { continue };
                if !workload.spec.storage.has_servers()
                    || self.hosts_of(workload).any(|host| host == placed.node)
                {
                    by_host.entry(placed.node).or_default().push(Instance { workload, index: *index });
                }
            }
        }
        by_host
    }

    /// Places the instances in the order in which the leader would.
    fn take_over(&self, lost: NodeId) -> Takeover<'l> {
        let by_host = self.forecasts.instances.get_or_init(|| self.moving_instances());
        let mut instances = by_host.get(&lost).cloned().unwrap_or_default();
        instances.sort_by_cached_key(|&Instance { workload, .. }| {
            let wait = self.with_partners(workload).map(|one| self.wait_of(one)).max();
            (wait, self.with_partners(workload).count(), Reverse(workload.spec.priority))
        });
        let mut takeover = Takeover::default();
        for instance in instances {
            if let Some(id) = self.choose_host(instance, lost, &takeover) {
                let taken = takeover.taken_with(instance.workload, id);
                takeover.taken.insert(id, taken);
                takeover.next_hosts.insert(instance.workload.spec.name.as_str(), id);
            }
        }
        takeover
    }

    fn wait_of(&self, workload: &Workload) -> Wait {
        let spec = &workload.spec;
        let is_delayed = match spec.recovery.move_after {
            MoveAfter::Usual => spec.storage.moves_by_snapshots(),
            MoveAfter::Lost(after_ms) => after_ms > 0,
            MoveAfter::ConfirmedOff => true,
        };
        if is_delayed || self.ledger.maintenance.covers(&spec.name) {
            Wait::TimeOrPerson
        } else if spec.storage.is_replicated() {
            Wait::Promotion
        } else if spec.kind == Kind::Replicas && spec.recovery.keep_on_isolation {
            Wait::Nothing
        } else {
            Wait::Lease
        }
    }

    fn choose_host(&self, instance: Instance<'_>, lost: NodeId, takeover: &Takeover<'_>) -> Option<NodeId> {
        let Instance { workload, index } = instance;
        let ledger = self.ledger;
        let has_room = |id: &NodeId| self.has_room(*id, takeover.taken_with(workload, *id));
        if let Some(partner) = partner(ledger, workload) {
            let next = takeover.next_hosts.get(partner.spec.name.as_str()).copied();
            return next.or_else(|| self.successor_of_data(workload, partner)).filter(has_room);
        }
        let is_suitable =
            |id: &NodeId| *id != lost && has_room(id) && self.counted_exclusion(workload, *id).is_none();
        if self.copies(workload).is_some() {
            // The confirming copy is promoted, whatever followers need.
            return self.candidates(workload).find(is_suitable);
        }
        let suits_followers = |id: &NodeId| {
            let strands = self.loads.strands_follower(ledger, workload, *id, &ledger.nodes[id]);
            if strands {
                self.count_rejection();
            }
            !strands
        };
        let name = workload.spec.name.as_str();
        let score = |id: &NodeId| {
            let load = self.loads.load(*id) + takeover.taken_with(workload, *id).instances;
            let spread = self.loads.of_workload_on(name, *id);
            (spread, Reservations::of(ledger, name, *id), load, tie(ledger, name, index, *id))
        };
        let preferred = self.candidates(workload).filter(is_suitable).filter(suits_followers);
        let best = preferred.take(SUCCESSORS_MAX).min_by_key(score);
        best.or_else(|| self.candidates(workload).filter(is_suitable).take(SUCCESSORS_MAX).min_by_key(score))
    }

    fn has_room(&self, id: NodeId, needed: Taken) -> bool {
        let Some(node) = self.ledger.nodes.get(&id) else { return false };
        let (cpu_millis, memory_bytes) = self.loads.free(id, node);
        let has_room = needed.cpu_millis <= cpu_millis && needed.memory_bytes <= memory_bytes;
        if !has_room {
            self.count_rejection();
        }
        has_room
    }
}
