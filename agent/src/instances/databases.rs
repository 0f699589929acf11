//! Passes the orders of the ledger to the servers of databases on this node, and their reports to the ledger.

use super::{Instances, primary_pauses::PrimaryPauses};
use cluster_core::{
    database::{Database, duty::Duty},
    ids::InstanceId,
    ledger::{Ledger, Report, ServerReport, ServerState},
    time::{Instant, WallTime},
};
use holdfast_database::protocol::STAYS_DOWN;
use holdfast_workload::{
    backups::Data,
    data::{self, Here},
    databases::{Databases, Download, ServerNews},
    debian_clusters::DebianClusters,
    drivers,
};
use std::{collections::BTreeMap, time::Duration};

/// A report that the ledger doesn't show by then is sent again.
const REPORT_AGAIN: Duration = Duration::from_secs(1);
const REVIEW_EVERY: Duration = Duration::from_millis(250);
/// The longest time for which a primary that has stepped down keeps its addresses. The margin lets the address holder
/// remove them before the server starts as a standby.
const KEEPS_ADDRESSES: Duration = STAYS_DOWN.saturating_sub(Duration::from_millis(500));

pub(super) struct Servers {
    links: Databases,
    debian_clusters: DebianClusters,
    pub pauses: PrimaryPauses,
    reviewed_at: Option<Instant>,
    /// The servers that write snapshots, each with the time of an operator's order.
    pub snapshots: BTreeMap<InstanceId, (Data, Option<WallTime>)>,
    /// The newest report of each server, and when it was last sent.
    reports: BTreeMap<InstanceId, (ServerReport, Instant)>,
    /// The servers that have stepped down, and haven't been the primary since.
    former_primaries: BTreeMap<InstanceId, FormerPrimary>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum FormerPrimary {
    /// It may still have its addresses. The server is stopped, so connections to them are refused.
    KeepsAddresses { since: Instant },
    /// It must not have them, as clients would reach a standby.
    GaveUpAddresses,
}

impl Servers {
    pub fn new(links: Databases) -> Self {
        Self {
            links,
            debian_clusters: DebianClusters::default(),
            pauses: PrimaryPauses::default(),
            reviewed_at: None,
            snapshots: BTreeMap::new(),
            reports: BTreeMap::new(),
            former_primaries: BTreeMap::new(),
        }
    }

    /// Whether the server has said that it isn't the primary. The ledger learns that later.
    pub fn has_stepped_down(&self, instance: InstanceId) -> bool {
        self.reports
            .get(&instance)
            .is_some_and(|(report, _)| !matches!(report.state, ServerState::Leads { .. }))
    }

    /// Whether the server has given up the addresses that it had as the primary.
    pub fn gave_up_addresses(&self, instance: InstanceId) -> bool {
        self.former_primaries.get(&instance) == Some(&FormerPrimary::GaveUpAddresses)
    }

    /// Whether the server has stepped down, and hasn't started again.
    fn is_down(&self, instance: InstanceId) -> bool {
        self.reports
            .get(&instance)
            .is_some_and(|(report, _)| matches!(report.state, ServerState::SteppedDown { .. }))
    }

    /// Returns whether a former primary has to give up its addresses now.
    fn expire_kept_addresses(&mut self, now: Instant) -> bool {
        let mut has_changed = false;
        for former in self.former_primaries.values_mut() {
            if matches!(former, FormerPrimary::KeepsAddresses { since } if now.since(*since) >= KEEPS_ADDRESSES)
            {
                (*former, has_changed) = (FormerPrimary::GaveUpAddresses, true);
            }
        }
        has_changed
    }
}

impl Instances {
    /// Whether `order_servers` is due although the ledger hasn't changed: a report may be lost, or a server new.
    pub fn servers_are_due(&mut self, now: Instant) -> bool {
        if self.servers.reviewed_at.is_some_and(|at| now.since(at) < REVIEW_EVERY) {
            return false;
        }
        self.servers.reviewed_at = Some(now);
        self.pids.keys().any(|instance| self.is_database(*instance))
    }

