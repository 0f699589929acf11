//! The feature level that each entry needs. No `match` here has a default, so a new kind of entry doesn't compile until
//! it has a level. A new field that changes what an entry does needs an arm, too, before that of its entry.

use super::{AccessChange, BackupSpec, Body, OLDEST_LEVEL, Report, RoleChange, Secret, WorkloadSpec};

impl Body {
    /// The lowest feature level at which this entry may be written.
    #[must_use]
    pub fn needed_level(&self) -> u16 {
        match self {
            // Entries whose content has levels of its own.
            Self::InstanceReported { report, .. } => report.needed_level(),
            Self::RoleChanged { change, .. } => change.needed_level(),
            Self::AccessChanged(change) => change.needed_level(),
            Self::AlertingApplied { config, .. } => config.needed_level(),
            Self::WorkloadsApplied { specs, .. } => {
                specs.iter().map(WorkloadSpec::needed_level).fold(OLDEST_LEVEL, u16::max)
            }
            Self::LedgerBackupSet { backup: Some(backup) } => match backup.password {
                Some(Secret::Cluster(_)) => 6,
                _ => backup.needed_level(),
            },
            Self::HostExamined { found, .. } if found.needs_level_6() => 6,

            Self::BackupPasswordChanged { .. } | Self::LevelRaised | Self::RestoreCancelled { .. } => 6,
            Self::ActionRecorded { .. }
            | Self::AgentState { .. }
            | Self::AgentStops { .. }
            | Self::AlertEnded { .. }
            | Self::AlertPosted { .. }
            | Self::AlertRaised { .. }
            | Self::AlertsExtended { .. }
            | Self::AlertsMuted { .. }
            | Self::BackupOrdered { .. }
            | Self::ClusterStarted
            | Self::ClusterStopAdvanced
            | Self::ClusterStopOrdered
            | Self::DataDiscarded { .. }
            | Self::DataFound { .. }
            | Self::DataSaved { .. }
            | Self::EpochSafe { .. }
            | Self::Evicted { .. }
            | Self::ExportsAdvanced { .. }
            | Self::FailureAcknowledged { .. }
            | Self::FailureDiagnosed { .. }
            | Self::FailureOpened { .. }
            | Self::FailureRecovered { .. }
            | Self::FailureUnacknowledged { .. }
            | Self::FailureUnrecoverable { .. }
            | Self::Founded { .. }
            | Self::HostExamined { .. }
            | Self::HostLost { .. }
            | Self::HostRenews { .. }
            | Self::InstanceKept { .. }
            | Self::InstanceOverdue { .. }
            | Self::InstanceRestartOrdered { .. }
            | Self::JobsLimited { .. }
            | Self::LeaderElected { .. }
            | Self::LeaseLost { .. }
            | Self::LedgerBackedUp { .. }
            | Self::LedgerBackupFailed { .. }
            | Self::LedgerBackupSet { backup: None }
            | Self::LedgerRestoreBegun { .. }
            | Self::LedgerRestoreCancelled { .. }
            | Self::LedgerRestoreFinished { .. }
            | Self::LedgerRestorePart { .. }
            | Self::LongLeaseRevoked { .. }
            | Self::LossAccepted(_)
            | Self::MaintenanceBegun { .. }
            | Self::MaintenanceEnded { .. }
            | Self::MajorityRestored { .. }
            | Self::MessageDone { .. }
            | Self::MessageIntended { .. }
            | Self::MessageQueued { .. }
            | Self::NodeConfirmedOff { .. }
            | Self::NodeDraining { .. }
            | Self::NodeFenceFailed { .. }
            | Self::NodeFenceWorks { .. }
            | Self::NodeHeldBack { .. }
            | Self::NodeLeft { .. }
            | Self::NodeRanOn { .. }
            | Self::NodeReleased { .. }
            | Self::NodeRemoved { .. }
            | Self::NodeStops { .. }
            | Self::NodeUndrained { .. }
            | Self::NodeUp { .. }
            | Self::NodesDead { .. }
            | Self::NodesForgotten { .. }
            | Self::OutdatedFound { .. }
            | Self::Placed { .. }
            | Self::PostedEnded { .. }
            | Self::PreparationOrdered { .. }
            | Self::Prepared { .. }
            | Self::ProfileChanged(_)
            | Self::Recovered { .. }
            | Self::RehearsalChanged { .. }
            | Self::ReloadOrdered { .. }
            | Self::RestoreOrdered { .. }
            | Self::RunDue { .. }
            | Self::RunFailed { .. }
            | Self::SecretChanged(_)
            | Self::SilenceAdded { .. }
            | Self::SilenceEnded { .. }
            | Self::SnapshotsGone { .. }
            | Self::StoreTakenOver { .. }
            | Self::UpdateFinished { .. }
            | Self::VotersChanged { .. }
            | Self::VotersSet { .. }
            | Self::WorkloadDeleted { .. }
            | Self::WorkloadMoved { .. }
            | Self::WorkloadReloaded { .. }
            | Self::WorkloadRestarted { .. }
            | Self::WorkloadRolledBack { .. }
            | Self::WorkloadStarted { .. }
            | Self::WorkloadStopped { .. } => OLDEST_LEVEL,
        }
    }
}

