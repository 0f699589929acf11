//! Client calls of the service that agents provide to each other, and the types of their messages.
//!
//! Long-lived streams are in `gossip`, `raft`, `streams` and `following`.

use crate::{
    convert::{account_to_wire, role_number, role_of},
    disaster_recovery::{ReplacedCluster, replaced_from_wire, replaced_to_wire},
    findings::{SentReport, opinion_from_wire, report_to_wire},
    raft_message::{RaftMessage, raft_to_wire},
    recording::{Frame, Observation, frame_from_wire, observation_to_wire},
};
use cluster_core::{
    founding::{Candidate, Pledge},
    ids::{ClusterId, Incarnation, NodeId, SessionId, SetId},
    lease::Account,
    ledger::Role,
    membership::Opinion,
    text::Text,
    time::{WallTime, span_of},
};
use holdfast_common::limits::MESSAGE_BYTES;
use holdfast_guard::keeper::secret::{Introduction, Key, KeyId};
use holdfast_proto::internal as pb;
use std::{collections::BTreeMap, time::Duration};
use tonic::{Code, Request, Status, transport::Channel};

/// How much longer than an attempt to connect the answer about it may take.
const PROBE_ANSWERED_WITHIN: Duration = Duration::from_millis(500);

/// Why a call to another agent failed. The agent may still have carried it out.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PeerError {
    /// The agent didn't answer, or the connection was lost during the call.
    #[error("no answer: {0}")]
    Unreachable(Text),
    /// The agent refused the call.
    #[error("refused: {0}")]
    Refused(Text),
    /// The agent has too many requests in progress.
    #[error("{0}")]
    Busy(Text),
    /// The agent gets heartbeats from another running process with this node's id.
    #[error("{0}")]
    Taken(Text),
}

impl From<Status> for PeerError {
    fn from(status: Status) -> Self {
        let message = crate::status::text(&status);
        match status.code() {
            Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled | Code::Unknown | Code::Internal => {
                Self::Unreachable(message)
            }
            Code::AlreadyExists => Self::Taken(message),
            Code::Aborted => Self::Busy(message),
            _ => Self::Refused(message),
        }
    }
}

/// The description of an agent in a [`DiscoveryMessage`]. Agents exchange it before there is gossip.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AgentDescription {
    pub node: NodeId,
    pub name: String,
    pub address: String,
    pub zone: String,
    pub role: Role,
    pub incarnation: Incarnation,
    pub session: SessionId,
    pub version: String,
}

/// The request and the answer of a `Meet` call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiscoveryMessage {
    pub cluster_name: String,
    /// `None` while the sender waits for a cluster.
    pub cluster: Option<ClusterId>,
    pub sender: AgentDescription,
    /// The highest feature level that the sender can apply.
    pub feature_level: u16,
    /// Whether the sender may found a cluster. Others only join one.
    pub founds: bool,
    pub members: Vec<AgentDescription>,
    /// Other agents that wait for a cluster.
    pub waiting: Vec<(NodeId, String)>,
    /// The voters that the sender knows.
    pub voters: Vec<(NodeId, String)>,
    pub leader: Option<NodeId>,
    /// Only in an answer: the cluster was recovered, and the asking agent has the cluster id from before.
    pub replaced: Option<Box<ReplacedCluster>>,
    /// Only in an answer, by the address of a member: where it is reached in the other version of IP.
    pub second_addresses: BTreeMap<String, String>,
}

/// A client for the peer service of one agent, with the limits on message size.
#[must_use]
pub fn client(channel: Channel) -> pb::peer_service_client::PeerServiceClient<Channel> {
    pb::peer_service_client::PeerServiceClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES)
        .max_encoding_message_size(MESSAGE_BYTES)
}

pub(super) fn timed<T>(message: T, timeout: Duration) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(timeout);
    request
}

/// Waits for an answer no longer than `timeout`, connecting included.
pub(super) async fn within<T>(
    timeout: Duration,
    call: impl Future<Output = Result<tonic::Response<T>, Status>>,
) -> Result<T, PeerError> {
    match tokio::time::timeout(timeout, call).await {
        Ok(Ok(answer)) => Ok(answer.into_inner()),
        Ok(Err(status)) => Err(status.into()),
        Err(_) => Err(PeerError::Unreachable(format!("timed out after {}", span_of(timeout)).into())),
    }
}

