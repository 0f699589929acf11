//! Opens, updates and closes failure records, and folds the oldest ones into totals when there are too many. `recovery`
//! decides what to try next.

use super::state::{Action, EventType, Failure, FailureState, Method, Step, Subject};
use crate::{
    ids::{FailureId, LeaseEpoch, NodeId},
    ledger::{
        DeathRecord, Feature, InstanceState, LastWords, Ledger, Rejection, RejectionReason, Reply, Restoring,
        Slot,
        apply::{Entry, Outcome, reject},
    },
    limits::{
        EVIDENCE_BYTES, EVIDENCE_LINES, FAILURES_MAX, FOLDED_MAX, SENTENCE_BYTES, STEPS_MAX, clip_evidence,
    },
    text::{
        Text,
        catalogue::{events, rejections},
    },
    time::WallTime,
};

impl Failure {
    /// A failure of which nothing else is known yet.
    #[must_use]
    pub fn new(subject: Subject, name: String, method: Method) -> Self {
        Self {
            subject,
            name,
            state: FailureState::Open,
            epoch: LeaseEpoch(0),
            caused_by: None,
            method,
            evidence: Vec::new(),
            last_seen_at: WallTime(0),
            detected_at: WallTime(0),
            declared_at: WallTime(0),
            revoked_at: None,
            safe_at: None,
            started_at: None,
            recovered_at: None,
            closed_at: None,
            acknowledged_at: None,
            acknowledged_by: None,
            steps: Vec::new(),
            cause: String::new(),
            alerts: Vec::new(),
            observers: Vec::new(),
            exit: None,
            words: LastWords::default(),
            ran_on: None,
            diagnosis: None,
        }
    }

    /// Ends the current step, if it is unfinished.
    pub(in crate::ledger) fn finish_step(&mut self, now: WallTime, outcome: &str, detail: &Text) {
        if let Some(step) = self.steps.last_mut().filter(|step| step.finished_at.is_none()) {
            step.finished_at = Some(now);
            outcome.clone_into(&mut step.outcome);
            step.detail = detail.clipped(SENTENCE_BYTES);
        }
    }

    pub(in crate::ledger) fn begin_step(&mut self, step: Step) {
        if self.steps.len() >= STEPS_MAX {
            self.steps.remove(1);
        }
        self.steps.push(step);
    }
}

impl Ledger {
    pub(in crate::ledger) fn failure_opened(
        &mut self,
        entry: &Entry<'_>,
        subject: &Subject,
        caused_by: Option<FailureId>,
    ) -> Outcome {
        if let Some(cause) = caused_by.filter(|id| !self.failures.contains_key(id)) {
            return Err(reject(
                RejectionReason::NotFound,
                format!("there is no failure {cause} that could have caused another"),
            ));
        }
        if let Some(open) = self.failure_of(subject) {
            return Err(reject(RejectionReason::Duplicate, format!("failure {open} is about the same")));
        }
        let (name, death, caused_by) = match subject {
            Subject::Node(id) => self.node_failure(*id).map(|(name, death)| (name, death, caused_by))?,
            Subject::Workload(name, index) => {
                let (node, death) = self.lost_placement(name, *index)?;
                let cause = caused_by.or_else(|| self.failure_of_death(node, death.epoch));
                (name.clone(), death, cause)
            }
        };
        let revocation = self.revocations.get(&death.epoch);
        let failure = Failure {
            revoked_at: revocation.map(|r| r.revoked_at),
            safe_at: revocation.and_then(|r| r.safe_at),
            epoch: death.epoch,
            caused_by,
            last_seen_at: death.last_seen_at,
            detected_at: death.suspected_at,
            declared_at: death.declared_at,
            evidence: death.evidence.into(),
            observers: death.observers,
            ..Failure::new(subject.clone(), name, death.method)
        };
        self.open(entry, failure);
        if let Subject::Workload(name, index) = subject {
            self.mark_failure_safe(entry, name, *index);
            self.begin_placement_step(entry, name, *index);
        }
        self.remove_safe_revocations();
        Ok(Reply::Done)
    }

    fn node_failure(&self, id: NodeId) -> Result<(String, DeathRecord), Rejection> {
        let node = self.listed(id)?;
        let name = &node.profile.name;
        let not_failed = || {
            reject(RejectionReason::NotFailed, format!("node {name} is neither dead nor without its lease"))
        };
        Ok((name.clone(), node.death.clone().ok_or_else(not_failed)?))
    }

