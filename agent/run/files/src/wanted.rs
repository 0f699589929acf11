//! A file as it should be on this host.

use crate::digest;
use cluster_core::{host::VolumeFiles, ledger::FileAccess};
use holdfast_common::user::{User, find_group, group_name};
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
    pub inheritance: Inheritance,
    /// Set if the path is in the workload's volume.
    pub volume: Option<VolumeFiles>,
    /// One of its secrets has a value that the workload hasn't accepted yet.
    pub is_rotated: bool,
}

/// Where the owner, group and mode come from that the workload doesn't name.
#[derive(Clone)]
pub enum Inheritance {
    /// From the file that was replaced on this host.
    Local,
    /// From the file that was replaced on the first host. `None`: that host had none.
    Shared(Option<FileAccess>),
}

pub enum Content {
    Plain(Vec<u8>),
    /// It has the value of a secret, so it isn't copied to `data_dir`.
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

    pub(crate) fn to_access(self) -> FileAccess {
        FileAccess {
            owner: User::of(self.uid).map_or_else(|| self.uid.to_string(), |user| user.name),
            group: group_name(self.gid).unwrap_or_else(|| self.gid.to_string()),
            mode: self.mode,
        }
    }

    /// `None` if this host lacks one of the accounts, or the agent can't give a file to them.
    fn of_access(access: &FileAccess) -> Option<Self> {
        let uid = User::find(&access.owner).map(|user| user.uid).or_else(|| access.owner.parse().ok())?;
        let gid = find_group(&access.group).or_else(|| access.group.parse().ok())?;
        let own = Self::usual();
        (own.uid == 0 || (own.uid, own.gid) == (uid, gid)).then_some(Self { uid, gid, mode: access.mode })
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

    pub(crate) fn sha256(&self) -> String {
        match &self.content {
            Content::Plain(bytes) | Content::Secret(bytes) => digest::of_bytes(bytes),
            Content::Download(sha256) => sha256.clone(),
        }
    }

    /// `original`: those of the file that was replaced on this host.
    pub(crate) fn attributes(&self, original: Option<Attributes>) -> io::Result<Attributes> {
        self.attributes_from(match &self.inheritance {
            Inheritance::Local => original,
            Inheritance::Shared(None) => None,
            Inheritance::Shared(Some(access)) => {
                // What is private on the first host stays private.
                let without_accounts = Attributes { mode: access.mode, ..Attributes::usual() };
                Attributes::of_access(access).or(original).or(Some(without_accounts))
            }
        })
    }

    /// What the workload doesn't say is taken from `original`.
    pub(crate) fn attributes_from(&self, original: Option<Attributes>) -> io::Result<Attributes> {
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