/// Exchanges descriptions of the two agents, and what they know of the cluster and of other agents.
pub async fn meet(
    channel: Channel,
    mine: &DiscoveryMessage,
    timeout: Duration,
) -> Result<DiscoveryMessage, PeerError> {
    let request = pb::MeetRequest {
        cluster_name: mine.cluster_name.clone(),
        cluster_id: mine.cluster.map_or(0, |c| c.0),
        sender: Some(record(&mine.sender)),
        founds: mine.founds,
        waiting: mine.waiting.iter().map(|(n, a)| address_record(*n, a)).collect(),
        feature_level: mine.feature_level.into(),
    };
    let answer = within(timeout, client(channel).meet(timed(request, timeout))).await?;
    meeting_from_answer(answer).ok_or_else(|| PeerError::Refused("its answer doesn't name the sender".into()))
}

/// A message about a founding set: the nodes that are to found a cluster together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PledgeMessage {
    /// From the founder to a member: asks for its pledge.
    Ask(Pledge),
    /// From the founder to a member: the set is abandoned, which ends the pledge.
    Release { founder: NodeId, set: SetId },
    /// From a member to the founder: asks whether the set still stands.
    Enquire { founder: NodeId, set: SetId },
}

/// The answer to a [`PledgeMessage`]. An agent that belongs to a cluster refuses the call instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PledgeAnswer {
    pub responder: NodeId,
    pub granted: bool,
    pub pledged_to: Option<NodeId>,
    /// Whether the responder is the founder of the set and hasn't abandoned it.
    pub holds: bool,
}

/// Sends a message about a founding set.
pub async fn pledge(
    channel: Channel,
    cluster_name: &str,
    word: &PledgeMessage,
    timeout: Duration,
) -> Result<PledgeAnswer, PeerError> {
    let request = pledge_to_request(cluster_name, word);
    let answer = within(timeout, client(channel).pledge(timed(request, timeout))).await?;
    Ok(PledgeAnswer {
        responder: NodeId(answer.responder),
        granted: answer.granted,
        pledged_to: (answer.pledged_to != 0).then_some(NodeId(answer.pledged_to)),
        holds: answer.holds,
    })
}

/// Sends one Raft message and returns the encoded answer.
pub async fn raft(channel: Channel, question: RaftMessage, timeout: Duration) -> Result<Vec<u8>, PeerError> {
    let request = timed(raft_to_wire(question), timeout);
    Ok(within(timeout, client(channel).raft(request)).await?.payload)
}

/// Sends an encoded command for the ledger. Returns the term and index of its entry, and the encoded reply.
pub async fn propose(
    channel: Channel,
    cluster: ClusterId,
    command: Vec<u8>,
    hops: u32,
    timeout: Duration,
) -> Result<(u64, u64, Vec<u8>), PeerError> {
    let request = pb::ProposeRequest { cluster_id: cluster.0, command, hops };
    let answer = within(timeout, client(channel).propose(timed(request, timeout))).await?;
    Ok((answer.term, answer.index, answer.reply))
}

/// Asks `voter` for how long its last acknowledgement of a revoked epoch still counts. `None` if it can't say yet. An
/// answer from another node, which may have the voter's address now, is an error: otherwise the promise of one voter
/// could count twice.
pub async fn promise(
    channel: Channel,
    cluster: ClusterId,
    voter: NodeId,
    epoch: cluster_core::ids::LeaseEpoch,
    at: cluster_core::ids::LogId,
    config: cluster_core::ids::LogId,
    timeout: Duration,
) -> Result<Option<Duration>, PeerError> {
    let request = pb::PromiseRequest {
        cluster_id: cluster.0,
        epoch: epoch.0,
        revoked_term: at.term,
        revoked_index: at.index,
        to: voter.0,
        config_term: config.term,
        config_index: config.index,
    };
    let answer = within(timeout, client(channel).promise(timed(request, timeout))).await?;
    check_responder(voter, NodeId(answer.voter))?;
    Ok(answer.promised.then(|| Duration::from_micros(answer.remaining_us)))
}

