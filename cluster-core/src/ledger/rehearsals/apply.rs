//! Applies the entries about rehearsals, and judges what a host has reported.

use super::state::{
    Rehearsal, RehearsalChange, RehearsalOrder, RehearsalReport, RehearsalRun, RehearsalVerdict, Rehearsals,
};
use crate::{
    ids::NodeId,
    ledger::{
        Ledger, Rejection, RejectionReason, Reply, Workload,
        apply::{Entry, Outcome, reject},
    },
    limits::{LAST_LINES_MAX, SENTENCE_BYTES, clip},
    rehearsal::{self, CONTACT_BYTES, CONTACTS_MAX},
    text::{
        Text,
        catalogue::{general, rehearsals},
    },
    time::WallTime,
};

/// Further contacts are only counted in the reason of a result.
const CONTACTS_NAMED: usize = 3;
/// Of the workloads that have failed in one sandbox.
const FAILURES_KEPT: usize = 8;
const SNAPSHOT_BYTES: usize = 64;

impl Ledger {
    pub(in crate::ledger) fn rehearsal_changed(
        &mut self,
        entry: &Entry<'_>,
        name: &str,
        change: &RehearsalChange,
    ) -> Outcome {
        let workload = self.workload_mut(name)?.clone();
        match change {
            RehearsalChange::Ordered { on, snapshot } => {
                let hosts = self.hosts_for_order(&workload, *on, snapshot.as_deref())?;
                self.order_rehearsal(entry, name, hosts, snapshot.clone());
                self.operator_event(entry, name, rehearsals::ORDERED.with(&[&name]));
            }
            RehearsalChange::Due { hosts } => {
                let standbys = rehearsal::standbys(self, &workload);
                if rehearsal::is_under_way(self, &workload)
                    || !hosts.iter().any(|host| standbys.contains(host))
                {
                    return Err(reject(RejectionReason::NotWanted, rehearsals::NOT_DUE.with(&[&name])));
                }
                let due = standbys.into_iter().filter(|host| hosts.contains(host)).collect();
                self.order_rehearsal(entry, name, due, None);
            }
            RehearsalChange::Reported { order, node, report } => {
                self.end_turn(entry, &workload, *order, *node, report)?;
            }
            RehearsalChange::Skipped { order, node, reason } => {
                self.end_turn(entry, &workload, *order, *node, &RehearsalReport::NotTried(reason.clone()))?;
            }
            RehearsalChange::Forgotten { on } => {
                for member in self.names_in_sandbox(&workload) {
                    self.change_rehearsals(&member, |known| known.forget_failures(*on));
                }
                if !entry.actor.starts_with("node:") {
                    self.operator_event(entry, name, rehearsals::FORGOTTEN.with(&[&name]));
                }
            }
        }
        Ok(Reply::Done)
    }

    fn hosts_for_order(
        &self,
        workload: &Workload,
        on: Option<NodeId>,
        snapshot: Option<&str>,
    ) -> Result<Vec<NodeId>, Rejection> {
        let name = &workload.spec.name;
        let invalid = |why: Text| Err(reject(RejectionReason::Invalid, why));
        let mut hosts = match snapshot {
            None if !rehearsal::members(self, workload)
                .iter()
                .any(|member| member.spec.storage.has_volume()) =>
            {
                return invalid(rehearsals::NO_VOLUME.with(&[name]));
            }
            None => rehearsal::standbys(self, workload),
            Some(id)
                if id.is_empty() || id.len() > SNAPSHOT_BYTES || !workload.spec.storage.has_snapshots() =>
            {
                return invalid(rehearsals::NO_SNAPSHOT.with(&[name]));
            }
            Some(_) => rehearsal::hosts_for_snapshot(self, workload),
        };
        if let Some(on) = on {
            hosts.retain(|host| *host == on);
            if hosts.is_empty() {
                return invalid(rehearsals::NOT_A_STANDBY.with(&[&self.node_name(on), name]));
            }
        }
        if hosts.is_empty() {
            return Err(reject(RejectionReason::NotWanted, rehearsals::NO_STANDBY.with(&[name])));
        }
        if snapshot.is_some() {
            hosts.truncate(1);
        }
        Ok(hosts)
    }

    fn order_rehearsal(
        &mut self,
        entry: &Entry<'_>,
        name: &str,
        hosts: Vec<NodeId>,
        snapshot: Option<String>,
    ) {
        let order = RehearsalOrder { id: entry.id, hosts, turn_began_at: entry.now, snapshot };
        self.change_rehearsals(name, |known| known.order = Some(order));
    }

    fn end_turn(
        &mut self,
        entry: &Entry<'_>,
        workload: &Workload,
        id: u64,
        node: NodeId,
        report: &RehearsalReport,
    ) -> Result<(), Rejection> {
        let name = &workload.spec.name;
        let Some(order) = rehearsal::turn_of(workload, node).filter(|order| order.id == id) else {
            return Err(reject(RejectionReason::NotWanted, rehearsals::NOT_ITS_TURN.with(&[name])));
        };
        let mut result = Rehearsal::of(order, node, entry.now);
        let run = match report {
            RehearsalReport::Ran(run) => Some(within_limits(run)),
            RehearsalReport::NotTried(why) | RehearsalReport::Refused(why) => {
                result.reason = why.clipped(SENTENCE_BYTES);
                None
            }
        };
        if matches!(report, RehearsalReport::Refused(_)) {
            result.verdict = RehearsalVerdict::Refused;
        }
        let mut next = order.clone();
        next.hosts.remove(0);
        next.turn_began_at = entry.now;
        self.change_rehearsals(name, |known| known.order = Some(next).filter(|next| !next.hosts.is_empty()));
        let has_passed = run.as_ref().is_some_and(|run| run.failed.is_empty());
        self.record_rehearsal(name, result, run);
        if has_passed {
            let earlier = workload.rehearsals.iter().flat_map(|known| known.results.values());
            for result in earlier.filter(|result| result.order == id && result.undecided.is_some()) {
                self.record_rehearsal(name, result.clone(), result.undecided.as_deref().cloned());
            }
        }
        Ok(())
    }

