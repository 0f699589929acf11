//! Requests of the dashboard. They go through the same services as those of other clients, and need the same roles.

use super::sessions::Person;
use crate::{
    alert::{Alerts, silence::matcher_to_wire},
    backend::Backend,
    cluster::ClusterApi,
    errors,
    failure::Failures,
    request::leader::Api,
    workload::WorkloadApi,
};
use cluster_core::{
    ledger::{AccessRole, Matcher},
    text::{Text, catalogue::requests},
};
use futures::StreamExt as _;
use holdfast_access::{
    credential::Credential,
    methods::{self, Needs},
};
use holdfast_common::{encoding, terminal};
use holdfast_peer::sender::{NodeProof, Sender};
use holdfast_proto::{
    ErrorReason,
    v1::{
        self, alert_service_server::AlertService as _, cluster_service_server::ClusterService as _,
        failure_service_server::FailureService as _, workload_service_server::WorkloadService as _,
    },
};
use std::sync::Arc;
use tonic::{Code, Request, Response, Status};

pub struct Client {
    api: Api,
    sender: Sender,
}

/// The sentence for people.
fn sentence(status: Status) -> Text {
    errors::text(&status)
}

impl Client {
    fn new(backend: &Arc<Backend>, name: &str, role: AccessRole, address: Option<&str>) -> Self {
        let sender = Sender {
            name: name.into(),
            role: Some(role),
            address: address.unwrap_or(&backend.identity.name).into(),
            node: NodeProof::None,
            process: None,
            is_certified: false,
            token: None,
            method: "",
        };
        Self { api: Api { backend: Arc::clone(backend) }, sender }
    }

    /// `address`: that of the person's browser, if it is on another host.
    pub fn person(backend: &Arc<Backend>, person: &Person, address: Option<&str>) -> Self {
        let mut client = Self::new(backend, &person.name, person.role, address);
        if let Credential::Token(id) = &person.credential {
            client.sender.token = Some(id.as_str().into());
        }
        client
    }

    /// Only reads.
    pub fn viewer(backend: &Arc<Backend>) -> Self {
        Self::new(backend, "dashboard", AccessRole::Viewer, None)
    }

    fn request<Q>(&self, path: &str, message: Q) -> Result<Request<Q>, Text> {
        let (method, needs) = methods::find(path).expect("the method is listed");
        let Needs::Role(needed) = needs else { unreachable!("{method} is no method for people") };
        if self.sender.role.is_none_or(|role| role < needed) {
            let text =
                requests::ROLE_NEEDED.with(&[&self.sender.name.to_string(), &Text::word(needed.name())]);
            return Err(sentence(errors::status(
                Code::PermissionDenied,
                ErrorReason::RoleNeeded.as_str(),
                text,
            )));
        }
        let mut request = Request::new(message);
        request.extensions_mut().insert(Sender { method, ..self.sender.clone() });
        Ok(request)
    }

    /// The next page shows this agent's ledger. So this waits until the ledger contains the change.
    async fn changed<A>(&self, answer: Result<Response<A>, Status>) -> Result<A, Text> {
        let answer = answer.map_err(sentence)?;
        self.api.apply_shown().await;
        Ok(answer.into_inner())
    }

    pub async fn acknowledge(&self, id: u64) -> Result<(), Text> {
        let message = v1::AcknowledgeFailureRequest { id };
        let request = self.request("/holdfast.v1.FailureService/AcknowledgeFailure", message)?;
        self.changed(Failures(self.api.clone()).acknowledge_failure(request).await).await.map(drop)
    }

    pub async fn unacknowledge(&self, id: u64) -> Result<(), Text> {
        let message = v1::UnacknowledgeFailureRequest { id };
        let request = self.request("/holdfast.v1.FailureService/UnacknowledgeFailure", message)?;
        self.changed(Failures(self.api.clone()).unacknowledge_failure(request).await).await.map(drop)
    }

    pub async fn drain(&self, node: &str) -> Result<(), Text> {
        let message = v1::DrainNodeRequest { node: node.to_owned(), ..Default::default() };
        let request = self.request("/holdfast.v1.ClusterService/DrainNode", message)?;
        self.changed(ClusterApi(self.api.clone()).drain_node(request).await).await.map(drop)
    }

    pub async fn undrain(&self, node: &str) -> Result<(), Text> {
        let message = v1::UndrainNodeRequest { node: node.to_owned() };
        let request = self.request("/holdfast.v1.ClusterService/UndrainNode", message)?;
        self.changed(ClusterApi(self.api.clone()).undrain_node(request).await).await.map(drop)
    }

