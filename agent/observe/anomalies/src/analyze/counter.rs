//! Counters, such as the number of requests since a program started: they only grow, and begin again at zero when the
//! program restarts. What counts is their growth.

/// With fewer rises, a column isn't a counter.
const MIN_RISES: usize = 30;
/// A counter rises in at least this share of its rows.
const GROWS: f64 = 0.5;
/// For each restart, there are at least so many rises.
const RISES_A_RESTART: usize = 20;
/// What a counter has right after a restart is the growth since the row before. It isn't more than so many times the
/// largest growth between others.
const MOST_AFTER_RESTART: f64 = 2.0;

/// A time in ms, and the value if there is one.
type Row = (i64, Option<f64>);

/// The growth per second since the value before, if the column is a counter. The rows are in the order of their times.
///
/// The first value has none, and neither has one after a restart: what was counted until then isn't known.
pub(super) fn growth(rows: &[Row]) -> Option<Vec<Row>> {
    let mut growth = Vec::with_capacity(rows.len());
    let (mut rises, mut falls, mut most) = (0, 0, 0.0f64);
    let mut most_after_restart = 0.0f64;
    let mut last: Option<(i64, f64)> = None;
    for (at_ms, value) in rows {
        let mut per_second = None;
        if let Some(value) = value {
            let (since_ms, before) = last.unwrap_or((*at_ms, *value));
            let seconds = at_ms.saturating_sub(since_ms) as f64 / 1000.0;
            if *value < 0.0 || (seconds == 0.0 && *value < before) {
                return None;
            }
            if *value < before {
                falls += 1;
                most_after_restart = most_after_restart.max(value / seconds);
            } else if seconds > 0.0 {
                let rate = (value - before) / seconds;
                rises += usize::from(rate > 0.0);
                most = most.max(rate);
                per_second = Some(rate);
            }
            if seconds > 0.0 || last.is_none() {
                last = Some((*at_ms, *value));
            }
        }
        growth.push((*at_ms, per_second));
    }
    let values = growth.iter().filter(|(_, growth)| growth.is_some()).count();
    let is_counter = rises >= MIN_RISES.max(falls * RISES_A_RESTART)
        && rises as f64 >= GROWS * values as f64
        && most_after_restart <= MOST_AFTER_RESTART * most;
    is_counter.then_some(growth)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(values: impl IntoIterator<Item = f64>) -> Option<Vec<Option<f64>>> {
        let rows = values.into_iter().zip(0..).map(|(value, place)| (place * 10_000, Some(value)));
        growth(&rows.collect::<Vec<_>>()).map(|rows| rows.into_iter().map(|row| row.1).collect())
    }

    #[test]
    fn a_restart_has_no_growth() {
        let found = of((0..200).map(|place| f64::from(place % 100) * 20.0 + 7.0)).expect("it is a counter");
        for (place, growth) in found.into_iter().enumerate() {
            assert_eq!(growth, (place % 100 != 0).then_some(2.0), "at {place}");
        }
    }

    #[test]
    fn what_falls_elsewhere_or_often_is_no_counter() {
        let memory = (0..200).map(|place| f64::from(place % 100) * 20.0 + 5000.0);
        assert_eq!(of(memory), None);
        assert_eq!(of((0..200).map(|place| f64::from(place % 10))), None);
        assert_eq!(of((0..200).map(|place| f64::from(place / 20))), None);
        assert_eq!(of((0..200).map(|place| f64::from(place - 100))), None);
    }
}
