//! Tells the cluster that this agent ends in order while its host runs on, so that `agent_timeout` doesn't move its work.
//!
//! This is best effort, as a restart must stay quick. A shutdown of the host is in `host_stop`.

use cluster_core::{
    ids::RequestId,
    ledger::{Body, Reply},
    text::ToText,
};
use holdfast_node::{Identity, propose::Proposer, raft::RaftHandle as _};
use std::time::Duration;

/// How long the agent's end waits for the entry.
const WRITTEN_WITHIN: Duration = Duration::from_secs(1);

pub async fn announce(proposer: &Proposer, identity: &Identity) {
    let body = Body::AgentStops { node: identity.node, session: identity.session };
    let written = proposer.propose(format!("node:{}", identity.name).into(), RequestId(rand::random()), body);
    let mut live = proposer.live.clone();
    let why = tokio::select! {
        biased;
        answer = written => match answer {
            Ok((_, Reply::Rejected(why))) => why.message,
            Ok(_) => return,
            Err(error) => error.to_text(),
        },
        // Other agents may be restarting, too. Their leases don't last long without this one.
        _ = live.wait_for(|live| live.leader.is_none()) => "there is no leader".into(),
        () = tokio::time::sleep(WRITTEN_WITHIN) => "the leader doesn't answer in time".into(),
    };
    tracing::warn!(
        why = why.as_str(),
        "the cluster may not know that this agent was stopped; then agent_timeout applies"
    );
}
