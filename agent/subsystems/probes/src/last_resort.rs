//! Whether this host can report that the cluster has lost its majority.

use crate::{Finding, NodeProbe, ProbeContext};
use cluster_core::{
    ledger::{Ledger, NodeState},
    text::{Text, catalogue::status},
};
use futures::{FutureExt as _, future::BoxFuture};
use std::{sync::Arc, time::Duration};

const NAME: &str = "last resort";

pub const PROBE: NodeProbe = NodeProbe {
    name: NAME,
    within: Duration::from_secs(1),
    hangs: "The agent is overloaded. Look at its log.",
    run,
};

fn run(context: Arc<ProbeContext>) -> BoxFuture<'static, Vec<Finding>> {
    async move { context.read(|ledger| judge(context.has_last_resort, ledger)).into_iter().collect() }.boxed()
}

fn judge(is_set: bool, ledger: &Ledger) -> Option<Finding> {
    if is_set {
        return Some(Finding::ok(NAME, "[last_resort] is set."));
    }
    is_needed(ledger).then(|| {
        Finding::warning(
            NAME,
            "This host has no [last_resort], so it can't page anybody if the cluster loses its majority.",
            "Set last_resort.command in agent.toml, and restart the agent. guide/alerting.md has an example.",
        )
    })
}

/// The same warning as a sentence for `status`. `name` is that of this node.
#[must_use]
pub fn note(is_set: bool, name: &str, ledger: &Ledger) -> Option<Text> {
    (!is_set && is_needed(ledger)).then(|| status::NO_LAST_RESORT.with(&[&name]))
}

/// With a channel, the alert `MajorityLost` notifies people.
fn is_needed(ledger: &Ledger) -> bool {
    ledger.alerting.channels.is_empty()
        && ledger.nodes.values().filter(|node| node.state != NodeState::Left).nth(1).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Outcome;
    use holdfast_node::testing::TestCluster;

    #[test]
    fn only_a_cluster_of_several_hosts_needs_a_last_resort() {
        let mut ledger = TestCluster::healthy().ledger;
        let outcome = |is_set, ledger: &Ledger| judge(is_set, ledger).map(|finding| finding.outcome);
        assert_eq!((outcome(true, &ledger), note(true, "n1", &ledger)), (Some(Outcome::Ok), None));
        for (others, warns) in [(NodeState::Alive, true), (NodeState::Dead, true), (NodeState::Left, false)] {
            ledger.nodes.values_mut().skip(1).for_each(|node| node.state = others);
            assert_eq!(outcome(false, &ledger), warns.then_some(Outcome::Warning), "{others:?}");
            let note = note(false, "n1", &ledger).unwrap_or_default();
            assert_eq!(note.starts_with("Node n1 has no [last_resort]"), warns, "{others:?}");
        }
    }
}
