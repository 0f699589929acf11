//! `cargo sim`: runs seeds in the simulator and reports which of them break a promise.

use holdfast_tests::{
    model,
    sim::{
        Break, Options, Outcome, Stats, blocks, run,
        scale::command::{self, USAGE, command},
        sites,
    },
};
use std::{
    ops::Range,
    process::ExitCode,
    sync::{
        Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::Instant,
};

struct Arguments {
    seeds: Range<u64>,
    options: Options,
    is_of_blocks: bool,
    is_of_partitions: bool,
    /// The name after `--break`.
    mistake: Option<String>,
}

fn parse(mut words: impl Iterator<Item = String>) -> Result<Arguments, String> {
    let (mut seeds, mut options) = (0..0, Options::default());
    let mut is_of_blocks = false;
    let mut is_of_partitions = false;
    let mut mistake = None;
    while let Some(word) = words.next() {
        let mut value = || words.next().ok_or(format!("{word} needs a value\n{USAGE}"));
        match word.as_str() {
            "--seed" => {
                let seed = number(&value()?)?;
                seeds = seed..seed + 1;
            }
            "--seeds" => {
                let text = value()?;
                let (first, end) = text.split_once("..").ok_or(format!("\"{text}\" isn't FIRST..END"))?;
                seeds = number(first)?..number(end)?;
            }
            "--break" => mistake = Some(value()?),
            "--blocks" => is_of_blocks = true,
            "--partitions" => is_of_partitions = true,
            "--sites" => options.sites = true,
            "--volume" => options.volume = true,
            "--group" => options.group = true,
            "--database" => options.database = true,
            "--profiles" => options.profiles = true,
            "--trace" => options.trace = true,
            _ => return Err(format!("\"{word}\" isn't known\n{USAGE}")),
        }
    }
    if let Some(name) = mistake.as_ref().filter(|_| !is_of_blocks) {
        options.put_back = name.parse::<Break>()?;
    }
    options.database |= matches!(options.put_back, Break::NoCopyIds | Break::UnguardedPrimary);
    options.volume |= options.group || options.put_back == Break::UnconfirmedFlushes;
    options.profiles |= options.put_back == Break::PromiseByFirstProfile;
    if seeds.is_empty() {
        return Err(format!("no seed was given\n{USAGE}"));
    }
    Ok(Arguments { seeds, options, is_of_blocks, is_of_partitions, mistake })
}

fn number(text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| format!("\"{text}\" isn't a number\n{USAGE}"))
}

/// Runs all seeds, on as many threads as there are cores. A trace uses a single thread, so that it stays readable.
fn run_seeds(arguments: &Arguments) -> Vec<Outcome> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let threads = if arguments.options.trace { 1 } else { cores };
    let (next, outcomes) = (AtomicU64::new(arguments.seeds.start), Mutex::new(Vec::new()));
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= arguments.seeds.end {
                        break;
                    }
                    let outcome = run(seed, &arguments.options);
                    if let Some(violation) = &outcome.violation {
                        let database = if arguments.options.database { " --database" } else { "" };
                        let volume = if arguments.options.volume { " --volume" } else { "" };
                        let group = if arguments.options.group { " --group" } else { "" };
                        let sites = if arguments.options.sites { " --sites" } else { "" };
                        let profiles = if arguments.options.profiles { " --profiles" } else { "" };
                        println!(
                            "cargo sim{database}{volume}{group}{sites}{profiles} --seed {seed}   # {violation}"
                        );
                    }
                    outcomes.lock().expect("no thread panics while it holds the lock").push(outcome);
                }
            });
        }
    });
    outcomes.into_inner().expect("all threads have ended")
}

fn sum(outcomes: &[Outcome], of: impl Fn(&Stats) -> u64) -> u64 {
    outcomes.iter().map(|o| of(&o.stats)).sum()
}

/// The exit code for a command: whether all promises were kept, or what is wrong with its arguments.
fn exit_code(result: Result<bool, String>) -> ExitCode {
    match result {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(message) => {
            eprintln!("{message}");
            ExitCode::from(2)
        }
    }
}

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    if words.iter().any(|word| ["--help", "-h"].contains(&word.as_str())) {
        println!("{USAGE}");
        return ExitCode::SUCCESS;
    }
    if words.first().is_some_and(|word| command::knows(word)) {
        return exit_code(command(&words));
    }
    if words.first().is_some_and(|word| word == "--model") {
        return exit_code(model::command(&words[1..]));
    }
    let arguments = match parse(words.into_iter()) {
        Ok(arguments) => arguments,
        Err(message) => {
            eprintln!("{message}");
            return ExitCode::from(2);
        }
    };
    if arguments.is_of_blocks {
        return exit_code(blocks::command(
            arguments.seeds,
            arguments.mistake.as_deref(),
            arguments.options.trace,
        ));
    }
    if arguments.is_of_partitions {
        return exit_code(Ok(sites::command(arguments.seeds, arguments.options.trace)));
    }
    let begun = Instant::now();
    let outcomes = run_seeds(&arguments);
    let seconds = begun.elapsed().as_secs_f64();
    let broken = outcomes.iter().filter(|o| o.violation.is_some()).count();
    println!(
        "{} seeds, {broken} broken, in {seconds:.1} s ({:.1} a second)",
        outcomes.len(),
        outcomes.len() as f64 / seconds
    );
    let all = |of: fn(&Stats) -> u64| sum(&outcomes, of);
    println!(
        "{} events, {} starts of singletons, {} placements, {} revocations, {} elections, {} changes of voters, {} agents and {} hosts \
         crashed, {} voters restarted during a revocation, {} starts beside pages of other epochs, {} thaws, {} long leases revoked",
        all(|s| s.events),
        all(|s| s.starts),
        all(|s| s.moves),
        all(|s| s.revocations),
        all(|s| s.elections),
        all(|s| s.voter_changes),
        all(|s| s.agent_crashes),
        all(|s| s.host_crashes),
        all(|s| s.voters_restarted_in_revocation),
        all(|s| s.starts_beside_old_pages),
        all(|s| s.thaws),
        all(|s| s.long_revocations),
    );
    if arguments.options.database {
        println!(
            "{} promotions, {} confirmed records, {} disks vanished or returned",
            all(|s| s.promotions),
            all(|s| s.confirmed_records),
            all(|s| s.disk_swaps)
        );
    }
    if arguments.options.volume {
        println!("{} mounts, {} flushes", all(|s| s.mounts), all(|s| s.flushes));
    }
    if arguments.options.profiles {
        println!("{} agents restarted with another profile", all(|s| s.profile_restarts));
    }
    println!("{} hosts of protected workloads were switched off", all(|s| s.protected_losses));
    if let [only] = outcomes.as_slice() {
        println!("trace {:016x}", only.hash);
    }
    if broken == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
