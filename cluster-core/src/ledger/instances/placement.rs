//! Places and evicts instances. `placed` is the last check that an instance runs at most once. `recovery` chooses the
//! node.

use crate::{
    database::volume::{Volume, users},
    group::Group,
    ids::{Generation, InstanceId, LeaseEpoch, NodeId},
    lease::LeaseKind,
    ledger::{
        Body, DataRole, Feature, InstanceState, Kind, Ledger, LoadedSecrets, Move, NodeState, Placement,
        Rejection, RejectionReason, Reply, Restoring, Role, Scheduling, Slot,
        apply::{Entry, Outcome, reject},
        data::place::DataPlace,
    },
    limits::{REVOCATIONS_MAX, SENTENCE_BYTES},
    text::{
        Text, ToText,
        catalogue::{events, rejections, relations, volumes},
    },
    time::WallTime,
};

impl Slot {
    /// Resets `moves` and the nodes to avoid if the instance has run for a whole restart window.
    pub(in crate::ledger) fn reset_moves(&mut self, now: WallTime, window_ms: u64) {
        let served = self.placement.as_ref().and_then(|p| p.started_at);
        if served.is_some_and(|since| now.since_ms(since) >= window_ms) {
            self.forget_moves();
            self.restored = false;
        }
    }

    /// Forgets how often the instance was moved, and which nodes gave it up.
    pub(in crate::ledger) fn forget_moves(&mut self) {
        (self.moves, self.avoid) = (0, None);
        self.gave_up_on.clear();
    }
}

impl Placement {
    /// Asks the instance to end. If it was asked before, the first reason stays.
    pub(in crate::ledger) fn evict(&mut self, reason: &Text) {
        self.evicted.get_or_insert_with(|| reason.clipped(SENTENCE_BYTES));
        self.state = InstanceState::Stopping;
    }
}

impl Ledger {
    pub(in crate::ledger) fn placed(&mut self, entry: &Entry<'_>, body: &Body) -> Outcome {
        let Body::Placed { workload: name, index, version, node, epoch, restore } = body else {
            unreachable!("dispatched by its variant")
        };
        let (index, version, node, epoch) = (*index, *version, *node, *epoch);
        self.check_slot(name, index, version)?;
        self.check_copy(name, index, node)?;
        let has_data = self.check_data(name, index, node)?;
        self.check_node(node, epoch, has_data)?;
        self.check_away(name, index, epoch)?;
        let data_role = self.data_role(name, index, has_data);
        if let Some(blocking) = self.blocking_epoch(name, index) {
            let message = format!("{name} may still run under epoch {blocking}, which isn't safe yet");
            return Err(reject(RejectionReason::NotSafe, message));
        }
        if self.revocations.len() >= REVOCATIONS_MAX {
            let message =
                format!("{REVOCATIONS_MAX} epochs ended and aren't safe: nothing is placed until some are");
            return Err(reject(RejectionReason::TooManyRevocations, message));
        }
        let generation = self.generation.next().max(Generation::floor(self.recoveries));
        let ports = if self.has(Feature::AssignedPorts) {
            self.assign_ports(name, node, generation)?
        } else {
            Default::default()
        };
        self.generation = generation;
        let runs_there = self.unit_runs(name, node);
        let used_volumes = users::mounted_for(self, &self.workloads[name], node);
        let is_database = self.workloads[name].spec.storage.has_servers();
        let spec = &self.workloads[name].spec;
        let may_have_waited =
            spec.has_relations() || !spec.files.is_empty() || spec.secret_names().next().is_some();
        let order_lasts = self.has(Feature::LastingRestores);
        self.count_attempt(entry, name, index);
        let slot = self.workloads.get_mut(name).and_then(|w| w.slots.get_mut(&index));
        let slot = slot.expect("check_slot found it");
        (slot.moving, slot.preparation, slot.was_killed) = (None, None, false);
        slot.restored |= restore;
        if may_have_waited && slot.failure.is_none() {
            // That time must not fail an update.
            slot.ordered_at = entry.now;
        }
        if is_database {
            slot.pinned = Some(node);
        }
        let ordered = if order_lasts { slot.restoring.clone() } else { slot.restoring.take() };
        let restore = ordered.or_else(|| restore.then_some(Restoring::Newest));
        let restore = restore.or_else(|| (runs_there && slot.home.is_none()).then_some(Restoring::Keep));
        slot.placement = Some(Placement {
            node,
            epoch,
            generation,
            version,
            placed_at: entry.now,
            evicted: None,
            instance: InstanceId::default(),
            state: InstanceState::Pending,
            pid: 0,
            started_at: None,
            restarts: 0,
            unconfined: false,
            detail: Text::default(),
            checks: Default::default(),
            ports,
            restore,
            stays: false,
            data_role,
            stop_timeout_ms: None,
            kept_through: 0,
            finished_at: None,
            addresses: Vec::new(),
            server: None,
            alert_checks: Default::default(),
            reload: None,
            secrets: LoadedSecrets::default(),
            halted_version: None,
            former_is_stopping: false,
            restart_ordered: false,
            services: Vec::new(),
            used_volumes,
        });
        if let Some(drained) = self.nodes.get_mut(&node).filter(|node| node.scheduling == Scheduling::Drained)
        {
            // Its data can't leave the node, so the drain isn't finished.
            drained.scheduling = Scheduling::Draining;
        }
        self.begin_placement_step(entry, name, index);
        self.note_start_with_directory(name, node);
        self.note_start_with_volume(entry, name, node);
        Ok(Reply::Generation(generation))
    }

