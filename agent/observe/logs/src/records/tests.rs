use crate::analyze::{Analyzer, Format, Options, Report};
use crate::{Reader, Rules};

const PLAIN: &str = "2023-05-01 10:00:00.250 INFO order 1 \"paid\", thanks\n\
    2023-05-01 10:00:01.000 ERROR write /a: No space left on device\n";

fn analyze(text: &str, piece: usize) -> Report {
    let mut analyzer = Analyzer::new(Options { lines: true, written_at: None }, Rules::parse("").unwrap());
    text.as_bytes().chunks(piece).for_each(|bytes| analyzer.read(bytes));
    analyzer.finish()
}

fn lines(mut reader: Reader, text: &str) -> Vec<String> {
    let mut lines = Vec::new();
    reader.read(text.as_bytes(), &mut lines);
    reader.finish(&mut lines);
    lines
}

#[test]
fn the_times_of_a_spreadsheet_are_read_or_reported() {
    let report = |time: &str| analyze(&format!("Time;Message\n{time};disk is full\n"), 1000);
    for time in [
        "45047.25",
        "45047,25",
        "45047 0.25",
        "45047 6:00",
        "5/1/23 6:00",
        "01.05.23 06:00:00",
        "2023/5/1 6:00",
        "23/05/01 06:00:00",
        "=\"2023-05-01 06:00\"",
    ] {
        let report = report(time);
        assert_eq!(report.first_at.as_deref(), Some("2023-05-01T06:00:00.000Z"), "{time}");
        assert_eq!(report.time_notes.unreadable_times, None, "{time}");
        assert_eq!(report.to_string().contains("Excel"), time.starts_with("45047"), "{time}");
    }
    for time in ["00:01.3", "45:01.3", "1.68E+12", "########", "17", "2023/5/1 下午 6:00"] {
        assert!(report(time).to_string().contains("can't be read: 1."), "{time}");
    }
}

#[test]
fn an_export_gives_the_report_of_its_log() {
    let records = serde_json::json!([
        { "time": "2023-05-01 10:00:00.250", "level": "info", "message": "order 1 \"paid\", thanks", "n": [1, null] },
        { "time": "2023-05-01 10:00:01", "level": "error", "message": "write /a: No space left on device" },
    ]);
    let hits = records.as_array().unwrap().iter().map(|record| serde_json::json!({ "_source": record }));
    let loki = PLAIN.lines().map(|line| serde_json::json!({ "line": line }));
    let kibana = "\u{feff}\"@timestamp\",\"log.level\",message,host\r\n\
        \"May 1, 2023 @ 10:00:00.250\",info,\"order 1 \"\"paid\"\", thanks\",-\r\n\
        \"May 1, 2023 @ 10:00:01.000\",error,write /a: No space left on device,a\r\n";
    let excel = "sep=;\r\nDate;Time;Message\r\n2023-05-01;10:00:00.250;INFO order 1 \"paid\", thanks\r\n;;\r\n\
        2023-05-01;10:00:01;ERROR write /a: No space left on device";
    let expected = serde_json::to_value(analyze(PLAIN, 1000)).unwrap();
    for (text, format) in [
        (records.to_string(), Format::Array),
        (format!("{records:#}\n"), Format::Array),
        (hits.collect::<serde_json::Value>().to_string(), Format::Array),
        (loki.collect::<serde_json::Value>().to_string(), Format::Array),
        (format!("{:#}", PLAIN.lines().collect::<serde_json::Value>()), Format::Array),
        (kibana.to_owned(), Format::Table),
        (excel.to_owned(), Format::Table),
    ] {
        for piece in [1, 7, 1000] {
            let report = analyze(&text, piece);
            assert_eq!(report.format, Some(format), "{text}");
            assert_eq!(serde_json::to_value(Report { format: None, ..report }).unwrap(), expected, "{text}");
        }
    }
}

