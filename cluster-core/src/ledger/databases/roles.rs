//! Applies changes of a database's roles. `promoted` is the last check that no confirmed
//! commit is lost, and that two primaries never accept writes at the same time.

use super::{
    archive,
    spec::Lose,
    state::{Confirming, Consent, Fork, Loss, Primary, RoleChange, Roles, Switch},
    upgrade,
};
use crate::{
    database::{Database, volume::origin::FirstData},
    ids::{Generation, InstanceId, NodeId},
    ledger::{
        DataMark, DataSource, EventType, Feature, Ledger, Rejection, RejectionReason, Remount, Reply,
        Workload,
        apply::{Entry, Outcome, reject},
    },
    limits::NUMBER_MAX,
    text::{
        Text, ToText,
        catalogue::{databases, events, records, rejections, volumes},
    },
};

/// A server that has missed more promotions makes a new copy.
const FORKS_MAX: usize = 32;

pub(in crate::ledger) fn stale(what: &str) -> Rejection {
    reject(RejectionReason::Stale, format!("{what} is out of date"))
}

pub(in crate::ledger) fn is_stopped(name: &str) -> Rejection {
    reject(RejectionReason::NotWanted, rejections::DATABASE_STOPPED.with(&[&name]))
}

impl Workload {
    /// Whether it is a database, and this node has a copy of it.
    #[must_use]
    pub fn has_copy_on(&self, node: NodeId) -> bool {
        self.spec.storage.has_servers() && self.slots.values().any(|slot| slot.pinned == Some(node))
    }
}

