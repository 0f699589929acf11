//! The feature level that each entry needs. No `match` here has a default, so a new kind of entry doesn't compile until
//! it has a level.

use super::{
    AccessChange, BackupSpec, Body, KeepLonger, Method, Probe, READY_CHECK, Report, RoleChange, SavedContent,
    Secret, SecretChange, SendOutcome, WorkloadSpec, is_default,
};

impl Body {
    /// The lowest feature level that can apply this entry.
    #[must_use]
    pub fn needed_level(&self) -> u16 {
        match self {
            // Entries whose content has levels of its own.
            Self::InstanceReported { report, .. } => report.needed_level(),
            Self::RoleChanged { change, .. } => change.needed_level(),
            Self::AccessChanged(change) => change.needed_level(),
            Self::MessageDone { outcome, .. } => outcome.needed_level(),
            Self::AlertingApplied { config, .. } => config.needed_level(),
            Self::WorkloadsApplied { specs, .. } => {
                specs.iter().map(WorkloadSpec::needed_level).fold(1, u16::max)
            }

            // Fields that are newer than their entry and change what it does, with the highest level first.
            Self::HostExamined { found, .. } if !found.observations.is_empty() => 5,
            Self::Evicted { stays: true, .. } | Self::Recovered { lost_minority: true, .. } => 3,
            Self::AlertRaised { summary, description, .. } if summary.has_ids() || description.has_ids() => 3,
            Self::AlertEnded { summary, .. } if summary.has_ids() => 3,
            Self::FailureDiagnosed { diagnosis, .. }
                if diagnosis.summary.has_ids() || diagnosis.recommended.has_ids() =>
            {
                3
            }
            Self::NodeUp { profile, .. } if !profile.second_address.is_empty() => 3,
            Self::Placed { epoch, .. } if !epoch.is_short() => 3,
            Self::LedgerRestoreBegun { origin, .. } if !origin.ids.is_empty() => 3,
            Self::LedgerBackupSet { backup: Some(BackupSpec { password: Some(Secret::Cluster(_)), .. }) } => {
                4
            }
            Self::LedgerBackupSet { backup: Some(backup) } if backup.keep_longer != KeepLonger::default() => {
                3
            }
            Self::LedgerRestorePart { content, .. } if content.needs_level_5() => 5,
            Self::LedgerRestorePart { content, .. } if content.needs_level_4() => 4,
            Self::LedgerRestorePart { content, .. } if content.access.is_some() => 3,
            Self::Placed { restore: true, .. }
            | Self::AlertPosted { began_at: Some(_), .. }
            | Self::AlertPosted { runbook: Some(_), .. } => 2,

            // The level that added each kind of entry.
            Self::DataFound { .. }
            | Self::ProfileChanged { .. }
            | Self::InstanceOverdue { .. }
            | Self::RehearsalChanged { .. }
            | Self::ClusterStopOrdered
            | Self::ClusterStopAdvanced
            | Self::SecretChanged(SecretChange::Accepted { .. })
            | Self::ClusterStarted => 5,
            Self::SecretChanged(_)
            | Self::HostExamined { .. }
            | Self::MajorityRestored { .. }
            | Self::OutdatedFound { .. }
            | Self::InstanceRestartOrdered { .. }
            | Self::WorkloadReloaded { .. }
            | Self::ReloadOrdered { .. }
            | Self::MaintenanceBegun { .. }
            | Self::MaintenanceEnded { .. } => 4,
            Self::LossAccepted(_)
            | Self::FailureUnacknowledged { .. }
            | Self::JobsLimited { .. }
            | Self::InstanceKept { .. }
            | Self::RunFailed { .. }
            | Self::HostLost { .. }
            | Self::HostRenews { .. }
            | Self::LongLeaseRevoked { .. }
            | Self::DataSaved { .. }
            | Self::DataDiscarded { .. }
            | Self::SnapshotsGone { .. }
            | Self::StoreTakenOver { .. }
            | Self::NodeStops { .. }
            | Self::AgentStops { .. }
            | Self::ActionRecorded { .. } => 3,
            Self::VotersSet { .. }
            | Self::VotersChanged { .. }
            | Self::Recovered { .. }
            | Self::FailureRecovered { .. }
            | Self::FailureDiagnosed { .. }
            | Self::WorkloadRolledBack { .. }
            | Self::UpdateFinished { .. }
            | Self::WorkloadMoved { .. }
            | Self::BackupOrdered { .. }
            | Self::RestoreOrdered { .. }
            | Self::PreparationOrdered { .. }
            | Self::Prepared { .. }
            | Self::RunDue { .. }
            | Self::WorkloadRestarted { .. }
            | Self::PostedEnded { .. }
            | Self::LedgerRestoreBegun { .. }
            | Self::LedgerRestorePart { .. }
            | Self::LedgerRestoreFinished { .. }
            | Self::LedgerRestoreCancelled { .. }
            | Self::LedgerBackupSet { .. }
            | Self::LedgerBackedUp { .. }
            | Self::LedgerBackupFailed { .. }
            | Self::ExportsAdvanced { .. }
            | Self::NodeConfirmedOff { .. }
            | Self::NodeFenceFailed { .. }
            | Self::NodeFenceWorks { .. }
            | Self::NodeRanOn { .. } => 2,
            Self::Founded { .. }
            | Self::LeaderElected { .. }
            | Self::NodeUp { .. }
            | Self::NodesDead { .. }
            | Self::LeaseLost { .. }
            | Self::EpochSafe { .. }
            | Self::NodeDraining { .. }
            | Self::NodeUndrained { .. }
            | Self::NodeHeldBack { .. }
            | Self::NodeReleased { .. }
            | Self::AgentState { .. }
            | Self::NodeLeft { .. }
            | Self::NodeRemoved { .. }
            | Self::NodesForgotten { .. }
            | Self::FailureOpened { .. }
            | Self::FailureAcknowledged { .. }
            | Self::FailureUnrecoverable { .. }
            | Self::WorkloadStopped { .. }
            | Self::WorkloadStarted { .. }
            | Self::WorkloadDeleted { .. }
            | Self::Placed { .. }
            | Self::Evicted { .. }
            | Self::AlertRaised { .. }
            | Self::AlertEnded { .. }
            | Self::AlertPosted { .. }
            | Self::AlertsExtended { .. }
            | Self::AlertsMuted { .. }
            | Self::SilenceAdded { .. }
            | Self::SilenceEnded { .. }
            | Self::MessageQueued { .. }
            | Self::MessageIntended { .. } => 1,
        }
    }
}