    fn lost_placement(&self, name: &str, index: u32) -> Result<(NodeId, DeathRecord), Rejection> {
        let lost = self.slot(name, index).and_then(|slot| slot.lost.as_ref());
        let not_failed =
            || reject(RejectionReason::NotFailed, format!("{name} {index} didn't lose its place"));
        lost.map(|lost| (lost.node, lost.death.clone())).ok_or_else(not_failed)
    }

    /// The open failure of the node, if it is about this epoch.
    fn failure_of_death(&self, node: NodeId, epoch: LeaseEpoch) -> Option<FailureId> {
        let id = self.nodes.get(&node)?.failure?;
        (self.failures.get(&id)?.epoch == epoch).then_some(id)
    }

    /// Records that an instance failed: it ended by itself or with the lease of its node. Adds the evidence to the open
    /// failure of the slot, or opens one that began at `since`.
    pub(in crate::ledger) fn record_instance_failure(
        &mut self,
        entry: &Entry<'_>,
        name: &str,
        index: u32,
        method: Method,
        evidence: Text,
        since: WallTime,
    ) -> FailureId {
        let subject = Subject::Workload(name.to_owned(), index);
        if let Some(id) = self.failure_of(&subject) {
            let keeps_latest = self.has(Feature::ClosedFailures);
            if let Some(failure) = self.failures.get_mut(&id) {
                failure.state = FailureState::Open;
                if keeps_latest {
                    failure.started_at = None;
                    trim_evidence(&mut failure.evidence, &evidence);
                }
                failure.evidence.push(evidence);
                failure.evidence = clip_evidence(&failure.evidence);
            }
            return id;
        }
        let failure = Failure {
            last_seen_at: since,
            detected_at: since,
            declared_at: entry.now,
            evidence: clip_evidence(&[evidence]),
            ..Failure::new(subject, name.to_owned(), method)
        };
        self.open(entry, failure)
    }

    fn open(&mut self, entry: &Entry<'_>, failure: Failure) -> FailureId {
        let id = FailureId(entry.id);
        match &failure.subject {
            Subject::Node(node) => {
                self.nodes.get_mut(node).into_iter().for_each(|n| n.failure = Some(id));
            }
            Subject::Workload(name, index) => {
                self.slot_mut(name, *index).into_iter().for_each(|slot| slot.failure = Some(id));
            }
        }
        self.add_failure(entry, failure)
    }

    pub(super) fn add_failure(&mut self, entry: &Entry<'_>, failure: Failure) -> FailureId {
        let id = FailureId(entry.id);
        let fields = [
            ("failure_id", id.to_string()),
            ("caused_by", failure.caused_by.map_or_else(String::new, |cause| cause.to_string())),
            ("evidence", failure.evidence.join("; ")),
        ];
        let name = failure.name.clone();
        self.failures.insert(id, failure);
        self.event(entry, EventType::FailureOpened, &name, events::FAILURE_OPENED.with(&[&name]), &fields);
        self.fold_failures();
        id
    }

    pub(in crate::ledger) fn slot_mut(&mut self, name: &str, index: u32) -> Option<&mut Slot> {
        self.workloads.get_mut(name)?.slots.get_mut(&index)
    }

    /// Begins a recovery step for the new placement of a slot that has a failure.
    pub(in crate::ledger) fn begin_placement_step(&mut self, entry: &Entry<'_>, name: &str, index: u32) {
        let Some(slot) = self.slot(name, index) else { return };
        let (Some(id), Some(placement)) = (slot.failure, &slot.placement) else { return };
        let from = slot.lost.as_ref().map(|lost| lost.node).or(slot.avoid);
        let to = Some(placement.node);
        let action = match &placement.restore {
            Some(Restoring::Newest | Restoring::Snapshot(_)) => Action::Restore,
            // The first attempt of a job's next run moves nothing.
            _ if from == to || (slot.run.attempts, slot.run.failed_starts) == (1, 0) => Action::Restart,
            _ => Action::Migrate,
        };
        self.begin_step(entry, id, action, from, to);
    }

