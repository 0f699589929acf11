//! Server side of the service that agents provide to each other. Converts the messages and calls a [`PeerHandler`],
//! which doesn't depend on tonic.

use crate::{
    address_test::{AddressTest, PacketsSent},
    calls::{
        DiscoveryMessage, PledgeAnswer, PledgeMessage, introduction_to_wire, meeting_from_request,
        meeting_to_answer, pledge_from_request,
    },
    connections::ConnectionList,
    convert::{account_from_wire, answer_to_wire, renewal_from_wire},
    disaster_recovery::{FollowerState, RecoveryStep, state_to_answer, step_from_request},
    drills::{DrillAction, FaultOrder, LONGEST_DURATION, drill_action},
    enrolment::{EnrolRequest, Signed, request_from_wire},
    findings::{SentReport, opinion_to_wire, report_from_wire},
    following::{self, FollowItem},
    gossip::{GossipListener, accept},
    images::{self, Archive, WantedImage},
    raft,
    raft_message::RaftMessage,
    read_index::{self, ReadIndexAnswer},
    recording::{Frame, Observation, frame_to_wire, observation_from_wire},
    refused::Refused,
    sender::Sender,
    setups::Setups,
};
use cluster_core::{
    ids::{ClusterId, LeaseEpoch, LogId, NodeId},
    lease::{Account, Renewal, RenewalAnswer},
    membership::Opinion,
    time::WallTime,
};
use futures::{Stream, StreamExt as _, stream::BoxStream};
use holdfast_common::limits::MESSAGE_BYTES;
use holdfast_guard::keeper::secret::Introduction;
use holdfast_proto::{internal as pb, internal::peer_service_server::PeerServiceServer};
use holdfast_transport::origin::Origin;
use std::{pin::Pin, sync::Arc, time::Duration};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

/// The methods that must be answered in time, whatever clients do: heartbeats, votes, leases, and questions about
/// whether a node is alive.
pub const URGENT_METHODS: &[&str] = &[
    "/holdfast.internal.v1.PeerService/Meet",
    "/holdfast.internal.v1.PeerService/Pledge",
    "/holdfast.internal.v1.PeerService/Gossip",
    "/holdfast.internal.v1.PeerService/Renew",
    "/holdfast.internal.v1.PeerService/Promise",
    "/holdfast.internal.v1.PeerService/Raft",
    "/holdfast.internal.v1.PeerService/RaftStream",
    "/holdfast.internal.v1.PeerService/Introduce",
    "/holdfast.internal.v1.PeerService/Ping",
    "/holdfast.internal.v1.PeerService/Help",
    "/holdfast.internal.v1.PeerService/Report",
    "/holdfast.internal.v1.PeerService/Poll",
];

/// Agents without a vote call it on the connection of their heartbeats. Its answer begins with the whole ledger, whose
/// encoding takes a while.
pub const FOLLOW_METHOD: &str = "/holdfast.internal.v1.PeerService/Follow";

/// Answers queued for one renewal stream. When the queue is full, further renewals wait.
const OUTBOX: usize = 16;

