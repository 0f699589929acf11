//! Time series of a node's recording, and which of them left their normal range around a failure.

use crate::{
    Language,
    chart::{Chart, Point},
    format::{of_milliseconds, size},
};
use cluster_core::{
    metrics::{Metric, Scope, Unit, Worse},
    text::Text,
};
use holdfast_proto::{milliseconds, v1::Sample};
use minijinja::{Value, context};
use std::collections::BTreeMap;

/// What comes this long before a failure or later isn't normal.
const BEFORE_MS: u64 = 60_000;
/// What comes later has another cause.
const AFTER_MS: u64 = 30_000;
/// The least number of normal values that tell the normal range.
const NORMAL_VALUES: usize = 5;
/// How far a value is out of the normal range, in widths of this range, at least.
const LEAVES_BY: f64 = 1.0;

/// By the metric's name and what it is measured of.
type Series<'a> = BTreeMap<(&'a str, &'a str), Vec<Point>>;

/// The series. A value is repeated in each sample until it changes, so that all samples count alike.
fn series(samples: &[Sample]) -> Series<'_> {
    let mut series: Series<'_> = BTreeMap::new();
    for sample in samples {
        let Some(at_ms) = sample.at.as_ref().map(milliseconds) else { continue };
        for reading in &sample.readings {
            let key = (reading.metric.as_str(), reading.of.as_str());
            series.entry(key).or_default().push(Point { at_ms, value: reading.value });
        }
        for points in series.values_mut() {
            let last = *points.last().expect("a series has a point");
            if last.at_ms < at_ms {
                points.push(Point { at_ms, ..last });
            }
        }
    }
    series
}

/// Charts of the series that left their normal range around this time, the most unusual first.
pub fn charts(language: Language, samples: &[Sample], failed_at_ms: u64) -> Vec<Value> {
    let all = series(samples);
    let mut unusual: Vec<_> = all
        .iter()
        .filter_map(|(key, points)| Some((leaves(key.0, points, failed_at_ms)?, *key, points)))
        .collect();
    unusual.sort_by(|((a, _), ..), ((b, _), ..)| b.total_cmp(a));
    let until = samples.last().and_then(|sample| sample.at.as_ref()).map_or(0, milliseconds);
    unusual
        .into_iter()
        .filter_map(|((_, normal), key, points)| {
            chart(language, key, points, until, Some(normal), Some(failed_at_ms))
        })
        .collect()
}

/// Charts of these metrics.
pub fn overview(language: Language, samples: &[Sample], metrics: &[&str]) -> Vec<Value> {
    let series = series(samples);
    let until = samples.last().and_then(|sample| sample.at.as_ref()).map_or(0, milliseconds);
    let found = metrics.iter().flat_map(|metric| series.iter().filter(move |((name, _), _)| name == metric));
    found.filter_map(|(key, points)| chart(language, *key, points, until, None, None)).collect()
}

/// How far the series left its normal range, and this range. `None` if it didn't.
fn leaves(name: &str, points: &[Point], failed_at: u64) -> Option<(f64, (f64, f64))> {
    let metric = Metric::find(Scope::Host, name)?;
    let begins = failed_at.saturating_sub(BEFORE_MS);
    let mut normal: Vec<f64> = points.iter().filter(|p| p.at_ms < begins).map(|p| p.value).collect();
    if normal.len() < NORMAL_VALUES {
        return None;
    }
    normal.sort_by(f64::total_cmp);
    let at = |share: usize| normal[(normal.len() - 1) * share / 100];
    let (low, high) = (at(5), at(95));
    // A series that hardly moves leaves its range only with a step that people would see.
    let least = match metric.unit() {
        Unit::Percent => 15.0,
        Unit::Milliseconds => 50.0,
        Unit::Flag | Unit::Recent | Unit::Count => 1.0,
        Unit::Bytes | Unit::BytesPerSecond => (at(50) * 0.25).max(1_048_576.0),
        Unit::PerSecond | Unit::Seconds => (at(50) * 0.5).max(5.0),
    };
    let width = (high - low).max(least);
    let during = points.iter().filter(|p| p.at_ms >= begins && p.at_ms <= failed_at + AFTER_MS);
    let distance = during.map(|point| match metric.worse() {
        Worse::Higher => point.value - high,
        Worse::Lower => low - point.value,
    });
    let score = distance.fold(f64::MIN, f64::max) / width;
    (score >= LEAVES_BY).then_some((score, (low, high)))
}

