//! Checks the parts of specifications that need feature level 2: drivers, resources, placement, schedules, updates,
//! hooks and data.

use super::spec::{Hook, Kind, Secret, WorkloadSpec};
use crate::ledger::{BackupSpec, KeepLonger};
use crate::{
    ledger::{
        CheckSpec, is_secret_name,
        validate::{Checked, ensure},
    },
    limits::{COMMAND_BYTES, CONDITION_BYTES, IGNORED_PATHS_MAX, REPLICAS_MAX, VALUE_BYTES},
    text::catalogue::{general, rejections, secrets, volumes},
};

const DAY_MS: u64 = 86_400_000;
const KEPT_MAX: u32 = 10_000;

/// A text that fits into a command line, a path or a request.
pub(crate) fn is_text(text: &str) -> bool {
    !text.is_empty() && text.len() <= VALUE_BYTES && !text.contains(char::is_control)
}

impl WorkloadSpec {
    /// Whether `data.ignore` may have this path. A pattern would silently match nothing.
    #[must_use]
    pub fn can_ignore(path: &str) -> bool {
        is_text(path)
            && path.starts_with('/')
            && !path.contains('*')
            && path.split('/').all(|name| name != "..")
    }
}

pub(in crate::ledger) fn check(spec: &WorkloadSpec) -> Checked {
    let name = &spec.name;
    let says = |what: &str| format!("workload {name}: {what}");
    spec.driver.validate(spec)?;
    ensure(spec.placement.require.len() <= CONDITION_BYTES, || says("placement.require is too long"))?;
    ensure(spec.placement.reserve.len() <= CONDITION_BYTES, || says("placement.reserve is too long"))?;
    ensure(spec.placement.reserve.is_empty() || spec.storage.is_replicated(), || {
        says("placement.reserve needs data.copies or postgresql")
    })?;
    ensure((spec.kind == Kind::Cron) == spec.schedule.is_some(), || {
        says("a schedule belongs to the kind cron, and to no other")
    })?;
    if let Some(schedule) = &spec.schedule {
        ensure(is_text(&schedule.cron) && is_text(&schedule.timezone), || {
            says("its schedule or its time zone is empty or too long")
        })?;
    }
    ensure(
        spec.deadline_ms.is_none_or(|ms| !spec.is_service() && (1_000..=31 * DAY_MS).contains(&ms)),
        || says("a deadline belongs to the kinds once and cron, and is 1 s to 31 days"),
    )?;
    ensure(spec.exec.group.as_deref().is_none_or(is_text), || says("its group is empty or too long"))?;
    let is_host = |host: &str| is_text(host) && host.bytes().all(|byte| byte.is_ascii_graphic());
    for CheckSpec { probe, .. } in spec.all_checks() {
        ensure(probe.host().is_none_or(is_host), || says("the host of a check isn't a name"))?;
        ensure(probe.contains().is_none_or(is_text), || {
            says("`contains` of a check must be one line of text")
        })?;
    }
    for secret in spec.secret_names() {
        ensure(is_secret_name(secret), || {
            general::OF_WORKLOAD.with(&[name, &secrets::INVALID_NAME.with(&[&secret])])
        })?;
    }
    ensure(spec.port_protocols.keys().all(|port| spec.ports.contains_key(port)), || {
        rejections::PROTOCOL_WITHOUT_PORT.with(&[name])
    })?;
    ensure(!spec.no_data || spec.storage == super::storage::Storage::None, || {
        "no_data excludes data and postgresql".to_owned()
    })?;
    let ignored = &spec.ignored_paths;
    ensure(
        ignored.len() <= IGNORED_PATHS_MAX && ignored.iter().all(|path| WorkloadSpec::can_ignore(path)),
        || volumes::INVALID_IGNORED_PATHS.with(&[name, &IGNORED_PATHS_MAX]),
    )?;
    let can_rehearse = |ms| spec.storage.has_volume() && crate::rehearsal::EVERY_MS.contains(&ms);
    ensure(spec.rehearse_every_ms.is_none_or(can_rehearse), || {
        says("rehearse.every needs data.copies, and a time from 10 s to 366 d")
    })?;
    let update = &spec.update;
    ensure((1..=REPLICAS_MAX).contains(&update.max_unavailable), || {
        says("update.max_unavailable is out of range")
    })?;
    ensure((1_000..=DAY_MS).contains(&update.healthy_within_ms), || {
        says("update.healthy_within is out of range: 1 s to 24 h")
    })?;
    let secrets = spec.exec.secrets.values();
    ensure(secrets.into_iter().all(is_secret), || says("a secret's file must be an absolute path"))?;
    let hooks = &spec.hooks;
    for hook in [&hooks.pre_start, &hooks.post_start, &hooks.pre_stop, &hooks.post_stop].into_iter().flatten()
    {
        check_hook(name, hook)?;
    }
    let Some(data) = spec.storage.snapshots() else { return Ok(()) };
    ensure(matches!(spec.kind, Kind::Singleton | Kind::Replicas), || {
        says("only a singleton or replicas can have data that moves with them")
    })?;
    ensure(is_text(&data.path) && data.path.starts_with('/') && data.path != "/", || {
        says("data.path must be an absolute path of a directory")
    })?;
    backup(&format!("workload {name}: data.backup"), &data.backup)?;
    let hooks = data.backup.before.iter().chain(&data.backup.after);
    hooks.into_iter().try_for_each(|hook| check_hook(name, hook))
}

/// `of` begins the messages.
pub(in crate::ledger) fn backup(of: &str, backup: &BackupSpec) -> Checked {
    ensure(is_text(&backup.to), || format!("{of}.to is empty or too long"))?;
    ensure((10_000..=31 * DAY_MS).contains(&backup.every_ms), || {
        format!("{of}.every is out of range: 10 s to 31 days")
    })?;
    let KeepLonger { hourly, daily, weekly, monthly, yearly } = backup.keep_longer;
    let is_kept = (1..=KEPT_MAX).contains(&backup.keep)
        && [hourly, daily, weekly, monthly, yearly].iter().all(|n| *n <= KEPT_MAX);
    ensure(is_kept, || format!("{of}.keep is out of range: 1 to 10,000"))?;
    ensure(backup.password.iter().all(is_secret), || {
        format!("{of}.password: its file must be an absolute path")
    })
}

pub(in crate::ledger) fn is_secret(secret: &Secret) -> bool {
    match secret {
        Secret::File(path) => is_text(path) && path.starts_with('/'),
        Secret::Env(name) => is_text(name) && !name.contains('='),
        Secret::Cluster(name) => is_secret_name(name),
    }
}

pub(in crate::ledger) fn check_hook(name: &str, hook: &Hook) -> Checked {
    let bytes: usize = hook.command.iter().map(|word| word.len() + 1).sum();
    let usable = hook.command.first().is_some_and(|program| !program.is_empty())
        && bytes <= COMMAND_BYTES
        && !hook.command.iter().any(|word| word.contains('\0'));
    ensure(usable, || format!("workload {name}: the command of a hook is empty or too long"))?;
    ensure((10..=DAY_MS).contains(&hook.timeout_ms), || {
        format!("workload {name}: the time-out of a hook is out of range: 10 ms to 24 h")
    })
}
