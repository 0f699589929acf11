//! Where an instance may start without losing data: the newest data wins. An instance starts from an older snapshot only
//! when the host of the newest data was lost for long enough, and little is missing, or when a person accepts the loss.

use crate::{
    database::{Database, volume::Volume},
    ids::{LeaseEpoch, NodeId},
    lease::LeaseKind,
    ledger::{
        AgentState, Feature, InstanceState, Ledger, Method, Node, NodeState, Restore, Role, Scheduling, Slot,
        Workload,
    },
    limits::LEFT_MAX,
    time::WallTime,
};
use core::time::Duration;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DataPlace {
    /// Any node that can run the instance.
    Anywhere,
    /// Only this node. It has the newest data, and is there.
    Only(NodeId),
    /// No node until this one has saved the newest data: the instance is to leave it.
    AfterSave(NodeId),
    /// No node until its volume is mounted.
    AwaitVolume,
    /// This node has the newest data and is away. Meanwhile, the instance waits for it.
    AfterLoss { node: NodeId, last_sign: WallTime, wait: Wait },
}

/// How long an instance waits for the host of its newest data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wait {
    /// Once `pause` has passed, it starts from the newest snapshot.
    For { since: WallTime, pause: Duration },
    /// The host isn't lost yet: only its agent is away, or it still shuts down.
    NotLost,
    /// Until the host is known to be off.
    ConfirmedOff,
    /// This many milliseconds of changes would be lost, more than `data.may_lose` allows. A person must decide.
    LosesTooMuch(u64),
    /// There is no snapshot.
    NoSnapshot,
    /// The cluster was recovered without the host. A person decides about each instance then.
    NotAccepted,
    /// Too much data that was left behind before isn't discarded yet.
    TooMuchLeft,
}

impl Wait {
    /// Whether the instance waits until the host returns or a person decides.
    #[must_use]
    pub const fn needs_person(self) -> bool {
        matches!(self, Self::LosesTooMuch(_) | Self::NoSnapshot | Self::NotAccepted | Self::TooMuchLeft)
    }
}

impl Node {
    /// Whether instances can start on the node now, as far as the ledger knows.
    #[must_use]
    pub fn is_there(&self) -> bool {
        self.state == NodeState::Alive
            && self.epoch != LeaseEpoch(0)
            && self.agent.state == AgentState::Up
            && !self.stops
    }

    /// The epoch for a placement with this kind of lease. `None` if the node has no such lease now. A node without
    /// its short lease gets no placement at all.
    #[must_use]
    pub fn epoch_of(&self, kind: LeaseKind) -> Option<LeaseEpoch> {
        match kind {
            _ if !self.epoch.is_short() => None,
            LeaseKind::Short => Some(self.epoch),
            LeaseKind::Long => Some(self.long_epoch).filter(|epoch| epoch.is_long()),
            LeaseKind::None => Some(LeaseEpoch::NONE),
        }
    }

    /// Whether `raft recover` went on without it.
    fn is_left_behind(&self) -> bool {
        self.death.as_ref().is_some_and(|death| death.method == Method::Operator)
    }

    pub(in crate::ledger) fn takes_work(&self) -> bool {
        self.is_there() && self.scheduling == Scheduling::Eligible && self.profile.role == Role::Member
    }
}

impl Workload {
    /// Whether the newest snapshot is restored before anything else is tried. That happens on the node that gave the
    /// instance up.
    #[must_use]
    pub fn restores_first(&self, slot: &Slot) -> bool {
        self.spec.storage.has_snapshots()
            && self.spec.recovery.restore == Restore::BeforeMigrate
            && slot.last == InstanceState::Failed
            && !slot.restored
    }
}

impl Ledger {
    /// A copy that is on the node already is no new work. Without its server, commits would wait or be unprotected.
    fn keeps_standbys_in_quarantine(&self, node: NodeId) -> bool {
        self.has(Feature::StandbysInQuarantine)
            && self
                .nodes
                .get(&node)
                .is_some_and(|node| node.scheduling == Scheduling::Quarantined && node.is_there())
    }

