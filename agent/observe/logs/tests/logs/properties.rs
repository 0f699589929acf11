//! What holds for every input.

use holdfast_logs::{
    Line, Rules,
    analyze::{Analyzer, Options},
    escape,
    miner::{Limits, Miner, OTHER},
    multiline::{Joiner, MAX_BYTES},
    secrets,
    watch::Watcher,
};
use proptest::prelude::*;

/// Pieces that mean something to a parser, in any order.
fn fragment() -> impl Strategy<Value = String> {
    let known = prop::sample::select(vec![
        "2024-01-02",
        "T",
        " ",
        "  ",
        "03:04:05",
        ".678",
        ",",
        "Z",
        "+02:00",
        "Jan",
        "Tue",
        "1704164645",
        "<13>",
        "<",
        ">",
        "[",
        "]",
        "(",
        ")",
        "{",
        "}",
        "\"",
        "'",
        "=",
        ":",
        ": ",
        "- ",
        "|",
        "/",
        "\\",
        "@",
        "..",
        "....",
        "INFO",
        "E",
        "error",
        "msg=",
        "level=",
        "{\"msg\":\"",
        "{\"log\":\"",
        "2024-01-02T03:04:05.678Z stdout P ",
        "2024-01-02T03:04:05.678Z stdout F ",
        "2024-01-02T03:04:05.678Z stderr P ",
        "\\n\"}",
        "sshd[1]:",
        "kernel:",
        "at ",
        "Caused by: ",
        "panic: ",
        "password=",
        "token: ",
        "://",
        "4111 1111 1111 1111",
        "4111",
        "ü",
        "日本",
        "\u{1b}",
        "\0",
        "\u{a0}",
        "0x1f",
        "10.0.0.1:80",
        "ff:ee:dd:cc",
        "user ",
        "root",
        "I0102 ",
        "1:M ",
        "GET /a?b=c",
        "Killed process",
        "true",
    ]);
    prop_oneof![8 => known.prop_map(str::to_owned), 1 => any::<char>().prop_map(String::from), 1 => "[a-z]{1,8}"]
}

fn text() -> impl Strategy<Value = String> {
    prop::collection::vec(fragment(), 0..24).prop_map(|parts| parts.concat())
}

fn cases(cases: u32) -> ProptestConfig {
    ProptestConfig { cases, failure_persistence: None, ..ProptestConfig::default() }
}

proptest! {
    #![proptest_config(cases(1000))]

    #[test]
    fn any_text_can_be_read(text in text()) {
        let line = Line::parse(&text);
        prop_assert!(line.message.len() <= text.len() + 2, "a message comes from its line");
        prop_assert!(!escape(&text).chars().any(char::is_control));
        secrets::mask(&text);
    }

    #[test]
    fn a_secret_is_masked_wherever_it_stands(before in text(), after in text()) {
        let text = format!("{before}password=hunter2 {after}");
        prop_assert!(!secrets::mask(&text).contains("hunter2"));
    }
}

proptest! {
    #![proptest_config(cases(100))]

    #[test]
    fn an_analysis_counts_every_line(lines in prop::collection::vec(prop_oneof![
        text().prop_map(|text| text.replace('\n', " ").into_bytes()),
        prop::collection::vec(any::<u8>().prop_filter("no line break", |&c| c != b'\n'), 0..80),
    ], 0..40)) {
        let analyze = || {
            let mut analyzer = Analyzer::new(Options { lines: true, written_at: Some(0) }, Rules::parse("").unwrap());
            lines.iter().for_each(|line| analyzer.add(line));
            analyzer.finish()
        };
        let report = analyze();
        let ids = report.lines.as_ref().unwrap();
        let is_utf16 = lines.first().is_some_and(|line| line.starts_with(b"\xff\xfe") || line.starts_with(b"\xfe\xff"));
        prop_assert!(is_utf16 || ids.len() == lines.len());
        prop_assert!(ids.iter().all(|&id| report.templates.iter().any(|template| template.id == id)));
        prop_assert!(!report.to_string().chars().any(|c| c.is_control() && c != '\n'));
        prop_assert_eq!(serde_json::to_string(&report).unwrap(), serde_json::to_string(&analyze()).unwrap());
    }

    #[test]
    fn a_miner_keeps_its_limits(messages in prop::collection::vec(text(), 0..200), templates in 4..20_usize) {
        let mut miner = Miner::new(Limits { templates, shapes: 40, old_ids: 10 });
        let mut other = Miner::new(Limits { templates, shapes: 40, old_ids: 10 });
        for message in &messages {
            let id = miner.add(message);
            prop_assert_eq!(id, other.add(message));
            prop_assert!(id == OTHER || miner.get(id).is_some());
            prop_assert!(miner.templates().count() <= templates + 1);
        }
        let count: u64 = miner.templates().map(|template| template.count).sum();
        prop_assert_eq!(count, messages.len() as u64, "every message is counted once");
    }

    #[test]
    fn joined_events_are_the_lines(lines in prop::collection::vec(text(), 0..60)) {
        let mut joiner = Joiner::default();
        let mut events: Vec<_> = lines.iter().filter_map(|line| joiner.push(line)).collect();
        events.extend(std::iter::from_fn(|| joiner.flush()));
        prop_assert_eq!(events.iter().map(|event| event.lines).sum::<usize>(), lines.len());
        prop_assert!(events.iter().all(|event| event.text.len() <= MAX_BYTES));
    }

    #[test]
    fn a_watcher_takes_any_time(events in prop::collection::vec((any::<i64>(), text()), 0..60)) {
        let mut watcher = Watcher::default();
        for (at, event) in &events {
            watcher.add(*at, event);
        }
    }
}