impl Report {
    fn needed_level(&self) -> u16 {
        match self {
            Self::SecretsRefused { .. } | Self::ReloadNeedsRestart { .. } | Self::FileAccess { .. } => 5,
            Self::Addresses { statuses } if statuses.iter().any(|status| *status != status.for_level_3()) => {
                5
            }
            Self::Services { services }
                if services.iter().any(|service| service.problem.is_some() || !is_default(&service.role)) =>
            {
                5
            }
            Self::DataLinks { .. }
            | Self::SecretsLoaded { .. }
            | Self::Reloaded { .. }
            | Self::Services { .. }
            | Self::Halted { .. } => 4,
            Self::Checked { check, .. } if check == READY_CHECK => 3,
            Self::StartedFrom { .. }
            | Self::StartedEmpty
            | Self::Paused { .. }
            | Self::StopTimeout { .. }
            | Self::MemoryKills { .. }
            | Self::PortsChosen { .. }
            | Self::Finished
            | Self::Addresses { .. }
            | Self::Server(_)
            | Self::SnapshotFound { .. } => 3,
            Self::Checked { .. }
            | Self::Completed
            | Self::LastWords(_)
            | Self::BackedUp { .. }
            | Self::BackupFailed { .. } => 2,
            Self::Starting
            | Self::Running { .. }
            | Self::Restarting { .. }
            | Self::GaveUp { .. }
            | Self::Ended { .. } => 1,
        }
    }
}