impl Ledger {
    pub(in crate::ledger) fn role_changed(
        &mut self,
        entry: &Entry<'_>,
        name: &str,
        change: &RoleChange,
    ) -> Outcome {
        self.workload_mut(name)?;
        let Some(database) = Database::named(self, name) else {
            return Err(reject(RejectionReason::Invalid, rejections::NOT_A_DATABASE.with(&[&name])));
        };
        if database.workload.stopped && !change.is_of_leader() && *change != RoleChange::RestoreCancelled {
            return Err(is_stopped(name));
        }
        let mut roles = database.roles.clone();
        let summary = match *change {
            RoleChange::Promoted { after, node, instance } => {
                let summary = promoted(&database, entry, (after, node, instance), &mut roles)?;
                self.generation =
                    self.generation.max(roles.primary.as_ref().map(|new| new.generation).unwrap_or_default());
                summary
            }
            RoleChange::ConfirmerChosen { round, node } => {
                let (primary, _) =
                    database.leading().filter(|_| round == roles.round).ok_or_else(|| stale("the choice"))?;
                // After a restart of the standby, its copy may not be the one that the primary still sees.
                if self.has(Feature::DatabaseCopies) && node.is_some_and(|node| !database.streams(node)) {
                    return Err(stale("the choice"));
                }
                roles.confirming = node.map_or(Confirming::Nobody, Confirming::Next);
                roles.confirming_copy = node.and_then(|node| database.reported_copy(node));
                roles.round += 1;
                if roles.commits_held_since().is_some() {
                    roles.release_commits();
                }
                let on = self.node_name(primary.node);
                node.is_none().then(|| events::NO_CONFIRMING_STANDBY.with(&[&name, &on]))
            }
            RoleChange::SwitchOrdered { to } => {
                self.check_no_maintenance(name)?;
                let to = switch_target(&database, to)?;
                roles.switch = Some(Switch { to, since: entry.now });
                Some(events::SWITCH_ORDERED.with(&[&name, &self.node_name(to)]))
            }
            RoleChange::SwitchBegun { generation } => {
                let is_ordered = roles.switch.is_some();
                let primary =
                    roles.primary.as_mut().filter(|primary| is_ordered && primary.generation == generation);
                primary.ok_or_else(|| stale("the switch"))?.steps_down = true;
                None
            }
            RoleChange::PrimaryStalled { generation } => {
                Some(primary_stalled(&database, entry, generation, &mut roles)?)
            }
            RoleChange::SwitchGivenUp => {
                let to = self.node_name(roles.switch.take().ok_or_else(|| stale("the switch"))?.to);
                Some(events::SWITCH_ABANDONED.with(&[&name, &to]))
            }
            RoleChange::SlotReleased { index } => {
                let slot = self.slot(name, index).filter(|slot| slot.placement.is_none());
                let node = slot.and_then(|slot| slot.pinned).filter(|node| !database.needs(*node));
                let node = node.ok_or_else(|| stale("the release"))?;
                roles.rebuilds.remove(&node);
                self.release_slot(entry, name, index);
                Some(events::COPY_RELEASED.with(&[&name, &self.node_name(node)]))
            }
            RoleChange::RebuildOrdered { node } => {
                check_rebuild(&database, node)?;
                roles.rebuilds.insert(node, entry.id);
                roles.volume.integrity.is_due |= roles.volume.integrity.undecided_blocks > 0;
                Some(events::REBUILD_ORDERED.with(&[&name, &self.node_name(node)]))
            }
            RoleChange::VerificationOrdered => {
                let invalid = || reject(RejectionReason::Invalid, volumes::NO_VOLUME.with(&[&name]));
                let volume = database.volume().ok_or_else(invalid)?;
                if let Some(why) = volume.why_unavailable() {
                    return Err(reject(RejectionReason::NotWanted, why));
                }
                roles.verification = entry.id;
                roles.volume.integrity.is_routine = false;
                Some(volumes::VERIFICATION_ORDERED.with(&[&volume.service_name]))
            }
            RoleChange::VerificationDue { last } => {
                if database.volume().is_none() || last != roles.verification {
                    return Err(stale("the comparison"));
                }
                roles.verification = entry.id;
                roles.volume.integrity.is_routine = true;
                None
            }
            RoleChange::SourceFound { search, source } => {
                return self.source_decided(entry, name, Some(search), source);
            }
            RoleChange::SourceChosen(source) => return self.source_decided(entry, name, None, source),
            RoleChange::RemountBegun { generation } => {
                Some(remount_begun(&database, entry, generation, &mut roles)?)
            }
            RoleChange::CopyAdded => return self.copy_added(entry, name),
            RoleChange::CopyRetired { index } => return self.copy_retired(entry, name, index),
            RoleChange::ArchiveOrdered(order) => Some(archive::ordered(&database, entry, order, &mut roles)?),
            RoleChange::RestoreCancelled => Some(archive::restore_cancelled(&database, &mut roles)?),
            RoleChange::RotationOrdered => Some(rotation_ordered(&database, &mut roles)?),
            RoleChange::UpgradeAdvanced { stage } => return self.upgrade_advanced(entry, name, stage),
            RoleChange::UpgradeFinished => Some(upgrade::finished(&database, &mut roles)?),
            RoleChange::UpgradeUndoOrdered => Some(upgrade::undo_ordered(&database, &mut roles)?),
            RoleChange::LossAccepted { to: None }
                if let Some(volume) = database.volume().filter(|_| self.has(Feature::Lineage)) =>
            {
                // The servers may not have reported their images yet, as directly after a recovery.
                let is_starting =
                    |node| self.is_back(node) && database.held().iter().all(|held| held.server.node != node);
                let may_get_data = roles.volume.search().is_some() || database.nodes().any(is_starting);
                if database.primary().is_some() || !may_get_data {
                    consent_target(&database, None)?;
                }
                roles.consent = volume.best_copy().map(|to| Consent { to });
                roles.volume.accepts_loss = true;
                Some(volumes::LOSS_ACCEPTED.with(&[&volume.service_name]))
            }
            RoleChange::LossAccepted { to } => {
                let to = consent_target(&database, to)?;
                roles.consent = Some(Consent { to });
                Some(events::COMMIT_LOSS_ACCEPTED.with(&[&name, &self.node_name(to)]))
            }
        };
        self.workload_mut(name)?.roles = Some(Box::new(roles));
        match summary {
            Some(summary) if change.is_of_leader() => {
                self.event(entry, EventType::RoleChanged, name, summary, &[])
            }
            Some(summary) => self.operator_event(entry, name, summary),
            None => {}
        }
        Ok(Reply::Done)
    }

    fn release_slot(&mut self, entry: &Entry<'_>, name: &str, index: u32) {
        for away in self.away.get_mut(name).into_iter().flatten().filter(|away| away.index == index) {
            away.placement.evict(&records::COPY_ELSEWHERE.text());
        }
        if let Some(slot) = self.slot_mut(name, index) {
            (slot.pinned, slot.ordered_at) = (None, entry.now);
        }
    }

    pub(in crate::ledger) fn roles_mut(&mut self, name: &str) -> Option<&mut Roles> {
        self.workloads.get_mut(name)?.roles.as_deref_mut()
    }
}

