//! Records how a volume begins and ends, so that a later start can tell which data is the newest. In force from feature
//! level 5 on.

use super::{
    inventory::{Lineage, VolumeEnd},
    roles::{DataSource, FirstStart},
};
use crate::{
    database::{
        Database,
        volume::{Volume, last_node_of},
    },
    ids::NodeId,
    ledger::{
        EventType, Feature, Ledger, RejectionReason, Reply,
        apply::{Entry, Outcome, reject},
        databases::roles::stale,
    },
    limits::RETIRED_MAX,
    lineage::Question,
    recovery::placement::is_candidate,
    text::catalogue::volumes,
};

impl Ledger {
    fn volume_of_servers(&self, servers: &str) -> Option<Volume<'_>> {
        Database::named(self, servers)?.volume()
    }

    /// A new or restored volume first searches for its data, unless its service has run with a plain directory.
    pub(in crate::ledger) fn begin_search(&mut self, entry: &Entry<'_>, servers: &str) {
        let is_volume = self.workloads.get(servers).is_some_and(|workload| workload.spec.is_volume());
        if !is_volume || !self.has(Feature::Lineage) {
            return;
        }
        if let Some(workload) = self.workloads.get_mut(servers) {
            workload.roles.get_or_insert_default();
        }
        let Some(volume) = self.volume_of_servers(servers) else { return };
        let roles = volume.copies.roles;
        let has_begun = roles.primary.is_some() || roles.volume.first_start.is_some();
        let is_placed = volume.copies.nodes().next().is_some();
        let has_directory = !volume.is_adopted() && volume.service().and_then(last_node_of).is_some();
        if !(has_begun || is_placed || has_directory)
            && let Some(roles) = self.roles_mut(servers)
        {
            roles.volume.first_start = Some(FirstStart::Searching(entry.id));
        }
    }

    /// `search` is `None` if an operator has decided.
    pub(in crate::ledger) fn source_decided(
        &mut self,
        entry: &Entry<'_>,
        servers: &str,
        search: Option<u64>,
        source: DataSource,
    ) -> Outcome {
        let volume = self.volume_of_servers(servers).ok_or_else(|| stale("the choice"))?;
        let service = volume.service_name.to_owned();
        match volume.copies.roles.volume.search() {
            None => {
                return Err(reject(RejectionReason::NotWanted, volumes::NOTHING_TO_CHOOSE.with(&[&service])));
            }
            Some(present) if search.is_some_and(|search| search != present) => {
                return Err(stale("the choice"));
            }
            Some(_) => {}
        }
        if let Some(node) = source.node() {
            self.listed(node)?;
        }
        let (system, summary) = match source {
            DataSource::Empty => (None, volumes::BEGINS_EMPTY.with(&[&service])),
            DataSource::Directory { node, .. } => {
                (None, volumes::BEGINS_WITH_DIRECTORY.with(&[&service, &self.node_name(node)]))
            }
            DataSource::Image { node, system, .. } => {
                (Some(system), volumes::CONTINUES_WITH_IMAGE.with(&[&service, &self.node_name(node)]))
            }
        };
        let imports_data =
            volume.service().is_some_and(|service| service.spec.driver.capabilities().imports_data);
        let from = volume.spec.from.as_ref().filter(|_| imports_data && !volume.is_adopted());
        let imports_files = from.is_some();
        let importing_host = from
            .and_then(|from| Some(self.node_by_name(from)?.0))
            .filter(|from| Some(*from) != source.node());
        let first: Vec<NodeId> = source.node().into_iter().chain(importing_host).collect();
        let others = other_hosts_with_images(&volume, system).filter(|node| !first.contains(node));
        let mut hosts = first.iter().copied().chain(others).collect::<Vec<_>>().into_iter();
        if let DataSource::Image { newest, .. } = source {
            // The next primary must outrank every record of the volume, also those from another cluster.
            self.generation = self.generation.max(newest);
        }
        let workload = self.workload_mut(servers)?;
        for slot in workload.slots.values_mut() {
            slot.pinned = hosts.next();
            slot.ordered_at = entry.now;
        }
        let roles = workload.roles.get_or_insert_default();
        roles.system = system;
        roles.volume.first_start = Some(FirstStart::From(source));
        roles.volume.importing_host = importing_host;
        roles.volume.starts_at_source = imports_files;
        roles.volume.accepts_loss = false;
        match search {
            Some(_) => self.event(entry, EventType::RoleChanged, servers, summary, &[]),
            None => self.operator_event(entry, servers, summary),
        }
        Ok(Reply::Done)
    }

    /// Called when a primary begins to serve. The first one succeeds all earlier volumes of its service.
    pub(in crate::ledger) fn finish_first_start(&mut self, servers: &str) {
        let Some(volume) = self.volume_of_servers(servers).filter(|_| self.has(Feature::Lineage)) else {
            return;
        };
        let roles = volume.copies.roles;
        if roles.volume.first_start.is_none() && !roles.adopts {
            return;
        }
        let own = roles.system;
        let earlier: Vec<Lineage> = Question::of_volume(&volume).lineages().cloned().collect();
        for lineage in earlier.into_iter().filter(|lineage| Some(lineage.system) != own) {
            self.record_end(lineage, VolumeEnd::Replaced);
        }
        self.ended_volumes.retain(|lineage| Some(lineage.system) != own);
        if let Some(roles) = self.roles_mut(servers) {
            roles.volume.first_start = None;
        }
    }

    /// Must be called before the volume or its service is removed.
    pub(in crate::ledger) fn end_volume(&mut self, service: &str, end: VolumeEnd) {
        let lineage = Volume::of_service(self, service).and_then(|volume| volume.lineage());
        if let Some(lineage) = lineage.filter(|_| self.has(Feature::Lineage)) {
            self.record_end(lineage, end);
        }
    }

    pub(in crate::ledger) fn record_end(&mut self, lineage: Lineage, end: VolumeEnd) {
        self.ended_volumes.retain(|known| known.system != lineage.system);
        if self.ended_volumes.len() >= RETIRED_MAX {
            self.ended_volumes.pop_front();
        }
        self.ended_volumes.push_back(Lineage { end: Some(end), ..lineage });
    }
}

/// These hosts only need to catch up, so they are preferred for the copies.
fn other_hosts_with_images<'l>(volume: &'l Volume<'l>, system: Option<u64>) -> impl Iterator<Item = NodeId> {
    let nodes = volume.copies.ledger.nodes.iter();
    let with_image = nodes.filter_map(|(id, node)| Some((*id, node, &node.inventory.as_ref()?.images)));
    let mut found: Vec<_> = with_image
        .filter(|(id, node, _)| is_candidate(node) && !volume.is_unfit_for_service(*id))
        .filter_map(|(id, _, images)| {
            let image = images.iter().find(|image| !image.is_kept && Some(image.system) == system)?;
            Some((
                core::cmp::Reverse(image.content.map(|content| (content.generation, content.modified_s))),
                id,
            ))
        })
        .collect();
    found.sort_unstable();
    found.into_iter().map(|(_, id)| id)
}