    /// Whether the workload's unit runs on this node without a lease.
    fn unit_runs(&self, name: &str, node: NodeId) -> bool {
        let Some(unit) = self.workloads.get(name).and_then(|workload| workload.spec.driver.unit()) else {
            return false;
        };
        self.nodes.get(&node).is_some_and(|node| node.profile.units.get(unit) == Some(&true))
    }

    fn check_slot(&self, name: &str, index: u32, version: u64) -> Result<(), Rejection> {
        let Some(workload) = self.workloads.get(name) else {
            return Err(reject(RejectionReason::NotFound, rejections::NO_WORKLOAD.with(&[&name])));
        };
        if workload.stopped || workload.deleted {
            return Err(reject(RejectionReason::NotWanted, format!("{name} is stopped or deleted")));
        }
        if workload.version != version {
            let current = workload.version;
            return Err(reject(
                RejectionReason::VersionMismatch,
                format!("{name} is at version {current}, not {version}"),
            ));
        }
        let slot = workload.slots.get(&index).filter(|slot| workload.wants(index) && !slot.idle);
        let Some(slot) = slot else {
            let desired = workload.desired();
            return Err(reject(
                RejectionReason::NotWanted,
                rejections::NO_INDEX.with(&[&name, &desired, &index]),
            ));
        };
        if slot.placement.is_none() && !slot.run.may_repeat(&workload.spec.recovery) {
            return Err(reject(RejectionReason::NotWanted, rejections::NO_ATTEMPT_LEFT.with(&[&name])));
        }
        if let Some(placement) = &slot.placement {
            let (on, generation) = (self.node_name(placement.node), placement.generation);
            let message = format!("{name} {index} is placed on {on} (generation {generation})");
            return Err(reject(RejectionReason::AlreadyPlaced, message));
        }
        Ok(())
    }

    /// Checks that the instance has the lease that it needs, and that none is away that it must wait for.
    fn check_away(&self, name: &str, index: u32, epoch: LeaseEpoch) -> Result<(), Rejection> {
        if epoch == LeaseEpoch::NONE && self.workloads[name].spec.lease() != LeaseKind::None {
            return Err(reject(RejectionReason::EpochMismatch, format!("{name} needs a lease")));
        }
        let Some((other, away)) = self.blocking_away(name, index) else { return Ok(()) };
        Err(reject(
            RejectionReason::NotSafe,
            format!("{other} may still run on {}", self.node_name(away.placement.node)),
        ))
    }

