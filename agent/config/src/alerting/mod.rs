//! Reads the alerting file, which `alert apply` sends: channels, routes, inhibitions, schedules, maintenances, and
//! users' own rules.
//!
//! Each part of the file has a module. `notify` defines the settings of each channel type and checks them. Secrets can
//! be in files or variables: the request contains only their place, and the sending host reads them.

mod channel;
pub mod channel_message;
pub mod condition;
pub mod findings;
mod lints;
pub mod matchers;
pub mod message;
mod route;
mod rule;
mod schedule;
mod watchdog;

pub use self::channel::TIMEOUT_MS;
pub(crate) use self::channel::{secret, secret_name, setting};
use self::message::to_wire;
use super::{
    document::{Document, FileError, Section},
    headers::{self, Header},
    mistakes::{MISTAKES_MAX, Mistakes},
    names::check_name,
    wording::nearest,
};
use cluster_core::{
    ledger::AlertingConfig,
    limits::{
        ACK_URL_BYTES, ALERTING_PARTS_MAX, CHANNELS_MAX, COMPARED_LABELS_MAX, NAME_BYTES, ROUTES_MAX,
        VALUE_BYTES,
    },
};
use holdfast_notify::link::check_base;
use holdfast_proto::v1::ApplyAlertingRequest;

const KEYS: [&str; 11] = [
    "channel",
    "route",
    "inhibit",
    "schedule",
    "maintenance",
    "rule",
    "runbooks",
    "watchdog",
    "ack_url",
    "timezone",
    "false_alarms_per_week",
];

const HEADERS: [Header<'static>; 7] = [
    Header { text: "[channel.NAME]", keys: &["type", "url"] },
    Header { text: "[schedule.NAME]", keys: &schedule::KEYS },
    Header { text: "[[route]]", keys: &route::KEYS },
    Header { text: "[[inhibit]]", keys: &route::INHIBIT_KEYS },
    Header { text: "[[maintenance]]", keys: &schedule::MAINTENANCE_KEYS },
    Header { text: "[[rule]]", keys: &rule::KEYS },
    Header { text: "[watchdog]", keys: &watchdog::KEYS },
];

/// The parts of which a file has several, and how many.
const COUNTED: [(&str, usize); 6] = [
    ("channel", CHANNELS_MAX),
    ("schedule", ALERTING_PARTS_MAX),
    ("route", ROUTES_MAX),
    ("inhibit", ALERTING_PARTS_MAX),
    ("maintenance", ALERTING_PARTS_MAX),
    ("rule", ALERTING_PARTS_MAX),
];

/// Whether a file configures nothing, so that applying it only removes what there is.
#[must_use]
pub fn is_empty(file: &str, text: &str) -> bool {
    Document::parse(file, text).and_then(|document| read(&document)).is_ok_and(|config| has_nothing(&config))
}

/// Without a channel, routes have no effect.
fn has_nothing(config: &AlertingConfig) -> bool {
    *config == AlertingConfig { routes: config.routes.clone(), ..AlertingConfig::default() }
}

/// Reads a whole file. The caller sets `request_id`.
pub fn parse(file: &str, text: &str) -> Result<ApplyAlertingRequest, FileError> {
    Ok(to_wire(read(&Document::parse(file, text)?)?))
}

/// Reads the configuration as the ledger would store it.
///
/// # Errors
/// The first error.
pub fn read(document: &Document<'_>) -> Result<AlertingConfig, FileError> {
    read_all(document).map_err(|mut mistakes| mistakes.swap_remove(0))
}

/// As `read`, with all errors.
///
/// # Errors
/// All errors that don't result from another one, at least one.
fn read_all(document: &Document<'_>) -> Result<AlertingConfig, Vec<FileError>> {
    let mut mistakes = Mistakes::default();
    let config = parts(&document.root(), &mut mistakes);
    if mistakes.count() == 0 { Ok(config) } else { Err(mistakes.all()) }
}

