//! Orders the switch of a volume whose service should run on another node.

use super::{Key, Round, node_loads::NodeLoads, placement::Reason, slot_needs};
use crate::{
    database::volume::Volume,
    ids::NodeId,
    ledger::{Body, RoleChange},
};

impl Round<'_, '_> {
    pub(super) fn decide_volumes(&mut self) {
        for volume in Volume::all(self.view.ledger)
            .filter(|volume| volume.copies.ledger.cluster_stop.is_none())
            .filter(|volume| volume.copies.roles.switch.is_none() && !volume.copies.is_in_maintenance())
        {
            if let Some(to) = volume.wanted_switch().or_else(|| standby_with_room(&volume)) {
                let name = volume.copies.name().to_owned();
                let change = RoleChange::SwitchOrdered { to: Some(to) };
                self.propose(Key::Switch(name.clone()), Body::RoleChanged { name, change });
            }
        }
    }
}

/// A standby whose node has the ports and resources that the service doesn't get on the primary's node.
fn standby_with_room(volume: &Volume<'_>) -> Option<NodeId> {
    let ledger = volume.copies.ledger;
    let service = volume.service().filter(|_| volume.moves_for_its_service());
    let service = service.filter(|service| slot_needs::need(ledger, service, 0).is_placement())?;
    let primary = volume.copies.leading()?.0.node;
    let why_unfit = NodeLoads::of(ledger).why_unfit(ledger, service, primary, ledger.nodes.get(&primary)?)?;
    let best = volume.switch_targets(None).min_by_key(|node| volume.copies.reservations(*node));
    best.filter(|_| !matches!(why_unfit, Reason::Unexamined | Reason::Preparing))
}
