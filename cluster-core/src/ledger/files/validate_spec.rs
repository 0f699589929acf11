//! Checks the files of a workload, and how it reloads them.

use super::{
    placeholders::pieces,
    state::{FileSource, FileSpec, ReloadSpec},
};
use crate::{
    ledger::{
        Hook, Ledger, RejectionReason, Storage, WorkloadSpec,
        apply::reject,
        validate::{Checked, ensure},
        workloads::validate_runtime::{check_hook, is_text},
    },
    limits::{FILE_BYTES, FILES_BYTES, FILES_MAX, NAME_BYTES},
    text::{Text, catalogue::files},
};
use std::collections::{BTreeMap, BTreeSet};

/// The longest name in a directory of Linux.
const FILE_NAME_BYTES: usize = 255;

pub(in crate::ledger) fn check(spec: &WorkloadSpec) -> Checked {
    for (path, file) in &spec.files {
        if let Some(mistake) = file.mistake(path).or_else(|| overlap(spec, path)) {
            return Err(reject(RejectionReason::Invalid, files::INVALID.with(&[&spec.name, path, &mistake])));
        }
    }
    let bytes: usize = spec.files.values().filter_map(|file| file.source.content()).map(<[u8]>::len).sum();
    ensure(spec.files.len() <= FILES_MAX && bytes <= FILES_BYTES, || {
        files::TOO_MANY.with(&[&spec.name, &FILES_MAX, &(FILES_BYTES >> 10)])
    })?;
    spec.reload.as_deref().map_or(Ok(()), |reload| check_reload(spec, reload))
}

fn check_reload(spec: &WorkloadSpec, reload: &ReloadSpec) -> Checked {
    let has_one_method = match (reload.signal, reload.command.first()) {
        (Some(_), Some(_)) => false,
        (None, None) => spec.driver.capabilities().has_own_reload,
        _ => true,
    };
    ensure(has_one_method && spec.is_service() && !spec.storage.has_servers(), || {
        files::INVALID_RELOAD.with(&[&spec.name])
    })?;
    for command in [&reload.check, &reload.command].into_iter().filter(|command| !command.is_empty()) {
        check_hook(&spec.name, &Hook { command: command.clone(), timeout_ms: reload.timeout_ms })?;
    }
    Ok(())
}

impl FileSpec {
    /// What is wrong with this file at `path`, whatever else its workload has.
    #[must_use]
    pub fn mistake(&self, path: &str) -> Option<Text> {
        let is_name = |name: &str| !["", ".", ".."].contains(&name) && name.len() <= FILE_NAME_BYTES;
        if !is_text(path) || !path.strip_prefix('/').is_some_and(|names| names.split('/').all(is_name)) {
            return Some(files::INVALID_PATH.text());
        }
        let has_valid_names =
            self.owner.iter().chain(&self.group).all(|name| is_text(name) && name.len() <= NAME_BYTES);
        if !has_valid_names || self.mode.is_some_and(|mode| mode > 0o777) {
            return Some(files::INVALID_OWNER.text());
        }
        if self.source.content().is_some_and(|content| content.len() > FILE_BYTES) {
            return Some(files::TOO_LARGE.with(&[&(FILE_BYTES >> 10)]));
        }
        match &self.source {
            FileSource::Content(_) | FileSource::Secret(_) => None,
            FileSource::Substituted { content, .. } => pieces(content).err(),
            FileSource::Download { url, sha256 } => {
                let is_url = is_text(url) && (url.starts_with("http://") || url.starts_with("https://"));
                let is_sum = sha256.len() == 64
                    && sha256.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
                (!is_url || !is_sum).then(|| files::INVALID_DOWNLOAD.text())
            }
        }
    }
}

fn overlap(spec: &WorkloadSpec, path: &str) -> Option<Text> {
    let directories = || path.match_indices('/').map(|(end, _)| &path[..end]);
    if let Some(file) = directories().find(|directory| spec.files.contains_key(*directory)) {
        return Some(files::INSIDE_FILE.with(&[&file]));
    }
    let restored = match &spec.storage {
        Storage::Snapshots(data) | Storage::Volume { snapshots: Some(data), .. } => &data.path,
        Storage::Servers(servers) => servers.roles().path,
        _ => return None,
    };
    directories().chain([path]).any(|directory| directory == restored).then(|| files::INSIDE_DATA.text())
}

impl Ledger {
    /// Two workloads on one host would overwrite each other's file.
    pub(in crate::ledger) fn check_shared_files(&self, specs: &[WorkloadSpec]) -> Checked {
        if specs.iter().all(|spec| spec.files.is_empty()) {
            return Ok(());
        }
        let names: BTreeSet<&String> = specs.iter().map(|spec| &spec.name).collect();
        let others =
            self.workloads.values().filter(|other| !other.deleted && !names.contains(&other.spec.name));
        let mut by_path: BTreeMap<&String, Vec<&WorkloadSpec>> = BTreeMap::new();
        for spec in others.map(|other| &other.spec).chain(specs) {
            for (path, file) in &spec.files {
                let sharing = by_path.entry(path).or_default();
                if names.contains(&spec.name)
                    && let Some(other) =
                        sharing.iter().find(|other| may_meet(spec, other) && other.files[path] != *file)
                {
                    let conflict = files::CONFLICT.with(&[&other.name]);
                    return Err(reject(
                        RejectionReason::Invalid,
                        files::INVALID.with(&[&spec.name, path, &conflict]),
                    ));
                }
                sharing.push(spec);
            }
        }
        Ok(())
    }
}

/// Two different conditions are taken to mean different hosts.
fn may_meet(one: &WorkloadSpec, other: &WorkloadSpec) -> bool {
    let (first, second) = (&one.placement, &other.placement);
    let are_apart = first.apart.contains(&other.name) || second.apart.contains(&one.name);
    !are_apart && (first.require.is_empty() || second.require.is_empty() || first.require == second.require)
}
