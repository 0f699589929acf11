//! Reads the volumes and directories that a Compose project has copied in on this host.

use crate::{
    error::if_exists,
    filesystem::original::{mounters_of, users_of},
};
use cluster_core::{
    ledger::FoundDirectory,
    limits::{SENTENCE_BYTES, clip},
};
use holdfast_common::mounts;
use holdfast_mirror::marks;
use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// The project's client writes their paths to this file beside the images, as a JSON list. The number is the format's version.
#[must_use]
pub fn originals_file(directory: &Path, service: &str) -> PathBuf {
    directory.join(format!("{service}.originals-1.json"))
}

/// `path` is that of the volume. The search for open files is costly, so it ends once `earlier` shows an original without
/// users. A container may be started on it at any time.
pub fn list(directory: &Path, service: &str, path: &str, earlier: &[FoundDirectory]) -> Vec<FoundDirectory> {
    let at = |place: &Path| FoundDirectory {
        path: path.to_owned(),
        kept_as: Some(place.display().to_string()),
        ..FoundDirectory::default()
    };
    let file = originals_file(directory, service);
    let sources = match read(&file) {
        Ok(sources) => sources,
        Err(error) => {
            return vec![FoundDirectory {
                problem: Some(clip(&error.to_string(), SENTENCE_BYTES)),
                ..at(&file)
            }];
        }
    };
    let survey = |source: &PathBuf| {
        let mut found = at(source);
        found.problem =
            marks::survey(source, &mut found).err().map(|error| clip(&error.to_string(), SENTENCE_BYTES));
        let was_unused = earlier.iter().any(|known| known.kept_as == found.kept_as && known.users.is_empty());
        let source = mounts::resolve(source);
        found.users = if was_unused { mounters_of(&source) } else { users_of(&source) };
        found
    };
    sources
        .iter()
        .filter(|source| marks::copied_to(source).is_some_and(|workload| workload == service))
        .map(survey)
        .collect()
}

fn read(file: &Path) -> io::Result<Vec<PathBuf>> {
    if_exists(fs::read(file))?.map_or(Ok(Vec::new()), |text| Ok(serde_json::from_slice(&text)?))
}
