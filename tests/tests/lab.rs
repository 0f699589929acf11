//! Runs the short form of lab scenarios. Those that need only loopback run by default. Those that need root or another
//! program run with `-- --ignored`.
//!
//! `LAB_SEED` chooses other random faults. `holdfast_tests::lab::attempts` says when a scenario may run again.

use holdfast_tests::lab::{
    attempts::{self, Stalls},
    options::ScenarioOptions,
    scenario::{self, Scenario},
    stamp, wait,
};
use libtest_mimic::{Arguments, Failed, Trial};
use std::{
    process::ExitCode,
    sync::{LazyLock, Mutex, PoisonError, RwLock},
    time::{Duration, Instant},
};

/// How many scenarios run at a time, unless `--test-threads` says otherwise. Five agents without optimisation and the
/// client that watches them take almost half a core, and agents that are starved elect leaders instead of recovering.
const SIDE_BY_SIDE: usize = 3;
/// These measure speed or costs, and check no safety promise. Their tests are named `slow::NAME`, which `.ci/run` skips.
const ALONE: [&str; 5] = ["causes", "detect", "idle", "many", "versus-serf"];

/// Scenarios hold it for reading, or for writing if they run alone.
static MACHINE: RwLock<()> = RwLock::new(());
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
    arguments.test_threads.get_or_insert(SIDE_BY_SIDE);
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

    let mut scenarios: Vec<_> = scenario::ALL.iter().filter(|scenario| scenario.short > 0).collect();
    // Those that run alone come last, so that none of the others waits for them. Of the others, those that need another
    // program are the longest and the busiest. They are spread over the run, so that they seldom meet.
    scenarios = spread(scenarios);
    scenarios.sort_by_key(|scenario| ALONE.contains(&scenario.name));
    let trials = scenarios.into_iter().map(|scenario| trial(&arguments, scenario, options.clone())).collect();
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

/// Puts a scenario that needs another program before each two that don't.
fn spread(scenarios: Vec<&'static Scenario>) -> Vec<&'static Scenario> {
    let (busy, others): (Vec<_>, Vec<_>) =
        scenarios.into_iter().partition(|scenario| scenario.peer.is_some());
    let mut others = others.into_iter();
    let mut order = Vec::new();
    for scenario in busy {
        order.push(scenario);
        order.extend(others.by_ref().take(2));
    }
    order.extend(others);
    order
}

fn trial(arguments: &Arguments, scenario: &'static Scenario, options: ScenarioOptions) -> Trial {
    let test = move || play(scenario, &options);
    let needs: Vec<&str> = scenario.namespaces.then_some("root").into_iter().chain(scenario.peer).collect();
    if needs.is_empty() {
        return Trial::test(scenario.name, test);
    }
    let missing = || scenario.missing().map(|missing| missing.to_string());
    let group = if ALONE.contains(&scenario.name) { "slow::" } else { "" };
    holdfast_tiers::on_request(
        arguments,
        format!("{group}{}", scenario.name),
        &needs.join(" and "),
        missing,
        test,
    )
}

fn play(scenario: &Scenario, options: &ScenarioOptions) -> Result<(), Failed> {
    let is_alone = ALONE.contains(&scenario.name);
    let _alone = is_alone.then(|| MACHINE.write().unwrap_or_else(PoisonError::into_inner));
    let _shared = (!is_alone).then(|| MACHINE.read().unwrap_or_else(PoisonError::into_inner));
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
