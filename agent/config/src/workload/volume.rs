//! Parses the keys of `[workload.NAME.data]` that replicate the directory.

use super::time;
use crate::{
    document::{FileError, Section},
    mistakes::Mistakes,
    size,
};
use cluster_core::ledger::{Kind, MoveAfter, SyncMode, VolumeSpec, WorkloadSpec};

/// The keys that need `copies`.
const DEPENDENT_KEYS: [&str; 6] = ["also", "size", "sync", "strict", "from", "port"];

/// `path` is `None` after a mistake in it.
pub(super) fn volume(data: &Section<'_>, path: Option<&str>, mistakes: &mut Mistakes) -> Option<VolumeSpec> {
    if !data.has("copies") {
        for key in DEPENDENT_KEYS.into_iter().filter(|key| data.has(key)) {
            mistakes.add(data.bad(key, "only a replicated directory has this setting; add copies = 3"));
        }
        return None;
    }
    if path.is_some_and(|path| !VolumeSpec::is_path(path)) {
        mistakes
            .add(data.bad("path", "this directory can't be replicated; name one that only the service uses"));
    }
    if data.has("may_lose") {
        mistakes.add(data.bad("may_lose", "a failover with copies loses no synced write; remove this key"));
    }
    let port = mistakes.or_default(data.number_in("port", 1..=65_535)).unwrap_or(0);
    let volume = VolumeSpec {
        path: path.unwrap_or_default().to_owned(),
        copies: mistakes.or_default(data.number_in("copies", VolumeSpec::COPIES)).unwrap_or_default(),
        size_bytes: mistakes.or_default(size_bytes(data)),
        sync: mistakes.or_default(sync(data)).unwrap_or(SyncMode::DEFAULT),
        strict: mistakes.or_default(data.boolean("strict")).unwrap_or(false),
        from: mistakes.or_default(data.text("from")),
        port: u16::try_from(port).expect("within the range"),
        expected_bytes: 0,
        also: mistakes.or_default(also(data)),
    };
    if let Some((path, other)) = volume.overlap().filter(|_| path.is_some()) {
        mistakes.add(data.bad("also", format!("{path} overlaps {other}; keep only the outer directory")));
    }
    Some(volume)
}

fn also(data: &Section<'_>) -> Result<Vec<String>, FileError> {
    let written = data.texts("also")?.unwrap_or_default();
    if written.len() > VolumeSpec::ALSO_MAX {
        return Err(data.bad("also", format!("it has more than {} directories", VolumeSpec::ALSO_MAX)));
    }
    let checked = |written: &String| {
        let path = written.trim_end_matches('/');
        if VolumeSpec::is_further_path(path) {
            return Ok(path.to_owned());
        }
        let what = format!(
            "{written:?} can't be replicated; write the absolute path of a directory that only the service \
             uses, like \"/etc/nginx\""
        );
        Err(data.bad("also", what))
    };
    written.iter().map(checked).collect()
}

pub(super) fn rehearse_every(workload: &Section<'_>, mistakes: &mut Mistakes) -> Option<u64> {
    let section = mistakes.table(workload, "rehearse", &["every"])?;
    mistakes.or_default(super::time(&section, "every", cluster_core::rehearsal::EVERY_MS))
}

/// Checks the settings of the workload that don't go with `copies`.
pub(super) fn check(spec: &WorkloadSpec, workload: &Section<'_>, mistakes: &mut Mistakes) {
    if !spec.storage.has_volume() {
        if spec.rehearse_every_ms.is_some() && !workload.may_be_misspelled("data", &super::KEYS) {
            mistakes.add(
                workload.bad("rehearse", "a rehearsal needs a volume; add data.copies, or remove this key"),
            );
        }
        return;
    }
    if spec.kind != Kind::Singleton {
        mistakes.add(
            workload.bad("kind", "only a singleton can have data.copies, because only one host mounts them"),
        );
    }
    if !matches!(spec.recovery.move_after, MoveAfter::Usual | MoveAfter::Lost(0)) {
        mistakes.add(
            workload.bad("recovery", "a service with data.copies fails over at once; remove move_after"),
        );
    }
}

fn size_bytes(data: &Section<'_>) -> Result<Option<u64>, FileError> {
    let Some(text) = data.text("size")? else { return Ok(None) };
    let bytes = size::bytes(&text).map_err(|why| data.bad("size", why))?;
    if !VolumeSpec::SIZE_BYTES.contains(&bytes) {
        return Err(data.bad("size", "write a size from \"64MiB\" to \"2TiB\""));
    }
    Ok(Some(bytes))
}

fn sync(data: &Section<'_>) -> Result<Option<SyncMode>, FileError> {
    if data.text("sync").is_ok_and(|text| text.as_deref() == Some("always")) {
        return Ok(Some(SyncMode::Always));
    }
    match time(data, "sync", VolumeSpec::SYNC_MS) {
        Ok(ms) => Ok(ms.map(SyncMode::EveryMs)),
        Err(_) => Err(data.bad("sync", "write \"always\", or a time from \"100ms\" to \"1m\"")),
    }
}
