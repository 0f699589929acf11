//! Passes orders from an agent's own ledger to its server, and reports back, as `agent/src/instances/databases.rs` does.

use crate::{
    database::{NAME, Status},
    sim::{
        agent::{Agent, Input},
        world::{Host, World},
    },
};
use cluster_core::{
    database::{Database, duty::Duty},
    ids::InstanceId,
    ledger::{Body, Report},
    time::Instant,
};
use core::time::Duration;
use std::collections::VecDeque;

/// A report that the ledger doesn't show by then is sent again.
const REPORT_AGAIN: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct AgentLink {
    /// The newest order that the server has accepted.
    pub duty: Option<Duty>,
    /// Orders on their way, each with the time of its arrival.
    in_transit: VecDeque<(Instant, Duty)>,
    reported: Status,
    reported_at: Option<Instant>,
}

/// The host's agent, if it runs and its ledger shows its session.
fn registered_agent(host: &Host) -> Option<&Agent> {
    let agent = host.agent.as_ref().filter(|_| !host.paused)?;
    (agent.ledger.nodes.get(&host.id)?.session == agent.identity.session).then_some(agent)
}

impl World {
    pub(super) fn pass_orders(&mut self, instance: InstanceId) {
        let Some(process) = self.database.processes.get_mut(&instance) else { return };
        let link = &mut process.link;
        if let Some(agent) = registered_agent(&self.hosts[&process.node])
            && let Some(database) = Database::named(&agent.ledger, NAME)
        {
            let delay = self.database.order_delays.get(&process.node).copied().unwrap_or_default();
            link.in_transit.push_back((self.now + delay, database.duty(process.node, instance)));
        }
        let arrived = link.in_transit.iter().take_while(|(at, _)| *at <= self.now).count();
        for (_, duty) in link.in_transit.drain(..arrived) {
            if !process.server.is_outdated(&duty) {
                link.duty = Some(duty);
            }
        }
    }

    pub(super) fn pass_report(&mut self, instance: InstanceId) {
        let reporting = self.reporting();
        let Some(process) = self.database.processes.get_mut(&instance) else { return };
        let node = process.node;
        let host = &self.hosts[&node];
        let Some(agent) = registered_agent(host).filter(|agent| agent.raft.leader.is_some()) else { return };
        let report = process.server.status.report(reporting);
        let placed = Database::named(&agent.ledger, NAME).and_then(|database| database.server(node));
        let is_stored = placed.is_some_and(|server| server.placement.server.as_deref() == Some(&report));
        let is_due = process.link.reported_at.is_none_or(|at| self.now.since(at) >= REPORT_AGAIN);
        if process.link.reported == process.server.status && (is_stored || !is_due) {
            return;
        }
        process.link.reported = process.server.status.clone();
        process.link.reported_at = Some(self.now);
        let guard = &host.guards[&instance];
        let (workload, index) = guard.key.clone();
        let generation = guard.placement.generation;
        let report = Report::Server(Box::new(report));
        self.give(
            node,
            Input::Order(Body::InstanceReported { node, workload, index, generation, instance, report }),
        );
    }
}
