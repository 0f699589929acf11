//! Implements `holdfast alert import`: translates the configuration of a Prometheus Alertmanager into an alerting file.
//!
//! Notes list the settings without a counterpart, with their lines.

mod conditions;
mod http;
mod integrations;
mod intervals;
mod names;
mod notes;
mod reader;
mod receivers;
mod routes;
mod toml;
mod writer;
mod yaml;

use self::{names::Names, notes::Notes, reader::Reader, writer::Writer};
use super::FileError;
use std::{collections::BTreeSet, path::Path};

/// Whether the translation contains the secrets of the configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Secrets {
    Written,
    LeftOut,
}

/// A setting that is missing or different in the translation.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Note {
    pub line: usize,
    pub what: String,
    pub fix: String,
}

#[derive(Debug)]
pub struct Translation {
    /// An alerting file.
    pub text: String,
    /// In the order of the configuration.
    pub notes: Vec<Note>,
}

/// Converts `text` into a valid name of a channel or schedule.
fn name(text: &str, max: usize) -> String {
    let plain = |c: char| if c.is_ascii_alphanumeric() || "-_.".contains(c) { c } else { '-' };
    let name: String = text.chars().map(plain).take(max).collect();
    let name = name.trim_matches(|c: char| !c.is_ascii_alphanumeric()).to_owned();
    if name.is_empty() { "unnamed".to_owned() } else { name }
}

/// Translates a configuration. Its paths are relative to `directory`.
///
/// # Errors
/// The configuration can't be read, or Alertmanager itself would refuse it.
pub fn translate(
    file: &str,
    directory: &Path,
    text: &str,
    secrets: Secrets,
) -> Result<Translation, FileError> {
    const KEYS: [&str; 7] = [
        "global",
        "templates",
        "route",
        "receivers",
        "inhibit_rules",
        "time_intervals",
        "mute_time_intervals",
    ];
    let root = yaml::parse(file, text)?;
    let mut reader = Reader { file, notes: Notes::default(), routes: Vec::new() };
    let Some(route) = root.get("route") else {
        let what = "there is no route; give the alertmanager.yml of a Prometheus Alertmanager";
        return Err(reader.wrong(root.line, what));
    };
    reader.notes.known_keys(&root, &KEYS, "the file");
    reader.global(&root);
    let known = receivers::names(&root, &mut reader.notes);
    let tree = reader.route(route, None, &known)?;
    let listed = reader.merged(routes::list(&tree))?;
    let listed = reader.usable(listed);
    let used: BTreeSet<String> =
        listed.iter().map(|route| reader.routes[route.index].receiver.clone()).collect();
    let receivers = receivers::read(&root, directory, secrets, &used, &mut reader.notes);
    let intervals = intervals::read(&root, &mut reader.notes);
    let inhibits = reader.inhibits(&root)?;
    let mut writer = Writer { reader, receivers, intervals, schedules: Vec::new(), names: Names::default() };
    let text = writer.write(&listed, &inhibits);
    Ok(Translation { text, notes: writer.reader.notes.sorted() })
}

#[cfg(test)]
mod fields_tests;
#[cfg(test)]
mod tests;
