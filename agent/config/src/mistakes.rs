//! Collects the errors of an alerting or workload file. Reading goes on after an error as if the invalid value were missing, so
//! that all errors are found.

use crate::document::{FileError, Section};
use std::collections::BTreeSet;

/// Reading ends after this many mistakes. Each takes time, as similar names are searched for it.
pub(crate) const MISTAKES_MAX: usize = 200;

#[derive(Debug, Default)]
pub(crate) struct Mistakes {
    all: Vec<FileError>,
    /// The lines of sections with an unknown key. A key that seems to be missing there may be misspelled.
    misspelled: BTreeSet<usize>,
}

impl Mistakes {
    /// In the order in which they were found.
    pub fn all(self) -> Vec<FileError> {
        self.all
    }

    pub fn count(&self) -> usize {
        self.all.len()
    }

    pub fn is_full(&self) -> bool {
        self.all.len() >= MISTAKES_MAX
    }

    pub fn add(&mut self, mistake: FileError) {
        self.all.push(mistake);
    }

    /// Returns the value. Records an error, and returns `None` then.
    pub fn value<T>(&mut self, found: Result<T, FileError>) -> Option<T> {
        found.map_err(|mistake| self.add(mistake)).ok()
    }

    /// Returns the value. Records an error, and returns the default then.
    pub fn or_default<T: Default>(&mut self, found: Result<T, FileError>) -> T {
        self.value(found).unwrap_or_default()
    }

    /// Records the unknown keys of a section.
    pub fn only(&mut self, section: &Section<'_>, known: &[&str]) {
        if self.is_full() {
            return;
        }
        let unknown = section.unknown(known);
        if !unknown.is_empty() {
            self.misspelled.insert(section.line(""));
        }
        self.all.extend(unknown);
    }

    /// The table at `key`, if there is one. Records its unknown keys.
    pub fn table<'d>(&mut self, parent: &Section<'d>, key: &str, known: &[&str]) -> Option<Section<'d>> {
        let section = self.or_default(parent.section(key))?;
        self.only(&section, known);
        Some(section)
    }

    /// Records an error about a required key, unless an unknown key of the section may be meant as that one.
    pub fn required(&mut self, section: &Section<'_>, key: &str, known: &[&str], mistake: FileError) {
        if !section.may_be_misspelled(key, known) {
            self.add(mistake);
        }
    }

    /// Records that a section lacks a required key, unless one of its keys is misspelled.
    pub fn missing(&mut self, section: &Section<'_>, what: impl std::fmt::Display) {
        if !self.misspelled.contains(&section.line("")) {
            self.add(section.wrong(what));
        }
    }
}
