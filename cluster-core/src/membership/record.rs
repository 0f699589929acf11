//! The messages of membership: member records, vitals, findings, heartbeats and the committed view. Also the order that
//! decides which of two records of a member wins.

use crate::{
    ids::{Incarnation, NodeId, SessionId, ViewEpoch},
    ledger::{Ledger, NodeState, Role},
    text::Text,
};
use core::{cmp::Ordering, time::Duration};

pub use crate::ledger::AgentState;

/// Length of the reason that a sick member gives; the rest is cut off.
pub const SICK_BYTES: usize = 128;

/// State of a member in gossip. Of two records with equal incarnations, the one with the later of these states wins
/// (SWIM, section 4.2).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MemberState {
    Alive,
    /// An observer finds the member's host gone. For people to see; no decision depends on it.
    Suspect,
    /// Declared dead by a committed decision.
    Dead,
    /// The member left, as it announced itself or as a committed decision says.
    Left,
}

impl From<NodeState> for MemberState {
    fn from(state: NodeState) -> Self {
        match state {
            NodeState::Alive => Self::Alive,
            NodeState::Dead => Self::Dead,
            NodeState::Left => Self::Left,
        }
    }
}

/// Why a member can't do its work, as it reports itself.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Sickness {
    /// At most `SICK_BYTES`.
    pub why: Text,
    /// The member can't prove that its instances have ended, so they couldn't start elsewhere soon. It is better to
    /// leave them running.
    pub stuck: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberRecord {
    pub node: NodeId,
    pub incarnation: Incarnation,
    pub state: MemberState,
    pub session: SessionId,
    /// Counts the changes that the member itself made to its record within one incarnation.
    pub revision: u64,
    pub sick: Option<Sickness>,
    pub name: String,
    /// Address of its gRPC port.
    pub address: String,
    /// Address of its HTTP port, if it has one.
    pub http: Option<String>,
    pub zone: String,
    pub role: Role,
    pub version: String,
}

impl MemberRecord {
    /// Whether this record replaces `other`, which is of the same node. This is a total order: all tables that have
    /// seen the same records hold the same ones, in whatever order they came.
    #[must_use]
    pub fn beats(&self, other: &Self) -> bool {
        assert!(self.node == other.node, "records of two nodes can't be compared");
        self.order(other) == Ordering::Greater
    }

    /// What decides between two correct records of one member. A record of equal rank contains nothing new.
    #[must_use]
    pub fn rank(&self) -> (Incarnation, MemberState, u64) {
        (self.incarnation, self.state, self.revision)
    }

    fn order(&self, other: &Self) -> Ordering {
        // The rest only breaks ties that a single correct process of a node can't cause.
        self.rank()
            .cmp(&other.rank())
            .then_with(|| self.session.cmp(&other.session))
            .then_with(|| (&self.address, &self.http).cmp(&(&other.address, &other.http)))
            .then_with(|| (&self.name, &self.zone).cmp(&(&other.name, &other.zone)))
            .then_with(|| (&self.sick, &self.version).cmp(&(&other.sick, &other.version)))
            .then_with(|| (self.role as u8).cmp(&(other.role as u8)))
    }

    /// Approximate size in a message.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        let text = [&self.name, &self.address, &self.zone, &self.version];
        let sick = self.sick.as_ref().map(|sick| [sick.why.as_str(), sick.why.encoded()]);
        let optional = self
            .http
            .as_deref()
            .into_iter()
            .chain(sick.into_iter().flatten())
            .map(|t| t.len() + 2)
            .sum::<usize>();
        // Two random ids of eleven bytes, six small numbers, two bytes before each text.
        36 + text.iter().map(|t| t.len() + 2).sum::<usize>() + optional
    }
}

/// Load and health of a member, for alert rules. Values are in per mille unless noted. Those of other
/// members may be off by a few per mille for a while, since only noticeable changes are published soon (`vitals`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Vitals {
    /// Load of all processors together.
    pub load: u16,
    pub memory: u16,
    /// Share of the time in which a process waited for the resource (PSI, some).
    pub cpu_pressure: u16,
    pub memory_pressure: u16,
    pub io_pressure: u16,
    /// Used share of the fullest disk.
    pub disk: u16,
    /// When the node's certificate expires, in seconds since the epoch. Set only when that is near or past.
    pub certificate_ends: Option<u64>,
    /// As in its heartbeats.
    pub health: u8,
}

/// The vitals of one member, as it published them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VitalsOf {
    pub node: NodeId,
    pub incarnation: Incarnation,
    /// Counts within an incarnation; the higher one is newer.
    pub revision: u64,
    pub vitals: Vitals,
}

/// Outcome of a new connection to a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DialOutcome {
    /// The agent answered over it.
    Answered,
    /// The host accepted the connection, but the agent didn't answer.
    Silent,
    /// The host refused the connection: nothing listens there.
    Refused,
    /// No answer of any kind.
    NoRoute,
}

