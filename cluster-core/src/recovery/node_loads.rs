//! What each node has to do and has left: instances, ports, CPU and memory, including placements that are decided but
//! not in the ledger yet.

use super::{
    obstacles::{Hindrance, hindrance},
    placement::{MAX_STARTS, MAX_STARTS_PER_NODE, Reason, WhyNot, is_first_start, needs},
    places, relations,
};
use crate::{
    ids::NodeId,
    ledger::{HostPort, Kind, Ledger, Mark, Node, Placement, Storage, Workload, WorkloadSpec},
};
use core::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Default)]
pub struct NodeLoads {
    load: BTreeMap<NodeId, u32>,
    starting: BTreeMap<NodeId, u32>,
    starting_in_all: u32,
    spread: BTreeMap<String, BTreeMap<NodeId, u32>>,
    /// Nodes that have as many starts under way as they may, none of which has ended for a while.
    stuck: BTreeSet<NodeId>,
    /// How many instances have each port.
    ports: BTreeMap<NodeId, BTreeMap<HostPort, u32>>,
    /// The data directories that instances use, or that have their newest data.
    paths: BTreeMap<NodeId, Vec<OwnPath>>,
    /// Thousandths of a CPU and bytes of memory that are promised to instances.
    promised: BTreeMap<NodeId, (u64, u64)>,
    /// For each workload, those that name it in `placement.with`.
    followers: BTreeMap<String, Vec<String>>,
    /// The same for `placement.apart`.
    avoided_by: BTreeMap<String, Vec<String>>,
    /// Whether nodes fulfil the conditions of `placement.require`, as far as that was asked for.
    required: RefCell<BTreeMap<String, BTreeMap<NodeId, bool>>>,
    /// Why no node can run these workloads, until the loads change. All instances of a workload get the same answer, unless
    /// each belongs to a node.
    refused: RefCell<BTreeMap<String, WhyNot>>,
}

/// A daemon that runs on all nodes loads them alike. If it counted, the order of its placements would decide where other
/// instances run.
fn adds_load(spec: &WorkloadSpec) -> bool {
    spec.kind != Kind::Daemon || !spec.placement.require.is_empty()
}

/// A data directory, with the workload and the index of its instance.
#[derive(Clone, Debug, PartialEq, Eq)]
struct OwnPath {
    path: String,
    workload: String,
    index: u32,
}

/// Whether the directories are the same, or one contains the other.
fn overlap(one: &str, other: &str) -> bool {
    /// The names on the way, without `.` and empty ones.
    fn names(path: &str) -> Vec<&str> {
        let mut names = Vec::new();
        for name in path.split('/').filter(|name| !["", "."].contains(name)) {
            if name == ".." {
                names.pop();
            } else {
                names.push(name);
            }
        }
        names
    }
    let (one, other) = (names(one), names(other));
    one.starts_with(&other) || other.starts_with(&one)
}

impl NodeLoads {
    #[must_use]
    pub fn of(ledger: &Ledger) -> Self {
        let mut loads = Self::default();
        for workload in ledger.workloads.values() {
            for placement in workload.slots.values().filter_map(|slot| slot.placement.as_ref()) {
                loads.include(workload, placement);
            }
        }
        // A surplus replica has its ports until it has ended.
        for (name, away) in ledger.all_away() {
            let spec = ledger.workloads.get(name).map(|workload| workload.spec_of(&away.placement));
            for &number in away.placement.ports.values() {
                match spec {
                    Some(spec) => loads.take_ports(away.placement.node, spec.host_ports(number)),
                    None => loads
                        .take_ports(away.placement.node, [HostPort::on_all_addresses(number)].into_iter()),
                }
            }
        }
        for (name, workload) in ledger.workloads.marked(Mark::Data) {
            for (index, slot) in &workload.slots {
                let placed = slot.placement.as_ref().map(|placement| placement.node);
                let newest = slot.data.as_ref().filter(|newest| !newest.saved).map(|newest| newest.node);
                for node in placed.into_iter().chain(newest) {
                    loads.take_path(workload, *index, node);
                }
                debug_assert_eq!(name, workload.spec.name);
            }
        }
        for (name, workload) in ledger.workloads.marked(Mark::Related) {
            let placement = &workload.spec.placement;
            if let Some(partner) = placement.with.as_ref().filter(|_| workload.desired() > 0) {
                loads.followers.entry(partner.clone()).or_default().push(name.to_owned());
            }
            for other in &placement.apart {
                loads.avoided_by.entry(other.clone()).or_default().push(name.to_owned());
            }
        }
        loads
    }

