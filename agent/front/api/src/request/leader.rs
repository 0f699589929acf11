//! Sends changes to the leader, and writes them there.

use super::{
    call::{Call, MAX_HOPS},
    change::{self, ChangeRequest},
    warnings,
};
use crate::{backend::Backend, errors, view::ApiView};
use cluster_core::{
    ids::{NodeId, RequestId},
    ledger::{Body, Reply},
    text::{
        Text,
        catalogue::{checks, requests},
    },
};
use holdfast_access::audit;
use holdfast_common::{
    clock,
    limits::{LEADER_WAIT, MESSAGE_BYTES},
};
use holdfast_node::{raft::Actor, snapshot::ClusterSnapshot};
use holdfast_proto::{ErrorReason, v1::alert_service_client::AlertServiceClient};
use std::{future::Future, sync::Arc, time::Duration};
use tokio::time;
use tonic::{Code, Request, Response, Status, transport::Channel};
use tonic_types::StatusExt as _;

/// The pause before a request goes again to a leader that can't lead or be reached.
pub(super) const ASK_AGAIN: Duration = Duration::from_millis(50);
/// Metadata key in the answer to a forwarded request: the newest entry in the state that the answer shows.
const APPLIED_METADATA: &str = "holdfast-applied";

/// State and methods that all services of the API share.
#[derive(Clone)]
pub struct Api {
    pub backend: Arc<Backend>,
}

/// The leader, if it is another agent.
struct Leader {
    node: NodeId,
    address: String,
    channel: Channel,
}

impl Api {
    /// Carries out a request that changes the ledger: with `handle` if this agent leads, and otherwise `forward` sends it
    /// to the leader. The request keeps its id when it is sent again, so it is never carried out twice.
    pub async fn change<Q, A, Forward, Handle, ForwardFuture, HandleFuture>(
        &self,
        request: Request<Q>,
        forward: Forward,
        handle: Handle,
    ) -> Result<Response<A>, Status>
    where
        Q: ChangeRequest,
        Forward: Fn(Channel, Request<Q>) -> ForwardFuture,
        ForwardFuture: Future<Output = Result<Response<A>, Status>>,
        Handle: FnOnce(Call, Q) -> HandleFuture,
        HandleFuture: Future<Output = Result<A, Status>>,
    {
        Call::check_origin(&request, &self.backend)?;
        Call::check_request_id(&request)?;
        let mut call = Call::of(&request, &self.backend);
        let mut message = request.into_inner();
        change::identify(&mut call, &mut message)?;
        let mut baseline = None;
        let before = &mut baseline;
        let handle = move |call: Call, message: Q| async move {
            self.wait_for_founders(&call).await;
            *before = self.risks();
            handle(call, message).await
        };
        let mut response = self.route(call, message, forward, handle, errors::is_without_leader).await?;
        if let Some(before) = baseline {
            warnings::copy(&self.warnings_since(&before), response.metadata_mut());
        }
        Ok(response)
    }

    /// As [`Api::change`], for what only the leader can do, and what may be done twice.
    pub async fn through_leader<Q, A, Forward, Handle, ForwardFuture, HandleFuture>(
        &self,
        request: Request<Q>,
        forward: Forward,
        handle: Handle,
    ) -> Result<Response<A>, Status>
    where
        Q: Clone,
        Forward: Fn(Channel, Request<Q>) -> ForwardFuture,
        ForwardFuture: Future<Output = Result<Response<A>, Status>>,
        Handle: FnOnce(Call, Q) -> HandleFuture,
        HandleFuture: Future<Output = Result<A, Status>>,
    {
        Call::check_origin(&request, &self.backend)?;
        let call = Call::of(&request, &self.backend);
        self.route(call, request.into_inner(), forward, handle, errors::met_no_leader).await
    }

