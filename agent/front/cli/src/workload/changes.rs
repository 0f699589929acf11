//! What `holdfast workload apply --dry-run` shows of a changed specification: each setting that differs, with the keys
//! and values of workload files.

use crate::{json, text::clean};
use cluster_core::{
    ledger::{CheckSpec, Probe},
    limits::clip,
};
use holdfast_config::{
    duration,
    workload::message::{from_wire, to_wire},
};
use holdfast_logs::secrets;
use holdfast_proto::v1::{
    AddressSpec, CloudSpec, SecretSource, Ulimit, Workload, WorkloadKind, WorkloadSpec, secret_source::Source,
};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The most settings that are shown, and the longest value.
const SHOWN_MAX: usize = 20;
const VALUE_BYTES: usize = 200;
/// What answers have instead of the value of a variable.
const HIDDEN: &str = "***";

/// Beginnings of names in the message, and what files have instead.
const KEYS: [(&str, &str); 12] = [
    ("rehearse_every", "rehearse.every"),
    ("docker.shm_bytes", "docker.shm_size"),
    ("docker.entrypoint.command", "docker.entrypoint"),
    ("data.size_bytes", "data.size"),
    ("recovery.restart_", "recovery.restart."),
    ("schedule.cron", "schedule"),
    ("schedule.timezone", "timezone"),
    ("exec.secrets.", "exec.env."),
    ("data.backup.keep_", "data.backup.keep."),
    ("postgresql.backup.keep_", "postgresql.backup.keep."),
    ("resources.cpu_millis", "resources.cpu"),
    ("resources.memory_bytes", "resources.memory"),
];

/// Switches of the message: their key in files, and its values for off and on, as JSON.
const SWITCHES: [(&str, &str, [&str; 2]); 8] = [
    ("recovery.keep_on_isolation", "recovery.on_isolation", ["\"stop\"", "\"keep\""]),
    ("recovery.restart_on_failure_only", "recovery.restart.on", ["\"always\"", "\"failure\""]),
    ("schedule.run_missed", "missed", ["null", "\"run\""]),
    ("docker.ignore_healthcheck", "docker.healthcheck", ["null", "false"]),
    ("no_data", "data", ["null", "\"none\""]),
    ("data.backup.no_password", "data.backup.password", ["null", "\"none\""]),
    ("postgresql.backup.no_password", "postgresql.backup.password", ["null", "\"none\""]),
    ("postgresql.archive.no_password", "postgresql.archive.password", ["null", "\"none\""]),
];

/// Only what is set.
type Settings = BTreeMap<String, Value>;

/// One line for each setting, such as `exec.env.LEVEL: "info" becomes "debug"`. Secrets are masked.
pub fn differences(before: &WorkloadSpec, after: &WorkloadSpec) -> Vec<String> {
    let (old, new) = (settings(before), settings(after));
    let names: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
    let is_hidden =
        |name: &&String| old.get(*name).is_some_and(|value| value == HIDDEN) && new.contains_key(*name);
    let (hidden, changed): (Vec<&String>, Vec<&String>) =
        names.into_iter().filter(|name| old.get(*name) != new.get(*name)).partition(is_hidden);
    let text = |settings: &Settings, name: &str| settings.get(name).map(Value::to_string);
    let mut lines: Vec<String> = changed
        .iter()
        .map(|name| line(name, text(&old, name).as_deref(), text(&new, name).as_deref()))
        .collect();
    lines.extend(list_lines("address", &addresses(before), &addresses(after)));
    lines.extend(list_lines("check", &checks(before), &checks(after)));
    if lines.len() > SHOWN_MAX {
        let more = lines.split_off(SHOWN_MAX).len();
        lines.push(format!("and {more} more settings"));
    }
    if !hidden.is_empty() {
        let names: Vec<_> = hidden.iter().take(SHOWN_MAX).map(|name| clean(name)).collect();
        lines.push(format!("not compared, as the cluster doesn't show their values: {}", names.join(", ")));
    }
    lines
}

fn line(name: &str, before: Option<&str>, after: Option<&str>) -> String {
    let shown = |value: Option<&str>| {
        let Some(value) = value else { return "nothing".to_owned() };
        // A mask needs the name, which tells that the value is a secret.
        let masked = secrets::mask(&format!("{name}={value}")).into_owned();
        let value = masked.split_once('=').map_or(HIDDEN, |(_, value)| value);
        clean(&clip(value, VALUE_BYTES)).into_owned()
    };
    match (shown(before), shown(after)) {
        (before, after) if before == after => format!("{}: changes in a part that isn't shown", clean(name)),
        (before, after) => format!("{}: {before} becomes {after}", clean(name)),
    }
}

