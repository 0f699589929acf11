//! Finds the running containers that may write a directory, which can't be copied or replaced then.

use crate::{container::WORKLOAD_LABEL, discard, error::Error};
use bollard::{Docker, models::ContainerSummaryStateEnum};
use std::path::{Path, PathBuf};

/// The sources of the writable mounts, each with the name of its container.
pub struct Writers(Vec<(PathBuf, String)>);

impl Writers {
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
            let writable = container.mounts.iter().flatten().filter(|mount| mount.rw != Some(false));
            let sources = writable.filter_map(|mount| Path::new(mount.source.as_ref()?).canonicalize().ok());
            found.extend(sources.map(|source| (source, name.to_owned())));
        }
        Ok(Self(found))
    }

    /// A container that mounts a directory above it, such as `/`, is usually a tool, and doesn't count.
    pub fn of(&self, path: &Path) -> Option<String> {
        let path = path.canonicalize().ok()?;
        self.0.iter().find(|(source, _)| source.starts_with(&path)).map(|(_, name)| name.clone())
    }
}
