//! `cargo lab`: runs scenarios with real agents on simulated hosts of this machine. Without arguments it prints its
//! usage.

use holdfast_tests::lab::{
    build,
    network::MOST_HOSTS,
    options::ScenarioOptions,
    scenario::{ALL, Scenario},
    stamp,
};
use std::process::ExitCode;

fn main() -> ExitCode {
    stamp::run_if_asked();
    match parse(std::env::args().skip(1)) {
        Ok(arguments) if arguments.scenarios.is_empty() => {
            println!("cargo lab NAME…, or all:");
            ALL.iter().for_each(|s| println!("  {:<14} {}", s.name, s.about));
            println!(
                "  --count N        number of runs\n  --agents 3,10    cluster sizes, for scenarios that have a choice\n  \
                 --minutes M      how long to observe, for scenarios that do\n  --parallel N     clusters side by side, for scenarios that can\n  --seed S         what determines random faults\n  --from COMMIT    the older build for upgrade, or \
                 the path of one\n  --only TEXT      only some faults, for scenarios with several kinds\n  --markdown       tables for docs/internals/benchmarks.md"
            );
            ExitCode::SUCCESS
        }
        Ok(arguments) => run(&arguments),
        Err(why) => {
            eprintln!("lab: {why}");
            ExitCode::from(64)
        }
    }
}

#[derive(Default)]
struct Arguments {
    scenarios: Vec<&'static Scenario>,
    count: Option<usize>,
    ask: ScenarioOptions,
}

fn parse(mut words: impl Iterator<Item = String>) -> Result<Arguments, String> {
    let mut arguments = Arguments::default();
    while let Some(word) = words.next() {
        match word.as_str() {
            "--count" => {
                let number = words.next().and_then(|n| n.parse().ok()).filter(|n| *n > 0);
                arguments.count = Some(number.ok_or("--count needs a number of runs, like --count 20")?);
            }
            "--agents" => {
                let sizes = words.next().unwrap_or_default();
                let sizes: Option<Vec<usize>> = sizes
                    .split(',')
                    .map(|n| n.parse().ok().filter(|n| (3..=MOST_HOSTS).contains(n)))
                    .collect();
                arguments.ask.agents = sizes.ok_or_else(|| {
                    format!("--agents needs sizes from 3 to {MOST_HOSTS}, like --agents 3,10")
                })?;
            }
            "--parallel" => {
                let number = words.next().and_then(|n| n.parse().ok()).filter(|n| *n > 0);
                arguments.ask.parallel = Some(number.ok_or("--parallel needs a number, like --parallel 3")?);
            }
            "--minutes" => {
                let minutes = words.next().and_then(|n| n.parse().ok()).filter(|m| *m > 0.0 && *m < 10_000.0);
                arguments.ask.minutes = Some(minutes.ok_or("--minutes needs a number, like --minutes 10")?);
            }
            "--seed" => {
                let seed = words.next().and_then(|n| n.parse().ok());
                arguments.ask.seed = Some(seed.ok_or("--seed needs a number, like --seed 7")?);
            }
            "--from" => {
                let from = words.next().ok_or("--from needs a commit, or the path of a built holdfast")?;
                arguments.ask.from = Some(build::older(&from)?);
            }
            "--only" => {
                arguments.ask.only = words.next().ok_or("--only needs a part of the name of a fault")?;
            }
            "--help" | "-h" => return Ok(Arguments::default()),
            "--markdown" => arguments.ask.markdown = true,
            "all" => arguments.scenarios.extend(ALL),
            name => {
                let found = ALL.iter().find(|s| s.name == name);
                arguments
                    .scenarios
                    .push(found.ok_or_else(|| {
                        format!("no scenario is called \"{name}\"; `cargo lab` lists them")
                    })?);
            }
        }
    }
    Ok(arguments)
}

fn run(arguments: &Arguments) -> ExitCode {
    if let Err(why) = build::agent() {
        eprintln!("lab: {why}");
        return ExitCode::FAILURE;
    }
    let mut summaries = Vec::new();
    let mut problems = 0;
    for scenario in &arguments.scenarios {
        if let Some(missing) = scenario.missing() {
            summaries.push(format!("{}: can't run here: {missing}", scenario.name));
            problems += 1;
            continue;
        }
        let report = scenario.run(arguments.count.unwrap_or(scenario.usual), arguments.ask.clone());
        problems += report.problems().len();
        summaries.push(report.summary());
    }
    println!();
    summaries.iter().for_each(|s| println!("{s}"));
    if problems == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
