//! Runs what takes arbitrary bytes (`holdfast_tests::fuzz`) on examples, and on inputs that are made from these by
//! seeds. A failure prints its seed and its input.
//!
//! `FUZZ_SEEDS=0..100000 cargo test --workspace --test fuzz NAME` runs more seeds, or a single one again.

use holdfast_tests::fuzz::{TARGETS, Target, mutate};
use libtest_mimic::{Arguments, Failed, Trial};
use std::{
    alloc::{GlobalAlloc, Layout, System},
    cell::Cell,
    collections::BTreeMap,
    ops::Range,
    process::ExitCode,
    sync::{Mutex, PoisonError},
    thread,
    time::Duration,
};

const SEEDS: u64 = 250;
/// The stack of a thread in the agent's runtime.
const STACK_BYTES: usize = 2 << 20;
/// What an input may use, and what each of its bytes may add. An empty message of two bytes takes some hundred bytes in
/// memory. The times are for a build without optimisation.
const MEMORY_BYTES: usize = 64 << 20;
const MEMORY_PER_BYTE: usize = 512;
const TIME: Duration = Duration::from_millis(500);
const TIME_PER_BYTE: Duration = Duration::from_micros(50);

thread_local! {
    /// The memory that this thread has, and the most that it had.
    static MEMORY: Cell<(usize, usize)> = const { Cell::new((0, 0)) };
}

/// Where each thread panicked, by its name. The product catches the panics of some libraries, so these aren't printed.
static PANICS: Mutex<BTreeMap<String, String>> = Mutex::new(BTreeMap::new());

/// Counts the memory of each thread.
struct Counting;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

fn count(change: impl FnOnce(usize) -> usize) {
    let _ends = MEMORY.try_with(|memory| {
        let now = change(memory.get().0);
        memory.set((now, memory.get().1.max(now)));
    });
}

// SAFETY: `System` does all the work.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(|memory| memory.saturating_add(layout.size()));
        // SAFETY: the caller's promises are those of `System`.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, memory: *mut u8, layout: Layout) {
        count(|memory| memory.saturating_sub(layout.size()));
        // SAFETY: as above.
        unsafe { System.dealloc(memory, layout) }
    }
}

fn main() -> ExitCode {
    let seeds = match std::env::var("FUZZ_SEEDS").map(|text| parse_seeds(&text)) {
        Ok(Some(seeds)) => seeds,
        Ok(None) => {
            eprintln!("FUZZ_SEEDS must be a number, or a range like 0..1000");
            return ExitCode::from(64);
        }
        Err(_) => 0..SEEDS,
    };
    std::panic::set_hook(Box::new(|panic| {
        let thread = thread::current().name().unwrap_or_default().to_owned();
        PANICS.lock().unwrap_or_else(PoisonError::into_inner).insert(thread, panic.to_string());
    }));
    let trial = |target: &'static Target| {
        let seeds = seeds.clone();
        Trial::test(target.name, move || run(target, seeds))
    };
    libtest_mimic::run(&Arguments::from_args(), TARGETS.iter().map(trial).collect()).exit_code()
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
        let thread = thread::Builder::new().name(name.clone()).stack_size(STACK_BYTES);
        let measured = thread.spawn(move || measure(run, &bytes)).map_err(|error| error.to_string())?;
        let measured = measured.join();
        let panic = PANICS.lock().unwrap_or_else(PoisonError::into_inner).remove(&name);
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
    let (memory, time) = (MEMORY.get().0, processor_time());
    MEMORY.set((memory, memory));
    run(input);
    (MEMORY.get().1 - memory, processor_time().saturating_sub(time))
}

/// That of this thread, which doesn't depend on what else the machine does.
fn processor_time() -> Duration {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: it only writes the time.
    let read = unsafe { libc::clock_gettime(libc::CLOCK_THREAD_CPUTIME_ID, &mut time) };
    assert_eq!(read, 0, "Linux has this clock");
    Duration::new(time.tv_sec.unsigned_abs(), u32::try_from(time.tv_nsec).unwrap_or(0))
}