    fn followers_of(&self, workload: &str) -> &[String] {
        self.followers.get(workload).map_or(&[], Vec::as_slice)
    }

    /// Whether a workload that follows `partner`, directly or through others, couldn't join it on this node.
    pub(crate) fn strands_follower(
        &self,
        ledger: &Ledger,
        partner: &Workload,
        id: NodeId,
        node: &Node,
    ) -> bool {
        let mut cpu_millis = u64::from(partner.spec.resources.cpu_millis);
        let mut memory_bytes = partner.spec.resources.memory_bytes;
        let mut waiting: Vec<&String> = self.followers_of(&partner.spec.name).iter().collect();
        while let Some(name) = waiting.pop() {
            waiting.extend(self.followers_of(name).iter().filter(|next| **next != partner.spec.name));
            let follower = &ledger.workloads[name];
            if relations::would_be_stranded(ledger, follower, id, node) {
                return true;
            }
            let spec = &follower.spec;
            if !spec.is_service() || self.of_workload_on(name, id) > 0 {
                continue;
            }
            cpu_millis += u64::from(spec.resources.cpu_millis);
            memory_bytes = memory_bytes.saturating_add(spec.resources.memory_bytes);
            let (free_cpu, free_memory) = self.free(id, node);
            let is_full = cpu_millis > free_cpu || memory_bytes > free_memory;
            if is_full || self.taken_port(spec, id).is_some() || self.rival_on(spec, id).is_some() {
                return true;
            }
        }
        false
    }

    fn taken_port(&self, spec: &WorkloadSpec, node: NodeId) -> Option<u16> {
        let taken = self.ports.get(&node)?;
        let is_taken = |wanted: &HostPort| {
            let from_number = taken.range(HostPort::on_all_addresses(wanted.number)..).map(|(port, _)| *port);
            from_number
                .take_while(|port| port.number == wanted.number)
                .any(|port| port.conflicts_with(*wanted))
        };
        spec.fixed_ports().find(is_taken).map(|port| port.number)
    }

    /// A workload on this node that keeps `spec` away. The rules of others never keep a workload from its data: they leave.
    pub(super) fn rival_on<'a>(&'a self, spec: &'a WorkloadSpec, node: NodeId) -> Option<&'a str> {
        let has_data = spec.storage != Storage::None;
        let avoiding = self.avoided_by.get(&spec.name).filter(|_| !has_data).into_iter().flatten();
        spec.placement
            .apart
            .iter()
            .chain(avoiding)
            .map(String::as_str)
            .find(|other| self.of_workload_on(other, node) > 0)
    }

    /// Counts the data directory of an instance on this node.
    pub fn take_path(&mut self, workload: &Workload, index: u32, node: NodeId) {
        let Some(data) = workload.spec.storage.snapshots() else { return };
        let (path, workload) = (data.path.clone(), workload.spec.name.clone());
        self.paths.entry(node).or_default().push(OwnPath { path, workload, index });
    }

    /// Whether another instance on the node has the same data directory, or one inside or around it.
    pub(crate) fn is_path_taken(&self, workload: &Workload, index: u32, node: NodeId) -> bool {
        let (Some(data), Some(paths)) = (workload.spec.storage.snapshots(), self.paths.get(&node)) else {
            return false;
        };
        let is_own = |own: &OwnPath| own.workload == workload.spec.name && own.index == index;
        paths.iter().any(|own| !is_own(own) && overlap(&own.path, &data.path))
    }

