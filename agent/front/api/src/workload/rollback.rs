//! Brings an earlier version of a workload back, unless that version would leave the newest data behind.

use super::{known, lineage, specs};
use crate::{
    errors,
    request::{call::Call, leader::Api},
    secret::SecretApi,
};
use cluster_core::{
    ledger::{Body, FileSource, Ledger, WorkloadSpec},
    text::catalogue::{compose, relations},
};
use holdfast_compose::{
    differences,
    project::{Project, definition_of},
};
use std::slice;
use tonic::{Code, Status};

pub async fn run(api: &Api, call: &Call, name: &str, version: Option<u64>) -> Result<(), Status> {
    let secrets = api.backend.read(|ledger| {
        secret_of(&ledger.workloads.get(name)?.spec).zip(secret_of(earlier(ledger, name, version)?))
    });
    let keeps_data = match secrets {
        Some((present, earlier)) => check_projects(api, &present, &earlier).await,
        None => Ok(()),
    };
    let prepare = || {
        keeps_data.clone()?;
        api.backend.read(|ledger| {
            known(ledger, name)?;
            let specs = earlier(ledger, name, version).map(slice::from_ref).unwrap_or_default();
            lineage::check_apply(ledger, specs, &[], false)?;
            specs::check_units(ledger, specs)
        })?;
        Ok(Body::WorkloadRolledBack { name: name.to_owned(), to: version, failed: None })
    };
    api.write(call, prepare).await.map(drop)
}

fn earlier<'l>(ledger: &'l Ledger, name: &str, version: Option<u64>) -> Option<&'l WorkloadSpec> {
    ledger.workloads.get(name)?.earlier(version)?.spec.as_deref()
}

/// The name of the secret that has this version of a Compose project.
fn secret_of(spec: &WorkloadSpec) -> Option<String> {
    if let FileSource::Secret(name) = definition_of(spec)? { Some(name.clone()) } else { None }
}

async fn check_projects(api: &Api, present: &str, earlier: &str) -> Result<(), Status> {
    let (present, earlier) = (read_project(api, present).await?, read_project(api, earlier).await?);
    let mut abandoned = differences::abandoned_mounts(&present, &earlier);
    abandoned.extend(differences::abandoned_loans(&present, &earlier));
    let why =
        abandoned.first().map(|mount| compose::ROLLBACK_ABANDONS_DATA.with(&[&mount.service, &mount.target]));
    let outdated = differences::outdated_sources(&present, &earlier);
    let why =
        why.or_else(|| outdated.first().map(|source| relations::ROLLBACK_READS_ORIGINAL.with(&[source])));
    why.map_or(Ok(()), |why| Err(errors::status(Code::FailedPrecondition, "NOT_SAVED", why)))
}

async fn read_project(api: &Api, secret: &str) -> Result<Project, Status> {
    let value = SecretApi(api.clone()).value_of(secret).await?;
    Project::decode(&value).map_err(|error| errors::invalid("INVALID", error.to_string()))
}
