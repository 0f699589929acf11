//! Runs the short form of lab scenarios. Those that need only loopback run by default. Those that need root or another
//! program run with `-- --ignored`.
//!
//! `LAB_SEED` chooses other random faults. `holdfast_tests::lab::attempts` says when a scenario may run again.

use holdfast_tests::lab::{
    attempts::{self, Stalls},
    options::ScenarioOptions,
    scenario::{self, Scenario},
    stamp,
    turns::{Load, Machine},
    wait,
};
use libtest_mimic::{Arguments, Failed, Trial};
use std::{
    process::ExitCode,
    sync::{LazyLock, Mutex, PoisonError},
    time::{Duration, Instant},
};

static MACHINE: Machine = Machine::new();
static STALLS: LazyLock<Stalls> = LazyLock::new(Stalls::default);
static FINISHED: Mutex<Vec<Finished>> = Mutex::new(Vec::new());

/// A line of the summary.
struct Finished {
    name: &'static str,
    took: Duration,
    retries: Vec<String>,
}

fn main() -> ExitCode {
    stamp::run_if_asked();
    let mut arguments = Arguments::from_args();
    // Each scenario waits for its turn in a thread of its own.
    arguments.test_threads.get_or_insert(scenario::ALL.len());
    let mut options = ScenarioOptions { short: true, ..ScenarioOptions::default() };
    if let Ok(seed) = std::env::var("LAB_SEED") {
        let Ok(seed) = seed.parse() else {
            eprintln!("LAB_SEED must be a number, not \"{seed}\"");
            return ExitCode::FAILURE;
        };
        options.seed = Some(seed);
    }
    std::thread::spawn(|| STALLS.watch());
    wait::spare_the_cpu();

    let scenarios = scenario::ALL.iter().filter(|scenario| scenario.short > 0);
    let trials = scenarios.map(|scenario| trial(&arguments, scenario, options.clone())).collect();
    let conclusion = libtest_mimic::run(&arguments, trials);
    if !arguments.list {
        print_summary();
    }
    if conclusion.num_ignored > 0 && !holdfast_tiers::is_requested(&arguments) {
        println!(
            "Left out: {} scenarios that need root or other programs. As root, `.ci/run` runs them and the other \
             ignored tests. `.ci/everything` adds those that are named `slow::`.",
            conclusion.num_ignored
        );
    }
    conclusion.exit_code()
}

fn trial(arguments: &Arguments, scenario: &'static Scenario, options: ScenarioOptions) -> Trial {
    let test = move || play(scenario, &options);
    let needs: Vec<&str> = scenario.namespaces.then_some("root").into_iter().chain(scenario.peer).collect();
    if needs.is_empty() {
        return Trial::test(scenario.name, test);
    }
    let missing = || scenario.missing().map(|missing| missing.to_string());
    // Measurements check no safety promise, so `.ci/run` skips them.
    let group = if scenario.load == Load::Whole { "slow::" } else { "" };
    holdfast_tiers::on_request(
        arguments,
        format!("{group}{}", scenario.name),
        &needs.join(" and "),
        missing,
        test,
    )
}

fn play(scenario: &Scenario, options: &ScenarioOptions) -> Result<(), Failed> {
    let _turn = MACHINE.wait_for_turn(scenario.load);
    let began = Instant::now();
    let outcome = attempts::run(&STALLS, || scenario.run(scenario.short, options.clone()));
    let finished = Finished { name: scenario.name, took: began.elapsed(), retries: outcome.retries };
    FINISHED.lock().unwrap_or_else(PoisonError::into_inner).push(finished);
    if outcome.problems.is_empty() {
        return Ok(());
    }
    let mut lines = outcome.problems;
    lines.extend(outcome.stall.map(|stall| format!("This machine stalled for {stall:.1?} meanwhile.")));
    lines.push(format!("The seed was LAB_SEED={}.", options.seed()));
    Err(lines.join("\n").into())
}

/// The time of each scenario, and each retry.
fn print_summary() {
    let mut finished = FINISHED.lock().unwrap_or_else(PoisonError::into_inner);
    if finished.is_empty() {
        return;
    }
    finished.sort_by_key(|scenario| std::cmp::Reverse(scenario.took));
    let times: Vec<String> =
        finished.iter().map(|scenario| format!("{} {}", scenario.name, scenario.took.as_secs())).collect();
    println!("Seconds of each scenario: {}", times.join(", "));
    println!("Retries: {}", finished.iter().map(|scenario| scenario.retries.len()).sum::<usize>());
    for scenario in finished.iter() {
        for reason in &scenario.retries {
            println!("  {}: {reason}", scenario.name);
        }
    }
}