    /// Checks that a server of a database stays with its data, and that no node gets two.
    fn check_copy(&self, name: &str, index: u32, node: NodeId) -> Result<(), Rejection> {
        let workload = &self.workloads[name];
        let pinned = workload
            .slots
            .get(&index)
            .and_then(|slot| slot.pinned)
            .filter(|_| workload.spec.storage.has_servers());
        if pinned.map_or_else(|| workload.has_copy_on(node), |pinned| pinned != node) {
            return Err(reject(
                RejectionReason::DataElsewhere,
                rejections::PINNED_ELSEWHERE.with(&[&name, &index]),
            ));
        }
        Ok(())
    }

    /// Checks that no newer data is elsewhere. Returns whether the newest data is on this node, and only there.
    fn check_data(&self, name: &str, index: u32, node: NodeId) -> Result<bool, Rejection> {
        let Some((workload, slot)) = self.workloads.get(name).and_then(|w| Some((w, w.slots.get(&index)?)))
        else {
            return Ok(false);
        };
        let has_it = match self.data_place(workload, slot) {
            DataPlace::Anywhere => return Ok(false),
            DataPlace::AwaitVolume => {
                return Err(reject(RejectionReason::DataElsewhere, volumes::AWAITS_VOLUME.text()));
            }
            DataPlace::Only(only) if only == node => return Ok(true),
            DataPlace::Only(other) | DataPlace::AfterSave(other) => other,
            DataPlace::AfterLoss { node, .. } => node,
        };
        let message = rejections::NEWER_DATA_ELSEWHERE.with(&[&name, &index, &self.node_name(has_it)]);
        Err(reject(RejectionReason::DataElsewhere, message))
    }

    fn data_role(&self, name: &str, index: u32, has_data: bool) -> DataRole {
        let is_followed = self.has(Feature::NewestData)
            && self.workloads.get(name).is_some_and(|w| w.spec.storage.has_snapshots());
        match self.slot(name, index).and_then(|slot| slot.data.as_ref()) {
            Some(newest) if has_data && newest.saved => DataRole::Returned,
            _ if is_followed => DataRole::Followed,
            _ => DataRole::Unknown,
        }
    }

    /// `has_data`: the instance can only start here, also if the node should get no other work.
    fn check_node(&self, id: NodeId, epoch: LeaseEpoch, has_data: bool) -> Result<(), Rejection> {
        let node = self.listed(id)?;
        let name = &node.profile.name;
        if node.state != NodeState::Alive {
            return Err(reject(RejectionReason::NodeNotAlive, rejections::NODE_NOT_ALIVE.with(&[&name])));
        }
        if node.scheduling != Scheduling::Eligible && !has_data {
            let quarantined = node.scheduling == Scheduling::Quarantined;
            let why = if quarantined { rejections::NODE_QUARANTINED } else { rejections::NODE_DRAINING };
            return Err(reject(RejectionReason::NodeNotEligible, why.with(&[&name])));
        }
        if node.profile.role == Role::Witness {
            return Err(reject(RejectionReason::NodeIsWitness, rejections::NODE_IS_WITNESS.with(&[&name])));
        }
        let holds_it = node.epoch_of(LeaseKind::of(epoch)) == Some(epoch)
            && (epoch.is_short() || self.has(Feature::LongLease));
        if !holds_it || self.revocations.contains_key(&epoch) {
            let holds = node.epoch;
            return Err(reject(
                RejectionReason::EpochMismatch,
                rejections::OTHER_EPOCH.with(&[&name, &holds, &epoch]),
            ));
        }
        Ok(())
    }

