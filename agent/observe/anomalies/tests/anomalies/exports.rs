//! The exports of spreadsheets, databases and monitoring systems: read rightly, read with a note, or refused with the cause.

use holdfast_anomalies::analyze::{DateOrder, Decimal, Options, Report, TimeUnit, analyze, analyze_with};
use jiff::Timestamp;

/// 2023-05-01 00:00:00.
const START: i64 = 1_682_899_200;
const ROWS: i64 = 36;
const HOUR: i64 = 3600;

fn value(row: i64) -> f64 {
    40.25 + (row * 7 % 5) as f64
}

/// `row` is a format of `strftime`, in which `{v}` is the value, `{c}` the value with a decimal comma, `{n}` the row's
/// number and `{x}` the time as a spreadsheet counts it.
fn line(row: &str, at: i64, number: i64, value: f64) -> String {
    let text = Timestamp::from_second(at).expect("the time is valid").strftime(row).to_string();
    text.replace("{v}", &value.to_string())
        .replace("{c}", &value.to_string().replace('.', ","))
        .replace("{n}", &(45_000 + number).to_string())
        .replace("{x}", &format!("{:.6}", at as f64 / 86_400.0 + 25_569.0))
        + "\n"
}

fn body(row: &str, rows: i64) -> String {
    (0..rows).map(|number| line(row, START + number * HOUR, number, value(number))).collect()
}

fn report(text: &str) -> Report {
    analyze(text.as_bytes()).unwrap_or_else(|error| panic!("{error}:\n{text}"))
}

fn first(report: &Report) -> (i64, Option<f64>) {
    (report.points[0].at.0 / 1000, report.points[0].value)
}

