//! Carries WAL and copies from a primary to its standbys, and their acknowledgements back.

use crate::sim::world::World;
use cluster_core::ids::{InstanceId, NodeId};
use core::time::Duration;

/// `wal_sender_timeout`.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(5);
/// The most records that a standby receives in one tick. So it needs a while to catch up.
const RECORDS_MAX: u64 = 40;

impl World {
    pub(super) fn replicate(&mut self, standby: InstanceId) {
        let process = &self.database.processes[&standby];
        let node = process.node;
        let Some(upstream) = process.server.upstream() else { return };
        let Some(sender) = self.wal_sender_on(upstream) else {
            return self.database.process_and_disks(standby).0.server.fail_transfer();
        };
        if self.net.delay(upstream, node, &mut self.rng).is_none() {
            return;
        }
        let Some(source) = self.database.disks(upstream).visible.clone() else { return };
        let (process, disks) = self.database.process_and_disks(standby);
        process.heard_at.insert(upstream, self.now);
        let Some(position) = process.server.receive(&source, self.rng.between(0, RECORDS_MAX), disks) else {
            return;
        };
        let (process, _) = self.database.process_and_disks(sender);
        if let Some(primary) = process.server.primary_mut()
            && self.net.delay(node, upstream, &mut self.rng).is_some()
        {
            primary.acknowledged.insert(node, position);
            process.heard_at.insert(node, self.now);
        }
    }

    pub(super) fn expire_connections(&mut self, instance: InstanceId) {
        let (process, _) = self.database.process_and_disks(instance);
        process.heard_at.retain(|_, at| self.now.since(*at) < CONNECTION_TIMEOUT);
        if let Some(primary) = process.server.primary_mut() {
            primary.acknowledged.retain(|standby, _| process.heard_at.contains_key(standby));
        }
        if process.server.upstream().is_some_and(|upstream| !process.heard_at.contains_key(&upstream)) {
            process.server.disconnect();
        }
    }

    fn wal_sender_on(&self, node: NodeId) -> Option<InstanceId> {
        self.executing_servers().into_iter().find(|instance| {
            let process = &self.database.processes[instance];
            process.node == node && process.server.sends_wal()
        })
    }
}
