//! Feature levels: which rules `apply` follows, and when a newer set of rules may come into force.
//!
//! Builds of different levels run side by side during an upgrade, and must compute the same ledger from the same log.
//! So a rule that changes what an entry does is written for a level: `if self.has_level(2) { new } else { old }`. The
//! leader writes entries of a level once every living node can apply it. From the first such entry on the level is in
//! force, for every later entry.

use super::{
    apply::reject,
    command::{Body, FEATURE_LEVEL, SendOutcome},
    rejection::{Rejection, RejectionReason},
    report::Report,
    state::{Ledger, NodeProfile, NodeState},
    state_check::READY_CHECK,
    state_spec::{KeepLonger, WorkloadSpec},
};
use crate::time::span;

impl Ledger {
    /// An empty ledger, before its first entry.
    #[must_use]
    pub fn new() -> Self {
        Self { format: 1, ..Self::default() }
    }

    /// Whether the rules of this feature level are in force.
    #[must_use]
    pub const fn has_level(&self, level: u16) -> bool {
        self.level >= level
    }

    /// The level of the next entry that a leader with this ledger writes: the highest that every living node can apply.
    /// It never goes down, and stays at 1 until the founders have joined.
    #[must_use]
    pub fn next_level(&self) -> u16 {
        let in_force = self.level.max(1);
        let founders = self.cluster.as_ref().map_or(u32::MAX, |cluster| cluster.settings.voters);
        if self.nodes.len() < usize::try_from(founders).unwrap_or(usize::MAX) {
            return in_force;
        }
        let living = self.nodes.values().filter(|node| node.state == NodeState::Alive);
        let common = living.map(|node| node.profile.feature_level).min().unwrap_or(in_force);
        common.clamp(in_force, FEATURE_LEVEL.max(in_force))
    }

    /// Whether an entry with this body may be written now.
    ///
    /// # Errors
    /// Some living node couldn't apply it: the rejection names the nodes to upgrade.
    pub fn check_writable(&self, body: &Body) -> Result<(), Rejection> {
        let needed = body.needed_level();
        if self.next_level() >= needed {
            return Ok(());
        }
        let outdated = |node: &&super::state::Node| {
            node.state == NodeState::Alive && node.profile.feature_level < needed
        };
        let names: Vec<&str> =
            self.nodes.values().filter(outdated).map(|node| node.profile.name.as_str()).collect();
        let message = match names.as_slice() {
            [] => "not all founders of this cluster have joined yet: try again shortly".to_owned(),
            names => format!(
                "these nodes run an older version of holdfast: {}; upgrade them first",
                names.join(" ")
            ),
        };
        Err(reject(RejectionReason::UpgradeUnfinished, message))
    }

    /// Removes the ids from the texts of an entry, unless level 3 is in force.
    #[must_use]
    pub fn with_storable_texts(&self, mut body: Body) -> Body {
        match &mut body {
            _ if self.has_level(3) => {}
            Body::AlertRaised { summary, description, .. } => {
                summary.remove_ids();
                description.remove_ids();
            }
            Body::AlertEnded { summary, .. } => summary.remove_ids(),
            Body::FailureDiagnosed { diagnosis, .. } => diagnosis.remove_text_ids(),
            _ => {}
        }
        body
    }

    /// Formats a duration for a text that the ledger keeps. Level 1 writes milliseconds.
    pub(super) fn span(&self, ms: u64) -> String {
        if self.has_level(2) { span(ms) } else { format!("{ms} ms") }
    }

    pub(super) fn raise_level(&mut self, level: u16) {
        // At level 1, snapshots keep the format of the first release.
        if level > self.level.max(1) {
            let had_level_3 = self.has_level(3);
            self.level = level;
            self.format = level;
            if self.has_level(3) && !had_level_3 {
                self.order_requests();
            }
        }
    }