/// The text above the rows, a row, and the text below them.
const EXPORTS: &[(&str, &str, &str)] = &[
    ("id,created_at,value\n", "{n},%F %T,{v}", ""),
    ("nr,when,load\n", "{n},%s,{v}", ""),
    ("itemid,clock,value,ns\n", "23296,%s,{v},{n}0000", ""),
    ("itemid\tclock\tnum\tvalue_min\tvalue_avg\n", "45000\t%s\t60\t1\t{v}", ""),
    ("", "23296,%s,{v},{n}", ""),
    ("", "{n},%F %T,{v}", ""),
    (",timestamp,load\n", "{n},%F %T,{v}", ""),
    ("time,created,value\n", "{n},%F %T,{v}", ""),
    ("day,exported,load\n", "%F %T,2023-06-01 10:00,{v}", ""),
    ("web-1: CPU utilization\n", "%F %T %s {v}", ""),
    ("time value\n", "%F %I:%M:%S %p {v} ms", ""),
    ("", "node_load1{job=\"a b\"} {v} %s000", ""),
    ("Date;Heure;Valeur\n", "%d/%m/%Y;%H:%M;{c}", "Total;;2535,5\n"),
    ("Bericht Mai;;;;\n;;;;\nDatum;Uhrzeit;Wert;;\n", "%d.%m.%y;%H:%M;{c} %%;;", "Summe;;2.535,0;;\n;;;;\n"),
    ("日期,时间,数值\n", "%Y/%-m/%-d,%-H:%M:%S,{v}", "合计,,2535\n"),
    ("时间,数值\n", "%Y年%-m月%-d日 %H:%M,{v}", ""),
    ("date,hour,load\n", "%F,%-H,{v}", ""),
    ("Date,Time,Load\n", "%F 00:00:00,%-I:%M %p,{v}", ""),
    ("Time,Value\n", "%-m/%-d/%y %-I:%M %p,{v}%%", "Grand Total,\"2,535.00\"\n"),
    ("Time,Value\n", "%d-%b-%Y %H:%M,{v}", ""),
    ("Zeit;Wert\n", "%-d. Mai %Y %H:%M;{c}", ""),
    ("Time,Value\n", "%Y%m%d%H%M%S,{v}", ""),
    ("CPU usage of web-1\n\nTime,Value\n", "%F %T,{v}", "Exported by admin\n"),
    ("From,2023-05-01,60\nTime zone,UTC,\nTime,Load,Host\nUTC,%,\n", "%F %T,{v},web-1", ""),
    ("time,200,404\n", "%F %T,{v},3", ""),
    ("\u{feff}sep=;\r\n\"Time\";\"mem\"\r\n", "%F %T;{v} GiB\r", ""),
    ("Series;Time;Value\n", "\"cpu, user\";%FT%T+00:00;{v}", ""),
    ("Id,m1\nStatusCode,Complete\nMessages,\nFull label,CPU\nLabel,CPU\nPeriod,300\n", "%Y/%m/%d %T,{v}", ""),
    ("TimeGenerated [UTC],Computer,CounterValue\n", "\"%-m/%-d/%Y, %-I:%M:%S.000 %p\",web-1,{v}", ""),
    (
        "TimeSeries ID,cpu\nproject_id,shop\ninstance_id,4711\n",
        "%a %b %d %Y %T GMT+0000 (Coordinated Universal Time),{v}",
        "",
    ),
    (
        "#group,false,false,true,true,false,false,true\n#default,_result,,,,,,\n,result,table,_start,_stop,_time,_value,_field\n",
        ",,0,2023-05-01T00:00:00Z,2023-06-01T00:00:00Z,%FT%TZ,{v},load",
        "",
    ),
    ("\"@timestamp per hour\",\"Average load\"\n", "\"%b %-d, %Y @ %T.000\",\"{v}\"", ""),
    ("\"(PDH-CSV 4.0) (UTC)(0)\",\"\\\\WEB\\Memory\\Pages/sec\"\n", "\"%m/%d/%Y %T.000\",\"{v}\"", ""),
    (
        "# hostname;interval;timestamp;CPU;%user;%idle\nweb-1;-1;2023-04-30 23:00:00 UTC;LINUX-RESTART\t(4 CPU)\n",
        "web-1;3600;%F %T UTC;-1;{v};3.00",
        "",
    ),
    (" id | at | load\n----+----+-----\n", " {n} | %F %T+00 | {v}", "(60 rows)\n"),
    (
        "+----+------+\n| at | load |\n+----+------+\n",
        "| %F %T | {v} |",
        "+----+------+\n60 rows in set (0.00 sec)\n",
    ),
    ("```\n| at | load |\n|:--|--:|\n", "| %F %T | {v} |", "```\n"),
    ("", "{\"load\":{v},\"time\":\"%FT%TZ\"}", ""),
];

#[test]
fn exports_are_read_without_a_note() {
    let expected: Vec<_> = (0..ROWS).map(|row| ((START + row * HOUR) * 1000, Some(value(row)))).collect();
    for (above, row, below) in EXPORTS {
        let rows = body(row, ROWS);
        let newest_first: String = rows.split_inclusive('\n').rev().collect();
        for rows in [rows, newest_first] {
            let found = report(&format!("{above}{rows}{below}"));
            let mut points: Vec<_> = found.points.iter().map(|point| (point.at.0, point.value)).collect();
            points.sort_by_key(|point| point.0);
            assert!(points == expected, "{above}{row}: {:?}\n{found}", points[0]);
            assert_eq!(found.notes, [""; 0], "{above}{row}");
        }
    }
}