fn promoted(
    database: &Database<'_>,
    entry: &Entry<'_>,
    (after, node, instance): (Generation, NodeId, InstanceId),
    roles: &mut Roles,
) -> Result<Option<Text>, Rejection> {
    let (ledger, name, successors) = (database.ledger, database.name(), database.successors());
    let on = ledger.node_name(node);
    if after != database.generation() || !database.has_no_writer() {
        return Err(reject(RejectionReason::NotSafe, rejections::OTHER_PRIMARY.with(&[&name])));
    }
    let is_it =
        |server: &crate::database::Server<'_>| (server.node, server.placement.instance) == (node, instance);
    let Some((held, loss)) = successors.iter().find(|(held, _)| is_it(&held.server)) else {
        return Err(reject(RejectionReason::DataElsewhere, rejections::MAY_LACK_COMMITS.with(&[&name, &on])));
    };
    let epoch =
        ledger.nodes.get(&node).map(|node| node.epoch).filter(|epoch| ledger.is_current(node, *epoch));
    let epoch =
        epoch.ok_or_else(|| reject(RejectionReason::EpochMismatch, format!("node {on} has no lease")))?;
    let origin = database.volume().and_then(|volume| volume.origin());
    if roles.primary.is_none() && origin == Some(FirstData::Directory(node)) {
        roles.is_unproven = match roles.volume.source() {
            Some(source) => !matches!(source, DataSource::Directory { is_proven: true, .. }),
            None => {
                database.spec.from.is_none()
                    && database.volume().is_some_and(|volume| volume.nodes_with_running_unit().is_empty())
            }
        };
    }
    roles.adopts = origin == Some(FirstData::Directory(node));
    roles.volume.starts_at_source |= roles.adopts
        && ledger.has(Feature::Groups)
        && database.volume().is_some_and(|volume| volume.service_runs_on(node));
    roles.verification = 0;
    // Restored or adopted data descends from none of the copies.
    let descends = roles.ready_restore().is_none() && !roles.adopts;
    let parent = if descends { held.best_generation() } else { DataMark::FOREIGN };
    // Data of another ledger may have a higher generation.
    let marks = database.held().into_iter().map(|held| held.best_generation());
    let newest = marks.fold(ledger.generation, Generation::max).min(Generation(NUMBER_MAX));
    let generation = newest.next().max(Generation::floor(ledger.recoveries));
    // An earlier promotion from the same data may have accepted a loss already.
    let earlier = roles.forks.iter().filter(|fork| fork.generation >= parent).map(|fork| fork.loss).max();
    roles.forks.retain(|fork| fork.generation < parent);
    if parent != DataMark::FOREIGN {
        let loss = earlier.map_or(*loss, |earlier| earlier.max(*loss));
        roles.forks.push(Fork { generation: parent, position: held.position, loss });
    }
    roles.forks.drain(..roles.forks.len().saturating_sub(FORKS_MAX));
    roles.primary = Some(Primary {
        node,
        instance,
        generation,
        epoch,
        since: entry.now,
        leading: None,
        steps_down: false,
        has_ended: false,
        stopped_at: None,
        copy: held.copy,
    });
    roles.confirming = Confirming::Nobody;
    roles.confirming_copy = None;
    roles.round += 1;
    roles.switch = None;
    roles.consent = None;
    roles.volume.accepts_loss = false;
    roles.is_in_doubt = false;
    roles.rebuilds.remove(&node);
    Ok(Some(match loss {
        _ if roles.ready_restore().is_some() => {
            events::PROMOTED_WITH_RESTORE.with(&[&on, &name, &generation])
        }
        Loss::Nothing => events::PROMOTED.with(&[&on, &name, &generation]),
        Loss::Seconds | Loss::Accepted => events::PROMOTED_WITH_LOSS.with(&[&on, &name, &generation]),
    }))
}

fn primary_stalled(
    database: &Database<'_>,
    entry: &Entry<'_>,
    generation: Generation,
    roles: &mut Roles,
) -> Result<Text, Rejection> {
    let primary = roles.primary.as_mut().filter(|primary| primary.generation == generation);
    let (Some(primary), Some(to)) = (primary, database.replacement_of_stalled_primary()) else {
        return Err(stale("the stall"));
    };
    primary.steps_down = true;
    roles.switch = Some(Switch { to, since: entry.now });
    roles.outages.begin(entry.now);
    Ok(events::PRIMARY_STALLED.with(&[
        &database.name(),
        &database.ledger.node_name(primary.node),
        &database.ledger.node_name(to),
    ]))
}

/// It is a switch to the same host, so it has the rules of every other promotion.
fn remount_begun(
    database: &Database<'_>,
    entry: &Entry<'_>,
    generation: Generation,
    roles: &mut Roles,
) -> Result<Text, Rejection> {
    let volume = database.volume().ok_or_else(|| stale("the remount"))?;
    let primary = roles.primary.as_mut().filter(|primary| primary.generation == generation);
    let (primary, size_bytes) =
        primary.zip(volume.size_after_remount()).ok_or_else(|| stale("the remount"))?;
    primary.steps_down = true;
    roles.switch = Some(Switch { to: primary.node, since: entry.now });
    roles.volume.remount = Some(Remount { size_bytes, ordered_at: entry.now });
    Ok(volumes::REMOUNTED.with(&[&volume.service_name]))
}

