//! Tables with values that grow until something restarts.

use holdfast_anomalies::Kind;
use holdfast_anomalies::analyze::{Report, analyze};

fn report(rows: impl IntoIterator<Item = (i64, f64)>) -> Report {
    let row = |(minute, value)| format!("{},{value}\n", 1_796_083_200 + minute * 60);
    analyze(rows.into_iter().map(row).collect::<String>().as_bytes()).expect("the table is well-formed")
}

/// The sum of what comes each minute. It begins again with these minutes.
fn count(minutes: i64, restarts: &[i64], new: impl Fn(i64) -> i64) -> Vec<(i64, f64)> {
    let mut sum = 0;
    let mut next = |minute: i64| {
        sum = if restarts.contains(&minute) { 0 } else { sum + new(minute) };
        (minute, sum as f64)
    };
    (0..minutes).map(&mut next).collect()
}

fn requests(minute: i64) -> i64 {
    90 + minute * 7919 % 21
}

#[test]
fn the_restart_of_a_counter_is_no_anomaly() {
    for restarts in [&[700][..], &[3000], &[6000], &[100, 2500, 2510, 7000], &[]] {
        let rows = count(7200, restarts, requests);
        let found = report(rows.clone());
        assert!(found.counter && found.anomalies.is_empty(), "{restarts:?}: {found}");
        assert!(found.points.iter().zip(&rows).all(|(point, row)| point.value == Some(row.1)));
        // The restart took 20 minutes.
        let is_down = |minute: i64| restarts.iter().any(|restart| (restart - 20..*restart).contains(&minute));
        let found = report(rows.into_iter().filter(|(minute, _)| !is_down(*minute)));
        assert!(found.anomalies.is_empty(), "with a pause before {restarts:?}: {found}");
    }
}

#[test]
fn the_growth_of_a_counter_is_judged() {
    let found =
        report(count(7200, &[3000], |minute| requests(minute) * if minute / 10 == 600 { 9 } else { 1 }));
    assert_eq!(found.anomalies.len(), 1, "{found}");
    let spike = &found.anomalies[0];
    assert_eq!(spike.from.to_string(), "2026-12-05T04:00:00.000Z");
    assert!((13.0..17.0).contains(&spike.value) && (1.5..1.9).contains(&spike.expected), "{found}");
    let text = found.to_string();
    assert!(text.starts_with("The values are a counter, so their growth is judged.\n"), "{text}");
    assert!(text.contains("/s instead of 1.") && text.ends_with("/s\n"), "{text}");
    let stopped = report(count(7200, &[3000], |minute| if minute < 6000 { requests(minute) } else { 0 }));
    assert_eq!(stopped.anomalies.len(), 1, "{stopped}");
    assert_eq!((stopped.anomalies[0].kind, stopped.anomalies[0].value), (Kind::Drop, 0.0), "{stopped}");
}

/// The memory of a program that leaks isn't a counter: it doesn't restart at zero.
#[test]
fn a_fall_is_compared_with_the_value_before() {
    let memory = |minute: i64| (minute, 500.0 + (minute % 6000) as f64 + (minute * 7919 % 31) as f64);
    let found = report((0..7200).map(memory));
    assert!(!found.counter);
    for anomaly in &found.anomalies {
        assert_eq!(anomaly.kind, Kind::Drop, "{found}");
        assert!((6400.0..6531.0).contains(&anomaly.expected) && anomaly.value < 600.0, "{found}");
    }
    assert_eq!(found.anomalies.len(), 1, "{found}");
}
