//! Applies log entries to the ledger. `apply` dispatches each command to a handler in the folder of its subject.
//!
//! Deterministic: equal logs give equal ledgers. Total: no command panics. A rejected command changes only the clock
//! (clock.rs), the position, the feature level and the remembered requests.

use super::{
    Event, EventType, Feature,
    command::{Body, Command, FEATURE_LEVEL, Reply},
    rejection::{Rejection, RejectionReason},
    state::{Cluster, Ledger, Settings},
};
use crate::{
    ids::{ClusterId, LogId, NodeId},
    limits::{ACTOR_BYTES, EVENTS_MAX, NUMBER_MAX, SENTENCE_BYTES, clip},
    text::{Text, catalogue::events},
    time::WallTime,
};

/// The entry needs a newer build. The node must stop: if it skipped the entry, its ledger would differ from the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "log entry {index} needs feature level {level}, this build knows {FEATURE_LEVEL}: \
     install the version that the rest of the cluster runs"
)]
pub struct UnsupportedLevel {
    pub index: u64,
    pub level: u16,
}

/// The log entry that is being applied, as every handler gets it.
#[derive(Clone, Copy)]
pub(super) struct Entry<'a> {
    pub at: LogId,
    /// The id of what the entry creates: its index, plus an offset after a restore (`Ledger::id_offset`).
    pub id: u64,
    pub now: WallTime,
    pub actor: &'a str,
    /// The feature level in force.
    pub level: u16,
}

pub(super) type Outcome = Result<Reply, Rejection>;

/// A rejection; `reason` is for programs, `message` for people.
pub(super) fn reject(reason: RejectionReason, message: impl Into<Text>) -> Rejection {
    Rejection { reason, message: message.into().clipped(SENTENCE_BYTES) }
}

impl Ledger {
    /// Applies one log entry and returns the reply for its proposer.
    ///
    /// # Errors
    /// The entry needs a higher feature level than this build supports. The ledger is unchanged.
    ///
    /// # Panics
    /// If the entry isn't newer than the last one applied.
    pub fn apply(&mut self, at: LogId, command: &Command) -> Result<Reply, UnsupportedLevel> {
        if command.level > FEATURE_LEVEL {
            return Err(UnsupportedLevel { index: at.index, level: command.level });
        }
        self.advance(at);
        let raised = self.raise_level(command.level);
        self.advance_clock(WallTime(command.proposed_at.0.min(NUMBER_MAX)));
        self.migrate_before_entry(raised);
        if let Err(reused) = self.check_request(command.request, command.content) {
            return Ok(Reply::Rejected(reused));
        }
        if let Some(reply) = self.reply_to(command.request) {
            return Ok(reply.clone());
        }
        let actor = clip(&command.actor, ACTOR_BYTES);
        let entry =
            Entry { at, id: self.id_offset + at.index, now: self.clock, actor: &actor, level: self.level };
        let reply = self.dispatch(&entry, &command.body).unwrap_or_else(|why| {
            let message = why.message.filtered(|text| self.without_tokens(text));
            Reply::Rejected(Rejection { message, ..why })
        });
        if let Some(caller) = &command.caller {
            self.audit(&entry, caller, &reply);
        }
        self.remember_reply(command, entry.id, &reply);
        self.regroup_after(&command.body);
        self.record_arrivals(&entry);
        self.migrate_after_entry(raised, &entry);
        self.note_expected_failover();
        self.record_interruptions(&entry);
        self.record_start_waits();
        self.workloads.update_index(at.index);
        Ok(reply)
    }

    /// Records the position of an entry. Called directly for entries without a command: blank ones and changes of the
    /// voters.
    ///
    /// # Panics
    /// If the entry isn't newer than the last one applied.
    pub fn advance(&mut self, at: LogId) {
        let first = self.applied == LogId::default();
        assert!(first || at.index > self.applied.index, "entry {at:?} after {:?}", self.applied);
        self.format = self.format.max(1);
        self.applied = at;
    }

