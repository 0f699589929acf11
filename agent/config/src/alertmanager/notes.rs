//! Reads values of the configuration, and collects notes about those that can't be read or have no counterpart.

use super::{
    Note,
    yaml::{Node, Value},
};
use cluster_core::limits::ALERTING_WAIT_MAX_MS;
use std::collections::HashSet;

#[derive(Debug, Default)]
pub struct Notes(Vec<Note>);

impl Notes {
    pub fn add(&mut self, line: usize, what: impl Into<String>, fix: impl Into<String>) {
        self.0.push(Note { line, what: what.into(), fix: fix.into() });
    }

    /// Adds a note that keys have no counterpart.
    pub fn dropped(&mut self, line: usize, place: &str, keys: &[&str], fix: &str) {
        let verb = match keys {
            [] => return,
            [_] => "isn't",
            _ => "aren't",
        };
        let keys: Vec<String> = keys.iter().map(|key| key.escape_debug().to_string()).collect();
        self.add(line, format!("{place}: {} {verb} imported", keys.join(", ")), fix);
    }

    /// In the order of the configuration, and without repetitions.
    #[must_use]
    pub fn sorted(mut self) -> Vec<Note> {
        let mut seen = HashSet::new();
        self.0.retain(|note| seen.insert(note.clone()));
        self.0.sort_by_key(|note| note.line);
        self.0
    }

    pub fn text(&mut self, node: &Node, key: &str) -> Option<String> {
        let found = node.get(key)?;
        match &found.value {
            Value::Text(text) => Some(text.clone()),
            _ => {
                self.add(found.line, format!("{key} is {}", found.kind()), "write a text");
                None
            }
        }
    }

    pub fn list<'n>(&mut self, node: &'n Node) -> Vec<&'n Node> {
        match &node.value {
            Value::List(items) => items.iter().map(|item| &**item).collect(),
            Value::Null => Vec::new(),
            _ => {
                self.add(node.line, format!("expected a list, found {}", node.kind()), "write a list");
                Vec::new()
            }
        }
    }

    pub fn items<'n>(&mut self, node: &'n Node, key: &str) -> Vec<&'n Node> {
        node.get(key).map(|found| self.list(found)).unwrap_or_default()
    }

    pub fn texts(&mut self, node: &Node, key: &str) -> Vec<String> {
        let items = self.items(node, key);
        let text = |item: &&Node| match &item.value {
            Value::Text(text) => Some(text.clone()),
            _ => None,
        };
        items.iter().filter_map(text).collect()
    }

    pub fn known_keys(&mut self, node: &Node, known: &[&str], of: &str) {
        for entry in node.entries().iter().filter(|entry| !known.contains(&entry.key.as_str())) {
            let key = entry.key.escape_debug();
            self.add(entry.line, format!("{key} isn't known as a key of {of}"), "correct it, or remove it");
        }
    }

    /// The milliseconds of a duration in Prometheus' format.
    pub fn duration(&mut self, node: &Node, key: &str) -> Option<u64> {
        let text = self.text(node, key)?;
        let line = node.get(key).map_or(node.line, |found| found.line);
        match milliseconds(&text) {
            Some(ms) if ms <= ALERTING_WAIT_MAX_MS => Some(ms),
            Some(_) => {
                self.add(line, format!("{key}: {text} is too long"), "31 days are used instead");
                Some(ALERTING_WAIT_MAX_MS)
            }
            None => {
                let what = format!("{key}: \"{}\" isn't a duration", text.escape_debug());
                self.add(line, what, "write one like 5m");
                None
            }
        }
    }
}

/// `1h30m`, `5m`, `0`.
fn milliseconds(text: &str) -> Option<u64> {
    const UNITS: [(&str, u64); 7] = [
        ("ms", 1),
        ("y", 365 * 86_400_000),
        ("w", 7 * 86_400_000),
        ("d", 86_400_000),
        ("h", 3_600_000),
        ("m", 60_000),
        ("s", 1_000),
    ];
    if text == "0" {
        return Some(0);
    }
    let (mut rest, mut all) = (text, 0_u64);
    while !rest.is_empty() {
        let digits = rest.bytes().take_while(u8::is_ascii_digit).count();
        let count: u64 = rest[..digits].parse().ok()?;
        rest = &rest[digits..];
        let (unit, ms) = UNITS.into_iter().find(|(unit, _)| rest.starts_with(unit))?;
        rest = &rest[unit.len()..];
        all = all.checked_add(count.checked_mul(ms)?)?;
    }
    (!text.is_empty()).then_some(all)
}

#[must_use]
pub fn is_true(text: &str) -> bool {
    !["false", "no", "off", "n"].contains(&text.to_lowercase().as_str())
}
