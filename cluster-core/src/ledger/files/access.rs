//! Gives a file the same owner and mode on all hosts, where its workload doesn't name them.
//!
//! They come from the file that was replaced, which differs from host to host. So the first host on which the workload
//! serves decides: its owner and mode are known to work.

use super::state::FileAccess;
use crate::ledger::{Ledger, Workload};
use std::collections::BTreeMap;

/// Linux allows no longer name of a user or a group.
const ACCOUNT_BYTES: usize = 256;

impl Workload {
    /// Whether the ledger would record this. Of hosts that start together, one with a replaced file has priority.
    #[must_use]
    pub fn takes_file_access(&self, path: &str, inherited: Option<&FileAccess>) -> bool {
        let is_valid = |access: &FileAccess| {
            access.mode <= 0o777 && access.owner.len().max(access.group.len()) <= ACCOUNT_BYTES
        };
        let is_open = self.file_access.get(path).is_none_or(|known| known.is_none() && inherited.is_some());
        is_open && self.spec.files.contains_key(path) && inherited.is_none_or(is_valid)
    }
}

impl Ledger {
    pub(in crate::ledger) fn apply_file_access(
        &mut self,
        name: &str,
        inherited: &BTreeMap<String, Option<FileAccess>>,
    ) {
        let Some(workload) = self.workloads.get_mut(name) else { return };
        workload.file_access.retain(|path, _| workload.spec.files.contains_key(path));
        for (path, access) in inherited {
            if workload.takes_file_access(path, access.as_ref()) {
                workload.file_access.insert(path.clone(), access.clone());
            }
        }
    }
}
