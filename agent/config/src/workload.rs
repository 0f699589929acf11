//! Parses workload files into the specifications that `workload apply` sends.
//!
//! A key that is documented but not implemented yet is an error, so that nobody relies on it.

use super::{
    check::{check_url, checks},
    document::{Document, FileError, Section},
    driver::driver,
    duration::{self, milliseconds},
    hooks::{data, hooks},
    names::check_name,
    scheduling::{placement, resources, schedule, update},
    workload_message::to_wire,
};
use cluster_core::lease::LONG_LEASE_MS;
use cluster_core::ledger::{
    Driver, Kind, MetricsSpec, MoveAfter, RecoverySpec, Restore, STOP_TIMEOUT_MS, StopSignal, WorkloadSpec,
};
use holdfast_proto::v1;
use std::collections::BTreeMap;

const MOST_REPLICAS: u32 = 1_000;
const DEFAULT_PRIORITY: u32 = 50;
/// The minimum wait between restarts. Shorter ones would only waste processor time.
const SHORTEST_BACKOFF_MS: u64 = 10;
const LONGEST_STOP_MS: u64 = 3_600_000;
const LONGEST_WAIT_MS: u64 = 31 * 86_400_000;

/// All workloads of one file, in its order, as a message has them.
///
/// # Errors
/// The first mistake.
pub fn parse(file: &str, text: &str) -> Result<Vec<v1::WorkloadSpec>, FileError> {
    Ok(read(file, text)?.iter().map(to_wire).collect())
}

fn read(file: &str, text: &str) -> Result<Vec<WorkloadSpec>, FileError> {
    let document = Document::parse(file, text)?;
    let root = document.root();
    root.only(&["workload"], &[])?;
    let Some(workloads) = root.section("workload")? else {
        return Err(root.wrong("the file has no workload; write [workload.NAME]"));
    };
    workloads
        .names()
        .into_iter()
        .map(|name| {
            check_name(name).map_err(|why| workloads.bad(name, why))?;
            let section = workloads.section(name)?.expect("a name that was just read");
            workload(name, &section)
        })
        .collect()
}

const KINDS: [(&str, Kind); 5] = [
    ("singleton", Kind::Singleton),
    ("replicas", Kind::Replicas),
    ("daemon", Kind::Daemon),
    ("once", Kind::Once),
    ("cron", Kind::Cron),
];

const KEYS: [&str; 20] = [
    "kind",
    "replicas",
    "priority",
    "schedule",
    "timezone",
    "missed",
    "deadline",
    "ports",
    "driver",
    "exec",
    "systemd",
    "docker",
    "check",
    "resources",
    "placement",
    "update",
    "recovery",
    "data",
    "hooks",
    "metrics",
];

fn workload(name: &str, section: &Section<'_>) -> Result<WorkloadSpec, FileError> {
    section.only(&KEYS, &["address"])?;
    let kind = one_of(section, "kind", &KINDS, &[])?.unwrap_or(Kind::Singleton);
    let ports = ports(section)?;
    let (driver, exec) = driver(section, &ports)?;
    let limits = resources(section)?;
    if matches!(driver, Driver::Systemd { .. }) && (limits.tasks, limits.open_files) != (0, 0) {
        let what = "the limits of a unit are in the unit: set TasksMax= and LimitNOFILE= there; cpu and memory only \
                    choose the node";
        return Err(section.bad("resources", what));
    }
    let data = data(section)?;
    let checks = checks(section)?;
    let runs_to_an_end = matches!(kind, Kind::Once | Kind::Cron);
    if runs_to_an_end && !checks.is_empty() {
        let what = format!("a {} workload runs to its end, and isn't checked; take it out", kind.word());
        return Err(section.bad("check", what));
    }
    if data.is_some() && !matches!(kind, Kind::Singleton | Kind::Replicas) {
        return Err(section.bad("data", "only a singleton or replicas can have data; take it out"));
    }
    Ok(WorkloadSpec {
        name: name.to_owned(),
        kind,
        replicas: replicas(kind, section)?,
        priority: priority(section)?,
        ports,
        exec,
        recovery: recovery(kind, &driver, data.is_some(), section)?,
        checks,
        driver,
        resources: limits,
        placement: placement(section)?,
        schedule: schedule(kind, section)?,
        update: update(section)?,
        hooks: hooks(section)?,
        data,
        metrics: metrics(section)?,
        deadline_ms: deadline(runs_to_an_end, section)?,
    })
}

