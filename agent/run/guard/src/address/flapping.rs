//! Notices an address that comes and goes so often that it serves nobody.

use cluster_core::{ledger::AddressProblem, time::Instant};
use std::{collections::VecDeque, time::Duration};

const TIMES: usize = 5;
const WITHIN: Duration = Duration::from_secs(10);
const REPORTED_FOR: Duration = Duration::from_mins(1);

#[derive(Default)]
pub struct Flapping {
    added_at: VecDeque<Instant>,
    noticed_at: Option<Instant>,
}

impl Flapping {
    pub fn note_added(&mut self, now: Instant) {
        self.added_at.push_back(now);
        if self.added_at.len() == TIMES
            && self.added_at.pop_front().is_some_and(|first| now.since(first) <= WITHIN)
        {
            self.noticed_at = Some(now);
        }
    }

    pub fn problem(&self, now: Instant) -> Option<AddressProblem> {
        self.noticed_at.filter(|at| now.since(*at) < REPORTED_FOR)?;
        let seconds = WITHIN.as_secs();
        Some(AddressProblem::Refused(format!(
            "it is flapping: it was added {TIMES} times within {seconds} s"
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_quick_repeats_are_reported_and_not_for_ever() {
        let is_reported = |every_ms: u64, at_ms| {
            let mut flapping = Flapping::default();
            (0..8).for_each(|number| flapping.note_added(Instant::from_millis(number * every_ms)));
            flapping.problem(Instant::from_millis(at_ms)).is_some()
        };
        assert!(is_reported(400, 30_000));
        assert!(!is_reported(400, 70_000));
        assert!(!is_reported(3_000, 30_000));
    }
}
