//! What `analyze` found, as JSON and as text.

use super::{Row, noise::Noise};
use crate::{Kind, median::median};
use jiff::Timestamp;
use jiff::fmt::temporal::DateTimePrinter;
use serde::{Serialize, Serializer};
use std::fmt::{self, Display, Formatter};

/// The score from which on a row begins an anomaly.
pub(super) const MIN_SCORE: f64 = 0.5;

/// Anomalies with less time between them are one.
const MERGE_MS: i64 = 3 * 3_600_000;

/// The detector gathers rows that come more often into steps of this length.
const STEP_MS: i64 = 300_000;
/// A spike lasts as long as its rows reach this share of its height.
const PART: f64 = 0.3;
/// The median of so many rows tells what a sudden change began from.
const BEFORE: usize = 20;

/// A time in ms since 1970. It is written in the form of RFC 3339, in UTC with milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Time(pub i64);

impl Time {
    /// `2023-05-01 10:00`.
    pub(super) fn minute(self) -> String {
        self.to_string().replace('T', " ").chars().take(16).collect()
    }
}

impl Display for Time {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        const PRINTER: DateTimePrinter = DateTimePrinter::new().precision(Some(3));
        let time = Timestamp::from_millisecond(self.0).map_err(|_| fmt::Error)?;
        f.write_str(&PRINTER.timestamp_to_string(&time))
    }
}

impl Serialize for Time {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// One row of the table.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Point {
    pub at: Time,
    /// `None` if the cell was empty.
    pub value: Option<f64>,
    pub score: f64,
    /// The place in the report's `series`, if the table has several.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub series: Option<u32>,
}

/// One of several series in a table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Series {
    pub name: String,
    pub counter: bool,
}

/// A time during which the series was unusual.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Anomaly {
    /// The name of the series, if the table has several.
    pub series: Option<String>,
    pub from: Time,
    pub to: Time,
    /// The highest score.
    pub score: f64,
    pub kind: Kind,
    /// The value with the highest score, and what was expected instead.
    pub value: f64,
    pub expected: f64,
    /// The anomaly in words.
    pub summary: String,
}

/// All that `analyze` says about a table.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Report {
    /// The column that was analysed, if the table names its columns or has several with numbers.
    pub column: Option<String>,
    /// Other columns with numbers.
    pub others: Vec<String>,
    /// Which reading was taken where the table has several, and how to choose another. Also what couldn't be judged.
    pub notes: Vec<String>,
    /// Empty if the table is one series.
    pub series: Vec<Series>,
    /// Whether the values of a series only grow, except for restarts at zero. Then the growth per second was judged:
    /// `value` and `expected` of the anomalies have this unit.
    pub counter: bool,
    /// Every row in its order.
    pub points: Vec<Point>,
    pub anomalies: Vec<Anomaly>,
    /// How many values each series has that is long enough to judge.
    #[serde(skip)]
    pub(super) judged: Vec<usize>,
}

impl Report {
    pub(super) fn new(scored: &[Row], counter: bool) -> Report {
        let mut report = Report { counter, ..Report::default() };
        for &(at_ms, value, score) in scored {
            let at = Time(at_ms);
            report.points.push(Point { at, value, score: score.score, series: None });
            if let (Some(kind), Some(value), Some(expected)) = (score.kind, score.value, score.expected) {
                let summary = String::new();
                // What lasts began with the first of the compared values.
                let is_mean = matches!(kind, Kind::LevelShift | Kind::ChangedRhythm);
                let from = score.after_ms.filter(|_| is_mean).map_or(at, |after_ms| Time(after_ms + 1));
                report.add(Anomaly {
                    series: None,
                    from,
                    to: at,
                    score: score.score,
                    kind,
                    value,
                    expected,
                    summary,
                });
            }
        }
        if !report.anomalies.is_empty() {
            let noise = Noise::of(scored);
            report.anomalies.retain(|anomaly| !noise.explains(anomaly));
        }
        for anomaly in &mut report.anomalies {
            match anomaly.kind {
                Kind::Spike | Kind::Drop => anomaly.fit(&report.points),
                Kind::LevelShift => anomaly.fit_level(&report.points),
                Kind::ChangedRhythm | Kind::FlatLine => {}
            }
            let first = report.points.partition_point(|point| point.at < anomaly.from);
            anomaly.from = report.points.get(first).map_or(anomaly.from, |point| point.at);
            anomaly.summary = summary(anomaly, if counter { "/s" } else { "" });
        }
        report
    }

    /// Adds an unusual row to the anomaly that lasts, or begins a new one.
    fn add(&mut self, new: Anomaly) {
        let is_near = |last: &&mut Anomaly| new.from.0.saturating_sub(last.to.0) <= MERGE_MS;
        match self.anomalies.last_mut().filter(is_near) {
            Some(last) if new.score > last.score => *last = Anomaly { from: last.from, ..new },
            Some(last) => last.to = last.to.max(new.to),
            None if new.score >= MIN_SCORE => self.anomalies.push(new),
            None => {}
        }
    }
}

