//! What a dry run shows of changed files. Only admins may ask for one, and no secret is substituted.

use crate::request::leader::Api;
use cluster_core::ledger::{FileSource, FileSpec, WorkloadSpec};
use holdfast_compose::{listing, project::Installation};
use holdfast_proto::v1;
use similar::TextDiff;
use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    time::{Duration, Instant},
};

/// After this time for the whole request, diffs are correct but longer than necessary.
const MINIMAL_WITHIN: Duration = Duration::from_millis(200);
/// The diffs of one request. Further lines are left out, so that the answer fits into a message.
const DIFF_BYTES: usize = 1 << 20;
/// A longer diff of the files that a Compose project mounts is replaced by their names.
const PROJECT_LINES_MAX: usize = 20;

type Files = BTreeMap<String, FileSpec>;

pub fn add_diffs(api: &Api, specs: &[WorkloadSpec], changes: &mut [v1::PlannedChange]) {
    let deadline = Instant::now() + MINIMAL_WITHIN;
    let mut bytes = 0;
    for (spec, change) in specs.iter().zip(changes) {
        let before = api.backend.read(|ledger| {
            ledger
                .workloads
                .get(&spec.name)
                .filter(|known| !known.deleted)
                .map(|known| known.spec.files.clone())
        });
        let lines = match spec.compose() {
            Some(_) => diff_of_project(&Installation::of(&spec.name), before, spec.files.clone(), deadline),
            None => diff(&before.unwrap_or_default(), &spec.files, deadline),
        };
        for line in lines {
            bytes += line.len() + 1;
            if bytes > DIFF_BYTES {
                change.diff.push("(the rest is too long to show)".to_owned());
                break;
            }
            change.diff.push(line);
        }
    }
}

/// A project may mount a hundred files, which would bury its warnings. `before` is `None` for a new project.
fn diff_of_project(
    installation: &Installation,
    before: Option<Files>,
    after: Files,
    deadline: Instant,
) -> Vec<String> {
    let divide = |mut files: Files| -> (Files, Files) {
        // The command line says what changes in the project itself.
        files.retain(|path, _| Path::new(path) != installation.project());
        files.into_iter().partition(|(path, _)| Path::new(path).starts_with(&installation.0))
    };
    let is_new = before.is_none();
    let ((mounted_before, others_before), (mounted, others)) =
        (divide(before.unwrap_or_default()), divide(after));
    let mut lines = if is_new { Vec::new() } else { diff(&mounted_before, &mounted, deadline) };
    if lines.len() > PROJECT_LINES_MAX {
        let paths: BTreeSet<&String> = mounted_before.keys().chain(mounted.keys()).collect();
        let changed = paths.into_iter().filter(|path| mounted_before.get(*path) != mounted.get(*path));
        let names: Vec<&str> =
            changed.filter_map(|path| Path::new(path).strip_prefix(&installation.0).ok()?.to_str()).collect();
        lines = vec![format!("the changes of {} are too long to show", listing::first(&names))];
    }
    lines.extend(diff(&others_before, &others, deadline));
    lines
}

fn diff(before: &Files, after: &Files, deadline: Instant) -> Vec<String> {
    let mut lines = Vec::new();
    for path in before.keys().chain(after.keys()).collect::<BTreeSet<_>>() {
        let (old, new) = (before.get(path), after.get(path));
        if old == new {
            continue;
        }
        lines.push(format!("--- {path} ({})", describe(old)));
        lines.push(format!("+++ {path} ({})", describe(new)));
        match text_of(old).zip(text_of(new)) {
            Some((old, new)) => {
                let hunks =
                    TextDiff::configure().deadline(deadline).diff_lines(old, new).unified_diff().to_string();
                // A change of line ends or of the byte order mark would be invisible.
                lines.extend(
                    hunks.replace('\r', "^M").replace('\u{feff}', "<BOM>").lines().map(str::to_owned),
                );
            }
            None if old.map(|file| &file.source) != new.map(|file| &file.source) => {
                lines.push("The content differs, and isn't UTF-8 text.".to_owned())
            }
            None => {}
        }
    }
    lines
}

/// `None` for binary content. Empty if the ledger doesn't have the content.
fn text_of(file: Option<&FileSpec>) -> Option<&str> {
    let content = file.and_then(|file| file.source.content()).unwrap_or_default();
    str::from_utf8(content).ok().filter(|text| !text.contains('\0'))
}

fn describe(file: Option<&FileSpec>) -> String {
    let Some(file) = file else { return "not in this version".to_owned() };
    let mut parts = vec![match &file.source {
        FileSource::Content(content) => format!("{} bytes", content.len()),
        FileSource::Substituted { content, .. } => format!("{} bytes, substituted", content.len()),
        FileSource::Secret(name) => format!("secret {name}"),
        FileSource::Download { url, sha256 } => format!("{url}, sha256 {sha256}"),
    }];
    parts.extend(file.owner.iter().map(|owner| format!("owner {owner}")));
    parts.extend(file.group.iter().map(|group| format!("group {group}")));
    parts.extend(file.mode.map(|mode| format!("mode {mode:04o}")));
    parts.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn between(old: &[u8], new: &[u8]) -> Vec<String> {
        let files = |content: &[u8]| {
            Files::from([("/a".to_owned(), FileSpec::new(FileSource::Content(content.into())))])
        };
        diff(&files(old), &files(new), Instant::now() + Duration::from_secs(60))
    }

    #[test]
    fn the_mounted_files_of_a_project_fit_a_screen() {
        let installation = Installation::of("shop");
        let files = |content: &str| {
            let file = FileSpec::new(FileSource::Content(content.as_bytes().into()));
            Files::from([(installation.file("project/a.conf").display().to_string(), file)])
        };
        let shown = |before: Option<&str>, after: &str| {
            diff_of_project(
                &installation,
                before.map(files),
                files(after),
                Instant::now() + Duration::from_secs(60),
            )
        };
        assert_eq!(shown(None, "a\n"), [""; 0]);
        assert_eq!(shown(Some("a\n"), "b\n")[3..], ["-a", "+b"]);
        assert_eq!(
            shown(Some("a\n"), &"b\n".repeat(50)),
            ["the changes of project/a.conf are too long to show"]
        );
    }

    #[test]
    fn invisible_and_binary_changes_are_shown() {
        assert!(between(b"a\n", b"a\n").is_empty());
        assert_eq!(
            between(b"a\nb\n", b"a\nb\r\n"),
            ["--- /a (4 bytes)", "+++ /a (5 bytes)", "@@ -1,2 +1,2 @@", " a", "-b", "+b^M"]
        );
        assert_eq!(between(b"\xff", b"\xfe")[2], "The content differs, and isn't UTF-8 text.");
    }
}
