//! Tables with pauses, repeated times and rows in any order.

use holdfast_anomalies::Kind;
use holdfast_anomalies::analyze::{Report, analyze};

const DAY: i64 = 1440;

/// A value a minute, with a daily rhythm.
fn rhythm(minute: i64) -> (i64, f64) {
    let noise = (minute * 7919 % 31) as f64 / 10.0;
    (minute, 50.0 + 20.0 * (minute as f64 / DAY as f64 * std::f64::consts::TAU).sin() + noise)
}

fn report(rows: impl IntoIterator<Item = (i64, f64)>) -> Report {
    let row = |(minute, value)| format!("{},{value:.2}\n", 1_796_083_200 + minute * 60);
    analyze(rows.into_iter().map(row).collect::<String>().as_bytes()).expect("the table is well-formed")
}

#[test]
fn a_pause_is_no_anomaly() {
    for length in [10, 30, 60, 120, 300, 1000] {
        for from in [2000, 3500, 5000] {
            let rows = (0..5 * DAY).filter(|minute| !(from..from + length).contains(minute)).map(rhythm);
            let found = report(rows);
            assert!(found.anomalies.is_empty(), "{length} minutes are missing after {from}:\n{found}");
        }
    }
    let pauses = [(1600, 45), (2500, 90), (2700, 20), (4000, 200), (6000, 7)];
    let is_missing =
        |minute: &i64| pauses.iter().any(|(from, length)| (*from..from + length).contains(minute));
    let found = report((0..5 * DAY).filter(|minute| !is_missing(minute)).map(rhythm));
    assert!(found.anomalies.is_empty(), "{found}");
}

#[test]
fn an_anomaly_after_a_pause_is_found() {
    let rows = (0..5 * DAY).filter(|minute| !(5000..5060).contains(minute)).map(rhythm);
    let found = report(rows.map(|(minute, value)| (minute, if minute / 10 == 508 { 150.0 } else { value })));
    assert_eq!(found.anomalies.len(), 1, "{found}");
    assert_eq!((found.anomalies[0].kind, found.anomalies[0].value), (Kind::Spike, 150.0));
}

/// The pause leaves two seconds of its last 5 minutes: their mean varies more than that of 300 values.
#[test]
fn a_few_values_beside_a_pause_are_no_anomaly() {
    let value = |second: i64| 20.0 + (second * 7919 % 1009) as f64 / 10.0;
    let row = |second: i64| {
        let value = if second % 300 < 2 { 120.0 } else { value(second) };
        format!("{},{value}\n", 1_796_083_200 + second)
    };
    let rows = (0..2 * DAY * 60).filter(|second| !(150_002..153_600).contains(second)).map(row);
    let found = analyze(rows.collect::<String>().as_bytes()).unwrap();
    assert!(found.anomalies.is_empty(), "{found}");
}

#[test]
fn the_order_of_rows_changes_nothing_but_the_order_of_points() {
    let rows: Vec<(i64, f64)> = (0..3 * DAY)
        .map(|minute| if minute / 10 == 400 { (minute, 200.0) } else { rhythm(minute) })
        .collect();
    let sorted = report(rows.clone());
    assert_eq!(sorted.anomalies.len(), 1, "{sorted}");
    // 1,009 has no factor in common with the number of rows.
    let mixed: Vec<(i64, f64)> = (0..rows.len()).map(|place| rows[place * 1009 % rows.len()]).collect();
    let found = report(mixed.clone());
    assert_eq!(found.anomalies, sorted.anomalies);
    for ((minute, _), point) in mixed.iter().zip(&found.points) {
        assert_eq!(*point, sorted.points[*minute as usize]);
    }
    let twice = report(rows.iter().flat_map(|row| [*row, *row]));
    let times =
        |found: &Report| found.anomalies.iter().map(|found| (found.from, found.to)).collect::<Vec<_>>();
    assert_eq!(times(&twice), times(&sorted));
}

#[test]
fn a_lasting_anomaly_has_the_mean_of_its_rows() {
    // On the fourth day, the load doesn't rise.
    let rows = (0..4 * DAY + 400).map(|minute| {
        let (_, value) = rhythm(minute);
        (minute, if minute < 3 * DAY { value } else { value.min(50.0 + (minute * 7919 % 31) as f64 / 10.0) })
    });
    let found = report(rows);
    let lasting = found.anomalies.iter().find(|found| found.kind == Kind::ChangedRhythm);
    let lasting = lasting.unwrap_or_else(|| panic!("{found}"));
    let inside = found.points.iter().filter(|point| (lasting.from..=lasting.to).contains(&point.at));
    let values: Vec<f64> = inside.filter_map(|point| point.value).collect();
    let mean = values.iter().sum::<f64>() / values.len() as f64;
    assert!((mean - lasting.value).abs() < 0.5, "the mean is {mean}:\n{found}");
}