/// Handles the requests. Methods with a cluster id refuse the requests of other clusters.
#[tonic::async_trait]
pub trait PeerHandler: Send + Sync + 'static {
    /// Refuses a request of a sender that can't speak for this node.
    fn check_sender(&self, sender: &Sender, node: NodeId) -> Result<(), Refused>;
    /// Has a certificate signed.
    async fn enrol(&self, sender: Sender, request: EnrolRequest) -> Result<Signed, Refused>;
    /// The private key of the cluster's authority and its certificate, in PEM, for the node `from`.
    fn authority_key(&self, cluster: ClusterId, from: NodeId) -> Result<String, Refused>;
    /// The setups of the services that run here.
    fn setups(&self, cluster: ClusterId) -> Result<&Setups, Refused>;
    /// The archive of an image that a workload has recorded.
    async fn image(&self, cluster: ClusterId, wanted: WantedImage) -> Result<Archive, Refused>;
    /// The keys for secrets, for the member `from`.
    fn secret_keys(&self, cluster: ClusterId, from: NodeId) -> Result<String, Refused>;
    /// Refuses a request for another node, which may have had this agent's address before.
    fn check_recipient(&self, to: NodeId) -> Result<(), Refused>;
    async fn meet(&self, meeting: DiscoveryMessage) -> Result<DiscoveryMessage, Refused>;
    /// Returns once the change is durable.
    async fn pledge(&self, cluster_name: String, word: PledgeMessage) -> Result<PledgeAnswer, Refused>;
    /// The handler of the gossip streams.
    fn gossip_listener(&self) -> Arc<dyn GossipListener>;
    /// Returns this node's id, and cluster time if this agent knows it. Fails if the agent's main loop is stalled.
    fn ping(&self, cluster: ClusterId) -> Result<(NodeId, Option<WallTime>), Refused>;
    /// Tries to reach `subject`, which `by` can't reach.
    async fn help(&self, cluster: ClusterId, by: NodeId, subject: NodeId) -> Result<Opinion, Refused>;
    /// Handles a failure report to this voter, and another voter's lease acknowledgements.
    async fn report(
        &self,
        cluster: ClusterId,
        from: NodeId,
        sent: Option<SentReport>,
        account: Option<Account>,
    ) -> Result<(), Refused>;
    /// Whether this agent gets heartbeats from `subject`. `by` is the leader.
    async fn poll(&self, cluster: ClusterId, by: NodeId, subject: NodeId) -> Result<bool, Refused>;
    fn renew(&self, cluster: ClusterId, renewal: &Renewal) -> Result<RenewalAnswer, Refused>;
    fn promise(
        &self,
        cluster: ClusterId,
        epoch: LeaseEpoch,
        at: LogId,
        config: LogId,
    ) -> Result<(NodeId, Option<Duration>), Refused>;
    async fn raft(
        &self,
        cluster: ClusterId,
        from: NodeId,
        to: NodeId,
        kind: u32,
        payload: Vec<u8>,
    ) -> Result<Vec<u8>, Refused>;
    /// Called when a leader's Raft stream to this voter has ended, for whatever reason.
    fn raft_stream_ended(&self);
    /// Confirms that this agent leads. `known_report`: the number of the report that the caller has.
    async fn read_index(&self, cluster: ClusterId, known_report: u64) -> Result<ReadIndexAnswer, Refused>;
    async fn propose(
        &self,
        sender: Sender,
        cluster: ClusterId,
        command: Vec<u8>,
        hops: u32,
    ) -> Result<(LogId, Vec<u8>), Refused>;
    fn follow(&self, cluster: ClusterId) -> Result<BoxStream<'static, FollowItem>, Refused>;
    /// Takes the connections at a workload's address.
    fn share_connections(&self, cluster: ClusterId, list: ConnectionList) -> Result<(), Refused>;
    /// Sends test packets to a workload's address.
    async fn test_address(&self, cluster: ClusterId, test: AddressTest) -> Result<PacketsSent, Refused>;
    /// What this agent has recorded of the node.
    fn recording(&self, cluster: ClusterId, subject: NodeId) -> Result<Vec<Frame>, Refused>;
    /// Takes what the node `from` finds out about itself. Only the leader uses it.
    async fn observe(
        &self,
        cluster: ClusterId,
        from: NodeId,
        observation: Observation,
    ) -> Result<(), Refused>;
    /// Returns the key that `from` uses to communicate with the keeper of node `to`, which must be this node.
    fn introduce(&self, cluster: ClusterId, from: NodeId, to: NodeId) -> Result<Introduction, Refused>;
    async fn leave(&self, sender: Sender, accept_loss: bool) -> Result<Vec<String>, Refused>;
    /// Tries a connection. Returns how long it took, or why there is none.
    async fn probe(
        &self,
        cluster: ClusterId,
        address: String,
        within: Duration,
    ) -> Result<Result<Duration, String>, Refused>;
    /// Returns whether the drill is under way, as this voter knows it.
    fn confirm_drill(&self, cluster: ClusterId, drill: u64, action: DrillAction) -> Result<bool, Refused>;
    /// Begins this node's part in a drill.
    fn begin_fault(&self, cluster: ClusterId, order: FaultOrder) -> Result<(), Refused>;
    /// Takes a step of the recovery of the cluster by the node `from`. `to` must be this node.
    async fn follow_recovery(
        &self,
        cluster: ClusterId,
        from: NodeId,
        to: NodeId,
        step: RecoveryStep,
    ) -> Result<FollowerState, Refused>;
}

/// Creates the gRPC service.
pub fn service<H: PeerHandler>(handler: Arc<H>) -> PeerServiceServer<Peer<H>> {
    PeerServiceServer::new(Peer { handler })
        .max_decoding_message_size(MESSAGE_BYTES)
        .max_encoding_message_size(MESSAGE_BYTES)
}

