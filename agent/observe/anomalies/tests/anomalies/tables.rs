//! Tables as people, programs and spreadsheets save them.

use holdfast_anomalies::analyze::{InputError, Report, analyze};

/// 2014-04-10 00:04:00, and 5 minutes later.
const TIMES: [i64; 2] = [1_397_088_240_000, 1_397_088_540_000];

fn read(text: &str) -> Vec<(i64, Option<f64>)> {
    let report = analyze(text.as_bytes()).unwrap_or_else(|error| panic!("{error}: {text:?}"));
    report.points.iter().map(|point| (point.at.0, point.value)).collect()
}

fn error(text: &str) -> Option<String> {
    analyze(text.as_bytes()).err().map(|error| error.to_string())
}

#[test]
fn many_forms_are_the_same_table() {
    let expected = vec![(TIMES[0], Some(1234.5)), (TIMES[1], Some(2.0))];
    for text in [
        "timestamp,value\n2014-04-10 00:04:00,1234.5\n2014-04-10 00:09:00,2\n",
        "2014-04-10 00:04:00,1234.5\n2014-04-10 00:09:00,2",
        "\u{feff}timestamp,value\r\n2014-04-10T00:04:00Z,1234.5\r\n2014-04-10T00:09:00Z,2\r\n\r\n\r\n",
        "Zeit;Wert\n10.04.2014 00:04;1.234,5\n10.04.2014 00:09;2\n;\n;\n",
        "Zeit;Wert\n10.04.2014 00:04;1234,5\n10.04.2014 00:09;2,0\n",
        "time\tcpu\n1397088240\t1234.5\n1397088540\t2\n",
        "\"date\",\"value\"\n\"4/10/2014 12:04 AM\",\"1,234.5\"\n\"4/10/2014 12:09 AM\",\"2\"\n",
        "host,value,ds\nweb-1,1234.5,1397088240000\nweb-1,2,1397088540000\n",
        "y,other,ds\n1234.5,7,2014-04-10 00:04\n2,7,2014-04-10 00:09\n",
        "Date,Time,Load\n2014-04-10,00:04:00,1234.5\n2014-04-10,00:09:00,2\n",
        "web-1,2014-04-10 00:04:00,1234.5\nweb-1,2014-04-10 00:09:00,2\n",
    ] {
        assert_eq!(read(text), expected, "{text:?}");
        let wide: Vec<u8> =
            [0xfeff].into_iter().chain(text.encode_utf16()).flat_map(u16::to_le_bytes).collect();
        let report = analyze(&wide).unwrap();
        assert_eq!(report.points.len(), 2, "{text:?} as UTF-16");
    }
}

#[test]
fn cells_without_a_value_stay_in_the_report() {
    let text = "timestamp,value\n1397088240,\n1397088540,NaN\n1397088840,3\n";
    let values: Vec<Option<f64>> = read(text).into_iter().map(|(_, value)| value).collect();
    assert_eq!(values, [None, None, Some(3.0)]);
}

#[test]
fn errors_name_the_line_and_the_cause() {
    assert_eq!(
        error("timestamp,value\n1397088240,1\n1397088540,high\n").as_deref(),
        Some("line 3: \"high\" isn't a number")
    );
    assert_eq!(
        error("timestamp,value\n2014-04-10,1\n\nyesterday,2\n").as_deref(),
        Some("line 4: \"yesterday\" isn't a time like those above it")
    );
    assert_eq!(
        error("a,b\nc,d\n").as_deref(),
        Some(
            "line 2: no column has times such as 2023-05-01 10:00:00: add one, or choose it with --time-column"
        )
    );
    assert_eq!(
        error("timestamp\n1397088240\n").as_deref(),
        Some("line 2: no column beside the times has numbers")
    );
    for empty in ["", "\n\n", "timestamp,value\n", "\u{feff}"] {
        assert_eq!(analyze(empty.as_bytes()), Err(InputError::Empty), "{empty:?}");
    }
}

#[test]
fn a_table_that_is_too_large_is_refused() {
    let text = "\n".repeat(holdfast_anomalies::analyze::MAX_ROWS + 2);
    assert_eq!(analyze(text.as_bytes()), Err(InputError::TooLarge));
}

/// Ten days with a value every 5 minutes, and one hour at another level.
fn with_an_anomaly() -> Report {
    let row = |place: u64| {
        let noise = place.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 60;
        let value = if (2600..2612).contains(&place) { 95 } else { 20 + noise };
        format!("{},{value}\n", 1_397_088_000 + place * 300)
    };
    analyze((0..2880).map(row).collect::<String>().as_bytes()).expect("the table is well-formed")
}

#[test]
fn an_anomaly_is_one_row_of_the_text() {
    let text = with_an_anomaly().to_string();
    let lines: Vec<&str> = text.lines().collect();
    assert_eq!(lines.len(), 2, "{text}");
    assert!(lines[1].starts_with("2014-04-19 00:40"), "{text}");
    assert!(lines[1].ends_with("rose suddenly: 95 instead of 28"), "{text}");
    assert!(lines.iter().all(|line| line.len() <= 100), "{text}");
}

#[test]
fn an_outlier_in_a_short_table_is_found() {
    for (newest_first, value) in [(false, 900), (true, 0)] {
        let row = |place: u64| {
            let value = if (300..306).contains(&place) { value } else { 118 + place * 7 % 5 };
            format!("{},web-1,{value},7\n", 1_397_088_000 + place * 60)
        };
        let mut rows: Vec<String> = (0..600).map(row).collect();
        if newest_first {
            rows.reverse();
        }
        let report = analyze(format!("time,host,latency,cpu\n{}", rows.concat()).as_bytes()).unwrap();
        assert_eq!(report.anomalies.len(), 1, "{report}");
        let found = &report.anomalies[0];
        assert_eq!((found.value, found.to.0 - found.from.0), (value as f64, 5 * 60_000), "{report}");
        assert!(report.to_string().starts_with("Column \"latency\". --column takes another one: \"cpu\"."));
        assert!(report.points.iter().all(|point| point.score == 0.0), "scores rest on the past alone");
    }
}

#[test]
fn a_burst_in_a_series_that_rests_is_one_anomaly() {
    let row = |place: u64| {
        let value = if (3_000..3_010).contains(&place) { 500 } else { 0 };
        format!("{},{value}\n", 1_764_547_200 + place * 60)
    };
    let report = analyze((0..4_000).map(row).collect::<String>().as_bytes()).unwrap();
    assert_eq!(report.anomalies.len(), 1, "{report}");
    let found = &report.anomalies[0];
    assert_eq!((found.value, found.to.0 - found.from.0), (500.0, 9 * 60_000), "{report}");
}

#[test]
fn a_usual_table_gets_a_sentence() {
    let text: String = (0..500).map(|place| format!("{},7\n", 1_397_088_000 + place * 300)).collect();
    assert_eq!(analyze(text.as_bytes()).unwrap().to_string(), "No anomalies in 500 values.\n");
}

#[test]
fn json_follows_the_conventions() {
    let json = serde_json::to_value(with_an_anomaly()).unwrap();
    assert_eq!(json["points"][0]["at"], "2014-04-10T00:00:00.000Z");
    assert_eq!(json["points"].as_array().unwrap().len(), 2880);
    assert_eq!(json["anomalies"][0]["from"], "2014-04-19T00:40:00.000Z");
    assert_eq!(json["anomalies"][0]["kind"], "spike");
}
