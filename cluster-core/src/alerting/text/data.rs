//! The texts of the alerts about data that an instance goes on without, or waits for.

use super::instance_name;
use crate::{
    alerting::rules::Draft,
    ids::NodeId,
    ledger::{Ledger, LeftData, Severity},
    text::{Text, catalogue::alerts},
};
use std::collections::BTreeMap;

pub(in crate::alerting) fn left(ledger: &Ledger, workload: &str, index: u32, left: &LeftData) -> Draft {
    let (subject, id) = (instance_name(ledger, workload, index), left.id());
    let (node, at) = (&left.node_name, if index == 0 { String::new() } else { format!(" --index {index}") });
    Draft {
        name: "DataLeft",
        severity: Severity::Critical,
        failure: None,
        labels: labels(workload, index, node),
        summary: alerts::DATA_LEFT.with(&[&subject, &left.describe()]),
        description: vec![
            alerts::RESTORE_LEFT_DATA.with(&[&format!("{workload}{at}"), &id]),
            alerts::DISCARD_LEFT_DATA.with(&[&workload, &id]),
            alerts::KEEP_DISKS.with(&[node, &workload]),
        ],
    }
}

/// `why` says what the instance waits for, and what a person can do.
pub(in crate::alerting) fn waits(
    ledger: &Ledger,
    workload: &str,
    index: u32,
    node: NodeId,
    why: &Text,
) -> Draft {
    let (subject, node) = (instance_name(ledger, workload, index), ledger.node_name(node));
    Draft {
        name: "DataWaits",
        severity: Severity::Critical,
        failure: None,
        labels: labels(workload, index, &node),
        summary: alerts::DATA_WAITS.with(&[&subject, &why]),
        description: vec![alerts::STARTS_WITH_NODE.with(&[&node])],
    }
}

fn labels(workload: &str, index: u32, node: &str) -> BTreeMap<String, String> {
    BTreeMap::from([
        ("workload".to_owned(), workload.to_owned()),
        ("index".to_owned(), index.to_string()),
        ("node".to_owned(), node.to_owned()),
    ])
}
