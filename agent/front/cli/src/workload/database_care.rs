//! `holdfast workload rotate-password`, `finish-upgrade` and `rollback --accept-loss`.

use super::database::wait;
use crate::{client::CliClient, error::CliError, interruption, session::Session, text::or_dash};
use holdfast_proto::v1::{
    DatabaseTask, DatabaseUpgrade, MaintainDatabaseRequest, PlanAction, UpgradeStage, Workload,
};

pub async fn order(client: &CliClient, name: &str, task: DatabaseTask) -> Result<Workload, CliError> {
    let request = MaintainDatabaseRequest {
        name: name.to_owned(),
        task: task.into(),
        accept_loss: task == DatabaseTask::UndoUpgrade,
    };
    Ok(client.maintain_database(request).await?.workload.unwrap_or_default())
}

pub async fn rotate_password(session: &Session, client: &CliClient, name: &str) -> Result<(), CliError> {
    let workload = order(client, name, DatabaseTask::RotatePassword).await?;
    session.changed(&workload, PlanAction::Update, |_| {
        format!("The standbys of {} get a new password. Their connections stay open.\n", or_dash(name))
    })
}

pub async fn finish_upgrade(session: &Session, client: &CliClient, name: &str) -> Result<(), CliError> {
    let workload = order(client, name, DatabaseTask::FinishUpgrade).await?;
    session.changed(&workload, PlanAction::Update, |_| {
        format!("The upgrade of {} is final. Each host removes the data of the old version.\n", or_dash(name))
    })
}

pub async fn undo_upgrade(session: &Session, client: &CliClient, name: &str) -> Result<(), CliError> {
    order(client, name, DatabaseTask::UndoUpgrade).await?;
    interruption::announce(format!("The rollback of {} continues.", or_dash(name)));
    let workload = wait(client, name, |now| now.upgrade.is_none() && now.primary.is_some()).await?;
    session.changed(&workload, PlanAction::Update, |workload| {
        let version = workload.spec.as_ref().and_then(|spec| spec.postgresql.as_ref()).map_or(0, |spec| spec.version);
        format!(
            "{} runs PostgreSQL {version} again, with the data from before the upgrade. Write version = {version} into its \
             file.\nEach server keeps the later data beside its directory.\n",
            or_dash(name)
        )
    })
}

/// What an upgrade does now, and what the operator can do.
pub fn describe(name: &str, upgrade: &DatabaseUpgrade) -> String {
    let (name, from, to) = (or_dash(name), upgrade.from_version, upgrade.to_version);
    match upgrade.stage() {
        UpgradeStage::Checking => format!("PostgreSQL {from} serves, while the hosts are checked for {to}"),
        UpgradeStage::Converting => format!("the data is being converted from PostgreSQL {from} to {to}"),
        UpgradeStage::Returning => format!("PostgreSQL {to} stops, so that {from} can continue"),
        UpgradeStage::Converted | UpgradeStage::Unspecified => format!(
            "each host keeps the data of PostgreSQL {from} in {}, until you run `holdfast workload finish-upgrade {name}`",
            or_dash(&upgrade.old_path)
        ),
    }
}