    pub(super) fn include(&mut self, workload: &Workload, placement: &Placement) {
        self.take_ports(placement.node, workload.taken_ports(placement));
        self.count(workload, placement.node, is_first_start(placement));
    }

    /// Counts as if this instance, which was included, ended now.
    pub(super) fn leave_out(&mut self, workload: &Workload, placement: &Placement) {
        self.refused.get_mut().clear();
        let node = placement.node;
        for port in workload.taken_ports(placement) {
            let ports = self.ports.entry(node).or_default();
            let left = ports.remove(&port).unwrap_or_default().saturating_sub(1);
            if left > 0 {
                ports.insert(port, left);
            }
        }
        let spec = &workload.spec;
        let less = |count: Option<&mut u32>| count.into_iter().for_each(|count| *count -= 1);
        less(self.load.get_mut(&node).filter(|_| adds_load(spec)));
        less(self.spread.get_mut(&spec.name).and_then(|nodes| nodes.get_mut(&node)));
        let (cpu, memory) = self.promised.entry(node).or_default();
        *cpu -= u64::from(spec.resources.cpu_millis);
        *memory = memory.saturating_sub(spec.resources.memory_bytes);
        if is_first_start(placement) {
            less(self.starting.get_mut(&node));
            self.starting_in_all -= 1;
        }
    }

    fn take_ports(&mut self, node: NodeId, ports: impl Iterator<Item = HostPort>) {
        self.refused.get_mut().clear();
        let taken = self.ports.entry(node).or_default();
        ports.for_each(|port| *taken.entry(port).or_default() += 1);
    }

    /// Counts a placement that was just decided.
    pub fn add(&mut self, workload: &Workload, node: NodeId) {
        self.reserve_ports(workload, node);
        self.count(workload, node, true);
    }

    /// Counts a placement that waits for its node to finish other starts.
    pub fn reserve(&mut self, workload: &Workload, node: NodeId) {
        self.reserve_ports(workload, node);
        self.count(workload, node, false);
    }

    fn reserve_ports(&mut self, workload: &Workload, node: NodeId) {
        self.take_ports(node, workload.spec.fixed_ports());
    }

    /// Sets the nodes that placements don't wait for.
    pub fn set_stuck(&mut self, nodes: BTreeSet<NodeId>) {
        self.refused.get_mut().clear();
        self.stuck = nodes;
    }

    pub(super) fn refused(&self, workload: &str) -> Option<WhyNot> {
        self.refused.borrow().get(workload).cloned()
    }

    pub(super) fn remember_refused(&self, workload: &str, why: &WhyNot) {
        self.refused.borrow_mut().insert(workload.to_owned(), why.clone());
    }

    pub(super) fn is_stuck(&self, node: NodeId) -> bool {
        self.stuck.contains(&node)
    }

    /// Whether the node has as many starts under way as it may.
    #[must_use]
    pub fn is_busy(&self, node: NodeId) -> bool {
        self.starting.get(&node).is_some_and(|starting| *starting >= MAX_STARTS_PER_NODE)
    }

    #[must_use]
    pub fn is_full(&self) -> bool {
        self.starting_in_all >= MAX_STARTS
    }

    fn count(&mut self, workload: &Workload, node: NodeId, starting: bool) {
        self.refused.get_mut().clear();
        let spec = &workload.spec;
        *self.load.entry(node).or_default() += u32::from(adds_load(spec));
        *self.spread.entry(spec.name.clone()).or_default().entry(node).or_default() += 1;
        let (cpu, memory) = self.promised.entry(node).or_default();
        *cpu += u64::from(spec.resources.cpu_millis);
        *memory = memory.saturating_add(spec.resources.memory_bytes);
        if starting {
            *self.starting.entry(node).or_default() += 1;
            self.starting_in_all += 1;
        }
    }

    pub(crate) fn load(&self, node: NodeId) -> u32 {
        self.load.get(&node).copied().unwrap_or(0)
    }

    pub(crate) fn of_workload_on(&self, workload: &str, node: NodeId) -> u32 {
        self.spread.get(workload).and_then(|nodes| nodes.get(&node)).copied().unwrap_or(0)
    }

