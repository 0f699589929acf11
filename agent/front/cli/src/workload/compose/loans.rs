//! Finds the directories that a project can borrow from other workloads, and refuses what would break a loan.

use super::{adoption::Site, sources, stored::Stored};
use crate::{
    client::CliClient,
    error::{CliError, Reason, failure},
    text::{clean, or_dash},
    workload,
};
use cluster_core::ledger::{Storage, SyncMode};
use holdfast_compose::{
    config::Config,
    image_reference,
    project::{Loan, Project, Source},
    storage::is_empty,
    translate::{Offer, Translation},
};
use holdfast_proto::v1::{ComposeSpec, ExamineProjectRequest, SurveyedKind, WorkloadSpec};
use std::{collections::BTreeMap, path::Path};

/// The sources in the project's own data, each with its place. A borrowed one has an absolute path instead.
pub fn own_directories(project: &ComposeSpec) -> impl Iterator<Item = (&String, &String)> {
    project.directories.iter().filter(|(_, place)| !place.starts_with('/'))
}

pub fn offers(config: &Config, name: &str, workloads: &[WorkloadSpec]) -> Vec<Offer> {
    let images = images_of(config);
    let mut offers = Vec::new();
    for other in workloads.iter().filter(|other| other.name != name) {
        let Some(data) = other.data.as_ref().filter(|data| data.copies.is_some_and(|copies| copies > 1))
        else {
            continue;
        };
        let mut offer = |source, root| {
            offers.push(Offer { lender: other.name.clone(), source, data: data.path.clone().into(), root })
        };
        for path in data.also.iter().chain([&data.path]) {
            offer(Source::Path(path.clone()), path.into());
        }
        // A second installation from the same files must not open the first one's database.
        let project = other.compose.as_ref().filter(|project| !is_same_application(project, &images));
        for (source, place) in project.into_iter().flat_map(own_directories) {
            let source = if source.starts_with('/') {
                Source::Path(source.clone())
            } else {
                Source::Volume(source.clone())
            };
            offer(source, Path::new(&data.path).join(place));
        }
    }
    offers
}

/// By the name of the service.
pub type Images<'c> = BTreeMap<&'c str, Option<&'c str>>;

pub fn images_of(config: &Config) -> Images<'_> {
    let services = config.resolved["services"].as_object().into_iter().flatten();
    services.map(|(name, service)| (name.as_str(), service["image"].as_str())).collect()
}

/// Whether it has the same services, with any versions of the same images. The image of a service that is built is unknown.
pub fn is_same_application(project: &ComposeSpec, images: &Images<'_>) -> bool {
    project.images.len() == images.len()
        && project.images.iter().all(|(service, theirs)| {
            let is_same = |own: &str| image_reference(own).0 == image_reference(&theirs.name).0;
            images.get(service.as_str()).is_some_and(|own| own.is_none_or(is_same))
        })
}

/// What a project borrows is synced and backed up as its lender says.
pub fn compare_care(translation: &mut Translation, own: &Storage, workloads: &[WorkloadSpec]) {
    let syncs_always = own.volume().is_some_and(|volume| volume.sync == SyncMode::Always);
    for loan in translation.project.loans.values() {
        let lender = workloads.iter().find(|other| other.name == loan.lender);
        let Some(theirs) = lender.and_then(|lender| lender.data.as_ref()) else { continue };
        let keys = [
            (syncs_always && theirs.sync_ms != Some(0), "data.sync"),
            (own.backup().is_some() && theirs.backup.is_none(), "data.backup"),
        ];
        for (_, key) in keys.into_iter().filter(|(is_lacking, _)| *is_lacking) {
            let (source, lender) = (&loan.source, &loan.lender);
            translation
                .notes
                .push(format!("warning: {key} doesn't cover {source}; set it for {lender}, too"));
        }
    }
}

