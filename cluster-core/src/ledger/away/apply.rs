//! Keeps track of instances that are away (state.rs): how they get there, what stays when their node returns, and their
//! ends. In force from feature level 3 on.

use super::state::Away;
use crate::{
    ids::{Generation, LeaseEpoch, NodeId},
    ledger::{
        DeathRecord, EventType, Feature, HeldInstance, InstanceState, Ledger, Placement, Report, Scheduling,
        Workload, apply::Entry, instances::apply::ReportedInstance,
    },
    text::{
        Text,
        catalogue::{events, records},
    },
    time::WallTime,
};

impl Away {
    fn new(workload: &Workload, index: u32, placement: Placement, since: WallTime) -> Self {
        let spec = workload.spec_of(&placement);
        let unit = spec.driver.unit().map(str::to_owned);
        let (is_exclusive, path) = (spec.is_exclusive(), workload.data_path(&placement));
        Self { index, placement, since, is_exclusive, unit, path }
    }
}

impl Ledger {
    /// Frees the slots of the node's placements under this epoch, and keeps the instances as away.
    pub(in crate::ledger) fn mark_away(
        &mut self,
        entry: &Entry<'_>,
        node: NodeId,
        epoch: LeaseEpoch,
        death: &DeathRecord,
    ) {
        let placed = self.placements_on(node).filter(|(_, _, placement)| placement.epoch == epoch);
        let away = |(name, index, placement): (&str, u32, &Placement)| {
            (name.to_owned(), Away::new(&self.workloads[name], index, placement.clone(), entry.now))
        };
        for (workload, away) in placed.map(away).collect::<Vec<_>>() {
            let (index, generation) = (away.index, away.placement.generation);
            let lost = HeldInstance { workload, index, generation, is_exclusive: away.is_exclusive };
            self.away.entry(lost.workload.clone()).or_default().push(away);
            self.end_placement(entry, &lost, death);
            self.promote_surplus(entry, &lost.workload, lost.index, node);
        }
    }

    /// Gives a free slot to a surplus replica with its index, if one still runs on another node than `lost`.
    fn promote_surplus(&mut self, entry: &Entry<'_>, name: &str, index: u32, lost: NodeId) {
        let is_surplus = |away: &&Away| {
            let node = self.nodes.get(&away.placement.node);
            away.index == index
                && away.placement.node != lost
                && !away.is_exclusive
                && away.placement.evicted.is_none()
                && node.is_some_and(|n| n.is_there())
        };
        let surplus = self.away.get(name).and_then(|all| all.iter().find(is_surplus));
        if let Some(generation) = surplus.map(|away| away.placement.generation) {
            self.give_slot_back(entry, name, generation);
        }
    }

    /// Decides what stays of the instances on a node that has returned. `has_booted`: none of them ran on.
    pub(in crate::ledger) fn settle_return(&mut self, entry: &Entry<'_>, node: NodeId, has_booted: bool) {
        let here = self.away_on(node).map(|(name, away)| (name.to_owned(), away.placement.generation));
        for (name, generation) in here.collect::<Vec<_>>() {
            let Some(away) = self.away_mut(&name, generation) else { continue };
            if has_booted && (away.is_exclusive || away.placement.epoch.is_long()) {
                away.placement.evict(&records::HOST_RESTARTED.text());
            }
            if away.placement.evicted.is_some() {
                continue;
            }
            if has_booted {
                let placement = &mut away.placement;
                (placement.state, placement.pid, placement.started_at) = (InstanceState::Pending, 0, None);
                placement.checks.clear();
            }
            let away = away.clone();
            if self.deserves_slot(&name, &away) {
                self.give_slot_back(entry, &name, generation);
            } else if has_booted && self.slot_serves(&name, away.index) {
                self.evict_away(&name, generation, &records::RUNS_ELSEWHERE.text());
            }
        }
    }

    /// Whether an instance that has returned gets its slot back. Of it and its replacement, the newer version stays, then
    /// the one that spreads the replicas better, then the one that has run for longer.
    fn deserves_slot(&self, name: &str, away: &Away) -> bool {
        let Some(workload) = self.workloads.get(name) else { return false };
        let Some(slot) = workload.slots.get(&away.index) else { return false };
        let Some(other) = &slot.placement else { return true };
        let own = &away.placement;
        let is_old = workload.is_outdated(own) || workload.awaits_restart(own);
        let takes_work = self.nodes.get(&own.node).is_some_and(|node| !node.scheduling.is_drained());
        if is_old || !takes_work || other.evicted.is_some() || other.node == own.node || slot.moving.is_some()
        {
            return false;
        }
        let placed = || workload.slots.values().filter_map(|slot| slot.placement.as_ref());
        let here = placed().filter(|placement| placement.node == own.node).count();
        let there = placed().filter(|placement| placement.node == other.node).count() - 1;
        here < there || (here == there && own.state == InstanceState::Running)
    }

    fn slot_serves(&self, name: &str, index: u32) -> bool {
        let placement = self.slot(name, index).and_then(|slot| slot.placement.as_ref());
        placement.is_some_and(|p| p.serves_since(self.workloads[name].spec_of(p)).is_some())
    }

