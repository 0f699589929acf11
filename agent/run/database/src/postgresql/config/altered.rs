//! The file of `ALTER SYSTEM`. The server always reads it, so a setting that must not be used has to be taken out.

use super::{
    Update,
    choice::is_overruled,
    parse::{Line, Reader, Values, line, parse_line},
    update_files,
};
use crate::postgresql::error::Result;
use cluster_core::ledger::DatabaseSpec;
use std::path::Path;

pub const NAME: &str = "postgresql.auto.conf";
/// Begins a comment that says what was taken out, and why. The next `ALTER SYSTEM` removes all comments.
const NOTE: &str = "# Holdfast: ";

/// A setting that goes back to its earlier value, or to none.
pub struct Reversal<'r> {
    pub name: &'r str,
    pub earlier: Option<&'r String>,
    pub reason: &'r str,
}

fn text(data: &Path) -> String {
    Reader::default().text(&data.join(NAME), 0)
}

pub fn read(data: &Path) -> Values {
    let setting = |text| match parse_line(text) {
        Line::Setting { name, value } => Some((name, value)),
        Line::Empty | Line::Invalid => None,
    };
    text(data).lines().filter_map(setting).collect()
}

pub fn problems(data: &Path) -> Vec<String> {
    let text = text(data);
    let mut notes: Vec<&str> = text.lines().filter_map(|line| line.strip_prefix(NOTE)).collect();
    notes.dedup();
    notes
        .into_iter()
        .map(|note| format!("{note} (the next ALTER SYSTEM on this server clears this message)"))
        .collect()
}

/// Takes out these settings, those that are overruled, and lines that would make the server ignore all of its files.
pub fn clean(data: &Path, spec: &DatabaseSpec, reversals: &[Reversal<'_>]) -> Result<Update> {
    let before = text(data);
    let mut after = String::new();
    for old in before.lines() {
        let note = |reason: &str| format!("{NOTE}{}\n# {old}\n", reason.replace(['\r', '\n'], " "));
        after += &match parse_line(old) {
            Line::Invalid => note(&format!("a line of {NAME} has a syntax error, and is commented out")),
            Line::Setting { name, value } if is_overruled(spec, &name, &value) => format!("# {old}\n"),
            Line::Setting { name, .. } => match reversals.iter().find(|reversal| reversal.name == name) {
                Some(Reversal { earlier: Some(earlier), reason, .. }) => note(reason) + &line(&name, earlier),
                Some(Reversal { earlier: None, reason, .. }) => note(reason),
                None => format!("{old}\n"),
            },
            Line::Empty => format!("{old}\n"),
        };
    }
    update_files(after.lines().ne(before.lines()).then(|| (data.join(NAME), after)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgresql::config::parse::lines;

    #[test]
    fn alter_system_cannot_change_who_confirms_or_keep_what_has_failed() {
        let dir = tempfile::tempdir().unwrap();
        let text =
            "work_mem = '8MB'\nsynchronous_standby_names = ''\nsynchronous_commit = off\nssl = on\na b c\n";
        std::fs::write(dir.path().join(NAME), text).unwrap();
        let off = "off".to_owned();
        let reversal = Reversal { name: "ssl", earlier: Some(&off), reason: "no\ncertificate" };
        assert!(clean(dir.path(), &DatabaseSpec::default(), &[reversal]).unwrap().has_changed);
        assert!(!clean(dir.path(), &DatabaseSpec::default(), &[]).unwrap().has_changed);
        assert_eq!(lines(&read(dir.path())), "ssl = 'off'\nwork_mem = '8MB'\n");
        assert!(problems(dir.path())[0].starts_with("no certificate"));
    }
}
