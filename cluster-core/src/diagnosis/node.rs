//! Why a node was lost, or its lease.
//!
//! A node that falls silent says nothing more, so its last signs count most. A host without power and one without its
//! cable look the same from outside: the difference shows when it comes back.

use super::{
    Evidence, Recording, Sign, SignKind,
    candidates::{Candidate, Candidates},
    lease_end::{self, LeaseEnd},
    words,
};
use crate::{
    ids::{FailureId, NodeId},
    ledger::{AgentState, Cause, DeathEvidence, Diagnosis, Failure, Method, Moment, NodeState, Subject},
    text::{
        Text,
        catalogue::{causes, evidence, general},
        repeats::{Repeated, fold},
    },
    time::WallTime,
};

/// Nodes whose last signs of life are this close together fell silent for one reason.
const TOGETHER_MS: u64 = 1_500;
/// What ended less than this before a node was last seen may have lasted until then.
const ENDED_MS: u64 = 2_000;
/// How long before a failure its story begins.
const STORY_MS: u64 = 15 * 60 * 1_000;

pub fn diagnose(evidence: Evidence<'_>, id: FailureId, failure: &Failure, node: NodeId) -> Diagnosis {
    let recording = evidence.recordings.get(&node);
    let mut found = Candidates::default();
    let seen = failure.last_seen_at;
    if DeathEvidence::from(failure.evidence.clone()).is_drill() {
        found.add(Cause::Planned, 98, seen, causes::DRILL.text());
        return finish(found, recording, failure.declared_at, None, |cause| {
            words::for_node(cause, &failure.name)
        });
    }
    for sign in signs_before(recording, seen) {
        found.add(sign.cause, weight(sign, seen), sign.at, words::of_node(sign.cause, &sign.text));
    }
    add_silence(&mut found, evidence, id, failure, node, recording);
    let lease_end =
        (failure.method == Method::Lease).then(|| lease_end::explain(evidence, failure, Some(node)));
    finish(found, recording, failure.declared_at, None, |cause| match lease_end {
        Some(LeaseEnd::VotersRestarted { cause: of_voters, first, .. }) if of_voters == cause => {
            words::for_restarted_voter(&evidence.ledger.node_name(first))
        }
        _ => words::for_node(cause, &failure.name),
    })
}

/// The only voter didn't renew its own lease. That is too little to name a cause: the whole host may have been paused.
pub fn add_late_agent(found: &mut Candidates, since: WallTime) {
    found.add(
        Cause::AgentCrashed,
        45,
        since,
        words::of_node(Cause::AgentCrashed, &evidence::AGENT_SILENT.text()),
    );
}

/// The signs of trouble that may have led to something that failed at `failed_at`.
pub fn signs_before(recording: Option<&Recording>, failed_at: WallTime) -> impl Iterator<Item = &Sign> {
    let signs = recording.map_or(&[][..], |recording| &recording.signs);
    let is_clue = |sign: &&Sign| sign.kind == SignKind::Trouble && sign.cause != Cause::Unknown;
    signs.iter().filter(is_clue).filter(move |sign| sign.precedes(failed_at))
}

/// How sure a sign makes its cause, for a node that was last seen at `seen`.
fn weight(sign: &Sign, seen: WallTime) -> u8 {
    let lasted = sign.until.is_none_or(|until| seen.since_ms(until) < ENDED_MS);
    match sign.cause {
        // It ends connections, but no host.
        Cause::ClockJump => sign.weight_at(seen) / 2,
        // A host that has got over it fails for another reason.
        Cause::CpuStarved | Cause::NetworkLossy | Cause::DiskSlow | Cause::Partitioned if !lasted => {
            sign.weight_at(seen) / 2
        }
        _ => sign.weight_at(seen),
    }
}

