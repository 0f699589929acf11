//! Adds and removes the further directories of a volume, `data.also`.
//!
//! The primary reports which ones it has mounted. While those differ from the workload's, it copies the files in two passes,
//! as in an adoption: the service continues during the first pass, and starts again only when the lists agree.

use super::{Volume, last_node_of};
use crate::{
    ids::NodeId,
    ledger::MountState,
    text::{Text, catalogue::volumes},
};
use std::collections::BTreeSet;

impl<'l> Volume<'l> {
    /// The further directories that are mounted on the primary's host.
    #[must_use]
    pub fn mounted_directories(&self) -> &'l [String] {
        self.report_of_primary().and_then(|report| report.also.as_deref()).unwrap_or_default()
    }

    /// Whether the volume is mounted, but with other directories than its service wants.
    pub(super) fn changes_directories(&self) -> bool {
        self.is_wanted()
            && self.report_of_primary().is_some_and(|report| report.mount == MountState::Mounted)
            && BTreeSet::from_iter(self.mounted_directories()) != BTreeSet::from_iter(&self.spec.also)
    }

    /// Whether a new directory may be copied from this host. After a failover, it would bring a standby's older files.
    pub(super) fn has_newest_directories(&self, node: NodeId) -> bool {
        self.service().and_then(last_node_of).is_none_or(|last| last == node)
    }

    /// Set for a report of release 0.3, which stored logs may have.
    pub(crate) fn why_server_lacks_directories(&self, node: NodeId) -> Option<Text> {
        self.report_of(node).filter(|report| report.also.is_none())?;
        Some(volumes::SERVER_TOO_OLD.with(&[&self.service_name, &self.copies.ledger.node_name(node)]))
    }

    /// Set while the service can't start, because its directories are being changed.
    pub(super) fn why_directories_are_awaited(&self, primary: NodeId) -> Option<Text> {
        if !self.changes_directories() || self.service_slot().is_none_or(|slot| slot.placement.is_some()) {
            return None;
        }
        let host = self.copies.ledger.node_name(primary);
        Some(volumes::COPYING_DIRECTORIES.with(&[&self.service_name, &host]))
    }
}
