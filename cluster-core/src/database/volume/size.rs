//! How large a volume should be: as its `size` says, or else as its files and the requests for space need.

use super::Volume;
use crate::{
    database::steps::{Step, now},
    ids::NodeId,
    ledger::{Feature, RoleChange, VolumeReport, VolumeSpec, VolumeUsage},
};
use core::time::Duration;

/// A volume without `size` grows by half when it is this full.
const GROWS_AT_PERCENT: u32 = 60;
/// The pause after a remount that hasn't helped. The request is given up sooner.
const REMOUNT_AGAIN_AFTER: Duration = Duration::from_secs(600);

impl Volume<'_> {
    /// The size to which the file system may grow: what is wanted now, as far as each running server has the capacity. An
    /// image may be larger, from a `size` that was withdrawn.
    #[must_use]
    pub fn usable_bytes(&self) -> u64 {
        let wanted = match (self.spec.size_bytes, self.usage()) {
            (Some(size), None) => size,
            _ => self.wanted_bytes(),
        };
        self.capacities().min().unwrap_or(0).min(wanted.next_multiple_of(VolumeSpec::SIZE_STEP))
    }

    /// A new primary reports none before its mount.
    fn usage(&self) -> Option<VolumeUsage> {
        self.report_of_primary().and_then(|report| report.usage).or(self.copies.roles.volume.usage)
    }

    fn capacities(&self) -> impl Iterator<Item = u64> {
        let reports = self.copies.nodes().filter_map(|node| self.report_of(node));
        reports.map(|report| report.capacity_bytes).filter(|bytes| *bytes > 0)
    }

    pub(super) fn wanted_bytes(&self) -> u64 {
        let usage = self.usage();
        let filling = usage.filter(|usage| usage.used_percent >= GROWS_AT_PERCENT);
        let grown = filling.map(|usage| usage.size_bytes.saturating_add(usage.size_bytes / 2));
        let remounted = self.copies.roles.volume.remount.map(|remount| remount.size_bytes);
        let asked = self.spec.size_bytes.or(grown.max(self.requested_bytes()).max(remounted));
        // Space that the file system doesn't use yet obliges nobody, so a size that doesn't fit can be withdrawn.
        let capacity = || self.report_of_primary().map(|report| report.capacity_bytes);
        let in_use = usage.map(|usage| usage.size_bytes).or_else(capacity);
        asked.max(in_use).unwrap_or(0).min(*VolumeSpec::SIZE_BYTES.end())
    }

    #[must_use]
    pub fn grows_on_request(&self) -> bool {
        let mut reports = self.copies.nodes().filter_map(|node| self.report_of(node));
        self.copies.ledger.has(Feature::RequestedGrowth)
            && self.spec.size_bytes.is_none()
            && !reports.any(|report| report.cannot_grow)
    }

    /// A host whose copy couldn't grow until this much is free.
    pub(crate) fn host_without_room_for(&self, free_bytes: u64) -> Option<NodeId> {
        let wanted = self.size_with_room_for(free_bytes)?;
        let is_short =
            |report: &VolumeReport| report.capacity_bytes > 0 && report.capacity_limit_bytes < wanted;
        self.copies.nodes().find(|node| self.report_of(*node).is_some_and(is_short))
    }

    fn requested_bytes(&self) -> Option<u64> {
        self.size_with_room_for(self.report_of_primary()?.space_request?.free_bytes)
    }

    /// Half more than the present files and this free space need.
    fn size_with_room_for(&self, free_bytes: u64) -> Option<u64> {
        let usage = self.usage()?;
        let used = (usage.size_bytes / 100).saturating_mul(usage.used_percent.into());
        let needed = used.saturating_add(free_bytes);
        Some(needed.saturating_add(needed / 2).min(*VolumeSpec::SIZE_BYTES.end()))
    }

    /// Set if a request needs a new mount, and all copies have the capacity. So no service is stopped in vain.
    pub(crate) fn size_after_remount(&self) -> Option<u64> {
        self.copies
            .leading()
            .filter(|(primary, _)| !primary.steps_down && self.copies.roles.switch.is_none())?;
        self.report_of_primary()?.space_request.filter(|request| request.needs_remount)?;
        let present = self.usage()?.size_bytes;
        self.requested_bytes().filter(|bytes| present < *bytes && *bytes <= self.usable_bytes())
    }

    pub(super) fn remount(&self) -> Option<Step> {
        self.size_after_remount()?;
        let change = RoleChange::RemountBegun { generation: self.copies.generation() };
        Some(match self.copies.roles.volume.remount {
            Some(failed) => Step { change, after: REMOUNT_AGAIN_AFTER, since: Some(failed.ordered_at) },
            None => now(change),
        })
    }
}