/// The items of a list have no names, so each is compared as a whole.
fn list_lines(key: &str, before: &[String], after: &[String]) -> Vec<String> {
    let removed: Vec<&str> = before.iter().filter(|item| !after.contains(item)).map(String::as_str).collect();
    let added: Vec<&str> = after.iter().filter(|item| !before.contains(item)).map(String::as_str).collect();
    if removed.is_empty() && added.is_empty() && before != after {
        return vec![format!("{key}: the order changes")];
    }
    let pair = |at: usize| line(key, removed.get(at).copied(), added.get(at).copied());
    (0..removed.len().max(added.len())).map(pair).collect()
}

/// Each address as a text, or as an inline table if it has settings.
fn addresses(spec: &WorkloadSpec) -> Vec<String> {
    let item = |address: &AddressSpec| {
        let hook = address.command.as_ref();
        let keys: [(&str, Value); 5] = [
            ("interface", address.interface.clone().into()),
            ("command", hook.map(|hook| hook.command.clone()).into()),
            ("timeout", hook.map(|hook| duration::to_text(hook.timeout_ms)).into()),
            ("port", address.port.into()),
            ("probe", address.probe.into()),
        ];
        let set = keys.iter().filter(|(_, value)| !value.is_null());
        let mut set: Vec<String> = set.map(|(key, value)| format!("{key} = {value}")).collect();
        set.extend(address.cloud.iter().flat_map(cloud_keys));
        let ip = Value::from(address.ip.as_str());
        if set.is_empty() { ip.to_string() } else { format!("{{ ip = {ip}, {} }}", set.join(", ")) }
    };
    spec.addresses.iter().map(item).collect()
}

/// As in a workload file. Of a credential, only its place is known.
fn cloud_keys(cloud: &CloudSpec) -> Vec<String> {
    let quoted = |text: &String| Value::from(text.as_str()).to_string();
    let place = |(key, secret): (&str, &Option<SecretSource>)| {
        let (kind, name) = match secret.as_ref()?.source.as_ref()? {
            Source::File(path) => ("file", path),
            Source::Env(variable) => ("env", variable),
            Source::Secret(name) => ("secret", name),
        };
        Some(format!("{key}.{kind} = {}", quoted(name)))
    };
    let CloudSpec {
        provider: _,
        route_tables,
        region,
        access_key_id,
        access_key_secret,
        token,
        url,
        metadata_url,
        timeout_ms,
    } = cloud;
    let keys = [
        ("cloud", Some(quoted(&crate::text::word(cloud.provider().as_str_name(), "CLOUD_PROVIDER")))),
        ("route_tables", (!route_tables.is_empty()).then(|| Value::from(route_tables.clone()).to_string())),
        ("region", region.as_ref().map(quoted)),
        ("access_key_id", access_key_id.as_ref().map(quoted)),
        ("url", url.as_ref().map(quoted)),
        ("metadata_url", metadata_url.as_ref().map(quoted)),
        ("timeout", Some(quoted(&duration::to_text(*timeout_ms)))),
    ];
    let credentials =
        [("access_key_secret", access_key_secret), ("token", token)].into_iter().filter_map(place);
    keys.into_iter()
        .filter_map(|(key, value)| Some(format!("{key} = {}", value?)))
        .chain(credentials)
        .collect()
}

/// Each check as an inline table, without its default values.
fn checks(spec: &WorkloadSpec) -> Vec<String> {
    let keys = |check: &CheckSpec| {
        let target = match &check.probe {
            Probe::Exec(command) => Value::from(command.clone()),
            probe => probe.target().into(),
        };

        [
            (check.probe.kind(), target),
            ("host", check.probe.host().into()),
            ("contains", check.probe.contains().into()),
            ("interval", duration::to_text(check.interval_ms).into()),
            ("timeout", duration::to_text(check.timeout_ms).into()),
            ("failures", check.failures.into()),
            ("start_period", duration::to_text(check.start_period_ms).into()),
        ]
    };
    let usual = keys(&CheckSpec::new(Probe::Exec(Vec::new())));
    let table = |check: &CheckSpec, only_alerts: bool| {
        let set = keys(check)
            .into_iter()
            .filter(|pair| !usual.contains(pair))
            .chain(only_alerts.then(|| ("on_failure", "alert".into())));
        format!("{{ {} }}", set.map(|(key, value)| format!("{key} = {value}")).collect::<Vec<_>>().join(", "))
    };
    let Ok(spec) = from_wire(spec) else { return Vec::new() };
    spec.all_checks().map(|check| table(check, spec.alert_checks.contains(check))).collect()
}