    /// Instances of the workload in this zone. A node without a zone name has no zone to spread over.
    pub(super) fn of_workload_in(&self, ledger: &Ledger, workload: &str, zone: &str) -> u32 {
        let Some(nodes) = self.spread.get(workload).filter(|_| !zone.is_empty()) else { return 0 };
        let in_zone = |id: &NodeId| ledger.nodes.get(id).is_some_and(|node| node.profile.zone == zone);
        nodes.iter().filter(|(id, _)| in_zone(id)).map(|(_, n)| n).sum()
    }

    /// The CPU, in thousandths, and the bytes of memory that aren't promised to an instance. A node that doesn't say
    /// what it has counts as unlimited.
    pub(crate) fn free(&self, id: NodeId, node: &Node) -> (u64, u64) {
        let (cpu, memory) = self.promised.get(&id).copied().unwrap_or_default();
        let free = |has: u64, promised: u64| if has == 0 { u64::MAX } else { has.saturating_sub(promised) };
        (free(node.profile.cpu_millis.into(), cpu), free(node.profile.memory_bytes, memory))
    }

    /// Whether the node has as much CPU and memory free as all instances on `other` were promised.
    pub(crate) fn has_room_for_all_of(&self, other: NodeId, id: NodeId, node: &Node) -> bool {
        let (cpu, memory) = self.promised.get(&other).copied().unwrap_or_default();
        let (free_cpu, free_memory) = self.free(id, node);
        cpu <= free_cpu && memory <= free_memory
    }

    /// Why the node isn't fit for this workload, apart from the node's own state.
    pub(crate) fn why_unfit(
        &self,
        ledger: &Ledger,
        workload: &Workload,
        id: NodeId,
        node: &Node,
    ) -> Option<Reason> {
        let is_elsewhere = |lead: relations::Lead<'_>| lead.host != Some(id);
        match self.why_unfit_alone(ledger, workload, id, node) {
            lasting @ Some(Reason::Unable | Reason::Require) => lasting,
            _ if relations::lead(ledger, workload).is_some_and(is_elsewhere) => Some(Reason::With),
            other => other,
        }
    }

    /// The same, without regard to `placement.with`.
    pub(crate) fn why_unfit_alone(
        &self,
        ledger: &Ledger,
        workload: &Workload,
        id: NodeId,
        node: &Node,
    ) -> Option<Reason> {
        let spec = &workload.spec;
        if needs(spec).iter().any(|need| node.profile.lacks.contains_key(need)) {
            return Some(Reason::Unable);
        }
        if !self.fulfils(&spec.placement.require, id, node) {
            return Some(Reason::Require);
        }
        if self.rival_on(spec, id).is_some() {
            return Some(Reason::Apart);
        }
        if let Some(unit) = spec.driver.unit()
            && !node.profile.units.contains_key(unit)
        {
            return Some(Reason::Unexamined);
        }
        if spec.driver.unit().is_some() && self.of_workload_on(&spec.name, id) > 0 {
            return Some(Reason::UnitTaken);
        }
        if let Some(port) = self.taken_port(spec, id) {
            return Some(Reason::PortTaken(port));
        }
        let (cpu, memory) = self.free(id, node);
        if u64::from(spec.resources.cpu_millis) > cpu {
            return Some(Reason::Cpu);
        }
        if spec.resources.memory_bytes > memory {
            return Some(Reason::Memory);
        }
        hindrance(ledger, workload, id).map(|found| match found {
            Hindrance::Missing(_) => Reason::Missing,
            Hindrance::Preparing(_) => Reason::Preparing,
        })
    }

    pub(crate) fn fulfils(&self, require: &str, id: NodeId, node: &Node) -> bool {
        if require.is_empty() {
            return true;
        }
        let mut required = self.required.borrow_mut();
        let nodes = required.entry(require.to_owned()).or_default();
        *nodes.entry(id).or_insert_with(|| places::fulfils(require, node))
    }
}
