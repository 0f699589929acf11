//! Tools for a loop that must never block: work in other threads, and conditions that have to last.

use std::{
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

/// The most that one observation adds to a `Streak`. The guard may have paused this process since the last one.
const LONGEST_STEP: Duration = Duration::from_millis(2_500);

/// Work that may take long. At most one thread runs it at a time.
pub struct Task<T> {
    thread: Option<JoinHandle<T>>,
    finished_at: Option<Instant>,
}

impl<T> Default for Task<T> {
    fn default() -> Self {
        Self { thread: None, finished_at: None }
    }
}

impl<T: Send + 'static> Task<T> {
    pub const fn is_running(&self) -> bool {
        self.thread.is_some()
    }

    /// Whether it doesn't run, and hasn't run within this time.
    pub fn is_due(&self, pause: Duration) -> bool {
        !self.is_running() && is_over(self.finished_at, pause)
    }

    pub fn start(&mut self, work: impl FnOnce() -> T + Send + 'static) {
        self.thread = Some(thread::spawn(work));
    }

    pub fn has_result(&self) -> bool {
        self.thread.as_ref().is_some_and(JoinHandle::is_finished)
    }

    /// Returns each result once.
    pub fn result(&mut self) -> Option<T> {
        let thread = self.thread.take_if(|thread| thread.is_finished())?;
        self.finished_at = Some(Instant::now());
        thread.join().ok()
    }

    /// Runs the work again and again, with a pause after each result.
    pub fn repeat(&mut self, pause: Duration, work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
        if self.is_due(pause) {
            self.start(work);
        }
        self.result()
    }
}

/// Whether a pause is over, or has never begun.
pub fn is_over(since: Option<Instant>, pause: Duration) -> bool {
    since.is_none_or(|since| since.elapsed() >= pause)
}

/// For how long a condition has been observed without interruption.
#[derive(Default)]
pub struct Streak {
    observed_at: Option<Instant>,
    length: Duration,
}

impl Streak {
    /// Returns the new length.
    pub fn observe(&mut self, holds: bool) -> Duration {
        if !holds {
            *self = Self::default();
        } else if let Some(last) = self.observed_at.replace(Instant::now()) {
            self.length += last.elapsed().min(LONGEST_STEP);
        }
        self.length
    }

    pub const fn length(&self) -> Duration {
        self.length
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_of_this_process_is_no_long_streak() {
        let mut streak = Streak { observed_at: Some(Instant::now() - 3 * LONGEST_STEP), ..Streak::default() };
        assert_eq!(streak.observe(true), LONGEST_STEP);
        assert_eq!(streak.observe(false), Duration::ZERO);
    }
}
