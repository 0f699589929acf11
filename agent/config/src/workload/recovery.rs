//! Parses how an instance is stopped, and what follows its end: `[workload.NAME.recovery]`.

use super::{LONGEST_WAIT_MS, one_of, time};
use crate::{
    document::{FileError, Section},
    duration,
    mistakes::Mistakes,
};
use cluster_core::{
    lease::LONG_LEASE_MS,
    ledger::{Driver, Kind, MoveAfter, RecoverySpec, Restore, STOP_TIMEOUT_MS, StopSignal},
};

/// The minimum wait between restarts. Shorter ones would only waste processor time.
const SHORTEST_BACKOFF_MS: u64 = 10;
const LONGEST_STOP_MS: u64 = 3_600_000;

const KEYS: [&str; 10] = [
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
];

/// What the rules of the section depend on.
pub(super) struct RecoveryContext<'a> {
    /// `None` after a mistake in it.
    pub kind: Option<Kind>,
    pub driver: &'a Driver,
    pub has_data: bool,
}

pub(crate) fn recovery(
    context: &RecoveryContext<'_>,
    workload: &Section<'_>,
    mistakes: &mut Mistakes,
) -> RecoverySpec {
    let RecoveryContext { kind, driver, has_data } = *context;
    // Replicas may run twice, so a replacement doesn't wait until the instance on a cut-off node has certainly ended.
    let mut spec = RecoverySpec::default_for(kind.unwrap_or(Kind::Singleton));
    let Some(recovery) = mistakes.table(workload, "recovery", &KEYS) else { return spec };
    if let Some(restart) = mistakes.table(&recovery, "restart", &["on", "attempts", "within", "backoff"]) {
        restarts(kind, &restart, &mut spec, mistakes);
    }
    if let Some(steps) = mistakes.or_default(recovery.texts("then")) {
        (spec.migrate, spec.restore) = mistakes.or_default(then(&recovery, &steps, has_data));
    }
    if let Some(keep) = mistakes.or_default(keep_on_isolation(kind, &recovery)) {
        spec.keep_on_isolation = keep;
    }
    if let Some(ms) = mistakes.or_default(time(&recovery, "stop_timeout", 0..=LONGEST_STOP_MS)) {
        spec.stop_timeout_ms = ms;
        spec.stop_timeout_is_set = ms == STOP_TIMEOUT_MS;
    }
    spec.stop_signal = mistakes.or_default(signal(&recovery, "stop_signal"));
    spec.stop_all = mistakes.or_default(recovery.boolean("stop_all"));
    if spec.stop_all == Some(true) && driver.capabilities().uses_containers {
        let what = "an engine signals only the main process of a container; take it out";
        mistakes.add(recovery.bad("stop_all", what));
    }
    spec.move_after = mistakes.or_default(move_after(kind, &recovery));
    spec.freeze_for_ms = mistakes.or_default(time(&recovery, "freeze_for", 0..=LONGEST_WAIT_MS));
    let may_run_twice = kind == Some(Kind::Daemon) || (kind == Some(Kind::Replicas) && !has_data);
    if spec.freeze_for_ms.is_some() && may_run_twice {
        let what = "replicas and daemons are never paused, because they may run twice; take it out";
        mistakes.add(recovery.bad("freeze_for", what));
    }
    spec.trust_diagnosis = mistakes.or_default(recovery.boolean("trust_diagnosis")).unwrap_or(true);
    if let Some(ms) = mistakes.or_default(time(&recovery, "isolation_grace", 0..=LONGEST_STOP_MS)) {
        spec.isolation_grace_ms = ms;
    }
    spec
}

fn keep_on_isolation(kind: Option<Kind>, recovery: &Section<'_>) -> Result<Option<bool>, FileError> {
    let keep = one_of(recovery, "on_isolation", &[("stop", false), ("keep", true)], &[])?;
    let single = kind.filter(|kind| !matches!(kind, Kind::Replicas | Kind::Daemon));
    if let (Some(true), Some(kind)) = (keep, single) {
        let what = format!(
            "an instance of kind \"{}\" that is kept could run twice; write \"stop\", or kind = \"replicas\" above",
            kind.word()
        );
        return Err(recovery.bad("on_isolation", what));
    }
    Ok(keep)
}

pub(super) fn signal(section: &Section<'_>, key: &str) -> Result<Option<StopSignal>, FileError> {
    let Some(name) = section.text(key)? else { return Ok(None) };
    let unknown = || {
        let known = StopSignal::ALL.map(StopSignal::name).join(", ");
        section.bad(key, format!("\"{}\" isn't known; write one of {known}", name.escape_debug()))
    };
    StopSignal::from_name(name.trim()).map(Some).ok_or_else(unknown)
}

fn move_after(kind: Option<Kind>, recovery: &Section<'_>) -> Result<MoveAfter, FileError> {
    let Some(text) = recovery.text("move_after")? else { return Ok(MoveAfter::Usual) };
    if kind == Some(Kind::Daemon) {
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

fn restarts(kind: Option<Kind>, restart: &Section<'_>, spec: &mut RecoverySpec, mistakes: &mut Mistakes) {
    let is_job = matches!(kind, Some(Kind::Once | Kind::Cron));
    match mistakes.or_default(one_of(restart, "on", &[("always", false), ("failure", true)], &[])) {
        Some(false) if is_job => mistakes.add(restart.bad("on", "exit code 0 completes a job; take it out")),
        only_failures => spec.restart_on_failure_only = only_failures == Some(true) && !is_job,
    }
    if let Some(attempts) = mistakes.or_default(restart.number_in("attempts", 0..=100)) {
        spec.restart_attempts = attempts;
    }
    if let Some(ms) = mistakes.or_default(time(restart, "within", 1_000..=30 * 86_400_000)) {
        spec.restart_window_ms = ms;
    }
    if let Some(range) = mistakes.or_default(backoff(restart)) {
        (spec.backoff_min_ms, spec.backoff_max_ms) = range;
    }
}

fn backoff(restart: &Section<'_>) -> Result<Option<(u64, u64)>, FileError> {
    let Some(text) = restart.text("backoff")? else { return Ok(None) };
    let (min, max) = duration::range(&text).map_err(|why| restart.bad("backoff", why))?;
    if min < SHORTEST_BACKOFF_MS {
        let what =
            format!("the shortest wait in \"{text}\" is too short; wait at least {SHORTEST_BACKOFF_MS}ms");
        return Err(restart.bad("backoff", what));
    }
    Ok(Some((min, max)))
}
