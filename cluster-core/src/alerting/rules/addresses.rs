//! The built-in rule about addresses of workloads at which clients may not reach them.

use super::{Draft, Evaluation};
use crate::{
    ledger::{Mark, Severity},
    text::catalogue::alerts,
};
use core::time::Duration;
use std::collections::BTreeMap;

/// A problem that ends sooner causes no alert: another program may be handing the address over.
const ADDRESS_TROUBLE_AFTER: Duration = Duration::from_secs(15);

impl Evaluation<'_> {
    pub(super) fn addresses(&mut self) {
        let ledger = self.view.ledger;
        for (name, workload) in ledger.workloads.marked(Mark::Addressed) {
            for ip in workload.spec.addresses.iter().map(|address| address.ip) {
                let Some((node, problem)) = ledger.address_trouble(workload, ip) else { continue };
                let key = format!("AddressTrouble/{name}/{ip}");
                if self.holds_for(&key, ADDRESS_TROUBLE_AFTER, None) {
                    let labels = [("workload", name.to_owned()), ("address", ip.to_string())];
                    let draft = Draft {
                        name: "AddressTrouble",
                        severity: Severity::Critical,
                        failure: None,
                        labels: BTreeMap::from(labels.map(|(label, value)| (label.to_owned(), value))),
                        summary: problem.describe(ip, name, &ledger.node_name(node)),
                        description: vec![alerts::ADDRESS_ADVICE.with(&[&name])],
                    };
                    self.drafts.push((key, draft));
                }
            }
        }
    }
}