/// The settings other than checks, addresses, files and services by key, such as `exec.command`. New fields of the message appear
/// by themselves.
fn settings(spec: &WorkloadSpec) -> Settings {
    // This fills in the defaults that a message leaves out.
    let spec = from_wire(spec).map_or_else(|_| spec.clone(), |spec| to_wire(&spec));
    let workload = Workload {
        spec: Some(WorkloadSpec {
            checks: Vec::new(),
            addresses: Vec::new(),
            files: BTreeMap::new(),
            compose: None,
            ..spec.clone()
        }),
        ..Workload::default()
    };
    let printed = serde_json::from_str::<Value>(&json::line(&workload)).unwrap_or_default();
    let mut fields = Settings::new();
    flatten("", &printed["spec"], &mut fields);
    merge_fields(&spec, &mut fields);
    let mut settings = Settings::new();
    for (name, value) in fields {
        let (mut key, value) = as_in_files(&name, value);
        if let Some(rest) = key.strip_prefix("exec.").filter(|_| spec.docker.is_some()) {
            key = format!("docker.{rest}");
        }
        settings.extend((!value.is_null()).then_some((key, value)));
    }
    settings
}

/// Joins the fields for which files have one key.
fn merge_fields(spec: &WorkloadSpec, fields: &mut Settings) {
    if spec.kind() != WorkloadKind::Replicas {
        fields.remove("replicas");
    }
    if spec.data.as_ref().is_some_and(|data| data.ignore.is_empty()) {
        fields.remove("data.ignore");
    }
    for (name, protocol) in from_wire(spec).map(|spec| spec.port_protocols).unwrap_or_default() {
        fields.remove(&format!("port_protocols.{name}"));
        if let Some(port) = fields.get_mut(&format!("ports.{name}")) {
            *port = format!("{port}/{}", protocol.word()).into();
        }
    }
    for (name, ulimit) in spec.docker.iter().flat_map(|docker| &docker.ulimits) {
        merge_ulimit(&format!("docker.ulimits.{name}"), ulimit, fields);
    }
    let Some(recovery) = &spec.recovery else { return };
    for name in ["backoff_min_ms", "backoff_max_ms", "migrate", "move_after_confirmed", "stop_timeout_is_set"]
    {
        fields.remove(&format!("recovery.{name}"));
    }
    let backoff = format!(
        "{}..{}",
        duration::to_text(recovery.backoff_min_ms),
        duration::to_text(recovery.backoff_max_ms)
    );
    fields.insert("recovery.restart.backoff".to_owned(), backoff.into());
    if recovery.move_after_confirmed {
        fields.insert("recovery.move_after".to_owned(), "confirmed".into());
    }
    if from_wire(spec).is_ok_and(|spec| spec.recovery.own_stop_timeout_ms().is_none()) {
        fields.remove("recovery.stop_timeout_ms");
    }
}

/// Files have -1 for no limit, and one number if both limits are the same.
fn merge_ulimit(key: &str, ulimit: &Ulimit, fields: &mut Settings) {
    let number = |limit: Option<u64>| limit.map_or(Value::from(-1), Value::from);
    let (soft, hard) = (format!("{key}.soft"), format!("{key}.hard"));
    if ulimit.soft == ulimit.hard {
        fields.remove(&soft);
        fields.remove(&hard);
        fields.insert(key.to_owned(), number(ulimit.soft));
    } else {
        fields.insert(soft, number(ulimit.soft));
        fields.insert(hard, number(ulimit.hard));
    }
}