    /// Orders instances to move. The leader ends them one at a time, once another node can run them.
    pub(in crate::ledger) fn workload_moved(
        &mut self,
        entry: &Entry<'_>,
        name: &str,
        index: Option<u32>,
        to: Option<NodeId>,
    ) -> Outcome {
        self.check_no_maintenance(name)?;
        if let Some(to) = to {
            self.check_node(to, self.listed(to)?.epoch, false)?;
        }
        self.check_copies_for_move(name, to)?;
        let cancels_moves = self.has(Feature::CancelledMoves);
        let workload = self.workload_mut(name)?;
        if workload.stopped {
            return Err(reject(RejectionReason::NotWanted, rejections::MOVE_OF_STOPPED.with(&[&name])));
        }
        if workload.spec.kind == Kind::Daemon {
            return Err(reject(RejectionReason::Invalid, rejections::MOVE_OF_DAEMON.with(&[&name])));
        }
        if workload.spec.storage.has_servers() {
            let message = rejections::MOVE_OF_DATABASE.with(&[&name]);
            return Err(reject(RejectionReason::Invalid, message));
        }
        let is_last_attempt =
            |slot: &Slot| slot.placement.is_some() && !slot.run.may_repeat(&workload.spec.recovery);
        if workload.slots.values().any(is_last_attempt) {
            let message = rejections::MOVE_OF_LAST_ATTEMPT.with(&[&name]);
            return Err(reject(RejectionReason::Invalid, message));
        }
        let mut moves = false;
        for (at, slot) in &mut workload.slots {
            let chosen = index.is_none_or(|index| index == *at);
            let from = slot.placement.as_ref().filter(|p| chosen && p.evicted.is_none()).map(|p| p.node);
            if let Some(from) = from.filter(|from| Some(*from) != to) {
                slot.moving = Some(Move { from, to });
                moves = true;
            } else if from.is_some() && cancels_moves && slot.moving.take().is_some() {
                // It is to stay where it is, so an earlier move that still waits is taken back.
                slot.end_consent();
                moves = true;
            }
        }
        if !moves {
            let what =
                index.map_or_else(|| name.to_text(), |index| rejections::INSTANCE.with(&[&index, &name]));
            let is_placed = workload
                .slots
                .iter()
                .any(|(at, slot)| index.is_none_or(|index| index == *at) && slot.placement.is_some());
            let why = match to {
                Some(to) if is_placed => rejections::RUNS_THERE_ALREADY.with(&[&what, &self.node_name(to)]),
                _ => rejections::NOT_PLACED.with(&[&what]),
            };
            return Err(reject(RejectionReason::Unchanged, why));
        }
        let where_to = to.map_or(events::ANOTHER_NODE.text(), |to| self.node_name(to).to_text());
        self.operator_event(entry, name, events::MOVE_ORDERED.with(&[&name, &where_to]));
        Ok(Reply::Done)
    }

    /// Refuses a move for which a volume has no copy: that of the workload, or one of its group.
    fn check_copies_for_move(&self, name: &str, to: Option<NodeId>) -> Result<(), Rejection> {
        let volume = Volume::of_service(self, name);
        let follows = volume.is_some_and(|volume| volume.followed_group().is_some());
        if let Some(group) = Group::of(self, name).filter(|group| follows || group.is_led_by(name)) {
            group.names.iter().try_for_each(|member| self.check_no_maintenance(member))?;
            let stays = to.is_some() && to == group.host();
            if !stays && group.targets(to).is_empty() {
                let why = relations::NO_TARGET_FOR_GROUP.with(&[&name, &Text::names(group.names)]);
                return Err(reject(RejectionReason::NotWanted, why));
            }
        } else if let Some(volume) = volume {
            let stays = to.is_some_and(|to| volume.has_primary_on(to));
            if !stays && volume.switch_targets(to).next().is_none() {
                return Err(reject(RejectionReason::NotWanted, volumes::NO_TARGET.with(&[&name])));
            }
        }
        Ok(())
    }

    pub(in crate::ledger) fn evicted(&mut self, entry: &Entry<'_>, body: &Body) -> Outcome {
        let Body::Evicted { workload: name, index, generation, reason, stays } = body else {
            unreachable!("dispatched by its variant")
        };
        if self.evict_away(name, *generation, reason) {
            return Ok(Reply::Done);
        }
        let keeps_order_time = self.has(Feature::OrderTimes);
        let slot = self.workloads.get_mut(name).and_then(|w| w.slots.get_mut(index));
        let is_this = |slot: &&mut Slot| slot.placement.as_ref().is_some_and(|p| p.generation == *generation);
        let Some(slot) = slot.filter(is_this) else {
            return Err(reject(
                RejectionReason::Stale,
                format!("{name} {index} isn't placed with generation {generation}"),
            ));
        };
        if let Some(placement) = &mut slot.placement {
            placement.stays = *stays && placement.evicted.is_none();
            placement.evict(reason);
        }
        if keeps_order_time {
            slot.ordered_at = entry.now;
        }
        Ok(Reply::Done)
    }
}
