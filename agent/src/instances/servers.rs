//! Sends the servers of databases and volumes their orders, and looks after the snapshots of databases.

use cluster_core::{
    database::{Database, duty::Orders},
    host::Host,
    ids::InstanceId,
    ledger::Ledger,
    time::WallTime,
};
use holdfast_workload::{
    backups::Data,
    data::{self, Here},
    databases::{Databases, Download},
    debian_clusters::DebianClusters,
};
use std::{collections::BTreeMap, time::Duration};

/// The servers that write snapshots, each with the time of an operator's order.
pub(super) type Snapshots = BTreeMap<InstanceId, (Data, Option<WallTime>)>;

pub(super) struct Servers {
    links: Databases,
    debian_clusters: DebianClusters,
    pub snapshots: Snapshots,
}

impl Servers {
    pub fn new(links: Databases) -> Self {
        Self { links, debian_clusters: DebianClusters::default(), snapshots: Snapshots::new() }
    }

    pub fn order(&mut self, all: BTreeMap<InstanceId, Orders>, host: &Host, ledger: &Ledger, here: Here<'_>) {
        self.links.retain(|instance| all.contains_key(&instance));
        self.snapshots.clear();
        let is_here = |database: &Database<'_>| {
            database.postgresql().is_some() && database.workload.has_copy_on(here.node)
        };
        let databases = Database::all(ledger).filter(is_here).filter(|database| !database.workload.deleted);
        self.debian_clusters.watch(databases.map(|database| database.spec.path.into()).collect());
        for (instance, orders) in all {
            let Some(database) = host.key_of(instance).and_then(|key| Database::named(ledger, &key.0)) else {
                continue;
            };
            if orders.writes_snapshots
                && let Some(data) = snapshots_of(&database, here)
            {
                self.snapshots.insert(instance, (data, database.roles.backup.ordered_at));
            }
            self.links.order(instance, database.name(), orders, download_of(&database, here));
        }
    }
}

fn snapshots_of(database: &Database<'_>, here: Here<'_>) -> Option<Data> {
    Some(Data {
        settings: data::of_database(database, here)?,
        every: Duration::from_millis(database.backup()?.every_ms),
        restored: false,
        reports_start: false,
    })
}

fn download_of(database: &Database<'_>, here: Here<'_>) -> Option<Download> {
    let restore = database.roles.restore.as_ref().filter(|restore| {
        restore.node == here.node && restore.point.is_none() && !matches!(restore.download, Some(Err(_)))
    })?;
    Some(Download {
        order: restore.order,
        snapshot: restore.snapshot.clone(),
        settings: data::of_database(database, here)?,
    })
}
