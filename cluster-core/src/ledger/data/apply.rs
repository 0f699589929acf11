//! Follows where the newest data of each instance is, and what was left behind when an instance went on without it. In
//! force from feature level 3 on. place.rs decides from it where an instance may start, and
//! orders.rs has what people decide about it.

use super::state::{DataRole, LeftData, NewestData, Snapshot};
use crate::{
    ids::{ClusterId, NodeId},
    ledger::{
        Body, EventType, Feature, Ledger, Placement, Rejection, RejectionReason, Reply, Slot, Storage,
        Workload,
        apply::{Entry, Outcome, reject},
        instances::apply::ReportedInstance,
        workloads::index::Mark,
    },
    limits::{FORMER_IDS_MAX, LEFT_MAX, SENTENCE_BYTES, clip_evidence},
    text::{
        Text,
        catalogue::{events, records, rejections},
    },
    time::{WallTime, date_and_time, from_to},
};

impl LeftData {
    /// As people name it.
    #[must_use]
    pub fn id(&self) -> String {
        format!("left-{}", self.generation)
    }

    /// What is missing, and where it is.
    #[must_use]
    pub fn describe(&self) -> Text {
        let span = match self.from {
            Some(from) => records::WRITES_BETWEEN.with(&[&from_to(from, self.until)]),
            None => records::WRITES_UNTIL.with(&[&date_and_time(self.until)]),
        };
        let place = match &self.snapshot {
            Some(snapshot) => records::WRITES_IN_SNAPSHOT.with(&[&snapshot.id]),
            None => records::WRITES_ON_NODE.with(&[&self.node_name, &self.path]),
        };
        records::WRITES_MISSING.with(&[&span, &place])
    }
}

impl Slot {
    /// The instance of this placement has ended, or gave its last sign at this time.
    pub(in crate::ledger) fn note_last_sign(
        &mut self,
        placement: &Placement,
        (node_name, path): (&str, Option<&str>),
        until: WallTime,
    ) {
        // It was accepted for a move or a stop, and not for what happens later.
        self.loss_accepted = self.loss_accepted.filter(|_| placement.evicted.is_some());
        let Some(path) = path else { return };
        match &mut self.data {
            Some(newest) if newest.generation == placement.generation => {
                newest.until.get_or_insert(until);
            }
            // It has run since before this was followed.
            None if placement.data_role == DataRole::Unknown
                && (placement.started_at.is_some() || placement.restarts > 0) =>
            {
                self.data = Some(NewestData {
                    node: placement.node,
                    node_name: node_name.to_owned(),
                    path: path.to_owned(),
                    generation: placement.generation,
                    until: Some(until),
                    saved: false,
                    before: None,
                    empty_since: None,
                });
            }
            _ => {}
        }
    }
}

impl Workload {
    /// The data directory of the placed instance, unless the roles of a volume say where the newest data is.
    pub(in crate::ledger) fn data_path(&self, placement: &Placement) -> Option<String> {
        let Storage::Snapshots(data) = &self.spec_of(placement).storage else { return None };
        Some(data.path.clone())
    }
}

impl Ledger {
    /// An instance runs: its node has the newest data from now on. If that isn't the data that was the newest until now,
    /// what is missing is recorded.
    pub(in crate::ledger) fn note_data_in_use(&mut self, entry: &Entry<'_>, reported: ReportedInstance<'_>) {
        if !self.has(Feature::NewestData) {
            return;
        }
        let node_name = self.node_name(reported.node);
        let Some(workload) = self.workloads.get_mut(reported.workload) else { return };
        let placement = workload.slots.get(&reported.index).and_then(|slot| slot.placement.as_ref());
        let path = placement.and_then(|placement| workload.data_path(placement));
        if path.is_some() && workload.spec.storage.has_snapshots() {
            // From now on, the slot follows the data.
            workload.directory = None;
        }
        let Some(slot) = workload.slots.get_mut(&reported.index) else { return };
        // Its present version has no data.
        let Some(path) = path else { return (slot.data, slot.loss_accepted) = (None, None) };
        let Some(placement) = &slot.placement else { return };
        let (node, generation) = (placement.node, placement.generation);
        if let Some(same) = slot.data.as_mut().filter(|newest| newest.generation >= generation) {
            (same.until, same.saved) = (None, false);
            return;
        }
        let older = slot.data.clone().map(|older| NewestData { before: None, ..older });
        // It was asked to end before it ran, since the host of its data is back. What it wrote for a moment doesn't count.
        let is_called_back =
            placement.evicted.is_some() && slot.loss_accepted.is_some_and(|accepted| accepted.host_is_away);
        if is_called_back && older.as_ref().is_some_and(|older| !older.saved && older.node != node) {
            return;
        }
        let snapshot = slot.backup.as_ref().and_then(|backup| backup.newest.as_ref());
        let saved_at = snapshot.map(|snapshot| snapshot.taken_at);
        let (before, left) = match older {
            // A person has chosen another snapshot, and the last one keeps what it replaces.
            Some(older) if older.saved && placement.restore.is_some() => (None, None),
            Some(older) if older.saved => (saved_at.map(|_| NewestData { until: saved_at, ..older }), None),
            Some(older) if older.node == node && older.path == path => (Some(older), None),
            other => (None, other),
        };
        let empty_since =
            before.as_ref().filter(|before| !before.saved).and_then(|before| before.empty_since);
        let before = before.map(Box::new);
        slot.data = Some(NewestData {
            node,
            node_name,
            path,
            generation,
            until: None,
            saved: false,
            before,
            empty_since,
        });
        if slot.loss_accepted.take().is_some_and(|accepted| accepted.any_data) {
            // The store may not have it. The node reports what is there.
            slot.backup.iter_mut().for_each(|backup| backup.newest = None);
        }
        if let Some(left) = left {
            self.add_left_data(entry, reported, &left, saved_at);
        }
    }