    pub(in crate::ledger) fn begin_step(
        &mut self,
        entry: &Entry<'_>,
        id: FailureId,
        action: Action,
        from: Option<NodeId>,
        to: Option<NodeId>,
    ) {
        let Some(subject) = self.failures.get(&id).map(|f| f.subject.clone()) else { return };
        let placement = match &subject {
            Subject::Node(_) => None,
            Subject::Workload(name, index) => self.slot(name, *index).and_then(|s| s.placement.as_ref()),
        };
        let generation = placement.map(|p| p.generation);
        let Some(failure) = self.failures.get_mut(&id) else { return };
        failure.finish_step(entry.now, "superseded", &Text::default());
        failure.state = FailureState::Recovering;
        failure.begin_step(Step {
            action,
            instance: None,
            from,
            to,
            generation,
            started_at: entry.now,
            finished_at: None,
            outcome: String::new(),
            detail: Text::default(),
        });
    }

    pub(in crate::ledger) fn end_step(
        &mut self,
        entry: &Entry<'_>,
        id: FailureId,
        outcome: &str,
        detail: &Text,
    ) {
        if let Some(failure) = self.failures.get_mut(&id) {
            failure.finish_step(entry.now, outcome, detail);
        }
    }

    /// Records that an instance runs. At feature level 1 this ends its failure. From level 2 on the failure ends when
    /// the instance has run for a while (`failure_recovered`).
    pub(in crate::ledger) fn record_instance_start(
        &mut self,
        entry: &Entry<'_>,
        name: &str,
        index: u32,
        started_at: WallTime,
    ) {
        let Some(slot) = self.slot_mut(name, index) else { return };
        slot.lost = None;
        let instance = slot.placement.as_ref().map(|p| p.instance);
        if let Some(id) = slot.failure {
            if let Some(failure) = self.failures.get_mut(&id) {
                failure.started_at = Some(started_at);
                if let Some(step) = failure.steps.last_mut().filter(|s| s.finished_at.is_none()) {
                    step.instance = instance;
                }
            }
            if !self.has(Feature::ClosedFailures) {
                self.recover_failure(entry, id, "serving", entry.now);
            }
        }
        self.remove_safe_revocations();
    }

    /// Ends a failure because the leader has seen the instance run for long enough. The recovery time is the start of
    /// the instance.
    pub(in crate::ledger) fn failure_recovered(&mut self, entry: &Entry<'_>, id: FailureId) -> Outcome {
        let Some(started_at) = self.runs_again_since(id) else {
            return Err(reject(
                RejectionReason::Stale,
                format!("what failure {id} is about doesn't run, or the failure ended"),
            ));
        };
        self.recover_failure(entry, id, "serving", started_at);
        self.remove_safe_revocations();
        Ok(Reply::Done)
    }

    /// Ends a failure without a recovery, because its subject was stopped, deleted or removed. Feature level 1 has no
    /// such state and records a recovery.
    pub(in crate::ledger) fn close_failure(&mut self, entry: &Entry<'_>, id: FailureId, why: &str) {
        if !self.has(Feature::ClosedFailures) {
            return self.recover_failure(entry, id, why, entry.now);
        }
        let Some(failure) = self.failures.get_mut(&id) else { return };
        failure.finish_step(entry.now, why, &Text::default());
        failure.state = FailureState::Closed;
        failure.closed_at = Some(entry.now);
        let name = failure.name.clone();
        self.release_subject(id);
        let fields = [("failure_id", id.to_string()), ("outcome", why.to_owned())];
        let summary = events::FAILURE_CLOSED.with(&[&name, &Text::word(why)]);
        self.event(entry, EventType::FailureClosed, &name, summary, &fields);
    }

    /// Clears the reference that the failure's subject has to it.
    fn release_subject(&mut self, id: FailureId) {
        let referred_to = self.failures.get(&id).filter(|failure| failure.method != Method::Deadline);
        let Some(subject) = referred_to.map(|failure| failure.subject.clone()) else { return };
        match &subject {
            Subject::Node(node) => self.nodes.get_mut(node).into_iter().for_each(|n| n.failure = None),
            Subject::Workload(workload, index) => {
                self.slot_mut(workload, *index)
                    .into_iter()
                    .for_each(|slot| (slot.failure, slot.restored) = (None, false));
            }
        }
    }

    /// Ends a failure whose subject has worked again since `at`.
    pub(in crate::ledger) fn recover_failure(
        &mut self,
        entry: &Entry<'_>,
        id: FailureId,
        outcome: &str,
        at: WallTime,
    ) {
        let Some(failure) = self.failures.get_mut(&id) else { return };
        failure.finish_step(at, outcome, &Text::default());
        failure.state = FailureState::Recovered;
        failure.recovered_at = Some(at);
        let down_ms = at.since_ms(failure.last_seen_at);
        let name = failure.name.clone();
        self.release_subject(id);
        let fields = [("failure_id", id.to_string()), ("outcome", outcome.to_owned())];
        let summary = events::FAILURE_RECOVERED.with(&[&name, &Text::word(outcome), &self.span(down_ms)]);
        self.event(entry, EventType::FailureRecovered, &name, summary, &fields);
    }