impl RoleChange {
    fn needed_level(&self) -> u16 {
        match self {
            Self::SourceFound { .. }
            | Self::SourceChosen(_)
            | Self::RemountBegun { .. }
            | Self::RestoreCancelled
            | Self::CopyAdded
            | Self::CopyRetired { .. }
            | Self::VerificationDue { .. } => 5,
            Self::PrimaryStalled { .. }
            | Self::VerificationOrdered
            | Self::ArchiveOrdered(_)
            | Self::RotationOrdered
            | Self::UpgradeAdvanced { .. }
            | Self::UpgradeFinished
            | Self::UpgradeUndoOrdered => 4,
            Self::Promoted { .. }
            | Self::ConfirmerChosen { .. }
            | Self::SwitchOrdered { .. }
            | Self::SwitchBegun { .. }
            | Self::SwitchGivenUp
            | Self::SlotReleased { .. }
            | Self::RebuildOrdered { .. }
            | Self::LossAccepted { .. } => 3,
        }
    }
}

impl AccessChange {
    fn needed_level(&self) -> u16 {
        match self {
            Self::AuthorityAdded { .. }
            | Self::SignerChanged { .. }
            | Self::TokenCreated { .. }
            | Self::TokenDeleted { .. }
            | Self::TokenUsed { .. }
            | Self::CertificateIssued { .. }
            | Self::CertificatesRevoked { .. }
            | Self::RightGranted { .. }
            | Self::Enforced => 2,
        }
    }
}

impl SendOutcome {
    fn needed_level(&self) -> u16 {
        match self {
            Self::Partial { .. } | Self::SentToSome { .. } => 2,
            Self::Sent | Self::Failed { .. } => 1,
        }
    }
}

impl SavedContent {
    fn needs_level_5(&self) -> bool {
        self.workloads.values().any(|workload| {
            workload.directory.is_some()
                || workload.rotation.is_some()
                || !workload.file_access.is_empty()
                || !workload.address_routes.is_empty()
                || !is_default(&workload.address_waits)
        }) || self.secrets.values().any(|secret| !secret.earlier.is_empty())
            || self.failures.values().any(|failure| failure.method == Method::Deadline)
            || self.specs().any(|spec| spec.needed_level() == 5)
    }

    fn specs(&self) -> impl Iterator<Item = &WorkloadSpec> {
        let earlier = self.earlier.iter().filter_map(|(_, version)| version.spec.as_deref());
        self.workloads.values().map(|workload| &workload.spec).chain(earlier)
    }

    fn needs_level_4(&self) -> bool {
        self.specs().any(|spec| spec.needed_level() == 4)
            || self.alerting.as_ref().is_some_and(|alerting| alerting.needed_level() == 4)
            || !self.secrets.is_empty()
    }
}

impl WorkloadSpec {
    #[must_use]
    pub fn needed_level(&self) -> u16 {
        let of_settings = if !self.ignored_paths.is_empty()
            || !self.placement.reserve.is_empty()
            || self.rehearse_every_ms.is_some()
            || self.clouds().next().is_some()
            || self.storage.volume().is_some_and(|volume| !volume.also.is_empty())
            || (self.placement.with.is_some() && self.storage.has_volume())
            || self.driver.level() == 5
        {
            5
        } else if !self.is_of_level_3() {
            self.driver.level().max(4)
        } else if !self.is_of_level_2() {
            3
        } else if !self.is_of_level_1() {
            2
        } else {
            1
        };
        self.checks.iter().map(|check| check.probe.needed_level()).fold(of_settings, u16::max)
    }
}

impl Probe {
    fn needed_level(&self) -> u16 {
        match self {
            Self::HttpPage { .. } => 4,
            Self::HttpHost { .. } => 3,
            Self::Http(_) | Self::Tcp(_) | Self::Grpc(_) | Self::Exec(_) => 2,
        }
    }
}
