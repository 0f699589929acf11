//! Begins and ends maintenance mode.

use super::known;
use crate::request::{call::Call, leader::Api};
use cluster_core::ledger::Body;
use holdfast_proto::{
    timestamp,
    v1::{self, PlanAction},
};
use std::time::Duration;
use tonic::Status;

/// Hosts apply an entry a moment after the leader. The caller's next step may be to stop the service.
const REACHES_HOSTS_WITHIN: Duration = Duration::from_secs(1);

fn entry(message: &v1::SetMaintenanceRequest) -> Body {
    let workload = message.workload.clone();
    match message.for_ms {
        Some(for_ms) => Body::MaintenanceBegun { workload, for_ms },
        None => Body::MaintenanceEnded { workload, expired: None },
    }
}

pub async fn set(
    api: &Api,
    call: &Call,
    message: &v1::SetMaintenanceRequest,
) -> Result<v1::SetMaintenanceResponse, Status> {
    let workload = message.workload.as_deref();
    let action = api.action(call, |ledger| match (ledger.maintenance.get(workload), message.for_ms) {
        (None, None) => PlanAction::Unchanged,
        (None, Some(_)) => PlanAction::Create,
        (Some(_), Some(_)) => PlanAction::Update,
        (Some(_), None) => PlanAction::Delete,
    });
    let exists = || api.backend.read(|ledger| workload.map_or(Ok(()), |name| known(ledger, name).map(drop)));
    api.write(call, || exists().map(|()| entry(message))).await?;
    let periods = api.backend.read(|ledger| {
        let all = ledger.maintenance.all();
        all.map(|(workload, period)| v1::MaintenancePeriod {
            workload: workload.map(str::to_owned),
            until: Some(timestamp(period.until.0)),
        })
        .collect()
    });
    if message.for_ms.is_some() {
        tokio::time::sleep(REACHES_HOSTS_WITHIN.min(call.remaining() / 2)).await;
    }
    Ok(v1::SetMaintenanceResponse { action, periods })
}