#[test]
fn other_text_stays_as_it_is() {
    for text in [
        "[INFO] ready\n[{\"a\":1}]",
        "[\"a\",\"b\"]\n[\"c\"]",
        "[\n\nnext",
        "\n\nlate",
        "time,value\n1,2",
        "12:00:01,time,message\nnext",
        "no end",
    ] {
        assert_eq!(lines(Reader::default(), text).join("\n"), text);
    }
    assert_eq!(lines(Reader::verbatim(), "time,message\n1,a"), ["time,message", "1,a"]);
}

#[test]
fn text_after_an_export_is_kept() {
    assert_eq!(lines(Reader::default(), "[{\"a\":1}]\nit failed"), ["{\"a\":1}", "it failed"]);
    assert_eq!(lines(Reader::default(), "[{\"a\":\"cut\nit failed"), ["{\"a\":\"cut", "it failed"]);
    assert_eq!(lines(Reader::default(), "[{\"a\":1,\nfatal error"), ["{\"a\":1,", "fatal error"]);
    assert_eq!(lines(Reader::default(), "time,message\nit failed"), ["it failed"]);
}

#[test]
fn a_title_or_a_comment_may_stand_before_an_export() {
    assert_eq!(analyze("Errors of May\r\n\r\nlevel,message\r\nerror,a\r\n", 5).format, Some(Format::Table));
    assert_eq!(lines(Reader::default(), "// saved\n[{\"a\":1}]"), ["// saved", "{\"a\":1}"]);
}

#[test]
fn a_date_that_may_have_the_day_first_is_reported() {
    for (date, expected) in
        [("01/05/2023", true), ("13/05/2023", false), ("05/05/2023", false), ("2023/05/01", false)]
    {
        let report = analyze(&format!("time,message\n{date} 10:00:00,ready\n"), 1000);
        assert_eq!(report.assumes_month_first, expected, "{date}");
    }
}

#[test]
fn a_table_is_followed_from_its_middle() {
    let read =
        lines(Reader::after(b"time,level,message\n2023"), "2023-05-01 10:00:00,error,\"lost\nat a\"\n");
    let line = crate::Line::parse(&read[0]);
    assert_eq!((&*line.message, line.level, &*read[1]), ("lost", Some(crate::Level::Error), "\tat a"));
}

/// Checks that the text holds one information at midnight of 14 March 2024, and one error five minutes later.
#[track_caller]
fn assert_two_events(text: &str) {
    for piece in [1, 1000] {
        let report = analyze(text, piece);
        let found: Vec<_> = report.templates.iter().map(|t| (&*t.template, t.count, t.level)).collect();
        let expected =
            [("all is well", 1, Some(crate::Level::Info)), ("disk lost", 1, Some(crate::Level::Error))];
        assert_eq!(found, expected, "{text}");
        assert!(report.first_at.unwrap().starts_with("2024-03-14T00:00:00"), "{text}");
        assert!(report.last_at.unwrap().starts_with("2024-03-14T00:05:00"), "{text}");
    }
}

#[test]
fn records_are_found_within_objects() {
    use serde_json::json;
    let a = json!({ "time": "2024-03-14T00:00:00Z", "level": "info", "message": "all is well" });
    let b = json!({ "time": "2024-03-14T00:05:00Z", "level": "error", "message": "disk lost" });
    assert_two_events(&format!("{a:#}\n{b:#}\n"));
    for wrapper in [
        json!({ "took": 3, "hits": { "hits": [{ "_source": a }, { "_source": b }] } }),
        json!({ "message": "ok", "logs": [a, b] }),
        json!({ "data": { "result": [
            { "stream": { "level": "info" }, "values": [["1710374400000000000", "INFO all is well"]] },
            { "stream": {}, "values": [["1710374700000000000", "ERROR disk lost"]] }] } }),
        json!({ "events": [{ "timestamp": 1_710_374_400_000_u64, "message": "INFO all is well" },
            { "timestamp": 1_710_374_700_000_u64, "message": "ERROR disk lost\n" }] }),
        json!({ "Records": [{ "eventTime": a["time"], "eventName": "all is well" },
            { "eventTime": b["time"], "eventName": "disk", "errorCode": "lost" }] }),
    ] {
        assert_two_events(&wrapper.to_string());
        assert_two_events(&format!("{wrapper:#}\n"));
    }
    let record = json!({ "level": "info", "msg": "sent", "events": [a] }).to_string();
    assert_eq!(lines(Reader::default(), &record), [record]);
}

