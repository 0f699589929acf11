//! Plain lines for people on stdout. Output that can't be written is lost.

pub(crate) use holdfast_common::size::size;

use holdfast_common::size::part;
use std::{
    io::{self, Write as _},
    time::{Duration, Instant},
};

/// How often the progress is printed.
const PROGRESS_EVERY: Duration = Duration::from_secs(5);

pub(crate) fn print(line: &str) {
    let mut out = io::stdout().lock();
    let _lost = writeln!(out, "{line}").and_then(|()| out.flush());
}

/// Prints how far a long operation is, every few seconds.
pub(crate) struct Progress {
    verb: &'static str,
    total: u64,
    printed: Instant,
}

impl Progress {
    pub fn new(verb: &'static str, total: u64) -> Self {
        Self { verb, total, printed: Instant::now() }
    }

    pub fn update(&mut self, done: u64) {
        if self.printed.elapsed() >= PROGRESS_EVERY {
            self.printed = Instant::now();
            print(&format!("{} {}", self.verb, part(done.min(self.total), self.total)));
        }
    }

    pub fn update_total(&mut self, total: u64) {
        self.total = total;
    }
}
