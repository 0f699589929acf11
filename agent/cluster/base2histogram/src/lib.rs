//! A small histogram in the place of the crate `base2histogram`, with as much of its interface as openraft names.
//!
//! openraft counts its batches in histograms that Holdfast never reads. The published crate keeps 24 MB of tables for
//! them, resident in every voter (docs/internals/adr/0001-crates.md); this one has none. `[patch.crates-io]` in the workspace puts
//! it there. It can go when upstream builds one table a width, when that is asked for.
//!
//! Not here: slots, charts and everything else that only a reader of the counts would need. With its feature
//! `runtime-stats` openraft would be such a reader, and wouldn't compile.

use std::{fmt, marker::PhantomData};

/// Buckets between a power of two and the next: a percentile is at most a quarter below the value it stands for.
const A_DOUBLING: u64 = 4;
/// The low bits of a value that tell those buckets apart.
const BITS: u32 = A_DOUBLING.ilog2();

/// How often values were recorded, by their size. `T` is what the published crate attaches to its slots; unused here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Histogram<T = ()> {
    /// As many as the largest value so far needs, 252 at most.
    counts: Vec<u64>,
    data: PhantomData<T>,
}

impl<T> Default for Histogram<T> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T> Histogram<T> {
    #[must_use]
    pub fn new() -> Self {
        Self { counts: Vec::new(), data: PhantomData }
    }

    pub fn record(&mut self, value: u64) {
        self.record_n(value, 1);
    }

    pub fn record_n(&mut self, value: u64, count: u64) {
        if count == 0 {
            return;
        }
        let bucket = bucket_of(value);
        if self.counts.len() <= bucket {
            self.counts.resize(bucket + 1, 0);
        }
        self.counts[bucket] = self.counts[bucket].saturating_add(count);
    }

    #[must_use]
    pub fn total(&self) -> u64 {
        self.counts.iter().fold(0, |sum, count| sum.saturating_add(*count))
    }

    /// The least value of the bucket that holds the one which `permille` of a thousand aren't above; 0 if there is none.
    fn permille(&self, permille: u64) -> u64 {
        let rank = (u128::from(self.total()) * u128::from(permille)).div_ceil(1_000).max(1);
        let mut seen = 0;
        let bucket = self.counts.iter().position(|count| {
            seen += u128::from(*count);
            seen >= rank
        });
        bucket.map_or(0, least_of)
    }

    #[must_use]
    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats {
            samples: self.total(),
            p0_1: self.permille(1),
            p1: self.permille(10),
            p5: self.permille(50),
            p10: self.permille(100),
            p50: self.permille(500),
            p90: self.permille(900),
            p99: self.permille(990),
            p99_9: self.permille(999),
        }
    }
}

/// Small values have a bucket each; of larger ones the highest bits say which.
fn bucket_of(value: u64) -> usize {
    let dropped = value.checked_ilog2().unwrap_or(0).saturating_sub(BITS);
    // Below 252 for any value.
    (u64::from(dropped) * A_DOUBLING + (value >> dropped)) as usize
}

/// The least value in a bucket.
fn least_of(bucket: usize) -> u64 {
    let bucket = bucket as u64;
    let dropped = (bucket / A_DOUBLING).saturating_sub(1);
    (bucket - dropped * A_DOUBLING) << dropped
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PercentileStats {
    pub samples: u64,
    pub p0_1: u64,
    pub p1: u64,
    pub p5: u64,
    pub p10: u64,
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    pub p99_9: u64,
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// openraft makes one and never draws it.
#[derive(Clone, Debug, Default)]
pub struct AsciiChart;

impl AsciiChart {
    #[must_use]
    pub fn new() -> Self {
        Self
    }

    #[must_use]
    pub fn add(self, _name: &str, _counts: Histogram) -> Self {
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Around every power of two, where a bucket would be missed first.
    fn edges() -> impl Iterator<Item = u64> {
        let around = |power: u32| (1u64 << power).saturating_sub(2)..=(1u64 << power).saturating_add(2);
        (0..64).flat_map(around).chain([u64::MAX - 1, u64::MAX])
    }

    #[test]
    fn a_value_is_at_most_a_quarter_above_its_bucket() {
        for value in edges() {
            let least = least_of(bucket_of(value));
            assert!(least <= value && value - least <= least / 4, "{value} is counted as {least}");
        }
        assert_eq!(bucket_of(u64::MAX), 251);
    }

    #[test]
    fn buckets_follow_each_other_without_a_gap() {
        for bucket in 0..252 {
            assert_eq!(bucket_of(least_of(bucket)), bucket);
            assert_eq!(bucket_of(least_of(bucket).saturating_sub(1)), bucket.saturating_sub(1));
        }
    }

    #[test]
    fn percentiles_are_those_of_what_was_recorded() {
        let mut batches = Histogram::<()>::new();
        assert_eq!(batches.percentile_stats().p99_9, 0);
        batches.record_n(1, 900);
        batches.record_n(6, 99);
        batches.record(1_000);
        let stats = batches.percentile_stats();
        assert_eq!((stats.samples, stats.p0_1, stats.p90, stats.p99, stats.p99_9), (1_000, 1, 1, 6, 6));
        batches.record_n(1_000, 1);
        assert_eq!(batches.percentile_stats().p99_9, 896);
    }

    #[test]
    fn it_is_as_large_as_its_largest_value_needs() {
        let mut batches = Histogram::<()>::new();
        batches.record_n(u64::MAX, 0);
        assert_eq!(batches, Histogram::new());
        batches.record(5);
        assert_eq!(batches.counts.len(), 6);
    }
}
