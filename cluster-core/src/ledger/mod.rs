//! The replicated state of the cluster, as a deterministic function of the Raft log.
//!
//! Other modules decide what to propose and when. The agent encodes the entries.

mod access;
mod addresses;
mod alerts;
mod apply;
mod away;
mod bytes;
mod checks;
mod clock;
mod cluster_stop;
mod command;
mod compose;
mod data;
mod databases;
mod diagnoses;
mod exports;
mod failures;
mod feature;
mod files;
mod groups;
mod instances;
mod jobs;
mod leaderless;
mod leases;
mod level;
mod maintenance;
mod migrate;
mod needed_level;
mod nodes;
mod proposer;
mod read;
mod rehearsals;
mod rejection;
mod relations;
mod request_memory;
mod saved;
mod secrets;
mod shared;
mod state;
#[cfg(test)]
pub(crate) mod tests;
mod validate;
mod volumes;
mod voters;
mod workloads;

pub use crate::driver::{
    Driver,
    docker::{DockerSpec, Pull},
};
pub use access::state::*;
pub use addresses::{arrivals::*, cloud::*, ports::HostPort, serving::Serving, state::*};
pub use alerts::{config::*, posted::POSTED_PREFIX, state::*};
pub use apply::UnsupportedLevel;
pub use away::state::Away;
pub use bytes::Bytes;
pub use checks::{alert_only::FailingCheck, state::*};
pub use cluster_stop::ClusterStop;
pub use command::*;
pub use compose::state::*;
pub(crate) use compose::validate_spec::check as check_project;
pub use data::{
    backup_spec::{BACKUP_PASSWORD, BackupSpec, KEEP_LAST, KeepLonger},
    directory::{HomeDirectory, LeftDatabase},
    passwords::{BackupOf, BackupRepository, PasswordChange, RepositoryPassword},
    place::{DataPlace, Wait},
    state::*,
};
pub use databases::{
    archive::{
        ArchiveContent, ArchiveOrder, ArchiveReport, ArchiveSpec, ArchiveStatus, BackupOrder, BackupResult,
        BaseBackup, COPY_SETTINGS, DatabaseOrigin, RestorableSpan, RestorePoint, RestoreTest, RestoredState,
        SPANS_MAX,
    },
    report::*,
    spec::*,
    state::*,
    subnets::{HostSubnets, Subnet},
    upgrade::{DataRoles, Upgrade, UpgradeReport, UpgradeResult, UpgradeStage, VersionPlace},
    validate_spec::{ARCHIVE_SETTINGS, DATABASE_VERSIONS, OWN_SETTINGS, REPLICATION_USER, SERVERS_MAX},
};
pub use diagnoses::state::*;
pub use failures::{interruptions::Interruption, state::*};
pub use feature::Feature;
pub use files::{
    placeholders::{Piece, pieces},
    state::*,
};
pub use groups::Groups;
pub use instances::report::*;
pub use jobs::state::*;
pub use leaderless::{LEADERLESS_FROM, LeaderlessSpan};
pub use leases::evidence::DeathEvidence;
pub use maintenance::{MaintenanceMode, MaintenancePeriod};
pub use nodes::{
    agent_process::{AgentProcess, AgentRestart},
    examination::{Concern, Examination, HostObservation, Obstacle},
    outdated::{Outdated, OutdatedPart},
};
pub use proposer::AllowedProposer;
pub use rehearsals::state::*;
pub use rejection::{Rejection, RejectionReason};
pub use request_memory::{Answered, RequestMemory};
pub use saved::state::*;
pub use secrets::state::*;
pub use shared::Shared;
pub use state::*;
pub(crate) use validate::ensure;
pub use volumes::encoding::{listed_name, service_of_volume, volume_name};
pub use volumes::{inventory::*, roles::*, state::*};
#[cfg(test)]
pub(crate) use workloads::index::reads_of_workloads;
pub use workloads::index::{Mark, Sizes, Workloads};
pub use workloads::storage::{RoleSpec, ServerSpec, Storage, StorageParts};
pub(crate) use workloads::validate_runtime::is_text;
pub use workloads::{
    bind_mount::*, container_options::*, recovery_spec::*, spec::*, start_waits::*, state::*,
};
