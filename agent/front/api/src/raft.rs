//! `RaftService`: the Raft state of this agent, and changes of the voters. Each agent has its own state, so only changes
//! are forwarded to the leader.

use crate::{
    errors,
    request::{
        action::update_unless,
        call::Call,
        leader::{Api, client},
    },
    view::{ApiView, timestamp},
};
use cluster_core::{
    any_error::AnyError,
    ids::NodeId,
    ledger::{Body, VoterSettings},
    text::catalogue::requests,
    voters,
};
use holdfast_node::raft::Actor;
use holdfast_proto::{
    ErrorReason,
    v1::{self, raft_service_client::RaftServiceClient, raft_service_server::RaftService},
};
use tokio::time;
use tonic::{Code, Request, Response, Status, transport::Channel};

pub struct RaftApi(pub Api);

fn at(channel: Channel) -> RaftServiceClient<Channel> {
    client!(RaftServiceClient<Channel>, channel)
}

async fn transfer_and_record(api: Api, call: Call, to: NodeId, name: String) -> Result<(), Status> {
    api.backend.raft.transfer_leader(to).await.map_err(|e| errors::propose(&e))?;
    let summary = requests::LEADER_TRANSFERRED.with(&[&name]);
    api.record(&call, &name, summary).await;
    Ok(())
}