    /// `is_worth_repeating`: whether the request is sent again after this error.
    async fn route<Q, A, Forward, Handle, ForwardFuture, HandleFuture>(
        &self,
        call: Call,
        message: Q,
        forward: Forward,
        handle: Handle,
        is_worth_repeating: fn(&Status) -> bool,
    ) -> Result<Response<A>, Status>
    where
        Q: Clone,
        Forward: Fn(Channel, Request<Q>) -> ForwardFuture,
        ForwardFuture: Future<Output = Result<Response<A>, Status>>,
        Handle: FnOnce(Call, Q) -> HandleFuture,
        HandleFuture: Future<Output = Result<A, Status>>,
    {
        if call.hops == 0 {
            self.wait_for_leader(call.remaining().min(LEADER_WAIT)).await;
        }
        let mut give_up_at = None;
        loop {
            let remaining = call.remaining();
            let Some(leader) = self.other_leader(&call)? else {
                let is_forwarded = call.hops > 0;
                let checked = self.backend.read(|ledger| ledger.check_request(call.request, call.content));
                checked.map_err(|reused| errors::rejection(&reused))?;
                let answer = time::timeout(remaining, handle(call, message)).await;
                let mut answer = Response::new(answer.map_err(|_| too_slow(remaining))??);
                if is_forwarded {
                    let applied = self.backend.read(|ledger| ledger.applied.index);
                    answer.metadata_mut().insert(APPLIED_METADATA, applied.into());
                }
                return Ok(answer);
            };
            let passed_on = forward(leader.channel.clone(), call.forward_request(message.clone()));
            let answer = tokio::select! {
                answer = time::timeout(remaining, passed_on) => answer,
                // Otherwise a request to a leader that has failed would wait until the connection times out, long after
                // the election.
                () = self.another_leads(leader.node) => {
                    self.wait_for_leader(call.remaining().min(LEADER_WAIT)).await;
                    continue;
                }
            };
            let error = match answer {
                Ok(Ok(response)) => {
                    let applied = response.metadata().get(APPLIED_METADATA);
                    let applied = applied.and_then(|index| index.to_str().ok()?.parse().ok());
                    self.backend.answers.note_shown(applied.unwrap_or_default());
                    let (metadata, message, _) = response.into_parts();
                    let mut response = Response::new(message);
                    warnings::copy(&metadata, response.metadata_mut());
                    return Ok(response);
                }
                Ok(Err(status)) if is_from_leader(&status) => forwarded_error(&status),
                Ok(Err(status)) if is_refused(status.code()) => {
                    return Err(self.unreachable(&leader, &errors::text(&status)));
                }
                Ok(Err(status)) => self.unreachable(&leader, &errors::text(&status)),
                Err(_) => {
                    return Err(self.unreachable(&leader, &checks::NO_ANSWER.with(&[&remaining])));
                }
            };
            // It has just given up the lead, was elected just now and can't lead yet, or is gone.
            if call.hops > 0 || !is_worth_repeating(&error) {
                return Err(error);
            }
            let give_up_at = *give_up_at.get_or_insert_with(|| time::Instant::now() + LEADER_WAIT);
            let left = give_up_at.saturating_duration_since(time::Instant::now());
            if left.min(call.remaining()).is_zero() {
                return Err(error);
            }
            let _ = time::timeout(ASK_AGAIN, self.another_leads(leader.node)).await;
            self.wait_for_leader(call.remaining().min(left)).await;
        }
    }

    fn unreachable(&self, leader: &Leader, cause: &Text) -> Status {
        let name = self.with_view(|view| view.name(leader.node));
        errors::leader_unreachable(&name, &leader.address, cause)
    }

    /// Waits until this agent knows another leader than `old`. It may be this agent itself.
    async fn another_leads(&self, old: NodeId) {
        let mut live = self.backend.live.clone();
        let other = live.wait_for(|live| live.leader.is_some_and(|leader| leader != old)).await.is_ok();
        if !other {
            // The agent is stopping, so it won't learn of another leader.
            std::future::pending().await
        }
    }

    /// The leader if it is another agent. `None` if it is this one.
    fn other_leader(&self, call: &Call) -> Result<Option<Leader>, Status> {
        let live = self.live();
        if live.is_leader {
            return Ok(None);
        }
        let node =
            live.leader.filter(|id| *id != self.backend.identity.node).ok_or_else(errors::no_leader)?;
        let address = live.address_of(node, &self.backend.ledger).ok_or_else(errors::no_leader)?;
        if call.hops >= MAX_HOPS {
            return Err(errors::leader_unreachable(
                &self.with_view(|view| view.name(node)),
                &address,
                &requests::TOO_MANY_HOPS.text(),
            ));
        }
        let channel = self.channel(&address)?;
        Ok(Some(Leader { node, address, channel }))
    }

    pub fn channel(&self, address: &str) -> Result<Channel, Status> {
        let cause = |e: holdfast_transport::connector::BadAddress| {
            errors::status(Code::Internal, "BAD_ADDRESS", requests::INVALID_ADDRESS.with(&[&e.to_string()]))
        };
        self.backend.client_peers.channel(address).map_err(cause)
    }

    async fn wait_for_leader(&self, at_most: Duration) {
        let mut live = self.backend.live.clone();
        let me = self.backend.identity.node;
        // An agent that was just elected can't lead yet.
        let leads = |live: &Arc<ClusterSnapshot>| live.is_leader || live.leader.is_some_and(|id| id != me);
        // The result isn't needed, as `route` looks for the leader again.
        let _ = time::timeout(at_most, live.wait_for(leads)).await;
    }

    /// Writes the change that `prepare` makes of the present state. A request that was carried out before gets the first
    /// reply, although `prepare` may refuse it by now. Returns once this agent's ledger contains the change.
    pub async fn write(
        &self,
        call: &Call,
        prepare: impl Fn() -> Result<Body, Status> + Send + Sync,
    ) -> Result<Reply, Status> {
        let earlier = || self.backend.read(|ledger| ledger.reply_to(call.request).cloned());
        if let Some(reply) = earlier() {
            return accepted(reply);
        }
        let body = match prepare() {
            Ok(body) => body,
            // A refusal counts only if it rests on everything that was committed. The ledger checks what is accepted.
            Err(_) => {
                self.confirm(call).await?;
                if let Some(reply) = earlier() {
                    return accepted(reply);
                }
                prepare()?
            }
        };
        self.write_entry(call, call.request, body).await
    }

