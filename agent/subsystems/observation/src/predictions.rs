//! Keeps the past of the metrics that rules predict.
//!
//! The past isn't stored: after a restart of the agent a prediction is missing until it is long enough again.

use cluster_core::{alerting::measured::Wanted, metrics::Metric, time::WallTime};
use holdfast_anomalies::predict;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Values that are kept for each metric, at most.
const VALUES_MAX: usize = 1_440;
/// The least time between two of them.
const EVERY_MS: u64 = 5_000;

#[derive(Debug, Default)]
pub struct Predictions(BTreeMap<Metric, Past>);

#[derive(Debug, Default)]
struct Past {
    /// Values older than this say little about what is predicted.
    covers_ms: u64,
    values: VecDeque<(i64, f64)>,
}

impl Past {
    fn add(&mut self, at: i64, value: f64) {
        let every = i64::try_from(EVERY_MS.max(self.covers_ms / VALUES_MAX as u64)).unwrap_or(i64::MAX);
        if self.values.back().is_some_and(|(last, _)| at.saturating_sub(*last) < every) {
            return;
        }
        self.values.push_back((at, value));
        let oldest = at.saturating_sub_unsigned(self.covers_ms);
        while self.values.len() > VALUES_MAX || self.values.front().is_some_and(|(first, _)| *first < oldest)
        {
            self.values.pop_front();
        }
    }
}

impl Predictions {
    /// Keeps the values of the metrics that are predicted, and forgets the others.
    pub fn keep(
        &mut self,
        at: WallTime,
        values: &BTreeMap<Metric, (String, f64)>,
        wanted: &BTreeSet<Wanted>,
    ) {
        let mut covers: BTreeMap<Metric, u64> = BTreeMap::new();
        for wanted in wanted {
            if let Wanted::Predicted(metric, ahead_ms) = wanted {
                let most = covers.entry(*metric).or_default();
                *most = (*most).max(*ahead_ms);
            }
        }
        self.0.retain(|metric, _| covers.contains_key(metric));
        let at = i64::try_from(at.0).unwrap_or(i64::MAX);
        for (metric, covers_ms) in covers {
            let past = self.0.entry(metric).or_default();
            past.covers_ms = covers_ms;
            if let Some((_, value)) = values.get(&metric) {
                past.add(at, *value);
            }
        }
    }

    pub fn predict(&self, metric: Metric, ahead_ms: u64) -> Option<f64> {
        let past = self.0.get(&metric)?;
        let samples: Vec<(i64, f64)> = past.values.iter().copied().collect();
        predict(&samples, i64::try_from(ahead_ms).ok()?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_that_fills_is_predicted_once_its_past_is_long_enough() {
        let wanted = BTreeSet::from([Wanted::Predicted(Metric::Disk, 3_600_000)]);
        let mut predictions = Predictions::default();
        let mut at_minute = |minute: u64| {
            for second in (minute * 60..minute * 60 + 60).step_by(5) {
                let value = 50.0 + second as f64 / 600.0;
                let values = BTreeMap::from([(Metric::Disk, (String::new(), value))]);
                predictions.keep(WallTime(1_000_000 + second * 1_000), &values, &wanted);
            }
            predictions.predict(Metric::Disk, 3_600_000)
        };
        assert_eq!(at_minute(0), None);
        let after = (1..40).map(&mut at_minute).last().flatten().expect("40 minutes are enough for an hour");
        assert!((after - 60.0).abs() < 0.5, "{after}");
        predictions.keep(WallTime(0), &BTreeMap::new(), &BTreeSet::new());
        assert!(predictions.0.is_empty(), "no rule needs it any more");
    }
}
