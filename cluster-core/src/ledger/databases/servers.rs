//! Applies what the servers of a database report, and what the loss of nodes and the life of its workload mean for it.

use super::{
    report::{ServerReport, ServerState},
    roles::stale,
    state::{Confirming, DatabaseRestore, Roles},
};
use crate::{
    database::Database,
    ids::{InstanceId, LeaseEpoch, NodeId},
    ledger::{
        EventType, Feature, HeldInstance, Ledger, RejectionReason, Reply, Report, Workload,
        apply::{Entry, Outcome, reject},
        instances::apply::ReportedInstance,
        workloads::index::Mark,
    },
    limits::{NAME_BYTES, RETIRED_MAX, SENTENCE_BYTES, clip},
    text::catalogue::{databases, events, rejections},
    time::WallTime,
};
use std::collections::BTreeSet;

impl Ledger {
    /// Gives a new database its roles, and its slots to the nodes that have data for it.
    pub(in crate::ledger) fn fit_database(&mut self, entry: &Entry<'_>, name: &str) {
        let Some(spec) = self.workloads.get(name).and_then(|workload| workload.spec.storage.roles()) else {
            return;
        };
        let from = spec.from.and_then(|from| self.node_by_name(from)).map(|(id, _)| id);
        self.begin_search(entry, name);
        self.give_up_restore_without_repository(name);
        let at = self.retired_copies.iter().position(|(of, _)| of == name);
        let copies =
            at.and_then(|at| self.retired_copies.remove(at)).map(|(_, nodes)| nodes).unwrap_or_default();
        let Some(workload) = self.workloads.get_mut(name) else { return };
        let roles = workload.roles.get_or_insert_default();
        roles.former_primary = roles.former_primary.or(copies.first().copied());
        let is_new = roles.primary.is_none() && roles.volume.first_start.is_none();
        // The former primary has most.
        let nodes = copies.first().into_iter().chain(&from).chain(&copies);
        for node in nodes.filter(|_| is_new) {
            if !workload.has_copy_on(*node)
                && let Some(slot) = workload.slots.values_mut().find(|slot| slot.pinned.is_none())
            {
                slot.pinned = Some(*node);
            }
        }
    }

    /// Remembers where the copies of a deleted database are, so that it doesn't begin empty if it is applied again.
    pub(in crate::ledger) fn retire_copies(&mut self, name: &str) {
        let Some(database) = Database::named(self, name) else { return };
        let mut nodes: Vec<NodeId> = database.nodes().collect();
        let primary = match (database.roles.system, database.roles.former_primary) {
            (Some(_), _) => database.roles.primary.as_ref().map(|primary| primary.node),
            // It hasn't served since it was last deleted, so its data is where it was then. A volume has its lineage.
            (None, Some(former))
                if self.has(Feature::RepeatedDeletions) && database.postgresql().is_some() =>
            {
                if !nodes.contains(&former) {
                    nodes.push(former);
                }
                Some(former)
            }
            (None, _) => return,
        };
        nodes.sort_by_key(|node| (Some(*node) != primary, Some(*node) != database.roles.confirming.node()));
        self.retired_copies.retain(|(of, _)| of != name);
        if self.retired_copies.len() >= RETIRED_MAX {
            self.retired_copies.pop_front();
        }
        self.retired_copies.push_back((name.to_owned(), nodes));
    }

    /// The database has had no primary since then, unless that is planned.
    pub(in crate::ledger) fn note_outage(&mut self, name: &str, since: WallTime) {
        let is_wanted = self.workloads.get(name).is_some_and(|workload| workload.desired() > 0);
        let has_served = |roles: &&mut Roles| {
            roles.primary.as_ref().is_some_and(|primary| primary.leading.is_some() && !primary.steps_down)
        };
        self.roles_mut(name)
            .filter(has_served)
            .filter(|_| is_wanted)
            .into_iter()
            .for_each(|roles| roles.outages.begin(since));
    }

