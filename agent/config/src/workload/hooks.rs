//! Parses the commands around an instance, `[workload.NAME.hooks]`, and its data, `[workload.NAME.data]`.

use super::{COMMAND_SHAPE, command, time};
use crate::{
    alerting::secret,
    document::{FileError, Section},
    mistakes::Mistakes,
};
use cluster_core::{
    ledger::{
        BACKUP_PASSWORD, BackupSpec, DataSpec, Hook, Hooks, KEEP_LAST, KeepLonger, Secret, SecretRef,
        VolumeSpec, WorkloadSpec,
    },
    limits::IGNORED_PATHS_MAX,
};
use holdfast_common::store::is_store;

const DEFAULT_TIMEOUT_MS: u64 = 30_000;
const LONGEST_MS: u64 = 86_400_000;
const MOST_KEPT: u32 = 10_000;

const DATA_KEYS: [&str; 11] =
    ["path", "also", "backup", "may_lose", "copies", "size", "sync", "strict", "from", "port", "ignore"];
const BACKUP_KEYS: [&str; 6] = ["every", "keep", "to", "password", "before", "after"];

pub(crate) fn hooks(workload: &Section<'_>, mistakes: &mut Mistakes) -> Hooks {
    let keys = ["pre_start", "post_start", "pre_stop", "post_stop"];
    let Some(section) = mistakes.table(workload, "hooks", &keys) else { return Hooks::default() };
    let [pre_start, post_start, pre_stop, post_stop] = keys.map(|key| hook(&section, key, mistakes));
    Hooks { pre_start, post_start, pre_stop, post_stop }
}

fn hook(section: &Section<'_>, key: &str, mistakes: &mut Mistakes) -> Option<Hook> {
    let keys = ["command", "timeout"];
    let hook = mistakes.table(section, key, &keys)?;
    let command = command(&hook, &keys, mistakes);
    if command.iter().any(|word| word.contains('\0')) {
        mistakes.add(hook.bad("command", format!("no argument can hold a zero byte; {COMMAND_SHAPE}")));
    }
    let timeout_ms = mistakes.or_default(time(&hook, "timeout", 10..=LONGEST_MS));
    Some(Hook { command, timeout_ms: timeout_ms.unwrap_or(DEFAULT_TIMEOUT_MS) })
}

/// Returns the settings of its snapshots, and those of its copies.
pub(crate) fn data(
    workload: &Section<'_>,
    default_path: Option<String>,
    mistakes: &mut Mistakes,
) -> (Option<DataSpec>, Option<VolumeSpec>) {
    let Some(section) = mistakes.table(workload, "data", &DATA_KEYS) else { return (None, None) };
    let path = default_path.filter(|_| !section.has("path")).map_or_else(|| path(&section), Ok);
    let path = path.map_err(|mistake| mistakes.required(&section, "path", &DATA_KEYS, mistake));
    let volume = super::volume::volume(&section, path.as_deref().ok(), mistakes);
    if !section.has("backup") && volume.is_none() && !section.may_be_misspelled("copies", &DATA_KEYS) {
        let what = "has no backup, so its data couldn't move; add copies = 3, or \
                    backup = { every = \"10m\", to = \"/mnt/backup\" }";
        mistakes.required(&section, "backup", &DATA_KEYS, section.wrong(what));
    }
    let backup = mistakes.table(&section, "backup", &BACKUP_KEYS).map(|table| backup(&table, mistakes));
    let may_lose_ms = mistakes.or_default(time(&section, "may_lose", 0..=366 * LONGEST_MS));
    (backup.map(|backup| DataSpec { path: path.unwrap_or_default(), may_lose_ms, backup }), volume)
}

