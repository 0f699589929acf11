//! Compares an installed file with its record. Blocks on the disk, and the caller holds the path's lock.

use crate::{
    location::{Location, Present},
    store::{EDITED, Record, Store},
    wanted::{Attributes, WantedFile},
};
use cluster_core::ledger::FileAccess;
use std::{
    fs::{self, Permissions},
    io,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown},
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition {
    /// Holdfast hasn't installed the file, or hasn't recorded its content.
    Unknown,
    Unchanged,
    /// It has other content, or is a link now.
    Changed,
    AccessChanged,
    Removed,
}

#[derive(Debug, PartialEq, Eq)]
pub struct Inspection {
    pub condition: Condition,
    /// The owner and mode of the file that was replaced on this host.
    pub original: Option<FileAccess>,
    /// The file has the owner and mode that follow from `original`.
    pub has_inherited: bool,
}

impl Store {
    /// A file that has the wanted content is recorded as installed, even if another program wrote it.
    pub fn inspect(&self, wanted: &WantedFile) -> io::Result<Inspection> {
        let only = |condition| Ok(Inspection { condition, original: None, has_inherited: false });
        let Some(mut record) = self.record(&wanted.path) else { return only(Condition::Unknown) };
        let present = examine(&wanted.path)?;
        let (attributes, sha256) = match &present {
            Present::Nothing => return only(Condition::Removed),
            Present::Link(_) => return only(Condition::Changed),
            Present::File { attributes, sha256, .. } => (*attributes, sha256),
        };
        let original = record.original_attributes();
        if *sha256 == wanted.sha256() {
            // The cluster drops a value that no start or reload has tried when the secret is set again.
            if wanted.is_secret() && record.knows_content() && !record.has_installed(&present) {
                self.keep(EDITED, &wanted.path, &present)?;
            }
            record = record.with_content_of(wanted);
            self.set_record(&wanted.path, Some(&record))?;
        }
        let has_other_access = record.attributes.is_some_and(|installed| installed != attributes);
        let condition = if !record.knows_content() {
            Condition::Unknown
        } else if !record.has_installed(&present) {
            Condition::Changed
        } else if has_other_access && wanted.attributes(original)? != attributes {
            Condition::AccessChanged
        } else {
            Condition::Unchanged
        };
        Ok(Inspection {
            condition,
            original: original.map(Attributes::to_access),
            has_inherited: wanted.attributes_from(original).is_ok_and(|inherited| inherited == attributes),
        })
    }

    /// Gives the owner and mode of the other hosts to a file that was installed before they were known. A file that was
    /// changed on this host, or that several workloads have, stays as it is.
    pub fn align_access(&self, wanted: &WantedFile) -> io::Result<()> {
        let Some(record) = self.record(&wanted.path).filter(|record| record.workloads.len() == 1) else {
            return Ok(());
        };
        let shared = wanted.attributes(record.original_attributes())?;
        let Some(installed) = record.attributes.filter(|installed| *installed != shared) else {
            return Ok(());
        };
        let Present::File { file, attributes, sha256 } = examine(&wanted.path)? else { return Ok(()) };
        if attributes != installed || sha256 != wanted.sha256() || file.metadata()?.nlink() != 1 {
            return Ok(());
        }
        fchown(&file, Some(shared.uid), Some(shared.gid))?;
        file.set_permissions(Permissions::from_mode(shared.mode))?;
        self.set_record(&wanted.path, Some(&Record { attributes: Some(shared), ..record }))
    }
}

/// Creates no directory for a file that is missing.
fn examine(path: &str) -> io::Result<Present> {
    match fs::symlink_metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Present::Nothing),
        _ => Location::open(path)?.examine(),
    }
}