fn deadline(is_job: bool, section: &Section<'_>) -> Result<Option<u64>, FileError> {
    if section.has("deadline") && !is_job {
        return Err(section.bad("deadline", "only kind = \"once\" and \"cron\" have it; take it out"));
    }
    time(section, "deadline", 1_000..=LONGEST_WAIT_MS)
}

fn metrics(section: &Section<'_>) -> Result<Option<MetricsSpec>, FileError> {
    let Some(table) = section.section("metrics")? else { return Ok(None) };
    table.only(&["url"], &[])?;
    let url =
        table.text("url")?.ok_or_else(|| section.bad("metrics", "it needs url = \"http://…/metrics\""))?;
    check_url(&url).map_err(|why| table.bad("url", why))?;
    Ok(Some(MetricsSpec { url }))
}

fn priority(section: &Section<'_>) -> Result<u8, FileError> {
    let priority = section.number_in("priority", 0..=100)?.unwrap_or(DEFAULT_PRIORITY);
    Ok(u8::try_from(priority).expect("within the range"))
}

fn replicas(kind: Kind, section: &Section<'_>) -> Result<u32, FileError> {
    match (kind, section.number_in("replicas", 1..=MOST_REPLICAS)?) {
        (Kind::Replicas, Some(n)) => Ok(n),
        (Kind::Replicas, None) => {
            Err(section.bad("kind", "\"replicas\" needs to know how many; add replicas = 3"))
        }
        (_, Some(_)) => Err(section.bad("replicas", "only kind = \"replicas\" has it; take it out")),
        (_, None) => Ok(1),
    }
}

/// Port 0 is assigned when an instance is placed.
fn ports(section: &Section<'_>) -> Result<BTreeMap<String, u16>, FileError> {
    let mut ports = BTreeMap::new();
    let Some(table) = section.section("ports")? else { return Ok(ports) };
    for name in table.names() {
        let port = table.number_in(name, 0..=65_535)?.expect("a name that was just read");
        let port = u16::try_from(port).expect("within the range");
        if let Some((other, _)) = ports.iter().find(|(_, taken)| port != 0 && **taken == port) {
            return Err(table.bad(name, format!("{port} is also the port of {other}; choose another one")));
        }
        ports.insert(name.to_owned(), port);
    }
    Ok(ports)
}