    /// Rejects a node whose build can't apply entries of the level in force.
    pub(super) fn check_level(&self, profile: &NodeProfile) -> Result<(), Rejection> {
        if profile.feature_level >= self.level {
            return Ok(());
        }
        let (name, level) = (&profile.name, self.level);
        let message = format!(
            "{name} runs an older version of holdfast (feature level {}), and the cluster uses feature level {level} \
             already: install the version that the other nodes run",
            profile.feature_level
        );
        Err(reject(RejectionReason::Outdated, message))
    }
}

impl Body {
    /// The lowest feature level that has this kind of entry. List new kinds here, and new fields that change what an
    /// entry does.
    #[must_use]
    pub fn needed_level(&self) -> u16 {
        match self {
            Self::Evicted { stays: true, .. }
            | Self::LossAccepted(_)
            | Self::FailureUnacknowledged { .. }
            | Self::JobsLimited { .. }
            | Self::InstanceKept { .. }
            | Self::RunFailed { .. }
            | Self::HostLost { .. }
            | Self::HostRenews { .. }
            | Self::LongLeaseRevoked { .. }
            | Self::Recovered { lost_minority: true, .. }
            | Self::DataSaved { .. }
            | Self::DataDiscarded { .. }
            | Self::SnapshotsGone { .. }
            | Self::StoreTakenOver { .. }
            | Self::NodeStops { .. }
            | Self::RoleChanged { .. }
            | Self::AgentStops { .. }
            | Self::ActionRecorded { .. }
            | Self::InstanceReported {
                report:
                    Report::StartedFrom { .. }
                    | Report::StartedEmpty
                    | Report::Paused { .. }
                    | Report::StopTimeout { .. }
                    | Report::MemoryKills { .. }
                    | Report::PortsChosen { .. }
                    | Report::Finished
                    | Report::Addresses { .. }
                    | Report::Server(_)
                    | Report::SnapshotFound { .. },
                ..
            } => 3,
            Self::InstanceReported { report: Report::Checked { check, .. }, .. } if check == READY_CHECK => 3,
            Self::AlertRaised { summary, description, .. } if summary.has_ids() || description.has_ids() => 3,
            Self::AlertEnded { summary, .. } if summary.has_ids() => 3,
            Self::FailureDiagnosed { diagnosis, .. }
                if diagnosis.summary.has_ids() || diagnosis.recommended.has_ids() =>
            {
                3
            }
            Self::NodeUp { profile, .. } if !profile.second_address.is_empty() => 3,
            Self::Placed { epoch, .. } if !epoch.is_short() => 3,
            Self::WorkloadsApplied { specs, .. } if !specs.iter().all(WorkloadSpec::is_of_level_2) => 3,
            Self::LedgerRestoreBegun { origin, .. } if !origin.ids.is_empty() => 3,
            Self::LedgerBackupSet { backup: Some(backup) } if backup.keep_longer != KeepLonger::default() => {
                3
            }
            Self::LedgerRestorePart { content, .. } if content.access.is_some() => 3,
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
            | Self::Placed { restore: true, .. }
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
            | Self::NodeRanOn { .. }
            | Self::AccessChanged(_)
            | Self::AlertPosted { began_at: Some(_), .. }
            | Self::AlertPosted { runbook: Some(_), .. }
            | Self::MessageDone {
                outcome: SendOutcome::Partial { .. } | SendOutcome::SentToSome { .. },
                ..
            } => 2,
            Self::InstanceReported {
                report:
                    Report::Checked { .. }
                    | Report::Completed
                    | Report::LastWords(_)
                    | Report::BackedUp { .. }
                    | Report::BackupFailed { .. },
                ..
            } => 2,
            Self::WorkloadsApplied { specs, .. } if specs.iter().any(|spec| !spec.is_of_level_1()) => 2,
            Self::AlertingApplied { config, .. } => config.needed_level(),
            _ => 1,
        }
    }
}
