//! Puts actions into the audit trail that write no entry of their own, such as drills.

use cluster_core::{ids::RequestId, ledger::Body, text::Text};
use holdfast_node::raft::{Actor, ProposeError, RaftHandle};
use holdfast_peer::sender::Sender;
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, sleep, timeout};

/// How long an answer waits for its record. The action is done, and may be one for times without a leader.
const WAIT: Duration = Duration::from_secs(1);
/// For how long the record is offered to a leader, and the pause between two attempts.
const TRY_FOR: Duration = Duration::from_secs(600);
const TRY_AGAIN: Duration = Duration::from_secs(5);

/// Records what the sender has just done. If no leader takes the record, the agent's log has it.
pub async fn record(raft: Arc<dyn RaftHandle>, sender: &Sender, subject: &str, summary: Text) {
    let (sender, request) = (sender.clone(), RequestId(rand::random()));
    let body = Body::ActionRecorded { subject: subject.to_owned(), summary: summary.clone() };
    let writing = tokio::spawn(async move {
        let begun = Instant::now();
        let actor = Actor::from(&sender);
        let error = loop {
            match raft.propose(actor.clone(), request, body.clone()).await {
                Ok(_) => return,
                // Some nodes don't know this entry yet.
                Err(error @ ProposeError::Unwritable { .. }) => break error,
                Err(error) if begun.elapsed() >= TRY_FOR => break error,
                Err(_) => sleep(TRY_AGAIN).await,
            }
        };
        let Sender { name, address, method, .. } = sender;
        tracing::warn!(actor = %name, %address, method, %error, "the audit trail lacks this: {summary}");
    });
    let _goes_on = timeout(WAIT, writing).await;
}