/// What the way in which the node fell silent says.
fn add_silence(
    found: &mut Candidates,
    evidence: Evidence<'_>,
    id: FailureId,
    failure: &Failure,
    node: NodeId,
    recording: Option<&Recording>,
) {
    let (ledger, seen) = (evidence.ledger, failure.last_seen_at);
    let listed = ledger.nodes.get(&node);
    if let Some(drained) = listed.filter(|n| n.scheduling.is_drained()) {
        found.add(Cause::Planned, 85, seen, causes::DRAINED.text());
        if drained.agent.process.stopped && failure.method == Method::Lease {
            return;
        }
    }
    if failure.method == Method::Lease && listed.is_none_or(|n| n.state != NodeState::Dead) {
        match listed.map(|n| n.agent.state) {
            Some(AgentState::Gone) => {
                return found.add(Cause::AgentCrashed, 90, seen, causes::LOST_AGENT_AND_LEASE.text());
            }
            // Less sure: a network that drops only some packets can look the same.
            Some(AgentState::Stalled) => {
                return found.add(Cause::AgentCrashed, 75, seen, causes::STALLED_AND_LOST_LEASE.text());
            }
            _ => {}
        }
        return match lease_end::explain(evidence, failure, Some(node)) {
            LeaseEnd::VotersRestarted { cause, confidence, names, .. } => {
                let summary = if cause == Cause::HostLost {
                    &causes::NO_LEASE_UNTIL_HOST
                } else {
                    &causes::NO_LEASE_UNTIL_AGENT
                };
                found.add(cause, confidence, seen, summary.with(&[&names]));
            }
            LeaseEnd::OnlyVoter => add_late_agent(found, seen),
            LeaseEnd::Unreached { .. } => {
                let summary = causes::REACHED_NO_MAJORITY.text();
                found.add(Cause::Partitioned, 70, seen, summary);
            }
        };
    }
    let known = failure.diagnosis.as_ref().map(|known| known.cause);
    match failure.ran_on {
        Some(true) if known == Some(Cause::AgentCrashed) => {
            return found.add(Cause::AgentCrashed, 92, seen, causes::LOST_AGENT_ONLY.text());
        }
        Some(true) => {
            let summary = causes::CUT_OFF_ONLY.text();
            return found.add(Cause::Partitioned, 92, seen, summary);
        }
        Some(false) => return found.add(Cause::HostLost, 85, seen, causes::HOST_RESTARTED.text()),
        None => {}
    }
    // A node whose agent was stopped in order dies only with its host.
    let agent = listed
        .filter(|n| !n.agent.process.stopped)
        .map(|n| n.agent.state)
        .filter(|state| *state != AgentState::Up);
    if let Some(state) = agent.filter(|_| failure.declared_at.since_ms(seen) > 10_000) {
        let away = Text::duration(failure.declared_at.since_ms(seen));
        let summary =
            if state == AgentState::Gone { &causes::AGENT_GONE_FOR } else { &causes::AGENT_STALLED_FOR };
        let summary = summary.with(&[&away]);
        return found.add(Cause::AgentCrashed, 90, seen, summary);
    }
    let others = ledger.failures.iter().filter(|(other, f)| {
        let near = f.last_seen_at.since_ms(seen).max(seen.since_ms(f.last_seen_at)) <= TOGETHER_MS;
        **other != id && near && matches!(f.subject, Subject::Node(_)) && f.method != Method::Lease
    });
    let together: Vec<&str> = others.map(|(_, f)| f.name.as_str()).collect();
    if !together.is_empty() {
        let names = words::list(&together);
        let summary = causes::SILENT_TOGETHER.with(&[&names]);
        return found.add(Cause::Partitioned, 70, seen, summary);
    }
    let signs = recording.map_or(&[][..], |recording| &recording.signs);
    let hint = signs.iter().rev().find(|sign| may_explain_silence(sign) && sign.precedes(seen));
    let (confidence, summary) = match (recording.is_some_and(|recording| recording.reaches(seen)), hint) {
        (true, None) => (75, causes::VANISHED_WHILE_WELL.text()),
        (true, Some(sign)) => (75, causes::VANISHED_AFTER_SIGN.with(&[&sign.text])),
        (false, _) => (60, causes::VANISHED.text()),
    };
    found.add(Cause::HostLost, confidence, seen, summary);
}

/// A workload's own errors, such as a refused login, say nothing about why its host vanished.
fn may_explain_silence(sign: &Sign) -> bool {
    let is_of_workload = is_instance(&sign.subject)
        && matches!(
            sign.cause,
            Cause::BadConfiguration | Cause::DependencyDown | Cause::WorkloadCrashed | Cause::WorkloadHung
        );
    sign.cause != Cause::Unknown && !is_of_workload
}

/// Makes the diagnosis from the candidates and from what the node recorded until `failed_at`. `instance`: what it is
/// about, if it isn't the node.
pub fn finish(
    found: Candidates,
    recording: Option<&Recording>,
    failed_at: WallTime,
    instance: Option<&str>,
    recommended: impl Fn(Cause) -> Text,
) -> Diagnosis {
    let (best, others) = found.rank();
    let begins = WallTime(failed_at.0.saturating_sub(STORY_MS));
    let told = |sign: &&Sign| {
        let of_another = instance.is_some_and(|own| is_instance(&sign.subject) && sign.subject != own);
        !of_another && (sign.at >= begins && sign.at <= failed_at || sign.precedes(failed_at))
    };
    let story = recording.map(|r| story(r.signs.iter().filter(told))).unwrap_or_default();
    let normal = recording.map(|recording| recording.normal.clone()).unwrap_or_default();
    let base = Diagnosis { normal, story, others, ..Diagnosis::unknown() };
    match best {
        None => Diagnosis { recommended: recommended(Cause::Unknown), ..base },
        Some(Candidate { cause, confidence, summary, .. }) => {
            Diagnosis { cause, confidence, summary, recommended: recommended(cause), ..base }
        }
    }
}

/// Whether the subject of a sign is an instance, as `WORKLOAD/INDEX`, and no path.
fn is_instance(subject: &str) -> bool {
    subject
        .rsplit_once('/')
        .is_some_and(|(name, index)| !name.is_empty() && !name.contains('/') && index.parse::<u32>().is_ok())
}

/// What happened, without repetitions.
fn story<'a>(signs: impl Iterator<Item = &'a Sign>) -> Vec<Moment> {
    let text = |Repeated { first, last, count }: Repeated<'_, Sign>| match count {
        1 => Moment { at: first.at, text: first.text.clone() },
        _ => {
            let within = Text::duration(last.at.since_ms(first.at));
            Moment { at: first.at, text: general::REPEATED_WITHIN.with(&[&first.text, &count, &within]) }
        }
    };
    fold(signs, |sign| &sign.text).into_iter().map(text).collect()
}
