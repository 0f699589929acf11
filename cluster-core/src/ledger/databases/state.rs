//! Databases with standbys in the replicated state: what a file asks for, who has which role, and what the servers
//! report. From feature level 3 on. The rules are in `crate::database`.

use super::{
    archive::{
        ArchiveOrder, ArchiveReport, ArchiveSpec, ArchiveStatus, DatabaseOrigin, RestorePoint, RestoredState,
    },
    upgrade::{Upgrade, UpgradeReport, UpgradeResult, UpgradeStage},
};
use crate::{
    ids::{CopyId, Generation, InstanceId, LeaseEpoch, NodeId},
    ledger::{
        BackupSpec, BackupStatus, DataSource, Feature, Ledger, Secret, VOLUME_ABILITY, VolumeReport,
        VolumeRoles, VolumeSpec, is_default,
    },
    limits::{NAME_BYTES, SENTENCE_BYTES, clip},
    time::WallTime,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The name of a database's port in `WorkloadSpec::ports`.
pub const DATABASE_PORT: &str = "postgresql";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatabaseSpec {
    /// The major version.
    pub version: u32,
    pub lose: Lose,
    /// Commits wait while no standby confirms them.
    pub strict: bool,
    /// The data directory on each host.
    pub path: String,
    /// The node whose existing database is taken over.
    pub from: Option<String>,
    /// The password of each user.
    pub users: BTreeMap<String, Secret>,
    /// The owner of each database.
    pub databases: BTreeMap<String, String>,
    /// Networks from which users may log in, beside the subnets of the hosts.
    pub allow: Vec<String>,
    /// Settings of the server, by their own names.
    pub settings: BTreeMap<String, String>,
    /// The container image with the programs. `None`: they are installed.
    #[serde(default, skip_serializing_if = "is_default")]
    pub image: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub backup: Option<BackupSpec>,
    /// Set if the servers are those of a volume. Only `strict`, `path` and `from` apply then. From level 4 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub volume: Option<VolumeSpec>,
    /// The continuous backup. This field and the following ones are from level 4 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub archive: Option<ArchiveSpec>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub origin: Option<DatabaseOrigin>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub tls: ClientTls,
    /// Lines of `pg_hba.conf`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub logins: Vec<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClientTls {
    #[default]
    Allowed,
    /// Connections by TCP without TLS are refused.
    Required,
}

/// The certificate that a server shows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServerTls {
    #[default]
    Off,
    /// It is the administrator's, or self-signed.
    Unverifiable,
    /// The cluster's authority has signed it.
    OfCluster,
}

/// The name by which standbys verify their primary. It is never looked up.
#[must_use]
pub fn replication_name(workload: &str) -> String {
    format!("{}.holdfast.invalid", workload.to_ascii_lowercase())
}

/// What must be the same on all hosts of a database.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerSoftware {
    /// Such as `15.18`.
    pub release: String,
    /// The library that sorts texts, such as `glibc 2.36`.
    pub collation: String,
    /// The extensions that a database uses, and this host lacks. Separated by commas.
    pub missing_extensions: String,
}

impl DatabaseSpec {
    /// Whether it uses a key that feature level 3 and its servers don't know.
    #[must_use]
    pub fn needs_level_4(&self) -> bool {
        self.archive.is_some()
            || self.origin.is_some()
            || self.tls == ClientTls::Required
            || !self.logins.is_empty()
    }

    /// Those of the archive that it writes, and of the one that it begins with.
    pub fn archive_passwords(&self) -> impl Iterator<Item = &Secret> {
        let own = self.archive.iter().map(|archive| &archive.password);
        own.chain(self.origin.iter().map(|origin| &origin.password)).flatten()
    }