fn parts(root: &Section<'_>, mistakes: &mut Mistakes) -> AlertingConfig {
    match headers::missing(root, &KEYS, &HEADERS) {
        Some(mistake) => mistakes.add(mistake),
        None => mistakes.only(root, &KEYS),
    }
    if mistakes.is_full() || has_far_too_many(root, mistakes) {
        return AlertingConfig::default();
    }
    let mut config = AlertingConfig {
        runbooks: mistakes.or_default(link(root, "runbooks")),
        ack_url: mistakes.or_default(ack_url(root)),
        false_alarms_per_week: mistakes.or_default(root.number_in("false_alarms_per_week", 0..=10_000)),
        ..AlertingConfig::default()
    };
    let timezone = mistakes.or_default(channel::timezone(root));
    let channels = named(root, "channel", CHANNELS_MAX, mistakes);
    for (name, section) in &channels {
        config.channels.insert((*name).to_owned(), channel::read(section, timezone.as_deref(), mistakes));
    }
    channel::failovers(&channels, &config.channels, mistakes);
    let schedules = named(root, "schedule", ALERTING_PARTS_MAX, mistakes);
    for (name, section) in &schedules {
        config.schedules.insert((*name).to_owned(), schedule::read(section, mistakes));
    }
    schedule::combined(&schedules, &config.schedules, mistakes);
    for section in listed(root, "route", ROUTES_MAX, mistakes) {
        let route = route::read(&section, &config, mistakes);
        config.routes.push(route);
    }
    for section in listed(root, "inhibit", ALERTING_PARTS_MAX, mistakes) {
        config.inhibits.push(route::inhibit(&section, mistakes));
    }
    for section in listed(root, "maintenance", ALERTING_PARTS_MAX, mistakes) {
        let maintenance = schedule::maintenance(&section, &config, mistakes);
        config.maintenances.push(maintenance);
    }
    for section in listed(root, "rule", ALERTING_PARTS_MAX, mistakes) {
        let rule = rule::read(&section, &config, mistakes);
        config.rules.push(rule);
    }
    let watchdog = mistakes.or_default(root.section("watchdog"));
    config.watchdog = watchdog.and_then(|section| watchdog::read(&section, mistakes));
    config
}

/// Records the parts of which there are more than twice too many. Then none is read: parts are compared with each other.
fn has_far_too_many(root: &Section<'_>, mistakes: &mut Mistakes) -> bool {
    let before = mistakes.count();
    for (key, max) in COUNTED {
        let count = |key| match root.section(key) {
            Ok(Some(table)) => table.names().len(),
            _ => root.sections(key).map_or(0, |sections| sections.len()),
        };
        let count: usize = spellings(root, key).into_iter().map(count).sum();
        if count > 2 * max {
            mistakes.or_default(check_count(root, key, count, max));
        }
    }
    mistakes.count() > before
}

/// The spellings of `key` in this file. A misspelled key like `chanel` is an error, and its content is still read.
fn spellings<'d>(root: &Section<'d>, key: &str) -> Vec<&'d str> {
    let is_meant =
        |name: &str| !KEYS.contains(&name) && nearest(name, KEYS.into_iter()).is_some_and(|near| near == key);
    let names = root.names().into_iter().enumerate();
    names
        .filter(|(at, name)| *name == key || *at < MISTAKES_MAX && is_meant(name))
        .map(|(_, name)| name)
        .collect()
}

/// The tables in `key`, whose names are chosen by the user.
fn named<'d>(
    root: &Section<'d>,
    key: &str,
    max: usize,
    mistakes: &mut Mistakes,
) -> Vec<(&'d str, Section<'d>)> {
    let mut tables = Vec::new();
    for key in spellings(root, key) {
        let Some(section) = mistakes.or_default(headers::named_tables(root, key)) else { continue };
        for name in section.names() {
            mistakes.or_default(check_name(name).map_err(|why| section.bad(name, why)));
            if let Some(table) = mistakes.or_default(section.section(name)) {
                tables.push((name, table));
            }
        }
    }
    mistakes.or_default(check_count(root, key, tables.len(), max));
    tables
}

fn listed<'d>(root: &Section<'d>, key: &str, max: usize, mistakes: &mut Mistakes) -> Vec<Section<'d>> {
    let spellings = spellings(root, key);
    let sections: Vec<Section<'d>> =
        spellings.into_iter().flat_map(|key| mistakes.or_default(root.sections(key))).collect();
    mistakes.or_default(check_count(root, key, sections.len(), max));
    sections
}

fn check_count(section: &Section<'_>, key: &str, count: usize, max: usize) -> Result<(), FileError> {
    match count <= max {
        true => Ok(()),
        false => Err(section.bad(key, format!("there are {count} of them; at most {max} are allowed"))),
    }
}

