//! Marks the volumes and directories that a workload has copied in, because they are outdated from then on.
//!
//! The mark is an extended attribute, so it outlives the workload, and disappears with the source. A file system without
//! such attributes has no marks.

use rustix::fs::{XattrFlags, getxattr, removexattr, setxattr};
use std::path::Path;

const ATTRIBUTE: &str = "trusted.holdfast.copied-to";

pub fn set(source: &Path, workload: &str) {
    let _unsupported = setxattr(source, ATTRIBUTE, workload.as_bytes(), XattrFlags::empty());
}

pub fn clear(source: &Path) {
    let _has_none = removexattr(source, ATTRIBUTE);
}

/// The workload that has copied the source in.
#[must_use]
pub fn read(source: &Path) -> Option<String> {
    let mut name = [0; cluster_core::limits::NAME_BYTES];
    let length = getxattr(source, ATTRIBUTE, &mut name[..]).ok()?;
    String::from_utf8(name[..length].to_vec()).ok()
}