impl WorkloadSpec {
    /// The level of its newest setting. An older agent would drop that setting.
    #[must_use]
    pub fn needed_level(&self) -> u16 {
        let archive = self.storage.archive();
        if self.no_data || archive.is_some_and(|archive| archive.no_password) {
            return 6;
        }
        self.storage.backup().map_or(OLDEST_LEVEL, BackupSpec::needed_level)
    }
}

impl BackupSpec {
    const fn needed_level(&self) -> u16 {
        if self.no_password || self.keep_longer.monthly > 0 || self.keep_longer.yearly > 0 {
            6
        } else {
            OLDEST_LEVEL
        }
    }
}

impl Report {
    const fn needed_level(&self) -> u16 {
        match self {
            Self::KilledAtStop | Self::StopsForUpdate => 6,
            Self::Addresses { .. }
            | Self::BackedUp { .. }
            | Self::BackupFailed { .. }
            | Self::Checked { .. }
            | Self::Completed
            | Self::DataLinks { .. }
            | Self::Ended { .. }
            | Self::FileAccess { .. }
            | Self::Finished
            | Self::GaveUp { .. }
            | Self::Halted { .. }
            | Self::LastWords(_)
            | Self::MemoryKills { .. }
            | Self::Paused { .. }
            | Self::PortsChosen { .. }
            | Self::ReloadNeedsRestart { .. }
            | Self::Reloaded { .. }
            | Self::Restarting { .. }
            | Self::Running { .. }
            | Self::SecretsLoaded { .. }
            | Self::SecretsRefused { .. }
            | Self::Server(_)
            | Self::Services { .. }
            | Self::SnapshotFound { .. }
            | Self::StartedEmpty
            | Self::StartedFrom { .. }
            | Self::Starting
            | Self::StopTimeout { .. } => OLDEST_LEVEL,
        }
    }
}

impl RoleChange {
    const fn needed_level(&self) -> u16 {
        match self {
            Self::ArchiveOrdered(_)
            | Self::ConfirmerChosen { .. }
            | Self::CopyAdded
            | Self::CopyRetired { .. }
            | Self::LossAccepted { .. }
            | Self::PrimaryStalled { .. }
            | Self::Promoted { .. }
            | Self::RebuildOrdered { .. }
            | Self::RemountBegun { .. }
            | Self::RestoreCancelled
            | Self::RotationOrdered
            | Self::SlotReleased { .. }
            | Self::SourceChosen(_)
            | Self::SourceFound { .. }
            | Self::SwitchBegun { .. }
            | Self::SwitchGivenUp
            | Self::SwitchOrdered { .. }
            | Self::UpgradeAdvanced { .. }
            | Self::UpgradeFinished
            | Self::UpgradeUndoOrdered
            | Self::VerificationDue { .. }
            | Self::VerificationOrdered => OLDEST_LEVEL,
        }
    }
}

impl AccessChange {
    const fn needed_level(&self) -> u16 {
        match self {
            Self::AuthorityAdded { .. }
            | Self::CertificateIssued { .. }
            | Self::CertificatesRevoked { .. }
            | Self::Enforced
            | Self::RightGranted { .. }
            | Self::SignerChanged { .. }
            | Self::TokenCreated { .. }
            | Self::TokenDeleted { .. }
            | Self::TokenUsed { .. } => OLDEST_LEVEL,
        }
    }
}
