//! The I/O processes: each runs the real protocol for one image, on the simulated disk and network.

use super::VolumeWorld;
use crate::sim::{
    blocks::{self, Data, SETTINGS, checker::require, disk::Handling, network::Link},
    check::Violation,
    world::World,
};
use cluster_core::{
    ids::{InstanceId, NodeId},
    time::Instant,
    volume::{CloseReason, Effect, Event, Header, LinkId, Order, Server, Settings, Status, ToStandby},
};
use core::time::Duration;

const CONNECTION_TIMEOUT: Duration = Duration::from_secs(3);
/// The most operations of each disk, and messages of each connection, in one tick.
const ROUNDS_MAX: u64 = 12;

pub(super) struct IoProcess {
    pub owner: InstanceId,
    pub server: Server,
    /// As its owner has last read them.
    pub status: Status,
    pub header: Header,
    /// As its owner has last sent them.
    pub order: Option<Order>,
    pub peers: Vec<NodeId>,
    /// Of a standby.
    pub caught_up_by: Option<LinkId>,
    pub open_requests: usize,
    pub waits_since: Option<Instant>,
}

/// `Link` numbers its hosts.
const fn number(node: NodeId) -> usize {
    node.0 as usize
}

const fn nodes_of(link: &Link) -> [NodeId; 2] {
    [NodeId(link.primary.host as u64), NodeId(link.standby.host as u64)]
}

impl VolumeWorld {
    pub(super) fn io(&mut self, node: NodeId) -> Option<&mut IoProcess> {
        self.images.get_mut(&node)?.io.as_mut()
    }

    fn link(&mut self, id: LinkId) -> &mut Link {
        &mut self
            .links
            .iter_mut()
            .find(|(link, _)| link.id == id)
            .expect("servers use only their open connections")
            .0
    }
}

impl World {
    pub(super) fn start_io(&mut self, which: usize, node: NodeId, owner: InstanceId) {
        let image = self.volumes[which].images.get_mut(&node).expect("the host has an image");
        let (header, mut effects) = (image.disk.cached.header, Vec::new());
        let settings = Settings { first_undo_id: self.rng.next(), ..SETTINGS };
        let (stamps, log) = (image.disk.cached.stamps.clone(), image.disk.undo_log.cached.as_found());
        let server = Server::open(settings, header, stamps, log, &mut effects);
        image.io = Some(IoProcess {
            owner,
            server,
            status: Status::Pending,
            header,
            order: None,
            peers: Vec::new(),
            caught_up_by: None,
            open_requests: 0,
            waits_since: None,
        });
        effects.into_iter().for_each(|effect| self.carry_out_io(which, node, effect));
    }

    pub(super) fn stop_io(&mut self, which: usize, node: NodeId) {
        if let Some(image) = self.volumes[which].images.get_mut(&node) {
            image.io = None;
            image.disk.abandon_operations();
        }
        self.volumes[which].links.iter_mut().for_each(|(link, _)| link.close_at(number(node)));
    }

    pub(super) fn transfer_blocks(&mut self, which: usize) {
        self.expire_links(which);
        let open = self.volumes[which]
            .images
            .iter()
            .filter(|(node, image)| image.io.is_some() && !self.hosts[*node].guards_stopped);
        let nodes: Vec<NodeId> = open.map(|(node, _)| *node).collect();
        for node in &nodes {
            self.connect_copies(which, *node);
            self.dispatch(which, *node, Event::Tick);
        }
        for _ in 0..self.rng.between(1, ROUNDS_MAX) {
            for node in &nodes {
                self.let_disk_work(which, *node);
                self.receive_blocks(which, *node);
            }
        }
    }

    fn reach_each_other(&self, [one, other]: [NodeId; 2]) -> bool {
        let answers = |node: NodeId| self.hosts[&node].up && !self.hosts[&node].guards_stopped;
        self.net.passes(one, other) && self.net.passes(other, one) && answers(one) && answers(other)
    }

    fn expire_links(&mut self, which: usize) {
        self.volumes[which].links.retain(|(link, _)| link.primary.is_open || link.standby.is_open);
        for position in 0..self.volumes[which].links.len() {
            let nodes = nodes_of(&self.volumes[which].links[position].0);
            let works = self.reach_each_other(nodes);
            let (link, worked_at) = &mut self.volumes[which].links[position];
            if works {
                *worked_at = self.now;
            } else if self.now.since(*worked_at) >= CONNECTION_TIMEOUT {
                let (id, were_open) =
                    (link.id, [&mut link.primary.is_open, &mut link.standby.is_open].map(core::mem::take));
                for (node, _) in nodes.into_iter().zip(were_open).filter(|(_, was_open)| *was_open) {
                    self.dispatch(which, node, Event::Disconnected(id));
                }
            }
        }
    }