    /// The keys in `NodeProfile::lacks` of a node that can't run it.
    #[must_use]
    pub fn needs(&self) -> Vec<String> {
        if self.volume.is_some() {
            return vec![VOLUME_ABILITY.to_owned()];
        }
        let programs = match self.image {
            Some(_) => ["postgresql:image".to_owned(), "docker".to_owned()],
            None => [format!("postgresql:{}", self.version), "postgresql".to_owned()],
        };
        programs.into_iter().chain(self.backup.iter().map(|_| "backup".to_owned())).collect()
    }
}

/// What the loss of the primary's host may cost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Lose {
    #[default]
    Nothing,
    /// Commits wait for no standby.
    Seconds,
}

/// The roles of a database's servers. A server's data stays with its node, so servers are named by their nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Roles {
    /// Identifies the data of this database. `None` until a primary has served.
    pub system: Option<u64>,
    /// The password with which standbys log in. The first primary makes it.
    pub secret: String,
    /// The newest primary, also after its end.
    pub primary: Option<Primary>,
    pub confirming: Confirming,
    /// Increases with each change of `confirming` that the primary must carry out.
    pub round: u64,
    /// The generations from which the present one descends, the oldest first.
    pub forks: Vec<Fork>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub switch: Option<Switch>,
    /// An operator accepts a loss for the next promotion.
    #[serde(default, skip_serializing_if = "is_default")]
    pub consent: Option<Consent>,
    /// The servers that are to make a new copy, with the id of each order.
    #[serde(default, skip_serializing_if = "is_default")]
    pub rebuilds: BTreeMap<NodeId, u64>,
    /// Voters that were lost may have changed the roles. Only an operator can choose the next primary.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_in_doubt: bool,
    /// It was deleted and applied again, and has a slot on the node of its last primary.
    #[serde(default, skip_serializing_if = "is_default")]
    pub former_primary: Option<NodeId>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub backup: BackupStatus,
    #[serde(default, skip_serializing_if = "is_default")]
    pub restore: Option<DatabaseRestore>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub outages: DatabaseOutages,
    /// The copy of the standby in `confirming`. From level 4 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub confirming_copy: Option<CopyId>,
    /// The copy with which each node last followed a primary. From level 4 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub following_copies: BTreeMap<NodeId, CopyId>,
    /// The primary of a volume was promoted in order to adopt its host's directory.
    #[serde(default, skip_serializing_if = "is_default")]
    pub adopts: bool,
    /// Nothing shows that the service has ever used the adopted directory, so a snapshot takes precedence over it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_unproven: bool,
    /// The last order to this primary of a volume to compare the copies. Zero: none.
    #[serde(default, skip_serializing_if = "is_default")]
    pub verification: u64,
    /// From level 4 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub archive: ArchiveState,
    /// The continuous backup. From level 4 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub archiving: ArchiveStatus,
    /// From level 4 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub upgrade: Option<Box<Upgrade>>,
    /// Only for a volume. From level 5 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub volume: VolumeRoles,
}

/// What the next primary must know to continue an archive of the WAL.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchiveState {
    /// The highest timeline that a primary has used. An archive can't take a number twice.
    pub timeline: u32,
    /// All WAL before this position is archived. `None`: there is no archive, or nothing is known of it.
    pub complete_before: Option<u64>,
}

impl Roles {
    /// What stays true in another cluster. With `system`, the database never begins empty.
    #[must_use]
    pub fn without_nodes(self) -> Self {
        let backup =
            BackupStatus { newest: self.backup.newest, store: self.backup.store, ..BackupStatus::default() };
        let archive = ArchiveState { timeline: self.archive.timeline, complete_before: None };
        Self { system: self.system, secret: self.secret, backup, archive, ..Self::default() }
    }

    /// The restore whose snapshot is downloaded. Only its server may become the primary.
    #[must_use]
    pub fn ready_restore(&self) -> Option<&DatabaseRestore> {
        self.restore.as_ref().filter(|restore| restore.download == Some(Ok(())))
    }
}