    fn dispatch(&mut self, entry: &Entry<'_>, body: &Body) -> Outcome {
        self.check_cluster_runs_for(body)?;
        match body {
            Body::Founded { cluster, name, settings } => self.founded(entry, *cluster, name, settings),
            Body::LeaderElected { node } => self.leader_elected(entry, *node),
            Body::LevelRaised => Ok(Reply::Done),
            Body::MajorityRestored { span } => self.majority_restored(entry, *span),
            Body::VotersSet { voters } => self.voters_set(entry, *voters),
            Body::VotersChanged { joined, left, reason } => self.voters_changed(entry, joined, left, reason),
            Body::Recovered { cluster, node, lost, off, lost_minority } => {
                self.recovered(entry, *cluster, *node, (lost, off), *lost_minority)
            }

            Body::NodeUp { .. } => self.node_up(entry, body),
            Body::NodeDraining { node } => self.node_draining(entry, *node),
            Body::JobsLimited { node, after_ms } => self.jobs_limited(entry, *node, *after_ms),
            Body::NodeUndrained { node } => self.node_undrained(entry, *node),
            Body::NodeHeldBack { node, drain, evidence } => {
                self.node_held_back(entry, *node, *drain, evidence)
            }
            Body::NodeReleased { node, evidence } => self.node_released(entry, *node, evidence),
            Body::AgentState { .. } => self.agent_state(entry, body),
            Body::NodeLeft { node, epoch } => self.node_left(entry, *node, *epoch),
            Body::NodeRemoved { node, epoch } => self.node_removed(entry, *node, *epoch),
            Body::NodesForgotten { nodes } => self.nodes_forgotten(entry, nodes),

            Body::NodesDead { deaths } => self.nodes_dead(entry, deaths),
            Body::LeaseLost { node, epoch, last_seen_at, evidence } => {
                self.lease_lost(entry, *node, *epoch, *last_seen_at, evidence)
            }
            Body::HostLost { node, epoch, last_seen_at } => {
                self.host_lost(entry, *node, *epoch, *last_seen_at)
            }
            Body::HostRenews { node, epoch } => self.host_renews(entry, *node, *epoch),
            Body::LongLeaseRevoked { node, epoch, evidence } => {
                self.long_lease_revoked(entry, *node, *epoch, evidence)
            }
            Body::EpochSafe { epoch, promises } => self.epoch_safe(entry, *epoch, promises),
            Body::NodeConfirmedOff { node, epoch, by, evidence } => {
                self.node_confirmed_off(entry, *node, *epoch, by, evidence)
            }
            Body::NodeFenceFailed { node, epoch, by, error, is_wrong } => {
                self.node_fence_failed(entry, *node, *epoch, by, error, *is_wrong)
            }
            Body::NodeFenceWorks { node } => self.node_fence_works(*node),
            Body::NodeRanOn { node } => self.node_ran_on(*node),

            Body::FailureOpened { subject, caused_by } => self.failure_opened(entry, subject, *caused_by),
            Body::FailureAcknowledged { failure } => self.failure_acknowledged(entry, *failure),
            Body::FailureUnacknowledged { failure } => self.failure_unacknowledged(entry, *failure),
            Body::InstanceOverdue { workload, index, since, reason } => {
                self.instance_overdue(entry, workload, *index, *since, reason)
            }
            Body::FailureRecovered { failure } => self.failure_recovered(entry, *failure),
            Body::FailureDiagnosed { failure, diagnosis } => self.failure_diagnosed(*failure, diagnosis),
            Body::FailureUnrecoverable { failure, reason } => {
                self.failure_unrecoverable(entry, *failure, reason)
            }

            Body::AccessChanged(change) => self.access_changed(entry, change),
            Body::ActionRecorded { subject, summary } => self.action_recorded(entry, subject, summary),

            Body::WorkloadsApplied { specs, if_version } => self.workloads_applied(entry, specs, *if_version),
            Body::WorkloadStopped { name } => self.workload_stopped(entry, name),
            Body::WorkloadStarted { name } => self.workload_started(entry, name),
            Body::WorkloadDeleted { name } => self.workload_deleted(entry, name),
            Body::WorkloadRestarted { name } => self.workload_restarted(entry, name),
            Body::WorkloadRolledBack { name, to, failed } => {
                self.workload_rolled_back(entry, name, *to, failed.as_ref())
            }
            Body::RunFailed { name, began_at, reason } => self.run_failed(entry, name, *began_at, reason),
            Body::InstanceKept { workload, index, generation, version } => {
                self.instance_kept(entry, workload, (*index, *generation), *version)
            }
            Body::UpdateFinished { name, version } => self.update_finished(entry, name, *version),
            Body::WorkloadMoved { name, index, to } => self.workload_moved(entry, name, *index, *to),
            Body::PreparationOrdered { workload, index, version, node } => {
                self.preparation_ordered(entry, workload, *index, *version, *node)
            }
            Body::Prepared { workload, index, version, node, error } => {
                self.prepared(workload, *index, *version, *node, error.as_ref())
            }
            Body::BackupOrdered { name, index } => self.backup_ordered(entry, name, *index),
            Body::RestoreOrdered { name, index, snapshot } => {
                self.restore_ordered(entry, name, *index, snapshot.as_deref())
            }
            Body::RestoreCancelled { name } => self.snapshot_restore_cancelled(entry, name),
            Body::RunDue { name, at, runs } => self.run_due(entry, name, *at, *runs),

            Body::Placed { .. } => self.placed(entry, body),
            Body::Evicted { .. } => self.evicted(entry, body),
            Body::LossAccepted(scope) => self.loss_accepted(entry, scope),
            Body::DataSaved { .. } => self.data_saved(entry, body),
            Body::DataDiscarded { workload, index, generation } => {
                self.data_discarded(entry, workload, *index, *generation)
            }
            Body::SnapshotsGone { workload, index } => self.snapshots_gone(entry, workload, *index),
            Body::StoreTakenOver { cluster } => self.store_taken_over(entry, *cluster),
            Body::BackupPasswordChanged { of, change } => self.backup_password_changed(entry, of, change),
            Body::AgentStops { node, session } => self.agent_stops(entry, *node, *session),
            Body::RoleChanged { name, change } => self.role_changed(entry, name, change),
            Body::NodeStops { node } => self.node_stops(entry, *node),
            Body::InstanceReported { node, workload, index, generation, instance, report } => {
                self.instance_reported(entry, *node, workload, *index, *generation, *instance, report)
            }

            Body::SecretChanged(change) => self.secret_changed(entry, change),
            Body::HostExamined { node, found } => self.host_examined(*node, found),
            Body::DataFound { node, inventory } => self.data_found(*node, inventory),
            Body::RehearsalChanged { name, change } => self.rehearsal_changed(entry, name, change),
            Body::OutdatedFound { node, found } => self.outdated_found(*node, found),
            Body::InstanceRestartOrdered { name, generation } => {
                self.instance_restart_ordered(entry, name, *generation)
            }
            Body::WorkloadReloaded { name } => self.workload_reloaded(entry, name),
            Body::ReloadOrdered { workload, generation, version } => {
                self.reload_ordered(entry, workload, *generation, *version)
            }
            Body::MaintenanceBegun { workload, for_ms } => {
                self.maintenance_begun(entry, workload.as_deref(), *for_ms)
            }
            Body::MaintenanceEnded { workload, expired } => {
                self.maintenance_ended(entry, workload.as_deref(), *expired)
            }
            Body::ClusterStopOrdered => self.cluster_stop_ordered(entry),
            Body::ClusterStopAdvanced => self.cluster_stop_advanced(entry),
            Body::ClusterStarted => self.cluster_started(entry),
            Body::ProfileChanged(step) => self.profile_changed(entry, step),

            Body::AlertingApplied { config, link_key } => {
                self.alerting_applied(entry, config, link_key.as_ref())
            }
            Body::AlertRaised { .. } => self.alert_raised(entry, body),
            Body::AlertEnded { dedup_key, summary } => self.alert_ended(entry, dedup_key, summary),
            Body::AlertPosted { .. } => self.alert_posted(entry, body),
            Body::AlertsExtended { until } => self.alerts_extended(entry, until),
            Body::PostedEnded { dedup_key, ended_at, summary } => {
                self.posted_ended(entry, dedup_key, *ended_at, summary)
            }
            Body::AlertsMuted { alerts, channels, reason } => self.alerts_muted(alerts, channels, reason),
            Body::SilenceAdded { silence } => self.silence_added(entry, silence),
            Body::SilenceEnded { id } => self.silence_ended(entry, *id),

            Body::LedgerRestoreBegun { restore, origin } => self.restore_begun(entry, *restore, origin),
            Body::LedgerRestorePart { restore, part, content } => self.restore_part(*restore, *part, content),
            Body::LedgerRestoreFinished { restore, parts, link_key } => {
                self.restore_finished(entry, *restore, *parts, link_key.as_ref())
            }
            Body::LedgerRestoreCancelled { restore } => self.restore_cancelled(entry, *restore),
            Body::LedgerBackupSet { backup } => self.ledger_backup_set(entry, backup.as_ref()),
            Body::LedgerBackedUp { newest } => self.ledger_backed_up(newest),
            Body::LedgerBackupFailed { reason } => self.ledger_backup_failed(reason),
            Body::ExportsAdvanced { next } => self.exports_advanced(next),

            Body::MessageQueued { channel, told, incident, why } => {
                self.message_queued(entry, channel, told, *incident, *why)
            }
            Body::MessageIntended { .. } => self.message_intended(entry, body),
            Body::MessageDone { .. } => self.message_done(entry, body),
        }
    }

