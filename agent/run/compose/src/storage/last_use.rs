//! Records what the services could write when they last ran, and finds the same places in another version.

use crate::{
    plan::Plan,
    project::{ANONYMOUS, MountKind, Project, Source, is_within, place_of},
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LastUse {
    /// `Project::id`.
    pub id: String,
    /// The name of each service's image.
    images: BTreeMap<String, String>,
    /// The mounts from the project's data. A directory comes before what is in it.
    pub mounts: Vec<WrittenMount>,
    pub host_mounts: Vec<WrittenMount>,
    /// The node of `host_mounts`. Empty without any, so that a failover needn't write the record.
    pub node: String,
    /// It comes from a snapshot that is older than the present version's imports or choice.
    pub is_restored: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct WrittenMount {
    /// In the data, or on the host.
    pub path: String,
    /// `None` for an anonymous volume.
    pub source: Option<Source>,
    pub service: String,
    pub target: String,
}

impl WrittenMount {
    /// As a Compose file has it. `None` for an anonymous volume.
    pub fn source_name(&self) -> Option<String> {
        let relative = self.path.strip_prefix("project/").map(|path| format!("./{path}"));
        relative.or_else(|| self.source.as_ref().map(Source::to_string))
    }
}

impl LastUse {
    pub fn is_unknown(&self) -> bool {
        *self == Self::default()
    }

    /// The plan also has the volumes that images declare.
    pub fn of(plan: &Plan) -> Self {
        let project = &plan.version.project;
        let mut found = Self { id: project.id.clone(), ..Self::default() };
        for (name, service) in &project.services {
            found.images.insert(name.clone(), service.image.name.clone());
            let written = |target: &str, path: &str, source| WrittenMount {
                path: path.to_owned(),
                source,
                service: name.clone(),
                target: target.to_owned(),
            };
            for (target, placed) in
                plan.services[name].mounts.iter().filter(|(_, placed)| placed.mount.is_written())
            {
                let path = &placed.mount.path;
                found.mounts.push(written(target, path, project.sources.get(path).cloned()));
            }
            for (target, path) in service.written_host_paths() {
                if project.host_paths.contains(path) {
                    found.node.clone_from(&plan.node);
                    found.host_mounts.push(written(target, path, Some(Source::Path(path.to_owned()))));
                }
            }
        }
        found.mounts.sort_by(|one, other| one.path.cmp(&other.path));
        found
    }

    /// Whether the project has the same services, and these write the same paths. It doesn't list the volumes of images.
    pub fn has_mounts_of(&self, project: &Project) -> bool {
        let mut written = BTreeSet::new();
        for (name, service) in &project.services {
            let mounts = service.mounts.iter().filter(|(_, mount)| mount.is_written());
            written.extend(mounts.map(|(target, mount)| (name, target, &mount.path)));
        }
        let used: BTreeSet<_> =
            self.mounts.iter().map(|mount| (&mount.service, &mount.target, &mount.path)).collect();
        self.images.keys().eq(project.services.keys())
            && written.symmetric_difference(&used).all(|(_, _, path)| is_within(path, ANONYMOUS))
    }

    /// The services that may continue the one that had this mount.
    pub fn services_of<'p>(&self, former: &WrittenMount, project: &'p Project) -> Vec<&'p str> {
        let image = self.images.get(&former.service).map_or("", String::as_str);
        project.names_for(&former.service, image, |name| self.images.contains_key(name))
    }

    /// The path in the data that the plan has for the same source, or else for the same place in the container.
    pub fn successor_of(&self, former: &WrittenMount, plan: &Plan) -> Option<String> {
        let by_source =
            former.source.as_ref().and_then(|source| place_of(&plan.version.project.sources, source));
        by_source.filter(|path| *path != former.path).or_else(|| {
            let services = self.services_of(former, &plan.version.project);
            let mut placed =
                services.iter().filter_map(|name| plan.services[*name].mounts.get(&former.target));
            let mount = &placed.next()?.mount;
            let is_whole =
                matches!(mount.kind, MountKind::Volume | MountKind::Data) && mount.subpath.is_none();
            (is_whole && placed.all(|other| other.mount.path == mount.path)).then(|| mount.path.clone())
        })
    }
}
