//! The secrets in which the cluster keeps the versions of projects.

use crate::{
    client::{CliClient, request_ids},
    error::CliError,
    error_json,
};
use cluster_core::{any_error::format_err, limits::PROJECT_SECRET_PREFIX};
use holdfast_compose::project::{Installation, Project};
use holdfast_proto::v1::{
    ClusterSecret, DeleteSecretRequest, GetSecretRequest, GetWorkloadRequest, SetSecretRequest, Workload,
    file_spec::Source,
};
use std::time::{Duration, SystemTime};

/// Leaves room for the prefix and the suffix in the name of a secret.
const WORKLOAD_BYTES: usize = 38;
const SUFFIX_DIGITS: usize = 16;
/// A younger secret may belong to an `apply` that is under way.
const UNUSED_FOR: Duration = Duration::from_secs(600);

/// The version that the cluster has.
pub struct Stored {
    pub workload: Workload,
    /// With the name of its secret. `None` if the workload is no project.
    pub project: Option<(String, Project)>,
}

impl Stored {
    pub async fn read(client: &CliClient, name: &str) -> Result<Option<Self>, CliError> {
        let workload = match client
            .get_workload(GetWorkloadRequest { name: name.to_owned() })
            .await
            .map_err(CliError::from)
        {
            Err(error) if error_json::code(&error) == "not_found" => return Ok(None),
            answer => answer?.workload.unwrap_or_default(),
        };
        if workload.deleted {
            return Ok(None);
        }
        let path = Installation::of(name).project().display().to_string();
        let file = workload.spec.as_ref().and_then(|spec| spec.files.get(&path)?.source.clone());
        let Some(Source::Secret(secret)) = file else { return Ok(Some(Self { workload, project: None })) };
        let value = client.get_secret(GetSecretRequest { name: secret.clone() }).await.map_err(|error| {
            CliError::Other(format_err!(
                "the present version of {name} can't be read: {error}. If its secret is lost for good, delete the \
                 workload, which keeps its data, and apply it again"
            ))
        })?;
        let project = Project::decode(&value.value).map_err(super::invalid)?;
        Ok(Some(Self { workload, project: Some((secret, project)) }))
    }

    pub fn data_node(&self) -> Option<&str> {
        data_node(&self.workload)
    }
}

/// The node on which the data is mounted.
pub fn data_node(workload: &Workload) -> Option<&str> {
    match &workload.volume {
        Some(volume) => volume.copies.as_ref()?.primary.as_deref(),
        None => workload.instances.first()?.node.as_deref(),
    }
}

pub struct NewSecret {
    pub name: String,
    value: Vec<u8>,
}

impl NewSecret {
    /// Each version has a secret of its own, so that a rollback finds the old one. A checksum in the name would let
    /// viewers test guesses of passwords.
    pub fn new(workload: &str, value: Vec<u8>) -> Self {
        let workload = &workload[..workload.len().min(WORKLOAD_BYTES)];
        Self { name: format!("{PROJECT_SECRET_PREFIX}{workload}.{}", request_ids::next()), value }
    }

    pub async fn store(&self, client: &CliClient) -> Result<(), CliError> {
        let request =
            SetSecretRequest { name: self.name.clone(), value: self.value.clone(), ..Default::default() };
        if client.set_secret(request).await?.key_needs_export {
            eprintln!(
                "A backup of the ledger can't restore the project until you save the key of its secret: holdfast secret export-key FILE"
            );
        }
        Ok(())
    }
}

/// Deletes the secrets of versions that the ledger has forgotten. What fails is left for the next time.
pub async fn delete_unused(client: &CliClient) {
    for secret in crate::secret::all(client).await.unwrap_or_default().into_iter().filter(is_left_over) {
        let _in_use_again =
            client.delete_secret(DeleteSecretRequest { name: secret.name, force: false }).await;
    }
}

fn is_left_over(secret: &ClusterSecret) -> bool {
    let suffix = secret
        .name
        .strip_prefix(PROJECT_SECRET_PREFIX)
        .and_then(|rest| rest.split_once('.'))
        .map(|(_, suffix)| suffix);
    let age = secret.set_at.and_then(|at| SystemTime::try_from(at).ok()?.elapsed().ok());
    suffix.is_some_and(|suffix| {
        suffix.len() == SUFFIX_DIGITS && suffix.bytes().all(|byte| byte.is_ascii_hexdigit())
    }) && secret.workloads.is_empty()
        && age.is_some_and(|age| age >= UNUSED_FOR)
}
