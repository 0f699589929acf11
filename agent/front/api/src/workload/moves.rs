//! Why instances can't be placed, and whether they can move where an operator wants them.

use super::plan::heard;
use crate::errors;
use cluster_core::{
    ids::NodeId,
    ledger::Ledger,
    recovery::{self, RecoveryView, placement::explain},
    text::{
        Text,
        catalogue::{general, requests},
    },
};
use holdfast_language::facts;
use holdfast_node::snapshot::ClusterSnapshot;
use holdfast_proto::v1;
use tonic::{Code, Status};

/// Nodes that an error names with their reason.
const REASONS_SHOWN: usize = 5;

/// Why each node can't run the instances of the workload that find no node.
pub fn unplaced(ledger: &Ledger, live: &ClusterSnapshot, name: &str) -> Vec<v1::Unplaced> {
    let heard = heard(live);
    let view = RecoveryView { ledger, live: &heard };
    let waiting = recovery::unplaceable(&view).into_iter().filter(|found| found.workload == name);
    let reasons = |index: u32| {
        let view = RecoveryView { ledger, live: &heard };
        let explained = explain(&view, name, index).into_iter();
        explained.map(move |(node, reason)| v1::Unplaced {
            index,
            node: ledger.node_name(node),
            reason_fact: facts::of(&reason),
            reason: reason.into(),
        })
    };
    waiting.flat_map(|found| reasons(found.index).collect::<Vec<_>>()).collect()
}

/// Checks that the instances can run on the node that an operator chose, or on any other one.
///
/// # Errors
/// No node can run one of them, with the reasons.
pub fn check(
    ledger: &Ledger,
    live: &ClusterSnapshot,
    name: &str,
    index: Option<u32>,
    to: Option<NodeId>,
) -> Result<(), Status> {
    let Some(workload) = ledger.workloads.get(name) else { return Err(errors::workload_not_found(name)) };
    if workload.spec.storage.has_volume() {
        // The ledger checks which copies can take over.
        return Ok(());
    }
    let heard = heard(live);
    let view = RecoveryView { ledger, live: &heard };
    for (at, slot) in workload.slots.iter().filter(|(at, _)| index.is_none_or(|index| index == **at)) {
        let Some(from) = slot.placement.as_ref().map(|placement| placement.node) else { continue };
        if Some(from) == to {
            continue;
        }
        let unfit = explain(&view, name, *at);
        let why = |node: NodeId| unfit.iter().find(|(id, _)| *id == node).map(|(_, why)| why);
        let refused = match to {
            Some(to) => why(to).map(|why| requests::TARGET_UNFIT.with(&[&name, &ledger.node_name(to), &why])),
            None => {
                let mut others = ledger.nodes.keys().filter(|id| **id != from);
                let none = !others.any(|id| why(*id).is_none());
                none.then(|| {
                    let reasons = unfit.iter().filter(|(id, _)| *id != from);
                    let reasons =
                        reasons.map(|(id, why)| general::DETAIL.with(&[&ledger.node_name(*id), &why]));
                    let reasons: Vec<Text> = reasons.take(REASONS_SHOWN).collect();
                    requests::NO_TARGET.with(&[&name, &general::STATEMENTS.join(&reasons)])
                })
            }
        };
        if let Some(text) = refused {
            return Err(errors::status(Code::FailedPrecondition, "UNPLACEABLE", text));
        }
    }
    Ok(())
}
