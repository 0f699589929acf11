use super::*;

/// 2024-01-02 03:04:05 UTC.
const AT: i64 = 1_704_164_645_000;

fn time(text: &str) -> Option<Time> {
    Line::parse(text).time
}

#[test]
fn reads_times() {
    for (text, expected) in [
        ("2024-01-02T03:04:05Z x", Time::Utc(AT)),
        ("2024-01-02T03:04:05.678901Z x", Time::Utc(AT + 678)),
        ("2024-01-02T05:04:05+02:00 x", Time::Utc(AT)),
        ("2024-01-02 03:04:05 x", Time::Local(AT)),
        ("2024-01-02 03:04:05,678 x", Time::Local(AT + 678)),
        ("2024-01-02 03:04:05.678 UTC x", Time::Utc(AT + 678)),
        ("2024/01/02 03:04:05 x", Time::Local(AT)),
        ("[2024-01-02 03:04:05] x", Time::Local(AT)),
        ("24/01/02 03:04:05 INFO x", Time::Local(AT)),
        ("240102 030405 17 INFO x", Time::Local(AT)),
        ("240102  3:04:05 x", Time::Local(AT)),
        ("240102 03:04:05 x", Time::Local(AT)),
        ("10.0.0.1 - - [02/Jan/2024:03:04:05 +0000] \"GET / HTTP/1.1\" 200 7", Time::Utc(AT)),
        ("20240102-03:04:05:678 x", Time::Local(AT + 678)),
        ("2024-01-02-03.04.05.678901 x", Time::Local(AT + 678)),
        ("02/Jan/2024:03:04:05 +0000 x", Time::Utc(AT)),
        ("02-Jan-2024 03:04:05.678 x", Time::Local(AT + 678)),
        ("1:M 02 Jan 2024 03:04:05.678 * x", Time::Local(AT + 678)),
        ("[Tue Jan 02 03:04:05.678901 2024] [core:error] x", Time::Local(AT + 678)),
        ("Tue Jan  2 03:04:05 UTC 2024 x", Time::Local(AT)),
        ("Tue, 02 Jan 2024 03:04:05 GMT x", Time::Utc(AT)),
        ("Jan 02, 2024 3:04:05 AM x", Time::Local(AT)),
        ("1704164645 INFO x", Time::Utc(AT)),
        ("1704164645.678 INFO x", Time::Utc(AT + 678)),
        ("1704164645678 INFO x", Time::Utc(AT + 678)),
        ("Jan  2 03:04:05 host x[1]: y", Time::Yearless { month: 1, day: 2, day_ms: 11_045_000 }),
        (
            "Jan  2 03:04:05 host kernel: [   12.345678] x",
            Time::Yearless { month: 1, day: 2, day_ms: 11_045_000 },
        ),
        ("03:04:05.678 INFO x", Time::OfDay(11_045_678)),
        ("[   12.345678] x", Time::SinceStart(12_345)),
    ] {
        assert_eq!(time(text), Some(expected), "{text}");
    }
}

#[test]
fn ignores_what_is_no_time() {
    for text in [
        "17 errors",
        "1704164645 bytes received",
        "May I?",
        "2024 was a year",
        "12/ab",
        "99999999-x",
        "Sun",
        "",
    ] {
        assert_eq!(Line::parse(text), Line { message: text.into(), ..Line::default() });
    }
}

#[test]
fn completes_times_without_a_year() {
    let time = Time::Yearless { month: 1, day: 2, day_ms: 11_045_000 };
    let year = 366 * 86_400_000;
    assert_eq!(time.millis(Some(AT)), Some(AT));
    assert_eq!(time.millis(Some(AT + year - 1000)), Some(AT + year), "the clocks may differ");
    assert_eq!(time.millis(Some(AT + year / 2)), Some(AT));
    assert_eq!(time.millis(None), None);
    let leap_day = Time::Yearless { month: 2, day: 29, day_ms: 0 };
    assert!(leap_day.millis(Some(AT + year * 2)).is_some());
}

