//! The result of a measurement.

use cluster_core::metrics::Metric;
use std::sync::Arc;

#[derive(Clone, Debug, PartialEq)]
pub struct Reading {
    pub metric: Metric,
    /// The device, mount point, interface or sensor, if the metric has a value for each.
    pub of: Option<Arc<str>>,
    pub value: f64,
}

/// The values of one measurement. What can't be measured here is missing.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Readings(Vec<Reading>);

impl Readings {
    /// Adds a value. One that isn't known is left out.
    pub fn add(&mut self, metric: Metric, value: impl Into<Option<f64>>) {
        self.push(metric, None, value.into());
    }

    /// Adds the value of one device, mount point, interface or sensor.
    pub fn add_of(&mut self, metric: Metric, of: &Arc<str>, value: impl Into<Option<f64>>) {
        self.push(metric, Some(of), value.into());
    }

    fn push(&mut self, metric: Metric, of: Option<&Arc<str>>, value: Option<f64>) {
        if let Some(value) = value.filter(|value| value.is_finite()) {
            self.0.push(Reading { metric, of: of.cloned(), value });
        }
    }

    pub fn extend(&mut self, others: Self) {
        self.0.extend(others.0);
    }

    pub fn iter(&self) -> impl Iterator<Item = &Reading> {
        self.0.iter()
    }

    /// The worst value of a metric, which stands for all its devices. The first one counts if several are equal.
    #[must_use]
    pub fn worst(&self, metric: Metric) -> Option<&Reading> {
        let values = self.0.iter().filter(|reading| reading.metric == metric);
        values.reduce(|worst, next| if metric.is_worse(next.value, worst.value) { next } else { worst })
    }

    #[must_use]
    pub fn value(&self, metric: Metric) -> Option<f64> {
        self.worst(metric).map(|reading| reading.value)
    }

    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl IntoIterator for Readings {
    type Item = Reading;
    type IntoIter = std::vec::IntoIter<Reading>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_worst_device_stands_for_all() {
        let mut readings = Readings::default();
        for (mount, value) in [("/", 40.0), ("/srv", 90.0), ("/var", 90.0)] {
            readings.add_of(Metric::Disk, &mount.into(), value);
        }
        readings.add(Metric::MemoryAvailable, 7.0);
        readings.add(Metric::MemoryAvailable, 5.0);
        assert_eq!(readings.worst(Metric::Disk).unwrap().of.as_deref(), Some("/srv"));
        assert_eq!(readings.value(Metric::MemoryAvailable), Some(5.0));
        assert_eq!(readings.value(Metric::Load), None);
    }

    #[test]
    fn unknown_values_are_left_out() {
        let mut readings = Readings::default();
        readings.add(Metric::Load, None);
        readings.add(Metric::Load, f64::NAN);
        assert!(readings.is_empty());
    }
}
