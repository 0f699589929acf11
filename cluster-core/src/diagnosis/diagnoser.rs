//! The leader's state machine for diagnoses: decides when a failure is diagnosed, and when again.
//!
//! A dead node's last minutes are fetched from the nodes that observed it. The first verdict waits a moment for that.
//! It is replaced if later evidence makes another cause likelier: what the node says when it comes back, or signs that
//! arrive late.
//!
//! All truth is in the ledger. A new leader fetches again what it needs.

use super::{Evidence, Recording, Sign, diagnose};
use crate::{
    ids::{FailureId, NodeId},
    lease::Groups,
    ledger::{Body, Cause, Diagnosis, Failure, Ledger, Method, Subject},
    recovery::RecoveryView,
    time::Instant,
};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

/// How long the first verdict about a node waits for its recording. Mostly a peer has it at once. No other first verdict
/// takes longer.
pub const VERDICT_WITHIN: Duration = Duration::from_secs(2);
/// How long the first verdict about an instance waits for the signs of its node.
const SIGNS_WITHIN: Duration = Duration::from_millis(1_500);
/// How long after the first verdict new evidence is looked at.
const SETTLED_AFTER: Duration = Duration::from_secs(20);
/// A proposal that the ledger doesn't show after this time is repeated.
const PROPOSE_AGAIN: Duration = Duration::from_secs(1);
/// The most verdicts that one leader writes about a failure.
const VERDICTS_MAX: u8 = 5;
/// A verdict on the same cause is replaced if it becomes surer by this much, in percent.
const SURER_BY: u8 = 10;
/// The newest failures that are looked at.
const FAILURES_LOOKED_AT: usize = 256;

#[derive(Debug)]
pub enum Input {
    /// The ledger or the signs of the living nodes changed, or time passed.
    Tick,
    /// What a node recorded before it died, as far as one of its observers has it.
    Recording { node: NodeId, recording: Recording },
}

#[allow(clippy::large_enum_variant, reason = "most effects are proposals, and each is moved once")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    Propose(Body),
    /// Ask these nodes, and the node itself if it can be reached, for what `node` recorded.
    Fetch {
        node: NodeId,
    },
}

#[derive(Debug)]
struct Case {
    since: Instant,
    /// When the last verdict was proposed, and how many were.
    proposed: Option<Instant>,
    verdicts: u8,
    /// Whether the last verdict knew that the node had come back.
    returned: bool,
}

#[derive(Debug, Default)]
pub struct Diagnoser {
    cases: BTreeMap<FailureId, Case>,
    /// Of dead nodes, as observers had them.
    recordings: BTreeMap<NodeId, Recording>,
    voters: Groups,
}

impl Diagnoser {
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    pub fn set_voters(&mut self, voters: &Groups) {
        self.voters.clone_from(voters);
    }

    /// Whether a verdict is due soon, so that ticks must be frequent.
    #[must_use]
    pub fn is_busy(&self) -> bool {
        self.cases.values().any(|case| case.verdicts == 0)
    }

    /// The only entry point. `now` is the leader's own monotonic clock.
    pub fn step(&mut self, now: Instant, view: &RecoveryView<'_>, input: Input, effects: &mut Vec<Effect>) {
        if let Input::Recording { node, recording } = input {
            let known = self.recordings.get(&node).map(|recording| recording.through);
            if known < Some(recording.through) {
                self.recordings.insert(node, recording);
            }
        }
        let ledger = view.ledger;
        let recent = ledger.failures.iter().rev().take(FAILURES_LOOKED_AT);
        let due: Vec<(FailureId, &Failure)> =
            recent.filter(|(id, failure)| self.is_open(now, **id, failure)).map(|(id, f)| (*id, f)).collect();
        let mut recordings = None;
        for (id, failure) in due {
            let case = self.cases.entry(id).or_insert_with(|| {
                if let Subject::Node(node) = failure.subject {
                    effects.push(Effect::Fetch { node });
                }
                Case { since: now, proposed: None, verdicts: 0, returned: false }
            });
            if case.proposed.is_some_and(|at| now.since(at) < PROPOSE_AGAIN) {
                continue;
            }
            let recordings = recordings.get_or_insert_with(|| merged(&self.recordings, &view.live.signs));
            let verdict = diagnose(Evidence { ledger, recordings, voters: &self.voters }, id, failure);
            let waited = now.since(case.since);
            if !is_worth_writing(failure, &verdict, waited, recordings) {
                continue;
            }
            case.proposed = Some(now);
            case.verdicts += 1;
            case.returned = failure.ran_on.is_some();
            let body = Body::FailureDiagnosed { failure: id, diagnosis: Box::new(verdict) };
            effects.push(Effect::Propose(body));
        }
        let kept: BTreeSet<FailureId> =
            ledger.failures.keys().rev().take(FAILURES_LOOKED_AT).copied().collect();
        self.cases.retain(|id, _| kept.contains(id));
        self.recordings.retain(|node, _| is_of_interest(ledger, *node));
    }

