//! Tests of each finding, and of files without any.

use super::*;

const NOW: WallTime = WallTime(1_769_860_800_000);

fn found(text: &str) -> Vec<(String, String)> {
    let variable = |name: &str| match name {
        "PATH" => Some("/nowhere:/usr/bin:/bin".to_owned()),
        "SET" => Some("x".to_owned()),
        "EMPTY" => Some(String::new()),
        _ => None,
    };
    let findings = findings("a.toml", text, &Host { now: NOW, variable: &variable });
    assert!(findings.iter().all(|finding| !finding.fix.is_empty()), "{findings:?}");
    findings.into_iter().map(|finding| (finding.place, finding.what)).collect()
}

fn is(found: &[(String, String)], expected: &[(&str, &str)]) {
    let found: Vec<(&str, &str)> =
        found.iter().map(|(place, what)| (place.as_str(), what.as_str())).collect();
    assert_eq!(found, expected);
}

#[test]
fn good_file_has_no_findings() {
    is(
        &found(
            r#"
            [channel.a]
            type = "console"
            failover = "b"
            [channel.b]
            type = "exec"
            command = ["sh", "-c", "cat"]
            [channel.c]
            type = "exec"
            command = ["/bin/sh"]
            [channel.d]
            type = "slack"
            url = { env = "SET" }
            [[route]]
            match = "severity >= warning"
            channels = ["a"]
            [[route.escalate]]
            after = "1m"
            channels = ["c"]
            [[route]]
            channels = ["d"]
            continue = true
            schedule = "s"
            [[route]]
            channels = ["d"]
            [schedule.s]
            timezone = "UTC"
            [[maintenance]]
            until = "2026-01-31T12:00:00.001Z"
            "#,
        ),
        &[],
    );
}

#[test]
fn unused_parts_are_found_in_the_order_of_the_file() {
    is(
        &found(
            "[schedule.idle]\ntimezone = \"UTC\"\n\
             [channel.used]\ntype = \"console\"\n\
             [channel.lost]\ntype = \"console\"\nfailover = \"lost_too\"\n\
             [channel.lost_too]\ntype = \"console\"\n\
             [[route]]\nchannels = [\"used\"]\n\
             [[route]]\nmatch = \"severity >= warning\"\nchannels = [\"used\"]\n\
             [[route]]\nchannels = [\"used\"]\n\
             [[maintenance]]\ncomment = \"c\"\nuntil = \"2026-01-31T12:00:00Z\"\n",
        ),
        &[
            ("a.toml:1", "schedule idle isn't used"),
            ("a.toml:5", "channel lost gets no alerts: no route leads to it"),
            ("a.toml:8", "channel lost_too gets no alerts: no route leads to it"),
            ("a.toml:12", "this route is never reached: the one in line 10 takes every alert"),
            ("a.toml:15", "this route is never reached: the one in line 10 takes every alert"),
            ("a.toml:19", "this maintenance has ended, and no longer suppresses alerts"),
        ],
    );
    let always = "[channel.a]\ntype = \"console\"\n[[route]]\nmatch = \" true \"\nchannels = [\"a\"]\n[[route]]\nchannels = [\"a\"]\n";
    assert_eq!(found(always).len(), 1);
}

#[test]
fn missing_files_variables_and_programs_are_found() {
    let directory = tempfile::tempdir().unwrap();
    let at = |name: &str| directory.path().join(name).display().to_string();
    for (name, mode) in [("open", 0o644), ("shut", 0o600), ("program", 0o755)] {
        fs::write(at(name), "x").unwrap();
        fs::set_permissions(at(name), fs::Permissions::from_mode(mode)).unwrap();
    }
    let text = |channel: &str| format!("{channel}\n[[route]]\nchannels = [\"a\"]\n");
    let secret = |place: &str| text(&format!("[channel.a]\ntype = \"slack\"\nurl = {place}"));
    let file = |name: &str| secret(&format!("{{ file = \"{}\" }}", at(name)));
    let what = |message: &str| format!("channel a, url: {message}");
    let only = |text: &str| match found(text).as_slice() {
        [(place, what)] => (place.clone(), what.clone()),
        other => panic!("{other:?}"),
    };
    let third = |what: String| ("a.toml:3".to_owned(), what);
    let missing = at("none");
    assert_eq!(only(&file("none")), third(what(&format!("there is no file {missing} on this host"))));
    let open = at("open");
    let readable = format!("every user of this host can read the secret's file {open}");
    assert_eq!(only(&file("open")), third(what(&readable)));
    is(&found(&file("shut")), &[]);
    let here = directory.path().display().to_string();
    assert_eq!(only(&file("")).1, what(&format!("{here}/ isn't a file")));
    for name in ["UNSET", "EMPTY"] {
        let unset = what(&format!("the variable {name} isn't set in your environment on this host"));
        assert_eq!(only(&secret(&format!("{{ env = \"{name}\" }}"))), third(unset));
    }
    let exec = |program: &str| text(&format!("[channel.a]\ntype = \"exec\"\ncommand = [\"{program}\"]"));
    is(&found(&exec(&at("program"))), &[]);
    for (program, message) in [
        (at("none"), format!("there is no program {missing} on this host")),
        (at("shut"), format!("\"{}\" isn't executable", at("shut"))),
        (here.clone(), format!("\"{here}\" is a directory")),
        ("ring --all".into(), "all of \"ring --all\" is taken as the program's name".to_owned()),
        (
            "no-such-program".into(),
            "there is no program no-such-program in this environment's PATH".to_owned(),
        ),
    ] {
        assert_eq!(only(&exec(&program)), third(format!("channel a, command: {message}")));
    }
    let hook = format!("[channel.a]\ntype = \"webhook\"\nurl = \"http://x\"\nca = \"{missing}\"");
    let message = format!("channel a, ca: there is no file {missing} on this host");
    assert_eq!(only(&text(&hook)), ("a.toml:4".to_owned(), message));
    let shown = format!("[channel.a]\ntype = \"webhook\"\nurl = \"http://x\"\nca = \"{open}\"");
    is(&found(&text(&shown)), &[]);
}

