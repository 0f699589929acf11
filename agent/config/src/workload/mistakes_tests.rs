//! Tests that a workload file shows all of its mistakes, and each of them once.

use super::*;

/// Valid, with a key on each line. Many of its rules depend on other keys.
const FILE: &str = r#"[workload.shop]
kind = "replicas"
replicas = 2
priority = 60
ports.http = 8080
docker.image = "shop:3"
docker.ports.http = 80
docker.pull = "never"
docker.user = "shop"
docker.env.MODE = "prod"
resources.cpu = 0.5
resources.memory = "1GiB"
placement.spread = "zone"
update.rollback = false
hooks.pre_start.command = ["/bin/prepare"]
hooks.pre_start.timeout = "5s"
metrics.url = "http://127.0.0.1/metrics"
data.path = "/srv/shop"
data.backup.to = "/mnt/backup"
data.backup.every = "10m"
recovery.then = ["restore"]
recovery.on_isolation = "keep"
recovery.freeze_for = "1m"
recovery.stop_signal = "SIGQUIT"
recovery.restart.attempts = 1
[[workload.shop.check]]
http = "http://127.0.0.1/"
host = "shop"
interval = "2s"
[workload.report]
kind = "cron"
schedule = "0 2 * * *"
timezone = "Asia/Shanghai"
missed = "run"
deadline = "1h"
exec.command = ["/bin/report"]
exec.group = "shop"
[workload.web]
systemd.unit = "nginx"
"#;

fn lines_with_errors(text: &str) -> Vec<usize> {
    let mut lines: Vec<usize> =
        parse_all("w.toml", text).unwrap_err().iter().filter_map(FileError::line).collect();
    lines.sort_unstable();
    lines
}

/// The file with the lines changed for which `change` returns something. It gets a line's number, key and value.
fn changed(change: impl Fn(usize, &str, &str) -> Option<String>) -> String {
    let line = |(at, line): (usize, &str)| {
        let changed = line.split_once(" = ").and_then(|(key, value)| change(at + 1, key, value));
        changed.unwrap_or_else(|| line.to_owned()) + "\n"
    };
    FILE.lines().enumerate().map(line).collect()
}

fn lines_with_keys() -> Vec<usize> {
    (1..).zip(FILE.lines()).filter(|(_, line)| line.contains(" = ")).map(|(number, _)| number).collect()
}

#[test]
fn every_wrong_value_is_shown_in_one_run() {
    parse_all("w.toml", FILE).unwrap();
    let text = changed(|_, key, _| Some(format!("{key} = 1970-01-01")));
    assert_eq!(lines_with_errors(&text), lines_with_keys());
}

#[test]
fn one_wrong_value_causes_one_error() {
    for line in lines_with_keys() {
        let text = changed(|at, key, _| (at == line).then(|| format!("{key} = 1970-01-01")));
        assert_eq!(lines_with_errors(&text), [line], "{text}");
    }
}

#[test]
fn one_misspelled_key_causes_one_error() {
    for line in lines_with_keys() {
        for suffix in ["x", "_of_another_tool"] {
            let text = changed(|at, key, value| {
                // These names are the user's choice.
                let is_free = key.contains("ports.") || key.contains("env.");
                (at == line && !is_free).then(|| format!("{key}{suffix} = {value}"))
            });
            assert!(text == FILE || lines_with_errors(&text) == [line], "{text}");
        }
    }
    for section in ["ports", "docker", "data"] {
        let text = FILE.replace(&format!("\n{section}."), &format!("\n{section}x."));
        assert_eq!(lines_with_errors(&text).len(), 1, "{text}");
    }
    assert_eq!(lines_with_errors(&FILE.replace("[workload.", "[workloads.")), [1]);
}

#[test]
fn a_missing_key_is_shown_beside_other_mistakes() {
    let text = "[workload.a]\nprioriti = 1\n[workload.b]\nkind = \"cron\"\nschedule = \"x\"\ntimezone = \"y\"\nexec = {}";
    assert_eq!(lines_with_errors(text), [1, 2, 5, 6, 7]);
}

#[test]
fn a_suggested_name_is_accepted() {
    for (name, like) in [
        ("\"My App\"", "my-app"),
        ("web_1", "web-1"),
        ("shop.example", "shop-example"),
        ("\"网站\"", "web-1"),
    ] {
        let file = |name: &str| format!("[workload.{name}]\nexec.command = [\"a\"]");
        let error = parse("w.toml", &file(name)).unwrap_err().to_string();
        assert!(error.ends_with(&format!("like \"{like}\"")), "{error}");
        parse("w.toml", &file(like)).unwrap();
    }
}

#[test]
fn very_large_files_cause_few_and_short_errors() {
    let lines =
        |line: &str| (0..3_000).map(|n| line.replace('@', &n.to_string())).collect::<Vec<_>>().join("\n");
    let long = "x".repeat(100_000);
    for (text, most) in [
        (lines("[workload.w@]"), 1),
        (format!("[workload.a]\nexec.command = [\"a\"]\n{}", lines("ports.p@ = @")), 1),
        (format!("[workload.{long}]\n{}", lines("key@ = 1")), 210),
        (format!("[workload.a]\nkind = \"{long}\"\n{long} = 1"), 3),
    ] {
        let errors = parse_all("w.toml", &text).unwrap_err();
        assert!(errors.len() <= most && errors.iter().all(|error| error.to_string().len() < 1_100));
    }
    let channels = crate::alerting::parse("a.toml", &lines("[channel.c@]\nfailover = \"d@\""));
    assert!(channels.unwrap_err().to_string().contains("there are 3000 of them"));
}
