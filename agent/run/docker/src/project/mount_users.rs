//! Finds the running containers that mount a directory. One that they may write can't be copied or replaced.

use crate::{container::WORKLOAD_LABEL, discard, error::Error};
use bollard::{Docker, models::ContainerSummaryStateEnum};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

#[derive(Default)]
pub struct MountUsers(Vec<Mounted>);

struct Mounted {
    source: PathBuf,
    container: String,
    is_writable: bool,
}

impl MountUsers {
    /// Leaves out the containers that Holdfast stops itself: those of the workload, and those with these ids.
    pub async fn find(docker: &Docker, workload: &str, stopped: &[&str]) -> Result<Self, Error> {
        use ContainerSummaryStateEnum::{PAUSED, RESTARTING, RUNNING};
        let mut found = Vec::new();
        for container in discard::containers(docker, &[]).await? {
            let owner = container.labels.as_ref().and_then(|labels| labels.get(WORKLOAD_LABEL));
            if owner.is_some_and(|owner| owner == workload)
                || stopped.contains(&container.id.as_deref().unwrap_or_default())
                || !matches!(container.state, Some(RUNNING | PAUSED | RESTARTING))
            {
                continue;
            }
            let name =
                container.names.iter().flatten().next().map_or("", |name| name.trim_start_matches('/'));
            found.extend(container.mounts.iter().flatten().filter_map(|mount| {
                let source = Path::new(mount.source.as_ref()?).canonicalize().ok()?;
                Some(Mounted { source, container: name.to_owned(), is_writable: mount.rw != Some(false) })
            }));
        }
        Ok(Self(found))
    }

    /// A container that mounts a directory above it, such as `/`, is usually a tool, and doesn't count.
    pub fn writer_of(&self, path: &Path) -> Option<String> {
        self.within(path).find(|mounted| mounted.is_writable).map(|mounted| mounted.container.clone())
    }

    /// The containers that have it, or a part of it, as a read-only mount.
    pub fn readers_of(&self, path: &Path) -> BTreeSet<String> {
        self.within(path)
            .filter(|mounted| !mounted.is_writable)
            .map(|mounted| mounted.container.clone())
            .collect()
    }

    fn within(&self, path: &Path) -> impl Iterator<Item = &Mounted> {
        let path = path.canonicalize().ok();
        self.0
            .iter()
            .filter(move |mounted| path.as_ref().is_some_and(|path| mounted.source.starts_with(path)))
    }
}
