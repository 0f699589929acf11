//! The protection of one workload: a sequence of checks, of which the first that fails decides.

use super::{
    Protection, Reporting, SUCCESSORS_MAX, State, Survey,
    hosts::{Exclusion, Remedy},
    messages::by_hosts,
};
use crate::{
    database::{Database, PROTECTED_WITH, troubles},
    ids::NodeId,
    lease::is_most,
    ledger::{Concern, InstanceState, Kind, Lose, MoveAfter, Workload},
    text::{
        Template, Text,
        catalogue::{general, protection, volumes},
    },
    voters::{self, REDUNDANT_VOTERS},
};
use std::collections::BTreeSet;

/// The most hosts whose exclusion is explained.
const HOSTS_EXPLAINED: usize = 8;

/// The error is the verdict.
pub(super) type Check<T = ()> = Result<T, Protection>;

pub(super) fn verdict(state: State, reporting: Reporting, reason: Text) -> Protection {
    Protection { state, successors: Vec::new(), reasons: vec![reason], reporting }
}

fn chosen(reason: Template<0>) -> Protection {
    verdict(State::None, Reporting::Own, reason.text())
}

fn known_risk(reason: Text) -> Protection {
    verdict(State::AtRisk, Reporting::Elsewhere, reason)
}

impl Survey<'_> {
    #[must_use]
    pub fn protection(&self, workload: &Workload) -> Protection {
        let outcome = self
            .check_choices(workload)
            .and_then(|()| self.check_partner(workload))
            .and_then(|()| self.check_risks(workload))
            .and_then(|successors| self.check_group(workload, successors));
        match (outcome, self.accepted_limit(workload)) {
            (Err(verdict), _) => verdict,
            (Ok(successors), Some(limit)) => Protection { successors, ..chosen(limit) },
            (Ok(successors), None) => Protection {
                state: State::Protected,
                successors,
                reasons: Vec::new(),
                reporting: Reporting::Needless,
            },
        }
    }

    /// Whether the workload is meant to fail over.
    pub(super) fn check_choices(&self, workload: &Workload) -> Check {
        let needless = |reason: Template<0>| verdict(State::None, Reporting::Needless, reason.text());
        let has_one_copy = self.copies(workload).is_some_and(|copies| copies.workload.spec.replicas < 2);
        let is_kept_by_database = workload.observed_database().is_some();
        Err(match workload.spec.kind {
            _ if workload.desired() == 0 => needless(protection::STOPPED),
            Kind::Once | Kind::Cron => needless(protection::JOB),
            Kind::Daemon => needless(protection::DAEMON),
            _ if self.ledger.maintenance.covers(&workload.spec.name) => {
                let command = self.ledger.maintenance.end_command(&workload.spec.name);
                verdict(State::Suspended, Reporting::Elsewhere, protection::MAINTENANCE.with(&[&command]))
            }
            _ if self.hosts.len() < REDUNDANT_VOTERS && self.ledger.expects_failover => {
                verdict(State::AtRisk, Reporting::Own, protection::HOSTS_MISSING.text())
            }
            _ if self.hosts.len() == 1 => chosen(protection::ONE_HOST),
            _ if self.hosts.len() < REDUNDANT_VOTERS || voters::settings(self.ledger).count == 1 => {
                verdict(State::None, Reporting::Elsewhere, protection::TOO_FEW_VOTERS.text())
            }
            _ if has_one_copy || (self.stays_with_directory(workload) && !is_kept_by_database) => {
                chosen(protection::ONE_COPY)
            }
            _ if self.is_exhausted() => chosen(protection::NOT_ASSESSED),
            Kind::Singleton | Kind::Replicas => return Ok(()),
        })
    }

    /// A workload with `placement.with` is no safer than its partners.
    fn check_partner(&self, workload: &Workload) -> Check {
        for partner in self.with_partners(workload).skip(1) {
            let checked = match self.copies(partner).filter(|_| workload.spec.storage.has_volume()) {
                // It needs only the data of a partner that is stopped or down.
                Some(copies) if partner.desired() == 0 || self.hosts_of(partner).next().is_none() => {
                    self.check_copies(partner, &copies)
                }
                _ => self.check_choices(partner).and_then(|()| self.check_risks(partner).map(drop)),
            };
            if let Err(theirs) = checked {
                let reporting =
                    if theirs.reporting == Reporting::Own { Reporting::Elsewhere } else { theirs.reporting };
                let mut found =
                    verdict(theirs.state, reporting, protection::FOLLOWS.with(&[&partner.spec.name]));
                found.reasons.extend(theirs.reasons.into_iter().take(1));
                return Err(found);
            }
        }
        Ok(())
    }

    /// A follower's successors don't help if its partner goes to another host.
    fn check_next_host_of_partner(&self, workload: &Workload, lost: NodeId) -> Check {
        if let Some(anchor) = self.with_partners(workload).skip(1).last()
            && let Some(next) =
                self.next_host(anchor, lost).or_else(|| self.successor_of_data(workload, anchor))
            && let Some(exclusion) =
                self.exclusion(workload, next).filter(|found| found.remedy() >= Remedy::Repair)
        {
            let (state, reporting) = outlook(exclusion.remedy());
            let why = self.describe(workload, next, exclusion);
            let reason = protection::STRANDED.with(&[&anchor.spec.name, &self.ledger.node_name(next), &why]);
            return Err(verdict(state, reporting, reason));
        }
        Ok(())
    }

    /// Where a follower with a volume would go, although the leader of its group doesn't run.
    pub(super) fn successor_of_data(&self, follower: &Workload, leader: &Workload) -> Option<NodeId> {
        self.confirming(leader).filter(|_| follower.spec.storage.has_volume())
    }

    pub(super) fn check_risks(&self, workload: &Workload) -> Check<Vec<NodeId>> {
        let hosts: BTreeSet<NodeId> = self.hosts_of(workload).collect();
        let has_failed = workload.slots.values().any(|slot| slot.failure.is_some() || slot.lost.is_some());
        if has_failed && workload.placed().all(|placed| placed.state != InstanceState::Running) {
            return Err(known_risk(protection::DOWN.text()));
        }
        let copies = self.copies(workload).map_or(Ok(()), |copies| self.check_copies(workload, &copies));
        let successors = copies.and_then(|()| self.find_successors(workload, &hosts));
        // A workload that was pinned on purpose leaves no data behind.
        let is_pinned = successors.as_ref().is_err_and(|verdict| verdict.state == State::None);
        if !is_pinned || workload.observed_database().is_some() {
            self.check_writes(workload, &hosts)?;
        }
        let successors = successors?;
        hosts.iter().try_for_each(|host| self.check_cluster_without(*host))?;
        Ok(successors)
    }

    fn check_writes(&self, workload: &Workload, hosts: &BTreeSet<NodeId>) -> Check {
        if let Some(home) = workload.observed_database() {
            let reason = protection::ONLY_DATABASE.with(&[&home.host, &home.path]);
            return Err(verdict(State::AtRisk, Reporting::Own, reason));
        }
        let mut found = Vec::new();
        for node in hosts.iter().filter_map(|id| self.ledger.nodes.get(id)) {
            let writes = node
                .observations(&workload.spec.name)
                .iter()
                .filter(|one| one.concern == Concern::UnreplicatedWrites)
                .filter(|one| workload.spec.has_undeclared_data() || !one.text.has(volumes::UNDECLARED_FILE));
            found.extend(writes.map(|one| (node.profile.name.clone(), one.text.clone())));
        }
        if found.is_empty() {
            return Ok(());
        }
        let reasons = by_hosts(found).map(|(_, why)| why).collect();
        Err(Protection { state: State::AtRisk, successors: Vec::new(), reasons, reporting: Reporting::Own })
    }

    fn is_drained_of_standbys(&self, copies: &Database<'_>) -> bool {
        let (drained, others): (Vec<NodeId>, Vec<NodeId>) =
            copies.nodes().filter(|id| !copies.is_reserve(*id)).partition(|id| self.is_drained(*id));
        !drained.is_empty() && others.len() < PROTECTED_WITH
    }

    fn check_copies(&self, workload: &Workload, copies: &Database<'_>) -> Check {
        let current: Vec<NodeId> =
            copies.nodes().filter(|id| copies.is_fit(*id) && self.is_online(*id)).collect();
        let is_complete = match copies.spec.lose {
            Lose::Nothing => self.confirming(workload).is_some_and(|id| current.contains(&id)),
            Lose::Seconds => !current.is_empty(),
        };
        let reason = if !is_complete {
            protection::NO_COMPLETE_COPY
        } else if copies.spec.strict && self.is_drained_of_standbys(copies) {
            protection::STRICT_DRAIN
        } else if copies.spec.strict && current.len() < 2 && copies.count_without_reserves() > 2 {
            protection::STRICT
        } else if copies.awaits_other_confirmer() {
            return Err(known_risk(protection::CONFIRMER_CHANGES.text()));
        } else if let differing @ [_, ..] = copies.standbys_with_other_logins().as_slice() {
            let reason = protection::OTHER_LOGINS.with(&[&Text::names(differing), &copies.spec.path]);
            return Err(verdict(State::AtRisk, Reporting::Own, reason));
        } else {
            return Ok(());
        };
        let is_planned = is_complete && copies.nodes().any(|id| self.is_drained(id));
        Err(match copies.leading() {
            None => verdict(State::AtRisk, Reporting::Needless, reason.text()),
            Some(_) if is_planned => verdict(State::Suspended, Reporting::Own, reason.text()),
            Some(_) => known_risk(reason.text()),
        })
    }

    fn find_successors(&self, workload: &Workload, hosts: &BTreeSet<NodeId>) -> Check<Vec<NodeId>> {
        let mut successors = Vec::new();
        let mut excluded = Vec::new();
        for id in self.candidates(workload).filter(|id| !hosts.contains(id)) {
            match self.counted_exclusion(workload, id) {
                None => successors.push(id),
                Some(exclusion) if exclusion.remedy() == Remedy::Nothing => {}
                Some(exclusion) => excluded.push((id, exclusion)),
            }
            if successors.len() == SUCCESSORS_MAX {
                break;
            }
        }
        let staying = self.hosts_that_stay(workload, hosts);
        if staying.len() > 1 {
            // The other replicas continue to serve.
            successors.extend(staying);
            successors.truncate(SUCCESSORS_MAX);
            return Ok(successors);
        }
        // An instance that has yet to start, or to leave a drained host, will use one of the successors.
        if staying.len() + successors.len() < 2 {
            let drained =
                hosts.iter().filter(|id| self.is_drained(**id) && hosts.len() + successors.len() > 1);
            excluded.extend(drained.map(|id| (*id, Exclusion::by_drain(workload))));
            let failed = hosts.difference(&staying).filter(|id| !self.is_drained(**id));
            excluded.extend(failed.map(|id| (*id, Exclusion::by_failure(workload))));
            let mut found = self.without_successor(workload, excluded);
            if hosts.is_empty() && successors.is_empty() && found.needs_attention() {
                // It can't start at all, which has its own alert.
                found.reporting = Reporting::Elsewhere;
            }
            return Err(found);
        }
        staying.iter().try_for_each(|host| self.check_next_host_of_partner(workload, *host))?;
        match staying.into_iter().find(|host| self.is_crowded_out(workload, *host, &successors)) {
            Some(host) => {
                let reason = protection::NO_ROOM.with(&[&self.ledger.node_name(host)]);
                let (state, reporting) =
                    outlook(excluded.iter().map(|(_, why)| why.remedy()).min().unwrap_or(Remedy::Repair));
                Err(verdict(state, reporting, reason))
            }
            None => Ok(successors),
        }
    }

    fn hosts_that_stay(&self, workload: &Workload, hosts: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        self.working_hosts(workload, hosts).filter(|id| !self.is_drained(*id)).collect()
    }

    /// These hosts of the workload, without those whose replica has failed.
    pub(super) fn working_hosts(
        &self,
        workload: &Workload,
        hosts: &BTreeSet<NodeId>,
    ) -> impl Iterator<Item = NodeId> {
        let working = workload.slots.values().filter_map(|slot| {
            let placed = slot.placement.as_ref()?;
            let has_failed = placed.state == InstanceState::Failed
                || (slot.failure.is_some() && placed.state != InstanceState::Running);
            (hosts.len() == 1 || !has_failed).then_some(placed)
        });
        working.map(|placed| placed.node).filter(|id| hosts.contains(id))
    }

    fn without_successor(
        &self,
        workload: &Workload,
        mut excluded: Vec<(NodeId, Exclusion<'_>)>,
    ) -> Protection {
        excluded.sort_by_key(|(_, exclusion)| exclusion.remedy());
        let Some((_, easiest)) = excluded.first() else { return chosen(protection::PINNED) };
        let (state, mut reporting) = outlook(easiest.remedy());
        if state == State::AtRisk && self.copies(workload).is_some_and(|copies| has_reported_standby(&copies))
        {
            reporting = Reporting::Elsewhere;
        }
        let explained = excluded.into_iter().take(HOSTS_EXPLAINED);
        let explained =
            explained.map(|(id, why)| (self.ledger.node_name(id), self.describe(workload, id, why)));
        let mut found = verdict(state, reporting, protection::NO_SUCCESSOR.text());
        found.reasons.extend(by_hosts(explained).map(|(names, why)| general::DETAIL.with(&[&names, &why])));
        found
    }

    /// Whether a leader could order the failover.
    fn check_cluster_without(&self, lost: NodeId) -> Check {
        let name = || self.ledger.node_name(lost);
        for group in &self.voters {
            let left = group.iter().filter(|id| **id != lost && self.is_online(**id)).count();
            if is_most(left, group.len()) {
                continue;
            }
            let reason = protection::NO_MAJORITY.with(&[&name()]);
            // Drained nodes get no vote.
            let is_planned = group.iter().all(|id| self.is_online(*id)) && self.has_drained_host;
            return Err(verdict(
                if is_planned { State::Suspended } else { State::AtRisk },
                Reporting::Elsewhere,
                reason,
            ));
        }
        if self.are_moves_held {
            return Err(known_risk(protection::CIRCUIT_BREAKER.text()));
        }
        if self
            .ledger
            .nodes
            .get(&lost)
            .is_some_and(|node| node.profile.fence_required && node.fence_failure.is_some())
        {
            return Err(known_risk(protection::FENCE_FAILS.with(&[&name()])));
        }
        Ok(())
    }

    /// What the workload's file accepts of a failover.
    fn accepted_limit(&self, workload: &Workload) -> Option<Template<0>> {
        let is_fenced = |id| self.ledger.nodes.get(&id).is_some_and(|node| node.profile.fence_required);
        match self.copies(workload) {
            Some(copies) if copies.spec.lose == Lose::Seconds => Some(protection::LOSES_SECONDS),
            Some(copies) if copies.spec.strict && copies.count_without_reserves() == 2 => {
                Some(protection::STRICT)
            }
            _ if workload.spec.storage.moves_by_snapshots() => Some(protection::BACKUPS_ALONE),
            _ if self
                .with_partners(workload)
                .any(|one| one.spec.recovery.move_after == MoveAfter::ConfirmedOff)
                && !self.hosts_of(workload).all(is_fenced) =>
            {
                Some(protection::NEEDS_CONFIRMATION)
            }
            _ => None,
        }
    }

    fn is_drained(&self, id: NodeId) -> bool {
        self.ledger.nodes.get(&id).is_some_and(|node| node.scheduling.is_drained())
    }
}

/// What follows if the best remaining host needs this remedy.
const fn outlook(remedy: Remedy) -> (State, Reporting) {
    match remedy {
        Remedy::Time => (State::Suspended, Reporting::Needless),
        Remedy::EndOfDrain => (State::Suspended, Reporting::Own),
        Remedy::Return => (State::AtRisk, Reporting::Elsewhere),
        Remedy::Repair => (State::AtRisk, Reporting::Own),
        Remedy::Nothing => (State::None, Reporting::Own),
    }
}

fn has_reported_standby(copies: &Database<'_>) -> bool {
    use troubles::Kind::{Behind, CatchesUp, Fails};
    copies
        .troubles()
        .iter()
        .any(|trouble| trouble.node.is_some() && matches!(trouble.kind, Behind | CatchesUp | Fails))
}
