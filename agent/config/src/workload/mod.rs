//! Parses workload files into the specifications that `workload apply` sends.
//!
//! Reading goes on after a mistake. Rules that depend on a wrong value aren't checked, so that one mistake causes one
//! error.

mod address;
mod check;
mod cloud;
pub mod compose;
mod container_options;
mod database;
mod driver;
mod files;
mod hooks;
pub mod message;
mod ports;
mod recovery;
pub(super) mod scheduling;
mod volume;

pub use driver::full_unit_name;

use super::{
    document::{Document, FileError, Section},
    duration::milliseconds,
    headers::{self, Header},
    mistakes::Mistakes,
    wording::nearest,
};
use address::addresses;
use check::{check_url, checks};
use cluster_core::{
    ledger::{Driver, Kind, MetricsSpec, StorageParts, WorkloadSpec},
    limits::{DRAIN_WAIT_MAX_MS, NAME_BYTES},
};
use driver::driver;
use holdfast_common::limits::SPECS_PER_APPLY;
use holdfast_proto::v1;
use hooks::{data, hooks, ignored_paths};
use message::to_wire;
use recovery::{RecoveryContext, recovery};
use scheduling::{placement, resources, schedule, update, workload_names};
use std::path::Path;

const MOST_REPLICAS: u32 = 1_000;
const DEFAULT_PRIORITY: u32 = 50;
pub(super) const LONGEST_WAIT_MS: u64 = 31 * 86_400_000;

/// All workloads of one file, in its order, as a message has them. `file` is its path, to which `from` is relative.
///
/// # Errors
/// The first mistake that is found.
pub fn parse(file: &str, text: &str) -> Result<Vec<v1::WorkloadSpec>, FileError> {
    parse_all(file, text).map_err(|mut mistakes| mistakes.swap_remove(0))
}

/// As `parse`, with all mistakes.
///
/// # Errors
/// The mistakes that don't result from another one, at least one.
pub fn parse_all(file: &str, text: &str) -> Result<Vec<v1::WorkloadSpec>, Vec<FileError>> {
    Ok(read(file, text)?.iter().map(to_wire).collect())
}

fn read(file: &str, text: &str) -> Result<Vec<WorkloadSpec>, Vec<FileError>> {
    let document = Document::parse(file, text).map_err(|error| vec![error])?;
    let (root, mut mistakes) = (document.root(), Mistakes::default());
    match headers::missing(&root, &["workload"], &[Header { text: "[workload.NAME]", keys: &KEYS }]) {
        Some(mistake) => mistakes.add(mistake),
        None => mistakes.only(&root, &["workload"]),
    }
    if root.names().is_empty() {
        mistakes.add(root.wrong("the file has no workload; write [workload.NAME]"));
    }
    let mut specs = Vec::new();
    if let Some(workloads) = mistakes.or_default(headers::named_tables(&root, "workload")) {
        let names = workloads.names();
        if let Some(surplus) = names.get(SPECS_PER_APPLY) {
            let (file, line) = (file.to_owned(), workloads.line(surplus));
            return Err(vec![FileError::At { file, line, what: too_many(names.len()) }]);
        }
        for name in names {
            if mistakes.is_full() {
                break;
            }
            let Some(section) = mistakes.or_default(workloads.section(name)) else { continue };
            if is_driver_table(name, &section) {
                return Err(vec![headers::unnamed(&root, "workload")]);
            }
            if let Some(meant) = dotted_name(name, &section) {
                mistakes.add(workloads.bad(name, not_a_name(&meant)));
                continue;
            }
            if !is_name(name) || name.starts_with('-') {
                mistakes.add(workloads.bad(name, not_a_name(name)));
            }
            specs.push(workload(name, &section, Path::new(file), &mut mistakes));
        }
    }
    if mistakes.count() == 0 { Ok(specs) } else { Err(mistakes.all()) }
}

/// The error for more workloads than one request may have.
#[must_use]
pub fn too_many(count: usize) -> String {
    format!(
        "there are {count} workloads, and at most {SPECS_PER_APPLY} can be applied at once; divide them among several \
         files, and apply each with a command of its own, without --prune"
    )
}

