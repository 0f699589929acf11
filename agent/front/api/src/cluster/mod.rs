//! `ClusterService`: the cluster's status, its nodes, commands to nodes, and events.

mod profile;
pub(super) mod status_server;
mod watch;

use crate::{
    errors,
    request::{
        action::update_unless,
        call::Call,
        leader::{Api, client},
        page,
        read::Reading,
    },
    view::timestamp,
    workload::lineage,
};
use cluster_core::{
    ids::{LeaseEpoch, NodeId},
    ledger::{Body, Ledger, LossScope, NodeState, Scheduling},
    profile_change::Step,
    text::{Text, catalogue::status},
};
use futures::stream::BoxStream;
use holdfast_language::facts;
use holdfast_proto::v1::{
    self, cluster_service_client::ClusterServiceClient, cluster_service_server::ClusterService,
};
use prost::{Message as _, bytes::Bytes};
use std::time::{Duration, Instant};
use tonic::{Code, Request, Response, Status, transport::Channel};

#[derive(Clone)]
pub struct ClusterApi(pub Api);

fn at(channel: Channel) -> ClusterServiceClient<Channel> {
    client!(ClusterServiceClient<Channel>, channel)
}

#[tonic::async_trait]
impl ClusterService for ClusterApi {
    /// Clients get the same from [`status_server`].
    async fn get_status(
        &self,
        request: Request<v1::GetStatusRequest>,
    ) -> Result<Response<v1::GetStatusResponse>, Status> {
        let encoded = self.encoded_status(request).await?.into_inner();
        let status = v1::GetStatusResponse::decode(encoded);
        status.map(Response::new).map_err(|error| Status::internal(error.to_string()))
    }

    async fn list_nodes(
        &self,
        request: Request<v1::ListNodesRequest>,
    ) -> Result<Response<v1::ListNodesResponse>, Status> {
        let answer = |reading: &Reading<'_>, message| nodes(reading, &message);
        self.0.read_or_stale(request, answer).await
    }

