//! Lists every image and data directory that hosts have reported, and says whether it is still needed.

use super::known_lineages;
use crate::{
    database::volume::Volume,
    ids::NodeId,
    ledger::{FoundDirectory, FoundImage, Ledger, Lineage, Node, VolumeEnd},
};
use std::collections::BTreeMap;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Item {
    pub service: String,
    pub node: NodeId,
    pub path: String,
    pub kind: ItemKind,
    pub bytes: Option<u64>,
    /// In seconds since 1970. `None` for an image that is in use.
    pub modified_s: Option<i64>,
    pub state: ItemState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ItemKind {
    Image,
    Directory,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ItemState {
    /// A copy of a volume.
    InUse,
    /// An image of a deleted volume, or a directory that was given back. The next start continues with it.
    Current,
    /// Other data has succeeded it, and it hasn't been written since.
    Outdated,
    /// It may have writes that no other data has.
    Diverged,
    /// No record says how it relates to other data, or its successor can't be found.
    Unknown,
}

struct Listing<'l> {
    ledger: &'l Ledger,
    records: BTreeMap<u64, Lineage>,
}

#[must_use]
pub fn items(ledger: &Ledger) -> Vec<Item> {
    let listing = Listing { ledger, records: known_lineages(ledger) };
    let mut items = Vec::new();
    for (id, node) in &ledger.nodes {
        let Some(inventory) = &node.inventory else { continue };
        items.extend(inventory.images.iter().map(|image| listing.image(*id, image)));
        items.extend(inventory.directories.iter().filter_map(|found| listing.directory(*id, node, found)));
    }
    items
}

impl Listing<'_> {
    fn volume(&self, system: u64) -> Option<Volume<'_>> {
        Volume::all(self.ledger).find(|volume| volume.copies.roles.system == Some(system))
    }

    /// Whether a host still has the data with which this volume has ended, or which it has now.
    fn has_newest_data(&self, record: &Lineage) -> bool {
        let mut inventories = self
            .ledger
            .nodes
            .values()
            .filter_map(|node| Some((&node.profile.name, node.inventory.as_ref()?)));
        match &record.end {
            Some(VolumeEnd::Replaced) => false,
            Some(VolumeEnd::GivenBack { host }) => inventories.any(|(name, inventory)| {
                name == host && inventory.directories.iter().any(|found| found.location() == record.path)
            }),
            Some(VolumeEnd::Deleted) | None => inventories.any(|(name, inventory)| {
                record.hosts.contains(name)
                    && inventory.images.iter().any(|image| image.system == record.system && !image.is_kept)
            }),
        }
    }

    fn image(&self, node: NodeId, image: &FoundImage) -> Item {
        let (record, volume) = (self.records.get(&image.system), self.volume(image.system));
        let was_copy = |record: &Lineage| record.hosts.contains(&self.ledger.node_name(node));
        let state = match record {
            _ if image.is_kept => ItemState::Diverged,
            _ if volume.is_some_and(|volume| volume.copies.workload.has_copy_on(node)) => ItemState::InUse,
            Some(record) if record.end == Some(VolumeEnd::Replaced) => ItemState::Diverged,
            Some(record) if !record.is_outdated() && was_copy(record) => ItemState::Current,
            // A former primary may have had writes whose loss was accepted.
            Some(record) if image.content.is_some_and(|content| content.has_led()) && !was_copy(record) => {
                ItemState::Diverged
            }
            Some(record) if self.has_newest_data(record) => ItemState::Outdated,
            Some(_) | None => ItemState::Unknown,
        };
        let capacity = || Some(volume?.report_of(node)?.capacity_bytes);
        Item {
            service: record.map_or(&image.service, |record| &record.service).clone(),
            node,
            path: image.file.clone(),
            kind: ItemKind::Image,
            bytes: image.content.map(|content| content.bytes).or_else(capacity),
            modified_s: image.content.map(|content| content.modified_s),
            state,
        }
    }

    /// `None` if no workload or record has this path any more.
    fn directory(&self, id: NodeId, node: &Node, found: &FoundDirectory) -> Option<Item> {
        let is_known = |record: &&Lineage| {
            (record.path == found.path || record.also.contains(&found.path))
                && node.inventory.as_ref().is_some_and(|all| all.knows(Some(record.system)))
        };
        let record = self.records.values().filter(is_known).max_by_key(|record| record.generation);
        let searching = Volume::all(self.ledger)
            .find(|volume| volume.spec.path == found.path && volume.lineage().is_none());
        let service =
            searching.map(|volume| volume.service_name).or(record.map(|record| record.service.as_str()))?;
        let is_home =
            |record: &Lineage| record.end == Some(VolumeEnd::GivenBack { host: node.profile.name.clone() });
        // Other directories may have files that no volume has ever had.
        let is_original = |record| {
            found.kept_as.is_some() && !is_home(record) && self.records.values().filter(is_known).count() == 1
        };
        let state = match record {
            _ if found.problem.is_some() => ItemState::Unknown,
            Some(record) if found.kept_as.is_none() && is_home(record) => ItemState::Current,
            // Packages need the host's own directory below the mount, and change it.
            Some(record) if record.path != found.path => ItemState::Unknown,
            Some(_) if found.new_files > 0 => ItemState::Diverged,
            Some(record) if is_original(record) && self.has_newest_data(record) => ItemState::Outdated,
            Some(_) | None => ItemState::Unknown,
        };
        let summary = found.problem.is_none().then_some(found.summary);
        Some(Item {
            service: service.to_owned(),
            node: id,
            path: found.location().to_owned(),
            kind: ItemKind::Directory,
            bytes: summary.map(|summary| summary.bytes),
            modified_s: summary.map(|summary| summary.modified_s),
            state,
        })
    }
}
