//! Failure records, with the durations calculated from their times.

use super::{ApiView, timestamp, unless_empty};
use cluster_core::{
    diagnosis::{Evidence, diagnose},
    ids::FailureId,
    ledger::{Action, Cause, Diagnosis, Failure, FailureState, Method, Moment, Step, Subject},
    recovery::slot_needs::{self, Need},
    text::catalogue::{causes, general},
    time::WallTime,
};
use holdfast_language::facts;
use holdfast_proto::v1;
use std::collections::BTreeMap;

/// Within this time of a failure, its verdict is still to come, also from a leader that is new.
const JUDGED_WITHIN_MS: u64 = 5_000;

impl ApiView<'_> {
    #[must_use]
    pub fn failure(&self, id: FailureId, failure: &Failure) -> v1::Failure {
        let (kind, index) = match &failure.subject {
            Subject::Node(_) => ("node", None),
            Subject::Workload(_, index) => ("workload", Some(*index)),
        };
        v1::Failure {
            id: id.0,
            subject: Some(v1::Subject { kind: kind.to_owned(), name: failure.name.clone() }),
            detected_at: Some(timestamp(failure.detected_at)),
            declared_at: Some(timestamp(failure.declared_at)),
            recovered_at: failure.recovered_at.map(timestamp),
            state: state(failure.state).into(),
            acknowledged_at: failure.acknowledged_at.map(timestamp),
            acknowledged_by: failure.acknowledged_by.clone(),
            detection: Some(v1::Detection {
                method: method(failure.method).into(),
                evidence: facts::sentences(&failure.evidence),
                evidence_facts: facts::of_each(&failure.evidence),
            }),
            diagnosis: Some(self.diagnosis(id, failure)),
            steps: failure.steps.iter().map(|s| self.step(s)).collect(),
            last_seen_at: Some(timestamp(failure.last_seen_at)),
            revoked_at: failure.revoked_at.map(timestamp),
            safe_at: failure.safe_at.map(timestamp),
            started_at: failure.started_at.map(timestamp),
            time_to_detect_ms: Some(failure.declared_at.since_ms(failure.last_seen_at)),
            time_to_decide_ms: between(Some(failure.declared_at), failure.revoked_at),
            time_to_fence_ms: between(failure.revoked_at, failure.safe_at),
            time_to_start_ms: between(failure.safe_at, failure.started_at),
            time_to_recover_ms: between(Some(failure.last_seen_at), failure.recovered_at),
            caused_by: failure.caused_by.map(|cause| cause.0),
            alerts: failure.alerts.iter().map(u64::to_string).collect(),
            index,
            closed_at: failure.closed_at.map(timestamp),
            retry_at: self.retry_at(id).map(timestamp),
            last_lines: facts::sentences(&failure.words.lines),
        }
    }

    /// What the leader found. Failures that it never judged have what the ledger alone says.
    #[must_use]
    pub fn cause_of(&self, id: FailureId, failure: &Failure) -> Diagnosis {
        if let Some(known) = failure.diagnosis.as_deref() {
            return known.clone();
        }
        let first = failure.caused_by.and_then(|first| self.ledger.failures.get(&first)).unwrap_or(failure);
        if first.diagnosis.is_none() && self.now.since_ms(first.declared_at) < JUDGED_WITHIN_MS {
            // Without the evidence that the leader is fetching, the likeliest cause is often a wrong one.
            let summary = causes::NOT_JUDGED_YET.text();
            return Diagnosis { summary, ..Diagnosis::unknown() };
        }
        let voters = &self.live.voter_groups;
        diagnose(Evidence { ledger: self.ledger, recordings: &BTreeMap::new(), voters }, id, failure)
    }

    fn diagnosis(&self, id: FailureId, failure: &Failure) -> v1::Diagnosis {
        let found = self.cause_of(id, failure);
        let moment = |moment: &Moment| v1::Moment {
            at: Some(timestamp(moment.at)),
            text: moment.text.to_string(),
            text_fact: facts::of(&moment.text),
        };
        let other = |(cause, confidence): &(Cause, u8)| v1::PossibleCause {
            cause: cause.word().to_owned(),
            confidence: f64::from(*confidence) / 100.0,
        };
        let summary = general::SUBJECT.with(&[&failure.name, &found.summary]);
        v1::Diagnosis {
            cause: found.cause.word().to_owned(),
            confidence: f64::from(found.confidence) / 100.0,
            summary_fact: facts::of(&summary),
            summary: summary.into(),
            evidence: facts::sentences(&failure.evidence),
            recommended: found.recommended.to_string(),
            recommended_fact: facts::of(&found.recommended),
            normal: found.normal.to_string(),
            normal_fact: facts::of(&found.normal),
            story: found.story.iter().map(moment).collect(),
            others: found.others.iter().map(other).collect(),
        }
    }

    /// When an instance that was given up is retried. `None` if no retry is planned.
    pub(super) fn retry_at(&self, id: FailureId) -> Option<WallTime> {
        let failure = self.ledger.failures.get(&id)?;
        let Subject::Workload(name, index) = &failure.subject else { return None };
        let workload = self.ledger.workloads.get(name)?;
        match slot_needs::need(self.ledger, workload, *index) {
            Need::Retry { failure, since, pause } if failure == id => {
                let pause_ms = u64::try_from(pause.as_millis()).unwrap_or(u64::MAX);
                Some(WallTime(since.0.saturating_add(pause_ms)))
            }
            _ => None,
        }
    }

    fn step(&self, step: &Step) -> v1::Step {
        v1::Step {
            action: match step.action {
                Action::Restart => v1::StepAction::Restart,
                Action::Migrate => v1::StepAction::Migrate,
                Action::Page => v1::StepAction::Page,
                Action::Restore => v1::StepAction::Restore,
                Action::Fence => v1::StepAction::Fence,
            }
            .into(),
            instance: step.instance.map(|id| id.to_string()),
            from: step.from.map(|id| self.name(id)),
            to: step.to.map(|id| self.name(id)),
            generation: step.generation.map(|g| g.0),
            started_at: Some(timestamp(step.started_at)),
            finished_at: step.finished_at.map(timestamp),
            outcome: unless_empty(&step.outcome),
            detail: unless_empty(&step.detail),
            detail_fact: facts::of(&step.detail),
        }
    }
}

