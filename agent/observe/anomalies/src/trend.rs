//! Continues the recent trend of a series.

use crate::median::median;

/// The past has to be at least this share of the horizon.
pub const MIN_COVERAGE: f64 = 0.25;
/// With fewer values, there is no trend.
const MIN_VALUES: usize = 8;
/// Values are gathered into so many parts of equal length. The median of each counts.
const PARTS: usize = 48;
/// A change from one part to the next is a step if it is so many times the usual one.
const STEP: f64 = 8.0;
/// So many steps in the direction of the trend can be chance. More of them are the trend.
const MAX_STEPS: usize = 2;
/// A trend counts if the line rises or falls by so many times the noise around it.
const MIN_CHANGE: f64 = 4.0;
/// A trend goes on if the last quarter has at least this share of its slope.
const GOES_ON: f64 = 0.1;
/// How far the slopes of the first and the second half may be apart, relative to the larger one.
const MAX_DISAGREEMENT: f64 = 0.75;

/// The value expected `horizon_ms` after the last sample, if the series goes on as it did.
///
/// Samples are times in ms and values, in any order. The result is `None` if there are fewer than 8, if they cover
/// less than a quarter of the horizon, or if the trend of the first half contradicts that of the second one.
///
/// Special courses:
/// - Noise without a trend: the recent level is expected to stay.
/// - One or two steps, for instance a big file written once: the new level is expected to stay. Three and more are a
///   trend.
/// - A sawtooth, for instance logs that are rotated: the net growth over all teeth counts. With less than two whole
///   teeth there is no knowing that more falls will come, so the current growth counts, or the result is `None`.
#[must_use]
pub fn predict(samples: &[(i64, f64)], horizon_ms: i64) -> Option<f64> {
    let mut points = parts(samples, horizon_ms)?;
    let usual_change = remove_steps(&mut points);
    let (first, second) = points.split_at(points.len() / 2);
    if !has_trend(&points, usual_change) {
        // A trend that has just begun is too young to be continued.
        return (!has_trend(second, usual_change)).then(|| level(&points, 0.0));
    }
    let (before, now) = (slope(first), slope(second));
    if (before - now).abs() > MAX_DISAGREEMENT * before.abs().max(now.abs()) {
        return None;
    }
    let whole = slope(&points);
    let last = slope(&points[points.len() * 3 / 4..]);
    if last * whole <= GOES_ON * whole * whole {
        // A file was written for a while, and is complete.
        return Some(level(&points[points.len() / 2..], 0.0));
    }
    let slope = whole;
    Some(level(&points, slope) + slope * horizon_ms as f64)
}

/// Whether the line through the points rises or falls by more than their noise.
fn has_trend(points: &[(f64, f64)], usual_change: f64) -> bool {
    let slope = slope(points);
    let change = slope * (points[points.len() - 1].0 - points[0].0);
    let mut offsets: Vec<f64> = points.iter().map(|(at, value)| value - slope * at).collect();
    let middle = median(&mut offsets);
    let noise = median(&mut offsets.iter().map(|offset| (offset - middle).abs()).collect::<Vec<_>>());
    change.abs() > MIN_CHANGE * noise.max(usual_change)
}

/// Gathers the samples into parts: the mean time of each, relative to the last sample, and the median value.
fn parts(samples: &[(i64, f64)], horizon_ms: i64) -> Option<Vec<(f64, f64)>> {
    let usable = || samples.iter().filter(|(_, value)| value.is_finite());
    let first = usable().map(|(at, _)| *at).min()?;
    let last = usable().map(|(at, _)| *at).max()?;
    let span = last.checked_sub(first)? as f64;
    if usable().count() < MIN_VALUES
        || horizon_ms < 0
        || span <= 0.0
        || span < MIN_COVERAGE * horizon_ms as f64
    {
        return None;
    }
    let mut parts: Vec<(f64, Vec<f64>)> = vec![(0.0, Vec::new()); PARTS];
    for (at, value) in usable() {
        let part = (((at - first) as f64 / span * PARTS as f64) as usize).min(PARTS - 1);
        parts[part].0 += (at - last) as f64;
        parts[part].1.push(*value);
    }
    let filled = parts.into_iter().filter(|(_, values)| !values.is_empty());
    let points: Vec<(f64, f64)> =
        filled.map(|(times, mut values)| (times / values.len() as f64, median(&mut values))).collect();
    (points.len() >= MIN_VALUES).then_some(points)
}

/// Takes one or two steps in the direction of the trend out of the past, so that only their result remains.
/// Returns the usual change from one part to the next.
fn remove_steps(points: &mut [(f64, f64)]) -> f64 {
    let changes: Vec<f64> = points.windows(2).map(|pair| pair[1].1 - pair[0].1).collect();
    let usual = median(&mut changes.iter().map(|change| change.abs()).collect::<Vec<_>>());
    let total: f64 = changes.iter().sum();
    let is_step = |change: f64| change * total > 0.0 && change.abs() > STEP * usual;
    let steps = changes.iter().filter(|change| is_step(**change)).count();
    if steps == 0 || steps > MAX_STEPS {
        return usual;
    }
    let mut offset = 0.0;
    for (place, change) in changes.iter().enumerate().rev() {
        if is_step(*change) {
            offset += change - change.signum() * usual;
        }
        points[place].1 += offset;
    }
    usual
}

