//! Parses where and when a workload runs: its resources, placement, schedule and updates.

use super::{KEYS as WORKLOAD_KEYS, one_of, time};
use crate::{
    document::{FileError, Section},
    mistakes::Mistakes,
    size,
};
use cluster_core::{
    alerting::Condition,
    any_error::{AnyError, bail},
    cron::Times,
    ledger::{CronSchedule, Kind, PlacementSpec, Resources, Spread, UpdateSpec},
    time::WallTime,
};

const MOST_CPUS: f64 = 1_024.0;
/// Less memory than this can't hold any process.
const LEAST_MEMORY_BYTES: u64 = 1 << 20;
/// 2024-01-01. The calendar repeats itself, so a schedule that has a time after this day has one after any day.
const SEARCHED_FROM: WallTime = WallTime(1_704_067_200_000);

pub(super) fn resources(workload: &Section<'_>, mistakes: &mut Mistakes) -> Resources {
    let Some(section) = mistakes.table(workload, "resources", &["cpu", "memory", "tasks", "open_files"])
    else {
        return Resources::default();
    };
    Resources {
        cpu_millis: mistakes.or_default(cpu_millis(&section)),
        memory_bytes: mistakes.or_default(memory_bytes(&section)),
        tasks: mistakes.or_default(section.number_in("tasks", 1..=4_194_304)).unwrap_or_default(),
        open_files: mistakes
            .or_default(section.number_in("open_files", 16..=1_073_741_816))
            .unwrap_or_default(),
    }
}

#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the range is checked")]
fn cpu_millis(section: &Section<'_>) -> Result<u32, FileError> {
    let Some(cpu) = section.fraction("cpu")? else { return Ok(0) };
    if !(0.001..=MOST_CPUS).contains(&cpu) {
        let what = format!("{cpu} is out of range; write a number of CPUs, like 0.5, up to {MOST_CPUS}");
        return Err(section.bad("cpu", what));
    }
    Ok((cpu * 1_000.0).round() as u32)
}

fn memory_bytes(section: &Section<'_>) -> Result<u64, FileError> {
    let Some(text) = section.text("memory")? else { return Ok(0) };
    let bytes = size::bytes(&text).map_err(|why| section.bad("memory", why))?;
    if bytes < LEAST_MEMORY_BYTES {
        return Err(section.bad("memory", format!("\"{text}\" is too little; write at least \"1MiB\"")));
    }
    Ok(bytes)
}

pub(super) fn placement(workload: &Section<'_>, mistakes: &mut Mistakes) -> PlacementSpec {
    let Some(section) =
        mistakes.table(workload, "placement", &["require", "reserve", "spread", "with", "apart"])
    else {
        return PlacementSpec::default();
    };
    let spread = one_of(&section, "spread", &[("node", Spread::Node), ("zone", Spread::Zone)], &[]);
    PlacementSpec {
        require: mistakes.or_default(condition(&section, "require", "labels.disk == 'ssd'")),
        reserve: mistakes.or_default(condition(&section, "reserve", "zone == 'far'")),
        spread: mistakes.or_default(spread).unwrap_or_default(),
        with: mistakes.or_default(section.text("with")),
        apart: mistakes.or_default(workload_names(&section, "apart")),
    }
}

/// A condition about nodes. Empty if the key is missing.
fn condition(section: &Section<'_>, key: &str, example: &str) -> Result<String, FileError> {
    let Some(text) = section.text(key)? else { return Ok(String::new()) };
    Condition::of_place(&text)
        .map_err(|why| section.bad(key, format!("{why}; write a condition like \"{example}\"")))?;
    Ok(text)
}

/// One name, or a list of them. The cluster checks that they exist.
pub(super) fn workload_names(section: &Section<'_>, key: &str) -> Result<Vec<String>, FileError> {
    let mut names = if section.is_text(key) {
        Vec::from_iter(section.text(key)?)
    } else {
        section.texts(key)?.unwrap_or_default()
    };
    names.sort();
    names.dedup();
    Ok(names)
}

/// `schedule`, `timezone` and `missed`, which only cron workloads have. `kind` is `None` after a mistake in it.
pub(crate) fn schedule(
    kind: Option<Kind>,
    workload: &Section<'_>,
    mistakes: &mut Mistakes,
) -> Option<CronSchedule> {
    if kind.is_some_and(|kind| kind != Kind::Cron) {
        // One error, because the mistake may be the kind.
        let key = ["schedule", "timezone", "missed"].into_iter().find(|key| workload.has(key))?;
        mistakes.add(workload.bad(
            key,
            "only kind = \"cron\" has it; write that kind, or take it out to run without a schedule",
        ));
        return None;
    }
    if kind.is_some() && !workload.has("schedule") {
        let what = "\"cron\" needs to know when; add schedule = \"*/10 * * * *\"";
        mistakes.required(workload, "schedule", &WORKLOAD_KEYS, workload.bad("kind", what));
    }
    let cron = mistakes.or_default(workload.text("schedule"));
    let timezone = mistakes.or_default(workload.text("timezone")).unwrap_or_else(|| "UTC".to_owned());
    let missed = mistakes.or_default(one_of(workload, "missed", &[("skip", false), ("run", true)], &[]));
    let run_missed = missed.unwrap_or_default();
    // Each is checked with a valid value for the other one.
    let mut check = |key: &str, cron: &str, timezone: &str| {
        let schedule = CronSchedule { cron: cron.to_owned(), timezone: timezone.to_owned(), run_missed };
        mistakes.value(check_schedule(&schedule).map_err(|why| workload.bad(key, why)));
    };
    check("schedule", cron.as_deref().unwrap_or("* * * * *"), "UTC");
    check("timezone", "* * * * *", &timezone);
    Some(CronSchedule { cron: cron?, timezone, run_missed })
}

/// Checks a schedule that is applied. Stored ones aren't checked.
///
/// # Errors
/// A sentence: the pattern or the time zone is wrong, or no day matches the pattern.
pub fn check_schedule(schedule: &CronSchedule) -> Result<(), AnyError> {
    let times = Times::of(schedule)?;
    if times.after(SEARCHED_FROM).is_none() {
        bail!(
            "\"{}\" never comes, because no year has such a day; write minute, hour, day, month and weekday, in this order",
            schedule.cron.escape_debug()
        );
    }
    Ok(())
}

pub(crate) fn update(workload: &Section<'_>, mistakes: &mut Mistakes) -> UpdateSpec {
    let mut update = UpdateSpec::default();
    let keys = ["max_unavailable", "healthy_within", "rollback"];
    let Some(section) = mistakes.table(workload, "update", &keys) else { return update };
    if let Some(most) = mistakes.or_default(section.number_in("max_unavailable", 1..=1_000)) {
        update.max_unavailable = most;
    }
    if let Some(ms) = mistakes.or_default(time(&section, "healthy_within", 1_000..=86_400_000)) {
        update.healthy_within_ms = ms;
    }
    if let Some(rollback) = mistakes.or_default(section.boolean("rollback")) {
        update.rollback = rollback;
    }
    update
}
