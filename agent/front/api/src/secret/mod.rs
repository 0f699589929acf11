//! `SecretService`: the values that the cluster stores encrypted.

mod keys;

use crate::{
    errors,
    request::{
        call::Call,
        change::new_request,
        leader::{Api, client},
        read::Reading,
    },
};
use cluster_core::{
    database::Database,
    ledger::{
        BackupOf, BackupRepository, Body, Bytes, Ledger, Secret, SecretChange, StoredSecret, Workload,
        is_secret_name,
    },
    limits::{PROJECT_SECRET_BYTES, PROJECT_SECRET_PREFIX, SECRET_BYTES},
    recovery::obstacles::why_unreadable,
    text::{
        Text,
        catalogue::{databases, secrets},
    },
};
use holdfast_proto::{
    timestamp,
    v1::{
        self, PlanAction, secret_service_client::SecretServiceClient, secret_service_server::SecretService,
    },
};
use holdfast_secrets::upkeep::fetch_missing_keys;
use tonic::{Code, Request, Response, Status, transport::Channel};

/// The most instances with an old value that an answer names for one secret.
const OUTDATED_NAMED: usize = 50;

pub struct SecretApi(pub Api);

fn at(channel: Channel) -> SecretServiceClient<Channel> {
    client!(SecretServiceClient<Channel>, channel)
}

#[tonic::async_trait]
impl SecretService for SecretApi {
    async fn list_secrets(
        &self,
        request: Request<v1::ListSecretsRequest>,
    ) -> Result<Response<v1::ListSecretsResponse>, Status> {
        let answer =
            |_: &Reading<'_>, _: &Call, _| Ok(v1::ListSecretsResponse { secrets: self.0.backend.read(list) });
        self.0.read(request, answer).await
    }

    async fn set_secret(
        &self,
        request: Request<v1::SetSecretRequest>,
    ) -> Result<Response<v1::SetSecretResponse>, Status> {
        let handle = async |call: Call, message| self.set(&call, message).await;
        let forward = |channel, request| async move { at(channel).set_secret(request).await };
        self.0.change(request, forward, handle).await
    }

    async fn get_secret(
        &self,
        request: Request<v1::GetSecretRequest>,
    ) -> Result<Response<v1::GetSecretResponse>, Status> {
        let handle = async |call: Call, v1::GetSecretRequest { name }| {
            self.check_roles()?;
            self.0.confirm(&call).await?;
            let value = self.value_of(&name).await?.to_vec();
            let summary = secrets::READ.with(&[&name]);
            self.audit(&call, Body::ActionRecorded { subject: name, summary }).await?;
            Ok(v1::GetSecretResponse { value })
        };
        let forward = |channel, request| async move { at(channel).get_secret(request).await };
        self.0.through_leader(request, forward, handle).await
    }

    async fn delete_secret(
        &self,
        request: Request<v1::DeleteSecretRequest>,
    ) -> Result<Response<v1::DeleteSecretResponse>, Status> {
        let handle = async |call: Call, v1::DeleteSecretRequest { name, force }| {
            // The ledger names the present users.
            let is_unused = |ledger: &Ledger| ledger.repositories().all(|found| !found.uses_secret(&name));
            let needed =
                |ledger: &Ledger| why_still_needed(ledger, &name).filter(|_| !force && is_unused(ledger));
            let body = || match self.0.backend.read(needed) {
                Some(why) => Err(errors::status(Code::FailedPrecondition, "SECRET_OPENS_BACKUPS", why)),
                None => Ok(Body::SecretChanged(SecretChange::Deleted { name: name.clone() })),
            };
            self.0.write(&call, body).await?;
            Ok(v1::DeleteSecretResponse {})
        };
        let forward = |channel, request| async move { at(channel).delete_secret(request).await };
        self.0.change(request, forward, handle).await
    }

    async fn export_secret_keys(
        &self,
        request: Request<v1::ExportSecretKeysRequest>,
    ) -> Result<Response<v1::ExportSecretKeysResponse>, Status> {
        let handle = async |call: Call, _| self.export_keys(&call).await;
        let forward = |channel, request| async move { at(channel).export_secret_keys(request).await };
        self.0.through_leader(request, forward, handle).await
    }

