//! The users and groups that the POSIX access control lists of a file name.

use super::owners::{Id, Kind};
use crate::directory::walk::Entry;
use rustix::fs::{XattrFlags, lgetxattr, lgetxattr_query, lsetxattr};
use std::{io, path::Path};

const ACCESS: &str = "system.posix_acl_access";
/// Only directories have it.
const DEFAULT: &str = "system.posix_acl_default";
/// A version, followed by the rules. A rule has a tag (2 bytes), permissions (2) and an id (4), all little-endian.
const HEADER_BYTES: usize = 4;
const RULE_BYTES: usize = 8;
const ID_OFFSET: usize = 4;
const USER_TAG: u16 = 2;
const GROUP_TAG: u16 = 8;

pub(crate) struct Acl {
    attribute: &'static str,
    bytes: Vec<u8>,
}

impl Acl {
    pub fn all_of(entry: &Entry) -> impl Iterator<Item = Self> {
        let attributes = [ACCESS].into_iter().chain(entry.metadata.is_dir().then_some(DEFAULT));
        attributes.filter_map(|attribute| {
            let bytes = read_attribute(&entry.path, attribute)?;
            (bytes.len() > HEADER_BYTES).then_some(Self { attribute, bytes })
        })
    }

    pub fn ids(&self) -> impl Iterator<Item = Id> {
        self.bytes[HEADER_BYTES..].as_chunks().0.iter().filter_map(id_of)
    }

    /// Writes the list with other numbers.
    pub fn renumber(mut self, path: &Path, new_number: impl Fn(Id) -> u32) -> io::Result<()> {
        for rule in self.bytes[HEADER_BYTES..].as_chunks_mut().0 {
            if let Some(id) = id_of(rule) {
                rule[ID_OFFSET..].copy_from_slice(&new_number(id).to_le_bytes());
            }
        }
        Ok(lsetxattr(path, self.attribute, &self.bytes, XattrFlags::empty())?)
    }
}

fn id_of(rule: &[u8; RULE_BYTES]) -> Option<Id> {
    let kind = match u16::from_le_bytes(*rule.first_chunk()?) {
        USER_TAG => Kind::User,
        GROUP_TAG => Kind::Group,
        _ => return None,
    };
    Some(Id { kind, number: u32::from_le_bytes(*rule.last_chunk()?) })
}

/// The value of an extended attribute, if the file has it.
pub(crate) fn read_attribute(path: &Path, attribute: &str) -> Option<Vec<u8>> {
    let mut value = vec![0; lgetxattr_query(path, attribute).ok()?];
    let length = lgetxattr(path, attribute, &mut value[..]).ok()?;
    value.truncate(length);
    Some(value)
}
