//! Questions between agents: about a peer that one of them doesn't hear, and new connections to it.
//!
//! Every question has a time limit, and its answer comes back as an input. Membership decides what an answer means.

use crate::{context::LoopContext, input::Input};
use cluster_core::{
    ids::{ClusterId, NodeId},
    membership::Opinion,
};
use holdfast_common::limits::{DIALS_IN_FLIGHT, QUESTIONS_IN_FLIGHT};
use holdfast_peer::{calls, dial::dial};
use holdfast_transport::client::Channel;
use std::{collections::BTreeMap, sync::Arc};
use tokio::sync::{Semaphore, oneshot};

pub struct Questions {
    context: Arc<LoopContext>,
    dials: Arc<Semaphore>,
    /// Agents that wait for this one's opinion of a node.
    pub opinions: PendingQuestions<Opinion>,
    /// Leaders that wait to learn whether this agent hears a node.
    pub polls: PendingQuestions<bool>,
}

impl Questions {
    pub fn new(context: Arc<LoopContext>) -> Self {
        Self {
            context,
            dials: Arc::new(Semaphore::new(DIALS_IN_FLIGHT)),
            opinions: PendingQuestions::default(),
            polls: PendingQuestions::default(),
        }
    }

    /// Opens a new connection to the peer. Its outcome comes back as an input.
    pub fn dial(&self, peer: NodeId, address: String) {
        let Some(cluster) = self.context.membership.cluster() else { return };
        // At the limit there is no outcome, as if the answer had been lost.
        let Ok(place) = self.dials.clone().try_acquire_owned() else { return };
        let (peers, inputs) = (self.context.peers.clone(), self.context.inputs.clone());
        let within = self.context.timing.dial_within;
        tokio::spawn(async move {
            let outcome = dial(&address, &peers, cluster, peer, within).await;
            drop(place);
            match outcome {
                Ok(outcome) => {
                    let _stopping = inputs.send(Input::Dialled(peer, outcome)).await;
                }
                Err(error) => tracing::debug!(%peer, %error, "can't try a new connection"),
            }
        });
    }

    /// Asks the helper at `address` for its opinion of the subject. It answers once its own membership has one.
    pub fn ask_opinion(&self, helper: NodeId, address: &str, subject: NodeId) {
        let Some((cluster, channel)) = self.connection(address) else { return };
        let (me, inputs) = (self.context.me(), self.context.inputs.clone());
        let within = self.context.timing.answer_within;
        tokio::spawn(async move {
            match calls::help(channel, cluster, me, helper, subject, within).await {
                Ok(opinion) => {
                    let _stopping = inputs.send(Input::HelpAnswered { helper, subject, opinion }).await;
                }
                Err(error) => tracing::debug!(%helper, %subject, %error, "a helper gave no opinion"),
            }
        });
    }

    /// Asks the observer at `address`, for the leader, whether it hears the subject.
    pub fn ask_observer(&self, observer: NodeId, address: &str, subject: NodeId) {
        let Some((cluster, channel)) = self.connection(address) else { return };
        let (me, inputs) = (self.context.me(), self.context.inputs.clone());
        let within = self.context.timing.answer_within;
        tokio::spawn(async move {
            // An observer that doesn't answer abstains.
            if let Ok(hears) = calls::poll(channel, cluster, me, observer, subject, within).await {
                let _stopping = inputs.send(Input::PollAnswered { observer, subject, hears }).await;
            }
        });
    }

    fn connection(&self, address: &str) -> Option<(ClusterId, Channel)> {
        Some((self.context.membership.cluster()?, self.context.peers.channel(address).ok()?))
    }
}

/// The questions that wait for this agent's answer, by the asking node and the subject.
#[derive(Debug)]
pub struct PendingQuestions<T>(BTreeMap<(NodeId, NodeId), oneshot::Sender<T>>);
impl<T> Default for PendingQuestions<T> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<T> PendingQuestions<T> {
    /// Adds a question. It replaces an older one by the same node about the same subject. Returns false if too many
    /// wait: this one isn't kept.
    pub fn wait(&mut self, by: NodeId, subject: NodeId, answer: oneshot::Sender<T>) -> bool {
        self.0.retain(|_, waiting| !waiting.is_closed());
        let room = self.0.len() < QUESTIONS_IN_FLIGHT;
        if room {
            self.0.insert((by, subject), answer);
        }
        room
    }

    pub fn answer(&mut self, to: NodeId, subject: NodeId, answer: T) {
        if let Some(waiting) = self.0.remove(&(to, subject)) {
            let _gave_up = waiting.send(answer);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_question_is_answered_once_and_a_cancelled_one_makes_room() {
        let mut askers = PendingQuestions::default();
        let (answer, answered) = oneshot::channel();
        assert!(askers.wait(NodeId(1), NodeId(2), answer));
        askers.answer(NodeId(3), NodeId(2), false);
        askers.answer(NodeId(1), NodeId(2), true);
        askers.answer(NodeId(1), NodeId(2), false);
        assert_eq!(answered.await, Ok(true));

        let mut kept = Vec::new();
        for n in 0..QUESTIONS_IN_FLIGHT {
            let (answer, answered) = oneshot::channel();
            assert!(askers.wait(NodeId(n as u64), NodeId(2), answer));
            kept.push(answered);
        }
        assert!(!askers.wait(NodeId(9_999), NodeId(2), oneshot::channel().0), "full");
        kept.pop();
        assert!(askers.wait(NodeId(9_999), NodeId(2), oneshot::channel().0));
    }
}