fn chart(
    language: Language,
    key: (&str, &str),
    points: &[Point],
    until_ms: u64,
    normal: Option<(f64, f64)>,
    mark_ms: Option<u64>,
) -> Option<Value> {
    let (name, of) = key;
    let metric = Metric::find(Scope::Host, name)?;
    let values = points.iter().map(|point| point.value);
    let (least, most) = (values.clone().fold(f64::MAX, f64::min), values.fold(f64::MIN, f64::max));
    let last = points.last()?.value;
    let [least, most, last] = [least, most, last].map(|value| shown(value, metric.unit()));
    let name = language.text(&Text::word(name));
    let label = format!("{name} {of}: {least} – {most}");
    let svg = Chart {
        label: &label,
        points,
        until_ms,
        normal,
        is_percent: metric.unit() == Unit::Percent,
        mark_ms,
    }
    .svg()?;
    let (from, until) = (of_milliseconds(points.first()?.at_ms), of_milliseconds(until_ms));
    let meaning = language.choose(metric.meaning(), metric.meaning_in_chinese());
    Some(context! { name, of, meaning, least, most, last, svg, from, until })
}

fn shown(value: f64, unit: Unit) -> String {
    match unit {
        Unit::Percent => format!("{value:.0} %"),
        Unit::Bytes => size(value),
        Unit::BytesPerSecond => format!("{}/s", size(value)),
        Unit::PerSecond => format!("{value:.1}/s"),
        Unit::Milliseconds if value < 10.0 => format!("{value:.1} ms"),
        Unit::Milliseconds => format!("{value:.0} ms"),
        Unit::Seconds => cluster_core::time::span((value * 1_000.0) as u64),
        Unit::Count | Unit::Recent | Unit::Flag => format!("{value:.0}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_proto::{timestamp, v1::Reading};

    fn sample(second: u64, readings: &[(&str, &str, f64)]) -> Sample {
        let reading = |(metric, of, value): &(&str, &str, f64)| Reading {
            metric: (*metric).to_owned(),
            of: (*of).to_owned(),
            value: *value,
        };
        Sample { at: Some(timestamp(second * 1_000)), readings: readings.iter().map(reading).collect() }
    }

    #[test]
    fn only_series_that_leave_their_range_are_shown() {
        // The memory fills before the failure at 200 s. The processor's load varies as always.
        let samples: Vec<Sample> = (0..200)
            .map(|second| {
                let memory = if second > 180 { 97.0 } else { 40.0 };
                sample(
                    second,
                    &[("memory_percent", "", memory), ("cpu_percent", "", (second % 7) as f64 * 10.0)],
                )
            })
            .collect();
        let found = charts(Language::English, &samples, 200_000);
        assert_eq!(found.len(), 1, "{found:?}");
        assert_eq!(found[0].get_attr("name").unwrap().as_str(), Some("memory_percent"));
        assert!(charts(Language::English, &samples, 100_000).is_empty(), "long before it filled");
    }

    #[test]
    fn values_that_are_left_out_go_on() {
        let samples =
            [sample(1, &[("cpu_percent", "", 5.0)]), sample(2, &[]), sample(3, &[("cpu_percent", "", 9.0)])];
        let series = series(&samples);
        let values: Vec<f64> = series[&("cpu_percent", "")].iter().map(|point| point.value).collect();
        assert_eq!(values, [5.0, 5.0, 9.0]);
    }
}
