//! Parses the health checks of a workload: `[[workload.NAME.check]]`.

use super::{one_of, time};
use crate::{
    document::{FileError, Section},
    mistakes::Mistakes,
    names::check_address,
};
use cluster_core::{
    any_error::{AnyError, format_err},
    ledger::{self, Probe},
    limits::CHECKS_MAX,
};
use reqwest::Url;

const KINDS: [&str; 4] = ["http", "tcp", "grpc", "exec"];
const KEYS: [&str; 11] = [
    "http",
    "tcp",
    "grpc",
    "exec",
    "interval",
    "timeout",
    "failures",
    "start_period",
    "host",
    "contains",
    "on_failure",
];

/// The checks of a workload, by their `on_failure`.
#[derive(Default)]
pub(super) struct Checks {
    pub restarting: Vec<ledger::CheckSpec>,
    pub alerting: Vec<ledger::CheckSpec>,
}

impl Checks {
    pub fn all(&self) -> impl Iterator<Item = &ledger::CheckSpec> {
        self.restarting.iter().chain(&self.alerting)
    }
}

pub(super) fn checks(workload: &Section<'_>, mistakes: &mut Mistakes) -> Checks {
    let mut specs = Checks::default();
    for section in mistakes.or_default(workload.sections("check")) {
        if mistakes.is_full() {
            break;
        }
        let only_alerts =
            mistakes.or_default(one_of(&section, "on_failure", &[("restart", false), ("alert", true)], &[]));
        let Some(check) = check(&section, mistakes) else { continue };
        let (kind, target) = (check.probe.kind(), check.probe.target());
        if specs.all().any(|other| other.probe == check.probe) {
            mistakes.add(section.bad(kind, format!("{target} is checked twice; take one check out")));
        } else if specs.all().count() == CHECKS_MAX {
            mistakes
                .add(section.bad(kind, format!("a workload has at most {CHECKS_MAX} checks; take it out")));
            break;
        } else if only_alerts == Some(true) {
            specs.alerting.push(check);
        } else {
            specs.restarting.push(check);
        }
    }
    specs
}

/// `None` after a mistake in what it asks.
fn check(section: &Section<'_>, mistakes: &mut Mistakes) -> Option<ledger::CheckSpec> {
    mistakes.only(section, &KEYS);
    let probe = kind(section, mistakes).and_then(|kind| {
        let host = mistakes.value(host(section, kind));
        let probe = mistakes.value(probe(section, kind, host.clone().flatten()));
        host.and(probe)
    });
    let interval_ms = mistakes.or_default(time(section, "interval", 1_000..=3_600_000));
    let timeout_ms = mistakes.or_default(time(section, "timeout", 10..=600_000));
    let failures = mistakes.or_default(section.number_in("failures", 1..=1_000));
    let start_period_ms = mistakes.or_default(time(section, "start_period", 0..=86_400_000));
    let usual = ledger::CheckSpec::new(probe?);
    Some(ledger::CheckSpec {
        interval_ms: interval_ms.unwrap_or(usual.interval_ms),
        timeout_ms: timeout_ms.unwrap_or(usual.timeout_ms),
        failures: failures.unwrap_or(usual.failures),
        start_period_ms: start_period_ms.unwrap_or(usual.start_period_ms),
        ..usual
    })
}

