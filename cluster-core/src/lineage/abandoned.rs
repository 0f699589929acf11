//! Finds the data that a workload file would leave behind, so that `apply` can refuse the file.

use super::Question;
use crate::{
    database::volume::Volume,
    ledger::{Kind, Ledger, Node, WorkloadSpec},
    recovery::places::fulfils,
    text::{Text, catalogue::volumes},
};

/// Set if the workload would start without the newer data in the images of a deleted volume.
#[must_use]
pub fn images(ledger: &Ledger, specs: &[WorkloadSpec]) -> Option<Text> {
    let has_images =
        |node: &Node| node.inventory.as_ref().is_some_and(|inventory| !inventory.images.is_empty());
    if ledger.ended_volumes.is_empty() && !ledger.nodes.values().any(has_images) {
        return None;
    }
    specs.iter().filter(|spec| spec.database.is_none()).find_map(|spec| {
        let is_new = ledger.workloads.get(&spec.name).is_none_or(|known| known.deleted);
        let searches = || {
            Volume::of_service(ledger, &spec.name)
                .is_some_and(|volume| volume.copies.roles.volume.search().is_some())
        };
        match &spec.volume {
            None if is_new || searches() => of_plain_workload(ledger, spec),
            Some(volume) if is_new && spec.compose().is_some() && volume.expected_bytes == 0 => {
                of_renamed_project(ledger, spec)
            }
            None | Some(_) => None,
        }
    })
}

fn of_plain_workload(ledger: &Ledger, spec: &WorkloadSpec) -> Option<Text> {
    let hosts = Question::of_plain(ledger, spec).hosts_with_current_images();
    (!hosts.is_empty()).then(|| volumes::DATA_IN_IMAGES.with(&[&spec.name, &Text::names(&hosts)]))
}

/// A Compose project gets another path with its new name, so its volume would begin empty.
fn of_renamed_project(ledger: &Ledger, spec: &WorkloadSpec) -> Option<Text> {
    let by_path = Question::of_plain(ledger, spec);
    if !by_path.hosts_with_current_images().is_empty() {
        return None;
    }
    let by_program = Question { path: "", ..by_path };
    let hosts = by_program.hosts_with_current_images();
    let former = by_program
        .lineages()
        .filter(|lineage| !lineage.is_outdated())
        .max_by_key(|lineage| lineage.generation)?;
    (!hosts.is_empty())
        .then(|| volumes::PROJECT_RENAMED.with(&[&spec.name, &former.service, &Text::names(&hosts)]))
}

/// Set if the new version couldn't run on the only host with the workload's files.
#[must_use]
pub fn directory(ledger: &Ledger, spec: &WorkloadSpec) -> Option<Text> {
    let known = ledger
        .workloads
        .get(&spec.name)
        .filter(|known| known.spec.placement.require != spec.placement.require)?;
    let home = known.directory.as_ref().filter(|_| spec.kind == Kind::Singleton)?;
    let node = ledger.nodes.get(&ledger.node_of_directory(known)?)?;
    (!fulfils(&spec.placement.require, node))
        .then(|| volumes::DIRECTORY_EXCLUDED.with(&[&spec.name, &home.host, &home.path]))
}