    /// Writes a second entry that a change needs, under an id of its own.
    pub async fn write_beside(
        &self,
        call: &Call,
        prepare: impl Fn() -> Result<Body, Status> + Send + Sync,
    ) -> Result<(), Status> {
        self.write_part(call, 0, prepare).await
    }

    /// The same for a change with further entries, each of which has another `part`.
    pub async fn write_part(
        &self,
        call: &Call,
        part: u64,
        prepare: impl Fn() -> Result<Body, Status> + Send + Sync,
    ) -> Result<(), Status> {
        let mut call = call.clone();
        call.request = change::part_of(call.request, part);
        self.write(&call, prepare).await.map(drop)
    }

    /// Writes one entry. For requests that write several: each needs an id of its own.
    pub async fn write_entry(&self, call: &Call, request: RequestId, body: Body) -> Result<Reply, Status> {
        let actor = Actor { content: call.content, ..Actor::from(&call.sender) };
        let written = self.backend.raft.propose(actor, request, body).await;
        let (at, reply) = written.map_err(|error| errors::propose(&error))?;
        // This agent may have lost the lead meanwhile. Then another one has applied the entry first.
        let mut applied = self.backend.applied.clone();
        let here = time::timeout_at(call.deadline, applied.wait_for(|applied| *applied >= at.index)).await;
        if here.is_err() {
            let text = requests::RESULT_UNKNOWN.text();
            return Err(errors::status(Code::DeadlineExceeded, ErrorReason::Timeout.as_str(), text));
        }
        accepted(reply)
    }

    /// Refuses a request that an older leader wouldn't understand. It would drop the fields that it doesn't know.
    pub fn check_upgraded(&self, body: &Body) -> Result<(), Status> {
        self.backend.read(|ledger| {
            let leader = self.live().leader.and_then(|id| ledger.nodes.get(&id));
            let is_older = leader.is_some_and(|node| node.profile.feature_level < body.needed_level());
            if is_older { ledger.check_writable(body).map_err(|why| errors::rejection(&why)) } else { Ok(()) }
        })
    }

    /// Puts an action into the audit trail that has written no entry.
    pub async fn record(&self, call: &Call, subject: &str, summary: Text) {
        audit::record(self.backend.raft.clone(), &call.sender, subject, summary).await;
    }

    #[must_use]
    pub fn live(&self) -> Arc<ClusterSnapshot> {
        self.backend.live.borrow().clone()
    }

    /// Reads the current state. The closure must not block.
    pub fn with_view<R>(&self, f: impl FnOnce(&ApiView<'_>) -> R) -> R {
        self.with_view_of(&self.live(), f)
    }

    pub(super) fn with_view_of<R>(&self, live: &ClusterSnapshot, f: impl FnOnce(&ApiView<'_>) -> R) -> R {
        self.backend.read(|ledger| {
            // This host's clock may be a little behind that of the leader that ended a silence, for example.
            f(&ApiView { ledger, live, me: &self.backend.identity, now: clock::wall().max(ledger.clock) })
        })
    }
}

/// A rejection is an error.
pub(crate) fn accepted(reply: Reply) -> Result<Reply, Status> {
    match reply {
        Reply::Rejected(rejection) => Err(errors::rejection(&rejection)),
        reply => Ok(reply),
    }
}

/// Creates a client for another agent, with the limits on message size.
macro_rules! client {
    ($client:ty, $channel:expr) => {
        <$client>::new($channel)
            .max_decoding_message_size(::holdfast_common::limits::MESSAGE_BYTES)
            .max_encoding_message_size(::holdfast_common::limits::MESSAGE_BYTES)
    };
}
pub(crate) use client;

/// The alert service of another agent.
pub(crate) fn alert_service(channel: Channel) -> AlertServiceClient<Channel> {
    client!(AlertServiceClient<Channel>, channel)
}

const _: () = assert!(MESSAGE_BYTES >= 1024 * 1024, "a status with a thousand nodes must fit");

pub(crate) fn too_slow(remaining: Duration) -> Status {
    let text = requests::TIMEOUT.with(&[&remaining]);
    errors::status(Code::DeadlineExceeded, ErrorReason::Timeout.as_str(), text)
}

/// Whether the error comes from the leader, and not from the network.
fn is_from_leader(status: &Status) -> bool {
    status.get_details_error_info().is_some_and(|info| info.domain == errors::DOMAIN)
}

/// Whether the transport or an agent that doesn't lead has refused the request, and would refuse it again.
const fn is_refused(code: Code) -> bool {
    !matches!(code, Code::Unavailable | Code::Unknown | Code::Internal | Code::Cancelled)
}

/// Copies the leader's error without the headers of the transport, which are valid for one hop only.
fn forwarded_error(status: &Status) -> Status {
    let mut metadata = tonic::metadata::MetadataMap::new();
    if let Some(leader) = status.metadata().get(errors::LEADER_METADATA) {
        metadata.insert(errors::LEADER_METADATA, leader.clone());
    }
    let details = status.details().to_vec().into();
    Status::with_details_and_metadata(status.code(), status.message(), details, metadata)
}
