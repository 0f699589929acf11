//! Applies what nodes report about their instances. The node decides when to restart an instance; placement.rs places
//! them.

use super::report::Report;
use crate::{
    ids::{Generation, InstanceId, NodeId},
    ledger::{
        Action, EventType, Exit, Feature, InstanceState, Ledger, LoadedSecrets, Method, Placement,
        RejectionReason, Reply, Revocation, Slot,
        apply::{Entry, Outcome, reject},
        voters::disaster_recovery::NO_NODE,
    },
    limits::SENTENCE_BYTES,
    text::{
        Text,
        catalogue::{events, general, records},
    },
    time::WallTime,
};

/// Nodes that are remembered because they gave up an instance; at the limit the oldest is forgotten.
const GAVE_UP_ON_MAX: usize = 64;

const SIGKILL: i32 = 9;

/// The instance that a report is about, and the node that reports.
#[derive(Clone, Copy)]
pub(in crate::ledger) struct ReportedInstance<'a> {
    pub node: NodeId,
    pub workload: &'a str,
    pub index: u32,
    pub instance: InstanceId,
}

fn describe_exit(exit: Exit) -> Text {
    match exit {
        Exit::Code(code) => records::EXITED.with(&[&code]),
        Exit::Signal(signal) => records::KILLED.with(&[&signal]),
        Exit::NeverRan => records::NOT_STARTED.text(),
    }
}

/// How the instance ended, followed by the detail if there is one.
pub(in crate::ledger) fn describe_failure(exit: Exit, detail: &Text) -> Text {
    describe_exit(exit).with_detail(&detail.clipped(SENTENCE_BYTES))
}

impl Ledger {
    #[allow(clippy::too_many_arguments, reason = "the fields of one variant")]
    pub(in crate::ledger) fn instance_reported(
        &mut self,
        entry: &Entry<'_>,
        node: NodeId,
        workload: &str,
        index: u32,
        generation: Generation,
        instance: InstanceId,
        report: &Report,
    ) -> Outcome {
        let reported = ReportedInstance { node, workload, index, instance };
        if self.away_ended(entry, reported, generation, report) {
            return Ok(Reply::Done);
        }
        if matches!(report, Report::Ended { .. }) && self.confirm_lost(entry, reported, generation) {
            return Ok(Reply::Done);
        }
        let placement = self.slot(workload, index).and_then(|slot| slot.placement.as_ref());
        if !placement.is_some_and(|p| p.node == node && p.generation == generation) {
            let (on, message) = (self.node_name(node), "isn't what is placed there now");
            return Err(reject(
                RejectionReason::Stale,
                format!("generation {generation} of {workload} {index} on {on} {message}"),
            ));
        }
        self.note_end_of_primary(entry, reported, report);
        self.note_end_of_restore(reported, report);
        self.note_failure_in_rotation(entry, reported, report);
        self.give_up_restore_of_stopped_server(reported, report);
        self.note_end_of_former_process(entry, reported, report);
        match report {
            Report::Starting => self.apply_starting(reported),
            Report::StopsForUpdate => {
                self.apply_starting(reported);
                self.placement_mut(reported).into_iter().for_each(|p| p.former_is_stopping = true);
            }
            Report::Running { pid, started_at, unconfined } => {
                self.apply_running(entry, reported, *pid, *started_at, *unconfined);
            }
            Report::Restarting { exit, restart_in_ms, restarts, detail, lease_ended, ended_at } => {
                let how = describe_failure(*exit, detail);
                let method = if *lease_ended { Method::Lease } else { Method::Exit };
                let ended_at = ended_at.filter(|_| self.has(Feature::Diagnoses)).unwrap_or(entry.now);
                let ended = (method, *exit, &how, ended_at);
                self.apply_restarting(entry, reported, ended, *restart_in_ms, *restarts);
            }
            Report::GaveUp { exit, detail } => self.apply_gave_up(entry, reported, *exit, detail),
            Report::Ended { exit } => self.apply_ended(entry, reported, *exit),
            Report::Checked { check, passing, output, starting, passed_ms_ago } => {
                self.apply_checked(entry, reported, check, (*passing, *starting), output, *passed_ms_ago);
            }
            Report::Completed => self.apply_completed(entry, reported),
            Report::LastWords(words) => self.apply_last_words(reported, words),
            Report::BackedUp { newest, order } => self.apply_backed_up(entry, reported, newest, *order),
            Report::BackupFailed { reason, order } => {
                self.apply_backup_failed(entry, reported, reason, *order);
            }
            Report::StartedFrom { taken_at } => self.apply_started_from(entry, reported, *taken_at),
            Report::SnapshotFound { newest } => self.apply_snapshot_found(reported, newest),
            Report::DataLinks { links } => self.apply_data_links(reported, links),
            Report::StartedEmpty => self.apply_started_empty(entry, reported),
            Report::Paused { ms } => self.apply_paused(entry, reported, *ms),
            Report::StopTimeout { ms } => {
                self.placement_mut(reported).into_iter().for_each(|p| p.stop_timeout_ms = Some(*ms));
            }
            // The end of an evicted instance has this event already.
            Report::KilledAtStop if self.placement_mut(reported).is_some_and(|p| p.evicted.is_some()) => {}
            Report::KilledAtStop => self.add_exited_event(entry, reported, &records::KILLED_AT_STOP.text()),
            Report::MemoryKills { count } => self.apply_memory_kills(entry, reported, *count),
            Report::PortsChosen { ports } => self.apply_ports_chosen(reported, ports),
            Report::Finished => self.apply_finished(entry, reported),
            Report::Addresses { statuses } => self.apply_addresses(entry, reported, statuses),
            Report::SecretsLoaded { through } => {
                let loaded = LoadedSecrets { in_variables: *through, in_files: *through };
                self.placement_mut(reported).into_iter().for_each(|placement| placement.secrets = loaded);
            }
            Report::Services { services } => self.apply_services(entry, reported, services),
            Report::Reloaded { order, result } => self.apply_reloaded(entry, reported, *order, result),
            Report::ReloadNeedsRestart { order, path } => {
                self.apply_reload_needs_restart(entry, reported, *order, path)
            }
            Report::SecretsRefused { reason } => self.refuse_new_values(entry, workload, reason),
            Report::FileAccess { inherited } => self.apply_file_access(workload, inherited),
            Report::Halted { exit, detail, version } => {
                self.apply_halted(entry, reported, *exit, detail, *version)
            }
            Report::Server(report) => return self.apply_server(entry, reported, report),
        }
        Ok(Reply::Done)
    }