    fn record_rehearsal(&mut self, name: &str, mut result: Rehearsal, run: Option<RehearsalRun>) {
        let Some(workload) = self.workloads.get(name) else { return };
        if let Some(run) = &run {
            result.judge(workload, run);
        }
        if result.snapshot.is_some() {
            return self.change_rehearsals(name, |known| known.of_snapshot = Some(result));
        }
        let hosts = rehearsal::hosts_with_copies(self, workload);
        for member in self.names_in_sandbox(workload) {
            self.change_rehearsals(&member, |known| {
                known.results.retain(|host, _| hosts.contains(host));
                known.failures.retain(|host, _| hosts.contains(host));
                known.results.insert(result.node, result.clone());
                if let Some(run) = &run {
                    known.learn(&member, &result, run);
                }
            });
        }
    }

    fn names_in_sandbox(&self, workload: &Workload) -> Vec<String> {
        rehearsal::members(self, workload).iter().map(|member| member.spec.name.clone()).collect()
    }

    fn change_rehearsals(&mut self, name: &str, change: impl FnOnce(&mut Rehearsals)) {
        if let Some(workload) = self.workloads.get_mut(name) {
            let mut known = workload.rehearsals.take().unwrap_or_default();
            change(&mut known);
            workload.rehearsals = Some(known).filter(|known| **known != Rehearsals::default());
        }
    }
}

impl Rehearsals {
    fn forget_failures(&mut self, on: Option<NodeId>) {
        let is_meant = |host: &NodeId| on.is_none_or(|on| on == *host);
        self.failures.retain(|host, _| !is_meant(host));
        self.results.retain(|host, result| !is_meant(host) || result.verdict != RehearsalVerdict::Failed);
    }

    /// What a rehearsal of a failover shows about the workload `name`. An inconclusive one keeps an earlier failure.
    fn learn(&mut self, name: &str, result: &Rehearsal, run: &RehearsalRun) {
        if let Some(ms) = run.healthy.get(name) {
            self.failures.remove(&result.node);
            self.start_ms = Some(*ms);
        }
        if let Some(why) = run.failed.get(name).filter(|_| result.verdict == RehearsalVerdict::Failed) {
            self.failures.insert(result.node, why.clone());
        }
        if result.verdict == RehearsalVerdict::Passed {
            self.needless_contacts.clone_from(&run.contacts);
        }
    }
}

fn within_limits(run: &RehearsalRun) -> RehearsalRun {
    let lines = &run.lines[run.lines.len().saturating_sub(LAST_LINES_MAX)..];
    let failed = run.failed.iter().take(FAILURES_KEPT);
    RehearsalRun {
        failed: failed.map(|(name, why)| (name.clone(), why.clipped(SENTENCE_BYTES))).collect(),
        lines: lines.iter().map(|line| line.clipped(SENTENCE_BYTES)).collect(),
        contacts: run
            .contacts
            .iter()
            .take(CONTACTS_MAX)
            .map(|contact| clip(contact, CONTACT_BYTES))
            .collect(),
        ..run.clone()
    }
}

impl Rehearsal {
    fn of(order: &RehearsalOrder, node: NodeId, ended_at: WallTime) -> Self {
        Self {
            order: order.id,
            node,
            ended_at,
            snapshot: order.snapshot.clone(),
            verdict: RehearsalVerdict::NotTried,
            reason: Text::default(),
            lines: Vec::new(),
            healthy_after_ms: None,
            data_at: None,
            undecided: None,
        }
    }

    /// A failure says nothing about the host if the service has missed something that it may need.
    fn judge(&mut self, workload: &Workload, run: &RehearsalRun) {
        self.data_at = run.data_at;
        if run.failed.is_empty() {
            self.verdict = RehearsalVerdict::Passed;
            self.healthy_after_ms = Some(run.took_ms);
            return;
        }
        let is_alone = run.healthy.is_empty() && run.failed.keys().eq([&workload.spec.name]);
        let describe = |(name, why): (&String, &Text)| {
            if is_alone { why.clone() } else { general::OF_WORKLOAD.with(&[name, why]) }
        };
        let why = general::STATEMENTS.join(&run.failed.iter().map(describe).collect::<Vec<_>>());
        let needless = workload.rehearsals.as_ref().map(|known| &known.needless_contacts);
        let missed: Vec<&String> = run
            .contacts
            .iter()
            .filter(|contact| needless.is_none_or(|needless| !needless.contains(*contact)))
            .collect();
        self.lines.clone_from(&run.lines);
        if missed.is_empty() {
            self.verdict = RehearsalVerdict::Failed;
            self.reason = why.clipped(SENTENCE_BYTES);
            self.undecided = None;
        } else {
            let reason = rehearsals::MAY_NEED.with(&[&Text::first_names(&missed, CONTACTS_NAMED), &why]);
            self.verdict = RehearsalVerdict::Inconclusive;
            self.reason = reason.clipped(SENTENCE_BYTES);
            self.undecided = Some(Box::new(run.clone()));
        }
    }
}