    /// Places an instance that is away in its slot again. A replacement in that slot becomes surplus.
    pub(in crate::ledger) fn give_slot_back(
        &mut self,
        entry: &Entry<'_>,
        name: &str,
        generation: Generation,
    ) {
        let Some(index) = self.away_mut(name, generation).map(|away| away.index) else { return };
        if self.slot(name, index).is_none() {
            return;
        }
        let Some(Away { mut placement, .. }) = self.take_away(name, generation) else { return };
        let (node, runs) = (placement.node, placement.state == InstanceState::Running);
        let is_unstarted = self.has(Feature::LastingRestores) && placement.started_at.is_none();
        let Some(slot) = self.slot_mut(name, index) else { return };
        let carries_out_order = is_unstarted && placement.restore == slot.restoring;
        if slot.restoring.is_some() && !carries_out_order {
            placement.evict(&records::DATA_RESTORED.text());
        }
        (slot.lost, slot.loss_accepted, slot.idle) = (None, None, false);
        if let Some(newest) = slot.data.as_mut().filter(|newest| newest.generation == generation) {
            (newest.until, newest.saved) = (None, false);
        }
        let replacement = slot.placement.replace(placement);
        if runs && replacement.as_ref().is_none_or(|other| other.started_at.is_none()) {
            self.record_instance_start(entry, name, index, entry.now);
        }
        if let Some(surplus) = replacement {
            let surplus = Away::new(&self.workloads[name], index, surplus, entry.now);
            self.away.entry(name.to_owned()).or_default().push(surplus);
        }
        if let Some(drained) = self.nodes.get_mut(&node).filter(|node| node.scheduling == Scheduling::Drained)
        {
            drained.scheduling = Scheduling::Draining;
        }
        let on = self.node_name(node);
        let fields =
            [("node", on.clone()), ("index", index.to_string()), ("generation", generation.to_string())];
        let summary = events::INSTANCE_STAYS.with(&[&name, &on, &generation]);
        self.event(entry, EventType::NodeBack, name, summary, &fields);
    }

    /// Orders an instance that is away to end. Returns whether there is one with this generation.
    pub(in crate::ledger) fn evict_away(
        &mut self,
        name: &str,
        generation: Generation,
        reason: &Text,
    ) -> bool {
        self.away_mut(name, generation).map(|away| away.placement.evict(reason)).is_some()
    }

    /// Orders those to end that the workload doesn't want any more. They end even if it is started again meanwhile.
    pub(in crate::ledger) fn evict_unwanted_away(&mut self, name: &str, reason: &Text) {
        let workload = self.workloads.get(name);
        for away in self.away.get_mut(name).into_iter().flatten() {
            if !workload.is_some_and(|workload| workload.wants(away.index)) {
                away.placement.evict(reason);
            }
        }
    }

    /// Handles the end of an instance that is away. Returns whether nothing else is left to do about the report. A
    /// completed run gets its slot back for the report, so that it isn't repeated.
    pub(in crate::ledger) fn away_ended(
        &mut self,
        entry: &Entry<'_>,
        reported: ReportedInstance<'_>,
        generation: Generation,
        report: &Report,
    ) -> bool {
        let name = reported.workload;
        let is_end = matches!(report, Report::Ended { .. } | Report::GaveUp { .. } | Report::Completed);
        let Some(away) =
            self.away_mut(name, generation).filter(|away| is_end && away.placement.node == reported.node)
        else {
            return false;
        };
        let is_wanted = away.placement.evicted.is_none();
        let is_free = self.slot(name, reported.index).is_some_and(|slot| slot.placement.is_none());
        let is_same_run = self
            .slot(name, reported.index)
            .and_then(|slot| slot.lost.as_ref())
            .is_some_and(|lost| lost.generation == generation);
        if *report == Report::Completed && is_free && (is_wanted || is_same_run) {
            self.confirm_lost(entry, reported, generation);
            self.give_slot_back(entry, name, generation);
            return false;
        }
        self.take_away(name, generation);
        if !self.confirm_lost(entry, reported, generation) {
            self.add_exited_event(entry, reported, &records::EXIT_CONFIRMED.with(&[&generation]));
        }
        self.finish_drain(reported.node);
        true
    }

    /// Forgets the instances that are away and have ended for certain, or that nobody can be asked about any more.
    pub(in crate::ledger) fn forget_away(&mut self, has_ended: impl Fn(&Placement) -> bool) {
        self.away.retain(|_, all| {
            all.retain(|away| !has_ended(&away.placement));
            !all.is_empty()
        });
    }

    fn away_mut(&mut self, name: &str, generation: Generation) -> Option<&mut Away> {
        self.away.get_mut(name)?.iter_mut().find(|away| away.placement.generation == generation)
    }

    fn take_away(&mut self, name: &str, generation: Generation) -> Option<Away> {
        let all = self.away.get_mut(name)?;
        let away = all.remove(all.iter().position(|away| away.placement.generation == generation)?);
        if all.is_empty() {
            self.away.remove(name);
        }
        Some(away)
    }
}
