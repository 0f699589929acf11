//! Prints a line for each event, in the order in which the events happened.
//!
//! Events reach the demo from several sources, and not in order. So a line waits for a moment, in case an earlier event
//! still arrives.

use holdfast_common::clock;
use std::io::Write as _;

/// How long a line waits for earlier ones.
const SETTLE_MS: u64 = 120;

/// UTC in milliseconds. It can be compared with times in the ledger, because everything runs on one machine.
#[must_use]
pub fn now_ms() -> u64 {
    clock::wall().0
}

pub struct Timeline {
    zero_ms: u64,
    waiting: Vec<(u64, String)>,
    out: fn(&str),
}

impl Timeline {
    #[must_use]
    pub fn new(zero_ms: u64) -> Self {
        Self { zero_ms, waiting: Vec::new(), out: say }
    }

    /// How long until `after_ms` after the beginning.
    #[must_use]
    pub fn until_ms(&self, after_ms: u64) -> u64 {
        (self.zero_ms + after_ms).saturating_sub(now_ms())
    }

    /// Adds a line that isn't an event of the cluster.
    pub fn note(&mut self, at_ms: u64, text: &str) {
        let line = format!("{:<7} {text}", self.stamp(at_ms));
        self.waiting.push((at_ms, line));
    }

    pub fn event(&mut self, at_ms: u64, event: &str, details: &str) {
        let line = format!("{:<7} {event:<13} {details}", self.stamp(at_ms));
        self.waiting.push((at_ms, line));
    }

    fn stamp(&self, at_ms: u64) -> String {
        format!("+{}", at_ms.saturating_sub(self.zero_ms))
    }

    /// Prints what has waited long enough.
    pub fn settle(&mut self) {
        self.print_before(now_ms().saturating_sub(SETTLE_MS));
    }

    /// Prints everything.
    pub fn finish(&mut self) {
        self.print_before(u64::MAX);
    }

    fn print_before(&mut self, limit_ms: u64) {
        // The sort is stable, so lines with equal times keep their order.
        self.waiting.sort_by_key(|(at_ms, _)| *at_ms);
        let ready = self.waiting.partition_point(|(at_ms, _)| *at_ms < limit_ms);
        for (_, line) in self.waiting.drain(..ready) {
            (self.out)(&line);
        }
    }
}

/// Prints a line to standard output. Errors are ignored, because the demo must still end what it started.
pub fn say(line: &str) {
    let _gone = writeln!(std::io::stdout().lock(), "{line}");
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::RefCell;

    thread_local!(static PRINTED: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) });

    #[test]
    fn lines_are_sorted_by_time_and_aligned() {
        let out = |line: &str| PRINTED.with_borrow_mut(|printed| printed.push(line.to_owned()));
        let mut timeline = Timeline { out, ..Timeline::new(1_000) };
        timeline.event(5_000, "started", "b");
        timeline.event(2_500, "alert_resolved", "a");
        timeline.print_before(4_000);
        timeline.note(3_000, "late");
        timeline.finish();
        let printed = PRINTED.take();
        assert_eq!(printed, ["+1500   alert_resolved a", "+2000   late", "+4000   started       b"]);
    }
}
