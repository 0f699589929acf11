//! Files and reloads in the replicated state. From feature level 4 on.

use super::placeholders::{Piece, pieces};
use crate::{
    ledger::{Bytes, StopSignal, is_default},
    text::Text,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileSpec {
    pub source: FileSource,
    #[serde(default, skip_serializing_if = "is_default")]
    pub owner: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub group: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub mode: Option<u32>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FileSource {
    Content(Bytes),
    /// The host replaces each `${secret:NAME}`. `secrets` has these names, so that placements needn't search for them.
    Substituted {
        content: Bytes,
        secrets: BTreeSet<String>,
    },
    /// The value of this secret.
    Secret(String),
    /// `sha256` is in lower case.
    Download {
        url: String,
        sha256: String,
    },
}

impl FileSource {
    #[must_use]
    pub fn substituted(content: Bytes) -> Self {
        let name_of = |piece| match piece {
            Piece::Secret(name) => Some(name.to_owned()),
            Piece::Literal(_) => None,
        };
        let secrets = pieces(&content).into_iter().flatten().filter_map(name_of).collect();
        Self::Substituted { content, secrets }
    }

    /// The content, if the ledger has it.
    #[must_use]
    pub fn content(&self) -> Option<&[u8]> {
        match self {
            Self::Content(content) | Self::Substituted { content, .. } => Some(content),
            Self::Secret(_) | Self::Download { .. } => None,
        }
    }
}

impl FileSpec {
    /// A file with the default owner and mode.
    #[must_use]
    pub const fn new(source: FileSource) -> Self {
        Self { source, owner: None, group: None, mode: None }
    }

    #[must_use]
    pub fn secret_names(&self) -> Vec<&str> {
        match &self.source {
            FileSource::Secret(name) => vec![name],
            FileSource::Substituted { secrets, .. } => secrets.iter().map(String::as_str).collect(),
            FileSource::Content(_) | FileSource::Download { .. } => Vec::new(),
        }
    }

    /// The checksum, if hosts download the file.
    #[must_use]
    pub fn sha256(&self) -> Option<&str> {
        if let FileSource::Download { sha256, .. } = &self.source { Some(sha256) } else { None }
    }

    /// Approximate size in a snapshot.
    pub(in crate::ledger) fn bytes(&self) -> usize {
        const FIXED_BYTES: usize = 192;
        let url = if let FileSource::Download { url, .. } = &self.source { url.len() } else { 0 };
        FIXED_BYTES + url + self.source.content().map_or(0, <[u8]>::len)
    }
}

/// The owner and mode of a file. Ids differ between hosts, so a number stands only for an account without a name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileAccess {
    pub owner: String,
    pub group: String,
    pub mode: u32,
}

/// How a running instance takes on changed files. With neither `signal` nor `command`, systemd reloads the unit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReloadSpec {
    /// A command that must accept new files before they are used. Empty: none.
    pub check: Vec<String>,
    pub signal: Option<StopSignal>,
    pub command: Vec<String>,
    /// For the check and for the reload, each.
    pub timeout_ms: u64,
}

impl Default for ReloadSpec {
    fn default() -> Self {
        Self { check: Vec::new(), signal: None, command: Vec::new(), timeout_ms: 30_000 }
    }
}

/// How far the reload of one instance has come.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reload {
    /// An operator has asked for it, and the instance waits for its turn.
    Wanted,
    /// The node installs the files of `version`. `order` is the id of the entry that says so.
    Ordered { order: u64, version: u64 },
    /// The instance has its earlier files, and holds up the reloads of the others.
    Failed(Text),
}
