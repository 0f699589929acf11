//! `WorkloadService`: workloads, commands to them, and their logs.

mod archives;
mod backups;
mod data_paths;
mod databases;
pub(crate) mod exec;
pub(crate) mod lineage;
mod maintenance;
pub mod moves;
mod password_change;
pub(super) mod plan;
mod plan_abilities;
mod plan_files;
mod plan_hosts;
mod plan_links;
mod projects;
pub(crate) mod repositories;
mod rollback;
mod specs;
mod stop_estimates;
mod transfers;

use crate::{
    errors, logs,
    request::{
        action::{is_started, update_unless},
        call::Call,
        leader::{Api, client},
        page,
        read::Reading,
    },
    view::answer_size::without_excess_facts,
};
use cluster_core::{
    ids::Generation,
    ledger::{Body, Ledger, LossScope, RehearsalChange, Reply, Workload},
};
use futures::{future, stream::BoxStream};
use holdfast_proto::v1::{
    self, workload_service_client::WorkloadServiceClient, workload_service_server::WorkloadService,
};
use tonic::{Code, Request, Response, Status, Streaming, transport::Channel};

pub struct WorkloadApi(pub Api);

fn at(channel: Channel) -> WorkloadServiceClient<Channel> {
    client!(WorkloadServiceClient<Channel>, channel)
}

#[tonic::async_trait]
impl WorkloadService for WorkloadApi {
    async fn apply_workloads(
        &self,
        mut request: Request<v1::ApplyWorkloadsRequest>,
    ) -> Result<Response<v1::ApplyWorkloadsResponse>, Status> {
        // Here, because the leader may be of the previous release. The leader reports what is invalid.
        let specs = self.0.backend.read(|ledger| specs::complete(ledger, &mut request.get_mut().specs));
        self.0.check_upgraded(&Body::WorkloadsApplied { specs, if_version: None })?;
        let handle = async |call: Call, message: v1::ApplyWorkloadsRequest| self.apply(&call, message).await;
        let forward = |channel, request| async move { at(channel).apply_workloads(request).await };
        self.0.change(request, forward, handle).await
    }

