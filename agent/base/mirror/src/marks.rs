//! Marks the volumes and directories that a Compose project has copied in or given back, and finds later writes to them.
//!
//! A mark is an extended attribute, so it outlives the workload, and disappears with the source. A file system without
//! such attributes has no marks.

use crate::{Context as _, Entry, Error, add_to_summary};
use cluster_core::{
    ledger::FoundDirectory,
    limits::{NAME_BYTES, SENTENCE_BYTES, clip},
};
use rustix::fs::{XattrFlags, getxattr, removexattr, setxattr};
use std::{fs::Metadata, os::unix::fs::MetadataExt as _, path::Path, time::UNIX_EPOCH};

const COPIED_TO: &str = "trusted.holdfast.copied-to";
/// In nanoseconds since 1970, as a decimal number.
const COPIED_AT: &str = "trusted.holdfast.copied-at";
const GIVEN_BACK_BY: &str = "trusted.holdfast.given-back-by";
/// On the root of a project's data, which only its owner can reach.
const CARRIED_OUT: &str = "user.holdfast.carried-out";

pub fn set_copied(source: &Path, workload: &str) {
    set_copied_at(source, workload, now_ns());
}

/// The workload has what was written to the source until `time_ns`.
pub fn set_copied_at(source: &Path, workload: &str, time_ns: i64) {
    let _has_none = removexattr(source, GIVEN_BACK_BY);
    set(source, COPIED_AT, &time_ns.to_string());
    set(source, COPIED_TO, workload);
}

/// In nanoseconds since 1970, as are all times of this module.
#[must_use]
pub fn now_ns() -> i64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos().try_into().unwrap_or(i64::MAX)
}

/// When the source was copied in, or 0 if it wasn't.
#[must_use]
pub fn copied_at_ns(source: &Path) -> i64 {
    // Release 0.3 has stored no time, but setting its mark has changed the source.
    let marked_at = || source.metadata().ok().as_ref().map(changed_ns);
    let stored = || get(source, COPIED_AT).and_then(|time| time.parse().ok());
    copied_to(source).and_then(|_| stored().or_else(marked_at)).unwrap_or(0)
}

pub fn set_given_back(source: &Path, workload: &str) {
    for attribute in [COPIED_TO, COPIED_AT] {
        let _has_none = removexattr(source, attribute);
    }
    set(source, GIVEN_BACK_BY, workload);
}

pub fn set_carried_out(data: &Path, checksum: &str) {
    set(data, CARRIED_OUT, checksum);
}

/// The checksum of the imports that this data has got.
#[must_use]
pub fn carried_out(data: &Path) -> Option<String> {
    get(data, CARRIED_OUT)
}

/// The workload that has copied the source in.
#[must_use]
pub fn copied_to(source: &Path) -> Option<String> {
    get(source, COPIED_TO)
}

/// The workload that has copied the source in, by itself or as a part of a directory, under any name.
#[must_use]
pub fn copied_with_parent_to(source: &Path) -> Option<String> {
    let source = source.canonicalize().ok()?;
    let marked =
        source.ancestors().find(|above| copied_to(above).or_else(|| given_back_by(above)).is_some())?;
    let created = source.metadata().and_then(|about| about.created()).ok();
    let created_ns =
        created.and_then(|time| i64::try_from(time.duration_since(UNIX_EPOCH).ok()?.as_nanos()).ok());
    let is_newer = marked != source && created_ns.is_some_and(|ns| ns > copied_at_ns(marked));
    copied_to(marked).filter(|_| !is_newer)
}

/// The workload whose data the source has succeeded.
#[must_use]
pub fn given_back_by(source: &Path) -> Option<String> {
    get(source, GIVEN_BACK_BY)
}

/// Measures a source, and counts the files that were written after it was copied in. Without that mark, all files count.
pub fn survey(source: &Path, found: &mut FoundDirectory) -> Result<(), Error> {
    let top = Entry::existing(&source.canonicalize().at("read", source)?)?;
    let baseline_ns = copied_at_ns(source);
    if top.metadata.is_dir() {
        let is_project = top.names()?.iter().any(|name| is_compose_file(&name.to_string_lossy()));
        return count_new_files(&top, baseline_ns, &|name| is_project && is_definition(name), found)
            .map(drop);
    }
    add_to_summary(&mut found.summary, &top.metadata);
    if modified_ns(&top.metadata) > baseline_ns {
        found.new_files = 1;
        found.newest_file = source.file_name().unwrap_or_default().to_string_lossy().into_owned();
    }
    Ok(())
}

/// A project may mount its own directory, where people continue to edit these files.
#[must_use]
pub fn is_definition(name: &str) -> bool {
    is_compose_file(name) || name == ".env"
}

/// `name` is relative to a source. Unlike `.env`, such a file isn't read by the services.
#[must_use]
pub fn is_compose_file(name: &str) -> bool {
    let is_yaml = [".yaml", ".yml"].iter().any(|end| name.ends_with(end));
    is_yaml && !name.contains('/') && name.split(['.', '-', '_']).any(|word| word == "compose")
}

/// Returns the time of the last change of a file. Unlike the time of a modification, no program can set it back.
pub fn count_new_files(
    top: &Entry,
    baseline_ns: i64,
    is_ignored: &dyn Fn(&str) -> bool,
    found: &mut FoundDirectory,
) -> Result<i64, Error> {
    let mut newest_ns = 0;
    top.visit::<Error>(&mut |entry| {
        add_to_summary(&mut found.summary, &entry.metadata);
        let name = entry.shown.strip_prefix(&top.shown).unwrap_or(&entry.shown).to_string_lossy();
        if entry.metadata.is_dir() || is_ignored(&name) {
            return Ok(());
        }
        let changed_ns = changed_ns(&entry.metadata);
        found.new_files += u64::from(changed_ns > baseline_ns);
        if changed_ns > newest_ns.max(baseline_ns) {
            found.newest_file = clip(&name, SENTENCE_BYTES);
        }
        newest_ns = newest_ns.max(changed_ns);
        Ok(())
    })?;
    Ok(newest_ns)
}

#[must_use]
pub fn modified_ns(file: &Metadata) -> i64 {
    nanoseconds(file.mtime(), file.mtime_nsec())
}

#[must_use]
pub fn changed_ns(file: &Metadata) -> i64 {
    nanoseconds(file.ctime(), file.ctime_nsec())
}

const fn nanoseconds(seconds: i64, rest: i64) -> i64 {
    seconds.saturating_mul(1_000_000_000).saturating_add(rest)
}

fn set(source: &Path, attribute: &str, value: &str) {
    let _unsupported = setxattr(source, attribute, value.as_bytes(), XattrFlags::empty());
}

fn get(source: &Path, attribute: &str) -> Option<String> {
    let mut value = [0; NAME_BYTES];
    let length = getxattr(source, attribute, &mut value[..]).ok()?;
    String::from_utf8(value[..length].to_vec()).ok()
}
