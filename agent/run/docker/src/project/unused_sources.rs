//! Finds destinations for the data that no service of the present version mounts, so that a give-back leaves none of it behind
//! in silence. A service may have been removed, scaled to zero, or added to the file again.

use super::{mount_users::MountUsers, volumes};
use crate::error::{Error, has_status};
use bollard::Docker;
use cluster_core::ledger::FoundDirectory;
use holdfast_compose::{
    project::{ANONYMOUS, Project, Source},
    storage::is_empty,
};
use holdfast_mirror::marks;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::{Path, PathBuf},
};

pub struct UnusedSources<'u> {
    pub project: &'u Project,
    pub workload: &'u str,
    pub data: &'u Path,
    /// What Compose's new containers mount.
    pub mounted: BTreeSet<PathBuf>,
    pub users: &'u MountUsers,
}

impl UnusedSources<'_> {
    /// Adds to `sources`, which has the directories in the data by their destinations. Returns what stays in the data.
    pub async fn add_to(
        &self,
        docker: &Docker,
        sources: &mut BTreeMap<PathBuf, PathBuf>,
    ) -> Result<Vec<Source>, Error> {
        let overlap = |one: &Path, other: &Path| one.starts_with(other) || other.starts_with(one);
        let mut left = Vec::new();
        for (path, source) in &self.project.sources {
            let live = self.data.join(path);
            // The operator has chosen the host's files for such a source.
            let is_from_host = self.project.mounts_from_host(source)
                || (self.project.files.contains_key(path)
                    && !self.project.data_paths().contains(path.as_str()));
            if is_from_host || is_empty(&live)? || sources.values().any(|given| live.starts_with(given)) {
                continue;
            }
            let destination = directory_of(docker, source).await?.filter(|destination| {
                sources.iter().all(|(taken, given)| !overlap(taken, destination) && !overlap(given, &live))
                    && self.may_replace(destination)
            });
            match destination {
                Some(destination) => drop(sources.insert(destination, live)),
                None => left.push(source.clone()),
            }
        }
        Ok(left)
    }

    /// Describes the anonymous volumes with files that `sources` doesn't have.
    pub fn anonymous_volumes(&self, sources: &BTreeMap<PathBuf, PathBuf>) -> Result<Vec<String>, Error> {
        let mut left = Vec::new();
        for service in entries_of(&self.data.join(ANONYMOUS))? {
            for volume in entries_of(&service)? {
                let is_kept_copy =
                    volume.extension().is_some_and(|end| end.to_string_lossy().starts_with("kept-"));
                if !is_kept_copy && !is_empty(&volume)? && !sources.values().any(|given| *given == volume) {
                    let service = service.file_name().unwrap_or_default().display();
                    left.push(format!("an anonymous volume of service {service} ({})", volume.display()));
                }
            }
        }
        Ok(left)
    }

    /// Any other directory may belong to something else by now.
    fn may_replace(&self, destination: &Path) -> bool {
        let mut found = FoundDirectory::default();
        let is_old_original = marks::copied_to(destination).is_some_and(|workload| workload == self.workload)
            && marks::survey(destination, &mut found).is_ok()
            && found.new_files == 0;
        let is_awaited = self.mounted.contains(destination) && is_empty(destination).unwrap_or(false);
        (is_old_original || is_awaited) && self.users.writer_of(destination).is_none()
    }
}

fn entries_of(directory: &Path) -> io::Result<BTreeSet<PathBuf>> {
    if !directory.is_dir() {
        return Ok(BTreeSet::new());
    }
    fs::read_dir(directory)?.map(|entry| Ok(entry?.path())).collect()
}

pub async fn directory_of(docker: &Docker, source: &Source) -> Result<Option<PathBuf>, Error> {
    let directory = match source {
        Source::Path(path) => Some(path.into()),
        Source::Volume(name) => match docker.inspect_volume(name).await {
            Err(error) if has_status(&error, 404) => None,
            found => volumes::directory_of(&found?),
        },
    };
    Ok(directory.map(|directory: PathBuf| holdfast_common::mounts::resolve(&directory)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_anonymous_volume_with_files_is_given_back_or_named() {
        let data = tempfile::tempdir().unwrap();
        let volume = |name: &str| data.path().join(ANONYMOUS).join(name);
        for name in ["app/data", "app/data.kept-1", "parked/data"] {
            fs::create_dir_all(volume(name).join("table")).unwrap();
        }
        fs::create_dir_all(volume("parked/empty")).unwrap();
        let (project, users) = (&Project::default(), &MountUsers::default());
        let unused =
            UnusedSources { project, workload: "shop", data: data.path(), mounted: BTreeSet::new(), users };
        let left = unused.anonymous_volumes(&[("/srv/app".into(), volume("app/data"))].into()).unwrap();
        assert_eq!(
            left,
            [format!("an anonymous volume of service parked ({})", volume("parked/data").display())]
        );
    }
}
