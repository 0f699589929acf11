//! Which agents may propose a command. Checked before a command is written, not when it is applied.

use super::{RehearsalChange, SecretChange, command::Body};
use crate::{ids::NodeId, profile_change::Step};

/// The agent that a command must come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AllowedProposer {
    /// The agent of this node, which reports about itself.
    Node(NodeId),
    /// Only the leader, which writes it to the log directly.
    Leader,
    /// Any agent: a person or another system has asked for it.
    Any,
}

impl Body {
    #[must_use]
    pub const fn proposer(&self) -> AllowedProposer {
        match self {
            Self::NodeUp { node, .. }
            | Self::NodeLeft { node, .. }
            | Self::InstanceReported { node, .. }
            | Self::DataSaved { node, .. }
            | Self::NodeStops { node, .. }
            | Self::AgentStops { node, .. }
            | Self::HostExamined { node, .. }
            | Self::DataFound { node, .. }
            | Self::RehearsalChanged { change: RehearsalChange::Reported { node, .. }, .. }
            | Self::OutdatedFound { node, .. }
            | Self::SecretChanged(SecretChange::KeysHeld { node, .. })
            | Self::ProfileChanged(Step::Completed { node, .. } | Step::Refused { node, .. })
            | Self::Prepared { node, .. } => AllowedProposer::Node(*node),

            Self::RoleChanged { change, .. } if change.is_of_leader() => AllowedProposer::Leader,
            Self::Founded { .. }
            | Self::VotersChanged { .. }
            | Self::LeaderElected { .. }
            | Self::LevelRaised
            | Self::MajorityRestored { .. }
            | Self::Recovered { .. }
            | Self::NodesDead { .. }
            | Self::LeaseLost { .. }
            | Self::HostLost { .. }
            | Self::HostRenews { .. }
            | Self::LongLeaseRevoked { .. }
            | Self::EpochSafe { .. }
            | Self::NodeFenceFailed { .. }
            | Self::NodeRanOn { .. }
            | Self::NodeFenceWorks { .. }
            | Self::NodeHeldBack { .. }
            | Self::NodeReleased { .. }
            | Self::AgentState { .. }
            | Self::NodesForgotten { .. }
            | Self::FailureOpened { .. }
            | Self::FailureRecovered { .. }
            | Self::InstanceOverdue { .. }
            | Self::FailureUnrecoverable { .. }
            | Self::FailureDiagnosed { .. }
            | Self::UpdateFinished { .. }
            | Self::SecretChanged(SecretChange::Accepted { .. })
            | Self::PreparationOrdered { .. }
            | Self::RunDue { .. }
            | Self::RehearsalChanged {
                change: RehearsalChange::Due { .. } | RehearsalChange::Skipped { .. },
                ..
            }
            | Self::ClusterStopAdvanced
            | Self::ProfileChanged(Step::TurnGiven { .. } | Step::Advanced { .. })
            | Self::RunFailed { .. }
            | Self::InstanceKept { .. }
            | Self::ReloadOrdered { .. }
            | Self::Placed { .. }
            | Self::Evicted { .. }
            | Self::AlertRaised { .. }
            | Self::AlertEnded { .. }
            | Self::AlertsMuted { .. }
            | Self::LedgerBackedUp { .. }
            | Self::LedgerBackupFailed { .. }
            | Self::ExportsAdvanced { .. }
            | Self::MessageQueued { .. }
            | Self::MessageIntended { .. }
            | Self::MessageDone { .. } => AllowedProposer::Leader,

            Self::VotersSet { .. }
            | Self::NodeConfirmedOff { .. }
            | Self::NodeDraining { .. }
            | Self::JobsLimited { .. }
            | Self::NodeUndrained { .. }
            | Self::NodeRemoved { .. }
            | Self::FailureAcknowledged { .. }
            | Self::FailureUnacknowledged { .. }
            | Self::AccessChanged(_)
            | Self::SecretChanged(_)
            | Self::WorkloadReloaded { .. }
            | Self::MaintenanceBegun { .. }
            | Self::MaintenanceEnded { .. }
            | Self::ClusterStopOrdered
            | Self::ClusterStarted
            | Self::ProfileChanged(Step::Ordered { .. })
            | Self::ActionRecorded { .. }
            | Self::WorkloadsApplied { .. }
            | Self::WorkloadStopped { .. }
            | Self::WorkloadStarted { .. }
            | Self::WorkloadDeleted { .. }
            | Self::WorkloadRestarted { .. }
            | Self::InstanceRestartOrdered { .. }
            | Self::WorkloadRolledBack { .. }
            | Self::WorkloadMoved { .. }
            | Self::RoleChanged { .. }
            | Self::BackupOrdered { .. }
            | Self::RehearsalChanged { .. }
            | Self::LossAccepted(_)
            | Self::DataDiscarded { .. }
            | Self::SnapshotsGone { .. }
            | Self::StoreTakenOver { .. }
            | Self::BackupPasswordChanged { .. }
            | Self::RestoreCancelled { .. }
            | Self::RestoreOrdered { .. }
            | Self::AlertingApplied { .. }
            | Self::AlertPosted { .. }
            | Self::AlertsExtended { .. }
            | Self::PostedEnded { .. }
            | Self::SilenceAdded { .. }
            | Self::SilenceEnded { .. }
            | Self::LedgerRestoreBegun { .. }
            | Self::LedgerRestorePart { .. }
            | Self::LedgerRestoreFinished { .. }
            | Self::LedgerRestoreCancelled { .. }
            | Self::LedgerBackupSet { .. } => AllowedProposer::Any,
        }
    }
}
