//! The alert about a workload that wouldn't survive the loss of its host.
//!
//! Any entry can change the protection of any workload. So the workloads are assessed in rotation, and not after each entry.

use super::{Draft, Evaluation};
use crate::{
    ids::NodeId,
    ledger::{Alert, Severity},
    limits::SENTENCE_BYTES,
    protection::{State, Survey, messages::gaps},
    recovery::{Heard, RecoveryView},
    text::{Text, catalogue::protection},
    time::Instant,
};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

pub const WORKLOAD_AT_RISK: &str = "WorkloadAtRisk";
/// The upgrade of a package, or a pull of an image, is over sooner.
const ALERT_AFTER: Duration = Duration::from_mins(1);
/// How often workloads are assessed, and how many.
const ASSESS_EVERY: Duration = Duration::from_secs(5);
const ASSESSED_MAX: usize = 256;

#[derive(Debug)]
enum Risk {
    Since(Instant),
    /// With the summary of its alert.
    Lasting(Text),
    /// Kept only until the alert is resolved. Without it, the alert of an earlier leader continues.
    Over,
}

#[derive(Debug, Default)]
pub(super) struct Risks {
    assessed_at: Option<Instant>,
    /// How many workloads the present rotation has assessed.
    position: usize,
    has_seen_all: bool,
    by_workload: BTreeMap<String, Risk>,
}

fn key_of(workload: &str) -> String {
    format!("{WORKLOAD_AT_RISK}/{workload}")
}

impl Risks {
    pub fn update(
        &mut self,
        now: Instant,
        view: &RecoveryView<'_>,
        voters: &[BTreeSet<NodeId>],
        firing: &BTreeMap<&str, &Alert>,
    ) {
        let ledger = view.ledger;
        // A new leader has more urgent work.
        let is_due = now.since(*self.assessed_at.get_or_insert(now)) >= ASSESS_EVERY;
        if !is_due {
            return;
        }
        self.assessed_at = Some(now);
        self.by_workload.retain(|name, _| ledger.workloads.contains_key(name));
        let silent = ledger.nodes.keys().filter(|id| view.live.heard.get(id) != Some(&Heard::Alive));
        let survey = Survey::new(ledger, silent.copied().collect()).with_voters(voters.to_vec());
        for (assessed, (name, workload)) in ledger.listed_workloads().skip(self.position).enumerate() {
            if assessed == ASSESSED_MAX || survey.is_exhausted() {
                self.position += assessed;
                return;
            }
            let found = survey.protection(workload);
            let risk = match self.by_workload.remove(name) {
                _ if !found.needs_attention() => {
                    // Another problem, or maintenance, may only hide the cause.
                    let is_over = matches!(found.state, State::Protected | State::None);
                    (is_over && firing.contains_key(key_of(name).as_str())).then_some(Risk::Over)
                }
                None | Some(Risk::Over) => Some(Risk::Since(now)),
                Some(Risk::Since(since)) if now.since(since) < ALERT_AFTER => Some(Risk::Since(since)),
                Some(Risk::Since(_) | Risk::Lasting(_)) => gaps([(name.as_str(), &found)])
                    .first()
                    .map(|gap| Risk::Lasting(gap.describe().clipped(SENTENCE_BYTES / 2))),
            };
            self.by_workload.extend(risk.map(|risk| (name.clone(), risk)));
        }
        self.position = 0;
        self.has_seen_all = true;
    }
}

impl Evaluation<'_> {
    pub(super) fn risks(&mut self, risks: &Risks) {
        let ledger = self.view.ledger;
        for (key, alert) in self.firing.iter().filter(|(_, alert)| alert.name == WORKLOAD_AT_RISK) {
            let holds = match alert.labels.get("workload") {
                Some(name) => {
                    ledger.desired(name) > 0 && !matches!(risks.by_workload.get(name), Some(Risk::Over))
                }
                // The common alert of many workloads.
                None => !risks.has_seen_all || !risks.by_workload.is_empty(),
            };
            self.holding.extend(holds.then(|| (*key).to_owned()));
        }
        for (name, risk) in &risks.by_workload {
            if let Risk::Lasting(summary) = risk
                && ledger.desired(name) > 0
            {
                let draft = Draft {
                    name: WORKLOAD_AT_RISK,
                    severity: Severity::Warning,
                    failure: None,
                    labels: [("workload".to_owned(), name.clone())].into(),
                    summary: summary.clone(),
                    description: vec![protection::ADVICE.with(&[name])],
                };
                self.drafts.push((key_of(name), draft));
            }
        }
    }
}
