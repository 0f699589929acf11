//! Finds the hour that local times repeat when summer time ends.

use jiff::{Timestamp, tz::Offset};

const HOUR_MS: i64 = 3_600_000;
/// The months in which summer time ends, north and south of the equator.
const MONTHS: [i8; 4] = [4, 9, 10, 11];

pub(super) struct Unfolded {
    /// The times as if the clock hadn't been set back.
    pub times: Vec<i64>,
    pub first_repeated: i64,
    /// How many rows are in the second of two equal hours.
    pub repeats: usize,
}

/// `None` unless the times, oldest first, lose an hour in a night of those months.
pub(super) fn unfold(times: &[i64]) -> Option<Unfolded> {
    let is_set_back = |row: &usize| {
        let (usual, step) = (times[row - 1] - times[row - 2], times[*row] - times[row - 1]);
        let is_night = |at: Timestamp| {
            let at = Offset::UTC.to_datetime(at);
            MONTHS.contains(&at.month()) && at.hour() <= 3
        };
        (step < 0 || step == 0 && usual == HOUR_MS)
            && usual > 0
            && (step + HOUR_MS - usual).abs() * 2 <= usual
            && Timestamp::from_millisecond(times[*row]).is_ok_and(is_night)
    };
    let first = (2..times.len()).find(is_set_back)?;
    let mut unfolded = Unfolded { times: times[..first].to_vec(), first_repeated: times[first], repeats: 0 };
    let (mut shift, mut latest) = (0, i64::MIN);
    for row in first..times.len() {
        if is_set_back(&row) {
            // Clocks are set back once a year. What happens more often has another cause.
            if shift > 0 && times[row] - latest < 300 * 24 * HOUR_MS {
                return None;
            }
            (shift, latest) = (shift + HOUR_MS, times[row - 1]);
        }
        unfolded.repeats += usize::from(times[row] <= latest);
        unfolded.times.push(times[row] + shift);
    }
    unfolded.times.is_sorted().then_some(unfolded)
}
