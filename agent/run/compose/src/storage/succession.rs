//! Lets a project that was deleted and applied again find its data, although its files now name the sources differently.
//!
//! For an existing workload, `apply` compares both versions. After a deletion, only the data knows the former one.

use super::{Storage, is_empty, keep_aside};
use crate::{
    Error,
    plan::Plan,
    project::{Choice, MountKind, Project, Source, is_within, place_of},
};
use holdfast_mirror::Context as _;
use serde::{Deserialize, Serialize};
use std::{fs, io};

/// What the services could write when they last ran.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LastUse {
    /// `Project::id`.
    id: String,
    /// A directory comes before what is in it.
    mounts: Vec<WrittenMount>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct WrittenMount {
    /// In the data.
    path: String,
    source: Option<Source>,
    service: String,
    target: String,
}

impl LastUse {
    pub fn is_unknown(&self) -> bool {
        *self == Self::default()
    }

    /// The plan also has the volumes that images declare.
    pub fn of(plan: &Plan) -> Self {
        let project = &plan.version.project;
        let mut mounts = Vec::new();
        for (name, service) in &plan.services {
            let all = service.mounts.iter().map(|(target, placed)| (target, &placed.mount));
            for (target, mount) in all.filter(|(_, mount)| mount.is_written()) {
                let source = project.sources.get(&mount.path).cloned();
                mounts.push(WrittenMount {
                    path: mount.path.clone(),
                    source,
                    service: name.clone(),
                    target: target.clone(),
                });
            }
        }
        mounts.sort_by(|one, other| one.path.cmp(&other.path));
        Self { id: project.id.clone(), mounts }
    }
}

impl WrittenMount {
    /// The path in the data that the project has for the same source, or else for the same place in the container.
    fn path_in(&self, project: &Project) -> Option<String> {
        let by_source = self.source.as_ref().and_then(|source| place_of(&project.sources, source));
        by_source.or_else(|| {
            let mount = project.services.get(&self.service)?.mounts.get(&self.target)?;
            matches!(mount.kind, MountKind::Volume | MountKind::Data).then(|| mount.path.clone())
        })
    }
}

impl Storage {
    /// Moves the data to the paths that a new workload mounts. Fails if other data is there, unless that is accepted.
    pub(super) fn continue_last_use(&mut self, project: &Project) -> Result<(), Error> {
        if self.record.last_use.id == project.id || project.choice == Choice::Host {
            return Ok(());
        }
        let paths = project.data_paths();
        for index in 0..self.record.last_use.mounts.len() {
            let former = self.record.last_use.mounts[index].clone();
            if paths.iter().any(|path| overlap(path, &former.path)) {
                continue;
            }
            let is_free = |path: &String| !self.record.used.iter().any(|used| overlap(used, path));
            let has_other = project
                .services
                .get(&former.service)
                .is_some_and(|service| service.has_mount_at(&former.target));
            match former.path_in(project).filter(is_free) {
                Some(path) => self.move_data(&former.path, &path)?,
                None if has_other => {
                    return Err(Error::MountExchanged { service: former.service, target: former.target });
                }
                None => {}
            }
        }
        Ok(())
    }

    /// Whether the project no longer mounts a source that the services last wrote to.
    #[must_use]
    pub fn has_unused_source(&self, project: &Project) -> bool {
        let paths = project.data_paths();
        let is_unused = |former: &String| !paths.iter().any(|path| overlap(path, former));
        if self.record.last_use.is_unknown() {
            return self.record.used.iter().any(is_unused);
        }
        self.record.last_use.mounts.iter().any(|mount| mount.source.is_some() && is_unused(&mount.path))
    }

    /// After a crash, the files may have been moved already.
    fn move_data(&mut self, from: &str, to: &str) -> Result<(), Error> {
        let (old, new) = (self.root.join(from), self.root.join(to));
        if old.exists() {
            self.check_inside(&old).and_then(|()| self.check_inside(&new))?;
            if !is_empty(&new)? {
                keep_aside(&new)?;
            }
            new.parent()
                .map_or(Ok(()), fs::create_dir_all)
                .and_then(|()| fs::rename(&old, &new))
                .at("rename", &old)?;
            holdfast_common::files::sync_parent(&new).map_err(io::Error::other).at("sync", &new)?;
        }
        let moved =
            |path: &String| if is_within(path, from) { path.replacen(from, to, 1) } else { path.clone() };
        self.record.used = self.record.used.iter().map(moved).collect();
        self.record.last_use.mounts.iter_mut().for_each(|mount| mount.path = moved(&mount.path));
        self.save()
    }
}

fn overlap(one: &str, other: &str) -> bool {
    is_within(one, other) || is_within(other, one)
}