/// The median of the slopes between all pairs (the estimator of Theil and Sen).
fn slope(points: &[(f64, f64)]) -> f64 {
    let pairs = points.iter().enumerate();
    let slopes = pairs.flat_map(|(i, a)| points[i + 1..].iter().map(move |b| (b.1 - a.1) / (b.0 - a.0)));
    median(&mut slopes.collect::<Vec<f64>>())
}

/// Where the line with this slope through the last third is at the last sample.
fn level(points: &[(f64, f64)], slope: f64) -> f64 {
    let recent = &points[points.len() * 2 / 3..];
    median(&mut recent.iter().map(|(at, value)| value - slope * at).collect::<Vec<_>>())
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3_600_000;

    /// A value a minute for some hours.
    fn past(hours: i64, value: impl Fn(f64) -> f64) -> Vec<(i64, f64)> {
        (0..hours * 60).map(|minute| (minute * 60_000, value(minute as f64 / 60.0))).collect()
    }

    /// Numbers between -1 and 1 without a pattern.
    fn noise(hour: f64) -> f64 {
        let mut bits = (hour * 3600.0) as u64;
        bits = (bits ^ (bits >> 3)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        bits = (bits ^ (bits >> 29)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        (bits >> 11) as f64 / (1u64 << 52) as f64 - 1.0
    }

    fn assert_near(found: Option<f64>, expected: f64, tolerance: f64) {
        assert!(
            found.is_some_and(|found| (found - expected).abs() <= tolerance),
            "{found:?} isn't {expected}"
        );
    }

    #[test]
    fn a_filling_disk_is_foreseen() {
        assert_near(predict(&past(4, |hour| 60.0 + 5.0 * hour), 4 * HOUR), 100.0, 0.2);
        assert_near(predict(&past(4, |hour| 60.0 + 5.0 * hour + noise(hour)), 4 * HOUR), 100.0, 3.0);
        assert_near(predict(&past(4, |hour| 90.0 - 5.0 * hour), 4 * HOUR), 50.0, 0.2);
    }

    #[test]
    fn noise_has_no_trend() {
        for start in 0..40 {
            let found =
                predict(&past(2, |hour| 50.0 + 10.0 * noise(hour + f64::from(start) * 10.0)), 7 * HOUR);
            assert_near(found, 50.0, 10.0);
        }
    }

    #[test]
    fn one_big_file_is_no_trend() {
        for at in 1..24 {
            let at = f64::from(at) / 6.0;
            let found =
                predict(&past(4, |hour| if hour < at { 40.0 } else { 70.0 } + 0.1 * noise(hour)), 4 * HOUR);
            assert_near(found, 70.0, 1.0);
        }
    }

    #[test]
    fn a_file_that_took_a_while_is_no_trend() {
        for from in [0.2, 0.8, 1.5, 2.0] {
            let written = |hour: f64| 64.0 + 15.0 * ((hour - from) / 0.6).clamp(0.0, 1.0) + 0.1 * noise(hour);
            let found = predict(&past(4, written), 4 * HOUR);
            assert!(found.is_none_or(|found| (found - 79.0).abs() < 1.0), "{from}: {found:?}");
        }
    }

    #[test]
    fn a_file_every_hour_is_a_trend() {
        assert_near(predict(&past(12, |hour| 40.0 + 2.0 * hour.floor()), 12 * HOUR), 88.0, 4.0);
    }

    #[test]
    fn rotated_logs_are_no_trend() {
        for start in 0..20 {
            let found =
                predict(&past(12, |hour| 50.0 + 10.0 * ((hour + f64::from(start) * 0.1) % 2.0)), 12 * HOUR);
            assert_near(found, 60.0, 15.0);
        }
        let growing = predict(&past(12, |hour| 40.0 + hour + 5.0 * (hour % 1.0)), 12 * HOUR);
        assert_near(growing, 66.0, 5.0);
    }

    #[test]
    fn a_short_past_says_nothing() {
        assert_eq!(predict(&past(1, |hour| hour), 5 * HOUR), None);
        assert!(predict(&past(1, |hour| hour), 3 * HOUR).is_some());
        assert_eq!(predict(&[], HOUR), None);
        assert_eq!(predict(&past(4, |hour| hour)[..5], 0), None);
    }

    #[test]
    fn a_trend_that_has_turned_says_nothing() {
        assert_eq!(
            predict(&past(4, |hour| if hour < 1.0 { 50.0 } else { 50.0 + 8.0 * (hour - 1.0).powi(3) }), HOUR),
            None
        );
    }

    #[test]
    fn broken_samples_are_harmless() {
        let mut samples = past(4, |hour| 60.0 + 5.0 * hour);
        samples.extend([(0, f64::NAN), (i64::MAX, f64::INFINITY), (HOUR, 1e300)]);
        samples.reverse();
        assert_near(predict(&samples, 4 * HOUR), 100.0, 0.5);
        assert_eq!(predict(&[(i64::MIN, 1.0), (i64::MAX, 1.0)], 1), None);
        let same_time: Vec<(i64, f64)> =
            (0..20).map(|value| (i64::from(value == 0), f64::from(value))).collect();
        assert_eq!(predict(&same_time, 1), None);
    }
}
