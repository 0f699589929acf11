//! Applies changes of a database's roles, and what its servers report. `promoted` is the last check that no confirmed
//! commit is lost, and that two primaries never accept writes at the same time.

use super::{
    apply::{Entry, Outcome, reject},
    apply_instance::ReportedInstance,
    command::Reply,
    rejection::{Rejection, RejectionReason},
    report::Report,
    state::{HeldInstance, Ledger},
    state_database::{
        Confirming, Consent, Fork, Lose, Loss, Primary, RoleChange, Roles, ServerReport, ServerState, Switch,
    },
    state_failure::EventType,
    state_workload::Workload,
    workloads::Mark,
};
use crate::{
    database::Database,
    ids::{Generation, InstanceId, LeaseEpoch, NodeId},
    limits::{NAME_BYTES, NUMBER_MAX, SENTENCE_BYTES, clip},
};
use std::collections::BTreeSet;

/// A server that has missed more promotions makes a new copy.
const FORKS_MAX: usize = 32;

fn stale(what: &str) -> Rejection {
    reject(RejectionReason::Stale, format!("{what} is out of date"))
}

impl Workload {
    /// Whether it is a database, and this node has a copy of it.
    #[must_use]
    pub fn has_copy_on(&self, node: NodeId) -> bool {
        self.spec.database.is_some() && self.slots.values().any(|slot| slot.pinned == Some(node))
    }
}

impl Ledger {
    pub(super) fn role_changed(&mut self, entry: &Entry<'_>, name: &str, change: &RoleChange) -> Outcome {
        self.workload_mut(name)?;
        let Some(database) = Database::named(self, name) else {
            return Err(reject(RejectionReason::Invalid, format!("{name} is no database with standbys")));
        };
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
                (roles.confirming, roles.round) =
                    (node.map_or(Confirming::Nobody, Confirming::Next), round + 1);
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

    fn roles_mut(&mut self, name: &str) -> Option<&mut Roles> {
        self.workloads.get_mut(name)?.roles.as_deref_mut()
    }

    /// Gives a new database its roles, and its first slot to the node whose data it takes over.
    pub(super) fn fit_database(&mut self, name: &str) {
        let Some(spec) = self.workloads.get(name).and_then(|workload| workload.spec.database.as_ref()) else {
            return;
        };
        let from = spec.from.as_ref().and_then(|from| self.node_by_name(from)).map(|(id, _)| id);
        let Some(workload) = self.workloads.get_mut(name) else { return };
        let is_new = workload.roles.get_or_insert_default().primary.is_none();
        if let Some(from) = from.filter(|from| is_new && !workload.has_copy_on(*from))
            && let Some(slot) = workload.slots.values_mut().find(|slot| slot.pinned.is_none())
        {
            slot.pinned = Some(from);
        }
    }

    /// Notes what a report proves about the primary: its run is over if it has ended, or if another one is in its slot.
    pub(super) fn note_end_of_primary(&mut self, reported: ReportedInstance<'_>, report: &Report) {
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
            Report::Restarting { .. } | Report::Finished => reported.instance == primary.instance,
            Report::Starting | Report::Running { .. } => {
                ![primary.instance, InstanceId(0)].contains(&reported.instance)
            }
            _ => false,
        };
        if has_ended
            && let Some(primary) = self.roles_mut(reported.workload).and_then(|roles| roles.primary.as_mut())
        {
            primary.has_ended = true;
        }
    }

    pub(super) fn apply_server(
        &mut self,
        entry: &Entry<'_>,
        reported: ReportedInstance<'_>,
        report: &ServerReport,
    ) -> Outcome {
        let (name, node) = (reported.workload, reported.node);
        let nodes: BTreeSet<NodeId> = Database::named(self, name).iter().flat_map(Database::nodes).collect();
        let is_running =
            self.placement_mut(reported).is_some_and(|placement| placement.instance == reported.instance);
        let Some(roles) = self.roles_mut(name).filter(|_| is_running) else {
            return Err(stale("the report"));
        };
        let mut report = ServerReport { trouble: clip(&report.trouble, SENTENCE_BYTES), ..report.clone() };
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
                let secret = clip(&core::mem::take(&mut leading.secret), NAME_BYTES);
                leading.standbys.retain(|standby, _| nodes.contains(standby));
                if roles.secret.is_empty() {
                    roles.secret = secret;
                }
                roles.system = roles.system.or(report.data.map(|data| data.system));
                if primary.leading.replace(leading.clone()).is_none() {
                    events.push((node, "accepts writes on"));
                }
                if let Confirming::Next(standby) = roles.confirming
                    && leading.round == roles.round
                {
                    roles.confirming = Confirming::Standby(standby);
                    events.push((standby, "has each commit confirmed by"));
                }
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
        for (node, what) in events {
            let node = self.node_name(node);
            self.event(
                entry,
                EventType::RoleChanged,
                name,
                format!("{name} {what} {node}"),
                &[("node", node)],
            );
        }
        self.placement_mut(reported)
            .into_iter()
            .for_each(|placement| placement.server = Some(Box::new(report.clone())));
        Ok(Reply::Done)
    }

    /// The primaries that may accept writes under this epoch.
    pub(super) fn primaries_under(&self, epoch: LeaseEpoch) -> Vec<HeldInstance> {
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
    pub(super) fn doubt_roles(&mut self, lost: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        let databases =
            self.workloads.marked(Mark::Database).filter_map(|(_, workload)| Database::of(self, workload));
        let doubted = databases.filter(|database| database.nodes().any(|node| lost.contains(&node)));
        let doubted: Vec<_> = doubted
            .map(|database| (database.name().to_owned(), database.primary().map(|p| p.node)))
            .collect();
        for (name, _) in &doubted {
            self.roles_mut(name).into_iter().for_each(|roles| roles.is_in_doubt = true);
        }
        doubted.into_iter().filter_map(|(_, primary)| primary).collect()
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
    let parent = held.data.map(|data| data.generation).unwrap_or_default();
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
    });
    (roles.confirming, roles.round) = (Confirming::Nobody, roles.round + 1);
    (roles.switch, roles.consent, roles.is_in_doubt) = (None, None, false);
    roles.rebuilds.remove(&node);
    Ok(Some(match loss {
        Loss::Nothing => format!("{on} becomes the primary of {name}, generation {generation}"),
        Loss::Seconds | Loss::Accepted => {
            format!(
                "{on} becomes the primary of {name}, generation {generation}, and may lack the last commits"
            )
        }
    }))
}

fn switch_target(database: &Database<'_>, to: Option<NodeId>) -> Result<NodeId, Rejection> {
    let name = database.name();
    let refuse = |why: String| {
        reject(RejectionReason::NotWanted, format!("{why}; see `holdfast workload show {name}`"))
    };
    let Some((primary, _)) = database.leading().filter(|(primary, _)| !primary.steps_down) else {
        return Err(refuse(format!("{name} has no primary that accepts writes")));
    };
    let Some(to) = to else {
        return database
            .best_standby()
            .ok_or_else(|| refuse(format!("no standby of {name} follows its primary")));
    };
    let on = database.ledger.node_name(to);
    if to == primary.node {
        return Err(reject(RejectionReason::Unchanged, format!("{on} is the primary of {name} already")));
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