/// The key and the value in files for a field of the message. The value is null if files leave the key out.
fn as_in_files(name: &str, value: Value) -> (String, Value) {
    if let Some((_, key, words)) = SWITCHES.iter().find(|(field, ..)| *field == name) {
        return ((*key).to_owned(), words[usize::from(value == true)].parse().unwrap_or_default());
    }
    let renamed = KEYS.iter().find_map(|(field, key)| Some(format!("{key}{}", name.strip_prefix(field)?)));
    let key = renamed.unwrap_or_else(|| name.to_owned());
    // Users choose these names, and each value counts.
    if ["ports.", "docker.ports.", "exec.env."].iter().any(|table| key.starts_with(table)) {
        return (key, value);
    }
    if let Some((key, ms)) = key.strip_suffix("_ms").zip(value.as_u64()) {
        return (key.to_owned(), duration::to_text(ms).into());
    }
    let value = match (key.as_str(), value.as_u64()) {
        (key, Some(0)) if key.starts_with("resources.") || key.contains(".backup.keep.") => Value::Null,
        ("resources.cpu", Some(millis)) => {
            (f64::from(u32::try_from(millis).unwrap_or(u32::MAX)) / 1_000.0).into()
        }
        ("resources.memory" | "docker.shm_size" | "data.size", Some(bytes)) => {
            let units =
                [(1 << 30, "GiB"), (1 << 20, "MiB"), (1_000_000_000, "GB"), (1_000_000, "MB"), (1, "B")];
            in_largest_unit(bytes, &units).into()
        }
        // Here, an empty list differs from the default.
        ("recovery.then" | "docker.entrypoint", _) => value,
        _ if value == "" || value.as_array().is_some_and(Vec::is_empty) => Value::Null,
        _ => value,
    };
    (key, value)
}

/// `units` ends with a factor of 1.
fn in_largest_unit(number: u64, units: &[(u64, &str)]) -> String {
    let unit = units.iter().find(|(factor, _)| number.is_multiple_of(*factor));
    unit.map(|(factor, unit)| format!("{}{unit}", number / factor)).unwrap_or_default()
}

