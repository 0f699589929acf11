//! A report says what it couldn't judge, and neither a stray cell nor noise decides it.

use holdfast_anomalies::analyze::{DateOrder, Options, analyze, analyze_with};
use jiff::Timestamp;

/// 2024-03-05 00:00:00.
const START: i64 = 1_709_596_800;

fn rows(count: i64, step: i64, format: &str, mut cell: impl FnMut(i64) -> String) -> String {
    let time = |row: i64| {
        Timestamp::from_second(START + row * step).expect("the time is valid").strftime(format).to_string()
    };
    (0..count).map(|row| time(row) + &cell(row) + "\n").collect()
}

fn usual(row: i64) -> String {
    (40 + row * 7 % 5).to_string()
}

fn output(text: &str) -> String {
    analyze(text.as_bytes()).map_or_else(|error| error.to_string(), |report| report.to_string())
}

#[test]
fn a_stray_date_does_not_turn_the_others() {
    for (count, step, format, stray) in [
        (150, 3600, "%m/%d/%Y %R,", "13/03/2024 00:00,41\n"),
        (150, 3600, "%d/%m/%y %R,", "03/13/24 00:00,41\n"),
        (8, 86_400, "%m/%d/%Y,", "13/03/2024,41\n"),
    ] {
        let text = output(&(rows(count, step, format, usual) + stray));
        assert!(
            text.starts_with(&format!("line {}: ", count + 1)) && text.contains("--date-order"),
            "{text}"
        );
    }
    let text = "13/03/2024 00:00,41\n".to_owned() + &rows(150, 3600, "%m/%d/%Y %R,", usual);
    assert!(output(&text).starts_with("line 1: "));
    let options = Options { date_order: Some(DateOrder::Dmy), ..Options::default() };
    assert!(analyze_with(text.as_bytes(), &options).is_ok());
    let text = rows(150, 3600, "%d/%m/%Y %R,", usual) + "28/03/2024 00:00,41\n";
    assert_eq!(output(&text), "No anomalies in 151 values.\n");
}

#[test]
fn a_stray_first_time_is_named() {
    let text = output(&("time,v\n45047,41\n".to_owned() + &rows(50, 3600, "%s,", usual)));
    assert!(text.starts_with("line 2: "), "{text}");
}

#[test]
fn a_stray_decimal_sign_is_named() {
    let cell = |row: i64| match row {
        9 => "\"998,5\"".to_owned(),
        _ if row % 2 == 0 => format!("9{}", 90 + row % 7),
        _ => format!("\"1,00{}\"", row % 7),
    };
    let report = analyze(rows(100, 3600, "%F %T,", cell).as_bytes()).unwrap();
    assert_eq!(report.points[1].value, Some(1001.0));
    assert!(report.notes[0].contains("Line 10 has \"998,5\""), "{report}");
}

#[test]
fn short_series_are_not_called_healthy() {
    assert_eq!(
        output(&rows(8, 300, "%F %T,", usual)),
        "The series has too few values to judge: 8, and at least 30 are needed.\n"
    );
    let text = output(&format!(
        "time,host,v\n{}{}",
        rows(30, 300, "%F %T,a,", usual),
        rows(29, 300, "%F %T,b,", usual)
    ));
    assert!(text.contains("\"b\" has too few values to judge: 29"), "{text}");
    assert!(text.ends_with("No anomalies in 30 values of 1 series.\n"), "{text}");
}

#[test]
fn empty_cells_are_counted() {
    let until = |end: i64| {
        output(&rows(100, 3600, "%F %T,", |row| if row < end { usual(row) } else { String::new() }))
    };
    assert_eq!(
        until(49),
        "The series has an empty or unreadable cell in 51 of 100 rows. Its last value is at 2024-03-07 00:00.\n\
         No anomalies in 49 values.\n"
    );
    assert_eq!(until(99), "No anomalies in 99 values.\n");
}

#[test]
fn noise_is_no_shift_but_a_small_shift_is() {
    let shifts = |seed: u64, shift: f64| {
        let mut state = seed;
        let mut uniform = || {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (state >> 40) as f64 / f64::from(1 << 24)
        };
        let cell =
            |row| ((0..12).map(|_| uniform()).sum::<f64>() + if row > 600 { shift } else { 0.0 }).to_string();
        let text = output(&rows(900, 300, "%F %T,", cell));
        text.contains("other days") || text.contains("another level")
    };
    let count = |shift| (0..40).filter(|seed| shifts(*seed, shift)).count();
    let (noise, shifted) = (count(0.0), count(2.0));
    assert!(noise <= 1 && shifted >= 36, "{noise} {shifted}");
}