    async fn list_workloads(
        &self,
        request: Request<v1::ListWorkloadsRequest>,
    ) -> Result<Response<v1::ListWorkloadsResponse>, Status> {
        let answer = |reading: &Reading<'_>, _: &Call, message: v1::ListWorkloadsRequest| {
            let page = reading.view(|view| {
                let names: Vec<&String> = view.ledger.listed_workloads().map(|(name, _)| name).collect();
                let convert = view.workload_converter();
                let show = |name: &&String| convert(name, &view.ledger.workloads[*name]);
                page::paginate(names, |name| (*name).clone(), message.page_size, &message.page_token, show)
            })?;
            Ok(v1::ListWorkloadsResponse { workloads: page.items, next_page_token: page.next })
        };
        self.0.read(request, answer).await
    }

    async fn get_workload(
        &self,
        request: Request<v1::GetWorkloadRequest>,
    ) -> Result<Response<v1::GetWorkloadResponse>, Status> {
        let answer = |_: &Reading<'_>, _: &Call, message: v1::GetWorkloadRequest| {
            Ok(v1::GetWorkloadResponse { workload: Some(self.show(&message.name)?) })
        };
        self.0.read(request, answer).await
    }

    async fn stop_workload(
        &self,
        request: Request<v1::StopWorkloadRequest>,
    ) -> Result<Response<v1::StopWorkloadResponse>, Status> {
        let handle = async |call: Call, message: v1::StopWorkloadRequest| {
            let v1::StopWorkloadRequest { name, accept_loss } = message;
            let action = self.0.action(&call, |ledger| {
                let is_stopped = ledger.workloads.get(&name).is_some_and(|known| known.stopped);
                let starts_with_cluster =
                    ledger.cluster_stop.as_ref().is_some_and(|stop| stop.workloads.contains(&name));
                update_unless(!accept_loss && is_stopped && !starts_with_cluster)
            });
            self.accept_loss(&call, &name, None, accept_loss).await?;
            self.write_command(&call, &name, Body::WorkloadStopped { name: name.clone() }).await?;
            Ok(v1::StopWorkloadResponse { workload: Some(self.show(&name)?), action })
        };
        let forward = |channel, request| async move { at(channel).stop_workload(request).await };
        self.0.change(request, forward, handle).await
    }

    async fn start_workload(
        &self,
        request: Request<v1::StartWorkloadRequest>,
    ) -> Result<Response<v1::StartWorkloadResponse>, Status> {
        let handle = async |call: Call, message: v1::StartWorkloadRequest| {
            let v1::StartWorkloadRequest { name, accept_loss } = message;
            let action = self.0.action(&call, |ledger| {
                update_unless(!accept_loss && ledger.workloads.get(&name).is_some_and(is_started))
            });
            let start = Body::WorkloadStarted { name: name.clone() };
            if accept_loss {
                // A start that is refused must not give up any data.
                self.0
                    .backend
                    .read(|ledger| ledger.check_cluster_runs_for(&start))
                    .map_err(|why| errors::rejection(&why))?;
                lineage::accept_loss(&self.0, &call, &name, 1).await?;
            }
            self.accept_loss(&call, &name, None, accept_loss).await?;
            self.write_command(&call, &name, start).await?;
            Ok(v1::StartWorkloadResponse { workload: Some(self.show(&name)?), action })
        };
        let forward = |channel, request| async move { at(channel).start_workload(request).await };
        self.0.change(request, forward, handle).await
    }

    async fn restart_workload(
        &self,
        request: Request<v1::RestartWorkloadRequest>,
    ) -> Result<Response<v1::RestartWorkloadResponse>, Status> {
        let handle = async |call: Call, v1::RestartWorkloadRequest { name, generation }| {
            let command = match generation.map(Generation) {
                Some(generation) => Body::InstanceRestartOrdered { name: name.clone(), generation },
                None => Body::WorkloadRestarted { name: name.clone() },
            };
            self.0.backend.read(|ledger| plan_abilities::check_restart(ledger, &name))?;
            self.write_command(&call, &name, command).await?;
            Ok(v1::RestartWorkloadResponse { workload: Some(self.show(&name)?) })
        };
        let forward = |channel, request| async move { at(channel).restart_workload(request).await };
        self.0.change(request, forward, handle).await
    }

    async fn reload_workload(
        &self,
        request: Request<v1::ReloadWorkloadRequest>,
    ) -> Result<Response<v1::ReloadWorkloadResponse>, Status> {
        let handle = async |call: Call, v1::ReloadWorkloadRequest { name }| {
            self.write_command(&call, &name, Body::WorkloadReloaded { name: name.clone() }).await?;
            Ok(v1::ReloadWorkloadResponse { workload: Some(self.show(&name)?) })
        };
        let forward = |channel, request| async move { at(channel).reload_workload(request).await };
        self.0.change(request, forward, handle).await
    }

    async fn set_maintenance(
        &self,
        request: Request<v1::SetMaintenanceRequest>,
    ) -> Result<Response<v1::SetMaintenanceResponse>, Status> {
        let handle = async |call: Call, message| maintenance::set(&self.0, &call, &message).await;
        let forward = |channel, request| async move { at(channel).set_maintenance(request).await };
        self.0.change(request, forward, handle).await
    }

    async fn rollback_workload(
        &self,
        request: Request<v1::RollbackWorkloadRequest>,
    ) -> Result<Response<v1::RollbackWorkloadResponse>, Status> {
        let handle = async |call: Call, message: v1::RollbackWorkloadRequest| {
            let v1::RollbackWorkloadRequest { name, version } = message;
            rollback::run(&self.0, &call, &name, version).await?;
            Ok(v1::RollbackWorkloadResponse { workload: Some(self.show(&name)?) })
        };
        let forward = |channel, request| async move { at(channel).rollback_workload(request).await };
        self.0.change(request, forward, handle).await
    }

    async fn migrate_workload(
        &self,
        request: Request<v1::MigrateWorkloadRequest>,
    ) -> Result<Response<v1::MigrateWorkloadResponse>, Status> {
        let handle = async |call: Call, message: v1::MigrateWorkloadRequest| {
            let v1::MigrateWorkloadRequest { name, index, to, accept_loss } = message;
            let target = databases::find(&self.0, &to)?;
            // Without the consent, the instance would return to its directory at once.
            let leaves_directory =
                self.0.backend.read(|ledger| lineage::check_move(ledger, &name, target, accept_loss))?;
            let moved = || {
                let live = self.0.live();
                // For a database the ledger names the right command.
                let is_database = |ledger: &cluster_core::ledger::Ledger| {
                    ledger.workloads.get(&name).is_some_and(|found| found.spec.storage.has_servers())
                };
                self.0.backend.read(|ledger| {
                    if is_database(ledger) {
                        Ok(())
                    } else {
                        moves::check(ledger, &live, &name, index, target)
                    }
                })?;
                Ok(Body::WorkloadMoved { name: name.clone(), index, to: target })
            };
            if leaves_directory {
                self.0.backend.read(|ledger| {
                    let consent = Body::LossAccepted(LossScope::Workload(name.clone(), index));
                    let (accepted, _) = plan::apply_to_copy(ledger, &call.sender.name, consent)?;
                    moves::check(&accepted, &self.0.live(), &name, index, target)
                })?;
                self.accept_loss(&call, &name, index, true).await?;
            }
            self.0.write(&call, moved).await?;
            // Only now, so that a move that is refused leaves no consent behind.
            self.accept_loss(&call, &name, index, accept_loss && !leaves_directory).await?;
            Ok(v1::MigrateWorkloadResponse { workload: Some(self.show(&name)?) })
        };
        let forward = |channel, request| async move { at(channel).migrate_workload(request).await };
        self.0.change(request, forward, handle).await
    }

    async fn switch_primary(
        &self,
        request: Request<v1::SwitchPrimaryRequest>,
    ) -> Result<Response<v1::SwitchPrimaryResponse>, Status> {
        let handle = async |call: Call, message: v1::SwitchPrimaryRequest| {
            let action = databases::switch(&self.0, &call, &message).await?.into();
            Ok(v1::SwitchPrimaryResponse { workload: Some(self.show(&message.name)?), action })
        };
        let forward = |channel, request| async move { at(channel).switch_primary(request).await };
        self.0.change(request, forward, handle).await
    }

    async fn rebuild_standby(
        &self,
        request: Request<v1::RebuildStandbyRequest>,
    ) -> Result<Response<v1::RebuildStandbyResponse>, Status> {
        let handle = async |call: Call, message: v1::RebuildStandbyRequest| {
            databases::rebuild(&self.0, &call, &message).await?;
            Ok(v1::RebuildStandbyResponse { workload: Some(self.show(&message.name)?) })
        };
        let forward = |channel, request| async move { at(channel).rebuild_standby(request).await };
        self.0.change(request, forward, handle).await
    }

    async fn rehearse_workload(
        &self,
        request: Request<v1::RehearseWorkloadRequest>,
    ) -> Result<Response<v1::RehearseWorkloadResponse>, Status> {
        let handle = async |call: Call, message: v1::RehearseWorkloadRequest| {
            let v1::RehearseWorkloadRequest { name, node, snapshot, forget } = message;
            let on = databases::find(&self.0, &node.unwrap_or_default())?;
            let change = match snapshot {
                Some(_) if forget => {
                    return Err(errors::invalid("CONFLICTING_FIELDS", "set snapshot or forget"));
                }
                Some(id) => {
                    let snapshot = Some(backups::find(&self.0, &call, &name, 0, &id).await?);
                    RehearsalChange::Ordered { on, snapshot }
                }
                None if forget => RehearsalChange::Forgotten { on },
                None => RehearsalChange::Ordered { on, snapshot: None },
            };
            self.write_command(&call, &name, Body::RehearsalChanged { name: name.clone(), change }).await?;
            Ok(v1::RehearseWorkloadResponse { workload: Some(self.show(&name)?) })
        };
        let forward = |channel, request| async move { at(channel).rehearse_workload(request).await };
        self.0.change(request, forward, handle).await
    }

    async fn verify_data(
        &self,
        request: Request<v1::VerifyDataRequest>,
    ) -> Result<Response<v1::VerifyDataResponse>, Status> {
        let handle = async |call: Call, message: v1::VerifyDataRequest| {
            databases::verify(&self.0, &call, &self.show(&message.name)?).await?;
            Ok(v1::VerifyDataResponse { workload: Some(self.show(&message.name)?) })
        };
        let forward = |channel, request| async move { at(channel).verify_data(request).await };
        self.0.change(request, forward, handle).await
    }

    async fn list_data(
        &self,
        request: Request<v1::ListDataRequest>,
    ) -> Result<Response<v1::ListDataResponse>, Status> {
        let answer = |reading: &Reading<'_>, _: &Call, message: v1::ListDataRequest| {
            reading.view(|view| lineage::list(view.ledger, &message))
        };
        self.0.read(request, answer).await
    }

    async fn choose_data(
        &self,
        request: Request<v1::ChooseDataRequest>,
    ) -> Result<Response<v1::ChooseDataResponse>, Status> {
        let handle = async |call: Call, message: v1::ChooseDataRequest| {
            databases::choose(&self.0, &call, &message).await?;
            Ok(v1::ChooseDataResponse { workload: Some(self.show(&message.name)?) })
        };
        let forward = |channel, request| async move { at(channel).choose_data(request).await };
        self.0.change(request, forward, handle).await
    }

    async fn promote_standby(
        &self,
        request: Request<v1::PromoteStandbyRequest>,
    ) -> Result<Response<v1::PromoteStandbyResponse>, Status> {
        let handle = async |call: Call, message: v1::PromoteStandbyRequest| {
            databases::promote(&self.0, &call, &message).await?;
            Ok(v1::PromoteStandbyResponse { workload: Some(self.show(&message.name)?) })
        };
        let forward = |channel, request| async move { at(channel).promote_standby(request).await };
        self.0.change(request, forward, handle).await
    }

    async fn maintain_database(
        &self,
        request: Request<v1::MaintainDatabaseRequest>,
    ) -> Result<Response<v1::MaintainDatabaseResponse>, Status> {
        let handle = async |call: Call, message: v1::MaintainDatabaseRequest| {
            databases::maintain(&self.0, &call, &message).await?;
            Ok(v1::MaintainDatabaseResponse { workload: Some(self.show(&message.name)?) })
        };
        let forward = |channel, request| async move { at(channel).maintain_database(request).await };
        self.0.change(request, forward, handle).await
    }

    async fn delete_workload(
        &self,
        request: Request<v1::DeleteWorkloadRequest>,
    ) -> Result<Response<v1::DeleteWorkloadResponse>, Status> {
        let handle = async |call: Call, message: v1::DeleteWorkloadRequest| {
            let name = message.name;
            self.write_command(&call, &name, Body::WorkloadDeleted { name: name.clone() }).await?;
            Ok(v1::DeleteWorkloadResponse {})
        };
        let forward = |channel, request| async move { at(channel).delete_workload(request).await };
        self.0.change(request, forward, handle).await
    }

    async fn backup_workload(
        &self,
        request: Request<v1::BackupWorkloadRequest>,
    ) -> Result<Response<v1::BackupWorkloadResponse>, Status> {
        let handle = async |call: Call, message: v1::BackupWorkloadRequest| {
            let v1::BackupWorkloadRequest { name, index, start_over } = message;
            if let Some(body) =
                self.0.backend.read(|ledger| archives::backup_order(ledger, &name, start_over))
            {
                if self.0.backend.read(|ledger| archives::has_only_archive(ledger, &name)) {
                    self.write_command(&call, &name, body).await?;
                    return Ok(v1::BackupWorkloadResponse { workload: Some(self.show(&name)?) });
                }
                self.0.write_beside(&call, || Ok(body.clone())).await?;
            }
            if start_over {
                let gone = Body::SnapshotsGone { workload: name.clone(), index };
                let prepare = || self.0.backend.read(|ledger| known(ledger, &name).map(|_| gone.clone()));
                self.0.write_beside(&call, prepare).await?;
            }
            self.write_command(&call, &name, Body::BackupOrdered { name: name.clone(), index }).await?;
            Ok(v1::BackupWorkloadResponse { workload: Some(self.show(&name)?) })
        };
        let forward = |channel, request| async move { at(channel).backup_workload(request).await };
        self.0.change(request, forward, handle).await
    }

    async fn restore_workload(
        &self,
        request: Request<v1::RestoreWorkloadRequest>,
    ) -> Result<Response<v1::RestoreWorkloadResponse>, Status> {
        let handle = async |call: Call, message: v1::RestoreWorkloadRequest| {
            let of_archive = self.0.backend.read(|ledger| {
                archives::restore_order(ledger, &message, holdfast_common::clock::host_wall())
            })?;
            let v1::RestoreWorkloadRequest { name, index, snapshot, .. } = message;
            if let Some(body) = of_archive {
                self.write_command(&call, &name, body).await?;
                return Ok(v1::RestoreWorkloadResponse { workload: Some(self.show(&name)?) });
            }
            let snapshot = match snapshot {
                Some(id) => Some(backups::find(&self.0, &call, &name, index, &id).await?),
                None => {
                    backups::check_readable(&self.0, &call, &name, index).await?;
                    None
                }
            };
            let body = Body::RestoreOrdered { name: name.clone(), index, snapshot };
            self.write_command(&call, &name, body).await?;
            Ok(v1::RestoreWorkloadResponse { workload: Some(self.show(&name)?) })
        };
        let forward = |channel, request| async move { at(channel).restore_workload(request).await };
        self.0.change(request, forward, handle).await
    }

    async fn discard_data(
        &self,
        request: Request<v1::DiscardDataRequest>,
    ) -> Result<Response<v1::DiscardDataResponse>, Status> {
        let handle = async |call: Call, message: v1::DiscardDataRequest| {
            let v1::DiscardDataRequest { name, index, id } = message;
            let discard = || {
                let left =
                    self.0.backend.read(|ledger| Ok(backups::left(ledger, &name, index, &id)?.generation));
                left.map(|generation| Body::DataDiscarded { workload: name.clone(), index, generation })
            };
            self.0.write(&call, discard).await?;
            Ok(v1::DiscardDataResponse { workload: Some(self.show(&name)?) })
        };
        let forward = |channel, request| async move { at(channel).discard_data(request).await };
        self.0.change(request, forward, handle).await
    }

    async fn take_over_snapshots(
        &self,
        request: Request<v1::TakeOverSnapshotsRequest>,
    ) -> Result<Response<v1::TakeOverSnapshotsResponse>, Status> {
        let handle = async |call: Call, message: v1::TakeOverSnapshotsRequest| {
            let unknown = |_| {
                let text = format!("{:?} is no id of a cluster: 16 hexadecimal digits", message.cluster);
                errors::status(Code::InvalidArgument, "INVALID", text)
            };
            let cluster = message.cluster.parse().map_err(unknown)?;
            self.0.write(&call, || Ok(Body::StoreTakenOver { cluster })).await?;
            Ok(v1::TakeOverSnapshotsResponse {})
        };
        let forward = |channel, request| async move { at(channel).take_over_snapshots(request).await };
        self.0.change(request, forward, handle).await
    }

    async fn change_backup_password(
        &self,
        request: Request<v1::ChangeBackupPasswordRequest>,
    ) -> Result<Response<v1::ChangeBackupPasswordResponse>, Status> {
        Call::check_origin(&request, &self.0.backend)?;
        let call = Call::of(&request, &self.0.backend);
        password_change::run(&self.0, call, request.into_inner()).await.map(Response::new)
    }

    async fn list_backups(
        &self,
        request: Request<v1::ListBackupsRequest>,
    ) -> Result<Response<v1::ListBackupsResponse>, Status> {
        Call::check_origin(&request, &self.0.backend)?;
        let call = Call::of(&request, &self.0.backend);
        let respond = self.0.catch_up(&call).await;
        backups::list(&self.0, call, request.into_inner()).await.map(respond)
    }

    async fn examine_workloads(
        &self,
        request: Request<v1::ExamineWorkloadsRequest>,
    ) -> Result<Response<v1::ExamineWorkloadsResponse>, Status> {
        Call::check_origin(&request, &self.0.backend)?;
        let problems = plan_hosts::examine(&self.0, specs::workloads(request.into_inner().specs)?).await?;
        Ok(Response::new(v1::ExamineWorkloadsResponse {
            node: self.0.backend.identity.name.clone(),
            problems,
        }))
    }

    async fn examine_project(
        &self,
        request: Request<v1::ExamineProjectRequest>,
    ) -> Result<Response<v1::ExamineProjectResponse>, Status> {
        Call::check_origin(&request, &self.0.backend)?;
        let call = Call::of(&request, &self.0.backend);
        projects::examine(&self.0, &call, request.into_inner()).await.map(Response::new)
    }

    async fn estimate_stop(
        &self,
        request: Request<v1::EstimateStopRequest>,
    ) -> Result<Response<v1::EstimateStopResponse>, Status> {
        Call::check_origin(&request, &self.0.backend)?;
        let call = Call::of(&request, &self.0.backend);
        stop_estimates::answer(&self.0, &call, request.into_inner()).await.map(Response::new)
    }

    async fn list_transfers(
        &self,
        request: Request<v1::ListTransfersRequest>,
    ) -> Result<Response<v1::ListTransfersResponse>, Status> {
        Call::check_origin(&request, &self.0.backend)?;
        let call = Call::of(&request, &self.0.backend);
        transfers::list(&self.0, &call, request.into_inner()).await.map(Response::new)
    }

    type ExecCommandStream = exec::Responses;

    /// Forwarded to the node that runs the container.
    async fn exec_command(
        &self,
        request: Request<Streaming<v1::ExecCommandRequest>>,
    ) -> Result<Response<Self::ExecCommandStream>, Status> {
        Call::check_origin(&request, &self.0.backend)?;
        let call = Call::of(&request, &self.0.backend);
        let respond = self.0.catch_up(&call).await;
        exec::run(&self.0, call, request.into_inner()).await.map(respond)
    }

    type StreamLogsStream = BoxStream<'static, logs::Item>;

    /// Forwarded to the node that stores the log.
    async fn stream_logs(
        &self,
        request: Request<v1::StreamLogsRequest>,
    ) -> Result<Response<Self::StreamLogsStream>, Status> {
        Call::check_origin(&request, &self.0.backend)?;
        let call = Call::of(&request, &self.0.backend);
        let respond = self.0.catch_up(&call).await;
        logs::stream(&self.0, call, request.into_inner()).await.map(respond)
    }
}