    /// Updates the placement from a report. An instance that is being stopped stays `Stopping`. Returns whether it is
    /// still wanted: it is placed, and not being stopped.
    pub(in crate::ledger) fn update_placement(
        &mut self,
        reported: ReportedInstance<'_>,
        change: impl FnOnce(&mut Placement),
    ) -> bool {
        let Some(placement) = self.placement_mut(reported) else { return false };
        let stopping = placement.state == InstanceState::Stopping;
        if core::mem::replace(&mut placement.instance, reported.instance) != reported.instance {
            placement.server = None;
        }
        change(placement);
        if stopping {
            placement.state = InstanceState::Stopping;
        }
        !stopping
    }

    pub(in crate::ledger) fn placement_mut(
        &mut self,
        reported: ReportedInstance<'_>,
    ) -> Option<&mut Placement> {
        let slot = self.workloads.get_mut(reported.workload)?.slots.get_mut(&reported.index)?;
        slot.placement.as_mut()
    }

    /// `update.healthy_within` counts from here.
    fn note_end_of_former_process(
        &mut self,
        entry: &Entry<'_>,
        reported: ReportedInstance<'_>,
        report: &Report,
    ) {
        if matches!(
            report,
            Report::Starting | Report::Running { .. } | Report::Restarting { .. } | Report::Halted { .. }
        ) && let Some(slot) = self.slot_mut(reported.workload, reported.index)
            && let Some(placement) = &mut slot.placement
            && core::mem::take(&mut placement.former_is_stopping)
        {
            slot.ordered_at = entry.now;
        }
    }