    /// Whether a failure may still need a verdict. What was lost with a node has the node's.
    fn is_open(&self, now: Instant, id: FailureId, failure: &Failure) -> bool {
        if failure.caused_by.is_some() {
            return false;
        }
        match self.cases.get(&id) {
            // An earlier leader has judged it, and nothing has changed since.
            None => failure.diagnosis.is_none() || returned_otherwise(failure),
            Some(case) if case.verdicts >= VERDICTS_MAX => false,
            Some(case) => {
                now.since(case.since) < SETTLED_AFTER
                    || failure.diagnosis.is_none()
                    || (!case.returned && returned_otherwise(failure))
            }
        }
    }
}

/// Whether the node came back, and that shows another cause than its diagnosis names.
fn returned_otherwise(failure: &Failure) -> bool {
    let cause = failure.diagnosis.as_ref().map(|diagnosis| diagnosis.cause);
    match failure.ran_on {
        Some(true) => cause == Some(Cause::HostLost),
        Some(false) => cause == Some(Cause::Partitioned),
        None => false,
    }
}

fn is_worth_writing(
    failure: &Failure,
    verdict: &Diagnosis,
    waited: Duration,
    recordings: &BTreeMap<NodeId, Recording>,
) -> bool {
    let Some(known) = &failure.diagnosis else {
        return verdict.is_confident()
            || match failure.subject {
                Subject::Node(node) => {
                    let reaches = |recording: &Recording| recording.reaches(failure.last_seen_at);
                    waited >= VERDICT_WITHIN || recordings.get(&node).is_some_and(reaches)
                }
                Subject::Workload(..) => waited >= SIGNS_WITHIN,
            };
    };
    if known.cause == verdict.cause {
        return verdict.confidence >= known.confidence.saturating_add(SURER_BY);
    }
    // After the end of a lease, the instance has crashed by itself, or the new agents of voters have joined.
    let is_outdated = failure.method == Method::Lease
        && matches!(
            (known.cause, verdict.cause),
            (Cause::Partitioned | Cause::AgentCrashed | Cause::HostLost, Cause::WorkloadCrashed)
                | (Cause::Partitioned, Cause::AgentCrashed | Cause::HostLost)
        );
    verdict.confidence > known.confidence || returned_otherwise(failure) || is_outdated
}

/// The recordings of dead nodes, and the present signs of living ones.
fn merged(
    recordings: &BTreeMap<NodeId, Recording>,
    signs: &BTreeMap<NodeId, Vec<Sign>>,
) -> BTreeMap<NodeId, Recording> {
    let mut merged = recordings.clone();
    for (node, signs) in signs {
        let recording = merged.entry(*node).or_default();
        for sign in signs {
            if !recording.signs.iter().any(|known| known.is_same(sign)) {
                recording.signs.push(sign.clone());
            }
        }
        recording.signs.sort_by_key(|sign| sign.at);
    }
    merged
}

/// Whether a recording may still explain something: the node is away, or was until lately.
fn is_of_interest(ledger: &Ledger, node: NodeId) -> bool {
    let mut recent = ledger.failures.values().rev().take(FAILURES_LOOKED_AT);
    recent.any(|failure| failure.subject == Subject::Node(node))
}
