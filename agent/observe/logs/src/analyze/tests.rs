use super::*;

const RULES: &str = r#"
[[rule]]
id = "full"
contains = ["no space left"]
pattern = 'no space left on (?<device>\w+)'
cause = "disk_full"
severity = "critical"
summary = "Disk {device} is full."
"#;

fn analyze(file: &[u8]) -> Report {
    let mut analyzer = Analyzer::new(Options { lines: true, written_at: None }, Rules::parse(RULES).unwrap());
    analyzer.read(file);
    analyzer.finish()
}

fn templates(report: &Report) -> Vec<(&str, u64)> {
    report.templates.iter().map(|template| (&*template.template, template.count)).collect()
}

const TEXT: &str = "\
2024-01-02T03:04:05Z INFO größe 1 geändert
2024-01-02T03:04:06Z INFO größe 2 geändert
2024-01-02T03:04:07Z ERROR write failed: no space left on sda
\tat Disk.write
";

#[test]
fn reports_templates_and_causes() {
    let report = analyze(TEXT.as_bytes());
    assert_eq!(templates(&report), [("größe <*> geändert", 2), ("write failed: no space left on sda", 1)]);
    assert_eq!(
        report.lines.as_deref(),
        Some(&[1, 1, 2, 2][..]),
        "a continuation line has the id of its event"
    );
    assert_eq!(report.templates[0].last_at.as_deref(), Some("2024-01-02T03:04:06.000Z"));
    assert_eq!(report.templates[1].level, Some(crate::Level::Error));
    let cause = &report.causes[0];
    assert_eq!(
        (&*cause.rule, &*cause.summary, cause.count, cause.first_line),
        ("full", "Disk sda is full.", 1, 3)
    );
}

#[test]
fn reads_any_encoding() {
    let expected = analyze(TEXT.as_bytes());
    let with_mark = [b"\xef\xbb\xbf", TEXT.as_bytes()].concat();
    let latin1: Vec<u8> = TEXT.chars().map(|c| c as u8).collect();
    let little: Vec<u8> =
        "\u{feff}".encode_utf16().chain(TEXT.encode_utf16()).flat_map(u16::to_le_bytes).collect();
    let big: Vec<u8> =
        "\u{feff}".encode_utf16().chain(TEXT.encode_utf16()).flat_map(u16::to_be_bytes).collect();
    let windows = TEXT.replace('\n', "\r\n").into_bytes();
    let returns = TEXT.replace('\n', "\r").into_bytes();
    for (name, file) in [
        ("no-break spaces", TEXT.replace(' ', "\u{a0}").into_bytes()),
        ("returns", returns),
        ("mark", with_mark),
        ("Latin-1", latin1),
        ("little", little),
        ("big", big),
        ("Windows", windows),
    ] {
        let report = analyze(&file);
        assert_eq!(templates(&report), templates(&expected), "{name}");
        assert_eq!(report.lines, expected.lines, "{name}");
    }
}

#[test]
fn a_utf_16_character_may_contain_the_byte_of_a_line_break() {
    // U+0A0A and U+010A.
    for bytes in [u16::to_le_bytes, u16::to_be_bytes] {
        let file: Vec<u8> = "\u{feff}a\u{a0a}b\u{10a}c\nd".encode_utf16().flat_map(bytes).collect();
        assert_eq!(analyze(&file).lines, Some(vec![1, 2]));
    }
}

#[test]
fn an_error_after_a_progress_bar_is_found_in_its_line() {
    let bar = "\rfetching 17 %".repeat(10_000);
    let report = analyze(format!("start\n{bar}\rERROR no space left on sda\nend\n").as_bytes());
    assert_eq!((report.line_count, report.lines.as_ref().map(Vec::len)), (3, Some(3)));
    assert!(report.to_string().contains("disk full: once, first in line 2"), "{report}");
}

