//! `AlertService`: alerts, the alerting configuration and tests of channels. Its previews are in `preview`, its
//! silences in `silence`.

pub mod alerting;
mod changes;
mod preview;
pub(super) mod rule_check;
pub mod silence;

use crate::{
    errors::channel_not_found,
    request::{
        call::Call,
        leader::{Api, alert_service},
        page,
        read::Reading,
    },
    workload::plan,
};
use cluster_core::{
    ledger::{Body, LinkKey},
    limits::ALERTING_PARTS_MAX,
    text::catalogue::requests,
};
use holdfast_proto::v1::{self, alert_service_server::AlertService};
use tonic::{Request, Response, Status};

pub struct Alerts(pub Api);

impl Alerts {
    /// The entry that applies a configuration, and what it changes.
    fn prepare(
        &self,
        message: v1::ApplyAlertingRequest,
    ) -> Result<(Body, v1::ApplyAlertingResponse), Status> {
        let config = alerting::from_wire(message)?;
        let answer = self.0.backend.read(|ledger| changes::answer(&ledger.alerting, &config));
        // The ledger keeps the first key that it gets.
        let link_key = config.ack_url.is_some().then(|| LinkKey(rand::random()));
        Ok((Body::AlertingApplied { config: Box::new(config), link_key }, answer))
    }
}

#[tonic::async_trait]
impl AlertService for Alerts {
    async fn list_alerts(
        &self,
        request: Request<v1::ListAlertsRequest>,
    ) -> Result<Response<v1::ListAlertsResponse>, Status> {
        let answer = |reading: &Reading<'_>, _: &Call, message: v1::ListAlertsRequest| {
            reading.view(|view| {
                let ids: Vec<u64> = view.ledger.alerts.keys().copied().collect();
                let key = |id: &u64| page::newest_first(*id);
                let show = |id: &u64| view.alert(*id, &view.ledger.alerts[id]);
                let page = page::paginate(ids, key, message.page_size, &message.page_token, show)?;
                Ok(v1::ListAlertsResponse { alerts: page.items, next_page_token: page.next })
            })
        };
        self.0.read(request, answer).await
    }

    async fn apply_alerting(
        &self,
        request: Request<v1::ApplyAlertingRequest>,
    ) -> Result<Response<v1::ApplyAlertingResponse>, Status> {
        let handle = async |call: Call, message: v1::ApplyAlertingRequest| {
            let (applied, mut answer) = self.prepare(message)?;
            answer.action = self.0.action(&call, |_| answer.action());
            self.0.write(&call, || Ok(applied.clone())).await?;
            Ok(answer)
        };
        let forward = |channel, request| async move { alert_service(channel).apply_alerting(request).await };
        // The leader reports what is invalid.
        if let Ok((applied, _)) = self.prepare(request.get_ref().clone()) {
            self.0.check_upgraded(&applied)?;
        }
        self.0.change(request, forward, handle).await
    }

    async fn plan_alerting(
        &self,
        request: Request<v1::PlanAlertingRequest>,
    ) -> Result<Response<v1::PlanAlertingResponse>, Status> {
        let answer = |_: &Reading<'_>, call: &Call, message: v1::PlanAlertingRequest| {
            let (applied, result) = self.prepare(message.configuration.unwrap_or_default())?;
            self.0
                .backend
                .read(|ledger| plan::apply_to_copy(ledger, &call.sender.name, applied).map(drop))?;
            Ok(v1::PlanAlertingResponse { result: Some(result) })
        };
        self.0.read(request, answer).await
    }

    async fn examine_rules(
        &self,
        request: Request<v1::ExamineRulesRequest>,
    ) -> Result<Response<v1::ExamineRulesResponse>, Status> {
        Call::check_origin(&request, &self.0.backend)?;
        let call = Call::of(&request, &self.0.backend);
        let mut message = request.into_inner();
        message.rules.truncate(ALERTING_PARTS_MAX);
        Ok(Response::new(rule_check::examine(&self.0, &call, message).await))
    }

    async fn test_channel(
        &self,
        request: Request<v1::TestChannelRequest>,
    ) -> Result<Response<v1::TestChannelResponse>, Status> {
        let handle = async |call: Call, message: v1::TestChannelRequest| {
            self.0.confirm(&call).await?;
            let channel = message.channel;
            if !self.0.backend.read(|ledger| ledger.alerting.channels.contains_key(&channel)) {
                return Err(channel_not_found(&channel));
            }
            let (delivered, detail) = match self.0.backend.tester.test(channel.clone()).await {
                Ok(detail) => (true, detail),
                Err(detail) => (false, detail.to_string()),
            };
            let summary = requests::CHANNEL_TESTED.with(&[&channel]);
            self.0.record(&call, &channel, summary).await;
            let by = self.0.backend.identity.name.clone();
            Ok(v1::TestChannelResponse { delivered, detail, by })
        };
        let forward = |channel, request| async move { alert_service(channel).test_channel(request).await };
        self.0.through_leader(request, forward, handle).await
    }

    async fn preview_channel(
        &self,
        request: Request<v1::PreviewChannelRequest>,
    ) -> Result<Response<v1::PreviewChannelResponse>, Status> {
        preview::preview(&self.0, request).await
    }

    async fn add_silence(
        &self,
        request: Request<v1::AddSilenceRequest>,
    ) -> Result<Response<v1::AddSilenceResponse>, Status> {
        silence::add(&self.0, request).await
    }

    async fn end_silence(
        &self,
        request: Request<v1::EndSilenceRequest>,
    ) -> Result<Response<v1::EndSilenceResponse>, Status> {
        silence::end(&self.0, request).await
    }

    async fn list_silences(
        &self,
        request: Request<v1::ListSilencesRequest>,
    ) -> Result<Response<v1::ListSilencesResponse>, Status> {
        silence::list(&self.0, request).await
    }
}
