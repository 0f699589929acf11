//! Finds the groups: workloads that share a host, and of which a follower has a volume. From feature level 5 on.
//! `crate::group` has their rules.

use super::{Body, ComposeSpec, Feature, Ledger, Mark, Workload};
use crate::database::volume::Volume;
use core::cmp::Reverse;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The members follow from the specifications. They are stored, because the leader asks for them in each evaluation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Groups {
    /// By the name of the leader. The leader comes first, and each workload after the one that it names.
    members: BTreeMap<String, Vec<String>>,
    leaders: BTreeMap<String, String>,
}

impl Groups {
    /// The members of this workload's group. Empty if it is in none.
    #[must_use]
    pub fn members_with(&self, name: &str) -> &[String] {
        self.leaders.get(name).and_then(|leader| self.members.get(leader)).map_or(&[], Vec::as_slice)
    }

    pub fn leaders(&self) -> impl Iterator<Item = &str> {
        self.members.keys().map(String::as_str)
    }
}

/// What a Compose project has in common with others on its host.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Resource<'l> {
    Network(&'l str),
    Volume(&'l str),
}

/// A network that Holdfast doesn't create, such as a macvlan, reaches beyond its host.
fn resources(project: &ComposeSpec) -> impl Iterator<Item = Resource<'_>> {
    let networks = if project.as_compose { &project.networks } else { &project.external_networks }.iter();
    let volumes = project.volumes.iter().map(|name| Resource::Volume(name));
    networks.map(|name| Resource::Network(name)).chain(volumes)
}

/// Whether it may follow another workload without `placement.with`. A project of release 0.3 stays where it is.
fn follows_neighbours(workload: &Workload) -> bool {
    workload.spec.storage.has_volume() && workload.spec.runs_as_compose()
}

/// The workloads that name no other, and must share a host because of their projects.
struct Neighbours<'l> {
    heads: BTreeMap<&'l str, &'l Workload>,
    resources: BTreeSet<Resource<'l>>,
}

impl Ledger {
    pub(super) fn regroup_after(&mut self, body: &Body) {
        let changes_specifications = matches!(
            body,
            Body::WorkloadsApplied { .. }
                | Body::WorkloadDeleted { .. }
                | Body::WorkloadRolledBack { .. }
                | Body::LedgerRestorePart { .. }
                | Body::LedgerRestoreFinished { .. }
                | Body::LedgerRestoreCancelled { .. }
        );
        if changes_specifications && self.has(Feature::Groups) {
            self.groups = self.find_groups();
        }
    }

    /// The workload that `placement.with` names, unless it was deleted.
    #[must_use]
    pub fn named_partner(&self, workload: &Workload) -> Option<&Workload> {
        self.workloads.get(workload.spec.placement.with.as_ref()?).filter(|partner| !partner.deleted)
    }

    /// The workload, and those that it follows by `placement.with`. A rollback may have closed a cycle.
    fn chain_of<'l>(&'l self, workload: &'l Workload) -> Vec<&'l Workload> {
        let mut seen = BTreeSet::new();
        let chain = core::iter::successors(Some(workload), |follower| self.named_partner(follower));
        chain.take_while(|one| seen.insert(&one.spec.name)).collect()
    }

    fn head_of<'l>(&'l self, workload: &'l Workload) -> &'l Workload {
        self.chain_of(workload).pop().unwrap_or(workload)
    }

    /// Whether the other workload shares this one's host by a rule. A group ends when its volumes are being given back.
    pub(crate) fn keeps_together(&self, workload: &Workload, other: &str) -> bool {
        let has_same_head =
            |other: &Workload| self.head_of(other).spec.name == self.head_of(workload).spec.name;
        self.groups.members_with(&workload.spec.name).iter().any(|member| member == other)
            || self.workloads.get(other).is_some_and(has_same_head)
    }

    fn services_with_volumes(&self) -> impl Iterator<Item = &Workload> {
        let services = Volume::all(self).filter_map(|volume| volume.service());
        services.filter(|service| !service.deleted && service.spec.storage.has_volume())
    }

    fn find_neighbours(&self) -> Vec<Neighbours<'_>> {
        let mut all: Vec<Neighbours<'_>> = Vec::new();
        for workload in self.services_with_volumes() {
            let Some(project) = workload.spec.compose() else { continue };
            let lenders = project.lenders.iter().filter_map(|name| self.workloads.get(name));
            let heads =
                lenders.filter(|lender| !lender.deleted).chain([workload]).map(|one| self.head_of(one));
            let heads: BTreeMap<_, _> = heads.map(|head| (head.spec.name.as_str(), head)).collect();
            let mut joined = Neighbours { heads: heads.clone(), resources: resources(project).collect() };
            let is_related = |other: &mut Neighbours<'_>| {
                heads.keys().any(|head| other.heads.contains_key(head))
                    || resources(project).any(|resource| other.resources.contains(&resource))
            };
            for mut other in all.extract_if(.., is_related) {
                joined.heads.append(&mut other.heads);
                joined.resources.append(&mut other.resources);
            }
            all.push(joined);
        }
        all
    }

    /// For each project that follows another workload without naming it, that workload. The leader of the largest present group
    /// leads, or else the oldest project, so that one that joins moves no other.
    fn leaders_of_neighbours(&self) -> BTreeMap<&str, &str> {
        let mut leaders = BTreeMap::new();
        for Neighbours { heads, .. } in self.find_neighbours() {
            let first = heads.iter().min_by_key(|(name, head)| {
                let led = self.groups.members.get(**name).map_or(0, Vec::len);
                (follows_neighbours(head), Reverse(led), head.created_at)
            });
            let Some((&leader, _)) = first else { continue };
            let followers = heads.iter().filter(|(name, head)| **name != leader && follows_neighbours(head));
            leaders.extend(followers.map(|(name, _)| (*name, leader)));
        }
        leaders
    }

    fn find_groups(&self) -> Groups {
        let neighbours = self.leaders_of_neighbours();
        let has_follower_with_volume = !neighbours.is_empty()
            || self.services_with_volumes().any(|service| self.named_partner(service).is_some());
        if !has_follower_with_volume {
            return Groups::default();
        }
        let mut followers: BTreeMap<&str, BTreeSet<(usize, &str)>> = BTreeMap::new();
        for (neighbour, leader) in &neighbours {
            followers.entry(leader).or_default().insert((1, neighbour));
        }
        for (name, workload) in self.workloads.marked(Mark::Related).filter(|(_, related)| !related.deleted) {
            let chain = self.chain_of(workload);
            let [_, .., head] = chain[..] else { continue };
            if self.named_partner(head).is_none() {
                let head = head.spec.name.as_str();
                let leader = neighbours.get(head).copied().unwrap_or(head);
                followers.entry(leader).or_default().insert((chain.len(), name));
            }
        }
        let mut groups = Groups::default();
        for (leader, followers) in followers {
            if followers.iter().any(|(_, name)| self.workloads[*name].spec.storage.has_volume()) {
                let names = [leader].into_iter().chain(followers.into_iter().map(|(_, name)| name));
                let members: Vec<String> = names.map(str::to_owned).collect();
                groups.leaders.extend(members.iter().map(|name| (name.clone(), leader.to_owned())));
                groups.members.insert(leader.to_owned(), members);
            }
        }
        groups
    }
}
