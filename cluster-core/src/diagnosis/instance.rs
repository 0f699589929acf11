//! Why an instance of a workload failed by itself. What was lost with a node has the node's cause.

use super::{
    Evidence, Recording, Sign, SignKind,
    candidates::Candidates,
    lease_end::{self, LeaseEnd},
    node, words,
};
use crate::{
    ids::{FailureId, NodeId},
    ledger::{Action, Cause, Clue, Diagnosis, Exit, Failure, Ledger, Method, Slot, Subject, Workload},
    text::{
        Text,
        catalogue::{advice, causes, checks, evidence, general, records},
    },
    time::WallTime,
};

/// The kernel's message about a process that it killed comes within this time.
const KILLED_WITHIN_MS: u64 = 10_000;

/// An instance that was lost with its node: it failed for the same reason.
fn of_cause(evidence: Evidence<'_>, id: FailureId) -> Option<Diagnosis> {
    let failure = evidence.ledger.failures.get(&id)?;
    let known = failure.diagnosis.as_deref().cloned();
    let diagnosis = known.unwrap_or_else(|| super::diagnose(evidence, id, failure));
    let summary = causes::LOST_WITH_NODE.with(&[&failure.name, &diagnosis.summary]);
    Some(Diagnosis { summary, ..diagnosis })
}

pub fn diagnose(evidence: Evidence<'_>, failure: &Failure, name: &str, index: u32) -> Diagnosis {
    if let Some(diagnosis) = failure.caused_by.and_then(|id| of_cause(evidence, id)) {
        return diagnosis;
    }
    let ledger = evidence.ledger;
    let workload = ledger.workloads.get(name);
    let slot = workload.and_then(|workload| workload.slots.get(&index));
    let run = slot.filter(|slot| slot.run.has_failed).map(|slot| &slot.run);
    let is_given_up = failure.steps.iter().any(|step| step.action == Action::Page);
    let is_job = workload.is_some_and(|workload| ledger.counts_attempts(workload));
    if let Some(known) = failure.diagnosis.as_deref().filter(|_| is_job && is_given_up && run.is_none()) {
        // A later run has begun, and the slot no longer shows how this one ended.
        return known.clone();
    }
    let is_late = run.is_some_and(|run| run.is_late);
    let stopped = run.and_then(|run| run.last_end.as_ref()).filter(|end| end.was_stopped);
    if let Some(end) = stopped.filter(|_| !is_late && failure.exit.is_none()) {
        // Nothing was wrong with it.
        let summary = causes::RUN_STOPPED.with(&[&end.how]);
        return Diagnosis { summary, ..Diagnosis::unknown() };
    }
    let node = node_of(failure, slot);
    let recording = node.and_then(|node| evidence.recordings.get(&node));
    let mut found = Candidates::default();
    let case = Case { ledger, failure, name, index, workload, recording };
    // Later ends within the same failure were its own.
    let restarts = failure.steps.iter().filter(|step| step.action == Action::Restart).count();
    let lease_end = (failure.method == Method::Lease && restarts <= 1)
        .then(|| lease_end::explain(evidence, failure, node));
    match &lease_end {
        Some(end) => case.add_lease_end(&mut found, end),
        None if is_late && failure.exit.is_none() => {
            found.add(Cause::WorkloadHung, 80, failure.detected_at, causes::RUN_LATE.text());
        }
        None => case.add_end(&mut found),
    }
    case.add_change(&mut found);
    case.add_signs(&mut found);
    if let Some(clue) = &failure.words.clue {
        case.add_clue(&mut found, clue);
    }
    let on = node.map_or_else(|| "its node".to_owned(), |node| ledger.node_name(node));
    let own = format!("{name}/{index}");
    node::finish(found, recording, failure.declared_at, Some(&own), |cause| {
        if let Some(LeaseEnd::VotersRestarted { cause: of_voters, first, .. }) = lease_end
            && of_voters == cause
        {
            return words::for_restarted_voter(&ledger.node_name(first));
        }
        // The program says so itself, and nothing killed it.
        let at_own_limit = !is_killed(failure.exit)
            && failure.words.clue.as_ref().is_some_and(|clue| clue.cause == Cause::OutOfMemory);
        let first = words::for_instance(cause, name, &on, workload, at_own_limit);
        // It has never been healthy with its settings.
        let is_slow = cause == Cause::BadConfiguration && failure.method == Method::HealthCheck;
        if is_slow { general::SENTENCES.join(&[first, advice::RAISE_START_PERIOD.text()]) } else { first }
    })
}

/// The node on which it failed first.
fn node_of(failure: &Failure, slot: Option<&Slot>) -> Option<NodeId> {
    let slot_node = || {
        let slot = slot?;
        slot.avoid.or(slot.placement.as_ref().map(|placement| placement.node)).or(slot.home)
    };
    failure.steps.iter().find_map(|step| step.from).or_else(slot_node)
}

struct Case<'a> {
    ledger: &'a Ledger,
    failure: &'a Failure,
    name: &'a str,
    index: u32,
    workload: Option<&'a Workload>,
    recording: Option<&'a Recording>,
}