/// Level, process or component, pid, thread and message.
#[test]
fn reads_headers() {
    for (text, level, origin, pid, thread, message) in [
        ("Jan  2 03:04:05 web1 sshd[812]: Accepted", "", "sshd", 812, "", "Accepted"),
        ("<27>Jan  2 03:04:05 web1 app: failed", "error", "app", 0, "", "failed"),
        ("<27>1 2024-01-02T03:04:05.678Z web1 app 7 - - it failed", "error", "app", 7, "", "it failed"),
        ("<30>1 2024-01-02T03:04:05Z web1 app - ID4 [x@1 a=\"b\"] ready", "info", "app", 0, "", "ready"),
        ("2024-01-02T03:04:05.678901+00:00 web1 cron[7]: run", "", "cron", 7, "", "run"),
        ("Jan  2 03:04:05 web1 kernel: [   12.345678] eth0: up", "", "kernel", 0, "", "eth0: up"),
        ("Jan  2 03:04:05 h kernel: [    5.1] eth0: up", "", "kernel", 0, "", "eth0: up"),
        (
            "E0102 03:04:05.678901      17 server.go:81] it failed",
            "error",
            "server.go:81",
            17,
            "",
            "it failed",
        ),
        (
            "2024-01-02 03:04:05,678 ERROR [main] c.e.App - it failed",
            "error",
            "c.e.App",
            0,
            "main",
            "it failed",
        ),
        (
            "2024-01-02 03:04:05.678 [main] WARN  com.example.App - slow",
            "warning",
            "com.example.App",
            0,
            "main",
            "slow",
        ),
        (
            "2024-01-02 03:04:05.678  INFO 17 --- [           main] c.e.MyApp : Started",
            "info",
            "c.e.MyApp",
            17,
            "main",
            "Started",
        ),
        ("2024-01-02 03:04:05,678 - my.logger - WARNING - slow", "warning", "my.logger", 0, "", "slow"),
        ("WARNING:root:slow", "warning", "root", 0, "", "slow"),
        (
            "2024/01/02 03:04:05 [error] 31#31: *1 open() failed",
            "error",
            "",
            0,
            "",
            "31#31: *1 open() failed",
        ),
        (
            "2024-01-02 03:04:05.678 UTC [17] ERROR:  no such table",
            "error",
            "postgres",
            17,
            "",
            "no such table",
        ),
        (
            "2024-01-02T03:04:05.678901Z 0 [Warning] [MY-010068] [Server] CA",
            "warning",
            "mysqld",
            0,
            "Server",
            "CA",
        ),
        (
            "1:M 02 Jan 2024 03:04:05.678 # Server initialized",
            "warning",
            "redis",
            0,
            "",
            "Server initialized",
        ),
        ("01-02 03:04:05.678  17  18 E Tag: it failed", "error", "", 18, "", "Tag: it failed"),
        (
            "2024-01-02 03:04:05,678 - INFO  [main:Config@101] - read 3",
            "info",
            "",
            0,
            "main:Config@101",
            "read 3",
        ),
        (
            "[Tue Jan 02 03:04:05 2024] [error] [client 10.0.0.1] gone",
            "error",
            "",
            0,
            "",
            "[client 10.0.0.1] gone",
        ),
        ("[ERROR] it failed", "error", "", 0, "", "it failed"),
        ("web_1  | 2024-01-02 03:04:05 INFO ready", "info", "", 0, "", "ready"),
        ("2024-01-02T03:04:05.678Z ERROR app::run: it failed", "error", "app::run", 0, "", "it failed"),
        ("it failed", "", "", 0, "", "it failed"),
    ] {
        let line = Line::parse(text);
        let found = (
            line.level.map_or("", Level::name),
            line.process.or(line.component).unwrap_or_default(),
            line.pid.unwrap_or(0),
            line.thread.unwrap_or_default(),
            line.message,
        );
        assert_eq!(found, (level, origin.into(), pid, thread.into(), message.into()), "{text}");
    }
}

