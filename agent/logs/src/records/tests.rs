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
