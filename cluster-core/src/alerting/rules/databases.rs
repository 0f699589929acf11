//! The alerts about databases with standbys.

use super::{Draft, Evaluation};
use crate::{
    database::{
        Database,
        troubles::{Kind, Trouble},
    },
    ledger::{Mark, Severity},
    text::catalogue::alerts,
};
use core::time::Duration;

impl Evaluation<'_> {
    pub(super) fn databases(&mut self) {
        let ledger = self.view.ledger;
        for database in
            ledger.workloads.marked(Mark::Database).filter_map(|(_, workload)| Database::of(ledger, workload))
        {
            let workload = database.name();
            for Trouble { kind, node, text } in database.troubles() {
                // A promotion, a restart and a short absence of a standby are over sooner.
                let (name, severity, seconds) = match kind {
                    Kind::Down => ("DatabaseDown", Severity::Critical, 30),
                    Kind::NoStandby if database.spec.strict => ("NoStandby", Severity::Critical, 10),
                    Kind::NoStandby => ("NoStandby", Severity::Warning, 10),
                    Kind::Behind => ("StandbyBehind", Severity::Warning, 60),
                    Kind::LogKept => ("DatabaseLogKept", Severity::Warning, 60),
                    Kind::Fails => ("DatabaseTrouble", Severity::Warning, 60),
                };
                let node = node.map(|node| ledger.node_name(node));
                let key = format!("{name}/{workload}/{}", node.as_deref().unwrap_or_default());
                // The first copy of a new database takes as long as it takes.
                let is_new = kind == Kind::NoStandby && database.roles.round <= 1;
                if !is_new && self.holds_for(&key, Duration::from_secs(seconds), None) {
                    let labels = [("workload", Some(workload.to_owned())), ("node", node)].into_iter();
                    let labels =
                        labels.filter_map(|(label, value)| Some((label.to_owned(), value?))).collect();
                    let description = vec![alerts::DATABASE_ADVICE.with(&[&workload])];
                    self.drafts.push((
                        key,
                        Draft { name, severity, failure: None, labels, summary: text, description },
                    ));
                }
            }
        }
    }
}