pub struct Peer<H> {
    handler: Arc<H>,
}

/// Notifies the handler of a Raft stream's end when it is dropped with the stream.
struct StreamEndNotifier<H: PeerHandler>(Arc<H>);

impl<H: PeerHandler> Drop for StreamEndNotifier<H> {
    fn drop(&mut self) {
        self.0.raft_stream_ended();
    }
}

type Answers<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

#[tonic::async_trait]
impl<H: PeerHandler> pb::peer_service_server::PeerService for Peer<H> {
    async fn meet(&self, request: Request<pb::MeetRequest>) -> Result<Response<pb::MeetResponse>, Status> {
        let sender = Sender::of(&request);
        let meeting = meeting_from_request(request.into_inner());
        let meeting = meeting.ok_or_else(|| Status::invalid_argument("the sender is missing"))?;
        sender.node.check(meeting.sender.node, Some(&meeting.sender.name))?;
        Ok(Response::new(meeting_to_answer(self.handler.meet(meeting).await?)))
    }

    async fn pledge(
        &self,
        request: Request<pb::PledgeRequest>,
    ) -> Result<Response<pb::PledgeResponse>, Status> {
        let sender = Sender::of(&request);
        let mut r = request.into_inner();
        // A member that asks the founder isn't named in the message.
        if r.word() != pb::pledge_request::Word::Enquire {
            self.handler.check_sender(&sender, NodeId(r.founder))?;
        }
        let cluster_name = core::mem::take(&mut r.cluster_name);
        let word = pledge_from_request(r)
            .ok_or_else(|| Status::invalid_argument("unknown kind of pledge message"))?;
        let answer = self.handler.pledge(cluster_name, word).await?;
        Ok(Response::new(pb::PledgeResponse {
            granted: answer.granted,
            pledged_to: answer.pledged_to.map_or(0, |n| n.0),
            holds: answer.holds,
            responder: answer.responder.0,
        }))
    }

    type GossipStream = Answers<pb::Heartbeat>;

    async fn gossip(
        &self,
        request: Request<Streaming<pb::Heartbeat>>,
    ) -> Result<Response<Self::GossipStream>, Status> {
        let proof = Sender::of(&request).node;
        let from = request.extensions().get::<Origin>().and_then(Origin::remote_ip);
        Ok(Response::new(Box::pin(accept(self.handler.gossip_listener(), request.into_inner(), proof, from))))
    }

    type RenewStream = Answers<pb::RenewalAnswer>;

    async fn renew(
        &self,
        request: Request<Streaming<pb::Renewal>>,
    ) -> Result<Response<Self::RenewStream>, Status> {
        let (handler, sender) = (self.handler.clone(), Sender::of(&request));
        let (into, outbound) = mpsc::channel(OUTBOX);
        let mut inbound = request.into_inner();
        tokio::spawn(async move {
            while let Ok(Some(message)) = inbound.message().await {
                let renewal = renewal_from_wire(&message);
                let answer = handler
                    .check_sender(&sender, renewal.node)
                    .and_then(|()| handler.renew(ClusterId(message.cluster_id), &renewal));
                let answer = answer.map(|a| answer_to_wire(&a)).map_err(Status::from);
                let refused = answer.is_err();
                if into.send(answer).await.is_err() || refused {
                    break;
                }
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(outbound))))
    }

    async fn promise(
        &self,
        request: Request<pb::PromiseRequest>,
    ) -> Result<Response<pb::PromiseResponse>, Status> {
        let r = request.into_inner();
        self.handler.check_recipient(NodeId(r.to))?;
        let at = LogId { term: r.revoked_term, index: r.revoked_index };
        let config = LogId { term: r.config_term, index: r.config_index };
        let (voter, remaining) =
            self.handler.promise(ClusterId(r.cluster_id), LeaseEpoch(r.epoch), at, config)?;
        // Rounded up, as the leader must not wait for less than the remaining time.
        let remaining_us =
            remaining.map_or(0, |d| u64::try_from(d.as_nanos().div_ceil(1_000)).unwrap_or(u64::MAX));
        Ok(Response::new(pb::PromiseResponse { promised: remaining.is_some(), remaining_us, voter: voter.0 }))
    }

