//! Faults for instances that outlive the short lease: long outages, and changes of a workload while its host is away.

use super::Later;
use crate::sim::{
    genesis,
    net::between,
    world::{Event, World},
};
use cluster_core::{
    ids::NodeId,
    ledger::{Body, Kind, WorkloadSpec},
};
use core::time::Duration;

fn applied(spec: WorkloadSpec) -> Body {
    Body::WorkloadsApplied { specs: vec![spec], if_version: None }
}

impl World {
    /// Cuts off a host that runs this workload. Returns whether there is one.
    fn cut_off_host_of(&mut self, name: &str, last: Duration) -> bool {
        let runs = |node: &NodeId| {
            self.hosts[node].guards.values().any(|guard| guard.running && guard.key.0 == name)
        };
        let Some(host) = genesis::nodes().into_iter().find(runs) else { return false };
        self.cut(between(&[host], &self.others(&[host])), last);
        true
    }

    fn order_after(&mut self, (from_ms, to_ms): (u64, u64), body: Body) {
        let wait = self.rng.ms(from_ms, to_ms);
        self.after(wait, Event::Later(Later::Order(Box::new(body))));
    }

    pub(super) fn long_outage(&mut self) {
        let last = self.rng.ms(50_000, 80_000);
        self.cut_off_host_of("waiting", last);
    }

    /// The switch restarts.
    pub(super) fn cut_all(&mut self) {
        let last = self.rng.ms(1_000, 6_000);
        for node in genesis::nodes() {
            self.cut(between(&[node], &self.others(&[node])), last);
        }
    }

    /// Asks for the short lease while the instance under the long one is away, and for the long one again later.
    pub(super) fn change_move_after(&mut self) {
        let last = self.rng.ms(3_000, 7_000);
        if self.cut_off_host_of("waiting", last) {
            self.order_after((0, 2_500), applied(genesis::waiting(false)));
            self.order_after((4_000, 8_000), applied(genesis::waiting(true)));
        }
    }

    /// Deletes a workload while one of its hosts is away, and applies it again as a singleton or as replicas.
    pub(super) fn change_kind(&mut self) {
        let last = self.rng.ms(4_000, 8_000);
        self.cut_off_host_of(genesis::CHANGING, last);
        self.order_after((0, 2_000), Body::WorkloadDeleted { name: genesis::CHANGING.to_owned() });
        let (kind, replicas) = if self.rng.percent(60) { (Kind::Singleton, 1) } else { (Kind::Replicas, 2) };
        for at_ms in [3_000, 4_500] {
            self.order_after(
                (at_ms, at_ms + 500),
                applied(genesis::workload(genesis::CHANGING, kind, replicas)),
            );
        }
    }
}