    async fn import_secret_keys(
        &self,
        request: Request<v1::ImportSecretKeysRequest>,
    ) -> Result<Response<v1::ImportSecretKeysResponse>, Status> {
        let handle = async |call: Call, message| self.import_keys(&call, message).await;
        let forward = |channel, request| async move { at(channel).import_secret_keys(request).await };
        self.0.through_leader(request, forward, handle).await
    }
}

impl SecretApi {
    async fn set(&self, call: &Call, message: v1::SetSecretRequest) -> Result<v1::SetSecretResponse, Status> {
        let v1::SetSecretRequest { name, value, restart, .. } = &message;
        if !is_secret_name(name) {
            return Err(errors::invalid("INVALID", secrets::INVALID_NAME.with(&[name])));
        }
        let bytes_max =
            if name.starts_with(PROJECT_SECRET_PREFIX) { PROJECT_SECRET_BYTES } else { SECRET_BYTES };
        if !(1..=bytes_max).contains(&value.len()) {
            return Err(errors::invalid("INVALID", secrets::INVALID_SIZE.with(&[&(bytes_max >> 10)])));
        }
        self.check_roles()?;
        let backend = &self.0.backend;
        let _alone = backend.vault.setting.lock().await;
        self.0.confirm(call).await?;
        let action = self.action_of(&message).await?;
        let shown_action = self.0.action(call, |_| action);
        if action != PlanAction::Unchanged {
            self.check_variables(name, value)?;
            let key = self.key_for_new_values(call).await?;
            let sealed = backend
                .vault
                .keys()
                .seal(key, value)
                .ok_or_else(|| unreadable(secrets::KEY_CHANGED.text()))?;
            let change = SecretChange::Set { name: name.clone(), key, sealed, refresh: *restart };
            self.0.write(call, || Ok(Body::SecretChanged(change.clone()))).await?;
        } else if *restart {
            self.0
                .write(call, || Ok(Body::SecretChanged(SecretChange::UsersRefreshed { name: name.clone() })))
                .await?;
        }
        Ok(backend.read(|ledger| v1::SetSecretResponse {
            secret: list(ledger).into_iter().find(|secret| secret.name == *name),
            action: shown_action,
            key_needs_export: ledger.secrets.key_of(name).is_some_and(|key| !key.is_exported),
            insecure: backend.peers.tls().is_none(),
            repositories_to_change: repositories_to_change(ledger, name),
        }))
    }

    /// Refuses a value with which a workload couldn't start again.
    fn check_variables(&self, name: &str, value: &[u8]) -> Result<(), Status> {
        if str::from_utf8(value).is_ok() && !value.contains(&0) {
            return Ok(());
        }
        self.0.backend.read(|ledger| {
            let mut specs = ledger.workloads.values().map(|workload| &workload.spec);
            match specs.find(|spec| spec.secrets_in_variables().any(|used| used == name)) {
                Some(spec) => Err(errors::invalid("INVALID", secrets::NOT_TEXT.with(&[&name, &spec.name]))),
                None => Ok(()),
            }
        })
    }

    async fn action_of(&self, message: &v1::SetSecretRequest) -> Result<PlanAction, Status> {
        let name = message.name.as_str();
        let present = match self.value_of(name).await {
            Err(error) if error.code() == Code::NotFound => return Ok(PlanAction::Create),
            present => present.ok(),
        };
        if message.if_missing || present.as_deref() == Some(&message.value) {
            return Ok(PlanAction::Unchanged);
        }
        // A value that nobody can read is lost already.
        let locked_out = self.0.backend.read(|ledger| {
            if let Some(database) = Database::all(ledger).find(|database| database.archive_is_opened_by(name))
            {
                return Some(databases::OPENS_ARCHIVE.with(&[&name, &database.name()]));
            }
            let users: Vec<String> = ledger
                .repositories()
                .filter(|found| found.uses_secret(name))
                .map(|found| found.of.name().to_owned())
                .collect();
            let in_use =
                (!users.is_empty()).then(|| secrets::OPENS_BACKUPS.with(&[&name, &Text::names(&users)]));
            in_use.or_else(|| why_still_needed(ledger, name)).filter(|_| !message.force)
        });
        match locked_out.filter(|_| present.is_some()) {
            Some(why) => Err(errors::status(Code::FailedPrecondition, "SECRET_OPENS_BACKUPS", why)),
            None => Ok(PlanAction::Update),
        }
    }