    async fn raft(&self, request: Request<pb::RaftRequest>) -> Result<Response<pb::RaftResponse>, Status> {
        let sender = Sender::of(&request);
        let r = request.into_inner();
        let (cluster, from, to) = (ClusterId(r.cluster_id), NodeId(r.from), NodeId(r.to));
        self.handler.check_sender(&sender, from)?;
        let payload = self.handler.raft(cluster, from, to, r.kind, r.payload).await?;
        Ok(Response::new(pb::RaftResponse { payload }))
    }

    type RaftStreamStream = Answers<pb::RaftStreamResponse>;

    async fn raft_stream(
        &self,
        request: Request<Streaming<pb::RaftStreamRequest>>,
    ) -> Result<Response<Self::RaftStreamStream>, Status> {
        let (handler, sender) = (self.handler.clone(), Sender::of(&request));
        let ended = StreamEndNotifier(handler.clone());
        let answer = move |q: RaftMessage| {
            let (handler, checked) = (handler.clone(), handler.check_sender(&sender, q.from));
            async move {
                checked?;
                handler.raft(q.cluster, q.from, q.to, q.kind, q.payload).await
            }
        };
        let answers = raft::answers(request.into_inner(), answer).inspect(move |_| {
            let _dropped_with_the_stream = &ended;
        });
        Ok(Response::new(Box::pin(answers)))
    }

    async fn propose(
        &self,
        request: Request<pb::ProposeRequest>,
    ) -> Result<Response<pb::ProposeResponse>, Status> {
        let sender = Sender::of(&request);
        let r = request.into_inner();
        let (at, reply) = self.handler.propose(sender, ClusterId(r.cluster_id), r.command, r.hops).await?;
        Ok(Response::new(pb::ProposeResponse { term: at.term, index: at.index, reply }))
    }

    async fn read_index(
        &self,
        request: Request<pb::ReadIndexRequest>,
    ) -> Result<Response<pb::ReadIndexResponse>, Status> {
        let r = request.into_inner();
        self.handler.check_recipient(NodeId(r.to))?;
        let answer = self.handler.read_index(ClusterId(r.cluster_id), r.known_report).await?;
        Ok(Response::new(read_index::to_wire(answer)))
    }

    type FollowStream = Answers<pb::FollowResponse>;

    async fn follow(
        &self,
        request: Request<pb::FollowRequest>,
    ) -> Result<Response<Self::FollowStream>, Status> {
        let r = request.into_inner();
        self.handler.check_recipient(NodeId(r.to))?;
        let items = self.handler.follow(ClusterId(r.cluster_id))?;
        let mut writer = following::Writer::default();
        let messages =
            items.flat_map(move |item| futures::stream::iter(writer.write(item).into_iter().map(Ok)));
        Ok(Response::new(Box::pin(messages)))
    }

    async fn introduce(
        &self,
        request: Request<pb::IntroduceRequest>,
    ) -> Result<Response<pb::IntroduceResponse>, Status> {
        let sender = Sender::of(&request);
        let r = request.into_inner();
        self.handler.check_sender(&sender, NodeId(r.node))?;
        let introduction = self.handler.introduce(ClusterId(r.cluster_id), NodeId(r.node), NodeId(r.to))?;
        Ok(Response::new(introduction_to_wire(introduction)))
    }

    async fn ping(&self, request: Request<pb::PingRequest>) -> Result<Response<pb::PingResponse>, Status> {
        let (node, time) = self.handler.ping(ClusterId(request.into_inner().cluster_id))?;
        Ok(Response::new(pb::PingResponse { node: node.0, time_ms: time.map_or(0, |time| time.0) }))
    }

    async fn help(&self, request: Request<pb::HelpRequest>) -> Result<Response<pb::HelpResponse>, Status> {
        let sender = Sender::of(&request);
        let r = request.into_inner();
        self.handler.check_recipient(NodeId(r.to))?;
        self.handler.check_sender(&sender, NodeId(r.from))?;
        let asked = self.handler.help(ClusterId(r.cluster_id), NodeId(r.from), NodeId(r.subject));
        let opinion = Some(opinion_to_wire(&asked.await?));
        Ok(Response::new(pb::HelpResponse { opinion }))
    }