#[test]
fn an_object_may_be_larger_than_a_record_or_cut_off() {
    let wrapper = serde_json::json!({ "hits": { "hits": vec![serde_json::json!({ "_source": { "msg": "ready" } }); 12_000] } });
    let text = wrapper.to_string();
    for (text, count) in
        [(&*text, 12_000), (&format!("{wrapper:#}"), 12_000), (&text[..text.len() - 9], 11_999)]
    {
        assert_eq!(
            lines(Reader::default(), text).iter().filter(|line| *line == "{\"msg\":\"ready\"}").count(),
            count
        );
    }
}

#[test]
fn events_of_windows_and_zabbix_have_levels_and_times() {
    for text in [
        r#"[{"LevelDisplayName":"Informationen","Level":4,"TimeCreated":"\/Date(1710374400000)\/","Message":"all is well"},
            {"Level":2,"LevelDisplayName":null,"TimeCreated":"/Date(1710374700000)/","Message":"disk lost"}]"#,
        r#"[{"EntryType":4,"TimeGenerated":"/Date(1710374400000)/","Message":"all is well"},
            {"EntryType":1,"TimeGenerated":"/Date(1710374700000)/","Message":"disk lost"}]"#,
        "#TYPE Event\r\nMessage,Level,TimeCreated,LevelDisplayName\r\n\
         \"all is well\r\nmore\",4,3/14/2024 12:00:00 AM,Information\r\ndisk lost,2,3/14/2024 12:05:00 AM,Error\r\n",
        "Level,Date and Time,Source\r\nInformation,3/14/2024 12:00:00 AM,App,\"all is well\r\n\r\nmore\"\r\n\
         Error,3/14/2024 12:05:00 AM,App,disk lost\r\n",
        "Ebene\tDatum und Uhrzeit\tQuelle\nInformationen\t14.03.2024 00:00:00\tApp\tall is well\n\nmore\n\
         Fehler\t14.03.2024 00:05:00\tApp\tdisk lost",
        "Severity,Time,Host,Problem\nInformation,2024-03-14 00:00:00,a,all is well\nHigh,2024-03-14 00:05:00,a,disk lost\n",
        "Tag;Zeit;Text;Art\n14.03.2024;00:00:00;all is well;INFO\n14.03.2024;00:05:00;disk lost;ERROR\n",
    ] {
        assert_two_events(text);
    }
}

#[test]
fn an_unclosed_quote_ends_at_the_next_row() {
    for message in ["disk lost", "\"disk lost\""] {
        assert_two_events(&format!(
            "time,level,message\n2024-03-14 00:00:00,info,\"all is well\n2024-03-14 00:05:00,error,{message}\n"
        ));
    }
}

#[test]
fn one_date_proves_the_order_of_all() {
    for (dates, first) in
        [(["04/03/2024", "14/03/2024"], "2024-03-04"), (["04/03/2024", "04/14/2024"], "2024-04-03")]
    {
        let [a, b] = dates;
        for text in [
            format!("time,message\n{a} 10:00:00,ready\n{b} 10:00:00,ready\n"),
            format!("{b} 10:00:00 ready\n{a} 10:00:00 ready\n"),
        ] {
            let report = analyze(&text, 7);
            assert!(report.first_at.unwrap().starts_with(first) && !report.assumes_month_first, "{text}");
        }
    }
}