/// An operator's order to go on with a snapshot. The database serves until one server has downloaded that.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatabaseRestore {
    pub order: u64,
    pub node: NodeId,
    /// `None`: the newest one.
    pub snapshot: Option<String>,
    /// How the download has ended.
    pub download: Option<Result<(), String>>,
    /// Set if the data comes from the archive instead of a snapshot. From level 4 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub point: Option<RestorePoint>,
    /// Only for a restore from the archive. From level 5 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ordered_at: Option<WallTime>,
}

/// The times without a primary, other than planned ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatabaseOutages {
    /// Beginnings and ends, the oldest first. The last one may have no end yet.
    pub spans: Vec<(WallTime, Option<WallTime>)>,
    /// The number of earlier ones, and their length together.
    pub folded: (u64, u64),
}

impl DatabaseOutages {
    const KEPT: usize = 64;

    pub(in crate::ledger) fn begin(&mut self, at: WallTime) {
        if self.spans.last().is_none_or(|(_, to)| to.is_some()) {
            self.spans.push((at, None));
        }
        if self.spans.len() > Self::KEPT {
            let (from, to) = self.spans.remove(0);
            self.folded =
                (self.folded.0 + 1, self.folded.1.saturating_add(to.unwrap_or(from).since_ms(from)));
        }
    }

    pub(in crate::ledger) fn end(&mut self, at: WallTime) {
        self.spans.last_mut().into_iter().for_each(|(_, to)| *to = to.or(Some(at)));
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Primary {
    pub node: NodeId,
    /// The role ends with this run of the server.
    pub instance: InstanceId,
    pub generation: Generation,
    /// The role ends with this lease.
    pub epoch: LeaseEpoch,
    pub since: WallTime,
    /// Its last report. `None` until it accepts writes.
    pub leading: Option<Leading>,
    /// It is to stop, for a planned switch.
    pub steps_down: bool,
    /// Its node has confirmed that it accepts no writes any more.
    pub has_ended: bool,
    /// Where its last record begins, if it has stopped in order.
    pub stopped_at: Option<u64>,
    /// The copy that it runs. From level 4 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub copy: Option<CopyId>,
}

/// Which standby has every confirmed commit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Confirming {
    /// None. Only the primary's host may continue.
    #[default]
    Nobody,
    /// As `Nobody`, until commits wait for this standby and it has caught up.
    Next(NodeId),
    Standby(NodeId),
}

impl Confirming {
    /// The standby that commits are to wait for.
    #[must_use]
    pub const fn node(self) -> Option<NodeId> {
        match self {
            Self::Nobody => None,
            Self::Next(node) | Self::Standby(node) => Some(node),
        }
    }
}

/// The next generation went on from this position of `generation`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fork {
    pub generation: Generation,
    pub position: u64,
    pub loss: Loss,
}

/// What may be missing after a promotion.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Loss {
    Nothing,
    /// The last commits, as the file allows.
    Seconds,
    /// Any number of commits. An operator has accepted that.
    Accepted,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Switch {
    pub to: NodeId,
    pub since: WallTime,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Consent {
    pub to: NodeId,
}

/// What a server says of itself. It is reported when it changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerReport {
    pub state: ServerState,
    /// `None`: its directory is empty.
    pub data: Option<DataMark>,
    /// A setting waits for a restart.
    pub needs_restart: bool,
    /// The last order for a new copy that it has carried out.
    pub rebuilt: u64,
    /// Why it can't do what it should. Empty if it can.
    pub trouble: String,
    /// The newest version of the workload that it has carried out, except for a restart.
    #[serde(default, skip_serializing_if = "is_default")]
    pub version: u64,
    /// A checksum of the users' passwords on its host. It is too short to find them by.
    #[serde(default, skip_serializing_if = "is_default")]
    pub passwords: Option<u16>,
    /// The newest directory with replaced data that may have commits. Empty if there is none.
    #[serde(default, skip_serializing_if = "is_default")]
    pub kept: String,
    /// The order of a restore whose download has ended on its host, and how.
    #[serde(default, skip_serializing_if = "is_default")]
    pub download: Option<(u64, Result<(), String>)>,
    /// Identifies its data. This field and the following ones are stored from level 4 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub copy: Option<CopyId>,
    /// The position of `ServerState::Holds` is only a lower bound, because the server can't be asked.
    #[serde(default, skip_serializing_if = "is_default")]
    pub may_have_more: bool,
    /// Writes to its disk don't complete.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_stalled: bool,
    /// As the primary it would fail its clients. `trouble` says why.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_impaired: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub volume: Option<VolumeReport>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub archiving: Option<Box<ArchiveReport>>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub upgrade: Option<UpgradeReport>,
    /// Servers of release 0.2 report none, and know no key of level 4.
    #[serde(default, skip_serializing_if = "is_default")]
    pub software: Option<Box<ServerSoftware>>,
    /// What its last recovery from an archive has reached. From level 5 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub restored: Option<Box<RestoredState>>,
}

