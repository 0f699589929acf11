//! Keeps the copies of a group on the same hosts, and lets the same host confirm them, so that one failover moves all.

use super::{Group, copies_of};
use crate::{
    database::{Database, volume::Volume},
    ids::NodeId,
    ledger::{Ledger, Workload, listed_name},
    recovery::{node_loads::NodeLoads, relations::lacks_what_it_needs},
};

/// What a new copy on one host would leave apart, the most important first. The lowest value is the best.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Distance {
    is_not_host: bool,
    is_not_successor: bool,
    lacks_pattern: bool,
    members_that_cannot_run: usize,
    members_without_copy: usize,
}

impl Distance {
    /// `servers` is the workload that gets the copy.
    pub(crate) fn of(ledger: &Ledger, loads: &NodeLoads, servers: &str, id: NodeId) -> Self {
        let name = listed_name(servers);
        let Some((group, node)) = Group::of(ledger, name).zip(ledger.nodes.get(&id)) else {
            return Self::default();
        };
        let has_copy = |copies: &Database<'_>| {
            copies.workload.has_copy_on(id) || loads.of_workload_on(copies.name(), id) > 0
        };
        let pattern = group.pattern().filter(|pattern| pattern.name() != servers);
        let others = || group.members().filter(|member| member.spec.name != name);
        Self {
            is_not_host: group.host() != Some(id),
            is_not_successor: pattern.and_then(|pattern| successor(&pattern)) != Some(id),
            lacks_pattern: pattern.is_some_and(|pattern| !has_copy(&pattern)),
            members_that_cannot_run: others()
                .filter(|one| lacks_what_it_needs(ledger, one, id, node))
                .count(),
            members_without_copy: others()
                .filter_map(|member| copies_of(ledger, member))
                .filter(|copies| !has_copy(copies))
                .count(),
        }
    }
}

/// The host that these servers would promote next.
fn successor(copies: &Database<'_>) -> Option<NodeId> {
    copies.roles.switch.map(|switch| switch.to).or(copies.roles.confirming.node())
}

impl<'l> Group<'l> {
    /// The copies whose hosts the other members take on: those of the first member that has any.
    #[must_use]
    pub fn pattern(&self) -> Option<Database<'l>> {
        self.members().find_map(|member| copies_of(self.ledger, member))
    }

    /// Whether a failover to this host would leave a member behind, other than `asking`.
    pub(crate) fn leaves_member_behind(&self, asking: &str, id: NodeId) -> bool {
        let Some(node) = self.ledger.nodes.get(&id) else { return true };
        let lacks_copy = |member: &Workload| {
            Volume::of_service(self.ledger, &member.spec.name).is_some_and(|volume| {
                // A new copy may need hours.
                !volume.copies.workload.has_copy_on(id)
                    || volume.new_host() == Some(id)
                    || volume.copies.is_impaired(id)
            })
        };
        let mut others = self.members().filter(|member| member.spec.name != asking && member.desired() > 0);
        others.any(|member| lacks_copy(member) || lacks_what_it_needs(self.ledger, member, id, node))
    }

    /// Whether the data of the group is served on this host, or would be after a failover.
    pub(crate) fn has_data_ready_on(&self, id: NodeId) -> bool {
        let Some(pattern) = self.pattern() else { return true };
        let primary = pattern.roles.primary.as_ref().map(|primary| primary.node);
        primary.is_none() || primary == Some(id) || successor(&pattern) == Some(id)
    }
}

impl<'l> Volume<'l> {
    /// The copies whose hosts this volume takes on.
    pub(crate) fn pattern(&self) -> Option<Database<'l>> {
        let pattern = Group::of(self.copies.ledger, self.service_name)?.pattern();
        pattern.filter(|pattern| pattern.name() != self.copies.name())
    }

    /// Whether the rest of its group would fail over to another host than this one.
    pub(crate) fn is_apart_from_successor(&self, id: NodeId) -> bool {
        self.pattern().and_then(|pattern| successor(&pattern)).is_some_and(|successor| successor != id)
    }

    /// The hosts on which the group needs a copy of this volume, as far as they have one or can get one. The most
    /// important comes first.
    fn hosts_of_group(&self, group: &Group<'_>) -> Vec<NodeId> {
        let Some(host) = group.host() else { return Vec::new() };
        let has_copy = |id: NodeId| self.copies.workload.has_copy_on(id);
        let pattern = self.pattern();
        let mut others: Vec<NodeId> = pattern.iter().flat_map(Database::nodes).collect();
        others.sort_by_key(|id| (!has_copy(*id), self.new_host() == Some(*id)));
        let mut hosts = vec![host];
        for id in pattern.iter().filter_map(successor).chain(others) {
            if !hosts.contains(&id) {
                hosts.push(id);
            }
        }
        hosts.retain(|id| has_copy(*id) || self.is_spare_host(*id));
        hosts.truncate(self.spec.copies as usize);
        hosts
    }

    /// Whether the copy on this host must make room for one on a host of the group.
    pub(crate) fn is_away_from_group(&self, id: NodeId) -> bool {
        let Some(group) = self.followed_group() else { return false };
        let needed = self.hosts_of_group(&group);
        if needed.is_empty() || needed.contains(&id) {
            return false;
        }
        let mut others: Vec<NodeId> = self.copies.nodes().filter(|node| !needed.contains(node)).collect();
        others.sort_by_key(|node| (self.new_host() == Some(*node), !self.copies.ledger.is_back(*node)));
        let room = self.spec.copies as usize - needed.len();
        others.into_iter().skip(room).any(|node| node == id)
    }
}