fn between(from: Option<WallTime>, to: Option<WallTime>) -> Option<u64> {
    Some(to?.since_ms(from?))
}

fn state(state: FailureState) -> v1::FailureState {
    match state {
        FailureState::Open => v1::FailureState::Open,
        FailureState::Recovering => v1::FailureState::Recovering,
        FailureState::Recovered => v1::FailureState::Recovered,
        FailureState::Unrecoverable => v1::FailureState::Unrecoverable,
        FailureState::Closed => v1::FailureState::Closed,
    }
}

fn method(method: Method) -> v1::DetectionMethod {
    match method {
        Method::Heartbeat => v1::DetectionMethod::Heartbeat,
        Method::Connection => v1::DetectionMethod::Connection,
        Method::Lease => v1::DetectionMethod::Lease,
        Method::Exit => v1::DetectionMethod::Exit,
        Method::Operator => v1::DetectionMethod::Operator,
        Method::HealthCheck | Method::Deadline => v1::DetectionMethod::HealthCheck,
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::Viewed as _;
    use cluster_core::{
        ids::NodeId,
        ledger::{Body, Cause, Subject},
        time::WallTime,
    };
    use holdfast_node::testing::TestCluster;

    #[test]
    fn no_cause_is_named_while_the_leader_looks_for_it() {
        let mut cluster = TestCluster::healthy();
        cluster.die(2);
        for subject in [Subject::Node(NodeId(2)), Subject::Workload("counter".into(), 0)] {
            cluster.play(Body::FailureOpened { subject, caused_by: None });
        }
        let causes = |cluster: &TestCluster| -> Vec<Cause> {
            let view = cluster.view();
            cluster.ledger.failures.iter().map(|(id, failure)| view.cause_of(*id, failure).cause).collect()
        };
        assert_eq!(causes(&cluster), [Cause::Unknown; 2], "the node, and what ran on it");
        cluster.now = WallTime(cluster.now.0 + 5_000);
        assert_eq!(causes(&cluster), [Cause::HostLost; 2]);
    }
}
