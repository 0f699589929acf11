//! Runs a short form of every lab scenario. Scenarios that this machine can't run are ignored, with the reason. With
//! `CI=true` a missing tool is a failure, but missing root isn't.
//!
//! Scenarios mostly wait, so several run side by side. One that fails beside others runs again alone, and so does one
//! that fails while this machine stands still. One that broke a promise never runs again.

use holdfast_tests::lab::{network::Missing, options::ScenarioOptions, scenario, stamp};
use libtest_mimic::{Arguments, Completion, Failed, Trial};
use std::{
    process::ExitCode,
    sync::{Mutex, PoisonError, RwLock},
    time::{Duration, Instant},
};

const NAP: Duration = Duration::from_millis(50);
/// If this machine stands still for longer, leases of two seconds may end, and the guards rightly kill all
/// workloads.
const HARMLESS_STALL: Duration = Duration::from_secs(1);
/// How often a scenario that fails because of that is run again.
const MOST_RERUNS: usize = 2;

/// How many scenarios run at a time, unless `--test-threads` says otherwise.
const SIDE_BY_SIDE: usize = 3;
/// These measure speed or costs, or fail when other scenarios share the processors.
const ALONE: [&str; 7] = ["causes", "detect", "idle", "many", "starved", "voters-cut", "writes"];

/// Scenarios hold it for reading, or for writing if they run alone.
static MACHINE: RwLock<()> = RwLock::new(());
/// When this machine last stood still for longer than is harmless.
static STALLED_AT: Mutex<Option<Instant>> = Mutex::new(None);

fn main() -> ExitCode {
    stamp::run_if_asked();
    std::thread::spawn(watch_for_stalls);
    let mut arguments = Arguments::from_args();
    arguments.test_threads.get_or_insert(SIDE_BY_SIDE);
    let mut scenarios: Vec<_> = scenario::ALL.iter().filter(|s| s.short > 0).collect();
    // Those that run alone come last, so that none of the others waits for them.
    scenarios.sort_by_key(|s| ALONE.contains(&s.name));
    let trials = scenarios.into_iter().map(|s| Trial::ignorable_test(s.name, move || trial(s))).collect();
    libtest_mimic::run(&arguments, trials).exit_code()
}

fn trial(scenario: &scenario::Scenario) -> Result<Completion, Failed> {
    match scenario.missing() {
        Some(Missing::Tool(_)) if std::env::var("CI").is_ok_and(|ci| ci == "true") => {
            return Err(format!("{}", scenario.missing().expect("it was missing a moment ago")).into());
        }
        Some(missing) => return Ok(Completion::ignored_with(missing)),
        None => {}
    }
    let name = scenario.name;
    let run = || scenario.run(scenario.short, ScenarioOptions { short: true, ..ScenarioOptions::default() });
    if !ALONE.contains(&name) {
        let _shared = MACHINE.read().unwrap_or_else(PoisonError::into_inner);
        let report = run();
        let problems = report.problems().join("\n");
        if problems.is_empty() {
            return Ok(Completion::Completed);
        }
        if report.broke_promise {
            return Err(problems.into());
        }
        println!("{name} runs again alone: {problems}");
    }
    let _alone = MACHINE.write().unwrap_or_else(PoisonError::into_inner);
    let mut reruns = 0;
    loop {
        let began = Instant::now();
        let report = run();
        let problems = report.problems().join("\n");
        if problems.is_empty() {
            return Ok(Completion::Completed);
        }
        let stalled = STALLED_AT.lock().unwrap_or_else(PoisonError::into_inner).is_some_and(|at| at > began);
        if !stalled || report.broke_promise || reruns == MOST_RERUNS {
            return Err(problems.into());
        }
        reruns += 1;
        println!("{name} runs again, because this machine stood still: {problems}");
    }
}

fn watch_for_stalls() {
    loop {
        let began = Instant::now();
        std::thread::sleep(NAP);
        if began.elapsed() > NAP + HARMLESS_STALL {
            *STALLED_AT.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
        }
    }
}
