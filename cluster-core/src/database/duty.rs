//! What each server of a database does. Its agent passes that on whenever it changes.

use super::{
    Database, archive::ArchiveOrders, copies::Admission, upgrade::UpgradeOrders, volume::orders::VolumeOrders,
};
use crate::{
    ids::{Generation, InstanceId, LeaseEpoch, NodeId},
    ledger::{
        ArchiveState, DATABASE_PORT, DataMark, DatabaseSpec, Fork, Loss, ServerSpec, ServerTls, Subnet,
        VOLUME_PORT,
    },
};
use core::time::Duration;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// After a switch, the old primary stays stopped until it is told to follow, or for this long. If it started earlier,
/// clients of its address would reach a standby, and its start would compete with the promotion for CPU time.
pub const STAYS_DOWN: Duration = Duration::from_secs(2);

/// A server outlives the agent that started it, so this format is stable. A server of PostgreSQL reads it as
/// `Orders<DatabaseSpec>`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Orders<Spec = ServerSpec> {
    pub spec: Spec,
    /// That of the workload.
    pub version: u64,
    /// The database that is on its host becomes the first primary.
    pub takes_over: bool,
    pub me: NodeId,
    /// The other nodes with a copy.
    pub others: Vec<NodeId>,
    /// The addresses of all nodes, as `HOST:PORT`. Clients and standbys may log in from them.
    pub hosts: Vec<String>,
    /// The subnets of the other servers. Their clients come to this one after a failover.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub subnets: BTreeSet<Subnet>,
    pub secret: String,
    pub duty: Duty,
    /// Its agent writes the snapshots.
    pub writes_snapshots: bool,
    /// The names of the cluster's other databases. The server must not touch their data.
    #[serde(default)]
    pub other_databases: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume: Option<VolumeOrders>,
    #[serde(default)]
    pub archive: ArchiveOrders,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upgrade: Option<UpgradeOrders>,
    /// The certificates of the cluster's authorities, in PEM.
    #[serde(default)]
    pub authorities: String,
}

impl Orders<DatabaseSpec> {
    /// For examining a host before the workload exists. The ids of the nodes only stand for their number.
    #[must_use]
    pub fn preview(spec: DatabaseSpec, servers: u32) -> Self {
        Self {
            spec,
            version: 0,
            takes_over: false,
            me: NodeId(0),
            others: (1..u64::from(servers)).map(NodeId).collect(),
            hosts: Vec::new(),
            subnets: BTreeSet::new(),
            secret: String::new(),
            duty: Duty::Wait,
            writes_snapshots: false,
            other_databases: Vec::new(),
            volume: None,
            archive: ArchiveOrders::default(),
            upgrade: None,
            authorities: String::new(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Duty {
    /// Run as a standby, and change nothing.
    Wait,
    /// Receive nothing more from the primary of this generation, and report the position.
    Hold {
        after: Generation,
    },
    Lead(Lead),
    /// Stop as the primary, after everything was sent to the standbys.
    StepDown {
        generation: Generation,
    },
    Follow(Source),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lead {
    pub generation: Generation,
    /// The server's guard must watch this lease before the first write.
    pub epoch: LeaseEpoch,
    /// An empty directory gets a new database.
    pub may_create: bool,
    pub round: u64,
    /// The standby that each commit waits for.
    pub confirmer: Option<NodeId>,
    /// It is to prepare a quick stop.
    pub prepares_switch: bool,
    /// The download of this order replaces its data first.
    pub restores: Option<u64>,
    /// An earlier primary may have confirmed commits that this data lacks.
    #[serde(default)]
    pub may_lack_commits: bool,
    #[serde(default)]
    pub archive: ArchiveState,
}

/// The primary, as its standbys need to know it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    pub generation: Generation,
    pub system: u64,
    /// That of its agent, as `HOST:PORT`.
    pub address: String,
    pub port: u16,
    pub can_rewind: bool,
    pub forks: Vec<Fork>,
    /// An operator's order to make a new copy. Zero: none.
    pub rebuild: u64,
    pub admission: Admission,
    #[serde(default)]
    pub tls: ServerTls,
}

/// How a server's data becomes that of a standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    Follow,
    /// It can follow if its records end at this position or before. Otherwise the later ones are taken back.
    FollowUpTo(u64, Loss),
    /// A new copy replaces it.
    Copy,
}

impl Source {
    /// Two generations that went on from the same one may have the same numbers for different records. So data of a
    /// generation from which this one doesn't descend is never rewound.
    #[must_use]
    pub fn way_from(&self, data: Option<DataMark>) -> Way {
        let Some(data) = data.filter(|data| data.system == self.system) else { return Way::Copy };
        if data.generation == self.generation {
            return Way::Follow;
        }
        // A later generation may have gone on from an earlier position, if a loss was accepted.
        let forks = self.forks.iter().skip_while(|fork| fork.generation != data.generation);
        let first = forks.map(|fork| (fork.position, fork.loss)).reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)));
        first.map_or(Way::Copy, |(position, loss)| Way::FollowUpTo(position, loss))
    }
}

