//! Stops all workloads for a planned power cut, and starts them again.
//!
//! The stop proceeds in rounds of ordinary stops of workloads. The leader begins a round whenever one is due, so the stop
//! needs no client. Until the cluster is started, nothing is placed, and absent hosts cause no failure records,
//! quarantines or alerts.

use super::{
    AgentState, Body, Kind, Ledger, NodeState, Placement, RejectionReason, Reply, RoleChange, ServerSpec,
    Slot, Storage, Workload,
    apply::{Entry, Outcome, reject},
    service_of_volume,
    validate::Checked,
};
use crate::{database::Database, text::catalogue::maintenance, time::WallTime};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterStop {
    pub since: WallTime,
    pub actor: String,
    /// The workloads that it has stopped. Only these start with the cluster.
    pub workloads: BTreeSet<String>,
}

/// The order of stops, unless `after` or `placement.with` require another. Most services don't name their database.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Tier {
    Stateless,
    WithData,
    Database,
    Volume,
}

impl Tier {
    fn of(workload: &Workload) -> Self {
        match workload.spec.storage {
            Storage::Servers(ServerSpec::Volume(_)) => Self::Volume,
            Storage::Servers(ServerSpec::Postgresql(_)) => Self::Database,
            Storage::Snapshots(_) | Storage::Volume { .. } => Self::WithData,
            Storage::None | Storage::Conflicting(_) => Self::Stateless,
        }
    }
}

enum Step {
    /// The primary of a volume steps down first, because it needs a standby to confirm its last writes.
    Unmount,
    Stop,
}

impl Workload {
    /// Whether its only run is over. A stop and a start would repeat that run.
    fn has_finished(&self) -> bool {
        let is_over = |slot: &Slot| slot.placement.is_none() && (slot.idle || slot.run.has_failed);
        self.spec.kind == Kind::Once && self.slots.values().all(is_over)
    }

    fn needs_stop(&self) -> bool {
        !self.stopped && !self.deleted && !self.has_finished()
    }
}

impl Ledger {
    /// Whether the cluster was told to stop, and all instances have exited that an agent can stop.
    #[must_use]
    pub fn is_cluster_stopped(&self) -> bool {
        self.cluster_stop.is_some() && !self.workloads.values().any(|workload| self.is_awaited(workload))
    }

    pub fn workloads_left_to_stop(&self) -> impl Iterator<Item = &Workload> {
        self.workloads
            .values()
            .filter(|workload| self.is_awaited(workload) || workload.placed().next().is_some())
    }

    /// The instances of the workload whose agents can stop them.
    pub fn stoppable_instances<'l>(&'l self, workload: &'l Workload) -> impl Iterator<Item = &'l Placement> {
        let away = self.away.get(&workload.spec.name).into_iter().flatten().map(|away| &away.placement);
        workload.placed().chain(away).filter(|placement| {
            self.nodes.get(&placement.node).is_some_and(|node| {
                node.state == NodeState::Alive
                    && node.agent.state == AgentState::Up
                    && !node.agent.process.stopped
            })
        })
    }

    /// Whether later rounds wait for this workload. A host without an agent must not keep all databases running.
    fn is_awaited(&self, workload: &Workload) -> bool {
        workload.needs_stop() || self.stoppable_instances(workload).next().is_some()
    }

    #[must_use]
    pub fn can_cluster_stop_advance(&self) -> bool {
        !self.next_round_of_stop().is_empty()
    }

    fn next_round_of_stop(&self) -> Vec<(String, Step)> {
        if self.cluster_stop.is_none() {
            return Vec::new();
        }
        let awaited = self.workloads.values().filter(|workload| self.is_awaited(workload));
        let needed: BTreeSet<&str> =
            awaited.clone().flat_map(|workload| workload.spec.predecessors()).collect();
        let unneeded = awaited.filter(|workload| !needed.contains(workload.spec.name.as_str()));
        let first_tier = unneeded.clone().map(Tier::of).min();
        unneeded
            .filter(|workload| workload.needs_stop() && Some(Tier::of(workload)) == first_tier)
            .filter_map(|workload| Some((workload.spec.name.clone(), self.next_step_of_stop(workload)?)))
            .collect()
    }