impl WorkloadApi {
    async fn apply(
        &self,
        call: &Call,
        message: v1::ApplyWorkloadsRequest,
    ) -> Result<v1::ApplyWorkloadsResponse, Status> {
        let (specs, if_version) = (specs::workloads(message.specs)?, message.if_version);
        let check = || {
            self.0.backend.read(|ledger| {
                ledger.check_specs_bytes(&specs).map_err(|error| errors::rejection(&error))?;
                data_paths::check(ledger, &specs)?;
                repositories::check(ledger, &specs)?;
                lineage::check_apply(
                    ledger,
                    &specs,
                    &message.projects_with_unproven_imports,
                    message.replace_data,
                )?;
                specs::check_units(ledger, &specs)
            })
        };
        self.0
            .backend
            .read(|ledger| specs.iter().try_for_each(|spec| archives::check_encryption(ledger, spec)))?;
        if message.dry_run {
            self.0.confirm(call).await?;
            check()?;
            let (live, actor) = (self.0.live(), &call.sender.name);
            let mut changes = self
                .0
                .backend
                .read(|ledger| plan::dry_run(ledger, &live, actor, specs.clone(), if_version))?;
            plan_files::add_diffs(&self.0, &specs, &mut changes);
            let problems = plan_hosts::add_problems(&self.0, call, &specs, &mut changes);
            let estimates = specs.iter().map(|spec| stop_estimates::of_workload(&self.0, call, spec));
            let ((), estimates) = future::join(problems, future::join_all(estimates)).await;
            for (spec, estimates) in specs.iter().zip(estimates) {
                if let Some(change) = changes.iter_mut().find(|change| change.workload == spec.name) {
                    change.stop_estimates = estimates;
                }
            }
            return Ok(v1::ApplyWorkloadsResponse { changes });
        }
        plan_hosts::check_programs(&self.0, call, &specs).await?;
        let adoptions = plan_hosts::check_adoptions(&self.0, call, &specs).await?;
        let before = self.0.backend.read(|ledger| plan::versions(ledger, &specs));
        let body = || check().map(|()| Body::WorkloadsApplied { specs: specs.clone(), if_version });
        match self.0.write(call, body).await? {
            Reply::Versions(after) => {
                let mut changes = plan::changes(&before, &after);
                self.0.backend.read(|ledger| {
                    plan::correct_repeated(ledger, call.request, &mut changes);
                    plan::add_warnings(ledger, &mut changes);
                });
                plan_links::add_warnings(&self.0, call, &specs, &mut changes).await;
                for change in &mut changes {
                    let adoption = adoptions.iter().find(|adoption| adoption.workload == change.workload);
                    change.notes.extend(adoption.into_iter().flat_map(|adoption| adoption.notes.clone()));
                }
                Ok(v1::ApplyWorkloadsResponse { changes })
            }
            _ => Err(errors::reused_request_id()),
        }
    }