    fn connect_copies(&mut self, which: usize, primary: NodeId) {
        let leading =
            self.volumes[which].io(primary).filter(|io| matches!(io.status, Status::Leading { .. }));
        for node in leading.map(|io| io.peers.clone()).unwrap_or_default() {
            let is_connected = self.volumes[which]
                .links
                .iter()
                .any(|(link, _)| link.primary.is_open && nodes_of(link) == [primary, node]);
            let is_accepted = self.volumes[which].io(node).is_some_and(|io| io.peers.contains(&primary));
            if !is_connected && is_accepted && self.reach_each_other([primary, node]) {
                let link = LinkId(self.rng.next());
                self.volumes[which].links.push((Link::new(link, number(primary), number(node)), self.now));
                self.dispatch(which, primary, Event::Connected { link, node });
            }
        }
    }

    fn let_disk_work(&mut self, which: usize, node: NodeId) {
        let VolumeWorld { images, checker, .. } = &mut self.volumes[which];
        let Some(disk) = images.get_mut(&node).map(|image| &mut image.disk).filter(|disk| !disk.is_idle())
        else {
            return;
        };
        if self.hosts[&node].slow_disk_until > self.now && self.rng.percent(95) {
            return;
        }
        checker.watch_disk(disk, &mut self.rng);
        let file = disk.after_power_failure(&mut self.rng);
        let checked =
            checker.check(&file, false).and_then(|()| checker.check_side_files(disk, &file, &mut self.rng));
        let results: Vec<_> = core::iter::from_fn(|| disk.take_result()).collect();
        self.fail_volume(which, node, checked);
        results.into_iter().for_each(|(_, output)| self.dispatch(which, node, Event::DiskDone(output)));
    }

    fn receive_blocks(&mut self, which: usize, node: NodeId) {
        for position in 0..self.volumes[which].links.len() {
            let (link, worked_at) = &mut self.volumes[which].links[position];
            if *worked_at == self.now
                && nodes_of(link).contains(&node)
                && let Some(event) = link.receive_at(number(node))
            {
                self.dispatch(which, node, event);
            }
        }
    }

    pub(super) fn dispatch(&mut self, which: usize, node: NodeId, event: Event<Data>) {
        let io = self.volumes[which].io(node).expect("only a running process gets events");
        match event {
            Event::FromPrimary(link, ToStandby::CaughtUp) => io.caught_up_by = Some(link),
            Event::Disconnected(link) if io.caught_up_by == Some(link) => io.caught_up_by = None,
            _ => {}
        }
        let mut effects = Vec::new();
        io.server.step(self.now, event, &mut effects);
        effects.into_iter().for_each(|effect| self.carry_out_io(which, node, effect));
    }

    fn carry_out_io(&mut self, which: usize, node: NodeId, effect: Effect<Data>) {
        let image = self.volumes[which].images.get_mut(&node).expect("the host has an image");
        let io = image.io.as_mut().expect("only a running process has effects");
        match effect {
            Effect::Disk(operation) => image.disk.submit(operation, Handling::Correct),
            Effect::ToStandby(link, message) => {
                self.volumes[which].link(link).standby.inbox.push_back(message)
            }
            Effect::ToPrimary(link, message) => {
                self.volumes[which].link(link).primary.inbox.push_back(message)
            }
            Effect::Close(link, reason) => {
                io.caught_up_by.take_if(|own| *own == link);
                self.volumes[which].link(link).close_at(number(node));
                self.fail_volume(
                    which,
                    node,
                    require(reason != CloseReason::InvalidMessage, blocks::Violation::Misunderstanding),
                );
            }
            Effect::Complete(request) => {
                io.open_requests -= 1;
                io.waits_since = (io.open_requests > 0).then_some(self.now);
                if self.volumes[which].checker.is_flush(request) {
                    self.stats.flushes += 1;
                    self.volumes[which].flushed_at = self.now;
                }
                let checked = self.volumes[which].checker.complete(request);
                self.fail_volume(which, node, checked);
            }
            Effect::Reject(_) => self.fail_volume(which, node, Err(blocks::Violation::Misunderstanding)),
        }
    }

    pub(super) fn fail_volume(&mut self, which: usize, node: NodeId, checked: Result<(), blocks::Violation>) {
        let at_ms = self.now.as_millis();
        self.fail(checked.map_err(|broken| Violation {
            promise: "no flush is lost",
            what: format!("{} on n{} at {at_ms} ms: {broken}", super::SERVICES[which], node.0),
        }));
    }
}
