//! Waits for conditions with a time limit.

use super::error::LabError;
use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};

/// The shortest and the longest pause between two checks of a condition.
const SHORTEST_PAUSE: Duration = Duration::from_millis(15);
const LONGEST_PAUSE: Duration = Duration::from_millis(500);
/// The shortest pause if the CPU is spared. An answer costs the agents more than it costs the lab.
const SPARING_PAUSE: Duration = Duration::from_millis(100);
/// How many times longer than a check the pause after it is, if the CPU is spared.
const PAUSE_PER_CHECK: u32 = 5;

static SPARES_THE_CPU: AtomicBool = AtomicBool::new(false);

/// Makes all waits of this process pause longer after checks that are expensive. A few waits that poll
/// without a pause starve the agents that they wait for. Measured times get less exact.
pub fn spare_the_cpu() {
    SPARES_THE_CPU.store(true, Ordering::Relaxed);
}

fn pause_after_check(began: Instant) {
    let spares = SPARES_THE_CPU.load(Ordering::Relaxed);
    let wanted = if spares { (began.elapsed() * PAUSE_PER_CHECK).max(SPARING_PAUSE) } else { Duration::ZERO };
    std::thread::sleep(wanted.clamp(SHORTEST_PAUSE, LONGEST_PAUSE));
}

/// Checks `condition` until it returns `Ok`. Its `Err` says what was seen instead. The last one is part of the error.
pub fn wait_until<T>(
    what: &str,
    within: Duration,
    mut condition: impl FnMut() -> Result<T, String>,
) -> Result<T, LabError> {
    let deadline = Instant::now() + within;
    loop {
        let began = Instant::now();
        match condition() {
            Ok(found) => return Ok(found),
            Err(last) if Instant::now() >= deadline => {
                return Err(LabError::TimedOut { what: what.to_owned(), within, last });
            }
            Err(_) => pause_after_check(began),
        }
    }
}

/// Checks that `condition` holds for the whole time, to show that something doesn't happen.
pub fn stays_true(
    what: &str,
    during: Duration,
    mut condition: impl FnMut() -> Result<(), String>,
) -> Result<(), LabError> {
    let deadline = Instant::now() + during;
    while Instant::now() < deadline {
        let began = Instant::now();
        condition().map_err(|seen| LabError::Failed(format!("{what} should have stayed true: {seen}")))?;
        pause_after_check(began);
    }
    Ok(())
}
