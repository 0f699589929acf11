//! Why the lease of a living node ended. The agents of a majority of the voters renew it. So either too many of these
//! agents didn't run, or the node didn't reach them.

use super::{Evidence, words};
use crate::{
    ids::NodeId,
    lease::is_majority,
    ledger::{AgentRestart, AgentState, Cause, Failure, Ledger, NodeState},
    text::Text,
};
use std::collections::BTreeSet;

/// Agents that start together join within this time after the first one has reported a failure.
const JOIN_WITHIN_MS: u64 = 3_000;

/// What the voters' agents did when a lease ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeaseEnd {
    /// A majority was missing until agents were started again. `names` lists their nodes. The cause is
    /// `HostLost` if all their hosts had started anew.
    VotersRestarted { cause: Cause, confidence: u8, names: Text, first: NodeId },
    /// The node is the only voter, so no network is involved. Its agent may have been frozen or starved.
    OnlyVoter,
    /// As far as is known, a majority ran. `all_ran`: no voter is known to have been away.
    Unreached { all_ran: bool },
}

pub fn explain(evidence: Evidence<'_>, failure: &Failure, node: Option<NodeId>) -> LeaseEnd {
    let Evidence { ledger, voters: groups, .. } = evidence;
    let voters: BTreeSet<NodeId> = groups.iter().flatten().copied().collect();
    let restarts: Vec<(NodeId, AgentRestart)> =
        voters.iter().filter_map(|id| Some((*id, restart_during(ledger, failure, *id)?))).collect();
    let ran = |id: NodeId| restarts.iter().all(|(other, _)| *other != id) && !was_away(ledger, failure, id);
    let is_only_voter = voters.len() == 1 && voters.first().copied() == node;
    let Some((first, _)) = restarts.first().filter(|_| !is_majority(groups, ran)) else {
        let all_ran = voters.iter().all(|id| ran(*id));
        return if is_only_voter { LeaseEnd::OnlyVoter } else { LeaseEnd::Unreached { all_ran } };
    };
    let names: Vec<String> = restarts.iter().map(|(id, _)| ledger.node_name(*id)).collect();
    let names = words::list(&names.iter().map(String::as_str).collect::<Vec<_>>());
    let with_hosts = restarts.iter().all(|(_, restart)| restart.with_host);
    let cause = if with_hosts { Cause::HostLost } else { Cause::AgentCrashed };
    // The agent of another node may have been restarted while the network was cut.
    let confidence = if is_only_voter { 92 } else { 80 };
    LeaseEnd::VotersRestarted { cause, confidence, names, first: *first }
}

/// The restart of the node's agent, if the new one joined between the last renewal and the report of the failure.
fn restart_during(ledger: &Ledger, failure: &Failure, id: NodeId) -> Option<AgentRestart> {
    let lease_ms = ledger.cluster.as_ref()?.settings.lease_ms;
    // `raft recover` restarts the agents that are left.
    let is_of_recovery = |restart: &AgentRestart| {
        ledger
            .past_recoveries
            .back()
            .is_some_and(|past| restart.joined_at.0.abs_diff(past.at.0) <= JOIN_WITHIN_MS)
    };
    ledger.nodes.get(&id)?.agent.process.restart.filter(|restart| {
        !is_of_recovery(restart)
            && failure.last_seen_at.since_ms(restart.joined_at) <= lease_ms
            && restart.joined_at.since_ms(failure.declared_at) <= JOIN_WITHIN_MS
    })
}

/// Whether the node or its agent has been down since before the failure was reported.
fn was_away(ledger: &Ledger, failure: &Failure, id: NodeId) -> bool {
    let Some(node) = ledger.nodes.get(&id) else { return true };
    let since = match (node.state, node.agent.state) {
        (NodeState::Alive, AgentState::Up) => None,
        (NodeState::Alive, _) => node.agent.since,
        _ => Some(node.death.as_ref().map_or(node.changed_at, |death| death.last_seen_at)),
    };
    since.is_some_and(|since| since.since_ms(failure.declared_at) <= JOIN_WITHIN_MS)
}