/// What a helper found out about the subject that another agent asked it to try.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Opinion {
    /// What the subject's keeper answered by datagram, if it did.
    pub keeper: Option<AgentState>,
    pub dial: Option<DialOutcome>,
    /// Whether the helper got a heartbeat of the subject since about when the asking agent began to suspect it.
    pub hears: bool,
}

/// What an observer concludes about a peer after an inquiry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Trouble {
    /// Neither the peer's host nor its agent answered the observer or a helper in any way.
    HostGone,
    /// The host answers; the agent's process doesn't exist.
    AgentGone,
    /// The host answers; the agent's process exists but doesn't respond.
    AgentStalled,
    /// Only the way between the observer and the peer is bad: helpers reach the agent, or the keeper answers for it.
    LinkBad,
}

/// One peer in trouble, as found by one observer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    pub node: NodeId,
    /// The incarnation of the peer that this is about, as the observer knew it.
    pub incarnation: Incarnation,
    pub trouble: Trouble,
    /// Time since the peer's last heartbeat, not counting the observer's own stalls.
    pub silence: Duration,
    /// How long ago the suspicion began.
    pub suspected: Duration,
    /// How long ago the peer's stream to the observer ended, if there is no other.
    pub ended: Option<Duration>,
    /// Number of helpers asked.
    pub helpers_asked: u8,
    /// Number of helpers that answered, whether or not they reached the peer.
    pub helpers_answered: u8,
    pub dial: Option<DialOutcome>,
}

/// All findings and open inquiries of one observer. It goes to every voter when these change, and once per heartbeat
/// interval while there are any. An empty report follows once the last one is withdrawn.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    pub observer: NodeId,
    /// The committed view that the observer has; zero if it has none yet.
    pub view: ViewEpoch,
    /// The observer's own health score, as in a heartbeat.
    pub health: u8,
    pub findings: Vec<Finding>,
    /// The peers that didn't answer the observer and about which it asked helpers. These inquiries may end with a
    /// finding, so the cut waits a little for them when other nodes are about to be declared dead. They accuse no peer
    /// yet.
    pub asking: Vec<NodeId>,
}

/// Which records a heartbeat carries, and whether the sender asks for the same in return.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Exchange {
    /// Only records that changed lately.
    #[default]
    Deltas,
    /// The records that go beyond the committed view. A receiver with another view gets some of all records instead,
    /// one without a view gets all. Its next heartbeat answers in the same way.
    Ask,
    /// The same records, as an answer.
    Answer,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Heartbeat {
    pub from: NodeId,
    pub session: SessionId,
    pub incarnation: Incarnation,
    /// Increases from one heartbeat of a session to the next, across all receivers.
    pub seq: u64,
    /// The sender's health score: 0 is healthy, `local_health::SCORE_MAX` means that it stalls all the time.
    pub health: u8,
    pub view: ViewEpoch,
    pub exchange: Exchange,
    pub deltas: Vec<MemberRecord>,
    /// The sender's own vitals when they are due, and some of other members.
    pub vitals: Vec<VitalsOf>,
}

/// The first message of each end of a stream, and the answer to a probe: the sender's record and the members that it
/// knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    pub record: MemberRecord,
    pub members: Vec<MemberRecord>,
}

/// The members that the ledger lists. It is complete: a member that isn't in it was removed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct View {
    pub epoch: ViewEpoch,
    pub members: Vec<ViewMember>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ViewMember {
    pub node: NodeId,
    pub name: String,
    pub address: String,
    pub zone: String,
    pub role: Role,
    pub version: String,
    pub state: NodeState,
    pub incarnation: Incarnation,
    pub session: SessionId,
}

impl ViewMember {
    /// The entry of a committed view for a member with this record.
    #[must_use]
    pub fn of(record: &MemberRecord, state: NodeState) -> Self {
        Self {
            node: record.node,
            name: record.name.clone(),
            address: record.address.clone(),
            zone: record.zone.clone(),
            role: record.role,
            version: record.version.clone(),
            state,
            incarnation: record.incarnation,
            session: record.session,
        }
    }
}

impl From<&Ledger> for View {
    fn from(ledger: &Ledger) -> Self {
        let members = ledger.nodes.iter().map(|(&node, n)| ViewMember {
            node,
            name: n.profile.name.clone(),
            address: n.profile.address.clone(),
            zone: n.profile.zone.clone(),
            role: n.profile.role,
            version: n.profile.version.clone(),
            state: n.state,
            incarnation: n.incarnation,
            session: n.session,
        });
        Self { epoch: ledger.view_epoch, members: members.collect() }
    }
}

impl From<ViewMember> for MemberRecord {
    fn from(m: ViewMember) -> Self {
        Self {
            node: m.node,
            incarnation: m.incarnation,
            state: m.state.into(),
            session: m.session,
            revision: 0,
            sick: None,
            name: m.name,
            address: m.address,
            http: None,
            zone: m.zone,
            role: m.role,
            version: m.version,
        }
    }
}
