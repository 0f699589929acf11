//! Runs the servers of a database (`crate::database`) below the simulated guards, with clients that write to every server
//! that lets them. Placement, leases, failure detection and all decisions about roles are the real ones.
//!
//! `replication` connects a server with its primary. The faults are in `chaos/database.rs`.

mod replication;

use super::{
    Break,
    world::{Event, World},
};
use crate::database::{Commits, Disks, Reporting, Server, Surroundings, one_primary};
use cluster_core::{
    database::{Database, duty::Duty},
    ids::{InstanceId, NodeId},
    time::Instant,
};
use std::collections::BTreeMap;

/// The chance that a server, a connection or a client acts in one tick. So their order varies.
const ACTS_PERCENT: u64 = 60;

/// One run of a server.
#[derive(Debug)]
struct Process {
    node: NodeId,
    server: Server,
    /// The newest one that the server has accepted.
    duty: Option<Duty>,
    /// When each other server was last heard from.
    heard_at: BTreeMap<NodeId, Instant>,
}

#[derive(Debug)]
pub struct DatabaseWorld {
    strict: bool,
    processes: BTreeMap<InstanceId, Process>,
    disks: BTreeMap<NodeId, Disks>,
    commits: Commits,
    /// When the last commit was confirmed.
    pub confirmed_at: Instant,
}

impl DatabaseWorld {
    pub fn new(strict: bool) -> Self {
        Self {
            strict,
            processes: BTreeMap::new(),
            disks: super::genesis::nodes().into_iter().map(|node| (node, Disks::empty(node))).collect(),
            commits: Commits::default(),
            confirmed_at: Instant::ZERO,
        }
    }

    pub fn start_server(&mut self, node: NodeId, instance: InstanceId) {
        let process = Process { node, server: Server::default(), duty: None, heard_at: BTreeMap::new() };
        self.processes.insert(instance, process);
    }

    pub fn remove_server(&mut self, instance: InstanceId) {
        self.processes.remove(&instance);
    }

    pub fn disks(&mut self, node: NodeId) -> &mut Disks {
        self.disks.get_mut(&node).expect("each host has disks")
    }

    fn process_and_disks(&mut self, instance: InstanceId) -> (&mut Process, &mut Disks) {
        let process = self.processes.get_mut(&instance).expect("the server runs");
        let disks = self.disks.get_mut(&process.node).expect("each host has disks");
        (process, disks)
    }
}

impl World {
    pub(super) fn database_tick(&mut self) {
        let wait = self.rng.ms(10, 60);
        self.after(wait, Event::DatabaseTick);
        for instance in self.executing_servers() {
            if self.rng.percent(ACTS_PERCENT) {
                self.pass_orders(instance);
                self.step_server(instance);
                self.pass_report(instance);
            }
            if self.rng.percent(ACTS_PERCENT) {
                self.replicate(instance);
            }
            self.expire_connections(instance);
            self.serve_clients(instance);
        }
    }

    /// The database or the volume in the newest ledger that an agent has.
    pub(super) fn newest_database(&self, name: &str) -> Option<Database<'_>> {
        let ledgers = self.hosts.values().filter_map(|host| Some(&host.agent.as_ref()?.ledger));
        Database::named(ledgers.max_by_key(|ledger| ledger.applied.index)?, name)
    }

    /// Stops this instance in order, if it is a server.
    pub(super) fn stop_server(&mut self, instance: InstanceId) {
        if self.executing_servers().contains(&instance) {
            let (strict, reporting) = (self.database.strict, self.reporting());
            let (process, disks) = self.database.process_and_disks(instance);
            process.server.end(&mut Surroundings { disks, watch_lease: &mut |_| true, strict, reporting });
            self.pass_report(instance);
        }
    }

    /// The servers that their guards haven't frozen.
    fn executing_servers(&self) -> Vec<InstanceId> {
        let processes = self.database.processes.iter();
        let executing =
            processes.filter(|(instance, process)| !self.hosts[&process.node].guards[*instance].is_frozen);
        executing.map(|(instance, _)| *instance).collect()
    }

    fn pass_orders(&mut self, instance: InstanceId) {
        let orders = self.receive_orders(instance);
        let (process, _) = self.database.process_and_disks(instance);
        if let Some(orders) = orders.filter(|orders| !process.server.role.is_outdated(&orders.duty)) {
            process.server.role.note_orders(&orders, None, None);
            process.duty = Some(orders.duty);
        }
    }

    fn pass_report(&mut self, instance: InstanceId) {
        let Process { node, server, duty, .. } = &self.database.processes[&instance];
        if duty.is_some() {
            self.send_report(*node, instance, server.role.report().clone());
        }
    }

    fn reporting(&self) -> Reporting {
        if self.options.put_back == Break::NoCopyIds {
            Reporting::WithoutCopies
        } else {
            Reporting::WithCopies
        }
    }

    fn step_server(&mut self, instance: InstanceId) {
        let reporting = self.reporting();
        let strict = self.database.strict;
        let is_unguarded = self.options.put_back == Break::UnguardedPrimary;
        let (process, disks) = self.database.process_and_disks(instance);
        let node = process.node;
        let host = self.hosts.get_mut(&node).expect("one of the five");
        // The process around the server is stopped with its guard. The database itself continues.
        let Some(duty) = process.duty.as_ref().filter(|_| !host.guards_stopped) else { return };
        let guard = host.guards.get_mut(&instance).expect("each server has a guard");
        let clocks = host.clock.read(self.now);
        let watch_lease = &mut |epoch| is_unguarded || guard.watch(epoch, &host.disk, clocks);
        let was_primary = process.server.primary().is_some();
        process.server.step(clocks.raw, duty, &mut Surroundings { disks, watch_lease, strict, reporting });
        if !was_primary && process.server.primary().is_some() {
            self.arm_timer(node, instance);
            self.stats.promotions += 1;
            self.trace(|| format!("n{} accepts writes", node.0));
        }
    }

    fn serve_clients(&mut self, instance: InstanceId) {
        let Process { node, server, .. } = &self.database.processes[&instance];
        let Some(primary) = server.primary() else { return };
        let executing = self.executing_servers().into_iter().map(|other| &self.database.processes[&other]);
        let writers: Vec<NodeId> =
            executing.filter(|other| other.server.primary().is_some()).map(|other| other.node).collect();
        let data = self.database.disks.get_mut(node).and_then(|disks| disks.visible.as_mut());
        let wal = &mut data.expect("a primary has data").wal;
        let commits = &mut self.database.commits;
        let checked = one_primary(&writers).and_then(|()| commits.check(*node, wal));
        if self.rng.percent(ACTS_PERCENT) {
            wal.append(primary.generation);
        }
        commits.record(primary, wal);
        if commits.position() > self.stats.confirmed_records {
            self.stats.confirmed_records = commits.position();
            self.database.confirmed_at = self.now;
        }
        self.fail(checked);
    }
}