    /// Writes that these instances may go on without their newest data, if the request says so.
    async fn accept_loss(
        &self,
        call: &Call,
        name: &str,
        index: Option<u32>,
        is_accepted: bool,
    ) -> Result<(), Status> {
        if !is_accepted {
            return Ok(());
        }
        let scope = LossScope::Workload(name.to_owned(), index);
        let prepare =
            || self.0.backend.read(|ledger| known(ledger, name).map(|_| Body::LossAccepted(scope.clone())));
        self.0.write_beside(call, prepare).await
    }

    async fn write_command(&self, call: &Call, name: &str, body: Body) -> Result<(), Status> {
        let prepare = || self.0.backend.read(|ledger| known(ledger, name).map(|_| body.clone()));
        self.0.write(call, prepare).await.map(drop)
    }

    fn show(&self, name: &str) -> Result<v1::Workload, Status> {
        let live = self.0.live();
        let found = self.0.with_view(|view| {
            let workload = view.ledger.workloads.get(name)?;
            let placement = moves::unplaced(view.ledger, &live, name);
            let partition_handling = Some(view.partition_handling(workload));
            Some(v1::Workload { placement, partition_handling, ..view.workload(name, workload) })
        });
        found.map(without_excess_facts).ok_or_else(|| errors::workload_not_found(name))
    }
}

fn known<'a>(ledger: &'a Ledger, name: &str) -> Result<&'a Workload, Status> {
    ledger.workloads.get(name).ok_or_else(|| errors::workload_not_found(name))
}
