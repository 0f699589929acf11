//! The decrypted secrets, as this host has them at one moment.

use cluster_core::{
    ledger::{Bytes, Piece, pieces},
    text::{Text, catalogue::secrets},
};
use serde::{Deserialize, Serialize};
use std::{cmp::Reverse, collections::BTreeMap};

/// Shorter lines of a value aren't masked, because they would match ordinary text.
const MASKED_BYTES_MIN: usize = 4;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Value {
    pub version: u64,
    pub content: Bytes,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Values(pub(crate) BTreeMap<String, Value>);

/// Separates the name of a secret from the version of an earlier value. No name has this character.
const VERSION_MARK: char = '@';

/// The name under which a host has an earlier value of a secret.
#[must_use]
pub fn earlier_name(name: &str, version: u64) -> String {
    format!("{name}{VERSION_MARK}{version}")
}

impl Values {
    /// The same secrets, with these earlier values in the place of the newest. `None` if the host lacks one of them.
    #[must_use]
    pub fn with_earlier(&self, versions: &BTreeMap<String, u64>) -> Option<Self> {
        let mut values = self.clone();
        for (name, version) in versions {
            let earlier = self.0.get(&earlier_name(name, *version))?.clone();
            if let Some(newest) = values.0.insert(name.clone(), earlier) {
                // It must still be masked.
                values.0.insert(earlier_name(name, newest.version), newest);
            }
        }
        Some(values)
    }

    /// These secrets, with their earlier values.
    #[must_use]
    pub fn only<'n>(&self, names: impl IntoIterator<Item = &'n str>) -> Self {
        let names: Vec<&str> = names.into_iter().collect();
        let mut values = self.clone();
        values
            .0
            .retain(|known, _| known.split(VERSION_MARK).next().is_some_and(|name| names.contains(&name)));
        values
    }

    /// By the names of their files.
    pub fn contents(&self) -> impl Iterator<Item = (&str, &[u8])> {
        self.0.iter().map(|(name, value)| (name.as_str(), &value.content[..]))
    }

    /// The value of the secret, and its earlier ones.
    fn all_of(&self, name: &str) -> Vec<&Value> {
        let prefix = format!("{name}{VERSION_MARK}");
        let earlier = self.0.range(prefix.clone()..).take_while(|(known, _)| known.starts_with(&prefix));
        earlier.map(|(_, value)| value).chain(self.0.get(name)).collect()
    }

    pub fn get(&self, name: &str) -> Result<&Bytes, Text> {
        self.0.get(name).map(|value| &value.content).ok_or_else(|| secrets::NOT_ON_HOST.with(&[&name]))
    }

    #[must_use]
    pub fn versions(&self) -> BTreeMap<String, u64> {
        self.0.iter().map(|(name, value)| (name.clone(), value.version)).collect()
    }

    /// The highest version of these secrets. Zero if the host has none of them.
    pub fn newest_of<'n>(&self, names: impl IntoIterator<Item = &'n str>) -> u64 {
        names
            .into_iter()
            .filter_map(|name| self.0.get(name))
            .map(|value| value.version)
            .max()
            .unwrap_or_default()
    }

    /// Replaces the placeholders. A value loses the byte order mark and the line end that an editor or `echo` has added.
    pub fn substitute(&self, content: &[u8]) -> Result<Vec<u8>, Text> {
        let mut result = Vec::with_capacity(content.len());
        for piece in pieces(content)? {
            result.extend_from_slice(match piece {
                Piece::Literal(bytes) => bytes,
                Piece::Secret(name) => without_mark(self.get(name)?).trim_ascii_end(),
            });
        }
        Ok(result)
    }

    /// Masks these secrets in what a program has said, before that goes into the ledger.
    pub fn mask<'n>(&self, names: impl IntoIterator<Item = &'n str>, said: &str) -> String {
        let values = names
            .into_iter()
            .flat_map(|name| self.all_of(name))
            .filter_map(|value| str::from_utf8(without_mark(&value.content)).ok());
        let mut lines: Vec<&str> = values
            .flat_map(str::lines)
            .map(str::trim)
            .filter(|line| line.len() >= MASKED_BYTES_MIN)
            .collect();
        lines.sort_by_key(|line| Reverse(line.len()));
        lines.into_iter().fold(said.to_owned(), |said, line| said.replace(line, "***"))
    }
}

fn without_mark(value: &[u8]) -> &[u8] {
    value.strip_prefix("\u{feff}".as_bytes()).unwrap_or(value)
}
