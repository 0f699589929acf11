//! `FailureService`: failure records, and the availability calculated from them.

use crate::{
    errors,
    request::{
        action::update_unless,
        call::Call,
        leader::{Api, client},
        page,
        read::Reading,
    },
    view::{ApiView, wall_time},
};
use cluster_core::{
    ids::FailureId,
    ledger::{Body, Cause, Failure, Subject},
};
use holdfast_proto::v1::{
    self, failure_service_client::FailureServiceClient, failure_service_server::FailureService,
};
use tonic::{Request, Response, Status, transport::Channel};

pub struct Failures(pub Api);

fn at(channel: Channel) -> FailureServiceClient<Channel> {
    client!(FailureServiceClient<Channel>, channel)
}

#[tonic::async_trait]
impl FailureService for Failures {
    async fn list_failures(
        &self,
        request: Request<v1::ListFailuresRequest>,
    ) -> Result<Response<v1::ListFailuresResponse>, Status> {
        let answer = |reading: &Reading<'_>, _: &Call, message: v1::ListFailuresRequest| {
            reading.view(|view| list(view, &message))
        };
        self.0.read(request, answer).await
    }

    async fn get_failure(
        &self,
        request: Request<v1::GetFailureRequest>,
    ) -> Result<Response<v1::GetFailureResponse>, Status> {
        let answer = |_: &Reading<'_>, _: &Call, message: v1::GetFailureRequest| {
            Ok(v1::GetFailureResponse { failure: Some(self.show(message.id)?) })
        };
        self.0.read(request, answer).await
    }

    async fn acknowledge_failure(
        &self,
        request: Request<v1::AcknowledgeFailureRequest>,
    ) -> Result<Response<v1::AcknowledgeFailureResponse>, Status> {
        let handle = async |call: Call, message: v1::AcknowledgeFailureRequest| {
            let acknowledged = || {
                // Returns a "not found" error that is clearer than the ledger's.
                self.show(message.id)?;
                Ok(Body::FailureAcknowledged { failure: FailureId(message.id) })
            };
            let action = self.0.action(&call, |ledger| {
                let failure = ledger.failures.get(&FailureId(message.id));
                update_unless(failure.is_some_and(|failure| failure.acknowledged_at.is_some()))
            });
            self.0.write(&call, acknowledged).await?;
            Ok(v1::AcknowledgeFailureResponse { failure: Some(self.show(message.id)?), action })
        };
        let forward = |channel, request| async move { at(channel).acknowledge_failure(request).await };
        self.0.change(request, forward, handle).await
    }

    async fn unacknowledge_failure(
        &self,
        request: Request<v1::UnacknowledgeFailureRequest>,
    ) -> Result<Response<v1::UnacknowledgeFailureResponse>, Status> {
        let handle = async |call: Call, message: v1::UnacknowledgeFailureRequest| {
            let failure = FailureId(message.id);
            let action = self.0.action(&call, |ledger| update_unless(!ledger.is_acknowledged(failure)));
            self.0
                .write(&call, || self.show(message.id).map(|_| Body::FailureUnacknowledged { failure }))
                .await?;
            Ok(v1::UnacknowledgeFailureResponse { failure: Some(self.show(message.id)?), action })
        };
        let forward = |channel, request| async move { at(channel).unacknowledge_failure(request).await };
        self.0.change(request, forward, handle).await
    }

    async fn list_availability(
        &self,
        request: Request<v1::ListAvailabilityRequest>,
    ) -> Result<Response<v1::ListAvailabilityResponse>, Status> {
        let answer = |reading: &Reading<'_>, _: &Call, message: v1::ListAvailabilityRequest| {
            let since = message.since.as_ref().map(wall_time);
            let accounts = reading.view(|view| view.availability(message.by(), since));
            // Without a page size, the client gets as much as fits in one message.
            let size = match message.page_size {
                0 => usize::MAX,
                size => usize::try_from(size).unwrap_or(usize::MAX),
            };
            let page =
                page::paginate_by_size(accounts, account_key, size, &message.page_token, Clone::clone)?;
            Ok(v1::ListAvailabilityResponse { availability: page.items, next_page_token: page.next })
        };
        self.0.read(request, answer).await
    }
}

impl Failures {
    fn show(&self, id: u64) -> Result<v1::Failure, Status> {
        let id = FailureId(id);
        let found = self.0.with_view(|view| view.ledger.failures.get(&id).map(|f| view.failure(id, f)));
        found.ok_or_else(|| errors::failure_not_found(id))
    }
}

fn account_key(account: &v1::Availability) -> String {
    account.subject.as_ref().map(|subject| format!("{}/{}", subject.kind, subject.name)).unwrap_or_default()
}

fn list(view: &ApiView<'_>, message: &v1::ListFailuresRequest) -> Result<v1::ListFailuresResponse, Status> {
    let cause = match message.cause.as_str() {
        "" => None,
        word => Some(Cause::of_word(word).ok_or_else(|| errors::unknown_cause(word))?),
    };
    let wanted = |id: FailureId, failure: &Failure| {
        (!message.open || !failure.has_ended())
            && (message.node.is_empty() || concerns_node(view, failure, &message.node))
            && (message.workload.is_empty() || concerns_workload(failure, &message.workload))
            && cause.is_none_or(|cause| view.cause_of(id, failure).cause == cause)
            && message.since.as_ref().is_none_or(|since| failure.detected_at >= wall_time(since))
    };
    let ids: Vec<FailureId> =
        view.ledger.failures.iter().filter(|(id, f)| wanted(**id, f)).map(|(id, _)| *id).collect();
    let key = |id: &FailureId| page::newest_first(id.0);
    let show = |id: &FailureId| view.failure(*id, &view.ledger.failures[id]);
    let page = page::paginate(ids, key, message.page_size, &message.page_token, show)?;
    Ok(v1::ListFailuresResponse { failures: page.items, next_page_token: page.next })
}

/// Whether it is a failure of the node, or was caused by one.
fn concerns_node(view: &ApiView<'_>, failure: &Failure, name_or_id: &str) -> bool {
    let is_it = |failure: &Failure| match &failure.subject {
        Subject::Node(id) => failure.name == name_or_id || id.to_string() == name_or_id,
        Subject::Workload(..) => false,
    };
    let cause = failure.caused_by.and_then(|id| view.ledger.failures.get(&id));
    is_it(failure) || cause.is_some_and(is_it)
}

fn concerns_workload(failure: &Failure, name: &str) -> bool {
    matches!(&failure.subject, Subject::Workload(workload, _) if workload == name)
}
