//! Finds outliers and a change of level in the time that the detector only learns. They are judged by all values of it.

use super::{Row, level::Change};
use crate::{Kind, Score, median::median};

/// Values so many times as far from the median as the usual ones are outliers.
const FAR: f64 = 12.0;
/// What more rows than this share do is usual.
const MOST: f64 = 0.05;
/// Outliers in more groups than this are usual in a series that otherwise rests.
const GROUPS: usize = 2;
/// A series with fewer values isn't judged.
pub(super) const VALUES: usize = 30;
/// The rarity of what is just far enough: worth a look.
const RARITY: f64 = 3.0;

/// Adds the outliers, and the change of level if there is one. Returns how many rows the detector only learnt.
pub(super) fn judge(rows: &mut [Row]) -> usize {
    let learnt = rows.iter().position(|(_, _, score)| score.expected.is_some()).unwrap_or(rows.len());
    let mut values: Vec<f64> = rows[..learnt].iter().filter_map(|(_, value, _)| *value).collect();
    if values.len() < VALUES {
        return learnt;
    }
    let change = Change::find(rows, learnt, FAR);
    let middle = median(&mut values);
    let expected = |place: usize| change.as_ref().map_or(middle, |change| change.level(place));
    let rows = &mut rows[..learnt];
    let distances = rows.iter().enumerate().map(|(place, row)| Some((row.1? - expected(place)).abs()));
    let distances: Vec<Option<f64>> = distances.collect();
    let usual = median(&mut distances.iter().flatten().copied().collect::<Vec<f64>>());
    let rarity = |distance: f64| RARITY + (distance / (FAR * usual)).log10().clamp(0.0, RARITY);
    if let Some(change) = &change {
        let mut rarity = rarity((change.to - change.from).abs());
        for row in &mut rows[change.rows.start..change.rows.end.min(learnt)] {
            row.2 = outlier(rarity, Kind::LevelShift, change.to, change.from);
            rarity = 0.0;
        }
    }
    let is_far = |place: usize| distances[place].is_some_and(|distance| distance > FAR * usual);
    // Values that are half as far count as well: otherwise the upper ones of a second usual level would be outliers.
    let far = distances.iter().flatten().filter(|distance| **distance > FAR / 2.0 * usual).count();
    let groups = (1..learnt).filter(|place| !is_far(place - 1) && is_far(*place)).count();
    if far as f64 > MOST * learnt as f64 || usual == 0.0 && groups > GROUPS {
        return learnt;
    }
    for (place, row) in rows.iter_mut().enumerate() {
        if let (true, Some(value), Some(distance)) = (is_far(place), row.1, distances[place]) {
            // Only the first row of an anomaly is news.
            let rarity = if place > 0 && is_far(place - 1) { 0.0 } else { rarity(distance) };
            let kind = if value > expected(place) { Kind::Spike } else { Kind::Drop };
            row.2 = outlier(rarity, kind, value, expected(place));
        }
    }
    learnt
}

fn outlier(rarity: f64, kind: Kind, value: f64, expected: f64) -> Score {
    let (value, expected) = (Some(value), Some(expected));
    Score { score: Score::of_rarity(rarity), kind: Some(kind), value, expected, ..Score::UNKNOWN }
}
