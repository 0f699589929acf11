//! The built-in rule about failed rehearsals.

use super::{Draft, Evaluation};
use crate::{
    ledger::{Mark, Severity},
    rehearsal,
    text::catalogue::rehearsals,
};

impl Evaluation<'_> {
    pub(super) fn rehearsals(&mut self) {
        let ledger = self.view.ledger;
        for (name, workload) in ledger.workloads.marked(Mark::Rehearsed) {
            for (node, why) in rehearsal::failures(ledger, workload) {
                let node = ledger.node_name(node);
                let key = format!("RehearsalFailed/{name}/{node}");
                let draft = Draft {
                    name: "RehearsalFailed",
                    severity: Severity::Warning,
                    failure: None,
                    summary: rehearsals::ALERT.with(&[&name, &node, why]),
                    description: vec![rehearsals::ADVICE.with(&[&name, &node])],
                    labels: [("workload".to_owned(), name.to_owned()), ("node".to_owned(), node)].into(),
                };
                self.holding.insert(key.clone());
                self.drafts.push((key, draft));
            }
        }
    }
}