    pub(in crate::ledger) fn failure_mut(&mut self, id: FailureId) -> Result<&mut Failure, Rejection> {
        let unknown = || reject(RejectionReason::NotFound, rejections::NO_FAILURE.with(&[&id]));
        self.failures.get_mut(&id).ok_or_else(unknown)
    }

    pub(in crate::ledger) fn failure_acknowledged(&mut self, entry: &Entry<'_>, id: FailureId) -> Outcome {
        let failure = self.failure_mut(id)?;
        if failure.acknowledged_at.is_none() {
            failure.acknowledged_at = Some(entry.now);
            failure.acknowledged_by = Some(entry.actor.to_owned());
            let name = failure.name.clone();
            self.operator_event(entry, &name, events::FAILURE_ACKNOWLEDGED.with(&[&id, &name]));
        }
        Ok(Reply::Done)
    }

    pub(in crate::ledger) fn failure_unacknowledged(&mut self, entry: &Entry<'_>, id: FailureId) -> Outcome {
        let failure = self.failure_mut(id)?;
        if failure.acknowledged_at.take().is_some() {
            failure.acknowledged_by = None;
            let name = failure.name.clone();
            self.operator_event(entry, &name, events::FAILURE_UNACKNOWLEDGED.with(&[&id, &name]));
        }
        Ok(Reply::Done)
    }

    pub(in crate::ledger) fn failure_unrecoverable(
        &mut self,
        entry: &Entry<'_>,
        id: FailureId,
        reason: &Text,
    ) -> Outcome {
        let failure = self.failure_mut(id)?;
        if !failure.is_open() {
            return Err(reject(RejectionReason::Stale, format!("failure {id} isn't open any more")));
        }
        let subject = failure.subject.clone();
        self.begin_step(entry, id, Action::Page, None, None);
        self.end_step(entry, id, "paged", reason);
        self.failure_mut(id)?.state = FailureState::Unrecoverable;
        if let Subject::Workload(name, index) = &subject {
            self.slot_mut(name, *index).into_iter().for_each(|slot| slot.last = InstanceState::Failed);
        }
        Ok(Reply::Done)
    }

    /// Folds the oldest ended failures while there are too many. Others are kept: there are few, and recovery still
    /// works on them.
    pub(in crate::ledger) fn fold_failures(&mut self) {
        while self.failures.len() > FAILURES_MAX {
            let Some(id) = self.failures.iter().find(|(_, f)| f.has_ended()).map(|(id, _)| *id) else {
                return;
            };
            let Some(failure) = self.failures.remove(&id) else { return };
            let ended_at = failure.recovered_at.or(failure.closed_at);
            let down_ms = ended_at.map_or(0, |at| at.since_ms(self.failure_began(&failure)));
            let closed = failure.state == FailureState::Closed;
            if !self.folded.contains_key(&failure.subject) && self.folded.len() >= FOLDED_MAX {
                self.drop_folded();
            }
            let total = self.folded.entry(failure.subject).or_default();
            total.failures = total.failures.saturating_add(1);
            total.down_ms = total.down_ms.saturating_add(down_ms);
            if closed {
                total.closed = total.closed.saturating_add(1);
                total.closed_down_ms = total.closed_down_ms.saturating_add(down_ms);
            }
        }
    }

    fn drop_folded(&mut self) {
        let listed = |subject: &Subject| match subject {
            Subject::Node(node) => self.nodes.contains_key(node),
            Subject::Workload(name, _) => self.workloads.contains_key(name),
        };
        let gone = self.folded.keys().find(|subject| !listed(subject)).or_else(|| self.folded.keys().next());
        if let Some(subject) = gone.cloned() {
            self.folded.remove(&subject);
        }
    }
}

/// Makes room for a new line of evidence by removing lines from the second on. The first line tells how the failure
/// began, and the newest what is wrong now.
fn trim_evidence(lines: &mut Vec<Text>, new: &str) {
    let bytes = |lines: &[Text]| lines.iter().map(|line| line.len()).sum::<usize>() + new.len();
    while lines.len() > 1 && (lines.len() >= EVIDENCE_LINES || bytes(lines) > EVIDENCE_BYTES) {
        lines.remove(1);
    }
}