#[test]
fn reads_structured_lines() {
    for (text, at, level, message) in [
        (
            r#"{"ts":1704164645.678,"level":"error","msg":"it failed","error":"no disk"}"#,
            678,
            "error",
            "it failed: no disk",
        ),
        (r#"{"time":"2024-01-02T03:04:05Z","severity":"WARNING","message":"a\tb"}"#, 0, "warning", "a\tb"),
        (r#"{"level":50,"time":1704164645678,"pid":7,"msg":"it failed"}"#, 678, "error", "it failed"),
        (
            r#"{"log":"ERROR it failed\n","stream":"stderr","time":"2024-01-02T03:04:05.678Z"}"#,
            678,
            "error",
            "it failed",
        ),
        (
            r#"{"log":"{\"level\":\"warn\",\"msg\":\"slow\"}\n","stream":"stdout","time":"2024-01-02T03:04:05Z"}"#,
            0,
            "warning",
            "slow",
        ),
        (
            r#"{"Timestamp":"2024-01-02T03:04:05.6784494Z","Level":"Error","MessageTemplate":"Order {Id} lost","RenderedMessage":"Order 5 lost"}"#,
            678,
            "error",
            "Order 5 lost",
        ),
        (
            r#"{"@t":"2024-01-02T03:04:05Z","@l":"Information","@mt":"Order {Id} sent"}"#,
            0,
            "info",
            "Order {Id} sent",
        ),
        (
            r#"{"@t":"2024-01-02T03:04:05Z","@l":"Fatal","@m":"it failed","@x":"no disk"}"#,
            0,
            "critical",
            "it failed: no disk",
        ),
        (
            r#"{"__REALTIME_TIMESTAMP":"1704164645678000","PRIORITY":"3","SYSLOG_IDENTIFIER":"app","MESSAGE":"it failed"}"#,
            678,
            "error",
            "it failed",
        ),
        (
            r#"{"__REALTIME_TIMESTAMP":"1704164645678000","PRIORITY":"6","MESSAGE":[105,116,32,114,97,110]}"#,
            678,
            "info",
            "it ran",
        ),
        (
            r#"{"timestamp":"2024-01-02T03:04:05Z","level":"WARN","fields":{"message":"slow"},"target":"shop"}"#,
            0,
            "warning",
            "slow",
        ),
        (r#"{"time":"2024-01-02T03:04:05Z","severity_text":"INFO","body":"ready"}"#, 0, "info", "ready"),
        (
            r#"{"time":"2024-01-02T03:04:05Z","priority":1,"level":"info","msg":"a","body":"b"}"#,
            0,
            "info",
            "a",
        ),
        (
            r#"{"version":"1.1","timestamp":1704164645.678,"level":4,"short_message":"slow"}"#,
            678,
            "warning",
            "slow",
        ),
        (
            r#"time="2024-01-02T03:04:05Z" level=warning msg="it \"failed\"" id=7"#,
            0,
            "warning",
            "it \"failed\"",
        ),
    ] {
        let line = Line::parse(text);
        assert_eq!(line.time, Some(Time::Utc(AT + at)), "{text}");
        assert_eq!((line.level.map_or("", Level::name), &*line.message), (level, message), "{text}");
    }
    for text in [r#"{"a":1}"#, "{x}", "a=1 b=2", "user=root failed"] {
        assert_eq!(Line::parse(text).message, text);
    }
}

#[test]
fn reads_json_and_logfmt_after_a_prefix() {
    for prefix in [
        "2024-01-02T03:04:05.000000000Z ",
        "2024-01-02T03:04:05Z stderr F ",
        "2024-01-02 03:04:05\t",
        "[2024-01-02 03:04:05] ",
        "2024-01-02T03:04:05Z shop: ",
        "Jan  2 03:04:05 web1 shop[7]: ",
        "2024-01-02T03:04:05+00:00 web1 shop: ",
        "<14>1 2024-01-02T03:04:05Z web1 shop 7 - - ",
        "shop-1  | ",
        "shop-1  | 2024-01-02T03:04:05Z ",
    ] {
        let text = format!(r#"{prefix}{{"level":"error","msg":"no space","order":17}}"#);
        let line = Line::parse(&text);
        assert_eq!((line.level, &*line.message), (Some(Level::Error), "no space"), "{text}");
    }
    let line = Line::parse(r#"2024-01-02T03:04:05Z level=error msg="no space""#);
    assert_eq!(
        (line.time, line.level, &*line.message),
        (Some(Time::Utc(AT)), Some(Level::Error), "no space")
    );
    let quoted = Line::parse(r#"2024-01-02T03:04:05Z INFO received: {"level":"error","msg":"no space"}"#);
    assert_eq!(quoted.level, Some(Level::Info));
}

#[test]
fn a_level_in_brackets_may_follow_plain_names() {
    let line = Line::parse("2024-03-05 10:00:00 billing worker-1 [ERROR] invoice lost");
    assert_eq!((line.level, &*line.message), (Some(Level::Error), "billing worker-1 [ERROR] invoice lost"));
    assert_eq!(Line::parse("2024-03-05 10:00:00 reading section [config] now").level, None);
}
