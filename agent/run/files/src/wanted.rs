//! A file as it should be on this host.

use holdfast_common::user::{User, find_group};
use serde::{Deserialize, Serialize};
use std::{fs, io, os::unix::fs::MetadataExt as _, path::Path};

const PUBLIC_MODE: u32 = 0o644;
const SECRET_MODE: u32 = 0o600;

pub struct WantedFile {
    pub path: String,
    pub content: Content,
    pub owner: Option<String>,
    pub group: Option<String>,
    pub mode: Option<u32>,
}

pub enum Content {
    Plain(Vec<u8>),
    /// It has the value of a secret, so neither it nor its checksum is stored in `data_dir`.
    Secret(Vec<u8>),
    /// The downloaded file with this SHA-256.
    Download(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attributes {
    pub uid: u32,
    pub gid: u32,
    pub mode: u32,
}

impl Attributes {
    /// Those of the regular file to which a link at `path` led, so that what was private stays private.
    pub(crate) fn of_linked(path: &str, target: &Path) -> Option<Self> {
        let found = fs::metadata(Path::new(path).parent()?.join(target)).ok()?;
        found.is_file().then(|| Self { uid: found.uid(), gid: found.gid(), mode: found.mode() & 0o777 })
    }

    /// Those of a new file of the agent.
    pub fn usual() -> Self {
        Self {
            uid: rustix::process::geteuid().as_raw(),
            gid: rustix::process::getegid().as_raw(),
            mode: PUBLIC_MODE,
        }
    }
}

impl WantedFile {
    pub(crate) const fn is_secret(&self) -> bool {
        matches!(self.content, Content::Secret(_))
    }

    /// What the workload doesn't say is taken from the file that was there before.
    pub(crate) fn attributes(&self, original: Option<Attributes>) -> io::Result<Attributes> {
        let unknown = |kind: &str, name: &str| io::Error::other(format!("there is no {kind} \"{name}\""));
        let mut attributes = original.unwrap_or_else(Attributes::usual);
        if let Some(name) = &self.owner {
            let known = User::find(name).map(|user| (user.uid, user.gid));
            // The user of a container may have no name on the host.
            let numeric = || name.parse().ok().map(|uid| (uid, attributes.gid));
            (attributes.uid, attributes.gid) = known.or_else(numeric).ok_or_else(|| unknown("user", name))?;
        }
        if let Some(name) = &self.group {
            attributes.gid =
                find_group(name).or_else(|| name.parse().ok()).ok_or_else(|| unknown("group", name))?;
        }
        attributes.mode = self.mode.unwrap_or(if self.is_secret() { SECRET_MODE } else { attributes.mode });
        Ok(attributes)
    }
}