    fn apply_starting(&mut self, reported: ReportedInstance<'_>) {
        self.update_placement(reported, |placement| {
            placement.started_at = None;
            placement.pid = 0;
            placement.checks.clear();
            placement.services.clear();
            placement.state = InstanceState::Starting;
            placement.halted_version = None;
        });
    }

    fn apply_running(
        &mut self,
        entry: &Entry<'_>,
        reported: ReportedInstance<'_>,
        pid: u32,
        started_at: WallTime,
        unconfined: bool,
    ) {
        let (mut generation, mut started) = (Generation::default(), entry.now);
        let known = |p: &Placement| p.instance == reported.instance && p.pid == pid && p.started_at.is_some();
        if self.placement_mut(reported).is_some_and(|p| known(p)) {
            return;
        }
        let wanted = self.update_placement(reported, |placement| {
            // The node's clock may be wrong, so the start is clamped between the placement and now.
            // The ledger's clock may have been set back since the placement.
            started = started_at.clamp(placement.placed_at.min(entry.now), entry.now);
            generation = placement.generation;
            placement.pid = pid;
            placement.started_at = Some(started);
            placement.unconfined = unconfined;
            placement.detail = Text::default();
            placement.state = InstanceState::Running;
        });
        let on = self.node_name(reported.node);
        let fields = [
            ("node", on.clone()),
            ("index", reported.index.to_string()),
            ("generation", generation.to_string()),
            ("pid", pid.to_string()),
        ];
        let summary = events::INSTANCE_STARTED.with(&[&reported.workload, &on, &generation]);
        // Workers that end by plan would push everything else out of the events.
        let is_routine = self.slot(reported.workload, reported.index).is_some_and(Slot::cycles);
        if !is_routine {
            self.event(entry, EventType::InstanceStarted, reported.workload, summary, &fields);
        }
        self.note_data_in_use(entry, reported);
        self.note_volume_in_use(reported.workload);
        if wanted {
            self.record_instance_start(entry, reported.workload, reported.index, started);
        }
    }

    /// The instance of a service has ended by plan after a healthy run. That also ends an earlier failure.
    fn apply_finished(&mut self, entry: &Entry<'_>, reported: ReportedInstance<'_>) {
        self.note_short_run(entry, reported);
        let Some(slot) = self.slot_mut(reported.workload, reported.index) else { return };
        let Some(placement) = &mut slot.placement else { return };
        let is_first = placement.finished_at.replace(entry.now).is_none();
        let started_at = placement.started_at.unwrap_or(entry.now);
        slot.ordered_at = entry.now;
        if let Some(failure) = slot.failure {
            self.recover_failure(entry, failure, "serving", started_at);
        }
        self.apply_starting(reported);
        if is_first {
            self.add_exited_event(entry, reported, &records::EXITS_REGULARLY.text());
        }
    }

    fn apply_paused(&mut self, entry: &Entry<'_>, reported: ReportedInstance<'_>, ms: u64) {
        let on = self.node_name(reported.node);
        let summary = events::INSTANCE_RESUMED.with(&[&reported.workload, &on, &self.span(ms)]);
        let fields = [("node", on), ("index", reported.index.to_string()), ("paused_ms", ms.to_string())];
        self.event(entry, EventType::NodeBack, reported.workload, summary, &fields);
    }

    fn apply_memory_kills(&mut self, entry: &Entry<'_>, reported: ReportedInstance<'_>, count: u32) {
        let text = match count {
            1 => records::MEMORY_KILL.text(),
            _ => records::MEMORY_KILLS.with(&[&count]),
        };
        self.add_exited_event(entry, reported, &text);
    }

