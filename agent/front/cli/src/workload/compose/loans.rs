//! Finds the directories that a project can borrow from other workloads, and refuses what would break a loan.

use super::{adoption::Site, stored::Stored};
use crate::{client::CliClient, error::CliError, text::or_dash, workload};
use holdfast_compose::{
    config::Config,
    project::{Project, Source, is_within},
    translate::{Offer, Translation},
};
use holdfast_proto::v1::{ComposeSpec, ExamineProjectRequest, SurveyedKind, WorkloadSpec};
use std::{collections::BTreeSet, path::Path};

/// The sources in the project's own data, each with its place. A borrowed one has an absolute path instead.
pub fn own_directories(project: &ComposeSpec) -> impl Iterator<Item = (&String, &String)> {
    project.directories.iter().filter(|(_, place)| !place.starts_with('/'))
}

pub fn offers(config: &Config, name: &str, workloads: &[WorkloadSpec]) -> Vec<Offer> {
    let services: BTreeSet<&String> =
        config.resolved["services"].as_object().into_iter().flatten().map(|(name, _)| name).collect();
    let mut offers = Vec::new();
    for other in workloads.iter().filter(|other| other.name != name) {
        let Some(data) = other.data.as_ref().filter(|data| data.copies.is_some_and(|copies| copies > 1))
        else {
            continue;
        };
        let mut offer = |source, root| offers.push(Offer { lender: other.name.clone(), source, root });
        for path in data.also.iter().chain([&data.path]) {
            offer(Source::Path(path.clone()), path.into());
        }
        // A second installation from the same files must not open the first one's database.
        let project =
            other.compose.as_ref().filter(|project| !project.images.keys().eq(services.iter().copied()));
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
        let is_original = Path::new(source.name()) != loan.path;
        let other_host =
            site.source_node().filter(|node| is_original && origin.is_some_and(|origin| origin != *node));
        if let Some(node) = other_host
            && has(client, node, source).await?
        {
            translation.refusals.push(format!(
                "{lender} replicates {source} of {}, but {node} has one of its own; to share that of {lender}, remove it \
                 from {node}, and otherwise give it another name",
                origin.unwrap_or_default()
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

async fn has(client: &CliClient, node: &str, source: &Source) -> Result<bool, CliError> {
    let surveyed = vec![source.name().to_owned()];
    let found = client
        .examine_project(ExamineProjectRequest { node: node.to_owned(), surveyed, ..Default::default() })
        .await?;
    Ok(found.surveyed.values().any(|found| found.kind() != SurveyedKind::Missing))
}

/// Refuses a version that no longer mounts what another project has borrowed, because `give-back` would leave that out.
pub fn check_lent(
    translation: &mut Translation,
    earlier: Option<&Project>,
    data_path: &str,
    workloads: &[WorkloadSpec],
) {
    let has = |project: &Project, path: &str| {
        project.data_paths().iter().any(|place| is_within(path, &format!("{data_path}/{place}")))
    };
    for other in workloads {
        for (source, path) in other.compose.iter().flat_map(|project| &project.directories) {
            if earlier.is_some_and(|earlier| has(earlier, path)) && !has(&translation.project, path) {
                translation.refusals.push(format!(
                    "the project {} gets {source} from this project's data; keep a mount of it, or first remove it there",
                    other.name
                ));
            }
        }
    }
}

/// Compose gives a project the originals, and only their lender can bring those up to date. So the lender goes first,
/// while no borrower writes.
pub async fn check_give_back(client: &CliClient, name: &str, lenders: &[String]) -> Result<(), CliError> {
    for other in workload::all(client).await?.into_iter().filter(|other| !other.deleted) {
        let project = other.spec.as_ref().and_then(|spec| spec.compose.as_ref());
        let borrows = project.is_some_and(|project| project.lenders.iter().any(|lender| lender == name));
        let has_ended = other.stopped && workload::stop::has_ended(&other);
        let (borrower, lender) = if borrows && !has_ended {
            (other.name.as_str(), name)
        } else if project.is_some() && lenders.contains(&other.name) {
            (name, other.name.as_str())
        } else {
            continue;
        };
        let (borrower, lender) = (or_dash(borrower), or_dash(lender));
        return Err(CliError::Failed(format!(
            "nothing was given back, because {borrower} mounts directories of {lender}. Stop {borrower}, give {lender} back and \
             delete it, and then give {borrower} back"
        )));
    }
    Ok(())
}