    fn founded(&mut self, entry: &Entry<'_>, id: ClusterId, name: &str, settings: &Settings) -> Outcome {
        if let Some(cluster) = &self.cluster {
            let message = format!("cluster \"{}\" ({}) is founded already", cluster.name, cluster.id);
            return Err(reject(RejectionReason::AlreadyFounded, message));
        }
        super::validate::founding(name, settings)?;
        let settings = settings.clone();
        let (name, founded_at) = (name.to_owned(), entry.now);
        self.cluster = Some(Cluster { id, name, settings, founded_at, voters: None });
        self.enforce_roles_of_new_cluster(entry);
        Ok(Reply::Done)
    }

    fn leader_elected(&mut self, entry: &Entry<'_>, node: NodeId) -> Outcome {
        self.leader = Some(node);
        if self.has(Feature::ElectionDuringLoss) && self.nodes.values().any(|node| node.death.is_some()) {
            self.elected_during_loss = entry.now;
        }
        let name = self.node_name(node);
        let summary = events::LEADER_ELECTED.with(&[&name, &entry.at.term]);
        self.event(entry, EventType::LeaderElected, &name, summary, &[("term", entry.at.term.to_string())]);
        Ok(Reply::Done)
    }

    pub(super) fn event(
        &mut self,
        entry: &Entry<'_>,
        kind: EventType,
        subject: &str,
        summary: Text,
        fields: &[(&str, String)],
    ) {
        if self.events.len() >= EVENTS_MAX {
            self.events.pop_front();
            // Ledgers of level 1 are encoded without it.
            self.forgotten_events += u64::from(self.has(Feature::StableEventNumbers));
        }
        let event = Event {
            index: entry.id,
            time: entry.now,
            kind,
            subject: self.without_tokens(subject),
            summary: summary.filtered(|text| self.without_tokens(text)).clipped(SENTENCE_BYTES),
            fields: fields.iter().map(|(k, v)| ((*k).to_owned(), clip(v, SENTENCE_BYTES))).collect(),
        };
        self.events.push_back(event.into());
    }

    /// Adds an event for an operator's action. Its `actor` is the name in the operator's certificate, or `local`.
    pub(super) fn operator_event(&mut self, entry: &Entry<'_>, subject: &str, summary: Text) {
        let fields = [("actor", entry.actor.to_owned())];
        self.event(entry, EventType::OperatorAction, subject, summary, &fields);
    }
}