fn recovery(
    kind: Kind,
    driver: &Driver,
    has_data: bool,
    section: &Section<'_>,
) -> Result<RecoverySpec, FileError> {
    // Replicas may run twice, so a replacement doesn't wait until the instance on a cut-off node has certainly ended.
    let mut spec = RecoverySpec::default_for(kind);
    let Some(recovery) = section.section("recovery")? else { return Ok(spec) };
    recovery.only(
        &[
            "restart",
            "then",
            "on_isolation",
            "stop_timeout",
            "stop_signal",
            "stop_all",
            "isolation_grace",
            "trust_diagnosis",
            "move_after",
            "freeze_for",
        ],
        &[],
    )?;
    if let Some(restart) = recovery.section("restart")? {
        restarts(kind, &restart, &mut spec)?;
    }
    if let Some(steps) = recovery.texts("then")? {
        (spec.migrate, spec.restore) = then(&recovery, &steps, has_data)?;
    }
    if let Some(keep) = one_of(&recovery, "on_isolation", &[("stop", false), ("keep", true)], &[])? {
        if keep && !matches!(kind, Kind::Replicas | Kind::Daemon) {
            let what = format!(
                "an instance of kind \"{}\" that is kept could run twice; write \"stop\", or kind = \"replicas\" above",
                kind.word()
            );
            return Err(recovery.bad("on_isolation", what));
        }
        spec.keep_on_isolation = keep;
    }
    if let Some(ms) = time(&recovery, "stop_timeout", 0..=LONGEST_STOP_MS)? {
        spec.stop_timeout_ms = ms;
        spec.stop_timeout_is_set = ms == STOP_TIMEOUT_MS && *driver != Driver::Exec;
    }
    spec.stop_signal = stop_signal(&recovery)?;
    spec.stop_all = recovery.boolean("stop_all")?;
    if spec.stop_all == Some(true) && matches!(driver, Driver::Docker(_)) {
        return Err(
            recovery.bad("stop_all", "an engine signals only the main process of a container; take it out")
        );
    }
    spec.move_after = move_after(kind, &recovery)?;
    spec.freeze_for_ms = time(&recovery, "freeze_for", 0..=LONGEST_WAIT_MS)?;
    if spec.freeze_for_ms.is_some() && (kind == Kind::Daemon || (kind == Kind::Replicas && !has_data)) {
        let what = "replicas and daemons are never paused, because they may run twice; take it out";
        return Err(recovery.bad("freeze_for", what));
    }
    spec.trust_diagnosis = recovery.boolean("trust_diagnosis")?.unwrap_or(true);
    if let Some(ms) = time(&recovery, "isolation_grace", 0..=LONGEST_STOP_MS)? {
        spec.isolation_grace_ms = ms;
    }
    Ok(spec)
}

fn stop_signal(recovery: &Section<'_>) -> Result<Option<StopSignal>, FileError> {
    let Some(name) = recovery.text("stop_signal")? else { return Ok(None) };
    let unknown = || {
        let known = StopSignal::ALL.map(StopSignal::name).join(", ");
        recovery.bad("stop_signal", format!("\"{}\" isn't known; write one of {known}", name.escape_debug()))
    };
    StopSignal::from_name(name.trim()).map(Some).ok_or_else(unknown)
}

fn move_after(kind: Kind, recovery: &Section<'_>) -> Result<MoveAfter, FileError> {
    let Some(text) = recovery.text("move_after")? else { return Ok(MoveAfter::Usual) };
    if kind == Kind::Daemon {
        let what = "a daemon runs once on each node, and never moves; take it out";
        return Err(recovery.bad("move_after", what));
    }
    if text == "confirmed" {
        return Ok(MoveAfter::ConfirmedOff);
    }
    if !text.starts_with(|c: char| c.is_ascii_digit()) {
        let what =
            format!("\"{}\" isn't known; write a time like \"5m\", or \"confirmed\"", text.escape_debug());
        return Err(recovery.bad("move_after", what));
    }
    let ms = time(recovery, "move_after", 0..=LONGEST_WAIT_MS)?;
    if ms.is_some_and(|ms| ms > 0 && ms < LONG_LEASE_MS) {
        let what = "an instance that waits for its host has a lease of 1 min, so it can't move earlier; write \"0s\" or at least \"1m\"";
        return Err(recovery.bad("move_after", what));
    }
    Ok(ms.map_or(MoveAfter::Usual, MoveAfter::Lost))
}

