//! Changes of level within the first day of a table.

use holdfast_anomalies::Kind;
use holdfast_anomalies::analyze::{Report, analyze};
use std::ops::Range;

const DAY: i64 = 1440;

fn noise(minute: i64) -> f64 {
    (minute * 7919 % 31) as f64 / 5.0
}

fn report(minutes: i64, value: impl Fn(i64) -> f64) -> Report {
    let row = |minute| format!("{},{:.2}\n", 1_796_083_200 + minute * 60, value(minute));
    analyze((0..minutes).map(row).collect::<String>().as_bytes()).expect("the table is well-formed")
}

/// The minutes of the only anomaly.
fn found(report: &Report) -> Range<i64> {
    assert_eq!(report.anomalies.len(), 1, "{report}");
    let minute = |at_ms: i64| (at_ms / 1000 - 1_796_083_200) / 60;
    minute(report.anomalies[0].from.0)..minute(report.anomalies[0].to.0) + 1
}

#[test]
fn a_clear_change_is_one_anomaly_that_begins_with_it() {
    for high in [1000..1120, 1000..1440, 300..700, 200..1440, 0..500] {
        for size in [60.0, -45.0] {
            let change = if high.start == 0 { high.end..DAY } else { high.clone() };
            let (before, after) = if high.start == 0 { (size, 0.0) } else { (0.0, size) };
            let report =
                report(DAY, |minute| 50.0 + noise(minute) + if high.contains(&minute) { size } else { 0.0 });
            assert_eq!(found(&report), change, "{report}");
            let anomaly = &report.anomalies[0];
            assert_eq!(anomaly.kind, Kind::LevelShift, "{report}");
            assert!((anomaly.value - 53.0 - after).abs() < 0.5, "{report}");
            assert!((anomaly.expected - 53.0 - before).abs() < 0.5, "{report}");
            assert!(report.points.iter().all(|point| point.score == 0.0), "scores rest on the past alone");
        }
    }
}

#[test]
fn a_change_that_lasts_is_one_anomaly_in_a_longer_table_too() {
    let report = report(3 * DAY, |minute| noise(minute) + if minute < 700 { 50.0 } else { 110.0 });
    assert_eq!(found(&report).start, 700, "{report}");
}

#[test]
fn an_outlier_beside_a_change_is_found() {
    let report = report(DAY, |minute| match minute {
        200 => 400.0,
        1000.. => 110.0 + noise(minute),
        _ => 50.0 + noise(minute),
    });
    let found: Vec<(Kind, f64)> =
        report.anomalies.iter().map(|anomaly| (anomaly.kind, anomaly.value.round())).collect();
    assert_eq!(found, [(Kind::Spike, 400.0), (Kind::LevelShift, 113.0)], "{report}");
}

#[test]
fn what_happens_each_day_or_slowly_is_usual() {
    let busy = |minute: i64| if (540..1080).contains(&(minute % DAY)) { 60.0 } else { 20.0 };
    let every_day = report(3 * DAY, |minute| busy(minute) + noise(minute));
    assert!(every_day.anomalies.iter().all(|found| found.kind != Kind::LevelShift), "{every_day}");
    let slope = |minute: i64, at: f64| 40.0 / (1.0 + (-(minute as f64 - at) / 25.0).exp());
    let office = report(DAY, |minute| 20.0 + noise(minute) + slope(minute, 480.0) - slope(minute, 1080.0));
    assert!(office.anomalies.is_empty(), "{office}");
    let two_values = report(DAY, |minute| if minute * 7919 % 31 < 12 { 1.0 } else { 2.0 });
    assert!(two_values.anomalies.is_empty(), "{two_values}");
}
