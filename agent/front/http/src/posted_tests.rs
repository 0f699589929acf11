//! Tests of how posts are parsed, and of the entries that they lead to.

use super::*;
use cluster_core::{
    ids::{LogId, RequestId},
    ledger::{Command, FEATURE_LEVEL},
};

const NOW: WallTime = WallTime(1_700_000_000_000);
const MINUTE: u64 = 60_000;

fn later(ms: u64) -> WallTime {
    WallTime(NOW.0 + ms)
}

fn one(json: &str) -> Posted {
    let post = parse(format!("[{json}]").as_bytes(), NOW).unwrap();
    assert!(post.refused.is_empty(), "{:?}", post.refused);
    post.alerts.into_iter().next().unwrap()
}

fn complaint(body: &str) -> String {
    parse(body.as_bytes(), NOW).map_or_else(|why| why.to_string(), |post| post.refused.join("; "))
}

fn apply(ledger: &mut Ledger, now: WallTime, entries: Vec<Body>) {
    for body in entries {
        let index = ledger.applied.index + 1;
        let (level, actor, request) = (FEATURE_LEVEL, "node:n1".to_owned(), RequestId(0));
        let command = Command { level, actor, request, proposed_at: now, caller: None, content: 0, body };
        ledger.apply(LogId { term: 1, index }, &command).unwrap();
    }
}

/// An alert as Prometheus posts it, which lasts until then.
fn disk_full(until: WallTime) -> Vec<Posted> {
    let ends_at = holdfast_notify::text::rfc3339(until);
    let json = format!(r#"{{"labels":{{"alertname":"DiskFull","node":"db-1"}},"endsAt":"{ends_at}"}}"#);
    vec![one(&json)]
}

#[test]
fn prometheus_alert_is_parsed() {
    let posted = one(
        r#"{"labels":{"alertname":"DiskFull","severity":"page","instance":"db-1:9100","job":"node","empty":""},
            "annotations":{"summary":" db-1 is full ","description":"97 % of /","runbook_url":"https://x"},
            "startsAt":"2023-11-14T22:00:00.5Z","endsAt":"2023-11-14T22:17:20+00:00",
            "generatorURL":"http://prometheus:9090/graph"}"#,
    );
    assert_eq!((posted.name.as_str(), posted.severity), ("DiskFull", Severity::Critical));
    assert_eq!(posted.summary, "db-1 is full");
    assert_eq!(posted.runbook.as_deref(), Some("https://x"));
    assert_eq!(posted.description, "97 % of /\nhttp://prometheus:9090/graph");
    let labels: Vec<&str> = posted.labels.keys().map(String::as_str).collect();
    assert_eq!(labels, ["instance", "job", "severity"]);
    assert_eq!(posted.labels["severity"], "page", "conditions can ask for the word that was posted");
    assert_eq!(posted.until, later(4 * MINUTE));
}