    async fn get_node(
        &self,
        request: Request<v1::GetNodeRequest>,
    ) -> Result<Response<v1::GetNodeResponse>, Status> {
        let answer = |reading: &Reading<'_>, message: v1::GetNodeRequest| {
            check_age(reading)?;
            let node =
                reading.view(|view| view.find_node(&message.node).map(|id| view.node_with_limitations(id)));
            let node = node.ok_or_else(|| errors::node_not_found(&message.node))?;
            Ok(v1::GetNodeResponse { node: Some(v1::Node { stale: reading.stale, ..node }) })
        };
        self.0.read_or_stale(request, answer).await
    }

    async fn drain_node(
        &self,
        request: Request<v1::DrainNodeRequest>,
    ) -> Result<Response<v1::DrainNodeResponse>, Status> {
        let handle = async |call: Call, message: v1::DrainNodeRequest| {
            let after_ms = message.stop_jobs_after_ms;
            // The newest order counts, also one without a limit.
            let has_limit =
                |id| self.0.backend.read(|l| l.nodes.get(&id).is_some_and(|node| node.job_limit.is_some()));
            let sets_limit = after_ms.is_some() || self.find(&message.node).is_ok_and(has_limit);
            let is_unchanged = match self.scheduling(&message.node) {
                Some(Scheduling::Drained) => true,
                Some(Scheduling::Draining) => !sets_limit && !message.accept_loss,
                _ => false,
            };
            let action = self.0.action(&call, |_| update_unless(is_unchanged));
            self.accept_loss(&call, &message.node, message.accept_loss).await?;
            if sets_limit {
                self.0
                    .write_beside(&call, || {
                        Ok(Body::JobsLimited { node: self.find(&message.node)?, after_ms })
                    })
                    .await?;
            }
            let node = self.write_command(&call, &message.node, |node| Body::NodeDraining { node }).await?;
            Ok(v1::DrainNodeResponse { node: Some(self.node(node)), action })
        };
        let forward = |channel, request| async move { at(channel).drain_node(request).await };
        self.0.change(request, forward, handle).await
    }

    async fn undrain_node(
        &self,
        request: Request<v1::UndrainNodeRequest>,
    ) -> Result<Response<v1::UndrainNodeResponse>, Status> {
        let handle = async |call: Call, message: v1::UndrainNodeRequest| {
            let is_eligible = self.scheduling(&message.node) == Some(Scheduling::Eligible);
            let action = self.0.action(&call, |_| update_unless(is_eligible));
            let node = self.write_command(&call, &message.node, |node| Body::NodeUndrained { node }).await?;
            Ok(v1::UndrainNodeResponse { node: Some(self.node(node)), action })
        };
        let forward = |channel, request| async move { at(channel).undrain_node(request).await };
        self.0.change(request, forward, handle).await
    }

    async fn stop_cluster(
        &self,
        request: Request<v1::StopClusterRequest>,
    ) -> Result<Response<v1::StopClusterResponse>, Status> {
        let handle = async |call: Call, _: v1::StopClusterRequest| {
            let action = self.0.action(&call, |ledger| update_unless(ledger.cluster_stop.is_some()));
            self.0.write(&call, || Ok(Body::ClusterStopOrdered)).await?;
            Ok(v1::StopClusterResponse { action })
        };
        let forward = |channel, request| async move { at(channel).stop_cluster(request).await };
        self.0.change(request, forward, handle).await
    }

    async fn start_cluster(
        &self,
        request: Request<v1::StartClusterRequest>,
    ) -> Result<Response<v1::StartClusterResponse>, Status> {
        let handle = async |call: Call, _: v1::StartClusterRequest| {
            let action = self.0.action(&call, |ledger| update_unless(ledger.cluster_stop.is_none()));
            self.0.write(&call, || Ok(Body::ClusterStarted)).await?;
            Ok(v1::StartClusterResponse { action })
        };
        let forward = |channel, request| async move { at(channel).start_cluster(request).await };
        self.0.change(request, forward, handle).await
    }

    async fn get_profile(
        &self,
        request: Request<v1::GetProfileRequest>,
    ) -> Result<Response<v1::GetProfileResponse>, Status> {
        let answer =
            |reading: &Reading<'_>, _: &Call, _| Ok(reading.view(|view| profile::describe(view.ledger)));
        self.0.read(request, answer).await
    }

    async fn set_profile(
        &self,
        request: Request<v1::SetProfileRequest>,
    ) -> Result<Response<v1::SetProfileResponse>, Status> {
        let handle = async |call: Call, message: v1::SetProfileRequest| {
            let profile = message.profile.as_str();
            let action =
                self.0.action(&call, |ledger| update_unless(ledger.wanted_profile() == Some(profile)));
            self.0
                .write(&call, || Ok(Body::ProfileChanged(Step::Ordered { profile: profile.to_owned() })))
                .await?;
            Ok(v1::SetProfileResponse { action })
        };
        let forward = |channel, request| async move { at(channel).set_profile(request).await };
        self.0.change(request, forward, handle).await
    }

    async fn remove_node(
        &self,
        request: Request<v1::RemoveNodeRequest>,
    ) -> Result<Response<v1::RemoveNodeResponse>, Status> {
        let handle = async |call: Call, message: v1::RemoveNodeRequest| {
            let mut losing = Vec::new();
            if let Ok(node) = self.find(&message.node) {
                losing = self
                    .0
                    .backend
                    .read(|ledger| lineage::check_removal(ledger, node, message.accept_lost_writes))?;
            }
            self.accept_loss(&call, &message.node, message.accept_loss).await?;
            let epoch = |id| self.0.backend.read(|l| l.nodes.get(&id).map(|n| n.epoch).unwrap_or_default());
            let removed = |node| Body::NodeRemoved { node, epoch: epoch(node) };
            let units = self.find(&message.node).map(|node| self.0.backend.read(|l| units_of(l, node)));
            self.0.write(&call, || Ok(removed(self.find(&message.node)?))).await?;
            for (part, name) in (1..).zip(&losing) {
                // If no copy is ready, the volume's problem names the command for later.
                let _refused = lineage::accept_loss(&self.0, &call, name, part).await;
            }
            Ok(v1::RemoveNodeResponse { units: units.unwrap_or_default() })
        };
        let forward = |channel, request| async move { at(channel).remove_node(request).await };
        self.0.change(request, forward, handle).await
    }

    async fn confirm_node_off(
        &self,
        request: Request<v1::ConfirmNodeOffRequest>,
    ) -> Result<Response<v1::ConfirmNodeOffResponse>, Status> {
        let handle = async |call: Call, message: v1::ConfirmNodeOffRequest| {
            self.0.confirm(&call).await?;
            let node = self.find(&message.node)?;
            let (is_dead, is_repeated) = self.0.backend.read(|ledger| {
                let is_dead = ledger.nodes.get(&node).is_some_and(|known| known.state == NodeState::Dead);
                (is_dead, ledger.reply_to(call.request).is_some())
            });
            if is_dead
                && !is_repeated
                && let Some(why) = self.0.backend.recovery.why_not_off(node).await
            {
                return Err(errors::status(Code::FailedPrecondition, "NOT_OFF", why));
            }
            let confirmed = || {
                let (epoch, changed_at) = self.0.backend.read(|ledger| {
                    let known = ledger.nodes.get(&node);
                    let epoch =
                        known.and_then(|n| n.death.as_ref()).map_or_else(LeaseEpoch::default, |d| d.epoch);
                    (epoch, known.map(|n| timestamp(n.changed_at)))
                });
                if message.dead_since.is_some() && message.dead_since != changed_at {
                    return Err(errors::returned_meanwhile(&message.node));
                }
                let by = call.sender.name.to_string();
                Ok(Body::NodeConfirmedOff { node, epoch, by, evidence: Vec::new() })
            };
            self.0.write(&call, confirmed).await?;
            Ok(v1::ConfirmNodeOffResponse { node: Some(self.node(node)) })
        };
        let forward = |channel, request| async move { at(channel).confirm_node_off(request).await };
        self.0.change(request, forward, handle).await
    }

    /// Never forwarded: the observers of a dead node have its recording, and each agent can ask them.
    async fn get_node_recording(
        &self,
        request: Request<v1::GetNodeRecordingRequest>,
    ) -> Result<Response<v1::GetNodeRecordingResponse>, Status> {
        Call::check_origin(&request, &self.0.backend)?;
        let respond = self.0.catch_up(&Call::of(&request, &self.0.backend)).await;
        let node = self.find(&request.into_inner().node)?;
        let cluster = self.0.live().cluster.ok_or_else(errors::no_leader)?;
        let (frames, kept_by) = self.0.backend.archive.find(cluster, node).await;
        Ok(respond(self.0.with_view(|view| view.recording(node, &frames, &kept_by))))
    }

    type WatchEventsStream = BoxStream<'static, Result<v1::WatchEventsResponse, Status>>;

    /// Never forwarded. Every agent has the ledger's events, and suspicions are local to an agent.
    async fn watch_events(
        &self,
        request: Request<v1::WatchEventsRequest>,
    ) -> Result<Response<Self::WatchEventsStream>, Status> {
        let respond = self.0.catch_up(&Call::of(&request, &self.0.backend)).await;
        Ok(respond(watch::stream(&self.0.backend, &request.into_inner())))
    }
}

