//! The file system of a primary, and the service that writes to it.

use super::VolumeWorld;
use crate::sim::{
    blocks::{LAYOUT, Violation, checker::require},
    world::World,
};
use cluster_core::{
    ids::{InstanceId, NodeId},
    volume::{Status, role::Mount},
};

/// How many requests the service has open at a time.
const OPEN_REQUESTS_MAX: usize = 4;

#[derive(Default)]
pub(super) struct Filesystem {
    pub state: Mount,
    pub user: Option<InstanceId>,
    pub refuses_users: bool,
    pub is_cancelled: bool,
}

impl Filesystem {
    pub const fn is_mounted(&self) -> bool {
        self.state.was_mounted && !self.is_cancelled
    }

    const fn admits_users(&self) -> bool {
        self.is_mounted() && !self.refuses_users
    }
}

impl VolumeWorld {
    pub fn is_served_on(&self, node: NodeId) -> bool {
        self.processes.values().any(|process| {
            process.node == node && process.filesystem.as_ref().is_some_and(Filesystem::admits_users)
        })
    }

    /// Returns whether this instance of the service may start.
    pub fn admit(&mut self, node: NodeId, user: InstanceId) -> bool {
        let here = self.processes.values_mut().filter(|process| process.node == node);
        let mut filesystems = here.filter_map(|process| process.filesystem.as_mut());
        filesystems
            .find(|filesystem| filesystem.admits_users())
            .map(|filesystem| filesystem.user = Some(user))
            .is_some()
    }
}

impl World {
    pub(super) fn step_filesystem(&mut self, which: usize, server: InstanceId) {
        let VolumeWorld { processes, images, checker, .. } = &mut self.volumes[which];
        let process = processes.get_mut(&server).expect("the server runs");
        let node = process.node;
        let Some((filesystem, orders)) = process.filesystem.as_mut().zip(process.orders.as_ref()) else {
            return;
        };
        let io = images.get_mut(&node).and_then(|image| image.io.as_mut());
        if filesystem.is_cancelled {
            filesystem.state.has_ended = io.is_none_or(|io| io.open_requests == 0);
            return;
        }
        let Some((Status::Leading { generation, .. }, io)) = io.map(|io| (io.server.status(), io)) else {
            return;
        };
        if !filesystem.state.was_mounted && orders.volume.service_is_stopped {
            filesystem.state.is_filled = true;
            // An adoption is mounted once the ledger has recorded it.
            filesystem.state.was_mounted = orders.volume.system.is_some();
            self.stats.mounts += u64::from(filesystem.state.was_mounted);
            let checked = require(
                checker.has_all_flushes(generation, &images[&node].disk.cached),
                Violation::LostFlush,
            );
            self.fail_volume(which, node, checked);
        } else if filesystem.user.is_some_and(|user| !self.hosts[&node].guards[&user].is_frozen)
            && io.open_requests < OPEN_REQUESTS_MAX
        {
            io.open_requests += 1;
            io.waits_since.get_or_insert(self.now);
            let request = checker.random_request(generation, &(0..LAYOUT.blocks), &mut self.rng);
            self.dispatch(which, node, request);
        }
    }
}