    /// The node says from which snapshot the instance has started.
    pub(in crate::ledger) fn apply_started_from(
        &mut self,
        entry: &Entry<'_>,
        reported: ReportedInstance<'_>,
        taken_at: WallTime,
    ) {
        let Some(slot) = self.slot_mut(reported.workload, reported.index) else { return };
        let from = Some(taken_at).filter(|at| *at != WallTime(0));
        // What was missing is back.
        slot.left.retain(|left| left.snapshot.as_ref().is_none_or(|saved| Some(saved.taken_at) != from));
        let started_at = slot.placement.as_ref().and_then(|placement| placement.started_at);
        let Some(newest) = &mut slot.data else { return };
        newest.empty_since = if from.is_none() { started_at.or(Some(entry.now)) } else { None };
        if let Some(left) = slot.left.iter_mut().find(|left| left.by == newest.generation) {
            left.from = from;
            return;
        }
        // It has older data than it should have: a disk was replaced, or the newest snapshot is damaged.
        if let Some(before) = newest.before.take()
            && from < Some(before.until.unwrap_or(entry.now))
        {
            self.add_left_data(entry, reported, &before, from);
        }
    }

    /// The node says that the instance has started without data, and that none is missing.
    pub(in crate::ledger) fn apply_started_empty(
        &mut self,
        entry: &Entry<'_>,
        reported: ReportedInstance<'_>,
    ) {
        let Some(slot) = self.slot_mut(reported.workload, reported.index) else { return };
        let started_at = slot.placement.as_ref().and_then(|placement| placement.started_at);
        if let Some(newest) = &mut slot.data {
            (newest.before, newest.empty_since) = (None, started_at.or(Some(entry.now)));
        }
    }

    fn add_left_data(
        &mut self,
        entry: &Entry<'_>,
        reported: ReportedInstance<'_>,
        older: &NewestData,
        from: Option<WallTime>,
    ) {
        let name = reported.workload;
        let NewestData { node, node_name, path, generation, until, .. } = older.clone();
        let until = until.unwrap_or(entry.now);
        let Some(slot) = self.slot_mut(name, reported.index) else { return };
        let Some(by) = slot.data.as_ref().map(|newest| newest.generation) else { return };
        let left = LeftData {
            generation,
            node,
            node_name,
            path,
            from,
            until,
            by,
            snapshot: None,
            store: String::new(),
            error: None,
        };
        let text = left.describe();
        if slot.left.len() >= LEFT_MAX {
            slot.left.remove(0);
        }
        let fields = [("node", left.node_name.clone()), ("path", left.path.clone())];
        slot.left.push(left);
        let failure = slot.failure;
        if let Some(failure) = failure.and_then(|id| self.failures.get_mut(&id)) {
            failure.evidence.push(text.clone());
            failure.evidence = clip_evidence(&failure.evidence);
        }
        self.event(entry, EventType::DataLeft, name, events::DATA_LEFT.with(&[&name, &text]), &fields);
    }

    /// The node has found this snapshot in the store. That doesn't show that it can write another one.
    pub(in crate::ledger) fn apply_snapshot_found(
        &mut self,
        reported: ReportedInstance<'_>,
        newest: &Snapshot,
    ) {
        let store = self.store_of(reported.workload);
        let Some(backup) = self.reported_snapshots_mut(reported) else { return };
        (backup.newest, backup.store) = (Some(newest.clone()), store);
    }

