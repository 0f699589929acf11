//! The workloads of a lost host compete for the CPU and the memory of the other hosts.

use super::{SUCCESSORS_MAX, Survey};
use crate::{
    ids::NodeId,
    ledger::{Kind, Workload},
};
use std::collections::{BTreeMap, BTreeSet};

/// What a host has taken over so far.
#[derive(Clone, Copy, Default)]
struct Taken {
    instances: u32,
    cpu_millis: u64,
    memory_bytes: u64,
}

impl Taken {
    fn with(self, workload: &Workload) -> Self {
        let asked = &workload.spec.resources;
        Self {
            instances: self.instances + 1,
            cpu_millis: self.cpu_millis + u64::from(asked.cpu_millis),
            memory_bytes: self.memory_bytes.saturating_add(asked.memory_bytes),
        }
    }
}

fn competes(workload: &Workload) -> bool {
    let spec = &workload.spec;
    let moves = matches!(spec.kind, Kind::Singleton | Kind::Replicas) && !spec.storage.has_servers();
    moves && (spec.resources.cpu_millis > 0 || spec.resources.memory_bytes > 0)
}

impl<'l> Survey<'l> {
    pub(super) fn is_crowded_out(&self, workload: &Workload, lost: NodeId) -> bool {
        let mut known = self.crowded_out.borrow_mut();
        competes(workload)
            && known
                .entry(lost)
                .or_insert_with(|| self.without_room(lost))
                .contains(workload.spec.name.as_str())
    }

    /// Gives each workload to the least loaded host that has room for it, as the leader does.
    fn without_room(&self, lost: NodeId) -> BTreeSet<&'l str> {
        let ledger = self.ledger;
        let mut taken: BTreeMap<NodeId, Taken> = BTreeMap::new();
        let mut left_over = BTreeSet::new();
        let workloads = ledger.placements_on(lost).filter_map(|(name, ..)| ledger.workloads.get(name));
        for workload in workloads.filter(|workload| competes(workload)) {
            let fitting = |id: NodeId| {
                let needed = taken.get(&id).copied().unwrap_or_default().with(workload);
                let (cpu_millis, memory_bytes) = self.loads.free(id, ledger.nodes.get(&id)?);
                let has_room = needed.cpu_millis <= cpu_millis && needed.memory_bytes <= memory_bytes;
                (id != lost && has_room && self.counted_exclusion(workload, id).is_none())
                    .then_some((id, needed))
            };
            let hosts = self.candidates(workload).filter_map(fitting).take(SUCCESSORS_MAX);
            if let Some((id, needed)) =
                hosts.min_by_key(|(id, needed)| self.loads.load(*id) + needed.instances)
            {
                taken.insert(id, needed);
            } else {
                left_over.insert(workload.spec.name.as_str());
            }
        }
        left_over
    }
}