/// A primary makes a password whenever the ledger has none.
fn rotation_ordered(database: &Database<'_>, roles: &mut Roles) -> Result<Text, Rejection> {
    let name = database.name();
    if database.volume().is_some() {
        return Err(reject(RejectionReason::Invalid, rejections::NOT_A_DATABASE.with(&[&name])));
    }
    let Some((primary, _)) = database.leading() else {
        return Err(reject(RejectionReason::NotWanted, rejections::NO_PRIMARY.with(&[&name])));
    };
    if !database.knows_level_4(primary.node) {
        return Err(reject(RejectionReason::NotWanted, databases::OLD_SERVER.with(&[&name])));
    }
    roles.secret.clear();
    Ok(databases::ROTATION_ORDERED.with(&[&name]))
}

fn switch_target(database: &Database<'_>, to: Option<NodeId>) -> Result<NodeId, Rejection> {
    let name = database.name();
    let refuse =
        |why: Text| reject(RejectionReason::NotWanted, rejections::SEE_WORKLOAD.with(&[&why, &name]));
    let Some((primary, _)) = database.leading().filter(|(primary, _)| !primary.steps_down) else {
        return Err(refuse(rejections::NO_PRIMARY.with(&[&name])));
    };
    let Some(to) = to.or_else(|| database.best_next_primary()).or_else(|| database.best_standby()) else {
        let has_reserve = database.nodes().any(|node| database.is_current(node));
        let why = if has_reserve { databases::ONLY_RESERVES } else { rejections::NO_STANDBY };
        return Err(refuse(why.with(&[&name])));
    };
    let on = database.ledger.node_name(to);
    if to == primary.node {
        return Err(reject(RejectionReason::Unchanged, rejections::PRIMARY_ALREADY.with(&[&on, &name])));
    }
    if database.would_serve_worse(to) {
        return Err(refuse(rejections::STANDBY_UNFIT.with(&[&name, &on])));
    }
    if database.is_current(to) {
        Ok(to)
    } else {
        Err(refuse(rejections::NO_STANDBY_ON_NODE.with(&[&on, &name])))
    }
}

fn check_rebuild(database: &Database<'_>, node: NodeId) -> Result<(), Rejection> {
    let (name, on) = (database.name(), database.ledger.node_name(node));
    let waits_for_it = database.spec.strict && database.spec.lose == Lose::Nothing;
    let why = match database.leading() {
        _ if !database.workload.has_copy_on(node) => rejections::NO_COPY.with(&[&on, &name]),
        None => rejections::NO_PRIMARY_TO_COPY.with(&[&name]),
        Some((primary, _)) if primary.node == node => rejections::REBUILD_OF_PRIMARY.with(&[&on, &name]),
        Some((primary, _))
            if let Some(volume) = database.volume().filter(|volume| volume.is_damaged(primary.node)) =>
        {
            volumes::REBUILD_FROM_DAMAGED
                .with(&[&volume.service_name, &database.ledger.node_name(primary.node)])
        }
        Some(_)
            if waits_for_it
                && database.is_fit(node)
                && !database.nodes().any(|other| other != node && database.is_fit(other)) =>
        {
            rejections::REBUILD_BLOCKS_COMMITS.with(&[&name])
        }
        Some(_) => return Ok(()),
    };
    Err(reject(RejectionReason::NotWanted, why))
}

fn consent_target(database: &Database<'_>, to: Option<NodeId>) -> Result<NodeId, Rejection> {
    let name = database.name();
    if let Some(primary) = database.primary() {
        let on = database.ledger.node_name(primary.node);
        let why = rejections::PRIMARY_EXISTS.with(&[&on, &name]);
        return Err(reject(RejectionReason::NotWanted, why));
    }
    let mut held = database
        .held()
        .into_iter()
        .filter(|held| database.has_usable_data(held))
        .map(|held| held.server.node);
    held.find(|node| to.is_none_or(|to| to == *node)).ok_or_else(|| {
        let place =
            to.map_or_else(|| rejections::ANY_NODE.text(), |to| database.ledger.node_name(to).to_text());
        reject(RejectionReason::NotWanted, rejections::NO_SERVER_READY.with(&[&name, &place]))
    })
}