    pub async fn start(&self, workload: &str) -> Result<(), Text> {
        let message = v1::StartWorkloadRequest { name: workload.to_owned(), accept_loss: false };
        let request = self.request("/holdfast.v1.WorkloadService/StartWorkload", message)?;
        self.changed(WorkloadApi(self.api.clone()).start_workload(request).await).await.map(drop)
    }

    pub async fn stop(&self, workload: &str) -> Result<(), Text> {
        let message = v1::StopWorkloadRequest { name: workload.to_owned(), accept_loss: false };
        let request = self.request("/holdfast.v1.WorkloadService/StopWorkload", message)?;
        self.changed(WorkloadApi(self.api.clone()).stop_workload(request).await).await.map(drop)
    }

    pub async fn restart(&self, workload: &str) -> Result<(), Text> {
        let message = v1::RestartWorkloadRequest { name: workload.to_owned(), generation: None };
        let request = self.request("/holdfast.v1.WorkloadService/RestartWorkload", message)?;
        self.changed(WorkloadApi(self.api.clone()).restart_workload(request).await).await.map(drop)
    }

    /// `to`: a node, or empty for the best one.
    pub async fn switch(&self, workload: &str, to: &str) -> Result<(), Text> {
        let message = v1::SwitchPrimaryRequest { name: workload.to_owned(), to: to.to_owned() };
        let request = self.request("/holdfast.v1.WorkloadService/SwitchPrimary", message)?;
        self.changed(WorkloadApi(self.api.clone()).switch_primary(request).await).await.map(drop)
    }

    /// `to`: a node, or empty for the best one.
    pub async fn migrate(&self, workload: &str, to: &str) -> Result<(), Text> {
        let message = v1::MigrateWorkloadRequest {
            name: workload.to_owned(),
            index: None,
            to: to.to_owned(),
            accept_loss: false,
        };
        let request = self.request("/holdfast.v1.WorkloadService/MigrateWorkload", message)?;
        self.changed(WorkloadApi(self.api.clone()).migrate_workload(request).await).await.map(drop)
    }

    pub async fn roll_back(&self, workload: &str, version: u64) -> Result<(), Text> {
        let message = v1::RollbackWorkloadRequest { name: workload.to_owned(), version: Some(version) };
        let request = self.request("/holdfast.v1.WorkloadService/RollbackWorkload", message)?;
        self.changed(WorkloadApi(self.api.clone()).rollback_workload(request).await).await.map(drop)
    }

    /// Returns how many alerts that fire now it matches.
    pub async fn silence(&self, matchers: Vec<Matcher>, for_ms: u64, comment: &str) -> Result<u32, Text> {
        let message = v1::AddSilenceRequest {
            matchers: matchers.iter().map(matcher_to_wire).collect(),
            for_ms,
            comment: comment.to_owned(),
            ..v1::AddSilenceRequest::default()
        };
        let request = self.request("/holdfast.v1.AlertService/AddSilence", message)?;
        let answer = self.changed(Alerts(self.api.clone()).add_silence(request).await).await?;
        Ok(answer.alerts_matched)
    }

    pub async fn end_silence(&self, id: &str) -> Result<(), Text> {
        let message = v1::EndSilenceRequest { id: id.to_owned() };
        let request = self.request("/holdfast.v1.AlertService/EndSilence", message)?;
        self.changed(Alerts(self.api.clone()).end_silence(request).await).await.map(drop)
    }

    /// The end of an instance's output.
    pub async fn output(&self, workload: &str, index: u32, tail_bytes: u64) -> Result<String, Text> {
        let selection = Some(v1::LogSelection::default());
        let message =
            v1::StreamLogsRequest { name: workload.to_owned(), index, tail_bytes, follow: false, selection };
        let request = self.request("/holdfast.v1.WorkloadService/StreamLogs", message)?;
        let streamed = WorkloadApi(self.api.clone()).stream_logs(request).await.map_err(sentence)?;
        let (mut stream, mut bytes) = (streamed.into_inner(), Vec::new());
        while let Some(part) = stream.next().await {
            bytes.extend(part.map_err(sentence)?.chunk);
            // The last line is sent whole, however long it is.
            bytes.drain(..bytes.len().saturating_sub(usize::try_from(tail_bytes).unwrap_or(usize::MAX)));
        }
        Ok(terminal::plain(&encoding::decode(&bytes)))
    }
}
