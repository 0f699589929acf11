//! Tells a shift of the mean from what noise does by chance.
//!
//! The detector rates a deviation by the earlier ones. Early in a series it knows only a few long means, and they
//! overlap, so that a tiny drift looks rare.

use super::{Anomaly, Row, report::MIN_SCORE};
use crate::{Kind, median::median};

/// Noise explains a mean that is within so many standard errors of the expected one.
const STANDARD_ERRORS: f64 = 4.0;
/// The median distance between two values of normal noise, in standard deviations.
const MEDIAN_DISTANCE: f64 = 0.954;

/// The noise of one series.
pub(super) struct Noise<'r> {
    rows: &'r [Row],
    /// The standard deviation. It is taken from neighbouring values, so that rhythms and outliers don't add to it.
    deviation: f64,
}

impl<'r> Noise<'r> {
    pub(super) fn of(rows: &'r [Row]) -> Self {
        let values = || rows.iter().filter_map(|(_, value, _)| *value);
        let mut distances: Vec<f64> = values().zip(values().skip(1)).map(|(a, b)| (a - b).abs()).collect();
        Self { rows, deviation: median(&mut distances) / MEDIAN_DISTANCE }
    }

    /// Whether all unusual rows of the anomaly are means that noise explains.
    pub(super) fn explains(&self, anomaly: &Anomaly) -> bool {
        let from = self.rows.partition_point(|row| row.0 < anomaly.from.0);
        let rows = self.rows[from..].iter().take_while(|row| row.0 <= anomaly.to.0);
        is_mean(anomaly.kind)
            && rows
                .filter(|row| row.2.kind.is_some_and(is_mean) || row.2.score >= MIN_SCORE)
                .all(|row| self.explains_row(row))
    }

    fn explains_row(&self, (at_ms, _, score): &Row) -> bool {
        let (Some(value), Some(expected), Some(after_ms)) = (score.value, score.expected, score.after_ms)
        else {
            return false;
        };
        let until = |ms: i64| self.rows.partition_point(|row| row.0 <= ms);
        let count = until(*at_ms).saturating_sub(until(after_ms)).max(1) as f64;
        score.kind.is_some_and(is_mean)
            && (value - expected).abs() * count.sqrt() < STANDARD_ERRORS * self.deviation
    }
}

fn is_mean(kind: Kind) -> bool {
    matches!(kind, Kind::LevelShift | Kind::ChangedRhythm)
}