#[tonic::async_trait]
impl RaftService for RaftApi {
    async fn get_raft_status(
        &self,
        request: Request<v1::GetRaftStatusRequest>,
    ) -> Result<Response<v1::GetRaftStatusResponse>, Status> {
        let respond = self.0.catch_up(&Call::of(&request, &self.0.backend)).await;
        let raft = self.0.backend.raft.view();
        let live = self.0.live();
        let me = &self.0.backend.identity;
        let online = self.0.with_view(|view| view.voters_online());
        // The configuration has the addresses that voters had when the cluster was founded.
        let address_of = |id: NodeId, founded: &String| {
            live.address_of(id, &self.0.backend.ledger).unwrap_or_else(|| founded.clone())
        };
        let describe = |view: &ApiView<'_>, id: NodeId, address: &String, online: bool| v1::RaftVoter {
            id: id.to_string(),
            name: view.name(id),
            address: address_of(id, address),
            online,
            leader: live.leader == Some(id),
        };
        let voters = self.0.with_view(|view| {
            let voter = |(id, address): (&NodeId, &String)| describe(view, *id, address, online.contains(id));
            live.voters.iter().map(voter).collect()
        });
        let learners = self.0.with_view(|view| {
            let learner =
                |(id, address): &(NodeId, String)| describe(view, *id, address, view.is_online(*id));
            // Without a vote, the agent's own log may be old.
            let known = raft.learners.iter().filter(|_| live.is_voter);
            known.filter(|(id, _)| !live.voters.contains_key(id)).map(learner).collect()
        });
        let settings = self.0.backend.read(voters::settings);
        Ok(respond(v1::GetRaftStatusResponse {
            role: raft.role.to_owned(),
            leader: live.leader.map(|id| self.0.with_view(|view| view.name(id))),
            term: raft.term,
            last_log_index: raft.last_log,
            committed_index: raft.committed,
            applied_index: raft.applied,
            snapshot_index: raft.snapshot,
            log_entries: raft.log_entries,
            voters,
            observed_by: me.name.clone(),
            learners,
            voters_max: settings.count,
            voter_timeout_ms: settings.timeout_ms,
            changing: raft.changing,
        }))
    }

    async fn transfer_leader(
        &self,
        request: Request<v1::TransferLeaderRequest>,
    ) -> Result<Response<v1::TransferLeaderResponse>, Status> {
        let handle = async |call: Call, message: v1::TransferLeaderRequest| {
            let found = self.0.with_view(|view| view.find_node(&message.node));
            let to = found.ok_or_else(|| errors::node_not_found(&message.node))?;
            let (name, online) = self.0.with_view(|view| (view.name(to), view.voters_online()));
            let live = self.0.live();
            let refused = |text: String| errors::status(Code::FailedPrecondition, "CANNOT_LEAD", text);
            if !live.voters.contains_key(&to) {
                return Err(refused(format!(
                    "{name} has no vote, and only voters can lead (`holdfast raft status` names them)"
                )));
            }
            if !online.contains(&to) {
                return Err(refused(format!("{name} isn't online: choose another voter")));
            }
            let leads = to == self.0.backend.identity.node;
            if !leads {
                // The agent that forwarded the request cancels it when the leader changes. The record must still be written.
                let transfer = tokio::spawn(transfer_and_record(self.0.clone(), call, to, name.clone()));
                transfer.await.map_err(|error| Status::internal(error.to_string()))??;
            }
            Ok(v1::TransferLeaderResponse { leader: name, action: update_unless(leads).into() })
        };
        let forward = |channel, request| async move { at(channel).transfer_leader(request).await };
        let earlier_leader = self.0.with_view(|view| view.live.leader.map(|leader| view.name(leader)));
        let mut response = self.0.through_leader(request, forward, handle).await?;
        // A forwarded request goes to the new leader, too, which has nothing left to do.
        let answer = response.get_mut();
        if earlier_leader.is_some_and(|earlier| earlier != answer.leader) {
            answer.set_action(v1::PlanAction::Update);
        }
        Ok(response)
    }

    async fn set_voters(
        &self,
        request: Request<v1::SetVotersRequest>,
    ) -> Result<Response<v1::SetVotersResponse>, Status> {
        let handle = async |call: Call, message: v1::SetVotersRequest| {
            let before = self.0.backend.read(voters::settings);
            let timeout_ms = if message.timeout_ms > 0 { message.timeout_ms } else { before.timeout_ms };
            let voters = VoterSettings { count: message.count, timeout_ms };
            let action = self.0.action(&call, |_| update_unless(voters == before));
            self.0.write(&call, || Ok(Body::VotersSet { voters })).await?;
            Ok(v1::SetVotersResponse { action })
        };
        let forward = |channel, request| async move { at(channel).set_voters(request).await };
        self.0.change(request, forward, handle).await
    }

    async fn take_snapshot(
        &self,
        request: Request<v1::TakeSnapshotRequest>,
    ) -> Result<Response<v1::TakeSnapshotResponse>, Status> {
        let call = super::request::call::Call::of(&request, &self.0.backend);
        if !self.0.live().is_voter {
            let text = format!(
                "{} has no vote, so it keeps no log; ask a voter (`holdfast raft status` names them)",
                self.0.backend.identity.name
            );
            return Err(errors::status(Code::FailedPrecondition, "NOT_A_VOTER", text));
        }
        match time::timeout(call.remaining(), self.0.backend.raft.take_snapshot()).await {
            Ok(Ok(snapshot_index)) => {
                let name = &self.0.backend.identity.name;
                let summary = requests::SNAPSHOT_TAKEN.with(&[&name]);
                self.0.record(&call, name, summary).await;
                Ok(Response::new(v1::TakeSnapshotResponse { snapshot_index }))
            }
            Ok(Err(e)) => Err(errors::propose(&e)),
            Err(_) => {
                let text =
                    "the snapshot isn't ready yet and is still being written; see `holdfast raft status`";
                Err(errors::status(Code::DeadlineExceeded, ErrorReason::Timeout.as_str(), text))
            }
        }
    }

    async fn preview_recovery(
        &self,
        _: Request<v1::PreviewRecoveryRequest>,
    ) -> Result<Response<v1::PreviewRecoveryResponse>, Status> {
        let me = &self.0.backend.identity;
        let found = self.0.backend.recovery.preview().await.map_err(not_recovered)?;
        let members = found.members.into_iter().map(|member| v1::RecoveryMember {
            name: member.name,
            voter: member.votes,
            reachable: member.reachable,
            workloads: member.workloads,
        });
        let lost_data = found.lost_data.into_iter().map(|data| v1::LostData {
            workload: data.workload,
            index: data.index,
            node: data.node,
            saved_at: data.saved_at.map(timestamp),
            has_copies: data.has_copies,
        });
        Ok(Response::new(v1::PreviewRecoveryResponse {
            observed_by: me.name.clone(),
            cluster: me.cluster_name.clone(),
            leaderless_for_ms: u64::try_from(found.leaderless.as_millis()).unwrap_or(u64::MAX),
            last_log_index: found.last_index,
            last_entry_at: Some(timestamp(found.last_entry_at)),
            from_copy: found.from_copy,
            members: members.collect(),
            singletons: found.singletons,
            lost_minority: found.lost_minority,
            lost_data: lost_data.collect(),
        }))
    }

    async fn recover_cluster(
        &self,
        request: Request<v1::RecoverClusterRequest>,
    ) -> Result<Response<v1::RecoverClusterResponse>, Status> {
        let call = super::request::call::Call::of(&request, &self.0.backend);
        let off = request.into_inner().off;
        let actor = Actor::from(&call.sender);
        let done = self.0.backend.recovery.recover(actor, off).await.map_err(not_recovered)?;
        Ok(Response::new(v1::RecoverClusterResponse {
            cluster_id: done.cluster.to_string(),
            kept_in: done.kept_in.display().to_string(),
            unconfirmed: done.unconfirmed,
        }))
    }
}

fn not_recovered(why: AnyError) -> Status {
    errors::status(Code::FailedPrecondition, "NOT_RECOVERABLE", why)
}