#[test]
fn takes_long_lines_and_null_bytes() {
    let long = "x ".repeat(1 << 20);
    let report = analyze(format!("{long}\n\0\0\0ready\nready\n").as_bytes());
    assert_eq!(report.lines, Some(vec![2, 1, 1]));
    assert!(report.templates[1].template.len() <= 2 * 2048);
}

#[test]
fn the_text_form_is_narrow_and_harmless() {
    let file =
        format!("2024-01-02T03:04:05Z ERROR {} \u{1b}[2J no space left on sda\n", "long words ".repeat(30));
    let text = analyze(file.as_bytes()).to_string();
    assert!(text.lines().all(|line| line.chars().count() <= 100), "{text}");
    assert!(text.chars().all(|c| !c.is_control() || c == '\n'), "{text}");
    assert!(
        text.contains("critical  disk full: once, first in line 1 at 2024-01-02T03:04:05.000Z"),
        "{text}"
    );
}

#[test]
fn an_exception_after_information_is_an_error() {
    for trace in [
        "java.lang.OutOfMemoryError: no space left on sda\n\tat x.Y.z(Y.java:1)",
        "Traceback (most recent call last):\n  File \"a.py\", line 3, in f\nOSError: no space left on sda",
    ] {
        let report = analyze(format!("2024-01-02 03:04:05 INFO fine\n{trace}\n").as_bytes());
        assert_eq!(report.templates.len(), 2, "{report}");
        assert_eq!(report.templates[1].level, Some(crate::Level::Error), "{report}");
        assert_eq!(report.causes.len(), 1, "{report}");
        assert!(
            report.templates[1].template.ends_with("Error: no space left on sda"),
            "the exception: {report}"
        );
        assert!(report.lines.iter().flatten().skip(1).all(|&line| line == 2), "{report:?}");
    }
}

#[test]
fn errors_are_counted_by_the_level_of_each_line() {
    for line in [
        "2024-01-02 03:04:05 LEVEL request ID finished\n",
        "{\"level\":\"LEVEL\",\"msg\":\"request ID finished\"}\n",
    ] {
        let level = |id| if id == 7 { "ERROR" } else { "INFO" };
        let text: String =
            (0..100).map(|id| line.replace("LEVEL", level(id)).replace("ID", &id.to_string())).collect();
        let report = analyze(text.as_bytes());
        let levels: Vec<_> = report.templates[0].levels.iter().map(|(level, n)| (level.name(), *n)).collect();
        assert_eq!(levels, [("info", 99), ("error", 1)]);
        assert_eq!((report.templates[0].count, report.templates[0].level), (100, Some(crate::Level::Error)));
        let text = report.to_string();
        assert!(text.contains("        1 error    request <*> finished"), "{text}");
        assert!(text.contains("      100 info     request <*> finished"), "{text}");
    }
}

#[test]
fn one_kill_is_one_cause() {
    let kill = |pid: u32, minute: u32, limit: bool| {
        let (constraint, start) = if limit {
            ("CONSTRAINT_MEMCG,oom_memcg=/pod/abc", "Memory cgroup out")
        } else {
            ("CONSTRAINT_NONE,global_oom", "Out")
        };
        let lines = [
            "java invoked oom-killer: gfp_mask=0xcc0(GFP_KERNEL), order=0, oom_score_adj=0".to_owned(),
            format!("oom-kill:constraint={constraint},task_memcg=/pod/abc,task=java,pid={pid},uid=0"),
            format!("{start} of memory: Killed process {pid} (java) total-vm:5000kB, anon-rss:4000kB"),
        ];
        lines.map(|line| format!("Dec 20 10:{minute:02}:00 db1 kernel: [  345.678901] {line}\n")).concat()
    };
    let systemd = "Dec 20 10:07:01 db1 systemd[1]: web.service: A process of this unit has been killed by the OOM killer.
Dec 20 10:07:02 db1 systemd[1]: web.service: Failed with result 'oom-kill'.
";
    let causes = |text: &str| {
        let options = Options { lines: false, written_at: Some(1_797_870_000_000) };
        let mut analyzer = Analyzer::new(options, Rules::built_in());
        text.lines().for_each(|line| analyzer.add(line.as_bytes()));
        let causes = analyzer.finish().causes.into_iter();
        causes.map(|cause| (cause.summary, cause.count, cause.first_line)).collect::<Vec<_>>()
    };
    let limit = "java (pid 77) was killed because control group /pod/abc reached its memory limit.";
    let host = "The kernel killed java (pid 77) because memory ran out; it used 4000kB.";
    assert_eq!(causes(&kill(77, 0, true)), [(limit.to_owned(), 1, 1)]);
    assert_eq!(causes(&kill(77, 0, false)), [(host.to_owned(), 1, 1)]);
    // Kills that follow at once are two.
    assert_eq!(causes(&(kill(77, 7, true) + &kill(78, 7, true) + systemd)), [(limit.to_owned(), 2, 1)]);
    assert_eq!(causes(&(kill(77, 7, false) + &kill(78, 9, true))).len(), 2);
}