impl ClusterApi {
    pub async fn encoded_status(
        &self,
        request: Request<v1::GetStatusRequest>,
    ) -> Result<Response<Bytes>, Status> {
        let answer = |reading: &Reading<'_>, _| Ok(self.status(reading));
        self.0.read_or_stale(request, answer).await
    }

    fn scheduling(&self, node: &str) -> Option<Scheduling> {
        let id = self.find(node).ok()?;
        self.0.backend.read(|ledger| Some(ledger.nodes.get(&id)?.scheduling))
    }

    /// The encoded status, with a note if a drill is under way. Voters know that.
    fn status(&self, reading: &Reading<'_>) -> Bytes {
        let drill = self.0.backend.drills.register().remaining(Instant::now()).or(reading.drill);
        let mut reading = reading.clone();
        reading.drill = drill;
        reading.status(|status| {
            if let Some(left) = drill {
                let left = Duration::from_secs(left.as_secs() + 1);
                insert_reason(status, 0, &status::DRILL_RUNNING.with(&[&left]));
            }
            self.add_local_notes(status);
        })
    }

    /// Names this agent as the observer, and adds its own notes.
    fn add_local_notes(&self, status: &mut v1::GetStatusResponse) {
        status.observed_by.clone_from(&self.0.backend.identity.name);
        let live = self.0.live();
        for note in live.unreached.iter().map(|unreached| &unreached.why).chain(&live.notes) {
            if !status.reasons.iter().any(|reason| note == reason) {
                insert_reason(status, status.reasons.len(), note);
            }
        }
    }

    fn node(&self, id: NodeId) -> v1::Node {
        self.0.with_view(|view| view.node(id))
    }

    fn find(&self, name_or_id: &str) -> Result<NodeId, Status> {
        let found = self.0.with_view(|view| view.find_node(name_or_id));
        found.ok_or_else(|| errors::node_not_found(name_or_id))
    }

    /// Writes that workloads may go on without newer data on this node, if the request says so.
    async fn accept_loss(&self, call: &Call, node: &str, is_accepted: bool) -> Result<(), Status> {
        if !is_accepted {
            return Ok(());
        }
        self.0.write_beside(call, || Ok(Body::LossAccepted(LossScope::Node(self.find(node)?)))).await
    }

    async fn write_command(
        &self,
        call: &Call,
        name: &str,
        body: impl Fn(NodeId) -> Body + Send + Sync,
    ) -> Result<NodeId, Status> {
        self.0.write(call, || Ok(body(self.find(name)?))).await?;
        self.find(name)
    }
}

/// The units of workloads that a member has. One that has left has disabled them.
fn units_of(ledger: &Ledger, node: NodeId) -> Vec<String> {
    let member = ledger.nodes.get(&node).filter(|node| node.state != NodeState::Left);
    member.map(|node| node.profile.units.keys().cloned().collect()).unwrap_or_default()
}

fn nodes(reading: &Reading<'_>, message: &v1::ListNodesRequest) -> Result<v1::ListNodesResponse, Status> {
    check_age(reading)?;
    let stale = reading.stale;
    let page = reading.view(|view| {
        let key = |id: &NodeId| format!("{}/{id}", view.name(*id));
        let show = |id: &NodeId| v1::Node { stale, ..view.node(*id) };
        page::paginate(view.node_ids(), key, message.page_size, &message.page_token, show)
    })?;
    Ok(v1::ListNodesResponse { nodes: page.items, next_page_token: page.next })
}

/// Refuses to show a state that is older than what this agent has shown before.
fn check_age(reading: &Reading<'_>) -> Result<(), Status> {
    if reading.is_behind() { Err(errors::behind()) } else { Ok(()) }
}

fn insert_reason(status: &mut v1::GetStatusResponse, position: usize, reason: &Text) {
    status.reasons_facts.insert(position, facts::of(reason).unwrap_or_default());
    status.reasons.insert(position, reason.to_string());
}
