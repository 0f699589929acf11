//! The service follows its volume: it runs only where the primary has mounted it, and a move is a switch of the primary.

use super::Volume;
use crate::{
    group::Group,
    ids::NodeId,
    ledger::{DataPlace, InstanceState, MountState, Move, Placement, Workload},
    recovery::{
        node_loads::NodeLoads,
        obstacles,
        placement::{is_candidate, needs},
        places::fulfils,
    },
    text::{Text, catalogue::volumes},
};

/// What the volume requires of the service's placed instance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Demand {
    /// It must stop now, for this reason.
    Stop(Text),
    /// It should stop, but keeps running until the volume is ready for that.
    Stay,
    Nothing,
}

impl Volume<'_> {
    /// Where the service may start.
    #[must_use]
    pub fn place(&self) -> DataPlace {
        if let Some(placement) = self.service_slot().and_then(|slot| slot.placement.as_ref()) {
            return DataPlace::Only(placement.node);
        }
        let is_ready = self.report_of_primary().is_some_and(|report| report.mount == self.wanted_mount())
            && self.copies.roles.switch.is_none()
            && !self.changes_directories()
            && !self.awaits_importing_host()
            && self.wanted_switch().is_none();
        match self.copies.leading() {
            Some((primary, _)) if is_ready && !primary.steps_down => DataPlace::Only(primary.node),
            _ => DataPlace::AwaitVolume,
        }
    }

    /// Whether the copy on the host with the project's files is still catching up.
    fn awaits_importing_host(&self) -> bool {
        let copies = &self.copies;
        copies.roles.volume.importing_host.is_some_and(|host| {
            let has_problem = copies
                .server(host)
                .and_then(|server| server.report())
                .is_some_and(|report| !report.trouble.is_empty());
            copies.ledger.nodes.get(&host).is_some_and(is_candidate)
                && copies.server(host).is_some()
                && copies.primary().is_some_and(|primary| primary.node != host)
                && !(has_problem || copies.streams(host))
        })
    }

    #[must_use]
    pub fn demand(&self, service: &Workload, placement: &Placement) -> Demand {
        let uses_volume = service.spec_of(placement).storage.has_volume();
        if uses_volume && !self.stays_mounted_for(placement) {
            return Demand::Stop(volumes::VOLUME_MOVES.text());
        }
        let node = self.copies.ledger.nodes.get(&placement.node);
        if !uses_volume && node.is_some_and(|node| node.stops) {
            return Demand::Nothing;
        }
        if uses_volume != service.spec.storage.has_volume() || self.changes_directories() {
            let is_copied = self.report_of(placement.node).is_some_and(|report| report.is_copied);
            return if is_copied
                && !self.copies.is_in_maintenance()
                && !self.is_unfit_for_service(placement.node)
            {
                Demand::Stop(volumes::LAST_PASS.text())
            } else {
                Demand::Stay
            };
        }

        let is_to_leave = node.is_some_and(|node| node.scheduling.is_drained())
            || self.service_slot().is_some_and(|slot| slot.moving.is_some())
            || self
                .followed_group()
                .is_some_and(|group| group.host().is_some_and(|host| host != placement.node));
        // A switch that finds no standby must not hold up an update or a restart.
        let is_replaced = service.is_outdated(placement) || service.awaits_restart(placement);
        if is_to_leave && !is_replaced { Demand::Stay } else { Demand::Nothing }
    }

    /// Whether the service runs on this node, under Holdfast or as a unit of the host.
    pub(crate) fn service_runs_on(&self, node: NodeId) -> bool {
        self.service().is_some_and(|service| service.placed().any(|placed| placed.node == node))
            || self.nodes_with_running_unit().contains(&node)
    }

    /// Whether a service that started on this node now would find the volume there.
    pub(crate) fn is_mounted_on(&self, node: NodeId) -> bool {
        self.copies.primary().is_some_and(|primary| primary.node == node && !primary.steps_down)
            && self.report_of(node).is_some_and(|report| report.mount == MountState::Mounted)
    }

    /// Promotions and placements take their generations from one counter, so a later promotion means another mount.
    pub(crate) fn stays_mounted_for(&self, placement: &Placement) -> bool {
        let server_stops =
            self.copies.server(placement.node).is_some_and(|server| server.placement.evicted.is_some());
        self.copies.primary().is_some_and(|primary| {
            primary.node == placement.node && primary.generation < placement.generation && !primary.steps_down
        }) && !server_stops
    }

    /// The standby that should take over, because the service is moved, or can't or shouldn't run with the present primary.
    #[must_use]
    pub fn wanted_switch(&self) -> Option<NodeId> {
        let (service, slot) = self
            .service()
            .zip(self.service_slot())
            .filter(|_| !self.copies.is_in_maintenance() && !self.copies.is_held_by_its_group())?;
        let from = self.copies.leading()?.0.node;
        if let Some(group) = self.followed_group() {
            return self.switch_targets(Some(group.host().filter(|host| *host != from)?)).next();
        }
        let import = self
            .copies
            .roles
            .volume
            .importing_host
            .filter(|to| *to != from)
            .map(|to| Move { from, to: Some(to) });
        let order = slot.moving.filter(|order| order.from == from).or(import);
        let gave_up =
            slot.last == InstanceState::Failed && slot.avoid == Some(from) && service.spec.recovery.migrate;
        let is_stuck = self.moves_for_its_service()
            && slot.placement.is_none()
            && service.desired() > 0
            && (gave_up || self.copies.is_impaired(from));
        let is_given_back_elsewhere = !service.spec.storage.has_volume() && self.is_unfit_for_service(from);
        let must_leave = self.is_excluded(from) || self.is_damaged(from);
        if order.is_none() && !is_stuck && !is_given_back_elsewhere && !must_leave {
            return None;
        }
        let chosen = order.and_then(|order| order.to);
        let group = Group::of(self.copies.ledger, self.service_name)
            .filter(|group| group.is_led_by(self.service_name));
        let targets_of_group = group.map(|group| group.targets(chosen));
        let splits_group = |node: &NodeId| targets_of_group.as_ref().is_some_and(|all| !all.contains(node));
        // Members that work don't stop for a host on which they couldn't start, unless the leader's data is in danger.
        let targets =
            self.switch_targets(chosen).filter(|node| must_leave || import.is_some() || !splits_group(node));
        // What fails on every host is probably in the volume. Further rounds would only restart the other members.
        let shares_volume = group.is_some() || !self.spec.also.is_empty();
        let tries_new_hosts =
            shares_volume && order.is_none() && !must_leave && !self.copies.is_impaired(from) && gave_up;
        let targets = targets.filter(|node| !(tries_new_hosts && slot.gave_up_on.contains(node)));
        targets.min_by_key(|node| {
            let last_failure = slot.gave_up_on.iter().position(|failed| failed == node);
            (
                splits_group(node),
                last_failure,
                self.copies.reservations(*node),
                self.copies.roles.confirming.node() != Some(*node),
            )
        })
    }

    /// The standbys that could take over now, and whose nodes have the ports and resources for the service.
    /// `chosen` is the only node that may be one, even if it is in reserve.
    pub fn switch_targets(&self, chosen: Option<NodeId>) -> impl Iterator<Item = NodeId> {
        let copies = &self.copies;
        let loads = NodeLoads::of(copies.ledger);
        let has_room = move |id: &NodeId| {
            self.service()
                .zip(copies.ledger.nodes.get(id))
                .is_some_and(|(service, node)| loads.why_unfit(copies.ledger, service, *id, node).is_none())
        };
        copies
            .nodes()
            .filter(move |node| chosen.map_or_else(|| !copies.is_reserve(*node), |chosen| chosen == *node))
            .filter(|node| copies.can_switch_to(*node))
            .filter(has_room)
    }

    /// Whether the node lacks something that the service needs, such as its unit.
    #[must_use]
    pub fn is_unfit_for_service(&self, id: NodeId) -> bool {
        let Some((service, node)) = self.service().zip(self.copies.ledger.nodes.get(&id)) else {
            return false;
        };
        !fulfils(&service.spec.placement.require, node) || self.lack_for_service(id).is_some()
    }

    pub(super) fn lack_for_service(&self, id: NodeId) -> Option<Text> {
        let (service, node) = self.service().zip(self.copies.ledger.nodes.get(&id))?;
        let lack = needs(&service.spec).iter().find_map(|need| node.profile.lacks.get(need)).cloned();
        lack.or_else(|| obstacles::missing(self.copies.ledger, service, id))
    }
}
