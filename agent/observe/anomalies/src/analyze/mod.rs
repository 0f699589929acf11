//! Finds the anomalies of a table of times and values: `holdfast analyze metrics FILE`.

mod counter;
mod coverage;
mod first_day;
mod level;
mod noise;
mod options;
mod report;
mod summer_time;
mod table;

pub use options::{DateOrder, Decimal, Options, TimeUnit};
pub use report::{Anomaly, Point, Report, Series, Time};
pub use table::{InputError, MAX_BYTES, MAX_ROWS};

use crate::{Detector, Score, Settings};
use coverage::Coverage;
use table::Table;

/// A time in ms, its value if it has one, and the detector's answer.
type Row = (i64, Option<f64>, Score);

/// Reads a table and scores every row.
///
/// The text is what people, spreadsheets and monitoring systems export. Times without a zone are UTC. The rows may have
/// any order. Where the table has two plausible readings, the report's notes say which was taken.
pub fn analyze(bytes: &[u8]) -> Result<Report, InputError> {
    analyze_with(bytes, &Options::default())
}

/// The same, with what the user says about the table.
pub fn analyze_with(bytes: &[u8], options: &Options) -> Result<Report, InputError> {
    let Table { times, values, series, mut repeats, column, others, notes } = table::read(bytes, options)?;
    let point =
        |(at, value): (&i64, &Option<f64>)| Point { at: Time(*at), value: *value, score: 0.0, series: None };
    let points = times.iter().zip(&values).map(point).collect();
    let mut report = Report { column, others, notes, points, ..Report::default() };
    let (has_several, mut repeated_hour) = (series.len() > 1, None);
    let mut coverage = Coverage::default();
    for (number, (name, mut rows)) in (0..).zip(series) {
        // Rows of the same time stay in the order of the table, whose first row may be the newest.
        if rows.first().map(|row| times[*row]) > rows.last().map(|row| times[*row]) {
            rows.reverse();
        }
        let written: Vec<i64> = rows.iter().map(|row| times[*row]).collect();
        let unfolded = summer_time::unfold(&written);
        if let Some(unfolded) = &unfolded {
            repeated_hour.get_or_insert(Time(unfolded.first_repeated));
            repeats = repeats.saturating_sub(unfolded.repeats);
        }
        let elapsed = unfolded.as_ref().map_or(&written, |unfolded| &unfolded.times);
        let own: Vec<Option<f64>> = rows.iter().map(|row| values[*row]).collect();
        let (order, found) = judge(&written, elapsed, &own);
        coverage.add(
            has_several.then_some(name.as_str()),
            order.iter().map(|place| (written[*place], own[*place])),
            &found,
        );
        for (place, scored) in order.into_iter().zip(&found.points) {
            let point = &mut report.points[rows[place]];
            (point.score, point.series) = (scored.score, has_several.then_some(number));
        }
        let series = has_several.then_some(name);
        let named = |anomaly| Anomaly { series: series.clone(), ..anomaly };
        report.anomalies.extend(found.anomalies.into_iter().map(named));
        report.counter |= found.counter;
        report.series.extend(series.map(|name| Series { name, counter: found.counter }));
    }
    if has_several {
        report.anomalies.sort_by_key(|anomaly| anomaly.from);
    }
    report.notes.extend(repeated_hour.map(|at| {
        format!(
            "The hour from {} comes twice, as at the end of summer time. Both count as that hour.",
            at.minute()
        )
    }));
    if repeats > 0 {
        report.notes.push(format!(
            "Times repeat in {repeats} of {} rows, and their values count as one series. \
             If they belong to several, --series names the column that tells them apart.",
            times.len()
        ));
    }
    report.notes.extend(coverage.notes());
    report.judged = coverage.judged;
    Ok(report)
}

/// Judges one series. `elapsed` has its times without a repeated hour. Returns the places of the rows in the order of
/// the report's points.
fn judge(times: &[i64], elapsed: &[i64], values: &[Option<f64>]) -> (Vec<usize>, Report) {
    let mut order: Vec<usize> = (0..times.len()).collect();
    order.sort_by_key(|place| elapsed[*place]);
    let sorted: Vec<(i64, Option<f64>)> =
        order.iter().map(|place| (elapsed[*place], values[*place])).collect();
    let growth = counter::growth(&sorted);
    let is_counter = growth.is_some();
    let mut rows: Vec<(usize, Option<f64>)> =
        order.into_iter().zip(growth.unwrap_or(sorted)).map(|(place, (_, value))| (place, value)).collect();
    rows.sort_by_key(|(place, _)| times[*place]);
    let mut detector = Detector::new(Settings::default());
    let score = |&(place, value): &(usize, Option<f64>)| {
        (times[place], value, detector.observe(times[place], value.unwrap_or(f64::NAN)))
    };
    let mut scored: Vec<Row> = rows.iter().map(score).collect();
    let learnt = first_day::judge(&mut scored);
    let mut report = Report::new(&scored, is_counter);
    // The scores of rows only rest on those before them.
    report.points[..learnt].iter_mut().for_each(|point| point.score = 0.0);
    (rows.into_iter().map(|(place, _)| place).collect(), report)
}
