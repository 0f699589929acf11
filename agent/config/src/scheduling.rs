//! Parses where and when a workload runs: its resources, placement, schedule and updates.

use super::{
    document::{FileError, Section},
    size,
    workload::{one_of, time},
};
use cluster_core::{
    alerting::Condition,
    cron::{ScheduleError, Times},
    ledger::{CronSchedule, Kind, PlacementSpec, Resources, Spread, UpdateSpec},
};

const MOST_CPUS: f64 = 1_024.0;
/// Less memory than this can't hold any process.
const LEAST_MEMORY_BYTES: u64 = 1 << 20;

pub(super) fn resources(workload: &Section<'_>) -> Result<Resources, FileError> {
    let mut resources = Resources::default();
    let Some(section) = workload.section("resources")? else { return Ok(resources) };
    section.only(&["cpu", "memory", "tasks", "open_files"], &[])?;
    if let Some(cpu) = section.fraction("cpu")? {
        if !(0.001..=MOST_CPUS).contains(&cpu) {
            let what = format!("{cpu} is out of range; write a number of CPUs, like 0.5, up to {MOST_CPUS}");
            return Err(section.bad("cpu", what));
        }
        #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the range is checked")]
        let millis = (cpu * 1_000.0).round() as u32;
        resources.cpu_millis = millis;
    }
    if let Some(text) = section.text("memory")? {
        resources.memory_bytes = size::bytes(&text).map_err(|why| section.bad("memory", why))?;
        if resources.memory_bytes < LEAST_MEMORY_BYTES {
            return Err(section.bad("memory", format!("\"{text}\" is too little; write at least \"1MiB\"")));
        }
    }
    resources.tasks = section.number_in("tasks", 1..=4_194_304)?.unwrap_or_default();
    resources.open_files = section.number_in("open_files", 16..=1_073_741_816)?.unwrap_or_default();
    Ok(resources)
}

pub(super) fn placement(workload: &Section<'_>) -> Result<PlacementSpec, FileError> {
    let Some(section) = workload.section("placement")? else { return Ok(PlacementSpec::default()) };
    section.only(&["require", "spread"], &[])?;
    let require = section.text("require")?.unwrap_or_default();
    if section.has("require")
        && let Err(why) = Condition::of_place(&require)
    {
        let what = format!("{why}; write a condition like \"labels.disk == 'ssd'\"");
        return Err(section.bad("require", what));
    }
    let spread = one_of(&section, "spread", &[("node", Spread::Node), ("zone", Spread::Zone)], &[])?;
    Ok(PlacementSpec { require, spread: spread.unwrap_or_default() })
}

/// `schedule`, `timezone` and `missed`, which only cron workloads have.
pub(super) fn schedule(kind: Kind, workload: &Section<'_>) -> Result<Option<CronSchedule>, FileError> {
    const KEYS: [&str; 3] = ["schedule", "timezone", "missed"];
    if kind != Kind::Cron {
        return match KEYS.into_iter().find(|key| workload.has(key)) {
            Some(key) => Err(workload.bad(key, "only kind = \"cron\" has it; take it out")),
            None => Ok(None),
        };
    }
    let Some(cron) = workload.text("schedule")? else {
        let what = "\"cron\" needs to know when; add schedule = \"*/10 * * * *\"";
        return Err(workload.bad("kind", what));
    };
    let schedule = CronSchedule {
        cron,
        timezone: workload.text("timezone")?.unwrap_or_else(|| "UTC".to_owned()),
        run_missed: one_of(workload, "missed", &[("skip", false), ("run", true)], &[])?.unwrap_or_default(),
    };
    let key = if workload.has("timezone") { "timezone" } else { "schedule" };
    match Times::of(&schedule) {
        Ok(_) => Ok(Some(schedule)),
        Err(why @ ScheduleError::TimeZone(_)) => Err(workload.bad(key, why)),
        Err(why @ ScheduleError::Pattern { .. }) => Err(workload.bad("schedule", why)),
    }
}

pub(super) fn update(workload: &Section<'_>) -> Result<UpdateSpec, FileError> {
    let mut update = UpdateSpec::default();
    let Some(section) = workload.section("update")? else { return Ok(update) };
    section.only(&["max_unavailable", "healthy_within", "rollback"], &[])?;
    if let Some(most) = section.number_in("max_unavailable", 1..=1_000)? {
        update.max_unavailable = most;
    }
    if let Some(ms) = time(&section, "healthy_within", 1_000..=86_400_000)? {
        update.healthy_within_ms = ms;
    }
    if let Some(rollback) = section.boolean("rollback")? {
        update.rollback = rollback;
    }
    Ok(update)
}
