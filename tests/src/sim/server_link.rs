//! The socket between an agent and the server of a database or a volume.

use super::{agent::Input, runner::GuardNews, world::World};
use cluster_core::{
    database::duty::Orders,
    ids::{InstanceId, NodeId},
    ledger::ServerReport,
    time::Instant,
};
use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

#[derive(Debug, Default)]
struct Link {
    /// Each with the time of its arrival.
    in_transit: VecDeque<(Instant, Orders)>,
    /// The process of the agent that has connected.
    life: u64,
    reported: Option<ServerReport>,
}

#[derive(Debug, Default)]
pub struct ServerLinks {
    links: BTreeMap<InstanceId, Link>,
    /// How long orders take on each host.
    pub delays: BTreeMap<NodeId, Duration>,
}

impl World {
    pub(super) fn send_orders(&mut self, node: NodeId, all: BTreeMap<InstanceId, Orders>) {
        let arrival = self.now + self.links.delays.get(&node).copied().unwrap_or_default();
        let life = self.hosts[&node].life;
        for (instance, orders) in all {
            let link = self.links.links.entry(instance).or_default();
            if core::mem::replace(&mut link.life, life) != life {
                link.reported = None;
            }
            link.in_transit.push_back((arrival, orders));
        }
    }

    /// The newest ones that have arrived since the last call.
    pub(super) fn receive_orders(&mut self, instance: InstanceId) -> Option<Orders> {
        let in_transit = &mut self.links.links.get_mut(&instance)?.in_transit;
        let arrived = in_transit.iter().take_while(|(at, _)| *at <= self.now).count();
        in_transit.drain(..arrived).next_back().map(|(_, orders)| orders)
    }

    /// An agent gets each report once.
    pub(super) fn send_report(&mut self, node: NodeId, instance: InstanceId, report: ServerReport) {
        let Some(link) = self.links.links.get_mut(&instance) else { return };
        if link.life == self.hosts[&node].life && link.reported.as_ref() != Some(&report) {
            link.reported = Some(report.clone());
            self.give(node, Input::Guard(GuardNews::Server { instance, report: Box::new(report) }));
        }
    }
}