fn flatten(name: &str, value: &Value, fields: &mut Settings) {
    let inner = |key: &str| if name.is_empty() { key.to_owned() } else { format!("{name}.{key}") };
    match value {
        Value::Object(object) => object.iter().for_each(|(key, value)| flatten(&inner(key), value, fields)),
        Value::Null => {}
        value => drop(fields.insert(name.to_owned(), value.clone())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(text: &str) -> WorkloadSpec {
        let text = format!("[workload.cart]\nexec.command = [\"cart\"]\n{text}");
        holdfast_config::workload::parse("cart.toml", &text).unwrap().remove(0)
    }

    #[test]
    fn one_new_key_is_one_line_in_the_words_of_the_file() {
        for (key, value, before) in [
            ("exec.user", r#""shop""#, "nothing"),
            ("exec.env.EMPTY", r#""""#, "nothing"),
            ("exec.env.URL.file", r#""/etc/url""#, "nothing"),
            ("ports.http", "0", "nothing"),
            ("ports.dns", r#""53/udp""#, "nothing"),
            ("exec.env.wait_ms", r#""0""#, "nothing"),
            ("address", r#""10.0.0.9""#, "nothing"),
            (
                "address",
                r#"{ ip = "10.0.0.9", cloud = "aws", route_tables = ["rtb-1"], timeout = "1m" }"#,
                "nothing",
            ),
            (
                "address",
                r#"{ ip = "fd00::9", command = ["move"], timeout = "1m", probe = false }"#,
                "nothing",
            ),
            ("drain_wait", r#""0s""#, "nothing"),
            ("resources.cpu", "0.5", "nothing"),
            ("resources.memory", r#""256MiB""#, "nothing"),
            ("placement.require", r#""zone == 'a'""#, "nothing"),
            ("metrics.url", r#""http://127.0.0.1/""#, "nothing"),
            ("update.healthy_within", r#""90s""#, r#""2m""#),
            ("recovery.then", "[]", r#"["migrate"]"#),
            ("recovery.move_after", r#""confirmed""#, "nothing"),
            ("recovery.move_after", r#""0s""#, "nothing"),
            ("recovery.stop_all", "false", "nothing"),
            ("recovery.stop_signal", r#""SIGINT""#, "nothing"),
            ("recovery.stop_timeout", r#""1m""#, "nothing"),
            ("recovery.restart.on", r#""failure""#, r#""always""#),
            ("recovery.restart.attempts", "0", "3"),
            ("recovery.restart.backoff", r#""1s..1h""#, r#""500ms..30s""#),
        ] {
            let (plain, changed) = (spec(""), spec(&format!("{key} = {value}")));
            assert_eq!(differences(&plain, &changed), [format!("{key}: {before} becomes {value}")]);
            assert_eq!(differences(&changed, &plain), [format!("{key}: {value} becomes {before}")]);
        }
    }

    #[test]
    fn options_of_a_container_are_shown_as_files_have_them() {
        let container = |line: &str| {
            let text = format!("[workload.cart]\ndocker.image = \"cart\"\n{line}");
            holdfast_config::workload::parse("cart.toml", &text).unwrap().remove(0)
        };
        let lines = |line: &str| differences(&container(""), &container(line));
        for (key, value) in [
            ("docker.entrypoint", "[]"),
            ("docker.shm_size", r#""256MiB""#),
            ("docker.ulimits.memlock", "-1"),
            ("docker.ulimits.nofile", "4096"),
        ] {
            assert_eq!(lines(&format!("{key} = {value}")), [format!("{key}: nothing becomes {value}")]);
        }
        let both =
            ["docker.ulimits.core.hard: nothing becomes -1", "docker.ulimits.core.soft: nothing becomes 0"];
        assert_eq!(lines("docker.ulimits.core = { soft = 0, hard = -1 }"), both);
    }

    #[test]
    fn new_sections_show_only_what_is_set() {
        let hook = spec("hooks.pre_stop.command = [\"a\"]\nkind = \"cron\"\nschedule = \"0 2 * * *\"");
        let lines = [
            r#"hooks.pre_stop.command: nothing becomes ["a"]"#,
            r#"hooks.pre_stop.timeout: nothing becomes "30s""#,
            r#"kind: "singleton" becomes "cron""#,
            "recovery.restart.attempts: 3 becomes 0",
            r#"schedule: nothing becomes "0 2 * * *""#,
            r#"timezone: nothing becomes "UTC""#,
        ];
        assert_eq!(differences(&spec(""), &hook), lines);
        let data = differences(&spec(""), &spec("data = { path = \"/srv\", backup.to = \"/mnt\" }"));
        assert_eq!(data.len(), 8, "its path, place, interval, password and four periods: {data:?}");
        let short = WorkloadSpec { recovery: None, update: None, hooks: None, ..spec("") };
        assert_eq!(differences(&short, &spec("")), [""; 0]);
    }

    #[test]
    fn a_check_is_one_line() {
        let (a, b, slow) =
            (r#"{ tcp = "a:1" }"#, r#"{ exec = ["b"] }"#, r#"{ tcp = "a:1", interval = "1m" }"#);
        let lines = |before: &[&str], after: &[&str]| {
            let of = |checks: &[&str]| spec(&format!("check = [{}]", checks.join(", ")));
            differences(&of(before), &of(after))
        };
        assert_eq!(lines(&[], &[a]), [format!("check: nothing becomes {a}")]);
        assert_eq!(lines(&[a, b], &[b]), [format!("check: {a} becomes nothing")]);
        assert_eq!(lines(&[a, b], &[b, slow]), [format!("check: {a} becomes {slow}")]);
        assert_eq!(lines(&[a, b], &[b, a]), ["check: the order changes"]);
    }

    #[test]
    fn only_changed_settings_are_shown_without_secrets() {
        let before = spec("exec.env = { LEVEL = \"info\", DB_PASSWORD = \"hunter2\" }");
        let after =
            spec("exec.env = { LEVEL = \"debug\", DB_PASSWORD = \"tiger77\" }\nports = { http = 80 }");
        let lines = differences(&before, &after);
        assert_eq!(lines.len(), 3, "{lines:?}");
        let text = lines.join("\n");
        assert!(
            text.contains("LEVEL: \"info\" becomes \"debug\"") && text.contains("http: nothing becomes 80")
        );
        assert!(!text.contains("hunter2") && !text.contains("tiger77"), "{text}");
        assert_eq!(differences(&before, &before), Vec::<String>::new());
        let answered = spec("exec.env = { LEVEL = \"***\", DB_PASSWORD = \"***\" }");
        let hidden =
            "not compared, as the cluster doesn't show their values: exec.env.DB_PASSWORD, exec.env.LEVEL";
        assert_eq!(differences(&answered, &before), [hidden]);
    }
}
