//! Keeps a service on the only host that has its files: a volume has given them back there, or the service was seen to write
//! a database there. In force from feature level 5 on.

use super::place::{DataPlace, Wait};
use crate::{
    database::volume::Volume,
    ids::NodeId,
    ledger::{
        Feature, Kind, Ledger, Lineage, Mark, Node, ProgramId, Slot, VolumeEnd, Workload, WorkloadSpec,
    },
    limits::WORKLOADS_MAX,
    lineage::{Question, abandoned, known_lineages},
    recovery::places::fulfils,
};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HomeDirectory {
    /// `None` in a restored ledger, whose nodes have other ids. The name identifies the host then.
    pub node: Option<NodeId>,
    pub host: String,
    pub path: String,
    /// `path` is a database that the service was seen to write, so nobody has chosen this. From feature level 6 on.
    #[serde(default, skip_serializing_if = "crate::ledger::is_default")]
    pub is_observed: bool,
}

/// The database that a deleted singleton was seen to write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeftDatabase {
    pub home: HomeDirectory,
    pub program: Option<ProgramId>,
}

impl Workload {
    /// The database that keeps it on its host, until its file says what happens to its data.
    #[must_use]
    pub fn observed_database(&self) -> Option<&HomeDirectory> {
        self.directory.as_deref().filter(|home| home.is_observed && self.spec.has_undeclared_data())
    }
}

impl Ledger {
    /// The node that has the only copy of the workload's files. It may not be listed.
    #[must_use]
    pub fn node_of_directory(&self, workload: &Workload) -> Option<NodeId> {
        let home = workload.directory.as_ref()?;
        let by_name = || self.node_by_name(&home.host).map(|(id, _)| id);
        Some(home.node.or_else(by_name).unwrap_or_default())
    }

    /// `None` if the instance may start without the directory, or has none.
    pub(super) fn place_at_directory(&self, workload: &Workload, slot: &Slot) -> Option<DataPlace> {
        if !workload.newer_images.is_empty() && slot.loss_accepted.is_none() {
            return Some(DataPlace::AwaitVolume);
        }
        let node = self.node_of_directory(workload)?;
        let is_there = self.nodes.get(&node).is_some_and(Node::is_there);
        match slot.loss_accepted {
            Some(accepted) if !(accepted.host_is_away && is_there) => None,
            _ if is_there => Some(DataPlace::Only(node)),
            _ => Some(DataPlace::AfterLoss { node, last_sign: self.clock, wait: Wait::NoSnapshot }),
        }
    }

    /// The volume that has given this workload's directory back, and the host. The workload may have had another name then.
    /// After a restore of the ledger, only the hosts have that record.
    pub(crate) fn given_back_volume(&self, spec: &WorkloadSpec) -> Option<(Lineage, String)> {
        if spec.kind != Kind::Singleton || spec.storage.has_volume() {
            return None;
        }
        let is_renamed = |lineage: &Lineage, host: &str| {
            lineage.is_used_by(spec.data_directory().unwrap_or_default(), ProgramId::of(spec))
                && self.workloads.get(&lineage.service).is_none_or(|former| former.deleted || former.stopped)
                && self.node_by_name(host).is_some_and(|(_, node)| fulfils(&spec.placement.require, node))
        };
        let given_back = |lineage: &Lineage| match &lineage.end {
            Some(VolumeEnd::GivenBack { host })
                if lineage.service == spec.name || is_renamed(lineage, host) =>
            {
                Some((lineage.clone(), host.clone()))
            }
            _ => None,
        };
        let reported =
            self.nodes.values().filter_map(|node| node.inventory.as_ref()).flat_map(|found| &found.lineages);
        self.ended_volumes.iter().chain(reported).find_map(given_back)?;
        known_lineages(self).values().filter_map(given_back).max_by_key(|(lineage, _)| lineage.generation)
    }

