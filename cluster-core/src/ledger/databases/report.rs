//! What the servers of a database report. From feature level 3 on.

use super::{
    archive::{ArchiveReport, RestoredState},
    state::ArchiveState,
    subnets::{SUBNETS_MAX, Subnet},
    upgrade::{UpgradeReport, UpgradeResult},
};
use crate::{
    ids::{CopyId, Generation, NodeId},
    ledger::{Feature, Ledger, VolumeReport, is_default},
    limits::{NAME_BYTES, SENTENCE_BYTES, clip},
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// What a server says of itself. It is reported when it changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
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
    /// Release 0.2 has stored none.
    #[serde(default, skip_serializing_if = "is_default")]
    pub software: Option<Box<ServerSoftware>>,
    /// What its last recovery from an archive has reached. From level 5 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub restored: Option<Box<RestoredState>>,
    /// Those of its host. From level 5 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub subnets: Vec<Subnet>,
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
            if !ledger.has(Feature::BestStandby) {
                leading.standbys.values_mut().for_each(|standby| standby.pace = Pace::default());
            }
        }
        stored.subnets.retain(|subnet| subnet.is_valid() && ledger.has(Feature::SharedSubnets));
        stored.subnets.truncate(SUBNETS_MAX);
        stored.archiving.iter_mut().for_each(|archiving| archiving.clip());
        if let Some(UpgradeReport { result: UpgradeResult::Failed(why), .. }) = &mut stored.upgrade {
            *why = clip(why, SENTENCE_BYTES);
        }
        if let Some(software) = &mut stored.software {
            software.release = clip(&software.release, NAME_BYTES);
            software.collation = clip(&software.collation, NAME_BYTES);
            software.missing_extensions = clip(&software.missing_extensions, SENTENCE_BYTES);
            software.logins = software.logins.filter(|_| ledger.has(Feature::SafeDefaults));
        }
        stored.volume.iter_mut().for_each(|volume| volume.limit(ledger.level));
        if !ledger.has(Feature::ProvenRestores) {
            stored.restored = None;
            stored.archiving.iter_mut().for_each(|archiving| archiving.caught_up = None);
        }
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

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DataMark {
    pub system: u64,
    /// The newest generation of which it may have records, or `FOREIGN`.
    pub generation: Generation,
}

impl DataMark {
    /// The generation of data that Holdfast hasn't run.
    pub const FOREIGN: Generation = Generation(0);

    #[must_use]
    pub fn is_foreign(self) -> bool {
        self.generation == Self::FOREIGN
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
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
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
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
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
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
    /// From level 5 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub pace: Pace,
}

/// How quickly a standby answers its primary. `database::pace` measures it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Pace {
    /// Of the network alone.
    #[serde(default, skip_serializing_if = "is_default")]
    pub round_trip_ms: Option<u32>,
    /// Until the primary knows that a write is on the standby's disk. `None` without recent writes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub delay_ms: Option<u32>,
    /// It has lost its connection repeatedly.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_unsteady: bool,
}

/// The certificate that a server shows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ServerTls {
    #[default]
    Off,
    /// It is the administrator's, or self-signed.
    Unverifiable,
    /// The cluster's authority has signed it.
    OfCluster,
}

/// What must be the same on all hosts of a database.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ServerSoftware {
    /// Such as `15.18`.
    pub release: String,
    /// The library that sorts texts, such as `glibc 2.36`.
    pub collation: String,
    /// The extensions that a database uses, and this host lacks. Separated by commas.
    pub missing_extensions: String,
    /// A checksum of the rules in its `pg_hba.conf` and `pg_ident.conf`. From feature level 6 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub logins: Option<u32>,
}
