//! Turns values at any times into steps of about equal length.

/// Values that come more often than this are gathered into steps of [`GATHERED_MS`]. Others are a step each.
const MIN_INTERVAL_MS: i64 = 150_000;
const GATHERED_MS: i64 = 300_000;
/// From how many intervals the usual one is taken.
const INTERVALS: usize = 16;
/// After so many checks that find another interval, the detector starts again.
const MAX_MISFITS: u32 = 8;
/// Values from up to so long before the newest one are ignored, until the time is reached again.
const MAX_BACK_MS: i64 = 2 * 3_600_000;
/// After so many values in a row that are older than that, the detector starts again.
const MAX_OLD: u32 = 32;

/// A step with so many times fewer values than usual is left out: beside a pause, its mean is that of a few values.
const FEW: u32 = 5;

/// Times beyond the year 280,000 are all the same, so that sums of times stay in range.
const MAX_TIME_MS: i64 = 1 << 53;

/// What became of a value.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Step {
    /// The value belongs to a step that lasts, or can't be used.
    Pending,
    /// A step has ended.
    Done { at_ms: i64, value: f64 },
    /// The interval or the clock has changed: what was learnt about time no longer holds.
    Restart,
}

#[derive(Clone, Debug)]
pub(super) struct Steps {
    last_ms: Option<i64>,
    intervals: [i64; INTERVALS],
    seen: usize,
    step_ms: Option<i64>,
    /// Whether a step has more than one value.
    gathers: bool,
    misfits: u32,
    old: u32,
    sum: f64,
    count: u32,
    /// How many values a step usually has.
    usual_count: u32,
}

impl Steps {
    pub(super) fn new() -> Steps {
        Steps {
            last_ms: None,
            intervals: [0; INTERVALS],
            seen: 0,
            step_ms: None,
            gathers: false,
            misfits: 0,
            old: 0,
            sum: 0.0,
            count: 0,
            usual_count: 0,
        }
    }

    /// The length of a step, once it is known.
    pub(super) fn length_ms(&self) -> Option<i64> {
        self.step_ms
    }

    /// Takes a value. The first ones only show the interval.
    pub(super) fn push(&mut self, at_ms: i64, value: f64) -> Step {
        let at_ms = at_ms.clamp(-MAX_TIME_MS, MAX_TIME_MS);
        let last = self.last_ms.unwrap_or(at_ms);
        if at_ms < last {
            self.old = if last - at_ms > MAX_BACK_MS { self.old + 1 } else { 0 };
            return if self.old > MAX_OLD { Step::Restart } else { Step::Pending };
        }
        self.old = 0;
        let first = self.last_ms.replace(at_ms).is_none();
        if first || at_ms == last {
            return self.gather(last, at_ms, value, first);
        }
        self.intervals[self.seen % INTERVALS] = at_ms.saturating_sub(last);
        self.seen += 1;
        if self.seen.is_multiple_of(INTERVALS) && self.misfit() {
            return Step::Restart;
        }
        self.gather(last, at_ms, value, true)
    }

    /// Measures the usual interval. True if it no longer fits the length of a step.
    fn misfit(&mut self) -> bool {
        let mut intervals = self.intervals;
        intervals.sort_unstable();
        let usual = intervals[INTERVALS / 2];
        let gathers = usual < MIN_INTERVAL_MS;
        let usual = if gathers { GATHERED_MS } else { usual };
        if self.step_ms.is_none() {
            self.gathers = gathers;
        }
        let length = *self.step_ms.get_or_insert(usual);
        let fits = usual <= length.saturating_mul(2) && length <= usual.saturating_mul(2);
        self.misfits = if fits { 0 } else { self.misfits + 1 };
        self.misfits >= MAX_MISFITS
    }

    fn gather(&mut self, last: i64, at_ms: i64, value: f64, new_time: bool) -> Step {
        let Some(length) = self.step_ms else { return Step::Pending };
        if !self.gathers {
            // A second value for the same time is ignored.
            return if new_time { Step::Done { at_ms, value } } else { Step::Pending };
        }
        let ended = at_ms.div_euclid(length) != last.div_euclid(length) && self.count > 0;
        let done = Step::Done { at_ms: last, value: self.sum / f64::from(self.count.max(1)) };
        let has_few = self.count.saturating_mul(FEW) < self.usual_count;
        if ended {
            // It adapts within a few steps if values come less often from now on.
            self.usual_count = self.count.max(self.usual_count / 2);
            (self.sum, self.count) = (0.0, 0);
        }
        self.sum += value;
        self.count += 1;
        if ended && !has_few { done } else { Step::Pending }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The steps of values that come at an interval: when each ended, and its value.
    fn run(steps: &mut Steps, from_ms: i64, interval_ms: i64, count: i64) -> Vec<(i64, f64)> {
        let done = |place: i64| match steps.push(from_ms + place * interval_ms, place as f64) {
            Step::Done { at_ms, value } => Some((at_ms, value)),
            Step::Pending | Step::Restart => None,
        };
        (0..count).filter_map(done).collect()
    }

    #[test]
    fn rare_values_are_steps_and_frequent_ones_are_gathered() {
        let found = run(&mut Steps::new(), 0, 300_000, 20);
        assert_eq!(found, [16, 17, 18, 19].map(|place| (place * 300_000, place as f64)));
        let found = run(&mut Steps::new(), 0, 1_000, 901);
        assert_eq!(found, [(299_000, 157.5), (599_000, 449.5), (899_000, 749.5)]);
    }

    #[test]
    fn a_clock_set_back_a_little_changes_nothing() {
        let mut steps = Steps::new();
        run(&mut steps, 0, 60_000, 100);
        assert_eq!(run(&mut steps, 40 * 60_000, 60_000, 59), []);
        assert!(!run(&mut steps, 100 * 60_000, 60_000, 10).is_empty());
    }

    #[test]
    fn another_clock_or_interval_starts_again() {
        let restarts = |from_ms: i64, interval_ms: i64| {
            let mut steps = Steps::new();
            run(&mut steps, 1_000_000_000, 3_600_000, 100);
            (0..200).any(|place| steps.push(from_ms + place * interval_ms, 0.0) == Step::Restart)
        };
        assert!(restarts(0, 3_600_000));
        assert!(restarts(2_000_000_000, 1_000));
        assert!(!restarts(2_000_000_000, 3_600_000));
    }
}
