//! Faults that aim at a database or a volume: at its primary, its confirming standby, their disks, and their knowledge of
//! the ledger.

use super::Later;
use crate::{
    database::NAME,
    sim::{
        net::between,
        volume::{SERVICE, SERVICES},
        world::{Event, World},
    },
};
use cluster_core::{
    database::Database,
    ids::NodeId,
    ledger::{Body, RoleChange, volume_name},
};

impl World {
    pub(in crate::sim) fn database_chaos(&mut self) {
        if self.is_over() {
            return;
        }
        // Faults come in bursts. Without the pauses, a standby would rarely get to confirm.
        let wait = if self.rng.percent(50) { self.rng.ms(20, 1_000) } else { self.rng.ms(2_000, 9_000) };
        self.after(wait, Event::Chaos);
        let is_volume = self.options.volume && (!self.options.database || self.rng.percent(50));
        let service = if self.options.group { self.rng.pick(&SERVICES).unwrap_or(SERVICE) } else { SERVICE };
        let name = &if is_volume { volume_name(service) } else { NAME.to_owned() };
        let database = self.newest_database(name);
        let servers: Vec<NodeId> = database.iter().flat_map(Database::nodes).collect();
        let confirming = database.and_then(|database| database.roles.confirming.node());
        let Some(server) = self.rng.pick(&servers) else { return };
        let primary = self.last_primary(name).unwrap_or(server);
        let standby = confirming.unwrap_or(server);
        let last = self.rng.ms(500, 12_000);
        match self.rng.between(0, 115) {
            0..8 => self.crash_host(server),
            8..14 => self.exit_one(),
            14..22 => self.cut(between(&[primary], &self.others(&[primary])), last),
            22..28 => self.cut(between(&[primary], &[standby]), last),
            28..34 => self.cut(between(&[primary, standby], &self.others(&[primary, standby])), last),
            34..38 => self.pause(server, false),
            38..46 => {
                let delay = self.rng.ms(0, 4_000);
                self.trace(|| format!("n{} sees the ledger {} ms late", server.0, delay.as_millis()));
                self.links.delays.insert(server, delay);
            }
            46..52 if is_volume => self.crash_host(primary),
            52..58 if is_volume => [primary, standby].into_iter().for_each(|node| self.crash_host(node)),
            58..66 if is_volume => self.crash_agent(server),
            46..54 => self.reboot_with_other_disk(server),
            54..66 => {
                // The standby makes a new copy and confirms, before its first disk returns.
                self.reboot_with_other_disk(standby);
                let later = self.rng.ms(3_000, 14_000);
                self.after(later, Event::Later(Later::PowerFailure(standby)));
            }
            66..70 if is_volume && self.options.group => {
                let to = self.rng.percent(50).then_some(server);
                self.order(Body::WorkloadMoved { name: service.to_owned(), index: None, to });
            }
            66..73 => self.order_role_change(name, RoleChange::SwitchOrdered { to: Some(server) }),
            73..76 => self.order_role_change(name, RoleChange::RebuildOrdered { node: server }),
            76..91 => self.random_command(if is_volume { service } else { NAME }),
            _ => self.random_fault(),
        }
    }

    pub(super) fn power_failure(&mut self, node: NodeId) {
        self.reboot_with_other_disk(node);
        if let Some(primary) = self.last_primary(NAME) {
            self.crash_host(primary);
        }
    }

    pub(in crate::sim) fn reboot_with_other_disk(&mut self, node: NodeId) {
        self.crash_host(node);
        self.trace(|| format!("n{} will boot with its other disk", node.0));
        self.database.disks(node).swap();
        self.stats.disk_swaps += 1;
    }

    /// The host of the last primary, if nobody may be promoted and that primary's data is on the disk that isn't visible.
    pub(in crate::sim) fn host_with_hidden_commits(&mut self) -> Option<NodeId> {
        let database = self.newest_database(NAME)?;
        let waits = database.primary().is_none() && database.successors().is_empty();
        let old = database.roles.primary.clone().filter(|_| waits)?;
        let hidden = self.database.disks(old.node).hidden.as_ref()?;
        old.copy.is_none_or(|copy| copy == hidden.label.copy).then_some(old.node)
    }

    fn last_primary(&self, name: &str) -> Option<NodeId> {
        Some(self.newest_database(name)?.roles.primary.as_ref()?.node)
    }

    fn order_role_change(&mut self, name: &str, change: RoleChange) {
        self.order(Body::RoleChanged { name: name.to_owned(), change });
    }
}