impl Case<'_> {
    fn failed_at(&self) -> WallTime {
        self.failure.detected_at
    }

    fn last_line(&self) -> Option<&Text> {
        self.failure.words.telling_line()
    }

    /// Its guard ended it with the lease.
    fn add_lease_end(&self, found: &mut Candidates, end: &LeaseEnd) {
        let since = self.failed_at();
        match end {
            LeaseEnd::VotersRestarted { cause, confidence, names, .. } => {
                let summary = if *cause == Cause::HostLost {
                    &causes::STOPPED_UNTIL_HOST
                } else {
                    &causes::STOPPED_UNTIL_AGENT
                };
                found.add(*cause, *confidence, since, summary.with(&[names]));
            }
            LeaseEnd::OnlyVoter => node::add_late_agent(found, since),
            LeaseEnd::Unreached { all_ran } => {
                let summary = causes::STOPPED_WITHOUT_MAJORITY.text();
                found.add(Cause::Partitioned, if *all_ran { 88 } else { 70 }, since, summary);
            }
        }
    }

    /// How it ended, or why its health check fails.
    fn add_end(&self, found: &mut Candidates) {
        let (since, failure) = (self.failed_at(), self.failure);
        if failure.method == Method::Deadline {
            // It may only be slow, so any sign of its host is a better explanation.
            let why = failure.evidence.first().cloned().unwrap_or_default();
            return found.add(Cause::WorkloadHung, 60, since, checks::MISSED_DEADLINE.with(&[&why]));
        }
        if failure.method == Method::HealthCheck {
            let why = failure.evidence.first().cloned().unwrap_or_else(|| evidence::CHECK_FAILS.text());
            // A server that answers with an error isn't hung, but it doesn't serve either. Where nothing listens, the
            // check may have the wrong address.
            let has_answered = why.has(checks::HTTP_STATUS);
            let confidence = if has_answered || is_refused(&why) { 60 } else { 85 };
            return found.add(Cause::WorkloadHung, confidence, since, causes::NOT_SERVING.with(&[&why]));
        }
        // Who is killed from outside doesn't say why.
        let is_asked = matches!(failure.exit, Some(Exit::Signal(1 | 2 | 15)));
        let line = self.last_line().filter(|_| !is_asked && !is_killed(failure.exit)).cloned();
        match failure.exit {
            Some(Exit::NeverRan) => {
                let summary = failure.evidence.last().cloned().unwrap_or_else(|| records::NOT_STARTED.text());
                found.add(Cause::BadConfiguration, 85, since, summary);
            }
            Some(Exit::Signal(number)) => {
                let confidence = if number == 9 { 70 } else { 90 };
                let summary = words::killed(number, line.as_ref());
                found.add(Cause::WorkloadCrashed, confidence, since, summary);
            }
            Some(Exit::Code(code)) => {
                let confidence = match line.is_none() {
                    _ if is_killed(failure.exit) => 70,
                    true => 75,
                    false => 82,
                };
                let summary = match &line {
                    Some(line) => causes::EXITED_WITH_OUTPUT.with(&[&code, line]),
                    None => causes::EXITED.with(&[&code]),
                };
                found.add(Cause::WorkloadCrashed, confidence, since, summary);
            }
            None if failure.method == Method::Exit => {
                found.add(Cause::WorkloadCrashed, 60, since, causes::ENDED_UNASKED.text());
            }
            None => {}
        }
    }

    /// It fails since its specification was changed, and has never been healthy since.
    fn add_change(&self, found: &mut Candidates) {
        let Some(workload) = self.workload else { return };
        let Some(update) = workload.update.filter(|update| self.failed_at() >= update.since) else { return };
        let restarts = self.failure.steps.iter().filter(|step| step.action == Action::Restart).count();
        let gave_up = self.failure.steps.iter().any(|step| step.outcome == "gave_up");
        let again = restarts >= 2 || gave_up;
        let confidence = match (workload.good_version != 0, again) {
            // It runs, but has never served.
            (_, false) if self.failure.method == Method::HealthCheck => 78,
            (true, true) => 90,
            // As likely as a crash, and it came first. A service that is missing is likelier.
            (true, false) => 74,
            (false, true) => 80,
            (false, false) => 55,
        };
        let evidence = &self.failure.evidence;
        // After a failed check, its last words are about the stop.
        let check = evidence.first().filter(|_| self.failure.method == Method::HealthCheck);
        let why = check.or_else(|| self.last_line()).or(evidence.last()).cloned();
        let why = why.unwrap_or_else(|| evidence::EXITS.text());
        let summary = causes::FAILS_SINCE_VERSION.with(&[&update.version, &why]);
        found.add(Cause::BadConfiguration, confidence, update.since, summary);
    }

    /// What its node found out: about the instance itself, and about the host.
    fn add_signs(&self, found: &mut Candidates) {
        let (at, own) = (self.failed_at(), format!("{}/{}", self.name, self.index));
        let killed = is_killed(self.failure.exit);
        let unanswered = matches!(self.failure.method, Method::HealthCheck | Method::Deadline);
        let says_nothing = !unanswered && self.failure.words.lines.is_empty();
        let clue = self.failure.words.clue.as_ref().map(|clue| clue.cause);
        let recorded = self.recording.map_or(&[][..], |recording| &recording.signs);
        // What an instance wrote may say why it hangs. Of one that ended, only the last words count: it got over what
        // it wrote before.
        let noted = |sign: &&Sign| {
            unanswered && sign.kind == SignKind::Note && sign.subject == own && sign.precedes(at)
        };
        // Another port of the instance may be open.
        let refused = self.failure.evidence.first().is_some_and(|why| is_refused(why));
        let is_clue =
            |sign: &&Sign| sign.cause != Cause::Unknown && !(refused && sign.cause == Cause::WorkloadHung);
        for sign in recorded.iter().filter(noted).filter(is_clue) {
            found.add(sign.cause, sign.weight, sign.at, sign.text.clone());
        }
        for sign in node::signs_before(self.recording, at) {
            let weight = sign.weight_at(at);
            let explains = match sign.cause {
                _ if sign.subject == own => weight.max(90),
                // The kernel may have killed another process, earlier.
                Cause::OutOfMemory if killed && weight >= 70 && at.since_ms(sign.at) < KILLED_WITHIN_MS => {
                    weight.max(88)
                }
                Cause::CpuStarved | Cause::DiskSlow if unanswered && weight >= 70 => weight.max(86),
                // The instance may not use that disk. It usually says so if a disk is its trouble.
                Cause::DiskFull | Cause::DiskFailing if says_nothing || clue == Some(sign.cause) => {
                    weight.saturating_sub(10)
                }
                Cause::ClockJump => weight.saturating_sub(15),
                // It may be a coincidence.
                _ => weight / 2,
            };
            found.add(sign.cause, explains, sign.at, words::of_node(sign.cause, &sign.text));
        }
    }

    fn add_clue(&self, found: &mut Candidates, clue: &Clue) {
        let since = self.failed_at();
        if clue.cause != Cause::DependencyDown {
            return found.add(clue.cause, clue.confidence, since, causes::FAILED.with(&[&clue.summary]));
        }
        let needed = clue.target.as_deref().and_then(|target| self.ledger.workload_at(target, self.name));
        let failed = needed.and_then(|needed| self.failed_first(needed));
        match (needed, failed) {
            (Some(needed), Some((id, at))) => {
                let summary = causes::DEPENDENCY_FAILED.with(&[&needed, &id]);
                found.add(Cause::DependencyDown, 95, at, summary);
            }
            (Some(needed), None) if self.ledger.workloads.get(needed).is_some_and(|w| w.stopped) => {
                let summary = causes::DEPENDENCY_STOPPED.with(&[&needed]);
                found.add(Cause::DependencyDown, 95, since, summary);
            }
            _ => match clue.target.as_deref().and_then(|target| self.lost_host(target)) {
                Some((id, failure)) => {
                    let summary = causes::DEPENDENCY_LOST.with(&[&failure.name, &id]);
                    found.add(Cause::DependencyDown, 95, failure.last_seen_at, summary);
                }
                None => {
                    let summary = causes::DEPENDENCY_DOWN.with(&[&clue.summary]);
                    found.add(Cause::DependencyDown, clue.confidence, since, summary);
                }
            },
        }
    }

    /// The failure of the node at the address HOST:PORT, if it was away when this instance failed.
    fn lost_host(&self, target: &str) -> Option<(FailureId, &Failure)> {
        let host = |address: &str| address.rsplit_once(':').map_or(address, |(host, _)| host).to_owned();
        let wanted = host(target);
        let is_there = |node: &NodeId| {
            self.ledger
                .nodes
                .get(node)
                .is_some_and(|n| host(&n.profile.address) == wanted || n.profile.name == wanted)
        };
        let mut failures = self.ledger.failures.iter().rev().map(|(id, failure)| (*id, failure));
        failures.find(|(_, failure)| {
            matches!(&failure.subject, Subject::Node(node) if is_there(node)) && self.was_away(failure)
        })
    }

    /// Whether something else had failed before this instance, and was still away.
    fn was_away(&self, other: &Failure) -> bool {
        let at = self.failed_at();
        other.last_seen_at <= at && other.recovered_at.is_none_or(|end| end >= at)
    }

    /// The failure of the other workload that began before this one, and lasted until then.
    fn failed_first(&self, needed: &str) -> Option<(FailureId, WallTime)> {
        let is_first = |failure: &Failure| {
            matches!(&failure.subject, Subject::Workload(name, _) if name == needed) && self.was_away(failure)
        };
        let found = self.ledger.failures.iter().rev().find(|(_, failure)| is_first(failure));
        found.map(|(id, failure)| (*id, failure.last_seen_at))
    }
}

/// Whether it, or the last command of its shell, was killed.
fn is_killed(exit: Option<Exit>) -> bool {
    matches!(exit, Some(Exit::Signal(9) | Exit::Code(137)))
}

/// Whether nothing listened at the address of a failed check.
fn is_refused(why: &str) -> bool {
    why.to_ascii_lowercase().contains("connection refused")
}
