//! Events and effects of `Membership::step`.

use super::{
    committed_view::CommittedView,
    record::{AgentState, DialOutcome, Heartbeat, Hello, MemberState, Opinion, Report, Sickness, Vitals},
};
use crate::{
    ids::{Incarnation, NodeId, SessionId},
    time::Instant,
};
use core::time::Duration;
use std::{collections::BTreeSet, sync::Arc};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// Must come every `tick_every(timing)`. After a `Rest` it may wait until `next_tick`, but no longer than a
    /// heartbeat interval.
    Tick,
    Heartbeat(Heartbeat),
    /// The hello of a seed, a joiner or a probed address.
    Hello(Hello),
    /// The first stream with the peer opened, dialled by either end. Heartbeats can be sent over it.
    StreamOpened {
        peer: NodeId,
    },
    /// The last stream with the peer ended. The peer is suspicious at once, but this proves nothing.
    StreamEnded {
        peer: NodeId,
    },
    /// The committed view. Must come at the start (from the snapshot) and whenever the ledger's nodes change.
    View(Arc<CommittedView>),
    /// The voters, whenever they change. They have more traffic than other nodes, so a voter leaves it to peers without
    /// a vote to send the first heartbeat, and replies to it.
    Voters(BTreeSet<NodeId>),
    /// The configured seed addresses.
    Seeds(Vec<String>),
    /// This host has another address, so its connections are lost. Holds the address to announce, which is the same as
    /// before if it is a name.
    Moved(String),
    /// The caller couldn't read incoming messages for this long, until now.
    Late(Duration),
    /// The caller sleeps until this instant unless an event wakes it. This pause isn't a stall.
    Rest(Instant),
    /// The peer's keeper answered a datagram of the burst with this nonce. So the peer's host is up; `agent` is the
    /// state of its agent.
    ProbeAnswered {
        peer: NodeId,
        nonce: u64,
        agent: AgentState,
    },
    /// Outcome of a new connection that `Effect::Dial` asked for.
    Dialled {
        peer: NodeId,
        outcome: DialOutcome,
    },
    /// Agent `by` can't reach the subject and asks this agent to try.
    HelpAsked {
        by: NodeId,
        subject: NodeId,
    },
    /// A helper's answer.
    HelpAnswered {
        helper: NodeId,
        subject: NodeId,
        opinion: Opinion,
    },
    /// The leader asks whether this agent had contact with the subject's host lately.
    Polled {
        by: NodeId,
        subject: NodeId,
    },
    /// This node's vitals, as often as the caller likes.
    Vitals(Vitals),
    /// The share of the last seconds, in per mille, in which a thread of this agent waited for a processor.
    Pressure(u16),
    /// Why this node can't do its work, or `None` once it can again. All members learn of it.
    Sick(Option<Sickness>),
    /// This node leaves the cluster for good. The state machine stays useful for gossiping that.
    Leave,
}

impl Event {
    /// The node whose agent or keeper sent the message behind this event.
    pub(super) fn sender(&self) -> Option<NodeId> {
        match self {
            Self::Heartbeat(heartbeat) => Some(heartbeat.from),
            Self::Hello(hello) => Some(hello.record.node),
            Self::ProbeAnswered { peer, .. } => Some(*peer),
            _ => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Send a heartbeat over the peer's stream. Without a stream it is dropped.
    Send { to: NodeId, heartbeat: Heartbeat },
    /// Keep a stream to the peer at this address from now on: dial again whenever it ends.
    Connect { peer: NodeId, address: String },
    /// The same over a new connection. The connection that this end dialled before doesn't deliver and must not be
    /// reused.
    Reconnect { peer: NodeId, address: String },
    /// Stop dialling the peer. A stream that the peer dialled may stay.
    Disconnect { peer: NodeId },
    /// Send one hello to this address. The answer comes as `Event::Hello`.
    Probe { address: String },
    /// Send `count` sealed datagrams to the peer's keeper, one every `every`. The first answer comes as
    /// `Event::ProbeAnswered`.
    ProbeBurst { peer: NodeId, address: String, nonce: u64, count: u32, every: Duration },
    /// Open a new connection to the peer's agent and send one request over it. The outcome comes as `Event::Dialled`
    /// within `Timing::dial_within`.
    Dial { peer: NodeId, address: String },
    /// Ask another member to try the subject too. It gets this as `Event::HelpAsked`.
    AskHelp { helper: NodeId, subject: NodeId },
    /// Answer the agent that asked for help. It gets this as `Event::HelpAnswered`.
    AnswerHelp { to: NodeId, subject: NodeId, opinion: Opinion },
    /// Send a report to every voter, including this agent if it votes.
    Report(Report),
    /// Answer the leader that polled.
    AnswerPoll { to: NodeId, subject: NodeId, hears: bool },
    /// A member's record (`Membership::member`) is new or changed. `before` is its previous state, `None` if the member
    /// is new.
    Changed { node: NodeId, before: Option<MemberState>, state: MemberState },
    /// The member isn't listed any more: a committed view removed it, or no view ever listed it and it was silent for
    /// too long.
    Removed { node: NodeId },
    /// This agent refuted a record about itself with this incarnation. Make it durable: the next start must use a
    /// higher one.
    Refuted { incarnation: Incarnation },
    /// Two running processes send as this node. Refuse one of them and report both.
    Duplicate { node: NodeId, sessions: [SessionId; 2] },
}
