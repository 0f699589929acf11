//! The last steps, in their order.

use super::LONG;
use std::collections::VecDeque;
use std::ops::Range;

/// How many steps make up the usual level.
const LEVEL: usize = 576;
/// How many of the last steps don't count for the level, so that a change doesn't hide itself.
const SKIP: usize = 20;

/// A mean is comparable if at most one step is missing for so many others.
const MOST_MISSING: usize = 6;

/// A smaller share of the usual spread is no spread.
const MIN_SPREAD: f64 = 1e-3;

#[derive(Clone, Debug)]
pub(super) struct Recent {
    values: VecDeque<f32>,
    /// How many steps are missing before each of the last [`LONG`] values, 255 at most.
    missing: VecDeque<u8>,
    level: f64,
    usual_spread: f64,
    /// Whether the series usually doesn't vary.
    rests: bool,
    /// After how many more steps the level is computed again.
    level_due: u32,
}

impl Recent {
    pub(super) fn new() -> Recent {
        Recent {
            values: VecDeque::with_capacity(LEVEL + SKIP),
            missing: VecDeque::with_capacity(LONG),
            level: 0.0,
            usual_spread: 0.0,
            rests: false,
            level_due: 0,
        }
    }

    /// `missing`: how many steps without a value there were since the last one.
    pub(super) fn push(&mut self, value: f32, missing: u8) {
        if self.values.len() == LEVEL + SKIP {
            self.values.pop_front();
        }
        if self.missing.len() == LONG {
            self.missing.pop_front();
        }
        self.values.push_back(value);
        self.missing.push_back(missing);
        if self.level_due == 0 && self.values.len() > SKIP {
            self.level = median(self.values.range(..self.values.len() - SKIP));
            let past = 0..self.values.len() - SKIP;
            self.rests = 2 * self.changes(past.clone()).filter(|change| *change == 0.0).count() > past.len();
            self.usual_spread = self.spread(past);
            // The longer the past, the less a few steps change the level.
            self.level_due = self.values.len() as u32 / 48;
        } else {
            self.level_due = self.level_due.saturating_sub(1);
        }
    }

    /// The usual value: the median of the past without the last steps.
    pub(super) fn level(&self) -> f64 {
        self.level
    }

    /// The mean of the last steps. `None` while there are fewer.
    pub(super) fn mean(&self, steps: usize) -> Option<f64> {
        let from = self.values.len().checked_sub(steps)?;
        Some(self.values.range(from..).map(|value| f64::from(*value)).sum::<f64>() / steps as f64)
    }

    /// The mean of the last steps, to compare it with the same time on other days. `None` if too many steps are missing
    /// among them: then it is the mean of another time.
    pub(super) fn mean_in_time(&self, steps: usize) -> Option<f64> {
        self.mean(steps).filter(|_| self.length(steps) as usize <= steps + steps / MOST_MISSING)
    }

    /// How long the last steps took, in steps: their number, and that of those missing among them.
    pub(super) fn length(&self, steps: usize) -> i64 {
        let from = self.missing.len().saturating_sub(steps);
        let missing = self.missing.iter().skip(from + 1).map(|missing| i64::from(*missing));
        steps as i64 + missing.sum::<i64>()
    }

    /// The median of the last steps.
    pub(super) fn median(&self, steps: usize) -> f64 {
        median(self.values.range(self.values.len().saturating_sub(steps)..))
    }

    /// How much less the last steps vary than usual: 1 if they don't, 2 if it is a factor of 2.7, and so on. `None` if
    /// the series usually rests.
    pub(super) fn calm(&self, steps: usize) -> Option<f64> {
        if self.rests {
            return None;
        }
        let from = self.values.len().checked_sub(steps)?;
        let floor = MIN_SPREAD * self.usual_spread;
        let now = self.spread(from..self.values.len()) + floor;
        (now > 0.0).then(|| ((self.usual_spread + floor) / now).ln().max(0.0) + 1.0)
    }

    /// The mean change from step to step.
    fn spread(&self, range: Range<usize>) -> f64 {
        let count = range.len().max(2) - 1;
        self.changes(range).sum::<f64>() / count as f64
    }

    fn changes(&self, range: Range<usize>) -> impl Iterator<Item = f64> {
        let before = self.values.range(range.clone());
        before.zip(self.values.range(range).skip(1)).map(|(a, b)| f64::from((b - a).abs()))
    }

    pub(super) fn bytes(&self) -> usize {
        self.values.capacity() * size_of::<f32>() + self.missing.capacity()
    }
}

fn median<'a>(values: impl ExactSizeIterator<Item = &'a f32>) -> f64 {
    let mut buffer = [0.0f32; LEVEL];
    let count = values.len().min(LEVEL);
    if count == 0 {
        return 0.0;
    }
    buffer.iter_mut().zip(values).for_each(|(place, value)| *place = *value);
    f64::from(*buffer[..count].select_nth_unstable_by(count / 2, f32::total_cmp).1)
}
