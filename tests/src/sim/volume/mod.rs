//! Runs services on volumes below the simulated guards. The servers have the real role and the real protocol.
//!
//! `platform` is the host of a role, `filesystem` what a primary mounts, and `transfer` moves the blocks. The disks,
//! connections and the checker are those of `blocks`. Not modelled: I/O errors, growth, comparisons, and giving a volume back.

mod filesystem;
mod platform;
mod transfer;

use super::{
    Options,
    agent::Input,
    blocks::{
        checker::Checker,
        disk::{Disk, SECTORS},
        network::Link,
    },
    genesis,
    rng::Rng,
    world::{Event, World, ran},
};
use cluster_core::{
    ids::{CopyId, Generation, InstanceId, NodeId},
    instance::Cause,
    ledger::{Body, Inventory, Kind, Storage, VolumeSpec, WorkloadSpec},
    lineage::Brief,
    time::Instant,
    volume::role::{Assignment, Role},
};
use filesystem::Filesystem;
use platform::Site;
use std::collections::BTreeMap;
use transfer::IoProcess;

pub const SERVICE: &str = "files";
/// With `Options::group`, the others follow the first one.
pub const SERVICES: [&str; 3] = [SERVICE, "photos", "sessions"];
const SIZE_BYTES: u64 = 64 << 20;
/// The chance that a server acts in one tick, and that an agent lists its images.
const ACTS_PERCENT: u64 = 60;
const SURVEYS_PERCENT: u64 = 5;

pub fn workload(name: &str, copies: u32, strict: bool) -> WorkloadSpec {
    let path = format!("/srv/{name}");
    let volume = VolumeSpec { strict, size_bytes: Some(SIZE_BYTES), ..VolumeSpec::new(&path, copies) };
    let mut spec =
        WorkloadSpec { storage: Storage::of_volume(volume), ..genesis::workload(name, Kind::Singleton, 1) };
    spec.placement.with = (name != SERVICE).then(|| SERVICE.to_owned());
    spec
}

/// The position in `SERVICES` of the service with this name.
pub fn position(service: &str) -> Option<usize> {
    SERVICES.iter().position(|name| *name == service)
}

impl Options {
    /// Those that run.
    pub(super) fn services_with_volumes(&self) -> &'static [&'static str] {
        match (self.volume, self.group) {
            (false, _) => &[],
            (true, false) => &SERVICES[..1],
            (true, true) => &SERVICES,
        }
    }
}

/// One run of a server.
struct Process {
    node: NodeId,
    role: Role,
    orders: Option<Assignment>,
    filesystem: Option<Filesystem>,
}

struct Image {
    system: u64,
    copy: CopyId,
    /// The last generation whose primary this copy was.
    led: Generation,
    disk: Disk,
    /// Set while a server has it open.
    io: Option<IoProcess>,
}

pub struct VolumeWorld {
    processes: BTreeMap<InstanceId, Process>,
    images: BTreeMap<NodeId, Image>,
    /// Each with the last time at which its hosts reached each other.
    links: Vec<(Link, Instant)>,
    checker: Checker,
    /// When the service's last flush has completed.
    pub flushed_at: Instant,
}

impl VolumeWorld {
    pub fn new() -> Self {
        let mut checker = Checker::default();
        checker.note_generation(Generation(0), [0; SECTORS], None);
        Self {
            processes: BTreeMap::new(),
            images: BTreeMap::new(),
            links: Vec::new(),
            checker,
            flushed_at: Instant::ZERO,
        }
    }

    pub fn start_server(&mut self, node: NodeId, instance: InstanceId) {
        self.processes
            .insert(instance, Process { node, role: Role::default(), orders: None, filesystem: None });
    }

    /// Returns whether the instance is a server, which exits by itself.
    pub fn ask_to_stop(&mut self, instance: InstanceId) -> bool {
        self.processes.get_mut(&instance).map(|process| process.role.ask_to_stop()).is_some()
    }

    pub fn lose_cache(&mut self, node: NodeId, rng: &mut Rng) {
        if let Some(image) = self.images.get_mut(&node) {
            image.disk.lose_cache(rng);
        }
    }

    fn process(&mut self, instance: InstanceId) -> &mut Process {
        self.processes.get_mut(&instance).expect("the server runs")
    }
}

impl World {
    pub(super) fn volume_tick(&mut self) {
        let wait = self.rng.ms(10, 60);
        self.after(wait, Event::VolumeTick);
        for which in 0..self.options.services_with_volumes().len() {
            self.step_volume(which);
        }
        for node in genesis::nodes() {
            if self.rng.percent(SURVEYS_PERCENT) {
                self.survey(node);
            }
        }
    }

    fn step_volume(&mut self, which: usize) {
        let servers: Vec<_> = self.volumes[which]
            .processes
            .iter()
            .map(|(instance, process)| (*instance, process.node))
            .collect();
        for (instance, node) in servers {
            if !self.hosts[&node].guards_stopped && self.rng.percent(ACTS_PERCENT) {
                self.step_filesystem(which, instance);
                self.step_volume_server(which, node, instance);
            }
        }
        self.transfer_blocks(which);
    }

    fn step_volume_server(&mut self, which: usize, node: NodeId, instance: InstanceId) {
        let received = self.receive_orders(instance);
        let process = self.volumes[which].process(instance);
        let mut role = core::mem::take(&mut process.role);
        let orders = received
            .filter(|orders| !role.is_outdated(&orders.duty))
            .and_then(Assignment::of)
            .or(process.orders.take());
        let mut site = Site { world: self, which, node, instance };
        if role.may_exit(&site) {
            return self.guard_ends(node, instance, ran(Cause::Stopped));
        }
        if let Some(orders) = &orders {
            let state = role.step(orders, &mut site);
            let report = site.report(&role, orders, state);
            self.send_report(node, instance, report);
        }
        let process = self.volumes[which].process(instance);
        process.role = role;
        process.orders = orders;
    }

    /// The instance has exited. If it was a server, the service's guard kills the service.
    pub(super) fn leave_volumes(&mut self, instance: InstanceId) {
        (0..SERVICES.len()).for_each(|which| self.leave_volume(which, instance));
    }

    fn leave_volume(&mut self, which: usize, instance: InstanceId) {
        for filesystem in
            self.volumes[which].processes.values_mut().filter_map(|process| process.filesystem.as_mut())
        {
            filesystem.user.take_if(|user| *user == instance);
        }
        if let Some(node) = self.volumes[which].processes.get(&instance).map(|process| process.node) {
            let mut site = Site { world: self, which, node, instance };
            site.kill_user();
            site.close_image();
            self.volumes[which].processes.remove(&instance);
        }
    }

    /// The agent answers the search for the volume's first data. No host has any.
    fn survey(&mut self, node: NodeId) {
        let host = &self.hosts[&node];
        let Some(agent) = host.agent.as_ref().filter(|agent| !host.paused && agent.outbox.is_empty()) else {
            return;
        };
        let brief = Brief::of(&agent.ledger, node);
        let searches = brief.searches.into_iter().map(|(service, search)| (service, search.id)).collect();
        let inventory = Box::new(Inventory { searches, baselines: brief.relevant, ..Inventory::default() });
        let known = &agent.ledger.nodes[&node];
        if known.session == agent.identity.session && known.inventory.as_ref() != Some(&inventory) {
            self.give(node, Input::Order(Body::DataFound { node, inventory }));
        }
    }
}
