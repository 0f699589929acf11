//! Remembers the file system of a data directory, so that it is missed if it isn't mounted.

use super::Directory;
use crate::{DataError, Settings};
pub(crate) use holdfast_common::mounts::{missing, mounted};
use holdfast_common::{files, mounts::point_of};
use serde::{Deserialize, Serialize};
use std::{
    fs,
    path::{Path, PathBuf},
};

/// Where the data directory was when its instance last started here. The agent keeps it in `Settings::state_dir`.
#[derive(PartialEq, Eq, Serialize, Deserialize)]
struct Place {
    path: PathBuf,
    mount_point: PathBuf,
}

impl Place {
    fn file(settings: &Settings) -> Option<PathBuf> {
        let name = format!("{}.{}.mount", settings.workload, settings.index);
        settings.state_dir.as_ref().map(|dir| dir.join(name))
    }

    fn read(file: &Path) -> Option<Self> {
        serde_json::from_slice(&fs::read(file).ok()?).ok()
    }
}

/// Remembers which file system the data directory is on.
pub(crate) fn remember(settings: &Settings, directory: &Directory) -> Result<(), DataError> {
    let Some(file) = Place::file(settings) else { return Ok(()) };
    let mount_point = point_of(&directory.path);
    let place = Place { path: directory.path.clone(), mount_point };
    if Place::read(&file).as_ref() == Some(&place) {
        return Ok(());
    }
    let failed =
        |error: &dyn ToString| DataError::io("write", &file)(std::io::Error::other(error.to_string()));
    let text = serde_json::to_vec(&place).map_err(|error| failed(&error))?;
    let parent = file.parent().unwrap_or(Path::new("/"));
    files::create_dir(parent).and_then(|()| files::replace(&file, &[&text])).map_err(|error| failed(&error))
}

/// The mount point that the data directory was on, if it isn't mounted now.
pub(crate) fn remembered_missing(settings: &Settings, directory: &Directory) -> Option<PathBuf> {
    let place = Place::read(&Place::file(settings)?)?;
    let is_missing = place.path == directory.path && !mounted().contains(&place.mount_point);
    is_missing.then_some(place.mount_point)
}