    async fn report(
        &self,
        request: Request<pb::ReportRequest>,
    ) -> Result<Response<pb::ReportResponse>, Status> {
        let sender = Sender::of(&request);
        let r = request.into_inner();
        self.handler.check_recipient(NodeId(r.to))?;
        self.handler.check_sender(&sender, NodeId(r.from))?;
        let sent = r.report.map(report_from_wire).transpose();
        let sent = sent.map_err(|unknown| Status::invalid_argument(unknown.to_string()))?;
        let account = r.account.as_ref().map(account_from_wire);
        self.handler.report(ClusterId(r.cluster_id), NodeId(r.from), sent, account).await?;
        Ok(Response::new(pb::ReportResponse {}))
    }

    async fn poll(&self, request: Request<pb::PollRequest>) -> Result<Response<pb::PollResponse>, Status> {
        let sender = Sender::of(&request);
        let r = request.into_inner();
        self.handler.check_recipient(NodeId(r.to))?;
        self.handler.check_sender(&sender, NodeId(r.from))?;
        let asked = self.handler.poll(ClusterId(r.cluster_id), NodeId(r.from), NodeId(r.subject));
        Ok(Response::new(pb::PollResponse { hears: asked.await? }))
    }

    async fn share_connections(
        &self,
        request: Request<pb::ShareConnectionsRequest>,
    ) -> Result<Response<pb::ShareConnectionsResponse>, Status> {
        let list = ConnectionList::from_wire(request.get_ref());
        let list = list.ok_or_else(|| Status::invalid_argument("an address or a port is invalid"))?;
        self.handler.share_connections(ClusterId(request.get_ref().cluster_id), list)?;
        Ok(Response::new(pb::ShareConnectionsResponse {}))
    }

    async fn test_address(
        &self,
        request: Request<pb::TestAddressRequest>,
    ) -> Result<Response<pb::TestAddressResponse>, Status> {
        self.handler.check_sender(&Sender::of(&request), NodeId(request.get_ref().from))?;
        let cluster = ClusterId(request.get_ref().cluster_id);
        let test = AddressTest::from_wire(request.into_inner());
        let test = test.ok_or_else(|| Status::invalid_argument("the address is invalid"))?;
        let PacketsSent { is_neighbour } = self.handler.test_address(cluster, test).await?;
        Ok(Response::new(pb::TestAddressResponse { is_neighbour }))
    }

    async fn recording(
        &self,
        request: Request<pb::RecordingRequest>,
    ) -> Result<Response<pb::RecordingResponse>, Status> {
        let r = request.into_inner();
        self.handler.check_recipient(NodeId(r.to))?;
        let frames = self.handler.recording(ClusterId(r.cluster_id), NodeId(r.subject))?;
        Ok(Response::new(pb::RecordingResponse { frames: frames.iter().map(frame_to_wire).collect() }))
    }

    async fn observe(
        &self,
        request: Request<pb::ObserveRequest>,
    ) -> Result<Response<pb::ObserveResponse>, Status> {
        let sender = Sender::of(&request);
        let r = request.into_inner();
        self.handler.check_recipient(NodeId(r.to))?;
        self.handler.check_sender(&sender, NodeId(r.from))?;
        let (cluster, from) = (ClusterId(r.cluster_id), NodeId(r.from));
        self.handler.observe(cluster, from, observation_from_wire(r)).await?;
        Ok(Response::new(pb::ObserveResponse {}))
    }

    async fn probe(&self, request: Request<pb::ProbeRequest>) -> Result<Response<pb::ProbeResponse>, Status> {
        let r = request.into_inner();
        self.handler.check_recipient(NodeId(r.to))?;
        let within = Duration::from_millis(r.timeout_ms);
        let tried = self.handler.probe(ClusterId(r.cluster_id), r.address, within).await?;
        let took_us = tried.as_ref().map_or(0, |took| u64::try_from(took.as_micros()).unwrap_or(u64::MAX));
        Ok(Response::new(pb::ProbeResponse { error: tried.err(), took_us }))
    }

    async fn confirm_drill(
        &self,
        request: Request<pb::ConfirmDrillRequest>,
    ) -> Result<Response<pb::ConfirmDrillResponse>, Status> {
        let r = request.into_inner();
        self.handler.check_recipient(NodeId(r.to))?;
        let (cluster, drill) = (ClusterId(r.cluster_id), r.drill);
        let action = drill_action(r).ok_or_else(|| Status::invalid_argument("unknown action"))?;
        let active = self.handler.confirm_drill(cluster, drill, action)?;
        Ok(Response::new(pb::ConfirmDrillResponse { active }))
    }