/// Checks the loans that this version is the first to have. `host` has the project's data, or will have it first.
pub async fn check_new(
    client: &CliClient,
    translation: &mut Translation,
    earlier: Option<&Project>,
    site: &Site,
    host: Option<&str>,
) -> Result<(), CliError> {
    let loans = translation.project.loans.iter();
    for (_, loan) in loans.filter(|(key, _)| earlier.is_none_or(|earlier| !earlier.loans.contains_key(*key)))
    {
        let (lender, source) = (&loan.lender, &loan.source);
        // It may be applied by the same command.
        let Some(stored) = Stored::read(client, lender).await? else { continue };
        let origin = stored.workload.spec.as_ref().and_then(|spec| spec.data.as_ref()?.from.as_deref());
        let is_original = loan.original().is_some();
        let other_host =
            site.source_node().filter(|node| is_original && origin.is_some_and(|origin| origin != *node));
        if let Some(node) = other_host
            && kind_of(client, node, source.name()).await? != SurveyedKind::Missing
        {
            translation.refusals.push(format!(
                "{lender} replicates {source} of {}, but {node} has one of its own; to share that of {lender}, remove it \
                 from {node}, and otherwise give it another name",
                origin.unwrap_or_default()
            ));
        } else if let Some((node, original)) = stored.data_node().zip(loan.original())
            && stored.workload.stopped
            && is_given_back(client, node, &original).await?
        {
            translation.refusals.push(format!(
                "{source} is in the data of {lender}, which was given back; first run `holdfast workload delete {lender}`"
            ));
        } else if let Some(node) = stored.data_node()
            && kind_of(client, node, &loan.path.to_string_lossy()).await? == SurveyedKind::File
        {
            translation.refusals.push(format!(
                "{source} is a single file in the data of {lender}, and this project would keep the old one when {lender} \
                 replaces it; mount its directory in both"
            ));
        } else if let Some((host, theirs)) =
            host.zip(stored.data_node()).filter(|(host, theirs)| host != theirs)
        {
            translation.refusals.push(format!(
                "{source} is in the data of {lender} on {theirs}, but this project's data is on {host}; first run \
                 `holdfast workload migrate {lender} --to {host}`"
            ));
        }
    }
    Ok(())
}

async fn kind_of(client: &CliClient, node: &str, source: &str) -> Result<SurveyedKind, CliError> {
    let question = ExamineProjectRequest {
        node: node.to_owned(),
        surveyed: vec![source.to_owned()],
        ..Default::default()
    };
    let found = client.examine_project(question).await?;
    Ok(found.surveyed.get(source).map_or(SurveyedKind::Unspecified, |found| found.kind()))
}

/// Compose gives a project the originals, and only their lender can bring those up to date. So the lender goes first,
/// while no borrower writes.
pub async fn check_give_back(client: &CliClient, name: &str, lenders: &[String]) -> Result<(), CliError> {
    for other in workload::all(client).await? {
        let project = other.spec.as_ref().and_then(|spec| spec.compose.as_ref());
        let borrows = project.is_some_and(|project| project.lenders.iter().any(|lender| lender == name));
        let has_ended = (other.stopped || other.deleted) && workload::stop::has_ended(&other);
        if borrows && other.deleted && !has_ended {
            let borrower = or_dash(&other.name);
            return Err(failure!(
                DataAtRisk,
                "nothing was given back, because {borrower} is still stopping, and may write; try again in a few seconds"
            ));
        }
        let (borrower, lender) = if borrows && !has_ended {
            (other.name.as_str(), name)
        } else if project.is_some() && !other.deleted && lenders.contains(&other.name) {
            (name, other.name.as_str())
        } else {
            continue;
        };
        let (borrower, lender) = (or_dash(borrower), or_dash(lender));
        return Err(failure!(
            DataAtRisk,
            "nothing was given back, because {borrower} mounts directories of {lender}. Stop {borrower}, give {lender} back and \
             delete it, and then give {borrower} back"
        ));
    }
    Ok(())
}

/// Refuses to give a borrower the original of a source unless its lender has brought that up to date on this node.
pub async fn check_returned(
    client: &CliClient,
    node: &str,
    loans: &BTreeMap<String, Loan>,
) -> Result<(), CliError> {
    for loan in loans.values() {
        let Some(original) = loan.original() else {
            check_live_path(loan)?;
            continue;
        };
        if !is_given_back(client, node, &original).await? {
            return Err(CliError::Failed(Reason::DataAtRisk, clean(&format!(
                "nothing was given back, because {original} on {node} is outdated. Its newest files are in the data of {0}; \
                 apply {0} again, and give it back on {node} first",
                loan.lender
            )).into_owned()));
        }
    }
    Ok(())
}

async fn is_given_back(client: &CliClient, node: &str, original: &Source) -> Result<bool, CliError> {
    let found = client.examine_project(sources::question(node, [original])).await?;
    let source = sources::examined(original, &found);
    Ok(source.is_some_and(|source| source.given_back_by.is_some() && source.copied_to.is_none()))
}

/// A give-back runs on the host of the data. Compose would create an empty directory in the place of the lender's.
fn check_live_path(loan: &Loan) -> Result<(), CliError> {
    if !is_empty(&loan.path).unwrap_or(true) {
        return Ok(());
    }
    let (path, lender) = (loan.path.display(), &loan.lender);
    let text = format!(
        "nothing was given back, because {path} has no files now that {lender} doesn't provide it. Make that path a link to \
         the directory that has them, or put them there"
    );
    Err(CliError::Failed(Reason::DataAtRisk, clean(&text).into_owned()))
}