#[test]
fn reads_what_container_runtimes_store() {
    let text = "\
2024-01-02T03:04:05.1Z stderr F 2024-01-02 05:04:05 ERROR job 1 broke
2024-01-02T03:04:06.1Z stderr F 2024-01-02 05:04:06 ERROR job 2 broke
2024-01-02T03:04:07.1Z stderr F \tat x.Y.z(Y.java:1)
2024-01-02T03:04:08.1Z stdout P {\"level\":\"error\",\"msg\":\"a long
2024-01-02T03:04:08.2Z stderr F plain
2024-01-02T03:04:08.3Z stdout F  line\"}
2024-01-02T03:04:09.1Z stdout P no end";
    let report = analyze(text.as_bytes());
    assert_eq!(templates(&report), [("job <*> broke", 2), ("plain", 1), ("a long line", 1), ("no end", 1)]);
    assert_eq!(report.lines.as_deref(), Some(&[1, 1, 1, 3, 2, 3, 4][..]));
    assert_eq!(report.last_at.as_deref(), Some("2024-01-02T03:04:09.100Z"));
    assert_eq!(report.templates[2].level, Some(crate::Level::Error));
}

#[test]
fn the_text_form_says_that_times_are_read_as_utc() {
    for (time, expected) in
        [("2024-01-02 03:04:05", true), ("Jan  2 03:04:05 web1", true), ("2024-01-02T03:04:05+08:00", false)]
    {
        let report = analyze(format!("{time} app[1]: ready\n").as_bytes());
        assert_eq!(report.assumes_utc, expected, "{time}");
        assert_eq!(report.to_string().contains("are read as UTC"), expected, "{time}");
    }
}

#[test]
fn utf_16_without_a_mark_is_refused_with_the_remedy() {
    for (unit, name) in [u16::to_le_bytes, u16::to_be_bytes].into_iter().zip(["UTF-16LE", "UTF-16BE"]) {
        let marked: Vec<u8> = "\u{feff}".encode_utf16().chain(TEXT.encode_utf16()).flat_map(unit).collect();
        assert_eq!(super::describe_binary(&marked), None);
        assert!(super::describe_binary(&marked[2..]).unwrap().contains(&format!("iconv -f {name}")));
    }
}

#[test]
fn a_binary_file_is_described() {
    assert!(super::describe_binary(b"PK\x03\x04\x14\0").unwrap().contains("save the sheet as CSV"));
    assert!(super::describe_binary(&(1..=255).cycle().take(2000).collect::<Vec<u8>>()).is_some());
    for text in [&b""[..], b"\0\0\0\0\0\0ready\n", b"8=FIX\x019=5\x0135=0\x01", b"\xff\xfe\x10\x04\n\0"] {
        assert_eq!(super::describe_binary(text), None);
    }
}