    pub(crate) async fn value_of(&self, name: &str) -> Result<Bytes, Status> {
        let backend = &self.0.backend;
        fetch_missing_keys(backend, &backend.vault).await;
        backend.read(|ledger| {
            let stored = ledger.secrets.values.get(name).ok_or_else(|| {
                errors::status(Code::NotFound, "NOT_FOUND", secrets::NOT_FOUND.with(&[&name]))
            })?;
            let why = || {
                why_unreadable(ledger, name, backend.identity.node)
                    .unwrap_or_else(|| secrets::NOT_ON_HOST.with(&[&name]))
            };
            backend.vault.keys().open(stored).ok_or_else(|| unreadable(why()))
        })
    }

    /// The entry gets an id of its own. With the client's id, a repeated request would leave no trace.
    async fn audit(&self, call: &Call, body: Body) -> Result<(), Status> {
        self.0.write_entry(call, new_request(), body).await.map(drop)
    }

    /// Without enforced roles, each certificate of another authority is an admin's and a node's.
    fn check_roles(&self) -> Result<(), Status> {
        let backend = &self.0.backend;
        if backend.peers.tls().is_some()
            && backend.read(|ledger| ledger.access.authorities.is_empty() && !ledger.access.enforced)
        {
            return Err(errors::status(
                Code::FailedPrecondition,
                "ROLES_NOT_ENFORCED",
                secrets::ROLES_NEEDED.text(),
            ));
        }
        Ok(())
    }
}

fn why_still_needed(ledger: &Ledger, name: &str) -> Option<Text> {
    ledger.secrets.backup_passwords.contains(name).then(|| secrets::OPENED_BACKUPS.with(&[&name]))
}

fn repositories_to_change(ledger: &Ledger, name: &str) -> Vec<v1::RepositoryName> {
    let is_to_get_it = |found: &BackupRepository<'_>| {
        found.has_former_password() && found.spec.password.as_ref().and_then(Secret::name) == Some(name)
    };
    let named = |found: BackupRepository<'_>| match found.of {
        BackupOf::Ledger => v1::RepositoryName { workload: None },
        BackupOf::Workload(name) => v1::RepositoryName { workload: Some(name) },
    };
    ledger.repositories().filter(is_to_get_it).map(named).collect()
}

fn unreadable(why: Text) -> Status {
    errors::status(Code::FailedPrecondition, "SECRET_UNREADABLE", why)
}

fn list(ledger: &Ledger) -> Vec<v1::ClusterSecret> {
    let mut users = ledger.users_of_secrets();
    let secrets = ledger.secrets.values.iter();
    secrets
        .map(|(name, stored)| {
            describe(ledger, name, stored, &users.remove(name.as_str()).unwrap_or_default())
        })
        .collect()
}

fn describe(ledger: &Ledger, name: &str, stored: &StoredSecret, users: &[&Workload]) -> v1::ClusterSecret {
    let outdated = users.iter().flat_map(|workload| {
        let slots = workload.slots.iter();
        let outdated = slots.filter(|(_, slot)| {
            slot.placement.as_ref().is_some_and(|placed| {
                placed.started_at.is_some() && ledger.has_old_value(workload, placed, name)
            })
        });
        outdated.map(|(index, _)| format!("{}/{index}", workload.spec.name))
    });
    let key = ledger.secrets.key(stored.key);
    let refusals = users
        .iter()
        .filter(|workload| {
            workload.desired() > 0 && workload.rotated_secrets().any(|rotated| rotated == name)
        })
        .filter_map(|workload| Some((workload.spec.name.clone(), workload.refusal()?.reason.to_string())));
    v1::ClusterSecret {
        name: name.to_owned(),
        set_at: Some(timestamp(stored.set_at.0)),
        set_by: stored.set_by.clone(),
        workloads: users.iter().map(|workload| workload.spec.name.clone()).collect(),
        alerting: ledger.alerting.users_of_secret(name).into_iter().collect(),
        outdated_instances: outdated.take(OUTDATED_NAMED).collect(),
        key_holders: key.map_or(0, |key| u32::try_from(ledger.holders_of(key).count()).unwrap_or(u32::MAX)),
        known_to_former_host: key.is_some_and(|key| ledger.is_exposed(key)),
        refused_by: refusals.take(OUTDATED_NAMED).collect(),
    }
}