impl ServerReport {
    /// As this ledger stores it with its placement.
    #[must_use]
    pub fn as_stored_in(&self, ledger: &Ledger) -> Self {
        let mut stored = Self {
            trouble: clip(&self.trouble, SENTENCE_BYTES),
            kept: clip(&self.kept, SENTENCE_BYTES),
            ..self.clone()
        };
        if let Some((_, Err(why))) = &mut stored.download {
            *why = clip(why, SENTENCE_BYTES);
        }
        if let ServerState::Leads { leading, .. } = &mut stored.state {
            leading.secret.clear();
        }
        stored.archiving.iter_mut().for_each(|archiving| archiving.clip());
        if let Some(UpgradeReport { result: UpgradeResult::Failed(why), .. }) = &mut stored.upgrade {
            *why = clip(why, SENTENCE_BYTES);
        }
        if let Some(software) = &mut stored.software {
            software.release = clip(&software.release, NAME_BYTES);
            software.collation = clip(&software.collation, NAME_BYTES);
            software.missing_extensions = clip(&software.missing_extensions, SENTENCE_BYTES);
        }
        stored.volume.iter_mut().for_each(|volume| volume.limit(ledger.level));
        stored.restored.take_if(|_| !ledger.has(Feature::ProvenRestores));
        if let Some(restored) = &mut stored.restored {
            restored.invalid_databases = clip(&restored.invalid_databases, SENTENCE_BYTES);
        }
        if !ledger.has(Feature::DatabaseCopies) {
            stored.remove_fields_of_level_4();
        }
        stored
    }

