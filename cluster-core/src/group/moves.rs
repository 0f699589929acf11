//! Where a whole group can go in a planned move, and which follower asks for one.

use super::{Group, copies_of};
use crate::{
    database::volume::Volume,
    ids::NodeId,
    ledger::{Move, Workload},
    recovery::{node_loads::NodeLoads, reservations::Reservations},
};

impl Group<'_> {
    /// The hosts to which all members that run on the group's host could move now, the best first. A member that waits
    /// holds no other back. `chosen` is the only host that may be one, even if it is in reserve.
    #[must_use]
    pub fn targets(&self, chosen: Option<NodeId>) -> Vec<NodeId> {
        let Some((pattern, host)) = self.pattern().zip(self.host()) else { return Vec::new() };
        let loads = NodeLoads::of(self.ledger);
        let moves = |member: &&Workload| {
            self.is_led_by(&member.spec.name)
                || (member.spec.is_service() && member.placed().any(|placed| placed.node == host))
        };
        let mut targets: Vec<NodeId> = pattern
            .nodes()
            .filter(|id| {
                *id != host && chosen.map_or_else(|| !pattern.is_reserve(*id), |chosen| chosen == *id)
            })
            .filter(|id| self.members().filter(moves).all(|member| self.can_move_to(&loads, member, *id)))
            .collect();
        targets.sort_by_key(|id| {
            let reservations = Reservations::of(self.ledger, &self.leader.spec.name, *id);
            (reservations, pattern.roles.confirming.node() != Some(*id))
        });
        targets
    }

    fn can_move_to(&self, loads: &NodeLoads, member: &Workload, id: NodeId) -> bool {
        let has_data = copies_of(self.ledger, member).is_none_or(|copies| copies.can_switch_to(id));
        let needs_room = member.desired() > 0 && !member.spec.storage.has_servers();
        let has_room = self.ledger.nodes.get(&id).is_some_and(|node| {
            !needs_room || loads.why_unfit_alone(self.ledger, member, id, node).is_none()
        });
        has_data && has_room && self.ledger.node_of_directory(member).is_none_or(|only| only == id)
    }

    /// The host to which the leader should move for a follower: an operator has ordered that follower to move, or its
    /// copy on the group's host is damaged.
    #[must_use]
    pub fn wanted_move(&self) -> Option<NodeId> {
        let host = self.host()?;
        let followers = self.names.iter().filter_map(|name| Volume::of_service(self.ledger, name));
        let mut followers = followers.filter(|volume| volume.followed_group().is_some());
        followers.find_map(|volume| {
            let chosen = match open_order(volume.service()?, host) {
                Some(order) => order.to,
                None if volume.is_damaged(host) => None,
                None => return None,
            };
            self.targets(chosen)
                .into_iter()
                .find(|id| volume.has_primary_on(*id) || volume.copies.can_switch_to(*id))
        })
    }
}

/// The order to move this follower, unless it has stopped for that move, or the group's host fulfils the order.
fn open_order(follower: &Workload, host: NodeId) -> Option<Move> {
    let slot = follower.slots.get(&0)?;
    let order =
        slot.moving.filter(|order| slot.placement.as_ref().is_some_and(|at| at.node == order.from))?;
    order.to.map_or(order.from == host, |to| to != host).then_some(order)
}
