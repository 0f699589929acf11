//! Keeps workloads with volumes on one host (`docs/internals/adr/0027-groups.md`).
//!
//! Each member keeps its own volume and its own rule of promotion. These rules only choose among steps that are safe in
//! any case: where a copy is built, which one confirms, and where a primary is switched to. `ledger::groups` finds the
//! members, `copies` keeps their copies together, and `moves` says where the whole group can go.

mod copies;
mod moves;

pub(crate) use copies::Distance;

use crate::{
    database::{Database, volume::Volume},
    ids::NodeId,
    ledger::{Ledger, Workload},
    recovery::relations::host_of,
};

#[derive(Clone, Copy, Debug)]
pub struct Group<'l> {
    ledger: &'l Ledger,
    /// Its host is that of the group.
    pub leader: &'l Workload,
    /// The leader comes first.
    pub names: &'l [String],
}

/// The servers that replicate the workload's data.
#[must_use]
pub fn copies_of<'l>(ledger: &'l Ledger, workload: &'l Workload) -> Option<Database<'l>> {
    if workload.spec.storage.has_volume() {
        return Volume::of_service(ledger, &workload.spec.name).map(|volume| volume.copies);
    }
    Database::of(ledger, workload)
}

impl<'l> Group<'l> {
    /// The group of which this workload is a member.
    #[must_use]
    pub fn of(ledger: &'l Ledger, name: &str) -> Option<Self> {
        let names = ledger.groups.members_with(name);
        Some(Self { ledger, leader: ledger.workloads.get(names.first()?)?, names })
    }

    pub fn all(ledger: &'l Ledger) -> impl Iterator<Item = Self> {
        ledger.groups.leaders().filter_map(|leader| Self::of(ledger, leader))
    }

    pub fn members(&self) -> impl Iterator<Item = &'l Workload> + use<'l> {
        let ledger = self.ledger;
        self.names.iter().filter_map(|name| ledger.workloads.get(name))
    }

    #[must_use]
    pub fn is_led_by(&self, name: &str) -> bool {
        self.leader.spec.name == name
    }

    pub(crate) fn is_in_maintenance(&self) -> bool {
        self.names.iter().any(|name| self.ledger.maintenance.covers(name))
    }

    /// Where the followers belong. A leader with copies needn't run for that, so one that is stopped or keeps failing
    /// holds no follower back.
    #[must_use]
    pub fn host(&self) -> Option<NodeId> {
        let Some(copies) = copies_of(self.ledger, self.leader) else {
            return host_of(self.ledger, self.leader);
        };
        if copies.roles.primary.as_ref()?.steps_down {
            // The switch can't be given up any more, so the followers needn't wait for its end.
            return copies.roles.switch.map(|switch| switch.to);
        }
        copies.primary().map(|primary| primary.node)
    }

    /// Whether the leader leads only because one of several projects must. Then its failure is no more a reason
    /// to move than that of a follower.
    #[must_use]
    pub fn has_accidental_leader(&self) -> bool {
        self.members().skip(1).any(|follower| self.ledger.named_partner(follower).is_none())
    }
}

impl Database<'_> {
    /// Whether it leads a group with a member in maintenance, which couldn't follow a planned switch. A host that shuts
    /// down stops that member in any case.
    pub(crate) fn is_held_by_its_group(&self) -> bool {
        let name = self.listed_name();
        let host = self.primary().and_then(|primary| self.ledger.nodes.get(&primary.node));
        let group = Group::of(self.ledger, name).filter(|group| group.is_led_by(name));
        group.is_some_and(|group| group.is_in_maintenance()) && !host.is_some_and(|host| host.stops)
    }
}

impl<'l> Volume<'l> {
    /// The group whose host decides where this volume is mounted.
    #[must_use]
    pub fn followed_group(&self) -> Option<Group<'l>> {
        let is_bound = self.is_wanted() && !self.copies.roles.volume.starts_at_source;
        Group::of(self.copies.ledger, self.service_name)
            .filter(|group| is_bound && !group.is_led_by(self.service_name))
    }

    /// Whether the volume leaves a host on which its service doesn't work.
    pub(crate) fn moves_for_its_service(&self) -> bool {
        let group = Group::of(self.copies.ledger, self.service_name);
        group.is_none_or(|group| group.is_led_by(self.service_name) && !group.has_accidental_leader())
    }
}
