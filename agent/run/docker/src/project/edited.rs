//! Searches the originals of a project for edits, on behalf of `apply`. Changes nothing.

use super::{mount_users::MountUsers, volumes};
use crate::error::{Error, has_status};
use bollard::Docker;
use holdfast_compose::{
    Error as ProjectError,
    storage::originals::{Edits, Original},
};
use holdfast_mirror::marks;
use std::{io, path::PathBuf};

/// The fields are those of `OriginalEdits`.
#[derive(Default)]
pub struct EditedSource {
    pub was_copied: bool,
    pub was_compared: bool,
    pub edits: Edits,
    pub may_be_carried: bool,
    pub writer: Option<String>,
    pub problem: Option<String>,
}

/// `name` is a path, or the name of a volume. Returns `None` if this host lacks it.
pub(super) async fn search(
    docker: &Docker,
    users: &MountUsers,
    workload: &str,
    name: &str,
    live: &str,
) -> Result<Option<EditedSource>, Error> {
    let path = if name.starts_with('/') {
        Some(PathBuf::from(name))
    } else {
        match docker.inspect_volume(name).await {
            Err(error) if has_status(&error, 404) => None,
            found => volumes::directory_of(&found?),
        }
    };
    let Some(path) = path else { return Ok(None) };
    let writer = users.writer_of(&path);
    let (workload, live) = (workload.to_owned(), PathBuf::from(live));
    let compare = move || -> Result<Option<EditedSource>, ProjectError> {
        let Some(original) = Original::open(&path, &workload)? else { return Ok(None) };
        let copied_to = marks::copied_to(&path);
        // The live files are missing while the volume isn't mounted.
        let live = Some(live.as_path()).filter(|live| live.exists());
        let edits = original.edits(live)?;
        let is_candidate = !edits.changed.is_empty()
            && !edits.has_conflict
            && copied_to.as_ref().is_none_or(|to| *to == workload);
        let may_be_carried = match live {
            Some(live) if is_candidate => !original.is_superseded_by(live)?,
            _ => false,
        };
        Ok(Some(EditedSource {
            was_copied: copied_to == Some(workload),
            was_compared: live.is_some(),
            edits,
            may_be_carried,
            ..EditedSource::default()
        }))
    };
    let found = tokio::task::spawn_blocking(compare).await.map_err(io::Error::other)?;
    let unreadable = |error: ProjectError| {
        Some(EditedSource { problem: Some(error.to_string()), ..EditedSource::default() })
    };
    Ok(found.unwrap_or_else(unreadable).map(|found| EditedSource { writer, ..found }))
}