    fn apply_restarting(
        &mut self,
        entry: &Entry<'_>,
        reported: ReportedInstance<'_>,
        (method, exit, how, ended_at): (Method, Exit, &Text, WallTime),
        restart_in_ms: u64,
        restarts: u32,
    ) {
        let known = |p: &Placement| {
            p.instance == reported.instance
                && p.restarts == restarts
                && p.started_at.is_none()
                && !p.detail.is_empty()
        };
        if self.placement_mut(reported).is_some_and(|p| known(p)) {
            return;
        }
        self.reset_old_moves(entry, reported);
        let detail = records::RESTARTS_IN.with(&[&how, &self.span(restart_in_ms)]);
        let mut since = entry.now;
        let wanted = self.update_placement(reported, |placement| {
            // The node's clock may be wrong.
            let began = placement.started_at.unwrap_or(placement.placed_at).min(entry.now);
            since = ended_at.clamp(began, entry.now);
            placement.restarts = restarts;
            placement.detail = detail.clone();
            placement.started_at = None;
            placement.pid = 0;
            placement.checks.clear();
            placement.state = InstanceState::Failed;
        });
        self.add_exited_event(entry, reported, &detail);
        if wanted {
            let evidence = records::EXIT_ON_NODE.with(&[&how, &self.node_name(reported.node)]);
            let failure = self.record_instance_failure(
                entry,
                reported.workload,
                reported.index,
                method,
                evidence,
                since,
            );
            self.record_exit(reported, failure, exit);
            let node = Some(reported.node);
            self.begin_step(entry, failure, Action::Restart, node, node);
        }
    }

    fn apply_gave_up(
        &mut self,
        entry: &Entry<'_>,
        reported: ReportedInstance<'_>,
        exit: Exit,
        detail: &Text,
    ) {
        let failed = self.free_slot(entry, reported);
        let avoids_node = self.has(Feature::RetryOnOtherNodes);
        let detail = detail.clipped(SENTENCE_BYTES);
        let is_job =
            self.workloads.get(reported.workload).is_some_and(|workload| self.counts_attempts(workload));
        let (how, on) = (describe_exit(exit), self.node_name(reported.node));
        let mut evidence = if is_job {
            records::EXIT_ON_NODE.with(&[&how, &on])
        } else {
            records::RESTARTS_USED_UP.with(&[&how, &on])
        };
        if !detail.is_empty() {
            evidence = general::DETAIL.with(&[&evidence, &detail]);
        }
        self.add_exited_event(entry, reported, &evidence);
        self.end_attempt(entry, reported, (Some(exit), false), &evidence);
        if failed {
            let slot =
                self.workloads.get_mut(reported.workload).and_then(|w| w.slots.get_mut(&reported.index));
            if let Some(slot) = slot {
                slot.avoid = Some(reported.node);
                slot.moves = slot.moves.saturating_add(1);
                if avoids_node {
                    slot.gave_up_on.retain(|node| *node != reported.node);
                    if slot.gave_up_on.len() >= GAVE_UP_ON_MAX {
                        slot.gave_up_on.remove(0);
                    }
                    slot.gave_up_on.push(reported.node);
                }
            }
            let failure = self.record_instance_failure(
                entry,
                reported.workload,
                reported.index,
                Method::Exit,
                evidence,
                entry.now,
            );
            self.record_exit(reported, failure, exit);
            self.end_step(entry, failure, "gave_up", &detail);
        }
        self.clean_up_freed_slot(entry, reported);
    }

    /// The node has recorded durably that the process tree of the instance is empty, so the slot can be placed again at
    /// once. It is a failure if the slot should run and the instance wasn't asked to end.
    fn apply_ended(&mut self, entry: &Entry<'_>, reported: ReportedInstance<'_>, exit: Option<Exit>) {
        let evicted = self.placement_mut(reported).and_then(|placement| placement.evicted.clone());
        let failed = self.free_slot(entry, reported);
        let (how, on) = (exit.map_or(Text::word("ended"), describe_exit), self.node_name(reported.node));
        let was_killed =
            evicted.is_some() && exit == Some(Exit::Signal(SIGKILL)) && self.has(Feature::KillReports);
        self.slot_mut(reported.workload, reported.index)
            .into_iter()
            .for_each(|slot| slot.was_killed = was_killed);
        let event = if was_killed { &records::KILLED_AT_STOP.text() } else { &how };
        self.add_exited_event(entry, reported, event);
        let evidence = match &evicted {
            Some(reason) => records::STOPPED_ON_NODE.with(&[&on, &reason]),
            None => records::UNEXPECTED_EXIT.with(&[&how, &on]),
        };
        self.end_attempt(entry, reported, (exit, evicted.is_some()), &evidence);
        if failed {
            let failure = self.record_instance_failure(
                entry,
                reported.workload,
                reported.index,
                Method::Exit,
                evidence,
                entry.now,
            );
            self.end_step(entry, failure, "ended", &how);
        }
        self.clean_up_freed_slot(entry, reported);
    }