impl Database<'_> {
    /// The specification that PostgreSQL's servers have now, which an upgrade changes.
    #[must_use]
    pub fn spec_in_force(&self) -> Option<DatabaseSpec> {
        let mut spec = self.postgresql()?.clone();
        self.roles.upgrade.iter().for_each(|upgrade| spec.set_place(upgrade.place()));
        spec.strict |= self.roles.commits_held_since().is_some();
        Some(spec)
    }

    /// The orders for this run of the server on `me`.
    #[must_use]
    pub fn orders(&self, me: NodeId, instance: InstanceId) -> Orders {
        let addresses =
            self.ledger.nodes.values().flat_map(|node| [&node.profile.address, &node.profile.second_address]);
        let authorities = self.ledger.access.authorities.iter().filter(|authority| {
            self.postgresql().is_some() && authority.ends_at.is_none_or(|ends_at| ends_at > self.ledger.clock)
        });
        Orders {
            spec: self
                .spec_in_force()
                .map_or_else(|| self.kind.clone(), |spec| ServerSpec::Postgresql(Box::new(spec))),
            archive: self.archive_orders(me),
            upgrade: self.upgrade_orders(me),
            authorities: authorities.map(|authority| authority.certificate.as_str()).collect(),
            version: self.workload.version,
            takes_over: self.roles.primary.as_ref().is_none_or(|primary| primary.node == me)
                && self.spec.from == Some(&self.ledger.node_name(me)),
            me,
            others: self.nodes().filter(|node| *node != me).collect(),
            hosts: addresses.filter(|address| !address.is_empty()).cloned().collect(),
            subnets: self.roles.subnets.beyond(me),
            secret: self.roles.secret.clone(),
            duty: self.duty(me, instance),
            writes_snapshots: self.backup().is_some() && self.backup_server() == Some(me),
            volume: self.volume().map(|volume| volume.orders(me)),
            other_databases: Database::all(self.ledger)
                .filter(|other| other.name() != self.name() && other.postgresql().is_some())
                .map(|other| other.name().to_owned())
                .collect(),
        }
    }

    #[must_use]
    pub fn duty(&self, me: NodeId, instance: InstanceId) -> Duty {
        let Some(primary) = self.primary() else { return Duty::Hold { after: self.generation() } };
        let generation = primary.generation;
        if primary.node != me {
            return self.source(me, instance).map_or(Duty::Wait, Duty::Follow);
        }
        match (primary.instance == instance, primary.steps_down) {
            (false, _) => Duty::Wait,
            (true, true) => Duty::StepDown { generation },
            (true, false) => Duty::Lead(Lead {
                generation,
                epoch: primary.epoch,
                may_create: self.roles.system.is_none() && self.spec.from.is_none(),
                round: self.roles.round,
                confirmer: self.roles.confirming.node(),
                prepares_switch: self.roles.switch.is_some(),
                restores: self.roles.ready_restore().map(|restore| restore.order),
                may_lack_commits: self.roles.forks.last().is_some_and(|fork| fork.loss != Loss::Nothing),
                archive: self.roles.archive,
            }),
        }
    }

    fn source(&self, me: NodeId, instance: InstanceId) -> Option<Source> {
        let (primary, leading) = self.leading()?;
        // A copy that is rebuilt must not be the one that has every commit.
        let rebuild = self.roles.rebuilds.get(&me).filter(|_| self.roles.confirming.node() != Some(me));
        let port_name = if self.volume().is_some() { VOLUME_PORT } else { DATABASE_PORT };
        Some(Source {
            generation: primary.generation,
            system: self.roles.system?,
            address: self.ledger.nodes.get(&primary.node)?.profile.address.clone(),
            port: *self.server(primary.node)?.placement.ports.get(port_name)?,
            can_rewind: leading.is_source,
            forks: self.roles.forks.clone(),
            rebuild: rebuild.copied().unwrap_or_default(),
            admission: self.admission(me, instance),
            tls: leading.tls,
        })
    }
}
