//! How rare a deviation is, judged by the largest ones of the past.

/// How many of the largest deviations are kept.
const PEAKS: usize = 8;
/// Deviations within so many steps of the largest one belong to its event, and don't count.
const EVENT_STEPS: u32 = 6;
/// For so many steps a peak counts, and at most for twice as many: 8 weeks of 5 minutes. So a disaster doesn't hide new
/// faults forever.
const MEMORY_STEPS: u32 = 16_128;
/// More steps don't make the same deviation rarer: 2 weeks of 5 minutes. Otherwise every old series would report each
/// deviation that is a little larger than the last ones.
const ENOUGH_STEPS: u32 = 4_032;
/// What the tail is assumed to be before there are peaks to learn it from, and how many peaks that is worth.
const PRIOR_TAIL: f64 = 0.3;
const PRIOR_PEAKS: f64 = 7.0;
/// How much rarer the first deviation of all is than the usual ones would be.
const FIRST: f64 = 0.5;
/// With fewer peaks, nothing is rare.
const MIN_PEAKS: usize = 3;

/// The largest deviations of a series. Sizes beyond them are judged by a power law, whose exponent follows from the
/// peaks themselves (the estimator of Hill).
#[derive(Clone, Debug)]
pub(super) struct Rarity {
    peaks: Peaks,
    /// Those of the last `MEMORY_STEPS` at most. They replace `peaks` when they are complete.
    next: Peaks,
}

/// The largest deviation of each event, the largest event first.
#[derive(Clone, Debug, Default)]
struct Peaks {
    sizes: [f32; PEAKS],
    at: [u32; PEAKS],
    count: usize,
    /// How many steps were seen.
    steps: u32,
}

impl Rarity {
    pub(super) fn new() -> Rarity {
        Rarity { peaks: Peaks::default(), next: Peaks::default() }
    }

    /// The deviation that a series exceeds only now and then.
    pub(super) fn usual(&self) -> Option<f64> {
        let sizes = self.peaks.sizes();
        sizes.last().filter(|_| sizes.len() >= MIN_PEAKS).map(|size| f64::from(*size))
    }

    /// How rare a deviation of this size is: 3 means one in 1,000 steps. 0 if it is usual.
    pub(super) fn rate(&self, size: f64) -> f64 {
        let Some(usual) = self.usual().filter(|usual| size > *usual) else { return 0.0 };
        let count = self.peaks.count as f64;
        let known = (f64::from(self.peaks.steps.min(ENOUGH_STEPS)) / count).log10();
        if usual <= 0.0 {
            // A series that never deviated has no scale: the size says nothing. Its peaks aren't events either.
            return f64::from(self.peaks.steps.min(ENOUGH_STEPS)).log10() + FIRST;
        }
        let excess: f64 = self.peaks.sizes().iter().map(|size| (f64::from(*size) / usual).ln()).sum();
        let tail = (excess + PRIOR_PEAKS * PRIOR_TAIL) / (count + PRIOR_PEAKS);
        (known + (size / usual).log10() / tail).max(0.0)
    }

    /// Adds a deviation to the past.
    pub(super) fn learn(&mut self, size: f64) {
        self.peaks.learn(size as f32);
        self.next.learn(size as f32);
        if self.next.steps == MEMORY_STEPS {
            self.peaks = std::mem::take(&mut self.next);
        }
    }
}

impl Peaks {
    fn sizes(&self) -> &[f32] {
        &self.sizes[..self.count]
    }

    fn learn(&mut self, size: f32) {
        self.steps += 1;
        let same_event = self.at[..self.count].iter().position(|at| at + EVENT_STEPS >= self.steps);
        // The place that the new peak takes: that of its event, a free one, or that of the smallest peak.
        let old = match same_event {
            Some(old) => old,
            None if self.count < PEAKS => {
                self.count += 1;
                self.sizes[self.count - 1] = -1.0;
                self.count - 1
            }
            None => PEAKS - 1,
        };
        if size <= self.sizes[old] {
            return;
        }
        let new = self.sizes[..old].partition_point(|other| *other >= size);
        self.sizes[new..=old].rotate_right(1);
        self.at[new..=old].rotate_right(1);
        (self.sizes[new], self.at[new]) = (size, self.steps);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Deviations up to 1, with a larger one every 100 steps.
    fn learnt(steps: u32, peak: f64) -> Rarity {
        let mut rarity = Rarity::new();
        for step in 0..steps {
            rarity.learn(if step % 100 == 99 { peak } else { f64::from(step * 7 % 10) / 10.0 });
        }
        rarity
    }

    #[test]
    fn larger_deviations_are_rarer() {
        let rarity = learnt(4000, 2.0);
        assert_eq!(rarity.usual(), Some(2.0));
        assert_eq!(rarity.rate(2.0), 0.0);
        let rates: Vec<f64> = [2.1, 3.0, 10.0, 100.0].map(|size| rarity.rate(size)).into();
        assert!(rates.is_sorted() && rates[0] > 2.5 && rates[3] > 10.0, "{rates:?}");
    }

    #[test]
    fn an_event_is_one_peak() {
        let mut rarity = learnt(4000, 2.0);
        for size in [5.0, 6.0, 7.0, 6.0, 5.0] {
            rarity.learn(size);
        }
        assert_eq!(rarity.peaks.sizes(), [7.0, 2.0, 2.0, 2.0, 2.0, 2.0, 2.0, 2.0]);
    }

    #[test]
    fn old_peaks_are_forgotten() {
        let mut rarity = learnt(4000, 50.0);
        (0..2 * MEMORY_STEPS).for_each(|step| rarity.learn(f64::from(step % 10)));
        assert_eq!(rarity.usual(), Some(9.0));
    }

    #[test]
    fn the_first_deviation_of_all_is_rare_whatever_its_size() {
        let mut rarity = Rarity::new();
        (0..4000).for_each(|_| rarity.learn(0.0));
        assert_eq!(rarity.rate(1e-9), rarity.rate(1e9));
        assert!((3.5..4.5).contains(&rarity.rate(1.0)));
    }
}