    pub(in crate::ledger) fn database_restore_ordered(
        &mut self,
        entry: &Entry<'_>,
        name: &str,
        snapshot: Option<&str>,
    ) -> Outcome {
        self.snapshots_mut(name, 0)?;
        if Database::named(self, name).is_some_and(|database| database.is_being_upgraded()) {
            return Err(reject(RejectionReason::NotWanted, databases::UPGRADE_UNDER_WAY.with(&[&name])));
        }
        let node = Database::named(self, name).and_then(|database| database.restoring_server());
        let node =
            node.ok_or_else(|| reject(RejectionReason::NotWanted, rejections::NO_SERVER.with(&[&name])))?;
        let snapshot = snapshot.map(|id| clip(id, SENTENCE_BYTES));
        let summary = match &snapshot {
            Some(id) => events::RESTORE_ORDERED.with(&[&name, &id]),
            None => events::NEWEST_RESTORE_ORDERED.with(&[&name]),
        };
        let restore = DatabaseRestore {
            order: entry.id,
            node,
            snapshot,
            download: None,
            point: None,
            ordered_at: None,
            has_caught_up: false,
        };
        self.roles_mut(name).into_iter().for_each(|roles| roles.restore = Some(restore.clone()));
        self.operator_event(entry, name, summary);
        Ok(Reply::Done)
    }

    /// Notes what a report proves about the primary: its run is over if it has ended, or if another one is in its slot.
    pub(in crate::ledger) fn note_end_of_primary(
        &mut self,
        entry: &Entry<'_>,
        reported: ReportedInstance<'_>,
        report: &Report,
    ) {
        let primary = self
            .workloads
            .get(reported.workload)
            .and_then(|workload| workload.roles.as_ref()?.primary.as_ref());
        let Some(primary) = primary.filter(|primary| primary.node == reported.node && !primary.has_ended)
        else {
            return;
        };
        let has_ended = match report {
            Report::GaveUp { .. } | Report::Ended { .. } | Report::Completed => true,
            Report::Restarting { .. } | Report::Finished | Report::Halted { .. } => {
                reported.instance == primary.instance
            }
            Report::Starting | Report::Running { .. } => {
                ![primary.instance, InstanceId(0)].contains(&reported.instance)
            }
            _ => false,
        };
        if !has_ended {
            return;
        }
        let ended_at = if let Report::Restarting { ended_at, .. } = report { *ended_at } else { None };
        self.note_outage(reported.workload, ended_at.unwrap_or(entry.now).min(entry.now));
        if let Some(primary) = self.roles_mut(reported.workload).and_then(|roles| roles.primary.as_mut()) {
            primary.has_ended = true;
        }
    }

    pub(in crate::ledger) fn apply_server(
        &mut self,
        entry: &Entry<'_>,
        reported: ReportedInstance<'_>,
        report: &ServerReport,
    ) -> Outcome {
        let (name, node) = (reported.workload, reported.node);
        let nodes: BTreeSet<NodeId> = Database::named(self, name).iter().flat_map(Database::nodes).collect();
        let is_running =
            self.placement_mut(reported).is_some_and(|placement| placement.instance == reported.instance);
        let stored = report.as_stored_in(self);
        let Some(roles) = self.roles_mut(name).filter(|_| is_running) else {
            return Err(stale("the report"));
        };
        let secret =
            if let ServerState::Leads { leading, .. } = &report.state { leading.secret.as_str() } else { "" };
        let mut report = stored;
        note_restore(roles, node, &report);
        roles.subnets.record(node, &report.subnets, &nodes);
        roles.rebuilds.retain(|of, order| nodes.contains(of) && (*of != node || *order != report.rebuilt));
        let own = roles
            .primary
            .as_mut()
            .filter(|primary| (primary.node, primary.instance) == (node, reported.instance));
        let mut events = Vec::new();
        match (&mut report.state, own) {
            (ServerState::Leads { generation, leading }, Some(primary))
                if *generation == primary.generation =>
            {
                leading.standbys.retain(|standby, _| nodes.contains(standby));
                if roles.secret.is_empty() {
                    roles.secret = clip(secret, NAME_BYTES);
                }
                // A new or restored database gets its data only after the promotion.
                primary.copy = report.copy.or(primary.copy);
                roles.archive.timeline = roles.archive.timeline.max(leading.archive.timeline);
                roles.archive.complete_before = leading.archive.complete_before;
                if primary.leading.replace(leading.clone()).is_none() {
                    roles.system = report.data.map(|data| data.system).or(roles.system);
                    roles.restore.take_if(|restore| restore.download == Some(Ok(())) && !primary.steps_down);
                    roles.outages.end(entry.now);
                    events.push((node, true));
                }
                if let Confirming::Next(standby) = roles.confirming
                    && leading.round == roles.round
                {
                    roles.confirming = Confirming::Standby(standby);
                    events.push((standby, false));
                }
            }
            (ServerState::Follows { streams: true, .. }, _) => {
                roles.following_copies.extend(report.copy.map(|copy| (node, copy)));
                roles.following_copies.retain(|node, _| nodes.contains(node));
            }
            (ServerState::Leads { leading, .. }, _) => *leading = Default::default(),
            (ServerState::SteppedDown { generation, stopped_at }, Some(primary))
                if *generation == primary.generation =>
            {
                (primary.has_ended, primary.stopped_at) = (true, *stopped_at);
            }
            (ServerState::Holds { after, .. }, Some(primary)) if *after == primary.generation => {
                primary.has_ended = true
            }
            _ => {}
        }
        let known = self
            .placement_mut(reported)
            .and_then(|placement| placement.server.as_ref().map(|known| known.kept.clone()));
        if !report.kept.is_empty() && known.is_some_and(|known| known != report.kept) {
            let node = self.node_name(node);
            let summary = events::REPLACED_DATA_KEPT.with(&[&node, &name, &report.kept]);
            self.event(entry, EventType::RoleChanged, name, summary, &[("node", node)]);
        }
        self.note_report_of_copy(entry, reported, &report);
        for (node, is_primary) in events {
            self.note_data_in_volume(name);
            if is_primary {
                self.finish_first_start(name);
            }
            let node = self.node_name(node);
            let summary = if is_primary {
                events::PRIMARY_READY.with(&[&name, &node])
            } else {
                events::STANDBY_CONFIRMS.with(&[&node, &name])
            };
            self.event(entry, EventType::RoleChanged, name, summary, &[("node", node)]);
        }
        self.note_archive(entry, name, node, &report);
        self.placement_mut(reported)
            .into_iter()
            .for_each(|placement| placement.server = Some(Box::new(report.clone())));
        Ok(Reply::Done)
    }

