//! Work on the host's disks that may take long, and must not delay a change of the role.

use crate::error::Error;
use std::{
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

const RETRY_AFTER: Duration = Duration::from_secs(10);

/// The last error of something that is tried again after a pause.
#[derive(Default)]
pub struct Setback(Option<(Error, Instant)>);

impl Setback {
    pub fn note(&mut self, error: Error) {
        self.0 = Some((error, Instant::now()));
    }

    pub fn clear(&mut self) {
        self.0 = None;
    }

    pub fn may_retry(&self) -> bool {
        !self.is_younger_than(RETRY_AFTER)
    }

    pub fn is_younger_than(&self, age: Duration) -> bool {
        self.0.as_ref().is_some_and(|(_, at)| at.elapsed() < age)
    }

    pub fn error(&self) -> Option<&Error> {
        self.0.as_ref().map(|(error, _)| error)
    }
}

#[derive(Default)]
pub struct Job<T> {
    thread: Option<JoinHandle<Result<T, Error>>>,
    pub setback: Setback,
}

impl<T: Send + 'static> Job<T> {
    /// Starts the work unless it is running or has just failed. Returns its result once.
    pub fn poll(&mut self, work: impl FnOnce() -> Result<T, Error> + Send + 'static) -> Option<T> {
        if self.thread.is_none() && self.setback.may_retry() {
            self.thread = Some(thread::spawn(work));
        }
        let ended = self.thread.take_if(|thread| thread.is_finished())?.join();
        self.setback.clear();
        ended
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
            .map_err(|error| self.setback.note(error))
            .ok()
    }
}