/// Returns an error if another node than `asked` has answered.
pub(super) fn check_responder(asked: NodeId, answered: NodeId) -> Result<(), PeerError> {
    if asked == answered {
        return Ok(());
    }
    Err(PeerError::Refused(format!("node {answered} answers there, not {asked}").into()))
}

/// Asks the agent of node `to` for the key that this node, `me`, uses to communicate with the keeper there.
pub async fn introduce(
    channel: Channel,
    cluster: ClusterId,
    me: NodeId,
    to: NodeId,
    timeout: Duration,
) -> Result<Introduction, PeerError> {
    let request = pb::IntroduceRequest { cluster_id: cluster.0, node: me.0, to: to.0 };
    let answer = within(timeout, client(channel).introduce(timed(request, timeout))).await?;
    introduction_from_wire(answer).ok_or_else(|| PeerError::Refused("its answer holds no key".into()))
}

/// Returns the node that answers.
pub async fn ping(channel: Channel, cluster: ClusterId, timeout: Duration) -> Result<NodeId, PeerError> {
    let request = timed(pb::PingRequest { cluster_id: cluster.0 }, timeout);
    Ok(NodeId(within(timeout, client(channel).ping(request)).await?.node))
}

/// Asks `node` for cluster time. `None` if it doesn't know the time yet.
pub async fn time(
    channel: Channel,
    cluster: ClusterId,
    node: NodeId,
    timeout: Duration,
) -> Result<Option<WallTime>, PeerError> {
    let request = timed(pb::PingRequest { cluster_id: cluster.0 }, timeout);
    let answer = within(timeout, client(channel).ping(request)).await?;
    if answer.node != node.0 {
        return Err(PeerError::Refused(
            format!("node {} answers at the address of {node}", NodeId(answer.node)).into(),
        ));
    }
    Ok((answer.time_ms != 0).then_some(WallTime(answer.time_ms)))
}

/// Asks the agent of `helper` to try to reach `subject`. `me` is this node.
pub async fn help(
    channel: Channel,
    cluster: ClusterId,
    me: NodeId,
    helper: NodeId,
    subject: NodeId,
    timeout: Duration,
) -> Result<Opinion, PeerError> {
    let request = pb::HelpRequest { cluster_id: cluster.0, from: me.0, subject: subject.0, to: helper.0 };
    let answer = within(timeout, client(channel).help(timed(request, timeout))).await?;
    let opinion = answer.opinion.ok_or_else(|| PeerError::Refused("its answer holds no opinion".into()))?;
    opinion_from_wire(opinion).map_err(|unknown| PeerError::Refused(unknown.to_string().into()))
}

/// Sends a failure report to `voter`, or this voter's lease acknowledgements to the leader, or both.
pub async fn report(
    channel: Channel,
    cluster: ClusterId,
    me: NodeId,
    voter: NodeId,
    sent: Option<&SentReport>,
    account: Option<&Account>,
    timeout: Duration,
) -> Result<(), PeerError> {
    let (report, account) = (sent.map(report_to_wire), account.map(account_to_wire));
    let request = pb::ReportRequest { cluster_id: cluster.0, from: me.0, report, account, to: voter.0 };
    within(timeout, client(channel).report(timed(request, timeout))).await.map(|_| ())
}

/// Asks the agent of `observer` whether it gets heartbeats from `subject`. `me` is this node, the leader.
pub async fn poll(
    channel: Channel,
    cluster: ClusterId,
    me: NodeId,
    observer: NodeId,
    subject: NodeId,
    timeout: Duration,
) -> Result<bool, PeerError> {
    let request = pb::PollRequest { cluster_id: cluster.0, from: me.0, subject: subject.0, to: observer.0 };
    Ok(within(timeout, client(channel).poll(timed(request, timeout))).await?.hears)
}

/// Asks the agent of `holder` for what it has recorded of `subject`.
pub async fn recording(
    channel: Channel,
    cluster: ClusterId,
    subject: NodeId,
    holder: NodeId,
    timeout: Duration,
) -> Result<Vec<Frame>, PeerError> {
    let request = pb::RecordingRequest { cluster_id: cluster.0, subject: subject.0, to: holder.0 };
    let answer = within(timeout, client(channel).recording(timed(request, timeout))).await?;
    Ok(answer.frames.into_iter().map(frame_from_wire).collect())
}

