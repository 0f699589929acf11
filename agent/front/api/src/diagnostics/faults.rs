//! Finds the nodes that the faults of a scenario are about.

use crate::errors;
use cluster_core::{
    ids::NodeId,
    ledger::Ledger,
    recovery::what_if::{AFTER_MAX_MS, Fault, STEPS_MAX, Step, candidates},
    time::span,
};
use holdfast_common::nearest::nearest;
use holdfast_proto::v1::{self, FaultKind};
use std::collections::BTreeSet;
use tonic::Status;

/// Names that an error lists; of more only the number is given.
const NAMED: usize = 20;

/// # Errors
/// A fault is incomplete, or names an unknown node or zone. The message names the line of the file.
pub fn steps(faults: &[v1::Fault], ledger: &Ledger) -> Result<Vec<Step>, Status> {
    let mut steps = Vec::new();
    for fault in faults {
        let refuse = |reason: &str, text: String| match fault.line {
            0 => Err(errors::invalid(reason, text)),
            line => Err(errors::invalid_line(reason, line, &text)),
        };
        let kind = match fault.kind() {
            FaultKind::Lost => Fault::Lost,
            FaultKind::Drained => Fault::Drained,
            FaultKind::Back => Fault::Back,
            FaultKind::Unspecified => {
                return refuse("INVALID_FAULT", "it doesn't say what happens".to_owned());
            }
        };
        if fault.after_ms > AFTER_MAX_MS {
            let text = format!("it happens after more than {}", span(AFTER_MAX_MS));
            return refuse("INVALID_FAULT", text);
        }
        let nodes: Vec<NodeId> = match (fault.node.as_str(), fault.zone.as_str()) {
            ("", "") => return refuse("INVALID_FAULT", "it names neither a node nor a zone".to_owned()),
            (node, "") => {
                let found = candidates(ledger).find(|(id, name, _)| *name == node || id.to_string() == node);
                let known: BTreeSet<&str> = candidates(ledger).map(|(_, name, _)| name).collect();
                let Some((id, ..)) = found else {
                    return refuse("NODE_NOT_FOUND", unknown("node", node, &known));
                };
                vec![id]
            }
            ("", zone) => {
                let known: BTreeSet<&str> =
                    candidates(ledger).map(|(.., zone)| zone).filter(|zone| !zone.is_empty()).collect();
                if !known.contains(zone) {
                    return refuse("ZONE_NOT_FOUND", unknown("zone", zone, &known));
                }
                candidates(ledger).filter(|(.., of)| *of == zone).map(|(id, ..)| id).collect()
            }
            _ => return refuse("INVALID_FAULT", "it names both a node and a zone".to_owned()),
        };
        steps.extend(nodes.into_iter().map(|node| Step { after_ms: fault.after_ms, node, fault: kind }));
    }
    if steps.is_empty() {
        return Err(errors::invalid(
            "INVALID_FAULT",
            "nothing is lost or drained: see docs/guide/operations.md",
        ));
    }
    if steps.len() > STEPS_MAX {
        let text = format!("{} nodes are affected, and {STEPS_MAX} are allowed at once", steps.len());
        return Err(errors::invalid("TOO_MANY_FAULTS", text));
    }
    Ok(steps)
}

fn unknown(what: &str, name: &str, known: &BTreeSet<&str>) -> String {
    let near = nearest(name, known.iter().copied());
    let near = near.map_or_else(String::new, |near| format!("; did you mean {near}?"));
    let listed = match known.len() {
        0 => format!("no {what} has a name"),
        1..=NAMED => format!("known: {}", known.iter().copied().collect::<Vec<_>>().join(", ")),
        count => format!("{count} are known, see `holdfast node list`"),
    };
    let end = if near.is_empty() { "; " } else { " " };
    format!("there is no {what} \"{name}\"{near}{end}{listed}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_node::testing::TestCluster;

    #[test]
    fn errors_name_the_line_the_mistake_and_the_known_names() {
        let ledger = TestCluster::founded().ledger;
        let lost = |node: &str, zone: &str| v1::Fault {
            node: node.into(),
            zone: zone.into(),
            kind: FaultKind::Lost.into(),
            line: 3,
            ..Default::default()
        };
        let error = |fault| steps(&[fault], &ledger).unwrap_err().message().to_owned();
        assert_eq!(
            error(lost("n4", "")),
            "line 3: there is no node \"n4\"; did you mean n1? known: n1, n2, n3"
        );
        assert_eq!(error(lost("", "north")), "line 3: there is no zone \"north\"; known: a");
        assert_eq!(error(lost("", "")), "line 3: it names neither a node nor a zone");
        assert_eq!(steps(&[lost("", "a")], &ledger).unwrap().len(), 3);
        assert_eq!(steps(&[lost("n2", "")], &ledger).unwrap()[0].node, NodeId(2));
        assert!(steps(&[], &ledger).is_err());
    }
}
