//! Applies changes of a database's roles. `promoted` is the last check that no confirmed
//! commit is lost, and that two primaries never accept writes at the same time.

use super::state::{Confirming, Consent, Fork, Lose, Loss, Primary, RoleChange, Roles, Switch};
use crate::{
    database::Database,
    ids::{Generation, InstanceId, NodeId},
    ledger::{
        EventType, Feature, Ledger, Rejection, RejectionReason, Reply, Workload,
        apply::{Entry, Outcome, reject},
    },
    limits::NUMBER_MAX,
};

/// A server that has missed more promotions makes a new copy.
const FORKS_MAX: usize = 32;

pub(in crate::ledger) fn stale(what: &str) -> Rejection {
    reject(RejectionReason::Stale, format!("{what} is out of date"))
}

pub(in crate::ledger) fn is_stopped(name: &str) -> Rejection {
    reject(
        RejectionReason::NotWanted,
        format!("{name} is stopped: run `holdfast workload start {name}` first"),
    )
}

impl Workload {
    /// Whether it is a database, and this node has a copy of it.
    #[must_use]
    pub fn has_copy_on(&self, node: NodeId) -> bool {
        self.spec.database.is_some() && self.slots.values().any(|slot| slot.pinned == Some(node))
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
            return Err(reject(RejectionReason::Invalid, format!("{name} is no database with standbys")));
        };
        if database.workload.stopped && !change.is_of_leader() {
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
                let on = self.node_name(primary.node);
                node.is_none()
                    .then(|| format!("no standby confirms the commits of {name}: only {on} may continue"))
            }
            RoleChange::SwitchOrdered { to } => {
                let to = switch_target(&database, to)?;
                roles.switch = Some(Switch { to, since: entry.now });
                Some(format!("the primary of {name} is switched to {}", self.node_name(to)))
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
                Some(format!("the switch of {name} is given up: the standby on {to} hasn't caught up"))
            }
            RoleChange::SlotReleased { index } => {
                let slot = self.slot(name, index).filter(|slot| slot.placement.is_none());
                let node = slot.and_then(|slot| slot.pinned).filter(|node| !database.needs(*node));
                let node = node.ok_or_else(|| stale("the release"))?;
                roles.rebuilds.remove(&node);
                self.release_slot(entry, name, index);
                Some(format!(
                    "the copy of {name} on {} is given up, and its directory stays",
                    self.node_name(node)
                ))
            }
            RoleChange::RebuildOrdered { node } => {
                check_rebuild(&database, node)?;
                roles.rebuilds.insert(node, entry.id);
                Some(format!("the standby of {name} on {} makes a new copy", self.node_name(node)))
            }
            RoleChange::LossAccepted { to } => {
                let to = consent_target(&database, to)?;
                roles.consent = Some(Consent { to });
                Some(format!(
                    "{name} may go on with the data on {}, without later commits",
                    self.node_name(to)
                ))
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
            away.placement.evict("another node has its copy now");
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
) -> Result<Option<String>, Rejection> {
    let (ledger, name, successors) = (database.ledger, database.name(), database.successors());
    let on = ledger.node_name(node);
    if after != database.generation() || !database.has_no_writer() {
        return Err(reject(RejectionReason::NotSafe, format!("another primary of {name} may accept writes")));
    }
    let is_it =
        |server: &crate::database::Server<'_>| (server.node, server.placement.instance) == (node, instance);
    let Some((held, loss)) = successors.iter().find(|(held, _)| is_it(&held.server)) else {
        return Err(reject(
            RejectionReason::DataElsewhere,
            format!("the server of {name} on {on} may lack commits"),
        ));
    };
    let epoch =
        ledger.nodes.get(&node).map(|node| node.epoch).filter(|epoch| ledger.is_current(node, *epoch));
    let epoch =
        epoch.ok_or_else(|| reject(RejectionReason::EpochMismatch, format!("node {on} has no lease")))?;
    // Restored data descends from none of the copies.
    let parent =
        held.data.filter(|_| roles.ready_restore().is_none()).map(|data| data.generation).unwrap_or_default();
    // Data of another ledger may have a higher generation.
    let marks = database.held().into_iter().filter_map(|held| held.data).map(|data| data.generation);
    let newest = marks.fold(ledger.generation, Generation::max).min(Generation(NUMBER_MAX));
    let generation = newest.next().max(Generation::floor(ledger.recoveries));
    // An earlier promotion from the same data may have accepted a loss already.
    let earlier = roles.forks.iter().filter(|fork| fork.generation >= parent).map(|fork| fork.loss).max();
    roles.forks.retain(|fork| fork.generation < parent);
    if parent != Generation(0) {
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
    roles.is_in_doubt = false;
    roles.rebuilds.remove(&node);
    Ok(Some(match loss {
        _ if roles.ready_restore().is_some() => {
            format!("{on} becomes the primary of {name}, generation {generation}, with restored data")
        }
        Loss::Nothing => format!("{on} becomes the primary of {name}, generation {generation}"),
        Loss::Seconds | Loss::Accepted => {
            format!(
                "{on} becomes the primary of {name}, generation {generation}, and may lack the last commits"
            )
        }
    }))
}

fn primary_stalled(
    database: &Database<'_>,
    entry: &Entry<'_>,
    generation: Generation,
    roles: &mut Roles,
) -> Result<String, Rejection> {
    let primary = roles.primary.as_mut().filter(|primary| primary.generation == generation);
    let (Some(primary), Some(to)) = (primary, database.replacement_of_stalled_primary()) else {
        return Err(stale("the stall"));
    };
    primary.steps_down = true;
    roles.switch = Some(Switch { to, since: entry.now });
    roles.outages.begin(entry.now);
    Ok(format!(
        "the primary of {} on {} can't write to its disk, so {} replaces it",
        database.name(),
        database.ledger.node_name(primary.node),
        database.ledger.node_name(to)
    ))
}

fn switch_target(database: &Database<'_>, to: Option<NodeId>) -> Result<NodeId, Rejection> {
    let name = database.name();
    let refuse = |why: String| {
        reject(RejectionReason::NotWanted, format!("{why}; see `holdfast workload show {name}`"))
    };
    let Some((primary, _)) = database.leading().filter(|(primary, _)| !primary.steps_down) else {
        return Err(refuse(format!("{name} has no primary that accepts writes")));
    };
    let Some(to) = to.or_else(|| database.best_next_primary()).or_else(|| database.best_standby()) else {
        return Err(refuse(format!("no standby of {name} follows its primary")));
    };
    let on = database.ledger.node_name(to);
    if to == primary.node {
        return Err(reject(RejectionReason::Unchanged, format!("{on} is the primary of {name} already")));
    }
    if database.would_serve_worse(to) {
        return Err(refuse(format!("the standby of {name} on {on} couldn't serve all clients")));
    }
    if database.is_fit(to) {
        Ok(to)
    } else {
        Err(refuse(format!("{on} has no standby of {name} that follows its primary")))
    }
}

fn check_rebuild(database: &Database<'_>, node: NodeId) -> Result<(), Rejection> {
    let (name, on) = (database.name(), database.ledger.node_name(node));
    let waits_for_it = database.spec.strict && database.spec.lose == Lose::Nothing;
    let why = match database.leading() {
        _ if !database.workload.has_copy_on(node) => format!("{on} has no copy of {name}"),
        None => format!("{name} has no primary to copy from"),
        Some((primary, _)) if primary.node == node => {
            format!("{on} is the primary of {name}: run `holdfast workload switch {name}` first")
        }
        Some(_)
            if waits_for_it
                && database.is_fit(node)
                && !database.nodes().any(|other| other != node && database.is_fit(other)) =>
        {
            format!(
                "commits of {name} would wait until the copy is done, as it is strict and has no other standby"
            )
        }
        Some(_) => return Ok(()),
    };
    Err(reject(RejectionReason::NotWanted, why))
}

fn consent_target(database: &Database<'_>, to: Option<NodeId>) -> Result<NodeId, Rejection> {
    let name = database.name();
    if let Some(primary) = database.primary() {
        let on = database.ledger.node_name(primary.node);
        let why = format!(
            "{on} is the primary of {name}; `holdfast workload switch {name}` changes that without a loss"
        );
        return Err(reject(RejectionReason::NotWanted, why));
    }
    let mut held =
        database.held().into_iter().filter(|held| database.has_data(held)).map(|held| held.server.node);
    held.find(|node| to.is_none_or(|to| to == *node)).ok_or_else(|| {
        let place = to.map_or_else(|| "any node".to_owned(), |to| database.ledger.node_name(to));
        reject(RejectionReason::NotWanted, format!("no server with data of {name} is ready on {place}"))
    })
}