    fn remove_fields_of_level_4(&mut self) {
        self.copy = None;
        self.may_have_more = false;
        self.is_stalled = false;
        self.is_impaired = false;
        self.volume = None;
        self.archiving = None;
        self.upgrade = None;
        self.software = None;
        if let ServerState::Leads { leading, .. } = &mut self.state {
            leading.reached = 0;
            leading.tls = ServerTls::Off;
            leading.archive = ArchiveState::default();
            for standby in leading.standbys.values_mut() {
                standby.receive_lag_ms = None;
                standby.has_backlog = false;
            }
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataMark {
    pub system: u64,
    /// The newest generation of which it may have records. Zero: Holdfast hasn't run this data.
    pub generation: Generation,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServerState {
    #[default]
    Starting,
    /// It runs as a standby, and knows of no primary that it could follow.
    Waits,
    /// It receives nothing more from the primary of generation `after`, and its records end at `position`.
    Holds {
        after: Generation,
        position: u64,
    },
    Copies {
        percent: u32,
    },
    /// It takes back records that the primary doesn't have.
    Rewinds,
    Follows {
        generation: Generation,
        streams: bool,
    },
    Leads {
        generation: Generation,
        leading: Leading,
    },
    /// It was the primary of this generation, and has stopped.
    SteppedDown {
        generation: Generation,
        stopped_at: Option<u64>,
    },
}

/// What a primary says of its role.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leading {
    /// The newest round that is in force, and whose standby has every commit.
    pub round: u64,
    /// Other servers can be rewound from it.
    pub is_source: bool,
    /// It has written a checkpoint for the switch that is ordered, and can stop quickly.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_prepared: bool,
    pub standbys: BTreeMap<NodeId, Standby>,
    /// Set only while the ledger has none.
    #[serde(default, skip_serializing_if = "is_default")]
    pub secret: String,
    /// A recent position that the primary has stored, and the confirming standby, too. From level 4 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub reached: u64,
    /// From level 4 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub archive: ArchiveState,
    /// From level 4 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub tls: ServerTls,
}

/// A standby, as its primary sees it. The numbers are rounded, and zero while they are small.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standby {
    /// It has caught up, and stores what it is sent.
    pub streams: bool,
    /// How long ago the oldest commit was that its readers don't see yet.
    pub lag_ms: u64,
    /// The records that the primary keeps for it.
    pub kept_bytes: u64,
    /// How long it takes to store a commit, whether or not it has replayed it. From level 4 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub receive_lag_ms: Option<u64>,
    /// It has so much to replay that clients would wait for its promotion. From level 4 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_backlog: bool,
}

/// A change of a database's roles.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RoleChange {
    /// The server on `node` becomes the primary after that of generation `after`.
    Promoted {
        after: Generation,
        node: NodeId,
        instance: InstanceId,
    },
    /// Commits are to wait for this standby, or for none. `round` is the present one.
    ConfirmerChosen {
        round: u64,
        node: Option<NodeId>,
    },
    /// `None`: to the standby that is best for it.
    SwitchOrdered {
        to: Option<NodeId>,
    },
    SwitchBegun {
        generation: Generation,
    },
    SwitchGivenUp,
    /// The slot may be placed on another node.
    SlotReleased {
        index: u32,
    },
    RebuildOrdered {
        node: NodeId,
    },
    /// `None`: the server that has most is promoted.
    LossAccepted {
        to: Option<NodeId>,
    },
    /// The primary can't flush its WAL, so the confirming standby replaces it. From level 4 on.
    PrimaryStalled {
        generation: Generation,
    },
    /// The copies of a volume are to be compared. From level 4 on.
    VerificationOrdered,
    /// This change and the following ones are from level 4 on.
    ArchiveOrdered(ArchiveOrder),
    /// The primary is to make a new password for the standbys.
    RotationOrdered,
    /// The upgrade leaves this stage.
    UpgradeAdvanced {
        stage: UpgradeStage,
    },
    /// The data of the old version is given up.
    UpgradeFinished,
    /// The database is to continue with the data from before its upgrade.
    UpgradeUndoOrdered,
    /// This search has found the data with which a volume begins. This change and the following ones are from level 5 on.
    SourceFound {
        search: u64,
        source: DataSource,
    },
    /// An operator has chosen that data.
    SourceChosen(DataSource),
    /// A volume gets a further slot, for the replacement of a copy that leaves its host.
    CopyAdded,
    /// The volume gives up this slot, and so has its usual number again.
    CopyRetired {
        index: u32,
    },
    /// The regular comparison of a volume's copies. `last` is the present value of `Roles::verification`.
    VerificationDue {
        last: u64,
    },
    /// This primary of a volume steps down and is promoted again, so that its file system can grow.
    RemountBegun {
        generation: Generation,
    },
    /// The database keeps its data, if no server has been promoted with the restored data yet.
    RestoreCancelled,
}

impl RoleChange {
    /// Whether only the leader decides it.
    #[must_use]
    pub const fn is_of_leader(&self) -> bool {
        !matches!(
            self,
            Self::SwitchOrdered { .. }
                | Self::RebuildOrdered { .. }
                | Self::LossAccepted { .. }
                | Self::VerificationOrdered
                | Self::ArchiveOrdered(_)
                | Self::RotationOrdered
                | Self::RestoreCancelled
                | Self::UpgradeFinished
                | Self::UpgradeUndoOrdered
                | Self::SourceChosen(_)
        )
    }
}