/// Checks that a name exists in the file. `what` is "channel" or "schedule", as written in the file.
fn check_exists<'k>(
    section: &Section<'_>,
    key: &str,
    what: &str,
    name: &str,
    known: impl Iterator<Item = &'k String> + Clone,
) -> Result<(), FileError> {
    if known.clone().any(|k| k == name) {
        return Ok(());
    }
    let hint = match nearest(name, known.map(String::as_str)) {
        Some(near) => format!("did you mean \"{near}\"?"),
        None if check_name(name).is_err() => format!("name a {what} of this file, or remove it"),
        None if name.contains('.') => format!("add [{what}.\"{name}\"], or remove it"),
        None => format!("add [{what}.{name}], or remove it"),
    };
    let what = format!("there is no {what} \"{}\" in this file; {hint}", name.escape_debug());
    Err(section.bad(key, what))
}

/// The channels that `section` names.
fn channels(section: &Section<'_>, config: &AlertingConfig, mistakes: &mut Mistakes) -> Vec<String> {
    let Some(named) = mistakes.value(section.texts("channels")) else { return Vec::new() };
    let named = named.unwrap_or_default();
    if named.is_empty() {
        mistakes.missing(section, "has no channels; add channels = [\"NAME\"]");
    }
    for name in &named {
        if mistakes.is_full() {
            break;
        }
        mistakes.or_default(check_exists(section, "channels", "channel", name, config.channels.keys()));
    }
    mistakes.or_default(check_count(section, "channels", named.len(), CHANNELS_MAX));
    named
}

/// The schedule that `section` names.
fn schedule_of(section: &Section<'_>, config: &AlertingConfig) -> Result<Option<String>, FileError> {
    let name = section.text("schedule")?;
    if let Some(name) = &name {
        check_exists(section, "schedule", "schedule", name, config.schedules.keys())?;
    }
    Ok(name)
}

fn condition_at(section: &Section<'_>, key: &str) -> Result<Option<String>, FileError> {
    let text = section.text(key)?;
    if let Some(text) = &text {
        condition::check_condition(text).map_err(|why| section.bad(key, why))?;
    }
    Ok(text)
}

/// A required condition. `like` is an example of it.
fn needed_condition(section: &Section<'_>, key: &str, like: &str, mistakes: &mut Mistakes) -> String {
    let condition = mistakes.or_default(condition_at(section, key));
    if !section.has(key) {
        mistakes.missing(section, format!("has no {key}; add {key} = \"{like}\""));
    }
    condition.unwrap_or_default()
}

/// The labels by which alerts are compared.
fn labels(section: &Section<'_>, key: &str) -> Result<Option<Vec<String>>, FileError> {
    let Some(labels) = section.texts(key)? else { return Ok(None) };
    if let Some(wrong) = labels.iter().find(|label| label.is_empty() || label.len() > NAME_BYTES) {
        let what =
            format!("\"{}\" can't be a label; names have 1 to {NAME_BYTES} bytes", wrong.escape_debug());
        return Err(section.bad(key, what));
    }
    check_count(section, key, labels.len(), COMPARED_LABELS_MAX)?;
    Ok(Some(labels))
}

/// A text of at most `max` bytes.
fn short(section: &Section<'_>, key: &str, max: usize) -> Result<Option<String>, FileError> {
    let text = section.text(key)?;
    match &text {
        Some(long) if long.len() > max => {
            Err(section.bad(key, format!("it has {} bytes; shorten it to at most {max}", long.len())))
        }
        _ => Ok(text),
    }
}

/// A URL for people to open.
fn link(section: &Section<'_>, key: &str) -> Result<Option<String>, FileError> {
    let text = short(section, key, VALUE_BYTES)?;
    match &text {
        Some(url) if !holdfast_notify::settings::is_url(url) => {
            Err(section.bad(key, "it isn't a URL; write one like \"https://example.org/runbooks\""))
        }
        _ => Ok(text),
    }
}

/// The address that links for acknowledging begin with.
fn ack_url(root: &Section<'_>) -> Result<Option<String>, FileError> {
    const KEY: &str = "ack_url";
    let base = short(root, KEY, ACK_URL_BYTES)?;
    if let Some(base) = &base {
        check_base(base).map_err(|why| root.bad(KEY, why))?;
    }
    Ok(base)
}

#[cfg(test)]
mod parts_tests;
#[cfg(test)]
mod schedule_tests;
#[cfg(test)]
mod tests;
