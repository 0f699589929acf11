//! Runs what takes arbitrary bytes (`holdfast_tests::fuzz`) on examples, and on inputs that are made from these by
//! seeds. A failure prints its seed and its input.
//!
//! `FUZZ_SEEDS=0..100000 cargo test --workspace --test fuzz NAME` runs more seeds, or a single one again.
//!
//! Each target runs in a process of its own. So the time and the memory of threads that the product starts are counted,
//! and a stack overflow fails only its target.

use holdfast_tests::fuzz::{TARGETS, Target, mutate};
use libtest_mimic::{Arguments, Failed, Trial};
use std::{
    alloc::{GlobalAlloc, Layout, System},
    env,
    ops::Range,
    process::{Command, ExitCode},
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    thread,
    time::Duration,
};

/// The variable that names the target of a child process.
const CHILD: &str = "FUZZ_CHILD";
const SEEDS: u64 = 250;
/// The stack of a thread in the agent's runtime.
const STACK_BYTES: usize = 2 << 20;
/// What an input may use, and what each of its bytes may add. An empty message of two bytes takes some hundred bytes in
/// memory. The times are for a build without optimisation.
const MEMORY_BYTES: usize = 64 << 20;
const MEMORY_PER_BYTE: usize = 512;
const TIME: Duration = Duration::from_millis(500);
const TIME_PER_BYTE: Duration = Duration::from_micros(50);

/// The memory that this process has, and the most that it had.
static MEMORY: AtomicUsize = AtomicUsize::new(0);
static MEMORY_PEAK: AtomicUsize = AtomicUsize::new(0);

/// The last panic. The product catches the panics of some libraries, so these aren't printed.
static PANIC: Mutex<Option<String>> = Mutex::new(None);

/// Counts the memory of the process.
struct Counting;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

// SAFETY: `System` does all the work.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let before = MEMORY.fetch_add(layout.size(), Relaxed);
        MEMORY_PEAK.fetch_max(before.saturating_add(layout.size()), Relaxed);
        // SAFETY: the caller's promises are those of `System`.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, memory: *mut u8, layout: Layout) {
        MEMORY.fetch_sub(layout.size(), Relaxed);
        // SAFETY: as above.
        unsafe { System.dealloc(memory, layout) }
    }
}

fn main() -> ExitCode {
    let seeds = match env::var("FUZZ_SEEDS").map(|text| parse_seeds(&text)) {
        Ok(Some(seeds)) => seeds,
        Ok(None) => {
            eprintln!("FUZZ_SEEDS must be a number, or a range like 0..1000");
            return ExitCode::from(64);
        }
        Err(_) => 0..SEEDS,
    };
    let Ok(name) = env::var(CHILD) else {
        let trial = |target: &'static Target| Trial::test(target.name, move || run_in_child(target));
        return libtest_mimic::run(&Arguments::from_args(), TARGETS.iter().map(trial).collect()).exit_code();
    };
    let target = TARGETS.iter().find(|target| target.name == name).expect("the parent names a target");
    let Err(failed) = run(target, seeds) else { return ExitCode::SUCCESS };
    eprintln!("{}", failed.message().unwrap_or_default());
    ExitCode::FAILURE
}

fn run_in_child(target: &Target) -> Result<(), Failed> {
    let output = Command::new(env::current_exe()?).env(CHILD, target.name).output()?;
    if output.status.success() {
        return Ok(());
    }
    Err(format!("{}\n{}", String::from_utf8_lossy(&output.stderr).trim(), output.status).into())
}

fn parse_seeds(text: &str) -> Option<Range<u64>> {
    let (first, end) = match text.split_once("..") {
        Some((first, end)) => (first.parse().ok()?, end.parse().ok()?),
        None => (text.parse().ok()?, text.parse::<u64>().ok()?.checked_add(1)?),
    };
    Some(first..end)
}

fn run(target: &'static Target, seeds: Range<u64>) -> Result<(), Failed> {
    let examples = (target.examples)();
    std::panic::set_hook(Box::new(|panic| {
        *PANIC.lock().unwrap_or_else(PoisonError::into_inner) = Some(panic.to_string());
    }));
    let is_single = seeds.end - seeds.start == 1;
    for seed in seeds {
        let input = mutate::input(&examples, seed);
        // The process may end without any other output.
        if is_single {
            eprintln!("{} runs on b\"{}\"", target.name, input.escape_ascii());
        }
        // A thread that overflows its stack ends the process, which prints the thread's name.
        let name = format!("{}, seed {seed}", target.name);
        let (bytes, run) = (input.clone(), target.run);
        let thread = thread::Builder::new().name(name).stack_size(STACK_BYTES);
        let measured = thread.spawn(move || measure(run, &bytes)).map_err(|error| error.to_string())?;
        let measured = measured.join();
        let panic = PANIC.lock().unwrap_or_else(PoisonError::into_inner).take();
        let problem = match measured {
            Err(_) => panic.unwrap_or_default(),
            Ok((memory, _)) if memory > MEMORY_BYTES + MEMORY_PER_BYTE * input.len() => {
                format!("it used {} MiB of memory", memory >> 20)
            }
            Ok((_, time)) if time > TIME + TIME_PER_BYTE * u32::try_from(input.len())? => {
                format!("it took {time:?}")
            }
            Ok(_) => continue,
        };
        let shown = input.escape_ascii();
        return Err(format!("seed {seed}: {problem}, on {} bytes:\nb\"{shown}\"", input.len()).into());
    }
    Ok(())
}

/// Returns the most memory that the call used, and its processor time.
fn measure(run: fn(&[u8]), input: &[u8]) -> (usize, Duration) {
    let (memory, time) = (MEMORY.load(Relaxed), processor_time());
    MEMORY_PEAK.store(memory, Relaxed);
    run(input);
    (MEMORY_PEAK.load(Relaxed).saturating_sub(memory), processor_time().saturating_sub(time))
}

/// That of this process, which doesn't depend on what else the machine does.
fn processor_time() -> Duration {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: it only writes the time.
    let read = unsafe { libc::clock_gettime(libc::CLOCK_PROCESS_CPUTIME_ID, &mut time) };
    assert_eq!(read, 0, "Linux has this clock");
    Duration::new(time.tv_sec.unsigned_abs(), u32::try_from(time.tv_nsec).unwrap_or(0))
}