    /// Pins the workload to the host of its directory. Called at a give-back, at the workload's creation, and for each version
    /// without `data`. With `data`, the pin lasts only until the first start, because snapshots can move the files from then on.
    pub(in crate::ledger) fn keep_at_directory(&mut self, name: &str) {
        let Some(workload) = self.workloads.get(name) else { return };
        let is_successor = |(former, left): &(&String, &LeftDatabase)| {
            let is_renamed = left.program.is_some() && left.program == ProgramId::of(&workload.spec);
            workload.directory.is_none() && (*former == name || is_renamed)
        };
        let former = self.left_databases.iter().find(is_successor).map(|(former, _)| former.clone());
        let left = former.and_then(|former| self.left_databases.remove(&former)).map(|left| left.home);
        let given_back = self.given_back_volume(&workload.spec);
        // A volume finds its first files by itself.
        let left =
            left.filter(|_| workload.spec.kind == Kind::Singleton && !workload.spec.storage.has_volume());
        if workload.spec.no_data || left.is_some() {
            let directory = left.filter(|_| !workload.spec.no_data).map(Box::new);
            return self
                .workloads
                .get_mut(name)
                .into_iter()
                .for_each(|workload| workload.directory.clone_from(&directory));
        }
        let Some((lineage, host)) = given_back else { return };
        let node = self.node_by_name(&host).map(|(id, _)| id);
        if let Some(workload) = self.workloads.get_mut(name)
            && (!workload.spec.storage.has_snapshots()
                || workload.slots.values().all(|slot| slot.data.is_none()))
        {
            workload.directory =
                Some(Box::new(HomeDirectory { node, host, path: lineage.path, is_observed: false }));
        }
    }

    /// Pins a singleton to the node on which it runs and writes this database.
    pub(in crate::ledger) fn keep_at_database(&mut self, name: &str, node: NodeId, path: &str) {
        let is_new = self.workloads.get(name).is_some_and(|workload| {
            workload.directory.is_none()
                && workload.spec.has_undeclared_data()
                && workload.placed().any(|placed| placed.node == node)
                // Its volume is about to give the files back.
                && Volume::of_service(self, name).is_none()
        });
        let home = HomeDirectory {
            node: Some(node),
            host: self.node_name(node),
            path: path.to_owned(),
            is_observed: true,
        };
        if is_new && let Some(workload) = self.workloads.get_mut(name) {
            workload.directory = Some(Box::new(home));
        }
    }

    /// Call it before a deleted workload is removed.
    pub(in crate::ledger) fn note_left_database(&mut self, name: &str) {
        let Some(workload) = self.workloads.get(name) else { return };
        if let Some(home) = workload.directory.as_deref().filter(|home| home.is_observed).cloned() {
            if self.left_databases.len() >= WORKLOADS_MAX {
                self.left_databases.pop_first();
            }
            self.left_databases
                .insert(name.to_owned(), LeftDatabase { home, program: ProgramId::of(&workload.spec) });
        }
    }

    /// The hosts' records may be newer than the saved ledger.
    pub(in crate::ledger) fn find_data_of_restored_workloads(&mut self) {
        if !self.has(Feature::Lineage) || !abandoned::may_exist(self) {
            return;
        }
        let is_plain = |spec: &WorkloadSpec| {
            spec.kind == Kind::Singleton && Volume::of_service(self, &spec.name).is_none()
        };
        let plain = self.workloads.values().map(|workload| &workload.spec).filter(|spec| is_plain(spec));
        let found: Vec<_> = plain
            .map(|spec| (spec.name.clone(), Question::of_plain(self, spec).hosts_with_current_images()))
            .collect();
        for (name, hosts) in found {
            self.keep_at_directory(&name);
            if let Some(workload) = self.workloads.get_mut(&name) {
                workload.newer_images = hosts;
            }
        }
    }

    /// Lets the record and the pin follow each placement, and a new name or command. A placement on another node follows an
    /// accepted loss, or takes the files along in a snapshot.
    pub(in crate::ledger) fn note_start_with_directory(&mut self, name: &str, node: NodeId) {
        let host = self.node_name(node);
        let Some(workload) = self.workloads.get_mut(name) else { return };
        workload.newer_images.clear();
        match &mut workload.directory {
            Some(home) => {
                home.node = Some(node);
                home.host.clone_from(&host);
            }
            None if workload.spec.storage.has_snapshots() => {}
            None => return,
        }
        let spec = &self.workloads[name].spec;
        let Some((lineage, former)) = self.given_back_volume(spec) else { return };
        let program = ProgramId::of(spec);
        if former != host || lineage.service != name || lineage.program != program {
            // The higher generation lets this record succeed those that the hosts have.
            let generation = self.generation.max(lineage.generation.next());
            let mut moved = Lineage { service: name.to_owned(), generation, program, ..lineage };
            moved.hosts.insert(host.clone());
            self.record_end(moved, VolumeEnd::GivenBack { host });
        }
    }

    /// The workloads whose files only this node has, unless their loss is accepted.
    pub fn directories_on(&self, node: NodeId) -> impl Iterator<Item = &str> {
        let is_kept_there = move |workload: &Workload| {
            self.node_of_directory(workload) == Some(node)
                && workload.slots.values().all(|slot| slot.loss_accepted.is_none())
        };
        self.workloads
            .marked(Mark::Directory)
            .filter(move |(_, workload)| is_kept_there(workload))
            .map(|(name, _)| name)
    }
}
