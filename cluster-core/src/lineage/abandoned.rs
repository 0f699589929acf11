//! Finds the data that a workload file would leave behind, so that `apply` can refuse the file.

use super::Question;
use crate::{
    database::volume::Volume,
    ledger::{Kind, Ledger, Node, ProgramId, WorkloadSpec},
    recovery::places::fulfils,
    text::{Template, Text, catalogue::volumes},
};

/// Whether any volume has left something.
pub(crate) fn may_exist(ledger: &Ledger) -> bool {
    let has_traces = |node: &Node| {
        node.inventory.as_ref().is_some_and(|found| !found.images.is_empty() || !found.lineages.is_empty())
    };
    !ledger.ended_volumes.is_empty() || ledger.nodes.values().any(has_traces)
}

/// Set if a new workload would start without the newer data that an earlier volume has left. `unproven` names the
/// Compose projects that copy in files of unknown age.
#[must_use]
pub fn at_first_start(ledger: &Ledger, specs: &[WorkloadSpec], unproven: &[String]) -> Option<Text> {
    let still_stopping = specs.iter().find_map(|spec| of_stopping_workload(ledger, spec));
    if still_stopping.is_some() || !may_exist(ledger) {
        return still_stopping;
    }
    specs.iter().filter(|spec| !spec.storage.has_servers()).find_map(|spec| {
        let is_new = ledger.workloads.get(&spec.name).is_none_or(|known| known.deleted);
        let searches = || {
            Volume::of_service(ledger, &spec.name)
                .is_some_and(|volume| volume.copies.roles.volume.search().is_some())
        };
        match spec.storage.volume() {
            None if is_new || searches() => {
                of_plain_workload(ledger, spec).or_else(|| on_excluded_host(ledger, spec))
            }
            Some(volume)
                if is_new && spec.driver.capabilities().imports_data && volume.expected_bytes == 0 =>
            {
                of_renamed_project(ledger, spec, volumes::PROJECT_RENAMED)
            }
            Some(_) if is_new && unproven.contains(&spec.name) => {
                of_renamed_project(ledger, spec, volumes::PROJECT_RENAMED_WITH_IMPORTS)
            }
            None | Some(_) => None,
        }
    })
}

/// The volume of a deleted workload is in use until its service has stopped, so the other checks don't find its data yet.
fn of_stopping_workload(ledger: &Ledger, spec: &WorkloadSpec) -> Option<Text> {
    let is_new = ledger.workloads.get(&spec.name).is_none_or(|known| known.deleted);
    let finds_data_by_path = spec.storage.has_volume() && !spec.driver.capabilities().imports_data;
    let program = ProgramId::of(spec).filter(|_| is_new && !finds_data_by_path)?;
    let former = Volume::all(ledger).filter_map(|volume| volume.service()).find(|former| {
        former.deleted && former.spec.name != spec.name && ProgramId::of(&former.spec) == Some(program)
    })?;
    Some(volumes::FORMER_NAME_STOPPING.with(&[&spec.name, &former.spec.name]))
}

/// Set if a Compose project continues with the data of its name, although it has run under another name since. The two may
/// also be separate installations, so this is only a warning.
#[must_use]
pub fn under_later_name(ledger: &Ledger, spec: &WorkloadSpec) -> Option<Text> {
    if !spec.driver.capabilities().imports_data {
        return None;
    }
    let by_program = Question { path: "", ..Question::of_plain(ledger, spec) };
    let current = || by_program.lineages().filter(|lineage| !lineage.is_outdated());
    let latest = current().max_by_key(|lineage| lineage.generation)?;
    (latest.service != spec.name && current().any(|lineage| lineage.service == spec.name))
        .then(|| volumes::LATER_NAME.with(&[&latest.service]))
}

fn of_plain_workload(ledger: &Ledger, spec: &WorkloadSpec) -> Option<Text> {
    let hosts = Question::of_plain(ledger, spec).hosts_with_current_images();
    (!hosts.is_empty()).then(|| volumes::DATA_IN_IMAGES.with(&[&spec.name, &Text::names(&hosts)]))
}

/// With other hosts, it may be another service that only runs the same program.
fn on_excluded_host(ledger: &Ledger, spec: &WorkloadSpec) -> Option<Text> {
    if spec.placement.require.is_empty() || ledger.given_back_volume(spec).is_some() {
        return None;
    }
    let mut anywhere = spec.clone();
    anywhere.placement.require.clear();
    let (lineage, host) = ledger.given_back_volume(&anywhere)?;
    Some(volumes::RENAMED_ELSEWHERE.with(&[&spec.name, &host, &lineage.path, &lineage.service]))
}

/// A Compose project gets another path with its new name, so its volume would begin without its data.
fn of_renamed_project(ledger: &Ledger, spec: &WorkloadSpec, refusal: Template<3>) -> Option<Text> {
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
    (!hosts.is_empty()).then(|| refusal.with(&[&spec.name, &former.service, &Text::names(&hosts)]))
}

/// Set if the new version couldn't run on the only host with the workload's files.
#[must_use]
pub fn by_placement(ledger: &Ledger, spec: &WorkloadSpec) -> Option<Text> {
    if ledger.workloads.get(&spec.name).is_none_or(|known| known.deleted) {
        let (lineage, host) = ledger.given_back_volume(spec)?;
        let (_, node) = ledger.node_by_name(&host).filter(|(_, node)| node.is_there())?;
        return (!fulfils(&spec.placement.require, node))
            .then(|| volumes::FORMER_HOST_EXCLUDED.with(&[&spec.name, &host, &lineage.path]));
    }
    let known = ledger
        .workloads
        .get(&spec.name)
        .filter(|known| known.spec.placement.require != spec.placement.require)?;
    let home = known.directory.as_ref().filter(|_| spec.kind == Kind::Singleton)?;
    let node = ledger.nodes.get(&ledger.node_of_directory(known)?)?;
    (!fulfils(&spec.placement.require, node))
        .then(|| volumes::DIRECTORY_EXCLUDED.with(&[&spec.name, &home.host, &home.path]))
}

/// Set if a new volume would lie above or below the path of a deleted one. Its service wouldn't find its files.
#[must_use]
pub fn by_nested_path(ledger: &Ledger, spec: &WorkloadSpec) -> Option<Text> {
    let is_new = ledger.workloads.get(&spec.name).is_none_or(|known| known.deleted);
    let path = &spec.storage.volume().filter(|_| is_new && !spec.driver.capabilities().imports_data)?.path;
    let is_below =
        |inner: &str, outer: &str| inner.strip_prefix(outer).is_some_and(|rest| rest.starts_with('/'));
    let question = Question::of_plain(ledger, spec);
    let mut nested = question
        .records
        .values()
        .filter(|former| is_below(&former.path, path) || is_below(path, &former.path));
    nested.find_map(|former| {
        let hosts =
            Question { service: "", path: &former.path, ..question.clone() }.hosts_with_current_images();
        (!hosts.is_empty())
            .then(|| volumes::PATH_NESTED.with(&[&spec.name, &former.path, &Text::names(&hosts)]))
    })
}
