//! Finds the one clear change of level in a time without a past to compare it with.

use super::Row;
use crate::median::median;
use std::ops::Range;

/// Each of the two levels has at least this share of the rows. What is shorter is an outlier.
const LEAST: f64 = 0.05;
/// Values that are at least this share of the way from both levels are between them. A day that begins slowly has more
/// than a few.
const BETWEEN: f64 = 1.0 / 3.0;
/// A level is left when so many rows in a row are on the other one.
const ROWS: usize = 5;

/// Two levels, and the rows that are on the second one.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Change {
    pub(super) from: f64,
    pub(super) to: f64,
    pub(super) rows: Range<usize>,
}

impl Change {
    /// The change in the first `learnt` rows, if there is one. The levels are at least `far` times as far apart as their
    /// values usually are from them. If any of the later rows repeat the change, it is usual.
    pub(super) fn find(rows: &[Row], learnt: usize, far: f64) -> Option<Change> {
        let mut values: Vec<f64> = rows[..learnt].iter().filter_map(|(_, value, _)| *value).collect();
        values.sort_by(f64::total_cmp);
        let least = ((values.len() as f64 * LEAST).ceil() as usize).max(ROWS);
        // The widest gap between the values separates the levels.
        let gap = |place: &usize| values[*place] - values[*place - 1];
        let places = least..(values.len() + 1).saturating_sub(least);
        let place = places.max_by(|a, b| gap(a).total_cmp(&gap(b)))?;
        let (low, high) = values.split_at_mut(place);
        let (low, low_spread) = level(low);
        let (high, high_spread) = level(high);
        let border = f64::midpoint(low, high);
        let above = values.iter().filter(|value| **value >= border).count();
        let is_clear = high - low > far * low_spread.max(high_spread);
        if !is_clear || above < least || values.len() - above < least {
            return None;
        }
        let changes = changes(rows, border);
        let (&first, &last) = (changes.first()?, changes.get(1).unwrap_or(&rows.len()));
        if changes.len() > 2 || first >= learnt {
            return None;
        }
        let rises = rows[first].1.is_some_and(|value| value >= border);
        let (from, to) = if rises { (low, high) } else { (high, low) };
        let change = Change { from, to, rows: first..last };
        // How far each value is on the way from the other level to its own.
        let way = |(place, row): (usize, &Row)| {
            let own = change.level(place);
            row.1.map(|value| 1.0 - (value - own) / (from + to - 2.0 * own))
        };
        let ways = || rows[..learnt].iter().enumerate().filter_map(way);
        let wrong = ways().filter(|way| *way < 0.5).count();
        let between = ways().filter(|way| (BETWEEN..1.0 - BETWEEN).contains(way)).count();
        (wrong < least && between <= ROWS * changes.len()).then_some(change)
    }

    pub(super) fn level(&self, place: usize) -> f64 {
        if self.rows.contains(&place) { self.to } else { self.from }
    }
}

/// The median, and how far the values usually are from it.
fn level(values: &mut [f64]) -> (f64, f64) {
    let level = median(values);
    let mut distances: Vec<f64> = values.iter().map(|value| (value - level).abs()).collect();
    (level, median(&mut distances))
}

/// The rows with which the values move to the other side of the border and stay there.
fn changes(rows: &[Row], border: f64) -> Vec<usize> {
    let (mut changes, mut is_high, mut others) = (Vec::new(), None, 0);
    let mut begin = 0;
    for (place, (_, value, _)) in rows.iter().enumerate() {
        let Some(value) = value else { continue };
        if *is_high.get_or_insert(*value >= border) == (*value >= border) {
            others = 0;
            continue;
        }
        if others == 0 {
            begin = place;
        }
        others += 1;
        if others == ROWS {
            changes.push(begin);
            (is_high, others) = (Some(*value >= border), 0);
        }
    }
    changes
}