    /// Removes the placement from its slot. Returns whether the instance should have kept running: it was wanted, and
    /// not asked to end.
    pub(in crate::ledger) fn free_slot(&mut self, entry: &Entry<'_>, reported: ReportedInstance<'_>) -> bool {
        self.reset_old_moves(entry, reported);
        let follows_data = self.has(Feature::NewestData);
        let keeps_home = self.has(Feature::HomeNode);
        let keeps_order_time = self.has(Feature::OrderTimes);
        let node_name = self.node_name(reported.node);
        let Some(workload) = self.workloads.get_mut(reported.workload) else { return false };
        let placed = workload.slots.get(&reported.index).and_then(|slot| slot.placement.as_ref());
        let path = placed.and_then(|placement| workload.data_path(placement));
        let wanted = workload.wants(reported.index);
        let Some(slot) = workload.slots.get_mut(&reported.index) else { return false };
        let placement = slot.placement.take();
        if let Some(ended) = placement.as_ref().filter(|_| follows_data) {
            slot.note_last_sign(ended, (&node_name, path.as_deref()), entry.now);
        }
        if keeps_home {
            slot.home = placement.as_ref().map(|placement| placement.node);
        }
        let evicted = placement.is_some_and(|placement| placement.evicted.is_some());
        let failed = wanted && !evicted;
        if keeps_order_time && wanted && evicted {
            slot.ordered_at = entry.now;
        }
        slot.last = if failed { InstanceState::Failed } else { InstanceState::Stopped };
        failed
    }

    pub(in crate::ledger) fn clean_up_freed_slot(
        &mut self,
        entry: &Entry<'_>,
        reported: ReportedInstance<'_>,
    ) {
        self.remove_free_slots(entry, reported.workload);
        self.finish_drain(reported.node);
    }

    fn reset_old_moves(&mut self, entry: &Entry<'_>, reported: ReportedInstance<'_>) {
        if let Some(workload) = self.workloads.get_mut(reported.workload) {
            let window_ms = workload.spec.restart_window_ms();
            workload
                .slots
                .get_mut(&reported.index)
                .into_iter()
                .for_each(|s| s.reset_moves(entry.now, window_ms));
        }
    }

    /// Handles the end of an instance that was held under a revoked epoch. The node that ran it confirms the end, so
    /// nothing has to wait for the lease any more. Returns whether the report was about such an instance.
    pub(in crate::ledger) fn confirm_lost(
        &mut self,
        entry: &Entry<'_>,
        reported: ReportedInstance<'_>,
        generation: Generation,
    ) -> bool {
        let of_node = |r: &&mut Revocation| r.node == reported.node && r.node != NO_NODE;
        let mut revocations = self.revocations.values_mut().filter(of_node);
        let confirmed = revocations.any(|revocation| {
            let before = revocation.held.len();
            let ended = |h: &crate::ledger::HeldInstance| {
                h.workload == reported.workload && h.index == reported.index && h.generation == generation
            };
            revocation.held.retain(|held| !ended(held));
            revocation.needs_fence &= !revocation.held.is_empty();
            revocation.held.len() < before
        });
        if confirmed {
            self.update_waits_for(reported.workload);
            self.mark_failure_safe(entry, reported.workload, reported.index);
            self.add_exited_event(entry, reported, &records::EXIT_CONFIRMED.with(&[&generation]));
        }
        confirmed
    }

    pub(in crate::ledger) fn add_exited_event(
        &mut self,
        entry: &Entry<'_>,
        reported: ReportedInstance<'_>,
        text: &Text,
    ) {
        let on = self.node_name(reported.node);
        let fields = [("node", on.clone()), ("index", reported.index.to_string())];
        let summary = events::INSTANCE_EXITED.with(&[&reported.workload, &on, &text]);
        self.event(entry, EventType::InstanceExited, reported.workload, summary, &fields);
    }
}