/// The ledger's rule for the names of workloads and ports. They are part of names in DNS.
#[must_use]
pub fn is_name(name: &str) -> bool {
    (1..=NAME_BYTES).contains(&name.len()) && name.chars().all(is_in_names)
}

const fn is_in_names(c: char) -> bool {
    c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-'
}

/// Suggests a name that is accepted.
#[must_use]
pub fn not_a_name(name: &str) -> String {
    let lower = name.to_ascii_lowercase();
    let parts: Vec<&str> =
        lower.split(|c| !is_in_names(c) || c == '-').filter(|part| !part.is_empty()).collect();
    let like = Some(parts.join("-")).filter(|like| is_name(like)).unwrap_or_else(|| "web-1".to_owned());
    format!(
        "\"{}\" can't be a name; use 1 to {NAME_BYTES} of a-z, 0-9 and \"-\", like \"{like}\"",
        name.escape_debug()
    )
}

/// Whether a driver's table is in the place of a workload, as with `exec.command` below `[workload]`.
fn is_driver_table(name: &str, section: &Section<'_>) -> bool {
    [("exec", "command"), ("systemd", "unit"), ("docker", "image"), ("compose", "file")]
        .iter()
        .any(|(driver, key)| name == *driver && section.has(key))
}

/// The name in a heading like `[workload.shop.example]`, which TOML reads as a table in a table.
fn dotted_name(name: &str, section: &Section<'_>) -> Option<String> {
    let [inner] = section.names()[..] else { return None };
    let table = section.section(inner).ok()??;
    let is_workload =
        ["exec", "systemd", "docker", "compose", database::KEY].iter().any(|key| table.is_table(key));
    (is_workload && !KEYS.contains(&inner)).then(|| format!("{name}.{inner}"))
}

const KINDS: [(&str, Kind); 5] = [
    ("singleton", Kind::Singleton),
    ("replicas", Kind::Replicas),
    ("daemon", Kind::Daemon),
    ("once", Kind::Once),
    ("cron", Kind::Cron),
];

pub(super) const KEYS: [&str; 28] = [
    "kind",
    "replicas",
    "priority",
    "schedule",
    "timezone",
    "missed",
    "deadline",
    "ports",
    "address",
    "drain_wait",
    "driver",
    "exec",
    "systemd",
    "docker",
    "compose",
    "check",
    "resources",
    "placement",
    "update",
    "recovery",
    "data",
    "hooks",
    "metrics",
    "files",
    "reload",
    "after",
    "rehearse",
    database::KEY,
];

