//! Parses `[workload.NAME.compose]`. The command line has Docker Compose read the files, and completes the workload.

use crate::{
    document::{FileError, Section},
    mistakes::Mistakes,
};
use cluster_core::ledger::{ComposeSource, ComposeSpec, Kind};
use std::path::Path;

pub(super) const KEYS: [&str; 4] = ["file", "env_file", "profiles", "allow_engine_socket"];

/// The default of `data.path`.
#[must_use]
pub fn data_path(workload: &str) -> String {
    format!("/var/lib/holdfast-compose/{workload}")
}

/// `origin`: the path of the workload's file, to which the files of the project are relative.
pub(super) fn compose(section: &Section<'_>, origin: &Path, mistakes: &mut Mistakes) -> ComposeSpec {
    let files = mistakes.value(paths(section, "file", origin));
    if files.as_ref().is_some_and(Vec::is_empty) {
        let mistake = section.wrong("has no file; add file = \"compose.yaml\"");
        mistakes.required(section, "file", &KEYS, mistake);
    }
    let source = ComposeSource {
        files: files.unwrap_or_default(),
        env_files: mistakes.or_default(paths(section, "env_file", origin)),
        profiles: mistakes.or_default(section.texts("profiles")).unwrap_or_default(),
        allow_engine_socket: mistakes.or_default(section.boolean("allow_engine_socket")).unwrap_or(false),
    };
    ComposeSpec { source, ..ComposeSpec::default() }
}

/// One path, or a list of them.
fn paths(section: &Section<'_>, key: &str, origin: &Path) -> Result<Vec<String>, FileError> {
    let written = if section.is_text(key) {
        Vec::from_iter(section.text(key)?)
    } else {
        section.texts(key)?.unwrap_or_default()
    };
    let directory = origin.parent().unwrap_or(origin);
    Ok(written.iter().map(|path| directory.join(path).display().to_string()).collect())
}

/// Checks the keys of the workload that don't go with a project.
pub(super) fn check(workload: &Section<'_>, kind: Option<Kind>, mistakes: &mut Mistakes) {
    if kind.is_some_and(|kind| kind != Kind::Singleton) {
        mistakes.add(workload.bad("kind", "a Compose project runs on one host at a time; take it out"));
    }
    if workload.has("reload") {
        mistakes.add(
            workload.bad("reload", "a Compose project replaces its changed services by itself; take it out"),
        );
    }
}
