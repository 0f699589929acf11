//! The orders of operators about the roles of a database or a volume. The ledger checks them.

use super::lineage;
use crate::{
    errors,
    request::{call::Call, leader::Api},
};
use cluster_core::{
    database::{Database, volume::Volume},
    ids::NodeId,
    ledger::{ArchiveOrder, Body, Ledger, RoleChange},
    text::catalogue::volumes,
};
use holdfast_proto::v1;
use tonic::Status;

/// `None` for an empty text.
pub fn find(api: &Api, node: &str) -> Result<Option<NodeId>, Status> {
    let found = || api.with_view(|view| view.find_node(node)).ok_or_else(|| errors::node_not_found(node));
    (!node.is_empty()).then(found).transpose()
}

/// The workload that has the roles: the servers of this service's volume, or the database itself.
fn with_roles<'a>(ledger: &'a Ledger, name: &'a str) -> &'a str {
    Volume::of_service(ledger, name).map_or(name, |volume| volume.copies.name())
}

async fn write(
    api: &Api,
    call: &Call,
    name: &str,
    change: impl Fn() -> Result<RoleChange, Status> + Sync,
) -> Result<(), Status> {
    let name = api.backend.read(|ledger| with_roles(ledger, name).to_owned());
    api.write(call, || Ok(Body::RoleChanged { name: name.clone(), change: change()? })).await.map(drop)
}

pub async fn switch(
    api: &Api,
    call: &Call,
    message: &v1::SwitchPrimaryRequest,
) -> Result<v1::PlanAction, Status> {
    let to = find(api, &message.to)?;
    let is_there = api.backend.read(|ledger| {
        let primary = Database::named(ledger, with_roles(ledger, &message.name))
            .filter(|database| database.roles.switch.is_none())?
            .leading()?
            .0;
        Some(Some(primary.node) == to && !primary.steps_down)
    });
    if is_there == Some(true) {
        return Ok(v1::PlanAction::Unchanged);
    }
    write(api, call, &message.name, || Ok(RoleChange::SwitchOrdered { to })).await?;
    Ok(v1::PlanAction::Update)
}

pub async fn rebuild(api: &Api, call: &Call, message: &v1::RebuildStandbyRequest) -> Result<(), Status> {
    let node = || {
        find(api, &message.node)?.ok_or_else(|| errors::invalid("NO_NODE", "name the node of the standby"))
    };
    write(api, call, &message.name, || Ok(RoleChange::RebuildOrdered { node: node()? })).await
}

pub async fn promote(api: &Api, call: &Call, message: &v1::PromoteStandbyRequest) -> Result<(), Status> {
    check_accepted(message.accept_loss)?;
    let name = &message.name;
    let change = || {
        let to = find(api, &message.to)?;
        api.backend.read(|ledger| match to {
            Some(node) if lineage::searching(ledger, name).is_some() => {
                lineage::choice(ledger, name, node, None)
            }
            _ => lineage::check_loss_suffices(ledger, name).map(|()| RoleChange::LossAccepted { to }),
        })
    };
    write(api, call, name, change).await
}

pub async fn choose(api: &Api, call: &Call, message: &v1::ChooseDataRequest) -> Result<(), Status> {
    check_accepted(message.accept_loss)?;
    let change = || {
        let node = find(api, &message.node)?
            .ok_or_else(|| errors::invalid("NO_NODE", "name the node with the data"))?;
        api.backend.read(|ledger| lineage::choice(ledger, &message.name, node, Some(&message.path)))
    };
    write(api, call, &message.name, change).await
}

fn check_accepted(accept_loss: bool) -> Result<(), Status> {
    let why = "this may lose confirmed commits, so accept_loss must be set";
    if accept_loss { Ok(()) } else { Err(errors::invalid("LOSS_NOT_ACCEPTED", why)) }
}

pub async fn maintain(api: &Api, call: &Call, message: &v1::MaintainDatabaseRequest) -> Result<(), Status> {
    let name = &message.name;
    let change = match message.task() {
        v1::DatabaseTask::Unspecified => return Err(errors::invalid("NO_TASK", "name the task")),
        v1::DatabaseTask::TestRestore => RoleChange::ArchiveOrdered(ArchiveOrder::Test),
        v1::DatabaseTask::CancelRestore
            if api.backend.read(|ledger| Database::named(ledger, name).is_none()) =>
        {
            return api.write(call, || Ok(Body::RestoreCancelled { name: name.clone() })).await.map(drop);
        }
        v1::DatabaseTask::CancelRestore => RoleChange::RestoreCancelled,
        v1::DatabaseTask::RotatePassword => RoleChange::RotationOrdered,
        v1::DatabaseTask::FinishUpgrade => RoleChange::UpgradeFinished,
        v1::DatabaseTask::UndoUpgrade if message.accept_loss => RoleChange::UpgradeUndoOrdered,
        v1::DatabaseTask::UndoUpgrade => {
            return Err(errors::invalid(
                "LOSS_NOT_ACCEPTED",
                "this loses the writes since the upgrade, so accept_loss must be set",
            ));
        }
    };
    api.write(call, || Ok(Body::RoleChanged { name: name.clone(), change: change.clone() })).await.map(drop)
}

pub async fn verify(api: &Api, call: &Call, workload: &v1::Workload) -> Result<(), Status> {
    if workload.volume.is_none() {
        return Err(errors::invalid("NO_VOLUME", volumes::NO_VOLUME.with(&[&workload.name])));
    }
    write(api, call, &workload.name, || Ok(RoleChange::VerificationOrdered)).await
}
