//! What the components of the event loop report to each other, and what they ask the loop to do after this turn.

use cluster_core::{
    ids::NodeId,
    membership::{MemberRecord, Report},
};
use std::{collections::VecDeque, time::Duration};

#[derive(Debug)]
pub enum Signal {
    /// Gossip: what this agent finds of the members that it watches.
    Findings(Report),
    /// Gossip: a member's record has changed.
    MemberChanged(Box<MemberRecord>),
    MemberRemoved(NodeId),
    /// Gossip: the last stream with this neighbour ended.
    StreamEnded(NodeId),
    /// Gossip: inputs have waited for so long. Silence in this time may be this agent's own fault.
    Late(Duration),
    /// Gossip: two live agents use this node's id.
    Duplicate,
    /// An observer's answer to this leader, whether it hears the subject.
    PollAnswered {
        observer: NodeId,
        subject: NodeId,
        hears: bool,
    },
    /// The cut detector asks these observers whether they hear the subject.
    Poll {
        subject: NodeId,
        observers: Vec<NodeId>,
    },
}

#[derive(Debug)]
pub struct Signals {
    queue: VecDeque<Signal>,
    /// Something changed that the cluster snapshot doesn't show yet.
    pub news: bool,
    /// The same for a change of the leader or of the voters.
    pub urgent: bool,
    /// The leader must evaluate everything, because the ledger or a member's state has changed.
    pub evaluate: bool,
}

impl Signals {
    /// Everything is new at the start.
    pub const fn new() -> Self {
        Self { queue: VecDeque::new(), news: true, urgent: true, evaluate: true }
    }

    pub fn send(&mut self, signal: Signal) {
        self.queue.push_back(signal);
    }

    pub fn next(&mut self) -> Option<Signal> {
        self.queue.pop_front()
    }
}