#[test]
fn severities_are_mapped() {
    for (theirs, ours) in [
        ("critical", Severity::Critical),
        ("Page", Severity::Critical),
        ("warning", Severity::Warning),
        ("info", Severity::Info),
        ("none", Severity::Warning),
        ("P1", Severity::Warning),
    ] {
        let posted = one(&format!(r#"{{"labels":{{"alertname":"A","severity":"{theirs}"}}}}"#));
        assert_eq!(posted.severity, ours, "{theirs}");
    }
    assert_eq!(one(r#"{"labels":{"alertname":"A"}}"#).severity, Severity::Warning);
}

#[test]
fn missing_summary_is_built_from_name_and_labels() {
    let text = |labels: &str| one(&format!(r#"{{"labels":{{"alertname":"Down"{labels}}}}}"#)).summary;
    assert_eq!(text(""), "Down");
    assert_eq!(
        text(r#","a":"1","b":"2","job":"node","instance":"db-1""#),
        "Down: instance db-1, job node, a 1"
    );
    let described = one(r#"{"labels":{"alertname":"A"},"annotations":{"description":"it is down"}}"#);
    assert_eq!(described.summary, "it is down");
}

#[test]
fn key_depends_on_all_labels() {
    let key = |labels: &str| one(&format!(r#"{{"labels":{{{labels}}}}}"#)).dedup_key;
    let reference = key(r#""alertname":"A","severity":"info","x":"1""#);
    assert!(reference.starts_with(POSTED_PREFIX) && reference.len() == POSTED_PREFIX.len() + 32);
    assert_eq!(key(r#""x":"1","empty":"","severity":"info","alertname":"A""#), reference);
    for other in [
        r#""alertname":"B","severity":"info","x":"1""#,
        r#""alertname":"A","severity":"page","x":"1""#,
        r#""alertname":"A","severity":"info","x":"2""#,
        r#""alertname":"A","severity":"info","x1":"""#,
        r#""alertname":"A","severity":"infox","1":"1""#,
    ] {
        assert_ne!(key(other), reference, "{other}");
    }
    let two = r#"[{"labels":{"alertname":"A"}},{"labels":{"alertname":"A"},"annotations":{"summary":"s"}}]"#;
    let parsed = parse(two.as_bytes(), NOW).unwrap().alerts;
    assert_eq!((parsed.len(), parsed[0].summary.as_str()), (1, "s"));
}

#[test]
fn end_is_limited() {
    let until = |ends_at: &str| one(&format!(r#"{{"labels":{{"alertname":"A"}}{ends_at}}}"#)).until;
    assert_eq!(until(""), later(5 * MINUTE));
    assert_eq!(until(r#","endsAt":null"#), later(5 * MINUTE));
    assert_eq!(until(r#","startsAt":"","endsAt":"""#), later(5 * MINUTE));
    assert_eq!(until(r#","endsAt":"0001-01-01T00:00:00Z""#), later(5 * MINUTE));
    assert_eq!(until(r#","endsAt":"2223-01-01T00:00:00Z""#), later(24 * 60 * MINUTE));
    assert!(until(r#","endsAt":"2023-11-14T22:13:19Z""#) < NOW);
}

#[test]
fn long_names_and_labels_are_cut() {
    let many: Vec<String> =
        (0..100).map(|n| format!(r#""label_{n:03}_{}":"{}""#, "x".repeat(90), "ü".repeat(3_000))).collect();
    let posted = one(&format!(r#"{{"labels":{{"alertname":"{}",{}}}}}"#, "A".repeat(200), many.join(",")));
    assert_eq!((posted.labels.len(), posted.name.len()), (LABELS_MAX, NAME_BYTES));
    assert!(posted.labels.iter().all(|(k, v)| k.len() <= NAME_BYTES && v.len() <= ALERT_LABEL_BYTES));
    let mut ledger = Ledger::default();
    apply(&mut ledger, NOW, news(&Ledger::default(), NOW, vec![posted]));
    assert_eq!(ledger.posted().count(), 1);
}

#[test]
fn invalid_alerts_are_refused_with_a_message() {
    assert!(
        complaint("{}")
            .starts_with("this isn't a JSON list of alerts as Alertmanager's API (v2) takes them: ")
    );
    assert!(complaint("[{\"labels\":{\"alertname\":5}}]").contains("alert 1 of the list can't be read"));
    assert_eq!(
        complaint(
            r#"[{"labels":{"alertname":"A"},"startsAt":"2023-11-14T22:00:00Z","endsAt":"2023-11-14T21:00:00Z"}]"#
        ),
        "alert 1 of the list ends before it starts: its endsAt is before its startsAt"
    );
    assert_eq!(
        complaint(r#"[{"labels":{"alertname":"A"}},{"labels":{"a":"b"}}]"#),
        "alert 2 of the list has no label alertname; every alert needs one"
    );
    assert_eq!(
        complaint(r#"[{"labels":{"alertname":"A"},"endsAt":"soon"}]"#),
        "alert 1 of the list has endsAt = \"soon\", which isn't a time; write RFC 3339"
    );
    let many = vec![r#"{"labels":{"alertname":"A"}}"#; ALERTS_PER_POST + 1].join(",");
    assert_eq!(complaint(&format!("[{many}]")), "513 alerts are too many; post at most 512 at once");
    let none = parse(b"[]", NOW).unwrap();
    assert!(none.alerts.is_empty() && none.refused.is_empty());
}

#[test]
fn invalid_alert_does_not_affect_the_others() {
    let mixed = r#"[{"labels":{"a":"b"}},{"labels":{"alertname":"A"}},7,{"labels":{"alertname":"B"},"endsAt":"x"},
        {"annotations":{}},{"labels":{"alertname":"C"}}]"#;
    let post = parse(mixed.as_bytes(), NOW).unwrap();
    let mut names: Vec<&str> = post.alerts.iter().map(|alert| alert.name.as_str()).collect();
    names.sort_unstable();
    assert_eq!((names, post.refused.len()), (vec!["A", "C"], 4));
}

#[test]
fn post_extends_an_alert_and_its_repetition_writes_nothing() {
    let mut ledger = Ledger::default();
    for minute in 0..60 {
        let now = later(minute * MINUTE);
        let entries = news(&ledger, now, disk_full(WallTime(now.0 + 4 * MINUTE)));
        assert_eq!(entries.len(), 1);
        apply(&mut ledger, now, entries);
        let (_, good_until) = ledger.posted().next().expect("it fires");
        assert_eq!(good_until.0, now.0 + 4 * MINUTE);
        assert!(news(&ledger, now, disk_full(good_until)).is_empty(), "another agent got the same post");
    }
    assert_eq!(ledger.alerts.len(), 1);
}

#[test]
fn earlier_end_counts_unless_it_is_that_of_a_previous_alert() {
    let mut ledger = Ledger::default();
    let post = |ledger: &mut Ledger, now_ms, until_ms| {
        let entries = news(ledger, later(now_ms), disk_full(later(until_ms)));
        apply(ledger, later(now_ms), entries);
        ledger.posted().next().map(|(_, until)| until.0 - NOW.0)
    };
    assert_eq!(post(&mut ledger, 10_000, 4 * MINUTE), Some(4 * MINUTE));
    assert_eq!(post(&mut ledger, 20_000, 30_000), Some(30_000));
    assert_eq!(post(&mut ledger, 21_000, 5_000), Some(30_000), "it ended before this one began");
    assert_eq!(post(&mut ledger, 25_000, 24_000), None);
    assert_eq!(post(&mut ledger, 26_000, 4 * MINUTE), Some(4 * MINUTE), "it fires again");
    assert_eq!(post(&mut ledger, 27_000, 24_000), Some(4 * MINUTE), "Prometheus repeats each end");
    assert_eq!(post(&mut ledger, 29_000, 28_000), None);
}

#[test]
fn resolution_is_written_once() {
    let mut ledger = Ledger::default();
    assert!(news(&ledger, NOW, disk_full(NOW)).is_empty(), "the alert isn't firing");
    apply(&mut ledger, NOW, news(&Ledger::default(), NOW, disk_full(later(MINUTE))));
    let ends = news(&ledger, NOW, disk_full(NOW));
    assert!(
        matches!(&ends[..], [Body::PostedEnded { summary, .. }] if summary == "DiskFull: node db-1: over")
    );
    apply(&mut ledger, NOW, ends);
    assert!(news(&ledger, NOW, disk_full(NOW)).is_empty());
    assert!(ledger.alerts.values().all(|alert| alert.ends_at.is_some()));
}