/// Tells the leader what this node, `me`, finds out about itself.
pub async fn observe(
    channel: Channel,
    cluster: ClusterId,
    me: NodeId,
    leader: NodeId,
    observation: &Observation,
    timeout: Duration,
) -> Result<(), PeerError> {
    let request = observation_to_wire(cluster, me, leader, observation);
    within(timeout, client(channel).observe(timed(request, timeout))).await.map(|_| ())
}

/// Has the agent of node `to` connect to `HOST:PORT`. Returns how long that took, or why there is no connection.
pub async fn probe(
    channel: Channel,
    cluster: ClusterId,
    to: NodeId,
    address: &str,
    within: Duration,
) -> Result<Result<Duration, String>, PeerError> {
    let timeout_ms = u64::try_from(within.as_millis()).unwrap_or(u64::MAX);
    let request =
        pb::ProbeRequest { cluster_id: cluster.0, address: address.to_owned(), timeout_ms, to: to.0 };
    // The answer comes after the attempt.
    let limit = within + PROBE_ANSWERED_WITHIN;
    let answer = self::within(limit, client(channel).probe(timed(request, limit))).await?;
    Ok(answer.error.map_or_else(|| Ok(Duration::from_micros(answer.took_us)), Err))
}

pub(super) fn record(a: &AgentDescription) -> pb::Record {
    pb::Record {
        node: a.node.0,
        name: a.name.clone(),
        address: a.address.clone(),
        zone: a.zone.clone(),
        role: role_number(a.role),
        incarnation: a.incarnation.0,
        state: 0,
        version: a.version.clone(),
        session: a.session.0,
        revision: 0,
        sick: None,
        sick_ids: String::new(),
        stuck: false,
        http: None,
    }
}

pub(super) fn acquaintance(r: pb::Record) -> AgentDescription {
    AgentDescription {
        node: NodeId(r.node),
        name: r.name,
        address: r.address,
        zone: r.zone,
        role: role_of(r.role),
        incarnation: Incarnation(r.incarnation),
        session: SessionId(r.session),
        version: r.version,
    }
}

fn address_record(node: NodeId, address: &str) -> pb::Record {
    pb::Record { node: node.0, address: address.to_owned(), ..pb::Record::default() }
}

pub(super) fn places_from(records: Vec<pb::Record>) -> Vec<(NodeId, String)> {
    records.into_iter().map(|r| (NodeId(r.node), r.address)).collect()
}

fn pledge_to_request(cluster_name: &str, word: &PledgeMessage) -> pb::PledgeRequest {
    use pb::pledge_request::Word;
    let (kind, founder, set, members) = match word {
        PledgeMessage::Ask(p) => {
            (Word::Ask, p.founder, p.set, p.members.iter().map(candidate_record).collect())
        }
        PledgeMessage::Release { founder, set } => (Word::Release, *founder, *set, Vec::new()),
        PledgeMessage::Enquire { founder, set } => (Word::Enquire, *founder, *set, Vec::new()),
    };
    pb::PledgeRequest {
        cluster_name: cluster_name.to_owned(),
        founder: founder.0,
        members,
        word: kind.into(),
        set_id: set.0,
    }
}

/// `None` if this build doesn't know the kind of message.
pub fn pledge_from_request(r: pb::PledgeRequest) -> Option<PledgeMessage> {
    use pb::pledge_request::Word;
    let (founder, set) = (NodeId(r.founder), SetId(r.set_id));
    Some(match Word::try_from(r.word).ok()? {
        Word::Ask => {
            let members = r.members.into_iter().map(candidate_from).collect();
            PledgeMessage::Ask(Pledge { set, founder, members })
        }
        Word::Release => PledgeMessage::Release { founder, set },
        Word::Enquire => PledgeMessage::Enquire { founder, set },
    })
}

fn candidate_record((node, c): (&NodeId, &Candidate)) -> pb::Record {
    let (node, address, zone) = (node.0, c.address.clone(), c.zone.clone());
    pb::Record { node, address, zone, role: role_number(c.role), ..pb::Record::default() }
}

fn candidate_from(r: pb::Record) -> (NodeId, Candidate) {
    (NodeId(r.node), Candidate { address: r.address, zone: r.zone, role: role_of(r.role) })
}