#[test]
fn of_all_findings_only_missing_files_are_reported_at_apply() {
    let text = "[channel.a]\ntype = 'slack'\nurl = { file = '/no/such/url' }\n\
                [channel.b]\ntype = 'slack'\nurl = { env = 'URL' }\n";
    let [found] = missing_secret_files("a.toml", text).try_into().unwrap();
    assert_eq!(found.what, "channel a, url: there is no file /no/such/url on this host");
}

#[test]
fn a_mistake_that_apply_would_refuse_is_a_finding() {
    let variable = |_: &str| None;
    let host = Host { now: NOW, variable: &variable };
    let finding = Finding {
        is_missing_file: false,
        place: "a.toml:1".into(),
        what: "unknown key chanel".into(),
        fix: "did you mean channel?".into(),
    };
    assert_eq!(findings("a.toml", "[chanel.a]", &host), [finding]);
    let broken = findings("a.toml", "x = = 1", &host);
    assert_eq!((broken.len(), broken[0].fix.as_str()), (1, "the file must be TOML"));
}

#[test]
fn one_mistake_doesnt_hide_the_others() {
    let text = r#"ack_url = "holdfast.example.com"
[channel.oncall]
type = "webhook"
url = "ftp://x"
langage = "en"
[chanel.screen]
type = "consol"
[channel.chat]
timeout = "5s"
[schedule.office]
timezone = "Mars/Base"
days = ["monday"]
from = "9:00"
[[route]]
match = "alart == 'x'"
channels = ["onccall", "screen", "pager"]
schedule = "ofice"
repeat = "soon"
[[route.escalate]]
channels = ["oncall"]
[[inhibit]]
sorce = "true"
target = "severity == info && node.matches('(')"
[[maintenance]]
comment = 5
[[rule]]
over = "node"
when = "x"
for = "1"
[watchdog]
url = "hc"
every = "1s"
"#;
    let found = found(text);
    let lines: Vec<usize> =
        found.iter().map(|(place, _)| place.rsplit(':').next().unwrap().parse().unwrap()).collect();
    let expected = [1, 4, 5, 6, 7, 8, 11, 12, 13, 15, 16, 16, 17, 18, 19, 22, 23, 24, 25, 26, 27, 29, 31, 32];
    assert_eq!(lines, expected, "{found:#?}");
    assert!(found.iter().any(|(_, what)| what.contains("unclosed group")), "{found:#?}");
    let document = Document::parse("a.toml", text).unwrap();
    assert!(super::super::read(&document).is_err(), "none of them can be applied");
}

#[test]
fn watchdog_secret_is_checked() {
    let found = found("[watchdog]\nevery = \"1m\"\nurl = { env = \"EMPTY\" }\n");
    is(
        &found,
        &[("a.toml:3", "watchdog, url: the variable EMPTY isn't set in your environment on this host")],
    );
}

#[test]
fn links_without_encryption_are_found() {
    let clear = "ack_url begins with http://, so links can be read in transit and then used to acknowledge";
    is(&found("\nack_url = \"http://holdfast.example.com\"\n"), &[("a.toml:2", clear)]);
    for fine in
        ["https://holdfast.example.com", "http://127.0.0.1:7401", "http://[::1]:7401", "http://localhost"]
    {
        is(&found(&format!("ack_url = \"{fine}\"\n")), &[]);
    }
}
