//! Promise 6: it ends. Some time after the last fault every failure is closed and every workload runs.

use super::Violation;
use cluster_core::{
    ids::{Generation, NodeId},
    lease::Groups,
    ledger::{Ledger, NodeState, Scheduling, Subject},
    voters,
};

/// `observed`: instances that must run, but whose failure may still be open.
/// `runs`: whether this generation runs on this node, seen from outside.
///
/// # Errors
/// A failure is still open, or an instance doesn't run.
pub fn it_ends(
    ledger: &Ledger,
    observed: &[Subject],
    runs: impl Fn(NodeId, &str, u32, Generation) -> bool,
) -> Result<(), Violation> {
    let fail = |what: String| Err(Violation { promise: "it ends", what });
    for (id, node) in &ledger.nodes {
        if node.state != NodeState::Alive {
            return fail(format!("n{} is {:?}", id.0, node.state));
        }
    }
    if let Some((id, failure)) =
        ledger.open_failures().find(|(_, failure)| !observed.contains(&failure.subject))
    {
        return fail(format!("failure {id} of {} is {:?}", failure.name, failure.state));
    }
    for (name, workload) in &ledger.workloads {
        for index in workload.indexes().filter(|index| workload.wants(*index)) {
            let placement = ledger.slot(name, index).and_then(|slot| slot.placement.as_ref());
            let Some(p) = placement else {
                return fail(format!("{name} {index} isn't placed: {:?}", ledger.slot(name, index)));
            };
            if !runs(p.node, name, index, p.generation) {
                return fail(format!("{name} {index} is placed on n{}, but doesn't run", p.node.0));
            }
        }
    }
    Ok(())
}

/// `running`: how many guards there are on all hosts.
///
/// # Errors
/// An instance is still away, or one runs that the ledger doesn't know.
pub fn nothing_is_left(ledger: &Ledger, running: usize) -> Result<(), Violation> {
    let placed = ledger.placements().count();
    if ledger.away.is_empty() && running == placed {
        return Ok(());
    }
    let what = format!("{running} instances run, {placed} are placed, and these are away: {:?}", ledger.away);
    Err(Violation { promise: "it ends", what })
}

/// Checks that the voters are as many as an operator wants, or as the nodes permit: an odd number, without new voters
/// that are quarantined or drained.
///
/// # Errors
/// There are more or fewer, or a change isn't finished.
pub fn has_wanted_voters(ledger: &Ledger, groups: &Groups) -> Result<(), Violation> {
    let votes = |id| groups.iter().any(|group| group.contains(id));
    let fit = ledger.nodes.iter().filter(|(id, n)| votes(id) || n.scheduling == Scheduling::Eligible).count();
    let wanted = voters::settings(ledger).count as usize;
    let wanted = if fit < wanted { (fit - 1) | 1 } else { wanted };
    if let [voters] = groups.as_slice()
        && voters.len() == wanted
    {
        return Ok(());
    }
    let what = format!("the voters are {groups:?} instead of {wanted}");
    Err(Violation { promise: "it ends", what })
}