    /// Must be called with a ledger that shows this session of the agent.
    pub fn order_servers(&mut self, now: Instant, ledger: &Ledger) {
        let (me, mut unknown) = (self.identity.node, Vec::new());
        self.servers.links.retain(|instance| self.pids.contains_key(&instance));
        self.servers.reports.retain(|instance, _| self.pids.contains_key(instance));
        self.servers.former_primaries.retain(|instance, _| self.pids.contains_key(instance));
        self.servers.snapshots.clear();
        let is_here =
            |database: Database<'_>| database.spec.volume.is_none() && database.workload.has_copy_on(me);
        self.servers.debian_clusters.watch(Database::all(ledger).any(is_here));
        let role_of = |instance: &InstanceId| {
            let database = Database::named(ledger, &self.of_instance.get(instance)?.0)?;
            let (primary, _) = database.leading().filter(|_| database.volume().is_none())?;
            (primary.instance == *instance).then_some((*instance, primary.epoch))
        };
        let primaries: Vec<_> = self.pids.keys().filter_map(role_of).collect();
        self.servers.pauses.set_primaries(&primaries);
        for instance in self.pids.keys().filter(|_| Database::all(ledger).next().is_some()) {
            let Some(database) =
                self.of_instance.get(instance).and_then(|key| Database::named(ledger, &key.0))
            else {
                continue;
            };
            let (mut orders, store) =
                (database.orders(me, *instance), data::of_database(&database, Here::from(&self.identity)));
            // Clients that come to an address on this host must not find a standby there.
            if matches!(orders.duty, Duty::Follow(_))
                && self.servers.is_down(*instance)
                && self.holds_an_address_of(*instance)
            {
                orders.duty = Duty::Wait;
            }
            let variables = || drivers::store_variables(&database.workload.spec);
            if let Some((settings, backup)) =
                store.clone().zip(database.spec.backup.as_ref()).filter(|_| orders.writes_snapshots)
            {
                let every = Duration::from_millis(backup.every_ms);
                let data =
                    Data { settings, variables: variables(), every, restored: false, reports_start: false };
                self.servers.snapshots.insert(*instance, (data, database.roles.backup.ordered_at));
            }
            let restore = database.roles.restore.as_ref().filter(|restore| {
                restore.node == me && restore.point.is_none() && !matches!(restore.download, Some(Err(_)))
            });
            let download = restore.zip(store).map(|(restore, settings)| Download {
                order: restore.order,
                snapshot: restore.snapshot.clone(),
                settings,
                variables: variables(),
            });
            self.servers.links.order(*instance, database.name(), orders, download);
            let Some((report, sent_at)) = self.servers.reports.get_mut(instance) else { continue };
            report.needs_restart |= database.spec.needs_level_4() && is_of_earlier_release(report);
            let known = database.server(me).and_then(|server| server.placement.server.as_deref());
            if known != Some(&report.as_stored_in(ledger))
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

    /// Takes the addresses from former primaries whose successors are late. It needs neither a ledger nor a leader.
    pub(super) fn release_addresses_of_former_primaries(&mut self, now: Instant) {
        if self.servers.expire_kept_addresses(now) {
            self.order_addresses();
        }
    }

    fn holds_an_address_of(&self, instance: InstanceId) -> bool {
        let statuses = self.of_instance.get(&instance).and_then(|key| self.addresses.statuses(&key.0));
        statuses.is_some_and(|statuses| statuses.iter().any(|status| status.is_held))
    }

    pub(super) fn is_database(&self, instance: InstanceId) -> bool {
        self.of_instance
            .get(&instance)
            .and_then(|key| self.wanted.get(key))
            .is_some_and(|wanted| wanted.spec.storage.has_servers())
    }

    pub fn server_news(&mut self, now: Instant, ServerNews { instance, mut report }: ServerNews) {
        // The checksum would help to guess a secret from a saved ledger, and all hosts have the same secrets anyway.
        let wanted = self.of_instance.get(&instance).and_then(|key| self.wanted.get(key));
        report.passwords.take_if(|_| wanted.is_none_or(|wanted| wanted.spec.secret_names().next().is_some()));
        match report.state {
            ServerState::SteppedDown { .. } => {
                self.servers
                    .former_primaries
                    .entry(instance)
                    .or_insert(FormerPrimary::KeepsAddresses { since: now });
            }
            ServerState::Leads { .. } => drop(self.servers.former_primaries.remove(&instance)),
            _ => {}
        }
        self.servers.reports.insert(instance, (report.clone(), now));
        // The ledger learns only later that the address is to leave this host.
        self.order_addresses();
        // Reports that waited for a leader would be out of date when they arrive.
        if self.leaderless_since.is_none() {
            self.report_of(instance, Report::Server(Box::new(report)));
        }
    }
}

/// Such a server ignores the keys that feature level 4 has added.
const fn is_of_earlier_release(report: &ServerReport) -> bool {
    report.software.is_none()
        && matches!(report.state, ServerState::Leads { .. } | ServerState::Follows { .. })
}