fn kind(section: &Section<'_>, mistakes: &mut Mistakes) -> Option<&'static str> {
    let given: Vec<&str> = KINDS.into_iter().filter(|kind| section.has(kind)).collect();
    match given[..] {
        [kind] => return Some(kind),
        [] if KINDS.iter().any(|kind| section.may_be_misspelled(kind, &KEYS)) => {}
        [] => {
            let example = "add http = \"http://127.0.0.1:8080/health\", or tcp or grpc = \"127.0.0.1:8080\"";
            mistakes.add(section.wrong(format!("has no target; {example}")));
        }
        [first, second, ..] => {
            let what = format!("this check has {first} already; write another [[check]] for it");
            mistakes.add(section.bad(second, what));
        }
    }
    None
}

fn probe(section: &Section<'_>, kind: &str, host: Option<String>) -> Result<Probe, FileError> {
    let contains = contains(section, kind)?;
    if kind == "exec" {
        let command = section.texts(kind)?.unwrap_or_default();
        if command.first().is_none_or(String::is_empty) || command.iter().any(|word| word.contains('\0')) {
            let what = "the program is missing; write [\"/path/of/program\", \"argument\"]";
            return Err(section.bad(kind, what));
        }
        return Ok(Probe::Exec(command));
    }
    let target = section.text(kind)?.unwrap_or_default().trim().to_owned();
    let address = |address: &str| check_address(address).map_err(|why| section.bad(kind, why));
    match kind {
        "http" => check_url(&target)
            .map(|()| Probe::http(target, host, contains))
            .map_err(|why| section.bad(kind, why)),
        "tcp" => address(&target).map(|()| Probe::Tcp(target)),
        _ => address(target.split('/').next().unwrap_or_default()).map(|()| Probe::Grpc(target)),
    }
}

/// The text that the page of an HTTP check must have.
fn contains(section: &Section<'_>, kind: &str) -> Result<Option<String>, FileError> {
    match section.text("contains")? {
        Some(_) if kind != "http" => {
            Err(section.bad("contains", "only an http check reads a page; take it out"))
        }
        Some(text) if text.is_empty() || text.contains(char::is_control) => {
            Err(section.bad("contains", "write one line of text that the page has"))
        }
        text => Ok(text),
    }
}

/// The `Host` header of an HTTP check.
fn host(section: &Section<'_>, kind: &str) -> Result<Option<String>, FileError> {
    let Some(host) = section.text("host")?.map(|host| host.trim().to_owned()) else { return Ok(None) };
    if kind != "http" {
        return Err(section.bad("host", "only an http check sends a Host header; take it out"));
    }
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._:[]".contains(&byte);
    if host.is_empty() || !host.bytes().all(is_allowed) {
        let what = format!(
            "\"{}\" isn't the name of a host; write one like \"shop.example.com\"",
            host.escape_debug()
        );
        return Err(section.bad("host", what));
    }
    Ok(Some(host))
}

pub(super) fn check_url(text: &str) -> Result<(), AnyError> {
    let url = Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https") && url.has_host());
    match url {
        None if text.contains('$') => Err(format_err!(
            "variables aren't replaced in a URL; for an assigned port, use an exec check that reads the variable"
        )),
        None => Err(format_err!(
            "\"{}\" isn't a URL; write one like \"http://127.0.0.1:8080/health\"",
            text.escape_debug()
        )),
        Some(url) if !url.username().is_empty() || url.password().is_some() => {
            Err(format_err!("`workload show` prints it, so it can't have a user or password; take them out"))
        }
        Some(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{convert::ToWire as _, workload::parse};
    use holdfast_proto::v1::{CheckKind, CheckSpec};

    fn file(checks: &str) -> String {
        format!("[workload.web]\nexec.command = [\"/bin/true\"]\n{checks}")
    }

    fn read(checks: &str) -> Vec<CheckSpec> {
        parse("w.toml", &file(checks)).unwrap().remove(0).checks
    }

    #[test]
    fn a_target_is_enough() {
        let checks = read("[[workload.web.check]]\ntcp = \"127.0.0.1:80\"\n");
        let usual: CheckSpec = ledger::CheckSpec::new(Probe::Tcp("127.0.0.1:80".to_owned())).to_wire();
        assert_eq!(checks, [usual]);
        assert_eq!(read(""), []);
    }

    #[test]
    fn several_checks_with_all_keys_are_read() {
        let checks = read(
            "[[workload.web.check]]\nhttp = \" https://localhost:8443/health?deep=1 \"\ninterval = \"1s\"\n\
             timeout = \"500ms\"\nfailures = 5\nstart_period = \"2m\"\n\
             [[workload.web.check]]\ngrpc = \"[::1]:50051/shop.Cart\"\n",
        );
        let http = CheckSpec {
            kind: CheckKind::Http.into(),
            target: "https://localhost:8443/health?deep=1".to_owned(),
            interval_ms: 1_000,
            timeout_ms: 500,
            failures: 5,
            start_period_ms: 120_000,
            command: Vec::new(),
            host: None,
            contains: None,
            on_failure: holdfast_proto::v1::CheckFailureAction::Restart.into(),
        };
        assert_eq!(checks[0], http);
        assert_eq!((checks[1].kind(), checks[1].target.as_str()), (CheckKind::Grpc, "[::1]:50051/shop.Cart"));
    }

    #[test]
    fn every_mistake_has_an_error() {
        for (check, sentence) in [
            (
                "interval = \"1s\"",
                "w.toml:3: [workload.web.check] has no target; add http = \"http://127.0.0.1:8080/health\", or tcp or \
                 grpc = \"127.0.0.1:8080\"",
            ),
            (
                "http = \"127.0.0.1:8080\"",
                "w.toml:4: workload.web.check.http: \"127.0.0.1:8080\" isn't a URL; write one like \
                 \"http://127.0.0.1:8080/health\"",
            ),
            (
                "http = \"http://a:secret@localhost/\"",
                "w.toml:4: workload.web.check.http: `workload show` prints it, so it can't have a user or password; take \
                 them out",
            ),
            (
                "tcp = \"localhost\"",
                "w.toml:4: workload.web.check.tcp: \"localhost\" has no port; write it as HOST:PORT",
            ),
            (
                "tcp = \"a:1\"\nhttp = \"http://a\"",
                "w.toml:4: workload.web.check.tcp: this check has http already; write another [[check]] for it",
            ),
            (
                "exec = []",
                "w.toml:4: workload.web.check.exec: the program is missing; write [\"/path/of/program\", \"argument\"]",
            ),
            (
                "tcp = \"a:1\"\ninterval = \"100ms\"",
                "w.toml:5: workload.web.check.interval: \"100ms\" is out of range; use 1000ms to 3600s",
            ),
            (
                "tcp = \"a:1\"\n[[workload.web.check]]\ntcp = \"a:1\"",
                "w.toml:6: workload.web.check.tcp: a:1 is checked twice; take one check out",
            ),
        ] {
            let text = file(&format!("[[workload.web.check]]\n{check}\n"));
            assert_eq!(parse("w.toml", &text).unwrap_err().to_string(), sentence);
        }
    }
}