    /// The primaries that may accept writes under this epoch.
    pub(in crate::ledger) fn primaries_under(&self, epoch: LeaseEpoch) -> Vec<HeldInstance> {
        let held = |(name, workload): (&str, &Workload)| {
            let primary = workload
                .roles
                .as_ref()?
                .primary
                .as_ref()
                .filter(|primary| primary.epoch == epoch && !primary.has_ended)?;
            let (index, _) = workload.slots.iter().find(|(_, slot)| slot.pinned == Some(primary.node))?;
            // Its server may start again meanwhile, as a standby.
            Some(HeldInstance {
                workload: name.to_owned(),
                index: *index,
                generation: primary.generation,
                is_exclusive: false,
            })
        };
        self.workloads.marked(Mark::Database).filter_map(held).collect()
    }

    /// After the loss of a majority of the voters: they may have promoted a server on a lost node. Returns the nodes whose
    /// primaries must end.
    pub(in crate::ledger) fn doubt_roles(&mut self, lost: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        let doubted =
            Database::all(self).filter(|database| database.nodes().any(|node| lost.contains(&node)));
        let doubted: Vec<_> = doubted
            .map(|database| (database.name().to_owned(), database.primary().map(|p| p.node)))
            .collect();
        for (name, _) in &doubted {
            self.roles_mut(name).into_iter().for_each(|roles| roles.is_in_doubt = true);
        }
        doubted.into_iter().filter_map(|(_, primary)| primary).collect()
    }
}

/// The primary serves until the restored data is complete, or lacks only the primary's last commits.
fn note_restore(roles: &mut Roles, node: NodeId, report: &ServerReport) {
    let is_running_there =
        |restore: &&mut DatabaseRestore| restore.node == node && restore.download.is_none();
    let Some(restore) = roles.restore.as_mut().filter(is_running_there) else { return };
    let ended = report.download.as_ref().filter(|(order, _)| *order == restore.order);
    restore.download = ended.map(|(_, outcome)| outcome.clone());
    restore.has_caught_up |=
        report.archiving.as_ref().is_some_and(|archiving| archiving.caught_up == Some(restore.order));
    let is_ready = roles.ready_restore().is_some();
    if roles.finishing_restore().is_some()
        && let Some(primary) = &mut roles.primary
    {
        primary.steps_down |= is_ready || !primary.has_ended;
    }
}
