//! Puts the samples of histograms together, and estimates quantiles.

use super::{Family, Kind, Sample};
use std::borrow::Cow;

/// What was counted for one set of labels.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Histogram {
    /// Those other than `le`.
    pub labels: Vec<(String, String)>,
    /// Upper bounds in rising order, each with the number of events up to it.
    pub buckets: Vec<(f64, f64)>,
    pub sum: Option<f64>,
}

impl Family<'_> {
    /// The histograms of this family. The samples of each must follow one another, as both formats demand.
    #[must_use]
    pub fn histograms(&self) -> Vec<Histogram> {
        let mut histograms: Vec<Histogram> = Vec::new();
        if !matches!(self.kind, Kind::Histogram | Kind::GaugeHistogram) {
            return histograms;
        }
        for sample in &self.samples {
            let ending = sample.name.strip_prefix(&*self.name).unwrap_or_default();
            if !["_bucket", "_sum", "_gsum"].contains(&ending) {
                continue;
            }
            if !histograms.last().is_some_and(|last| last.is_of(sample)) {
                let labels = others(sample).map(|(name, value)| (name.to_string(), value.to_string()));
                histograms.push(Histogram { labels: labels.collect(), ..Histogram::default() });
            }
            let Some(histogram) = histograms.last_mut() else { continue };
            match sample.label("le").and_then(|bound| bound.parse::<f64>().ok()) {
                Some(bound) if ending == "_bucket" => histogram.buckets.push((bound, sample.value)),
                None if ending != "_bucket" => histogram.sum = Some(sample.value),
                _ => {}
            }
        }
        for histogram in &mut histograms {
            histogram.buckets.sort_by(|(a, _), (b, _)| a.total_cmp(b));
        }
        histograms
    }
}

fn others<'a>(sample: &'a Sample<'_>) -> impl Iterator<Item = &'a (Cow<'a, str>, Cow<'a, str>)> {
    sample.labels.iter().filter(|(name, _)| name != "le")
}

impl Histogram {
    fn is_of(&self, sample: &Sample<'_>) -> bool {
        let own = self.labels.iter().map(|(name, value)| (&**name, &**value));
        own.eq(others(sample).map(|(name, value)| (&**name, &**value)))
    }

    /// The events since an earlier reading. `None` if the program counts anew or with other bounds since then.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> Option<Self> {
        if self.buckets.len() != earlier.buckets.len() {
            return None;
        }
        let mut since = self.clone();
        for ((bound, count), (same, before)) in since.buckets.iter_mut().zip(&earlier.buckets) {
            if bound != same || *count < *before {
                return None;
            }
            *count -= before;
        }
        since.sum = self.sum.zip(earlier.sum).map(|(sum, before)| sum - before);
        Some(since)
    }

    /// How many events there were.
    #[must_use]
    pub fn count(&self) -> f64 {
        self.buckets.last().map_or(0.0, |(_, count)| *count)
    }

    /// An estimate of the value that this share of the events doesn't exceed, such as 0.99. Within a bucket, events are
    /// taken to be spread evenly. Beyond the highest finite bound, that bound is the estimate. `None` without events.
    #[must_use]
    pub fn quantile(&self, share: f64) -> Option<f64> {
        let rank = self.count() * share.clamp(0.0, 1.0);
        if self.count().is_nan() || self.count() <= 0.0 {
            return None;
        }
        // The lowest bucket begins at zero, unless it has negative values.
        let mut low = (self.buckets.first()?.0.min(0.0), 0.0);
        for &(bound, count) in &self.buckets {
            if count >= rank && count > low.1 {
                let within = (rank - low.1) / (count - low.1);
                let start = if low.0.is_finite() { low.0 } else { bound };
                return Some(if bound.is_finite() { start + (bound - start) * within } else { start });
            }
            low = (bound, count);
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Format, parse};
    use super::*;
    use proptest::prelude::*;

    fn histograms(page: &str) -> Vec<Histogram> {
        parse(page.as_bytes(), Format::Prometheus).unwrap()[0].histograms()
    }

    #[test]
    fn each_set_of_labels_has_a_histogram() {
        let page = "# TYPE a histogram\n\
            a_bucket{path=\"/\",le=\"0.1\"} 50\na_bucket{path=\"/\",le=\"+Inf\"} 100\n\
            a_sum{path=\"/\"} 30\na_count{path=\"/\"} 100\n\
            a_bucket{path=\"/b\",le=\"+Inf\"} 0\na_sum{path=\"/b\"} 0\na_count{path=\"/b\"} 0\n";
        let [first, second] = &histograms(page)[..] else { panic!("{:?}", histograms(page)) };
        assert_eq!(first.labels, [("path".to_owned(), "/".to_owned())]);
        assert_eq!(first.buckets, [(0.1, 50.0), (f64::INFINITY, 100.0)]);
        assert_eq!((first.sum, first.count()), (Some(30.0), 100.0));
        assert_eq!((second.count(), second.quantile(0.5)), (0.0, None));
    }

    #[test]
    fn quantiles_are_estimated_within_a_bucket() {
        let buckets = vec![(1.0, 10.0), (2.0, 10.0), (4.0, 90.0), (f64::INFINITY, 100.0)];
        let histogram = Histogram { buckets, ..Histogram::default() };
        assert_eq!(histogram.quantile(0.05), Some(0.5));
        assert_eq!(histogram.quantile(0.5), Some(3.0));
        assert_eq!(histogram.quantile(0.99), Some(4.0), "the highest finite bound");
    }

    #[test]
    fn only_new_events_count_between_two_readings() {
        let histogram = |low, all| Histogram {
            buckets: vec![(1.0, low), (f64::INFINITY, all)],
            sum: Some(all),
            ..Histogram::default()
        };
        assert_eq!(histogram(5.0, 9.0).since(&histogram(2.0, 4.0)), Some(histogram(3.0, 5.0)));
        assert_eq!(histogram(1.0, 2.0).since(&histogram(2.0, 4.0)), None, "the program was restarted");
    }

    proptest! {
        #[test]
        fn a_quantile_lies_between_the_bounds(
            counts in prop::collection::vec(0u32..50, 1..6),
            share in any::<f64>(),
        ) {
            let mut sum = 0.0;
            let buckets: Vec<_> = counts.iter().enumerate().map(|(i, count)| {
                sum += f64::from(*count);
                (i as f64 + 1.0, sum)
            }).collect();
            let histogram = Histogram { buckets, ..Histogram::default() };
            let quantile = histogram.quantile(share);
            prop_assert_eq!(quantile.is_none(), sum == 0.0 || share.is_nan());
            prop_assert!(quantile.is_none_or(|value| (0.0..=counts.len() as f64).contains(&value)));
        }
    }
}