/// What follows when the restarts are used up: whether the instance moves, and whether its data is restored.
fn then(recovery: &Section<'_>, steps: &[String], has_data: bool) -> Result<(bool, Restore), FileError> {
    let words: Vec<&str> = steps.iter().map(String::as_str).collect();
    let order = match words[..] {
        [] => (false, Restore::Never),
        ["migrate"] => (true, Restore::Never),
        ["restore"] => (false, Restore::BeforeMigrate),
        ["restore", "migrate"] => (true, Restore::BeforeMigrate),
        ["migrate", "restore"] => (true, Restore::AfterMigrate),
        _ => {
            let unknown = words.iter().find(|word| !["migrate", "restore"].contains(word));
            let what = match unknown {
                Some(word) => format!("\"{}\" isn't a step", word.escape_debug()),
                None => "a step is there twice".to_owned(),
            };
            return Err(recovery
                .bad("then", format!("{what}; write [\"migrate\"], [\"restore\", \"migrate\"] or []")));
        }
    };
    if order.1 != Restore::Never && !has_data {
        let what = "there is no data to restore; add [workload.NAME.data], or take \"restore\" out";
        return Err(recovery.bad("then", what));
    }
    Ok(order)
}

fn restarts(kind: Kind, restart: &Section<'_>, spec: &mut RecoverySpec) -> Result<(), FileError> {
    restart.only(&["on", "attempts", "within", "backoff"], &[])?;
    let is_job = matches!(kind, Kind::Once | Kind::Cron);
    match one_of(restart, "on", &[("always", false), ("failure", true)], &[])? {
        Some(false) if is_job => return Err(restart.bad("on", "exit code 0 completes a job; take it out")),
        only_failures => spec.restart_on_failure_only = only_failures == Some(true) && !is_job,
    }
    if let Some(attempts) = restart.number_in("attempts", 0..=100)? {
        spec.restart_attempts = attempts;
    }
    if let Some(ms) = time(restart, "within", 1_000..=30 * 86_400_000)? {
        spec.restart_window_ms = ms;
    }
    if let Some(text) = restart.text("backoff")? {
        let (min, max) = duration::range(&text).map_err(|why| restart.bad("backoff", why))?;
        if min < SHORTEST_BACKOFF_MS {
            let what = format!(
                "the shortest wait in \"{text}\" is too short; wait at least {SHORTEST_BACKOFF_MS}ms"
            );
            return Err(restart.bad("backoff", what));
        }
        (spec.backoff_min_ms, spec.backoff_max_ms) = (min, max);
    }
    Ok(())
}

/// A duration within `range`, in milliseconds.
pub(super) fn time(
    section: &Section<'_>,
    key: &str,
    range: std::ops::RangeInclusive<u64>,
) -> Result<Option<u64>, FileError> {
    let Some(text) = section.text(key)? else { return Ok(None) };
    let ms = milliseconds(&text).map_err(|e| section.bad(key, e))?;
    if !range.contains(&ms) {
        let what = format!("\"{text}\" is out of range; use {}ms to {}s", range.start(), range.end() / 1_000);
        return Err(section.bad(key, what));
    }
    Ok(Some(ms))
}

/// The value of one of the words in `known`. Words in `unbuilt` are documented but not implemented yet, and rejected.
pub(super) fn one_of<T: Copy>(
    section: &Section<'_>,
    key: &str,
    known: &[(&str, T)],
    unbuilt: &[&str],
) -> Result<Option<T>, FileError> {
    let Some(word) = section.text(key)? else { return Ok(None) };
    if let Some((_, value)) = known.iter().find(|(k, _)| *k == word) {
        return Ok(Some(*value));
    }
    let words = || known.iter().map(|(k, _)| format!("\"{k}\"")).collect::<Vec<_>>().join(" or ");
    let quoted = word.escape_debug();
    if unbuilt.contains(&word.as_str()) {
        let what = format!("\"{quoted}\" isn't supported by this version yet; write {}", words());
        return Err(section.bad(key, what));
    }
    let hint = match holdfast_common::nearest::nearest(&word, known.iter().map(|(k, _)| *k)) {
        Some(near) => format!("did you mean \"{near}\"?"),
        None => format!("write {}", words()),
    };
    Err(section.bad(key, format!("\"{quoted}\" isn't known; {hint}")))
}

#[cfg(test)]
#[path = "workload_tests.rs"]
mod tests;