/// After a mistake the result is of no use.
fn workload(name: &str, section: &Section<'_>, file: &Path, mistakes: &mut Mistakes) -> WorkloadSpec {
    for unknown in section.unknown(&KEYS) {
        mistakes.add(unknown);
    }
    let files = files::files(section, file, mistakes);
    let after = mistakes.or_default(workload_names(section, "after"));
    if section.has(database::KEY) {
        let checks = checks(section, mistakes);
        let mut spec = WorkloadSpec {
            priority: mistakes.or_default(priority(section)),
            checks: checks.restarting,
            alert_checks: checks.alerting,
            files,
            after,
            resources: resources(section, mistakes),
            placement: placement(section, mistakes),
            update: update(section, mistakes),
            hooks: hooks(section, mistakes),
            metrics: metrics(section, mistakes),
            addresses: addresses(section, mistakes),
            ..WorkloadSpec::new(name, Kind::Replicas, &[])
        };
        database::complete(&mut spec, section, mistakes);
        return spec;
    }
    // `None`: it isn't known which kind is meant.
    let kind = mistakes
        .value(one_of(section, "kind", &KINDS, &[]))
        .and_then(|kind| kind.or((!section.may_be_misspelled("kind", &KEYS)).then_some(Kind::Singleton)));
    let ports = ports::ports(section, mistakes);
    let (driver, exec) = driver(section, file, mistakes);
    let is_project = matches!(driver, Driver::Compose(_));
    if is_project {
        compose::check(section, kind, mistakes);
    }
    let limits = resources(section, mistakes);
    if driver.unit().is_some() && (limits.tasks, limits.open_files) != (0, 0) {
        let what = "the limits of a unit are in the unit: set TasksMax= and LimitNOFILE= there; cpu and memory only \
                    choose the node";
        mistakes.add(section.bad("resources", what));
    }
    if is_project && (limits.tasks, limits.open_files) != (0, 0) {
        let what = "the limits of services are in the Compose file; cpu and memory only choose the node";
        mistakes.add(section.bad("resources", what));
    }
    let word = section.text("data").ok().flatten();
    let no_data = word.is_some();
    if word.is_some_and(|word| word != "none") {
        mistakes.add(section.bad("data", "write a table, such as { path = \"/srv/shop\" }, or \"none\""));
    } else if no_data && is_project {
        mistakes.add(
            section.bad("data", "a Compose project always has data; use data.ignore for what needn't move"),
        );
    }
    let (data, volume) = if no_data {
        (None, None)
    } else {
        data(section, is_project.then(|| compose::data_path(name)), mistakes)
    };
    let checks = checks(section, mistakes);
    if let Some(job @ (Kind::Once | Kind::Cron)) = kind.filter(|_| checks.all().next().is_some()) {
        let what = format!("a {} workload runs to its end, and isn't checked; take it out", job.word());
        mistakes.add(section.bad("check", what));
    }
    if let Some(job @ (Kind::Once | Kind::Cron)) = kind {
        for key in ["address", "drain_wait"].into_iter().filter(|key| section.has(key)) {
            mistakes.add(section.bad(key, format!("a {} workload has no clients; take it out", job.word())));
        }
    }
    if data.is_some() && kind.is_some_and(|kind| !matches!(kind, Kind::Singleton | Kind::Replicas)) {
        mistakes.add(section.bad("data", "only a singleton or replicas can have data; take it out"));
    }
    let has_data = section.has("data") || section.may_be_misspelled("data", &KEYS);
    let spec = WorkloadSpec {
        name: name.to_owned(),
        kind: kind.unwrap_or(Kind::Singleton),
        replicas: replicas(kind, section, mistakes),
        priority: mistakes.or_default(priority(section)),
        ports: ports.numbers,
        port_protocols: ports.protocols,
        exec,
        recovery: recovery(&RecoveryContext { kind, driver: &driver, has_data }, section, mistakes),
        checks: checks.restarting,
        alert_checks: checks.alerting,
        reload: if is_project { None } else { files::reload(section, kind, &driver, mistakes) },
        files,
        after,
        driver,
        resources: limits,
        placement: placement(section, mistakes),
        schedule: schedule(kind, section, mistakes),
        update: update(section, mistakes),
        hooks: hooks(section, mistakes),
        storage: StorageParts { data, database: None, volume: volume.map(Box::new) }.into(),
        no_data,
        rehearse_every_ms: volume::rehearse_every(section, mistakes),
        ignored_paths: mistakes.or_default(ignored_paths(section)),
        metrics: metrics(section, mistakes),
        deadline_ms: mistakes.or_default(deadline(kind, section)),
        addresses: addresses(section, mistakes),
        drain_wait_ms: mistakes.or_default(time(section, "drain_wait", 0..=DRAIN_WAIT_MAX_MS)),
    };
    volume::check(&spec, section, mistakes);
    spec
}

fn deadline(kind: Option<Kind>, section: &Section<'_>) -> Result<Option<u64>, FileError> {
    if section.has("deadline") && kind.is_some_and(|kind| !matches!(kind, Kind::Once | Kind::Cron)) {
        return Err(section.bad(
            "deadline",
            "only kind = \"once\" and \"cron\" have it; write one of them, or take it out",
        ));
    }
    time(section, "deadline", 1_000..=LONGEST_WAIT_MS)
}