    fn next_step_of_stop(&self, workload: &Workload) -> Option<Step> {
        if !workload.spec.is_volume() {
            return Some(Step::Stop);
        }
        let service = service_of_volume(&workload.spec.name).and_then(|name| self.workloads.get(name));
        if service.is_some_and(|service| service.placed().next().is_some()) {
            return None;
        }
        match Database::of(self, workload).and_then(|copies| copies.primary()) {
            Some(primary) if primary.steps_down => None,
            Some(_) => Some(Step::Unmount),
            None => Some(Step::Stop),
        }
    }

    pub(super) fn cluster_stop_ordered(&mut self, entry: &Entry<'_>) -> Outcome {
        if self.cluster_stop.is_none() {
            let actor = entry.actor.to_owned();
            self.cluster_stop = Some(ClusterStop { since: entry.now, actor, workloads: BTreeSet::new() });
            self.operator_event(entry, "cluster", maintenance::CLUSTER_STOP_ORDERED.text());
        }
        self.cluster_stop_advanced(entry)
    }

    pub(super) fn cluster_stop_advanced(&mut self, entry: &Entry<'_>) -> Outcome {
        for (name, step) in self.next_round_of_stop() {
            let is_volume = self.workloads.get(&name).is_some_and(|workload| workload.spec.is_volume());
            if is_volume && let Some(primary) = self.roles_mut(&name).and_then(|roles| roles.primary.as_mut())
            {
                // No switch follows, so the same copy may continue at the start.
                primary.steps_down = matches!(step, Step::Unmount);
            }
            if matches!(step, Step::Stop) {
                self.stop_workload(entry, &name)?;
                if let Some(stop) = &mut self.cluster_stop {
                    stop.workloads.insert(name);
                }
            }
        }
        Ok(Reply::Done)
    }

    /// Starts all at once. The leader holds a service back for its volume, and for the workloads in its `after`.
    pub(super) fn cluster_started(&mut self, entry: &Entry<'_>) -> Outcome {
        let Some(stop) = self.cluster_stop.take() else { return Ok(Reply::Done) };
        self.operator_event(entry, "cluster", maintenance::CLUSTER_STARTED.text());
        for name in &stop.workloads {
            let Ok(workload) = self.workload_mut(name) else { continue };
            if workload.has_finished() {
                // It completed before the stop reached it.
                workload.lift_stop(entry.now);
                continue;
            }
            let runs_missed = workload.spec.schedule.as_ref().is_some_and(|schedule| schedule.run_missed);
            let scheduled_through = workload.scheduled_through;
            self.workload_started(entry, name)?;
            if runs_missed {
                self.workload_mut(name)?.scheduled_through = scheduled_through;
            }
        }
        Ok(Reply::Done)
    }

    /// The workload won't start with the cluster, because an operator has stopped or deleted it.
    pub(super) fn exclude_from_cluster_start(&mut self, name: &str) {
        if let Some(stop) = &mut self.cluster_stop {
            stop.workloads.remove(name);
        }
    }

    /// Refuses an order that would lie in wait until the cluster is started.
    ///
    /// # Errors
    /// The cluster is stopped, and the order needs running instances.
    pub fn check_cluster_runs_for(&self, body: &Body) -> Checked {
        let needs_instances = match body {
            Body::WorkloadStarted { .. }
            | Body::WorkloadRestarted { .. }
            | Body::WorkloadReloaded { .. }
            | Body::WorkloadMoved { .. }
            | Body::BackupOrdered { .. }
            | Body::RehearsalChanged { change: super::RehearsalChange::Ordered { .. }, .. }
            | Body::RestoreOrdered { .. } => true,
            Body::RoleChanged { change, .. } => {
                !change.is_of_leader() && *change != RoleChange::RestoreCancelled
            }
            _ => false,
        };
        if needs_instances && self.cluster_stop.is_some() {
            return Err(reject(RejectionReason::NotWanted, maintenance::REFUSED_WHILE_STOPPED.text()));
        }
        Ok(())
    }
}
