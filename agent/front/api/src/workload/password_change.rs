//! Gives a backup repository the password of its settings. That is done on the node that writes the snapshots, which is
//! known to reach the repository.

use super::{at, backups};
use crate::{
    errors,
    request::{action::update_unless, call::Call, leader::Api},
    secret::SecretApi,
};
use cluster_core::{
    ledger::{BackupOf, Body, PasswordChange, RepositoryPassword, Secret},
    text::catalogue::secrets,
};
use holdfast_proto::v1;
use holdfast_workload::{
    backups::change_password,
    data::{self, Here},
};
use std::time::Duration;
use tokio::time::{self, Instant};
use tonic::{Code, Response, Status};

/// A change takes about ten calls of restic, and may wait for a running backup.
const WITHIN: Duration = Duration::from_secs(115);
const NEW: &str = "HOLDFAST_NEW_PASSWORD";
const FORMER: &str = "HOLDFAST_FORMER_PASSWORD";

pub async fn run(
    api: &Api,
    mut call: Call,
    request: v1::ChangeBackupPasswordRequest,
) -> Result<v1::ChangeBackupPasswordResponse, Status> {
    api.confirm(&call).await?;
    call.deadline = Instant::now() + WITHIN;
    let of = request.workload.clone().map_or(BackupOf::Ledger, BackupOf::Workload);
    let node = match &of {
        BackupOf::Ledger => api.live().leader,
        BackupOf::Workload(name) => backups::writer(api, name, 0)?,
    };
    if let Some(channel) = backups::channel_to(api, &call, node)? {
        return at(channel)
            .change_backup_password(call.forward_request(request))
            .await
            .map(Response::into_inner);
    }
    let entry = |change: PasswordChange| Body::BackupPasswordChanged { of: of.clone(), change };
    api.write_part(&call, 0, || Ok(entry(PasswordChange::Begun))).await?;

    let found = api.backend.read(|ledger| {
        let (repository, here) = (ledger.repository(&of)?, Here::from(&api.backend.identity));
        let settings = match &of {
            BackupOf::Ledger => data::of_ledger(ledger, "/ledger".to_owned(), here)?,
            BackupOf::Workload(name) => backups::settings(ledger, name, 0, here)?,
        };
        let secret_version = ledger.version_of_password(repository.spec.password.as_ref());
        Some((settings, RepositoryPassword::of(repository.spec), secret_version, repository.former.cloned()))
    });
    let (mut settings, now, secret_version, former) = found.ok_or_else(|| {
        errors::status(Code::NotFound, "NOT_FOUND", secrets::NO_REPOSITORY.with(&[&of.name()]))
    })?;
    // This host's files of secrets may still have the values from before a `secret set`.
    let mut values = Vec::new();
    if let Some(value) = secret_value(api, &now).await? {
        settings.password = Some(Secret::Env(NEW.to_owned()));
        values.push((NEW, value));
    }
    if let Some(former) = former
        && let Some(value) = secret_value(api, &former).await?
    {
        settings.former_password =
            Some(RepositoryPassword { password: Some(Secret::Env(FORMER.to_owned())), ..former });
        values.push((FORMER, value));
    }

    let failed = |why: &str| {
        let text = format!(
            "{} can't change the password of the backups of {}: {why}",
            api.backend.identity.name,
            of.name()
        );
        errors::status(Code::FailedPrecondition, "PASSWORD_NOT_CHANGED", text)
    };
    let changed = time::timeout(call.remaining(), change_password(&api.backend.exe, &settings, values)).await;
    let has_changed = changed
        .map_err(|_| failed("the repository takes too long to answer"))?
        .map_err(|why| failed(&why))?;
    api.write(&call, || Ok(entry(PasswordChange::Done { now: now.clone(), secret_version }))).await?;
    Ok(v1::ChangeBackupPasswordResponse { action: update_unless(!has_changed).into() })
}

/// `None` if the password isn't a secret of the cluster.
async fn secret_value(api: &Api, of: &RepositoryPassword) -> Result<Option<String>, Status> {
    let Some(name) = of.password.as_ref().and_then(Secret::name) else { return Ok(None) };
    let value = SecretApi(api.clone()).value_of(name).await?;
    let text = str::from_utf8(&value)
        .map_err(|_| errors::invalid("INVALID", format!("secret {name} isn't UTF-8 text")))?;
    Ok(Some(text.trim_end().to_owned()))
}