    async fn begin_fault(
        &self,
        request: Request<pb::BeginFaultRequest>,
    ) -> Result<Response<pb::BeginFaultResponse>, Status> {
        let r = request.into_inner();
        self.handler.check_recipient(NodeId(r.to))?;
        let order = FaultOrder {
            drill: r.drill,
            drain: r.drain,
            begins_in: Duration::from_millis(r.begins_in_ms),
            ends_in: Duration::from_millis(r.ends_in_ms).min(LONGEST_DURATION),
        };
        self.handler.begin_fault(ClusterId(r.cluster_id), order)?;
        Ok(Response::new(pb::BeginFaultResponse {}))
    }

    async fn follow_recovery(
        &self,
        request: Request<pb::FollowRecoveryRequest>,
    ) -> Result<Response<pb::FollowRecoveryResponse>, Status> {
        let sender = Sender::of(&request);
        let r = request.into_inner();
        self.handler.check_sender(&sender, NodeId(r.from))?;
        let step = step_from_request(&r).ok_or_else(|| Status::invalid_argument("unknown action"))?;
        let state =
            self.handler.follow_recovery(ClusterId(r.cluster_id), NodeId(r.from), NodeId(r.to), step).await?;
        Ok(Response::new(state_to_answer(state)))
    }

    async fn leave(&self, request: Request<pb::LeaveRequest>) -> Result<Response<pb::LeaveResponse>, Status> {
        let sender = Sender::of(&request);
        let enable_again = self.handler.leave(sender, request.into_inner().accept_loss).await?;
        Ok(Response::new(pb::LeaveResponse { enable_again }))
    }

    async fn enrol(&self, request: Request<pb::EnrolRequest>) -> Result<Response<pb::EnrolResponse>, Status> {
        let sender = Sender::of(&request);
        let signed = self.handler.enrol(sender, request_from_wire(request.into_inner())).await?;
        Ok(Response::new(pb::EnrolResponse {
            certificate: signed.certificate,
            authorities: signed.authorities,
        }))
    }

    async fn get_authority(
        &self,
        request: Request<pb::GetAuthorityRequest>,
    ) -> Result<Response<pb::GetAuthorityResponse>, Status> {
        let sender = Sender::of(&request);
        let r = request.into_inner();
        self.handler.check_recipient(NodeId(r.to))?;
        self.handler.check_sender(&sender, NodeId(r.from))?;
        let authority = self.handler.authority_key(ClusterId(r.cluster_id), NodeId(r.from))?;
        Ok(Response::new(pb::GetAuthorityResponse { authority }))
    }

    async fn get_setups(
        &self,
        request: Request<pb::GetSetupsRequest>,
    ) -> Result<Response<pb::GetSetupsResponse>, Status> {
        let sender = Sender::of(&request);
        let pb::GetSetupsRequest { cluster_id, from, to, known } = request.into_inner();
        self.handler.check_recipient(NodeId(to))?;
        self.handler.check_sender(&sender, NodeId(from))?;
        let changed = self.handler.setups(ClusterId(cluster_id))?.changed_since(known);
        Ok(Response::new(pb::GetSetupsResponse { changed }))
    }

    type GetImageStream = Answers<pb::GetImageResponse>;

    async fn get_image(
        &self,
        request: Request<pb::GetImageRequest>,
    ) -> Result<Response<Self::GetImageStream>, Status> {
        let sender = Sender::of(&request);
        let pb::GetImageRequest { cluster_id, from, to, workload, id } = request.into_inner();
        self.handler.check_recipient(NodeId(to))?;
        self.handler.check_sender(&sender, NodeId(from))?;
        let archive = self.handler.image(ClusterId(cluster_id), WantedImage { workload, id }).await?;
        Ok(Response::new(Box::pin(images::to_wire(archive))))
    }

    async fn get_secret_keys(
        &self,
        request: Request<pb::GetSecretKeysRequest>,
    ) -> Result<Response<pb::GetSecretKeysResponse>, Status> {
        let pb::GetSecretKeysRequest { cluster_id, from, to } = *request.get_ref();
        self.handler.check_recipient(NodeId(to))?;
        self.handler.check_sender(&Sender::of(&request), NodeId(from))?;
        let keys = self.handler.secret_keys(ClusterId(cluster_id), NodeId(from))?;
        Ok(Response::new(pb::GetSecretKeysResponse { keys }))
    }
}