    /// A node has saved data that no instance uses: the newest, so that the instance can start anywhere, or what was left
    /// behind. With neither a snapshot nor an error, nothing has ever been written.
    pub(in crate::ledger) fn data_saved(&mut self, entry: &Entry<'_>, body: &Body) -> Outcome {
        let Body::DataSaved { workload: name, index, node, generation, snapshot, error } = body else {
            unreachable!("dispatched by its variant")
        };
        let stale = || reject(RejectionReason::Stale, format!("{name} {index} has other data by now"));
        let store = self.store_of(name);
        let is_empty_volume = self.has(Feature::EmptyVolumeBackups)
            && snapshot.is_none()
            && error.is_none()
            && self.workloads.get(name).is_some_and(|workload| workload.spec.storage.has_volume());
        let slot = self.slot_mut(name, *index).ok_or_else(stale)?;
        // The slot doesn't track the data of a volume, so only the attempt is recorded.
        let is_sender =
            |placement: &Placement| placement.node == *node && placement.generation == *generation;
        if is_empty_volume && slot.data.is_none() && slot.placement.as_ref().is_some_and(is_sender) {
            let backup = slot.backup.get_or_insert_default();
            backup.tried_at = Some(entry.now);
            backup.ordered_at = None;
            backup.error = None;
            return Ok(Reply::Done);
        }
        let error = error.as_ref().map(|error| error.clipped(SENTENCE_BYTES));
        if let Some(left) = slot.left.iter_mut().find(|left| left.generation == *generation) {
            left.error = error;
            let Some(snapshot) = snapshot else { return Ok(Reply::Done) };
            (left.snapshot, left.store) = (Some((**snapshot).clone()), store);
            let summary = events::LEFT_DATA_SAVED.with(&[&name, &snapshot.id]);
            self.event(entry, EventType::DataLeft, name, summary, &[]);
            return Ok(Reply::Done);
        }
        let newest =
            slot.data.as_mut().filter(|newest| newest.node == *node && newest.generation == *generation);
        let newest = newest.ok_or_else(stale)?;
        let backup = slot.backup.get_or_insert_default();
        (backup.tried_at, backup.ordered_at) = (Some(entry.now), None);
        backup.error = error;
        // An instance that still runs may write more.
        let runs = |p: &Placement| p.generation == *generation && p.evicted.is_none();
        newest.saved = backup.error.is_none() && !slot.placement.as_ref().is_some_and(runs);
        if let Some(snapshot) = snapshot {
            (backup.newest, backup.store) = (Some((**snapshot).clone()), store);
        }
        self.finish_drain(*node);
        Ok(Reply::Done)
    }

    /// The store to which a workload's snapshots are written now.
    pub(super) fn store_of(&self, name: &str) -> String {
        let backup = self.workloads.get(name).and_then(|workload| workload.spec.storage.backup());
        backup.map(|backup| backup.to.clone()).unwrap_or_default()
    }

    /// Remembers an id under which snapshots of this cluster's data were written.
    pub(in crate::ledger) fn add_former_id(&mut self, id: ClusterId) {
        if !self.has(Feature::NewestData) || self.former_ids.contains(&id) {
            return;
        }
        if self.former_ids.len() >= FORMER_IDS_MAX {
            self.former_ids.pop_front();
        }
        self.former_ids.push_back(id);
    }

    /// The node can't start anything until its next agent has joined.
    pub(in crate::ledger) fn node_stops(&mut self, entry: &Entry<'_>, id: NodeId) -> Outcome {
        let name = self.listed(id)?.profile.name.clone();
        if let Some(node) = self.nodes.get_mut(&id) {
            node.stops = true;
            node.agent.process.shutdown_index.get_or_insert(entry.at.index);
        }
        self.operator_event(entry, &name, events::HOST_SHUTS_DOWN.with(&[&name]));
        Ok(Reply::Done)
    }

    /// A workload whose newest data only this node has, unless its loss is accepted.
    pub(in crate::ledger) fn unsaved_on(&self, id: NodeId) -> Option<&str> {
        let only_there = |slot: &Slot| {
            let newest = slot.data.as_ref().filter(|newest| !newest.saved && newest.node == id);
            newest.is_some() && slot.loss_accepted.is_none()
        };
        let mut all = self.workloads.marked(Mark::Data);
        all.find(|(_, workload)| workload.slots.values().any(only_there)).map(|(name, _)| name)
    }

    /// Checks that no newest data would go away with this node.
    pub(in crate::ledger) fn check_saved(&self, id: NodeId, node: &str) -> Result<(), Rejection> {
        let Some(name) = self.unsaved_on(id).or_else(|| self.directories_on(id).next()) else {
            return Ok(());
        };
        let message = rejections::DATA_NOT_SAVED.with(&[&name, &node]);
        Err(reject(RejectionReason::NotSaved, message))
    }
}