impl Anomaly {
    /// Takes the beginning, the end and the extreme value from the rows: the detector sees means of several.
    fn fit(&mut self, points: &[Point]) {
        let begin = Time(self.from.0.saturating_sub(STEP_MS));
        let from = points.partition_point(|point| point.at < begin);
        let to = points.partition_point(|point| point.at <= self.to);
        let distance = |point: &Point| {
            let above = point.value.map_or(0.0, |value| value - self.expected);
            if self.kind == Kind::Spike { above } else { -above }
        };
        let rows = points.get(from..to).unwrap_or_default();
        let Some(peak) = rows.iter().max_by(|a, b| distance(a).total_cmp(&distance(b))) else { return };
        let Some(value) = peak.value.filter(|_| distance(peak) > 0.0) else { return };
        let is_part = |point: &&Point| distance(point) >= PART * distance(peak);
        let (first, last) = (rows.iter().find(is_part), rows.iter().rfind(is_part));
        // What is nearest on any other day says little if the series also grows. What was there before is clear.
        let before = first.map_or(from, |first| points.partition_point(|point| point.at < first.at));
        let before = &points[before.saturating_sub(BEFORE)..before];
        let mut before: Vec<f64> = before.iter().filter_map(|point| point.value).collect();
        let level = median(&mut before);
        if before.len() >= BEFORE / 2 && (value > level) == (self.kind == Kind::Spike) {
            self.expected = level;
        }
        let (from, to) = (first.map_or(self.from, |row| row.at), last.map_or(self.to, |row| row.at));
        (self.value, self.from, self.to) = (value, from, to);
    }

    /// Takes the beginning of another level from the rows, and their mean from then on: the detector compares the mean
    /// of some time, in which the old level may still have a part.
    fn fit_level(&mut self, points: &[Point]) {
        let from = points.partition_point(|point| point.at < self.from);
        let to = points.partition_point(|point| point.at <= self.to);
        let half = (self.value - self.expected) / 2.0;
        let (mut sum, mut count, mut excess) = (0.0, 0.0, 0.0);
        let mut most = 0.0;
        for point in points.get(from..to).unwrap_or_default().iter().rev() {
            let Some(value) = point.value else { continue };
            (sum, count) = (sum + value, count + 1.0);
            // Rows of the new level add to the excess, those of the old one take from it.
            excess += (value - self.expected - half) * half.signum();
            if excess > most {
                (most, self.from, self.value) = (excess, point.at, sum / count);
            }
        }
    }
}

fn summary(anomaly: &Anomaly, unit: &str) -> String {
    let (value, expected) = (Short(anomaly.value), Short(anomaly.expected));
    let what = match anomaly.kind {
        Kind::Spike => "rose suddenly",
        Kind::Drop => "fell suddenly",
        Kind::LevelShift => "moved to another level",
        Kind::ChangedRhythm => "unlike the same time on other days",
        Kind::FlatLine => return format!("stopped varying, at {value}{unit}"),
    };
    format!("{what}: {value}{unit} instead of {expected}{unit}")
}

/// In whole minutes. Empty for a single row.
fn duration(ms: i64) -> String {
    if ms < 60_000 { String::new() } else { cluster_core::time::span(ms.unsigned_abs() / 60_000 * 60_000) }
}

/// A number with three or four digits.
struct Short(f64);

impl Display for Short {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let size = self.0.abs();
        if size != 0.0 && !(1e-3..1e9).contains(&size) {
            return write!(f, "{:.2e}", self.0);
        }
        let places = match size {
            1000.0.. => 0,
            1.0.. => 3 - size.log10() as usize,
            // Three digits after the zeros.
            _ => 3 + (-size.max(1e-3).log10()) as usize,
        };
        let text = format!("{:.*}", places, self.0);
        f.write_str(if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.') } else { &text })
    }
}

impl Display for Report {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if let (Some(column), false) = (&self.column, self.others.is_empty()) {
            let others: Vec<String> = self.others.iter().map(|name| format!("{name:?}")).collect();
            writeln!(f, "Column {column:?}. --column takes another one: {}.", others.join(", "))?;
        }
        for note in &self.notes {
            writeln!(f, "{note}")?;
        }
        if self.anomalies.is_empty() {
            // The notes say why nothing was judged.
            if self.judged.is_empty() {
                return Ok(());
            }
            let series = if self.series.is_empty() {
                String::new()
            } else {
                format!(" of {} series", self.judged.len())
            };
            return writeln!(f, "No anomalies in {} values{series}.", self.judged.iter().sum::<usize>());
        }
        if self.series.iter().any(|series| series.counter != self.counter) {
            writeln!(f, "Some series are counters, so their growth is judged.")?;
        } else if self.counter {
            writeln!(f, "The values are a counter, so their growth is judged.")?;
        }
        writeln!(f, "{:<16}  {:<11}  SCORE  ANOMALY", "FROM (UTC)", "LASTS")?;
        for anomaly in &self.anomalies {
            let from = anomaly.from.minute();
            let series = anomaly.series.as_ref().map(|name| format!("{name:?} ")).unwrap_or_default();
            let duration = duration(anomaly.to.0 - anomaly.from.0);
            writeln!(f, "{from}  {duration:<11}  {:>5.2}  {series}{}", anomaly.score, anomaly.summary)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::Short;

    #[test]
    fn numbers_are_short_but_differ() {
        let numbers = [0.0, 0.00123, 0.0278, 0.134, 1.0, 2.3444, 59.07, 110.12, 300_375.2, 2.5e9];
        let texts = numbers.map(|number| Short(number).to_string());
        assert_eq!(
            texts,
            ["0", "0.00123", "0.0278", "0.134", "1", "2.344", "59.07", "110.1", "300375", "2.50e9"]
        );
    }
}
