//! Moves the leader of a group when a follower needs another host. The followers then come after it.

use super::{Key, Round};
use crate::{
    group::{Group, copies_of},
    ledger::{Body, RoleChange},
};

impl Round<'_, '_> {
    pub(super) fn decide_groups(&mut self) {
        let ledger = self.view.ledger;
        for group in Group::all(ledger) {
            let leader = group.leader;
            if ledger.cluster_stop.is_some() || group.is_in_maintenance() {
                continue;
            }
            let copies = copies_of(ledger, leader);
            let is_moving = copies.is_some_and(|copies| copies.roles.switch.is_some())
                || leader.placed().any(|placed| placed.evicted.is_some())
                || leader.slots.values().any(|slot| slot.moving.is_some() && slot.placement.is_some());
            if is_moving {
                continue;
            }
            let Some(to) = group.wanted_move() else { continue };
            let name = copies.map_or(leader.spec.name.as_str(), |copies| copies.name()).to_owned();
            let body = match copies {
                Some(_) => Body::RoleChanged {
                    name: name.clone(),
                    change: RoleChange::SwitchOrdered { to: Some(to) },
                },
                None => Body::WorkloadMoved { name: name.clone(), index: None, to: Some(to) },
            };
            self.propose(Key::Switch(name), body);
        }
    }
}
