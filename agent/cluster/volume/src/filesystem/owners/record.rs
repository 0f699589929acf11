//! The file with the owners. It is in the volume, outside of the service's directory.

use super::table::{Owner, Table};
use crate::{
    error::{Context as _, Error, if_exists},
    image::BLOCK_BYTES,
};
use holdfast_common::files;
use serde::{Deserialize, Serialize};
use std::{
    fs::{self, File},
    io,
    os::unix::fs::FileExt as _,
    path::Path,
};

/// The number is the version of the format.
pub const FILE: &str = "owners-1.json";
const BLOCK: usize = BLOCK_BYTES as usize;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    pub users: Table,
    pub groups: Table,
}

/// The first two fields are the owners of the top directory.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Stored {
    user: Option<Owner>,
    group: Option<Owner>,
    other_users: Vec<Owner>,
    other_groups: Vec<Owner>,
}

impl Record {
    pub fn read(root: &Path) -> Result<Self, Error> {
        const ACTION: &str = "read the owners of the volume";
        let Some(text) = if_exists(fs::read(root.join(FILE))).to(ACTION)? else { return Ok(Self::default()) };
        let stored: Stored = serde_json::from_slice(&text).to(ACTION)?;
        Ok(Self {
            users: Table(stored.user.into_iter().chain(stored.other_users).collect()),
            groups: Table(stored.group.into_iter().chain(stored.other_groups).collect()),
        })
    }

    /// Becomes durable after all earlier changes of owners. Also works in a full volume.
    pub fn write(&self, root: &Path) -> Result<(), Error> {
        let (mut users, mut groups) = (self.users.0.iter().cloned(), self.groups.0.iter().cloned());
        let stored = Stored {
            user: users.next(),
            group: groups.next(),
            other_users: users.collect(),
            other_groups: groups.collect(),
        };
        let text = serde_json::to_vec(&stored).expect("texts and numbers become JSON");
        let path = root.join(FILE);
        let replaced = files::replace(&path, &[&text]).map_err(io::Error::other);
        replaced
            .or_else(|error| overwrite(&path, text).map_err(|_| error))
            .to("record the owners of the volume")
    }
}

/// Uses the block that the file has already. A volume writes a block whole or not at all.
fn overwrite(path: &Path, mut text: Vec<u8>) -> io::Result<()> {
    let file = File::options().write(true).open(path)?;
    let length = file.metadata()?.len();
    if length > BLOCK_BYTES || text.len() > BLOCK {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    // The old text is padded first, because the length and the content can't change together.
    file.write_all_at(&[b' '; BLOCK][length as usize..], length)?;
    rustix::fs::syncfs(&file)?;
    text.resize(BLOCK, b' ');
    file.write_all_at(&text, 0)?;
    file.sync_all()
}
