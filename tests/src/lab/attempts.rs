//! Decides whether a scenario that failed runs again.
//!
//! Every check is a promise, unless it is made with `Run::check_time_limit`. A broken promise is final, and so is an
//! error. A scenario runs again only if it exceeded nothing but time limits while this machine measurably stalled.

use super::report::Report;
use std::{
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};

/// How often the watcher looks at the clock.
const NAP: Duration = Duration::from_millis(50);
/// The time limits of scenarios allow for a delay of this length.
const HARMLESS_STALL: Duration = Duration::from_secs(1);
const MOST_RETRIES: usize = 2;

/// The moments at which this process got no CPU time although it was ready to run.
#[derive(Debug, Default)]
pub struct Stalls(Mutex<Vec<Stall>>);

#[derive(Clone, Copy, Debug)]
struct Stall {
    ended: Instant,
    length: Duration,
}

impl Stalls {
    /// Measures how late a sleeping thread wakes, forever.
    pub fn watch(&self) -> ! {
        loop {
            let began = Instant::now();
            std::thread::sleep(NAP);
            self.record(began.elapsed().saturating_sub(NAP));
        }
    }

    fn record(&self, length: Duration) {
        if length > HARMLESS_STALL {
            let stall = Stall { ended: Instant::now(), length };
            self.0.lock().unwrap_or_else(PoisonError::into_inner).push(stall);
        }
    }

    fn longest_since(&self, since: Instant) -> Option<Duration> {
        let stalls = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        stalls.iter().filter(|stall| stall.ended >= since).map(|stall| stall.length).max()
    }
}

/// The result of all attempts at one scenario.
#[derive(Debug, Default)]
pub struct Outcome {
    /// The problems of the last attempt. Empty if the scenario passed.
    pub problems: Vec<String>,
    /// The reason for each retry.
    pub retries: Vec<String>,
    /// The longest stall during the last attempt. It may explain a failure, but doesn't excuse it.
    pub stall: Option<Duration>,
}

/// Calls `attempt` until its result is final. Each call must use the same seed.
pub fn run(stalls: &Stalls, mut attempt: impl FnMut() -> Report) -> Outcome {
    let mut retries = Vec::new();
    loop {
        let began = Instant::now();
        let report = attempt();
        let problems = report.problems();
        let may_retry = !problems.is_empty() && !report.broke_promise() && retries.len() < MOST_RETRIES;
        match stalls.longest_since(began) {
            Some(stall) if may_retry => {
                retries.push(format!("the machine stalled for {stall:.1?}; {}", problems.join("; ")));
            }
            stall => return Outcome { problems, retries, stall },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lab::{LabError, report::Run};

    const STALL: Duration = Duration::from_secs(3);

    /// Runs a scenario whose first `failing` attempts have this fault and this stall. Also returns the number of attempts.
    fn play(failing: usize, stall: Duration, fault: impl Fn(&mut Report)) -> (Outcome, usize) {
        let stalls = Stalls::default();
        let mut attempts = 0;
        let outcome = run(&stalls, || {
            attempts += 1;
            let mut report = Report::default();
            if attempts <= failing {
                stalls.record(stall);
                fault(&mut report);
            }
            report
        });
        (outcome, attempts)
    }

    fn loses_a_row(report: &mut Report) {
        let mut run = Run::new("cut");
        run.check(false, || "a row is lost".into());
        report.add(run);
    }

    fn is_slow(report: &mut Report) {
        let mut run = Run::new("cut");
        run.check_time_limit(false, || "it took 9 s".into());
        report.add(run);
    }

    #[test]
    fn a_broken_promise_is_final_even_after_a_stall() {
        let (outcome, attempts) = play(1, STALL, loses_a_row);
        assert_eq!(outcome.problems, ["cut: a row is lost"]);
        assert_eq!((attempts, outcome.stall), (1, Some(STALL)));
    }

    #[test]
    fn an_exceeded_time_limit_does_not_hide_a_broken_promise() {
        let (outcome, attempts) = play(1, STALL, |report| {
            is_slow(report);
            loses_a_row(report);
        });
        assert_eq!((attempts, outcome.problems.len()), (1, 2));
    }

    #[test]
    fn a_condition_that_never_came_true_is_a_broken_promise() {
        let error =
            LabError::TimedOut { what: "all rows".into(), within: STALL, last: "one is missing".into() };
        let (outcome, attempts) = play(1, STALL, |report| report.add_error(&error));
        assert_eq!((attempts, outcome.problems.len()), (1, 1));
    }

    #[test]
    fn an_exceeded_time_limit_is_final_without_a_stall() {
        let (outcome, attempts) = play(1, HARMLESS_STALL, is_slow);
        assert_eq!(outcome.problems, ["cut: it took 9 s"]);
        assert_eq!(attempts, 1);
    }

    #[test]
    fn an_exceeded_time_limit_is_retried_after_a_stall_and_the_retry_is_listed() {
        let (outcome, attempts) = play(1, STALL, is_slow);
        assert_eq!((attempts, outcome.problems.len()), (2, 0));
        assert_eq!(outcome.retries, ["the machine stalled for 3.0s; cut: it took 9 s"]);
    }

    #[test]
    fn retries_are_limited() {
        let (outcome, attempts) = play(usize::MAX, STALL, is_slow);
        assert_eq!((attempts, outcome.problems.len()), (MOST_RETRIES + 1, 1));
    }

    #[test]
    fn a_stall_before_the_attempt_allows_no_retry() {
        let stalls = Stalls::default();
        stalls.record(STALL);
        std::thread::sleep(NAP);
        assert_eq!(stalls.longest_since(Instant::now()), None);
    }
}