fn metrics(section: &Section<'_>, mistakes: &mut Mistakes) -> Option<MetricsSpec> {
    let table = mistakes.table(section, "metrics", &["url"])?;
    let Some(url) = mistakes.value(table.text("url"))? else {
        let mistake = section.bad("metrics", "it needs url = \"http://…/metrics\"");
        mistakes.required(&table, "url", &["url"], mistake);
        return None;
    };
    mistakes.value(check_url(&url).map_err(|why| table.bad("url", why)))?;
    Some(MetricsSpec { url })
}

fn priority(section: &Section<'_>) -> Result<u8, FileError> {
    let priority = section.number_in("priority", 0..=100)?.unwrap_or(DEFAULT_PRIORITY);
    Ok(u8::try_from(priority).expect("within the range"))
}

fn replicas(kind: Option<Kind>, section: &Section<'_>, mistakes: &mut Mistakes) -> u32 {
    match (kind, mistakes.value(section.number_in("replicas", 1..=MOST_REPLICAS))) {
        (Some(Kind::Replicas), Some(Some(count))) => return count,
        (Some(Kind::Replicas), Some(None)) => {
            let mistake = section.bad("kind", "\"replicas\" needs to know how many; add replicas = 3");
            mistakes.required(section, "replicas", &KEYS, mistake);
        }
        (Some(_), Some(Some(_))) => {
            mistakes.add(section.bad(
                "replicas",
                "only kind = \"replicas\" has it; write that kind, or take it out for one instance",
            ));
        }
        _ => {}
    }
    1
}

pub(super) const COMMAND_SHAPE: &str = "write [\"/path/of/program\", \"argument\"]";

/// The `command` of a process or a hook, which must name a program. `known`: the keys of its section.
pub(super) fn command(section: &Section<'_>, known: &[&str], mistakes: &mut Mistakes) -> Vec<String> {
    let Some(command) = mistakes.value(section.texts("command")) else { return Vec::new() };
    let command = command.unwrap_or_default();
    if command.first().is_none_or(String::is_empty) {
        let what = format!("the program is missing; {COMMAND_SHAPE}");
        mistakes.required(section, "command", known, section.bad("command", what));
    }
    command
}

/// A duration within `range`, in milliseconds.
pub(super) fn time(
    section: &Section<'_>,
    key: &str,
    range: std::ops::RangeInclusive<u64>,
) -> Result<Option<u64>, FileError> {
    let without_unit = |_| section.bad(key, "write a time with its unit, in quotes, like \"30s\" or \"5m\"");
    let Some(text) = section.text(key).map_err(without_unit)? else { return Ok(None) };
    let ms = milliseconds(&text).map_err(|e| section.bad(key, e))?;
    if !range.contains(&ms) {
        let what = format!("\"{text}\" is out of range; use {}ms to {}s", range.start(), range.end() / 1_000);
        return Err(section.bad(key, what));
    }
    Ok(Some(ms))
}

/// The value of one of the words in `known`. Words in `unbuilt` are documented but not implemented yet, and rejected.
pub(super) fn one_of<T: Copy>(
    section: &Section<'_>,
    key: &str,
    known: &[(&str, T)],
    unbuilt: &[&str],
) -> Result<Option<T>, FileError> {
    let Some(word) = section.text(key)? else { return Ok(None) };
    if let Some((_, value)) = known.iter().find(|(k, _)| *k == word) {
        return Ok(Some(*value));
    }
    let words = || known.iter().map(|(k, _)| format!("\"{k}\"")).collect::<Vec<_>>().join(" or ");
    let quoted = word.escape_debug();
    if unbuilt.contains(&word.as_str()) {
        let what = format!("\"{quoted}\" isn't supported by this version yet; write {}", words());
        return Err(section.bad(key, what));
    }
    let hint = match nearest(&word, known.iter().map(|(k, _)| *k)) {
        Some(near) => format!("did you mean \"{near}\"?"),
        None => format!("write {}", words()),
    };
    Err(section.bad(key, format!("\"{quoted}\" isn't known; {hint}")))
}

#[cfg(test)]
mod tests;

#[cfg(test)]
mod containers_tests;
#[cfg(test)]
mod mistakes_tests;

#[cfg(test)]
mod files_tests;