    /// Where an instance may start that isn't placed.
    #[must_use]
    pub fn data_place(&self, workload: &Workload, slot: &Slot) -> DataPlace {
        if let Some(volume) = Volume::of_service(self, &workload.spec.name) {
            return volume.place();
        }
        if let Some(database) = Database::of(self, workload)
            && database.roles.volume.search().is_some()
        {
            return DataPlace::AwaitVolume;
        }
        if let Some(place) = self.place_at_directory(workload, slot) {
            return place;
        }
        let is_accepted = slot.loss_accepted.is_some_and(|accepted| !accepted.host_is_away);
        if !self.has(Feature::NewestData) || slot.placement.is_some() || is_accepted {
            return DataPlace::Anywhere;
        }
        if let Some(database) = Database::of(self, workload) {
            return slot
                .pinned
                .filter(|node| database.needs(*node) || self.keeps_standbys_in_quarantine(*node))
                .map_or(DataPlace::Anywhere, DataPlace::Only);
        }
        let Some(data) = workload.spec.storage.snapshots() else {
            return self.place_without_data(workload, slot);
        };
        if let Some(drained) = self.find_node_to_return_to(slot) {
            return DataPlace::Only(drained);
        }
        let newest = slot.data.as_ref().filter(|newest| !newest.saved);
        // A person has chosen the snapshot.
        let Some(newest) = newest.filter(|_| slot.restoring.is_none()) else { return DataPlace::Anywhere };
        let last_sign = newest.until.unwrap_or(self.clock);
        let node = self.nodes.get(&newest.node);
        if let Some(node) = node.filter(|node| node.is_there()) {
            let gave_up = slot.avoid == Some(newest.node)
                && workload.spec.recovery.migrate
                && !workload.restores_first(slot)
                && self.nodes.iter().any(|(id, other)| *id != newest.node && other.takes_work());
            let is_moved = slot.moving.is_some_and(|order| order.from == newest.node);
            let leaves = node.scheduling.is_drained() || gave_up || is_moved;
            // If the data can't be saved, the instance goes on where it was.
            let fails = slot.backup.as_ref().is_some_and(|backup| backup.error.is_some());
            // It goes on in another directory, and only a snapshot brings the data there.
            let is_elsewhere = newest.path != data.path;
            return match is_elsewhere || (leaves && !fails) {
                true => DataPlace::AfterSave(newest.node),
                false => DataPlace::Only(newest.node),
            };
        }
        // The instance of a daemon starts on no other node in any case.
        if slot.loss_accepted.is_some() || slot.pinned.is_some() {
            return DataPlace::Anywhere;
        }
        let snapshot = slot.backup.as_ref().and_then(|backup| backup.newest.as_ref());
        // Without a snapshot, it would begin anew.
        let begins_from = snapshot.map(|snapshot| snapshot.taken_at).or(newest.empty_since);
        let wait = match begins_from.map(|from| last_sign.since_ms(from)) {
            None => Wait::NoSnapshot,
            // Clocks differ, so no span is short enough for a limit of zero.
            Some(ms) if ms > data.may_lose_ms(self.level) || data.may_lose_ms(self.level) == 0 => {
                Wait::LosesTooMuch(ms)
            }
            _ if slot.left.len() >= LEFT_MAX => Wait::TooMuchLeft,
            _ if node.is_some_and(Node::is_left_behind) => Wait::NotAccepted,
            _ => self.wait_for(node, workload.spec.move_after(), last_sign),
        };
        DataPlace::AfterLoss { node: newest.node, last_sign, wait }
    }

    /// The drained node that an instance has left, if the next node gave it up before it ever ran. The snapshots may be
    /// damaged, and the drained node still has the data.
    fn find_node_to_return_to(&self, slot: &Slot) -> Option<NodeId> {
        let newest = slot.data.as_ref().filter(|newest| newest.saved && slot.restoring.is_none())?;
        let node = self.nodes.get(&newest.node)?;
        let failed_elsewhere =
            slot.last == InstanceState::Failed && slot.avoid.is_some_and(|on| on != newest.node);
        (failed_elsewhere && node.is_there() && node.scheduling.is_drained()).then_some(newest.node)
    }

    /// Without data, only a job waits for a lost host, or an instance whose file says so.
    fn place_without_data(&self, workload: &Workload, slot: &Slot) -> DataPlace {
        let after = workload.spec.move_after();
        let Some(lost) = slot.lost.as_ref().filter(|_| after != Some(Duration::ZERO)) else {
            return DataPlace::Anywhere;
        };
        let node = self.nodes.get(&lost.node);
        let is_off = node.is_some_and(|node| node.off.is_some());
        if node.is_none_or(Node::is_there) || is_off || slot.loss_accepted.is_some() {
            return DataPlace::Anywhere;
        }
        let last_sign = lost.death.last_seen_at;
        DataPlace::AfterLoss { node: lost.node, last_sign, wait: self.wait_for(node, after, last_sign) }
    }

    /// The wait for a node that isn't there. `None`: it was removed.
    ///
    /// Only time in which the node could have returned counts. After a failure of the power or of a switch, hosts return
    /// one after the other. So the wait begins when a leader finds the node lost, and again with each new leader.
    fn wait_for(&self, node: Option<&Node>, after: Option<Duration>, last_sign: WallTime) -> Wait {
        if after.is_none() && node.is_some_and(|node| node.off.is_none()) {
            return Wait::ConfirmedOff;
        }
        let pause = after.unwrap_or_default();
        let since = match node.map(|node| (node.state, &node.death)) {
            Some((_, Some(death))) => death.declared_at.max(self.elected_during_loss),
            Some((NodeState::Alive, None)) => return Wait::NotLost,
            _ => last_sign,
        };
        Wait::For { since, pause }
    }

    /// Whether the host of the newest data is back while an instance that hasn't started yet is placed elsewhere to go on
    /// without it.
    #[must_use]
    pub fn has_data_back(&self, slot: &Slot) -> bool {
        let (Some(placement), Some(newest)) = (&slot.placement, &slot.data) else { return false };
        slot.loss_accepted.is_some_and(|accepted| accepted.host_is_away)
            && !newest.saved
            && newest.generation < placement.generation
            && newest.node != placement.node
            && self.nodes.get(&newest.node).is_some_and(Node::is_there)
    }
}