pub(super) fn introduction_to_wire(i: Introduction) -> pb::IntroduceResponse {
    pb::IntroduceResponse {
        key: i.key.0.to_vec(),
        key_id: i.key_id.0.to_vec(),
        udp_address: i.udp_address.unwrap_or_default(),
    }
}

pub fn introduction_from_wire(w: pb::IntroduceResponse) -> Option<Introduction> {
    Some(Introduction {
        key: Key(w.key.try_into().ok()?),
        key_id: KeyId(w.key_id.try_into().ok()?),
        udp_address: (!w.udp_address.is_empty()).then_some(w.udp_address),
    })
}

pub fn meeting_from_request(r: pb::MeetRequest) -> Option<DiscoveryMessage> {
    Some(DiscoveryMessage {
        cluster_name: r.cluster_name,
        cluster: (r.cluster_id != 0).then_some(ClusterId(r.cluster_id)),
        sender: acquaintance(r.sender?),
        feature_level: r.feature_level.try_into().ok()?,
        founds: r.founds,
        members: Vec::new(),
        waiting: places_from(r.waiting),
        voters: Vec::new(),
        leader: None,
        replaced: None,
        second_addresses: BTreeMap::new(),
    })
}

pub fn meeting_from_answer(r: pb::MeetResponse) -> Option<DiscoveryMessage> {
    Some(DiscoveryMessage {
        cluster_name: r.cluster_name,
        cluster: (r.cluster_id != 0).then_some(ClusterId(r.cluster_id)),
        sender: acquaintance(r.responder?),
        feature_level: r.feature_level.try_into().ok()?,
        founds: r.founds,
        members: r.members.into_iter().map(acquaintance).collect(),
        waiting: places_from(r.waiting),
        voters: places_from(r.voters),
        leader: (r.leader != 0).then_some(NodeId(r.leader)),
        replaced: r.replaced.map(|replaced| Box::new(replaced_from_wire(replaced))),
        second_addresses: r.second_addresses,
    })
}

pub(super) fn meeting_to_answer(m: DiscoveryMessage) -> pb::MeetResponse {
    pb::MeetResponse {
        cluster_name: m.cluster_name,
        cluster_id: m.cluster.map_or(0, |c| c.0),
        responder: Some(record(&m.sender)),
        members: m.members.iter().map(record).collect(),
        waiting: m.waiting.iter().map(|(n, a)| address_record(*n, a)).collect(),
        feature_level: m.feature_level.into(),
        voters: m.voters.iter().map(|(n, a)| address_record(*n, a)).collect(),
        leader: m.leader.map_or(0, |leader| leader.0),
        founds: m.founds,
        replaced: m.replaced.map(|replaced| replaced_to_wire(*replaced)),
        second_addresses: m.second_addresses,
    }
}

#[cfg(test)]
#[path = "calls_tests.rs"]
mod address_tests;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pledge_messages_round_trip() {
        let candidate = |role| Candidate { address: "h1:7400".into(), zone: "cellar".into(), role };
        let members = [(NodeId(1), candidate(Role::Member)), (NodeId(2), candidate(Role::Witness))];
        let (founder, set) = (NodeId(1), SetId(7));
        for word in [
            PledgeMessage::Ask(Pledge { set, founder, members: members.into() }),
            PledgeMessage::Release { founder, set },
            PledgeMessage::Enquire { founder, set },
        ] {
            assert_eq!(pledge_from_request(pledge_to_request("shop", &word)), Some(word));
        }
        let unknown = pb::PledgeRequest { word: 9, ..pb::PledgeRequest::default() };
        assert_eq!(pledge_from_request(unknown), None);
    }

    #[test]
    fn introductions_round_trip_and_short_keys_are_refused() {
        for udp_address in [None, Some("10.0.0.1:7400".to_owned())] {
            let given = Introduction { key: Key([1; 32]), key_id: KeyId([2; 8]), udp_address };
            assert!(introduction_from_wire(introduction_to_wire(given.clone())) == Some(given));
        }
        let short =
            pb::IntroduceResponse { key: vec![1; 31], key_id: vec![2; 8], udp_address: String::new() };
        assert!(introduction_from_wire(short).is_none());
    }
}
