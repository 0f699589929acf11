//! Passes the orders of the ledger to the servers of databases on this node, and their reports to the ledger.

use super::Instances;
use cluster_core::{
    database::Database,
    ids::InstanceId,
    ledger::{Ledger, Report, ServerReport, ServerState},
    time::Instant,
};
use holdfast_workload::databases::{Databases, ServerNews};
use std::{collections::BTreeMap, time::Duration};

/// A report that the ledger doesn't show by then is sent again.
const REPORT_AGAIN: Duration = Duration::from_secs(2);

pub(super) struct Servers {
    links: Databases,
    /// The newest report of each server, and when it was last sent.
    reports: BTreeMap<InstanceId, (ServerReport, Instant)>,
}

impl Servers {
    pub const fn new(links: Databases) -> Self {
        Self { links, reports: BTreeMap::new() }
    }

    /// Whether the server has said that it isn't the primary. The ledger learns that later.
    pub fn has_stepped_down(&self, instance: InstanceId) -> bool {
        self.reports
            .get(&instance)
            .is_some_and(|(report, _)| !matches!(report.state, ServerState::Leads { .. }))
    }
}

impl Instances {
    /// Must be called with a ledger that shows this session of the agent.
    pub(super) fn order_servers(&mut self, now: Instant, ledger: &Ledger) {
        let (me, mut unknown) = (self.identity.node, Vec::new());
        self.servers.links.retain(|instance| self.pids.contains_key(&instance));
        self.servers.reports.retain(|instance, _| self.pids.contains_key(instance));
        for instance in self
            .pids
            .keys()
            .filter(|_| ledger.workloads.marked(cluster_core::ledger::Mark::Database).next().is_some())
        {
            let Some(database) =
                self.of_instance.get(instance).and_then(|key| Database::named(ledger, &key.0))
            else {
                continue;
            };
            self.servers.links.order(*instance, database.orders(me, *instance));
            let Some((report, sent_at)) = self.servers.reports.get_mut(instance) else { continue };
            let known = database.server(me).and_then(|server| server.placement.server.as_deref());
            if known != Some(&report.as_stored())
                && self.leaderless_since.is_none()
                && now.since(*sent_at) >= REPORT_AGAIN
            {
                *sent_at = now;
                unknown.push((*instance, report.clone()));
            }
        }
        for (instance, report) in unknown {
            self.report_of(instance, Report::Server(Box::new(report)));
        }
    }

    pub(super) fn is_database(&self, instance: InstanceId) -> bool {
        self.of_instance
            .get(&instance)
            .and_then(|key| self.wanted.get(key))
            .is_some_and(|wanted| wanted.spec.database.is_some())
    }

    pub fn server_news(&mut self, now: Instant, ServerNews { instance, report }: ServerNews) {
        self.servers.reports.insert(instance, (report.clone(), now));
        // An address leaves this host before the ledger can give it to another one.
        self.order_addresses();
        // Reports that waited for a leader would be out of date when they arrive.
        if self.leaderless_since.is_none() {
            self.report_of(instance, Report::Server(Box::new(report)));
        }
    }
}
