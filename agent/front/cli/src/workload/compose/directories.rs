//! Tells the ledger and `workload show` where the data has each directory and volume of a project.

use super::stored::data_node;
use crate::{
    table::Table,
    text::{RenderContext, or_dash},
};
use cluster_core::ledger::ComposeSpec;
use holdfast_compose::{
    project::{ANONYMOUS, Source, is_within},
    translate::Translation,
};
use holdfast_proto::v1::Workload;
use std::{collections::BTreeMap, path::Path};

/// The parts of `ComposeSpec` that describe the mounts.
pub struct Directories {
    places: BTreeMap<String, String>,
    volumes: Vec<String>,
    required_paths: Vec<String>,
}

impl Directories {
    pub fn of(translation: &Translation) -> Self {
        let project = &translation.project;
        let required_paths = project.host_paths.difference(&project.created_paths).cloned().collect();
        // A project with the rules of release 0.3 is stored without these lists, and `apply` must leave it unchanged.
        if !project.as_compose {
            return Self { places: BTreeMap::new(), volumes: Vec::new(), required_paths };
        }
        let mut places = BTreeMap::new();
        for (path, source) in &translation.sources {
            // An `apply` from another checkout must change nothing, so a path keeps its first spelling.
            let first = project.sources.get(path).filter(|first| matches!(first, Source::Path(_)));
            places.insert(first.unwrap_or(source).name().to_owned(), path.clone());
        }
        for loan in project.loans.values() {
            places.insert(loan.source.name().to_owned(), loan.path.display().to_string());
        }
        for (name, service) in &project.services {
            for (target, mount) in
                service.mounts.iter().filter(|(_, mount)| is_within(&mount.path, ANONYMOUS))
            {
                places.insert(format!("{name}:{target}"), mount.path.clone());
            }
        }
        Self { places, volumes: translation.shared.iter().cloned().collect(), required_paths }
    }

    pub fn add_to(self, spec: &mut ComposeSpec) {
        spec.directories = self.places;
        spec.volumes = self.volumes;
        spec.host_paths = self.required_paths;
    }
}

/// The table of `workload show`, after an empty line.
pub fn table(workload: &Workload, view: RenderContext) -> Option<String> {
    let spec = workload.spec.as_ref()?;
    let directories =
        Some(&spec.compose.as_ref()?.directories).filter(|directories| !directories.is_empty())?;
    let data_path = &spec.data.as_ref()?.path;
    let host = data_node(workload).map(|node| format!("{node}:")).unwrap_or_default();
    let mut table = Table::new(&["DIRECTORY OR VOLUME", "LIVE FILES"]);
    for (source, place) in directories {
        // A borrowed directory has an absolute path.
        let live = Path::new(data_path).join(place);
        table.row([or_dash(source).into(), or_dash(&format!("{host}{}", live.display())).into()]);
    }
    Some(format!("\n{}", table.render(0, view.color)))
}