#[test]
fn an_ambiguous_reading_names_the_flag_that_chooses_the_other() {
    let none = Options::default;
    let (january_5, ten) = (1_672_876_800, |text: &str, row: &str| format!("{text}\n{}", body(row, 10)));
    let order = |order| Options { date_order: Some(order), ..none() };
    for (text, taken, flag, options, other) in [
        (
            ten("Heure;Valeur", "%d/%m/%Y %H:%M;7"),
            (START, 7.0),
            "--date-order mdy",
            order(DateOrder::Mdy),
            (january_5, 7.0),
        ),
        (
            ten("Time,Value", "%m/%d/%Y %H:%M,7"),
            (START, 7.0),
            "--date-order dmy",
            order(DateOrder::Dmy),
            (january_5, 7.0),
        ),
        (
            ten("Time,Value", "{x},7"),
            (START, 7.0),
            "--time-unit s",
            Options { time_unit: Some(TimeUnit::Seconds), ..none() },
            (45_047, 7.0),
        ),
        (
            ten("Time;Value", "%F %T;1.250"),
            (START, 1.25),
            "--decimal comma",
            Options { decimal: Some(Decimal::Comma), ..none() },
            (START, 1250.0),
        ),
        (
            ten("began,ended,load", "%F %T,%F %H:30,7"),
            (START, 7.0),
            "--time-column \"ended\"",
            Options { time_column: Some("ended".to_owned()), ..none() },
            (START + 1800, 7.0),
        ),
        (
            ten("", "%F %T,7,8"),
            (START, 7.0),
            "--column",
            Options { column: Some("3".to_owned()), ..none() },
            (START, 8.0),
        ),
    ] {
        let found = report(&text);
        assert_eq!(first(&found), (taken.0, Some(taken.1)), "{text}");
        assert!(found.to_string().contains(flag), "{found}");
        let mut chosen = analyze_with(text.as_bytes(), &options).unwrap();
        chosen.notes.retain(|note| !note.contains("too few values"));
        assert_eq!((first(&chosen), chosen.notes), ((other.0, Some(other.1)), vec![]), "{text}");
    }
}

#[test]
fn what_is_unsure_is_refused_with_its_cause() {
    let rows = body("%F %T,{v}", 10);
    for (text, cause) in [
        (
            format!("time,value\n{}", body("%F %T,{c}", 10)),
            "line 2: the row has 3 cells, but the table has 2 columns",
        ),
        (format!("time,value\n{rows}2023-05-02 00:00;4\n{rows}"), "line 12: this row is separated by ';'"),
        (format!("time,value\n{rows}\ntime,memory\n{rows}"), "line 13: a table with other columns begins"),
        (format!("time,value\n{rows},7\n{rows}"), "line 12: the time is empty"),
        (format!("time,value\nsoon,7\n{rows}"), "line 2: \"soon\" isn't a time"),
        (format!("time,value,note\n2023-05-01,1,\"open\n{rows}"), "line 2: a quote isn't closed"),
        (format!("id,value\n{}", body("{n},{v}", 10)), "no column has times"),
        (format!("Time,Value\n{}", body("%H:%M,{v}", 10)), "\"00:00\" has no date"),
        (format!("n,when,load\n{}", body("{n},%b %d %H:%M,{v}", 10)), "has no year"),
        (format!("n,when,load\n{}", body("{n},%G-W%V/%u/%H,{v}", 10)), "isn't a time in a known form"),
        ("time,value\r2023-05-01,1\r2023-05-02,high\r".to_owned(), "line 3: \"high\""),
        (format!("time;value\n2023-04-30 23:00;4\n{rows}"), "line 2: this row is separated by ';'"),
        (format!("time,value\n{rows}May 2 2023;4\n"), "line 12: this row is separated by ';'"),
        (format!("time,value\n{}", body("\"%F %T,{v}\"", 10)), "the whole row is in quotes"),
        (format!("time,value\n{}", body("1.6829E+09,{v}", 10)), "a spreadsheet has rounded the times"),
        (format!("order,value\n{}", body("{n},{v}", 10)), "no column has times"),
        ("PK\x03\x04".to_owned(), "save the sheet as CSV"),
    ] {
        let error = analyze(text.as_bytes()).expect_err(&text).to_string();
        assert!(error.contains(cause), "{error}:\n{text}");
    }
}

