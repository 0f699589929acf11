//! Everything on which the choice of a service's data depends.

use crate::{
    database::volume::Volume,
    ids::NodeId,
    ledger::{
        FoundDirectory, FoundImage, Inventory, Ledger, Lineage, Node, NodeState, ProgramId, Role,
        VOLUME_ABILITY, WorkloadSpec,
    },
    recovery::{placement::needs, places::fulfils},
};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default)]
pub struct Question<'l> {
    pub service: &'l str,
    /// Empty if the service names no directory.
    pub path: &'l str,
    pub program: Option<ProgramId>,
    pub from: Option<&'l str>,
    pub copies: usize,
    /// The volume that a restored ledger has.
    pub expected: Option<u64>,
    /// The last primary of a deleted volume. Release 0.3 has recorded nothing else.
    pub former_primary: Option<NodeId>,
    pub accepts_loss: bool,
    /// The newest record of each volume, by its id.
    pub records: BTreeMap<u64, Lineage>,
    /// The volumes of other workloads.
    pub in_use: BTreeSet<u64>,
    pub hosts: Vec<Host<'l>>,
}

#[derive(Clone, Copy, Debug)]
pub struct Host<'l> {
    pub id: NodeId,
    pub name: &'l str,
    pub presence: Presence,
    /// `placement.require` allows the service there.
    pub is_allowed: bool,
    pub can_keep_copy: bool,
    /// The service's unit runs there without Holdfast.
    pub runs_unit: bool,
    /// Its last report, which is older than the question unless the host has answered.
    pub inventory: Option<&'l Inventory>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    Absent,
    Searching,
    Answered,
}

impl<'l> Host<'l> {
    /// The images that a server could open.
    pub(super) fn images(&self) -> impl Iterator<Item = &'l FoundImage> + use<'l> {
        self.inventory.into_iter().flat_map(|inventory| &inventory.images).filter(|image| !image.is_kept)
    }

    pub(super) fn directory(&self, path: &str) -> Option<&'l FoundDirectory> {
        self.inventory?.directories.iter().find(|found| found.path == path && found.kept_as.is_none())
    }

    /// Why its answer may be incomplete.
    pub(super) fn problem(&self, path: &str) -> Option<&'l String> {
        self.inventory?.problem.as_ref().or_else(|| self.directory(path)?.problem.as_ref())
    }
}

/// The newest record of each volume that the ledger or a host has.
#[must_use]
pub fn known_lineages(ledger: &Ledger) -> BTreeMap<u64, Lineage> {
    let reported = ledger.nodes.values().filter_map(|node| node.inventory.as_ref());
    let stored = ledger.ended_volumes.iter().chain(reported.flat_map(|inventory| &inventory.lineages));
    merge(stored.cloned().chain(Volume::all(ledger).filter_map(|volume| volume.lineage())))
}

pub(super) fn merge(records: impl Iterator<Item = Lineage>) -> BTreeMap<u64, Lineage> {
    let mut newest: BTreeMap<u64, Lineage> = BTreeMap::new();
    for record in records {
        match newest.get_mut(&record.system) {
            Some(known) if known.is_newer_than(&record) => {}
            // Copies move within a generation, and nothing shows which of the two records is the later one.
            Some(known) if !record.is_newer_than(known) => known.hosts.extend(record.hosts),
            _ => drop(newest.insert(record.system, record)),
        }
    }
    newest
}

impl<'l> Question<'l> {
    #[must_use]
    pub fn of_volume(volume: &Volume<'l>) -> Self {
        let (ledger, roles) = (volume.copies.ledger, volume.copies.roles);
        let spec = volume.service().map_or(&volume.copies.workload.spec, |service| &service.spec);
        let question = Self::about(ledger, volume.service_name, spec, roles.volume.search());
        Self {
            path: &volume.spec.path,
            // The file of a restored workload names the host of a directory that was adopted long ago.
            from: volume.spec.from.as_deref().filter(|_| roles.system.is_none()),
            copies: volume.spec.copies as usize,
            expected: roles.system,
            former_primary: roles.former_primary,
            accepts_loss: roles.volume.accepts_loss,
            ..question
        }
    }

    /// For a workload without `copies`. The last reports of the hosts count as their answers.
    #[must_use]
    pub fn of_plain(ledger: &'l Ledger, spec: &'l WorkloadSpec) -> Self {
        Self {
            path: spec.data_directory().unwrap_or_default(),
            ..Self::about(ledger, &spec.name, spec, None)
        }
    }

    fn about(ledger: &'l Ledger, service: &'l str, spec: &WorkloadSpec, search: Option<u64>) -> Self {
        let unit = spec.driver.unit();
        let needed = needs(spec);
        let host = |(id, node): (&NodeId, &'l Node)| {
            let inventory = node.inventory.as_deref();
            let is_allowed = fulfils(&spec.placement.require, node);
            let may_have_unit =
                is_allowed && !needed.iter().any(|need| node.profile.lacks.contains_key(need));
            let knows_unit = unit.is_none_or(|unit| !may_have_unit || node.profile.units.contains_key(unit));
            let has_searched = inventory.and_then(|found| found.searches.get(service).copied()) == search;
            let presence = match search {
                _ if !node.is_there() => Presence::Absent,
                Some(_) if !(has_searched && knows_unit) => Presence::Searching,
                _ => Presence::Answered,
            };
            Host {
                id: *id,
                name: &node.profile.name,
                presence,
                is_allowed,
                can_keep_copy: !node.profile.lacks.contains_key(VOLUME_ABILITY),
                runs_unit: unit.is_some_and(|unit| node.profile.units.get(unit) == Some(&true)),
                inventory,
            }
        };
        let is_member = |node: &Node| node.profile.role == Role::Member && node.state != NodeState::Left;
        let others = Volume::all(ledger).filter(|other| other.service_name != service);
        Self {
            service,
            program: ProgramId::of(spec),
            records: known_lineages(ledger),
            in_use: others.filter_map(|other| other.copies.roles.system).collect(),
            hosts: ledger.nodes.iter().filter(|(_, node)| is_member(node)).map(host).collect(),
            ..Self::default()
        }
    }

    pub(super) fn host(&self, name: &str) -> Option<&Host<'l>> {
        self.hosts.iter().find(|host| host.name == name)
    }

    /// The records of the volumes that had this service's data: under its name, or at its path on a host where it may run.
    pub fn lineages(&self) -> impl Iterator<Item = &Lineage> {
        let is_allowed = |name: &String| self.host(name).is_some_and(|host| host.is_allowed);
        self.records.values().filter(move |lineage| {
            let is_at_path =
                lineage.is_used_by(self.path, self.program) && lineage.hosts.iter().any(is_allowed);
            let is_related =
                lineage.service == self.service || is_at_path || Some(lineage.system) == self.expected;
            is_related && !self.in_use.contains(&lineage.system)
        })
    }
}