pub(crate) fn ignored_paths(workload: &Section<'_>) -> Result<Vec<String>, FileError> {
    // `data` reports a section that is no table.
    let Ok(Some(section)) = workload.section("data") else { return Ok(Vec::new()) };
    let paths = section.texts("ignore")?.unwrap_or_default();
    if paths.len() > IGNORED_PATHS_MAX {
        let what = format!("it has more than {IGNORED_PATHS_MAX} paths; name their directories instead");
        return Err(section.bad("ignore", what));
    }
    if let Some(path) = paths.iter().find(|path| !WorkloadSpec::can_ignore(path)) {
        let what = format!("{path:?} must be an absolute path without `*` and `..`, like \"/var/lib/nginx\"");
        return Err(section.bad("ignore", what));
    }
    Ok(paths)
}

fn path(section: &Section<'_>) -> Result<String, FileError> {
    let path = section.text("path")?.unwrap_or_default();
    if !path.starts_with('/') || path.trim_end_matches('/').is_empty() {
        return Err(section.bad("path", "write the absolute path of the directory, like \"/srv/checkout\""));
    }
    if path.split('/').any(|name| [".", ".."].contains(&name)) {
        return Err(section.bad("path", "write the path of the directory without \".\" and \"..\""));
    }
    let names: Vec<&str> = path.split('/').filter(|name| !name.is_empty()).collect();
    Ok(format!("/{}", names.join("/")))
}

pub(crate) fn backup(backup: &Section<'_>, mistakes: &mut Mistakes) -> BackupSpec {
    let to = mistakes.value(backup.text("to")).map(Option::unwrap_or_default);
    if to.as_ref().is_some_and(|to| !is_store(to)) {
        let what = "write a directory that all nodes can reach, like \"/mnt/backup\", or a store such as \
                    \"s3://BUCKET/PREFIX\"";
        mistakes.required(backup, "to", &BACKUP_KEYS, backup.bad("to", what));
    }
    let password = repository_password(backup, mistakes);
    let no_password = password.is_none();
    let (keep, keep_longer) = keep(backup, mistakes);
    BackupSpec {
        every_ms: mistakes.or_default(time(backup, "every", 10_000..=31 * LONGEST_MS)).unwrap_or(3_600_000),
        keep: keep.unwrap_or(KEEP_LAST),
        keep_longer,
        to: to.unwrap_or_default(),
        password,
        no_password,
        before: hook(backup, "before", mistakes),
        after: hook(backup, "after", mistakes),
    }
}

/// `None` for `password = "none"`.
pub(super) fn repository_password(backup: &Section<'_>, mistakes: &mut Mistakes) -> Option<Secret> {
    if backup.text("password").is_ok_and(|text| text.as_deref() == Some("none")) {
        return None;
    }
    match mistakes.or_default(secret(backup, "password")) {
        None => Some(Secret::Cluster(BACKUP_PASSWORD.to_owned())),
        Some(SecretRef::File(path)) => Some(Secret::File(path)),
        Some(SecretRef::Env(name)) => Some(Secret::Env(name)),
        Some(SecretRef::Cluster(name)) => Some(Secret::Cluster(name)),
        Some(SecretRef::Inline(_)) => {
            let what = "it would be stored in the cluster; write { secret = \"NAME\" }, { file = \"/path\" } or { env = \"NAME\" }";
            mistakes.add(backup.bad("password", what));
            None
        }
    }
}

/// How many snapshots stay: a number, or `{ last, hourly, daily, weekly, monthly, yearly }`.
fn keep(backup: &Section<'_>, mistakes: &mut Mistakes) -> (Option<u32>, KeepLonger) {
    if !backup.has("keep") {
        return (None, KeepLonger::USUAL);
    }
    let Ok(Some(table)) = backup.section("keep") else {
        return (mistakes.or_default(backup.number_in("keep", 1..=MOST_KEPT)), KeepLonger::default());
    };
    mistakes.only(&table, &["last", "hourly", "daily", "weekly", "monthly", "yearly"]);
    let [hourly, daily, weekly, monthly, yearly] = ["hourly", "daily", "weekly", "monthly", "yearly"]
        .map(|key| mistakes.or_default(table.number_in(key, 0..=MOST_KEPT)).unwrap_or(0));
    (
        mistakes.or_default(table.number_in("last", 1..=MOST_KEPT)),
        KeepLonger { hourly, daily, weekly, monthly, yearly },
    )
}