#[test]
fn each_series_is_its_own_curve() {
    for (header, row, names, lag, name) in [
        ("time,host,value", "%F %T,@,{v}", ["web-1", "web-2"], 0, "web-1"),
        ("time,shop,state,load", "%F %T,@,up,{v}", ["north", "south"], 0, "north"),
        ("", "%F %T,@,{v}", ["north", "south"], 7, "north"),
        ("itemid,clock,value,ns", "@,%s,{v},{n}", ["23296", "23297"], 30, "itemid 23296"),
        ("time,load,core", "%F %T,{v},@", ["0", "1"], 0, "core 0"),
        ("itemid;clock;value", "@;%s;{c}", ["23.296", "23.297"], 30, "23.296"),
        ("time,core,load", "%F %T,@,{v}", ["0", "1"], 0, "core 0"),
    ] {
        // The first series rises to what is usual for the second.
        let low = |n: i64| {
            line(&row.replace('@', names[0]), START + n * 60, n, if n == 100 { 900.5 } else { value(n) })
        };
        let high = |n: i64| line(&row.replace('@', names[1]), START + n * 60 + lag, n, 860.0 + value(n));
        let in_turns: String = (0..200).flat_map(|n| [low(n), high(n)]).collect();
        for rows in [in_turns, (0..200).map(low).chain((0..200).map(high)).collect()] {
            let text = format!("{header}\n{rows}");
            let found = report(&text);
            assert_eq!(
                (found.series.len(), found.points.len(), found.anomalies.len()),
                (2, 400, 1),
                "{row}: {found}"
            );
            assert_eq!(found.anomalies[0].series.as_deref(), Some(name));
            assert_eq!((found.points[0].series, found.points[399].series), (Some(0), Some(1)));
            let one = analyze_with(
                text.as_bytes(),
                &Options { series: vec!["none".to_owned()], ..Options::default() },
            );
            assert_eq!(one.unwrap().series, []);
        }
    }
}

#[test]
fn a_state_is_no_series_and_repeated_times_get_a_note() {
    let row = |n: i64| line(if n % 9 < 2 { "%s,warn,{v}" } else { "%s,ok,{v}" }, START + n * 60, n, value(n));
    let found = report(&(0..100).map(row).collect::<String>());
    assert_eq!((found.series, found.notes), (vec![], vec![]));
    assert!(report(&body("%s,{v}", 10).repeat(2)).notes[0].starts_with("Times repeat in 10 of 20 rows"));
}

#[test]
fn series_may_come_from_left_to_right_or_from_prometheus() {
    let across =
        format!("name{}\ncpu{}\n", body(",%F %T", 6).replace('\n', ""), body(",{v}", 6).replace('\n', ""));
    assert_eq!(first(&report(&across)), (START, Some(value(0))));
    let series =
        |job: &str| format!(r#"{{"metric":{{"job":"{job}"}},"values":[[{START},"1"],[1682899260,"2"]]}}"#);
    let found = report(&format!(r#"{{"data":{{"result":[{},{}]}}}}"#, series("a"), series("b")));
    assert_eq!((first(&found), found.series[1].name.as_str()), ((START, Some(1.0)), "job=b"));
}

#[test]
fn a_counter_stays_one_when_summer_time_ends() {
    // 2023-10-29 00:00; at 03:00 the clock is set back.
    let row =
        |n: i64| line("%F %T,{v}", 1_698_537_600 + n * 300 - i64::from(n >= 36) * HOUR, n, (n * 600) as f64);
    let found = report(&(0..100).map(row).collect::<String>());
    assert!(found.counter && found.anomalies.is_empty(), "{found}");
    assert!(matches!(&found.notes[..], [note] if note.contains("2023-10-29 02:00 comes twice")), "{found}");
}

#[test]
fn a_guessed_encoding_is_named() {
    let rows = body("%F %T,{v}", ROWS);
    let headers: [(&[u8], &str, &str); 2] = [
        (b"\xca\xb1\xbc\xe4,\xb8\xba\xd4\xd8\n", "负载", "GBK"),
        (b"Zeit,Gr\xf6\xdfe\n", "Größe", "Windows-1252"),
    ];
    for (header, column, encoding) in headers {
        let report = analyze_with(&[header, rows.as_bytes()].concat(), &Options::default()).unwrap();
        assert!(report.column.as_deref() == Some(column) && report.notes[0].contains(encoding), "{report}");
    }
}
